//! Examines the two instances of PostgreSQL before they become a pair, and says what that changes
//! (PG-01). The *source* is the node that has the database.

use crate::service::{Services, inquiry};
use cman_config::{Config, ServiceConfig};
use cman_service::{
    inquiry::{Line, Question},
    postgresql::{InstanceFacts, settings::ROLE},
};
use cman_tool_support::Failure;
use cman_types::NodeId;

const UNCHANGED: &str = "Nothing was changed.";

impl Services<'_> {
    /// Fails if the pair could lose a commit, or could not work. Returns the question for the
    /// operator.
    pub(super) fn try_database(
        &self,
        service: &ServiceConfig,
        config: &Config,
        source: NodeId,
    ) -> Result<String, Failure> {
        if config.nodes.len() < 3 && config.voting_witness().is_none() {
            return Err(Failure::new(
                "This pair has no tie-breaker, so the database would stop when either node fails.",
                format!("{UNCHANGED} Add one with `cman witness add`; see cman-two-nodes(7)."),
            ));
        }

        let instance = service.postgresql().unwrap_or_default();
        let question = Question::Database { instance: instance.to_owned(), source: source.get() };
        let mut answers = inquiry::ask(self.common, &service.nodes, &question)?;

        let mut problems = Vec::new();
        let mut remarks = Vec::new();
        let [from, to] = [source, service.partner_of(source).unwrap_or(source)].map(|id| {
            let node = config.node_name(id);
            if config.node(id).is_some_and(|node| node.drained) {
                problems.push(format!("{node}: it is drained"));
            }
            let silence = || vec![Line::Obstacle("cman does not answer there".to_owned())];
            let mut facts = None;
            for line in answers.remove(&id).unwrap_or_else(silence) {
                match line {
                    Line::Obstacle(problem) => problems.push(format!("{node}: {problem}")),
                    Line::Remark(remark) => remarks.push(format!("Warning: {remark}.")),
                    Line::Database(found) => facts = Some(found),
                    _ => {}
                }
            }
            Some(Side { node, facts: facts? })
        });

        let sides = from.zip(to);
        problems.extend(sides.iter().flat_map(|(from, to)| mismatches(from, to)));
        let (from, to) = match sides {
            Some(sides) if problems.is_empty() => sides,
            _ => {
                let problems = problems.join("\n  ");
                return Err(Failure::new(
                    format!("PostgreSQL {instance} cannot be made a pair:\n  {problems}"),
                    format!("{UNCHANGED} Correct that, and repeat the command."),
                ));
            }
        };

        remarks.extend(different_access_rules(&from, &to));
        if to.facts.has_user_data {
            remarks.push(format!(
                "Warning: {} has data of its own, which is set aside as {}.foreign-NUMBER.",
                to.node, to.facts.data_directory
            ));
        }
        self.tell(remarks);
        Ok(changes(instance, &from, &to))
    }

    /// Returns a warning if the service has a database whose standby admits other clients than the
    /// primary does. No move would show that.
    pub(in crate::service) fn compare_access_rules(
        &self,
        service: &ServiceConfig,
        config: &Config,
        primary: NodeId,
    ) -> Result<Option<String>, Failure> {
        let Some(instance) = service.postgresql() else { return Ok(None) };
        let question = Question::Database { instance: instance.to_owned(), source: primary.get() };
        let mut answers = inquiry::ask(self.common, &service.nodes, &question)?;

        let [from, to] = [primary, service.partner_of(primary).unwrap_or(primary)].map(|id| {
            let Line::Database(facts) = answers.remove(&id)?.pop()? else { return None };
            Some(Side { node: config.node_name(id), facts })
        });
        Ok(from.zip(to).and_then(|(from, to)| different_access_rules(&from, &to)))
    }
}

struct Side {
    node: String,
    facts: InstanceFacts,
}

fn different_access_rules(from: &Side, to: &Side) -> Option<String> {
    (from.facts.access_rules != to.facts.access_rules).then(|| {
        format!(
            "Warning: pg_hba.conf differs, so {} may refuse the clients of {}.",
            to.node, from.node
        )
    })
}

fn mismatches(from: &Side, to: &Side) -> Vec<String> {
    let mut problems = Vec::new();
    if from.facts.architecture != to.facts.architecture {
        problems.push("the two machines have different architectures".to_owned());
    }
    if from.facts.port != to.facts.port {
        problems.push(format!(
            "it has the port {} on {}, and {} on {}",
            from.facts.port, from.node, to.facts.port, to.node
        ));
    }
    if to.facts.has_user_data && !from.facts.has_user_data {
        problems.push(format!(
            "the database on {} is empty, and the one on {1} is not; use `--from {1}`",
            from.node, to.node
        ));
    }
    let needed = from.facts.data_bytes.unwrap_or_default();
    if needed > to.facts.free_bytes {
        problems.push(format!(
            "{}: the copy needs {}, and only {} is free beside {}",
            to.node,
            size(needed),
            size(to.facts.free_bytes),
            to.facts.data_directory
        ));
    }
    problems
}

fn changes(instance: &str, from: &Side, to: &Side) -> String {
    let mut text = format!(
        "This makes PostgreSQL {instance} a pair:\n\
         - On {}, it restarts once, and gets the role {ROLE}, which can read all data.\n\
         - On both nodes, it listens on all addresses, and pg_hba.conf gets lines for cman.\n\
         - {} gets a copy of the data ({}).",
        from.node,
        to.node,
        size(from.facts.data_bytes.unwrap_or_default())
    );
    if let Some(bytes) = to.facts.data_bytes {
        text += &format!(
            " Its own database ({}) is stopped, and kept as {}.foreign-NUMBER.",
            size(bytes),
            to.facts.data_directory
        );
    }
    text
}

fn size(bytes: u64) -> String {
    indicatif::HumanBytes(bytes).to_string()
}
