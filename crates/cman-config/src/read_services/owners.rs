//! Each name, address and step belongs to one service.

use crate::{
    agent_parameters::NAME,
    code::Code,
    config::{NodeConfig, comparable},
    diagnostic::Findings,
    steps::Step,
    text::shown,
};
use cman_types::secret::HIDDEN;
use core::ops::Range;
use std::collections::BTreeMap;

/// The owners so far, in the words of a message.
#[derive(Debug, Default)]
pub(super) struct Owners {
    /// By kind and value.
    all: BTreeMap<(&'static str, String), String>,
    /// The service whose claims follow.
    pub(super) claimant: String,
}

impl Owners {
    pub(super) fn of_nodes(nodes: &[NodeConfig]) -> Self {
        let mut owners = Self::default();
        for node in nodes {
            let further = node.further_names.iter().flatten().map(String::as_str);
            for host in further.chain([node.name.as_str(), node.host()]) {
                owners.all.insert(("address", comparable(host)), format!("the node {}", node.name));
            }
        }
        owners
    }

    pub(super) fn claim(
        &mut self,
        kind: &'static str,
        value: &str,
        span: &Range<usize>,
        findings: &mut Findings<'_>,
    ) {
        self.claim_as((kind, value.to_owned()), value, span, findings);
    }

    fn claim_as(
        &mut self,
        key: (&'static str, String),
        name: &str,
        span: &Range<usize>,
        findings: &mut Findings<'_>,
    ) {
        let kind = key.0;
        let Some(owner) = self.all.insert(key, self.claimant.clone()) else { return };
        let (problem, help) = if owner == self.claimant && kind != "name" {
            ("is given twice".to_owned(), "give it once".to_owned())
        } else {
            (format!("belongs to {owner}"), format!("give each service its own {kind}"))
        };
        let message = format!("the {kind} \"{}\" {problem}", shown(name));
        findings.report(Code::ServiceConflict, span.clone(), message, help);
    }

    /// Claims the step at this index of a service.
    pub(super) fn claim_step(
        &mut self,
        (service, index): (&str, usize),
        step: &Step,
        span: &Range<usize>,
        findings: &mut Findings<'_>,
    ) {
        match step {
            Step::Unit(unit) => self.claim("unit", unit, span, findings),
            Step::Drbd(resource) => self.claim("DRBD resource", resource, span, findings),
            Step::Mount(mount) => {
                self.check_nesting(&mount.directory, span, findings);
                self.claim("device", &mount.device, span, findings);
                self.claim("directory", &mount.directory, span, findings);
            }
            // In a copy without secrets, different agents look the same.
            Step::Agent(agent) if agent.parameters.iter().any(|(_, value)| value == HIDDEN) => {}
            Step::Agent(agent) => {
                // Within one service, a name may tell two agents apart, since one lock covers both.
                let key = ("agent", format!("{:?}", agent.without_labels()));
                if self.all.get(&key) != Some(&self.claimant) || agent.value(NAME).is_none() {
                    self.claim_as(key, &agent.name, span, findings);
                }
                self.claim("instance name", &agent.instance(service, index), span, findings);
            }
        }
    }

    /// A mount hides earlier ones below it, and cannot end before later ones.
    fn check_nesting(&self, directory: &str, span: &Range<usize>, findings: &mut Findings<'_>) {
        let key = |path: &str| ("directory", path.to_owned());
        let parents = directory.match_indices('/').filter_map(|(at, _)| directory.get(..at));
        let mut above = parents.filter_map(|parent| self.all.get_key_value(&key(parent)));
        // `0` is the character after `/`.
        let mut below =
            self.all.range(key(&format!("{directory}/"))..key(&format!("{directory}0")));
        let nested = below.next().or_else(|| above.find(|(_, owner)| **owner != self.claimant));
        let Some(((_, other), owner)) = nested else { return };
        let (directory, other) = (shown(directory), shown(other));
        let message = format!("the directory \"{directory}\" overlaps \"{other}\" of {owner}");
        let help = "use separate directories, or mount both in one service, the outer one first";
        findings.report(Code::ServiceConflict, span.clone(), message, help);
    }
}
