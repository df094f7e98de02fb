//! What the units of a service are on each node, for the operator who adds, shows or removes it.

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
    // A name with a backslash is printed in quotes.
    let real = names.next().filter(|name| !name.starts_with('"'))?;
    names.any(|name| names_unit(unit, name)).then(|| real.to_owned())
}

/// Whether an operator means this unit. As with `systemctl`, `.service` may be left out.
pub(super) fn names_unit(given: &str, unit: &str) -> bool {
    unit == given || unit.strip_suffix(".service") == Some(given)
}

/// Whether a line is no advice that the service follows already.
pub(super) fn applies(line: &Line, service: &ServiceConfig) -> bool {
    match line {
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

/// The answers of the keepers, by the names of their nodes.
#[derive(Debug, Default)]
pub(super) struct Description(Vec<(String, Vec<Line>)>);

impl Description {
    pub(super) fn new(nodes: Vec<(NodeId, String)>, mut answers: Answers) -> Self {
        let silent = || {
            vec![Line::Remark(
                "the units were not checked, because the node is absent or cman-services does \
                 not answer"
                    .into(),
            )]
        };
        let lines = |(id, name)| (name, answers.remove(&id).unwrap_or_else(silent));
        Self(nodes.into_iter().map(lines).collect())
    }

    /// The members on any node, in the order in which they start.
    fn members(&self) -> Vec<&str> {
        let mut seen = BTreeSet::new();
        let lines = self.0.iter().flat_map(|(_, lines)| lines);
        let members =
            lines.filter_map(|it| if let Line::Unit(it) = it { Some(&**it) } else { None });
        members.filter(|member| seen.insert(*member)).collect()
    }

    /// Each clause once, with the nodes that have it.
    fn sentences(&self, clauses: impl Fn(&[Line]) -> Vec<String>) -> Vec<String> {
        let mut nodes = BTreeMap::<String, Vec<&str>>::new();
        for (node, lines) in &self.0 {
            clauses(lines).into_iter().for_each(|it| nodes.entry(it).or_default().push(node));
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
        self.sentences(|lines| {
            let is_ready = lines.contains(&Line::Done)
                && !lines.iter().any(|it| matches!(it, Line::Obstacle(_)));
            let lacks = |unit: &&str| is_ready && !lines.contains(&Line::Unit((*unit).to_owned()));
            let lacking = self.members().into_iter().filter(lacks);
            let lacking = lacking.map(|unit| {
                format!("the service would run without {unit}; compare the units and /etc/fstab")
            });
            lines.iter().filter_map(clause).chain(lacking).collect()
        })
    }

    /// Why nodes cannot start the service.
    pub(super) fn obstacles(&self) -> Vec<String> {
        let clause = |it: &Line| if let Line::Obstacle(it) = it { Some(it.clone()) } else { None };
        self.sentences(|lines| lines.iter().filter_map(clause).collect())
    }

    /// What a service consists of, and the remarks.
    pub(super) fn overview(&self, service: &str) -> Vec<String> {
        let members = Some(self.members().join(", ")).filter(|list| !list.is_empty());
        let members = members.map(|list| format!("Service {service} consists of {list}."));
        members.into_iter().chain(self.remarks()).collect()
    }

    /// The same for `--json`.
    pub(super) fn add_to(&self, answer: Answer) -> Answer {
        answer.with_fields(UnitsJson { units: self.members(), remarks: self.remarks() })
    }

    /// The messages about units that nothing blocks any more.
    pub(super) fn after_removing(&self) -> Vec<String> {
        let clause = |line: &Line| match line {
            Line::Enabled(unit) => Some(format!(
                "{unit} will start at the next boot; `systemctl disable` prevents that"
            )),
            _ => None,
        };
        self.sentences(|lines| lines.iter().filter_map(clause).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// KP-14
    #[test]
    fn a_node_that_differs_or_is_silent_is_named() {
        let node = |id| NodeId::new(id).unwrap();
        let common =
            vec![Line::Unit("db.service".into()), Line::Enabled("db.service".into()), Line::Done];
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
        let warning =
            "On n1, n2: db.service will start at the next boot; `systemctl disable` prevents that.";
        assert_eq!(description.after_removing(), [warning]);
    }

    #[test]
    fn advice_that_is_followed_is_left_out() {
        let advised = |attributes: &str| {
            let text = format!(
                "<cluster name='a' config_version='1' feature_level='3'><clusternodes>\
                 <clusternode name='n1' nodeid='1'/></clusternodes><services>\
                 <service name='a' unit='a' fencing='off' {attributes}/></services></cluster>"
            );
            let service = &cman_config::parse("", text.as_bytes()).unwrap().config.services[0];
            [Line::NeedsTime, Line::NeedsCheck].map(|line| applies(&line(String::new()), service))
        };
        assert_eq!(advised("stop_time='15'"), [false, true]);
        assert_eq!(advised("check='true'"), [true, false]);
    }
}
