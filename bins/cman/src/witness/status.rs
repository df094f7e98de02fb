//! `cman witness status`: shows what each member knows of the witness.
//!
//! The witness is a log of numbered records in a store, such as a bucket. The last record names the
//! nodes that have its vote.

use super::members::{Member, Members};
use crate::{
    config::node_names,
    ui::{Answer, Common, json::Schema},
};
use cman_config::{Config, shown};
use cman_tool_support::Failure;
use cman_types::{NodeId, NodeSet};
use cman_witness_log::ProblemKind;
use serde::Serialize;

#[derive(Serialize)]
struct StatusJson<'a> {
    schema: Schema,
    url: String,
    endpoint: Option<String>,
    id: String,
    poll_ms: u128,
    record: Option<RecordJson>,
    healthy: bool,
    members: Vec<MemberJson<'a>>,
}

#[derive(Serialize)]
struct RecordJson {
    number: u64,
    members: Vec<u32>,
}

#[derive(Serialize)]
struct MemberJson<'a> {
    id: u32,
    name: &'a str,
    vote: bool,
    delay_ms: Option<f64>,
    problem: Option<&'a str>,
    code: Option<&'static str>,
    sole: bool,
}

/// The exit status is 0 if the witness votes for all members without a problem.
pub(crate) fn run(common: &Common) -> Result<Answer, Failure> {
    let mut connection = Members::connect_to_read(common)?;
    let witness = connection.voting_witness()?;
    let config = connection.configuration()?.config;
    let members = connection.of(&witness.id)?;

    // Each member reports the last record that it has read, as a number and the nodes that it
    // names.
    let records = members.iter().filter_map(|member| member.report.as_ref()?.record.as_ref());
    let last_record = records.max_by_key(|(number, _)| *number);

    let endpoint =
        witness.endpoint.as_ref().map(|endpoint| format!(" at {endpoint}")).unwrap_or_default();
    let mut text = format!("Witness: {}{endpoint}\n", witness.location);
    text.extend(
        last_record
            .map(|(number, nodes)| format!("Record:  {number}, for {}\n", names(&config, nodes))),
    );
    text.extend(members.iter().map(line));

    let is_healthy = members.iter().all(|member| member.has_vote && member.problem().is_none());
    let record = last_record.map(|(number, nodes)| RecordJson {
        number: *number,
        members: nodes.iter().map(NodeId::get).collect(),
    });
    let json = StatusJson {
        schema: Schema,
        url: witness.location.to_string(),
        endpoint: witness.endpoint,
        id: witness.id,
        poll_ms: witness.poll.as_millis(),
        record,
        healthy: is_healthy,
        members: members.iter().map(as_json).collect(),
    };
    Ok(Answer::new(text, json).with_verdict(is_healthy))
}

fn names(config: &Config, nodes: &NodeSet) -> String {
    nodes.iter().map(|id| node_names::name(config, id)).collect::<Vec<_>>().join(", ")
}

fn delay_ms(member: &Member) -> Option<f64> {
    Some(member.report.as_ref()?.delay?.as_secs_f64() * 1e3)
}

fn line(member: &Member) -> String {
    let vote = if member.has_vote { "has the vote" } else { "has no vote" };
    let sole = if member.is_sole() { ", and keeps it without the store" } else { "" };
    let detail = match (member.problem(), delay_ms(member)) {
        (Some(problem), _) => format!("; {problem}"),
        (None, Some(delay)) => format!("; the store answers in {delay:.1} ms"),
        (None, None) => String::new(),
    };
    format!("{} {vote}{sole}{detail}\n", shown(&member.name))
}

fn as_json(member: &Member) -> MemberJson<'_> {
    MemberJson {
        id: member.id.get(),
        name: &member.name,
        vote: member.has_vote,
        delay_ms: delay_ms(member),
        problem: member.problem(),
        code: member.problem_kind().map(ProblemKind::code),
        sole: member.is_sole(),
    }
}
