//! Tells the operator which systemd units make up a service, and what is wrong with them on some
//! node.
//!
//! A unit brings others with it, such as its mounts, and the unit files may differ between the
//! nodes. So the commands that add, show or remove a service ask the *keeper* of each node, the
//! program `cman-services`. Each answer is a list of [`Line`]s. This module merges the answers into
//! sentences such as "On n1, n2: ...".

use super::inquiry::Answers;
use crate::ui::Answer;
use cman_config::ServiceConfig;
use cman_service::inquiry::Line;
use cman_types::{NodeId, lock::STOP_TIME};
use serde::Serialize;
use std::{
    collections::{BTreeMap, BTreeSet},
    process::{Command, Stdio},
};

/// The real name of a unit, if this machine knows the given one as an alias. `systemctl disable`
/// deletes an alias, so the configuration should not have one.
pub(super) fn real_name(unit: &str) -> Option<String> {
    let mut show = Command::new("systemctl");
    show.args(["show", "--value", "--property=Names", "--", unit]).stderr(Stdio::null());
    let names = String::from_utf8(show.output().ok()?.stdout).ok()?;
    let mut names = names.split_whitespace();
    // The real name comes first, and its aliases follow. A name with a backslash is printed in
    // quotes, and is not used.
    let real = names.next().filter(|name| !name.starts_with('"'))?;
    names.any(|name| names_unit(unit, name)).then(|| real.to_owned())
}

/// Whether an operator means this unit. As with `systemctl`, `.service` may be left out.
pub(super) fn names_unit(given: &str, unit: &str) -> bool {
    unit == given || unit.strip_suffix(".service") == Some(given)
}

/// Whether a line of an answer is relevant to this service. Advice that the service follows already
/// is not.
pub(super) fn applies(line: &Line, service: &ServiceConfig) -> bool {
    match line {
        // A longer stop time has no effect on a service with fencing.
        Line::NeedsTime(_) => !service.fencing && service.stop_time <= STOP_TIME,
        Line::NeedsCheck(_) => service.check.is_none(),
        _ => true,
    }
}

#[derive(Serialize)]
struct UnitsJson<'a> {
    units: Vec<&'a str>,
    remarks: Vec<String>,
}

/// The answers of the keepers, by the names of their nodes; `None` if a node has not answered.
#[derive(Debug, Default)]
pub(super) struct Description(Vec<(String, Option<Vec<Line>>)>);

impl Description {
    /// Takes the answers of `nodes`.
    pub(super) fn new(nodes: Vec<(NodeId, String)>, mut answers: Answers) -> Self {
        Self(nodes.into_iter().map(|(id, name)| (name, answers.remove(&id))).collect())
    }

    /// The units that belong to the service on any node, in the order in which they start.
    fn units(&self) -> Vec<&str> {
        let mut seen = BTreeSet::new();
        let lines = self.0.iter().flat_map(|(_, lines)| lines).flatten();
        let units = lines.filter_map(|line| match line {
            Line::Unit(unit) => Some(unit.as_str()),
            _ => None,
        });
        units.filter(|unit| seen.insert(*unit)).collect()
    }

    /// Applies `clauses` to the answer of each node. Returns one sentence for each distinct clause,
    /// with the nodes to which it applies. A node that has not answered gets `if_silent`.
    fn sentences(
        &self,
        if_silent: Option<&str>,
        clauses: impl Fn(&[Line]) -> Vec<String>,
    ) -> Vec<String> {
        let mut nodes = BTreeMap::<String, Vec<&str>>::new();
        for (node, lines) in &self.0 {
            let clauses = match lines {
                Some(lines) => clauses(lines),
                None => Vec::from_iter(if_silent.map(str::to_owned)),
            };
            for clause in clauses {
                nodes.entry(clause).or_default().push(node);
            }
        }
        nodes.iter().map(|(clause, nodes)| format!("On {}: {clause}.", nodes.join(", "))).collect()
    }

    fn remarks(&self) -> Vec<String> {
        let clause = |line: &Line| match line {
            Line::Enabled(unit) => {
                Some(format!("only cman starts {unit} from now on, so you need not disable it"))
            }
            Line::Remark(text)
            | Line::NeedsTime(text)
            | Line::NeedsCheck(text)
            | Line::Obstacle(text) => Some(text.clone()),
            _ => None,
        };
        let silent = "the units were not checked, because the node is absent or cman-services \
                      does not answer";
        self.sentences(Some(silent), |lines| {
            // A node that could start the service, but without a unit that another node has, is
            // probably set up wrongly.
            let is_ready = !lines.iter().any(|line| matches!(line, Line::Obstacle(_)));
            let lacks = |unit: &&str| is_ready && !lines.contains(&Line::Unit((*unit).to_owned()));
            let lacking = self.units().into_iter().filter(lacks);
            let lacking = lacking.map(|unit| {
                format!("the service would run without {unit}; compare the units and /etc/fstab")
            });
            lines.iter().filter_map(clause).chain(lacking).collect()
        })
    }

    /// Why nodes cannot start the service.
    pub(super) fn obstacles(&self) -> Vec<String> {
        let clause = |line: &Line| match line {
            Line::Obstacle(text) => Some(text.clone()),
            _ => None,
        };
        self.sentences(None, |lines| lines.iter().filter_map(clause).collect())
    }

    /// What a service consists of, and the remarks.
    pub(super) fn overview(&self, service: &str) -> Vec<String> {
        let mut sentences = Vec::new();
        let list = self.units().join(", ");
        if !list.is_empty() {
            sentences.push(format!("Service {service} consists of {list}."));
        }
        sentences.extend(self.remarks());
        sentences
    }

    /// Adds the units and the remarks to the output for `--json`.
    pub(super) fn add_to(&self, answer: Answer) -> Answer {
        answer.with_fields(UnitsJson { units: self.units(), remarks: self.remarks() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Only n1 has the mount, and n3 does not answer (KP-14).
    #[test]
    fn a_node_that_differs_or_is_silent_is_named() {
        let node = |id| NodeId::new(id).unwrap();
        let common = vec![Line::Unit("db.service".into()), Line::Enabled("db.service".into())];
        let with_mount = [vec![Line::Unit("srv.mount".into())], common.clone()].concat();
        let nodes = (1..=3).map(|id| (node(id), format!("n{id}"))).collect();
        let description =
            Description::new(nodes, [(node(1), with_mount), (node(2), common)].into());

        assert_eq!(
            description.overview("db"),
            [
                "Service db consists of srv.mount, db.service.",
                "On n1, n2: only cman starts db.service from now on, so you need not disable it.",
                "On n2: the service would run without srv.mount; compare the units and /etc/fstab.",
                "On n3: the units were not checked, because the node is absent or cman-services \
                 does not answer.",
            ]
        );
    }

    #[test]
    fn advice_that_is_followed_is_left_out() {
        let advised = |attributes: &str| {
            let text = format!(
                "<cluster name='a' config_version='1'><clusternodes>\
                 <clusternode name='n1' nodeid='1'/></clusternodes><services>\
                 <service name='a' unit='a' fencing='off' {attributes}/></services></cluster>"
            );
            let service = &cman_config::parse("", text.as_bytes()).unwrap().config.services[0];
            [Line::NeedsTime, Line::NeedsCheck].map(|line| applies(&line(String::new()), service))
        };

        // The results are for the advice to set a stop time, and for that to add a check.
        assert_eq!(advised("stop_time='15'"), [false, true]);
        assert_eq!(advised("check='true'"), [true, false]);
    }
}
