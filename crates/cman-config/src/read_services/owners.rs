//! Checks that no two services use the same name, address, unit, device or directory.
//!
//! Two such services could run on different nodes, and the resource would then be active twice.

use crate::{
    agent_parameters::NAME,
    code::Code,
    config::{NodeConfig, comparable},
    diagnostic::Findings,
    steps::{Step, postgresql_unit},
    text::shown,
};
use cman_types::secret::HIDDEN;
use core::ops::Range;
use std::collections::BTreeMap;

/// Debian's unit that starts and stops all instances of PostgreSQL.
const ALL_DATABASES: &str = "postgresql.service";

/// Records which service or node owns each resource that has been read so far.
#[derive(Debug, Default)]
pub(super) struct Owners {
    /// Maps the kind and the value of a resource to a description of its owner, such as "the
    /// service web".
    all: BTreeMap<(&'static str, String), String>,
    /// The description of the service that is being read.
    pub(super) claimant: String,
    /// Whether an earlier service replicates PostgreSQL, and so has claimed [`ALL_DATABASES`].
    has_database: bool,
}

impl Owners {
    /// Begins with the names and addresses of the nodes, which no service may use.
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

    /// Records a resource for the claimant, and reports a conflict if it already has an owner.
    pub(super) fn claim(
        &mut self,
        kind: &'static str,
        value: &str,
        span: &Range<usize>,
        findings: &mut Findings<'_>,
    ) {
        self.claim_as((kind, value.to_owned()), value, span, findings);
    }

    /// Like [`Self::claim`], for a resource that messages call by another `name` than its key.
    fn claim_as(
        &mut self,
        key: (&'static str, String),
        name: &str,
        span: &Range<usize>,
        findings: &mut Findings<'_>,
    ) {
        let kind = key.0;
        let Some(owner) = self.all.insert(key, self.claimant.clone()) else { return };
        // Owners are described by their names, so two services with the same name look like one
        // owner.
        let (problem, help) = if owner == self.claimant && kind != "name" {
            ("is given twice".to_owned(), "give it once".to_owned())
        } else {
            (format!("belongs to {owner}"), format!("give each service its own {kind}"))
        };
        let message = format!("the {kind} \"{}\" {problem}", shown(name));
        findings.report(Code::ServiceConflict, span.clone(), message, help);
    }

    /// Claims the resources of a *step*: one of the units, mounts, agents and so on that a service
    /// starts in order. `index` is its position among the steps of `service`.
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
            Step::Postgresql(name) => {
                self.claim("unit", &postgresql_unit(name), span, findings);
                if !core::mem::replace(&mut self.has_database, true) {
                    self.claim("unit", ALL_DATABASES, span, findings);
                }
            }
            Step::Mount(mount) => {
                self.check_nesting(&mount.directory, span, findings);
                self.claim("device", &mount.device, span, findings);
                self.claim("directory", &mount.directory, span, findings);
            }
            // In a redacted copy of the file the values are hidden, so different agents would look
            // the same.
            Step::Agent(agent) if agent.parameters.iter().any(|(_, value)| value == HIDDEN) => {}
            Step::Agent(agent) => {
                // Two agents with the same parameters probably manage the same resource. The key
                // leaves out labels such as the instance name, which is the parameter `NAME`. One
                // service may repeat an agent if it gives it such a name, because both then run on
                // the same node.
                let key = ("agent", format!("{:?}", agent.without_labels()));
                if self.all.get(&key) != Some(&self.claimant) || agent.value(NAME).is_none() {
                    self.claim_as(key, &agent.name, span, findings);
                }
                self.claim("instance name", &agent.instance(service, index), span, findings);
            }
        }
    }

    /// Reports a directory that overlaps an earlier mount.
    ///
    /// Mounting over an earlier mount would hide it. Mounting inside an earlier mount is allowed
    /// only in the same service, because the outer mount cannot be unmounted before the inner one.
    fn check_nesting(&self, directory: &str, span: &Range<usize>, findings: &mut Findings<'_>) {
        let key = |path: &str| ("directory", path.to_owned());
        let parents = directory.match_indices('/').filter_map(|(at, _)| directory.get(..at));
        let mut above = parents.filter_map(|parent| self.all.get_key_value(&key(parent)));
        // `0` follows `/` in ASCII, so this range contains exactly the paths below the directory.
        let mut below =
            self.all.range(key(&format!("{directory}/"))..key(&format!("{directory}0")));
        let nested = below.next().or_else(|| above.find(|(_, owner)| **owner != self.claimant));
        let Some(((_, other), owner)) = nested else { return };

        let directory = shown(directory);
        let other = shown(other);
        let message = format!("the directory \"{directory}\" overlaps \"{other}\" of {owner}");
        let help = "use separate directories, or mount both in one service, the outer one first";
        findings.report(Code::ServiceConflict, span.clone(), message, help);
    }
}
