//! Answers `cman config explain --without NODES` and `--split GROUPS`: does the cluster survive if
//! these nodes fail, or if the network splits into these groups?
//!
//! The cluster survives if one of the remaining parts has quorum, and can run the services.

use super::{
    explain_quorum::votes_text,
    failover_times::FenceRace,
    node_names::{name, names, node},
    options::Explain,
    survival::{Electorate, Survival},
};
use cman_client::ipc::diagnosis::Redundancy;
use cman_config::{Config, Parsed, shown};
use cman_tool_support::Failure;
use cman_types::NodeSet;
use cman_verdict::{losses::Loss, words::effect};

/// The failure that the options describe, and its effect on the cluster.
#[derive(Clone, Debug)]
pub(super) struct Question {
    /// The nodes that fail.
    lost: NodeSet,
    pub(super) parts: Vec<Part>,
}

/// Members that can still reach each other after the failure.
#[derive(Clone, Debug)]
pub(super) struct Part {
    pub(super) members: NodeSet,
    /// Whether these members have enough votes.
    pub(super) survival: Survival,
    /// What stops when these members lose all others.
    pub(super) loss: Loss,
}

impl Question {
    /// Returns `None` if neither `--without` nor `--split` is given.
    ///
    /// `electorate` counts the votes. `redundancy` says which nodes can fence others and take their
    /// services over.
    pub(super) fn new(
        parsed: &Parsed,
        args: &Explain,
        electorate: &Electorate,
        redundancy: &Redundancy,
    ) -> Result<Option<Self>, Failure> {
        if args.without.is_empty() && args.split.is_none() {
            return Ok(None);
        }

        let config = &parsed.config;
        let lost = find_nodes(config, args.without.iter().map(String::as_str))?;
        let groups = split(config, electorate.present.without(&lost), args.split.as_deref())?;

        // Two nodes that are cut off from each other race to fence, and the loser stops.
        let race = if groups.len() > 1 { FenceRace::of(parsed) } else { None };
        let mut parts = Vec::new();
        for members in groups {
            let is_fenced = race.as_ref().is_some_and(|race| members.contains(race.loser.id));
            let survival = if is_fenced { Survival::Stops } else { electorate.survival(&members) };
            let loss = Loss::of(redundancy, electorate.present.without(&members));
            parts.push(Part { members, survival, loss });
        }
        Ok(Some(Self { lost, parts }))
    }

    pub(super) fn survives(&self) -> bool {
        self.parts.iter().any(|part| part.survival != Survival::Stops && part.loss.is_survived())
    }

    /// The answer in one sentence, followed by what happens to each part.
    pub(super) fn text(&self, config: &Config, electorate: &Electorate) -> String {
        let cluster = shown(&config.cluster_name);
        let answer = if self.survives() { "survives" } else { "does not survive" };
        let failure = if self.lost.is_empty() {
            "this partition".to_owned()
        } else if self.parts.len() <= 1 {
            format!("the loss of {}", names(config, &self.lost))
        } else {
            format!("the loss of {} with this partition", names(config, &self.lost))
        };
        let mut text = format!("{cluster} {answer} {failure}.\n");

        text.extend(self.parts.iter().map(|part| part.text(config, electorate)));

        let continuing = self.parts.iter().filter(|part| part.survival == Survival::Continues);
        if continuing.count() > 1 {
            text.push_str("More than one part continues: fencing has to decide between them.\n");
        }
        text
    }
}

impl Part {
    fn text(&self, config: &Config, electorate: &Electorate) -> String {
        let votes = electorate.votes(&self.members);
        let outcome = match self.survival {
            // One of two nodes has too few votes, but gets quorum by fencing the other one.
            Survival::Continues if config.survivor_acts && !votes.eligible => {
                "continues when it has fenced the other node"
            }
            Survival::Continues => "continues",
            // The tie-breaker is a voter on shared storage: either a witness or a quorum disk.
            Survival::NeedsTieBreaker if config.voting_witness().is_some() => {
                "continues if it has the witness"
            }
            Survival::NeedsTieBreaker => "continues if it has the quorum disk",
            Survival::Stops => "stops",
        };
        let mut text = format!(
            "{}: {outcome}, with {} of the {} that quorum takes\n",
            names(config, &self.members),
            votes_text(votes.present),
            votes.needed
        );

        if self.survival != Survival::Stops && !self.loss.is_survived() {
            let effect = effect(&self.loss, |id| name(config, id));
            text.push_str(&format!("But in the cluster's current state, this {effect}.\n"));
        }
        text
    }
}

/// Divides the running nodes as `option` says, for example `n1,n2/n3`. The nodes that it does not
/// name form one more group. Empty groups are left out.
fn split(config: &Config, running: NodeSet, option: Option<&str>) -> Result<Vec<NodeSet>, Failure> {
    let mut unassigned = running;
    let mut groups = Vec::new();
    for list in option.iter().flat_map(|option| option.split('/')) {
        let mut group = NodeSet::new();
        for node in find_nodes(config, list.split(','))?.iter() {
            // A node is ignored if it is not running, or if an earlier group has it.
            if unassigned.remove(node) {
                group.insert(node);
            }
        }
        groups.push(group);
    }

    groups.push(unassigned);
    groups.retain(|group| !group.is_empty());
    Ok(groups)
}

fn find_nodes<'a>(
    config: &Config,
    names: impl Iterator<Item = &'a str>,
) -> Result<NodeSet, Failure> {
    let names = names.map(str::trim).filter(|name| !name.is_empty());
    names.map(|name| node(config, name)).collect()
}
