//! Warns if shared data on a virtual machine is protected only by a watchdog.
//!
//! A hypervisor pauses the watchdog together with its machine. The other nodes count the machine as
//! fenced and take over. When the machine resumes, it writes to the disk before it can notice the
//! takeover.
//!
//! The configuration does not say which nodes are virtual, so the machine that runs the command
//! stands for all of them. Nor does it show GFS2 or the resources of Pacemaker, so a node that
//! relies on its watchdog is a risk even if no service is configured.

use crate::virtual_machine;
use cman_config::{FenceMethod, GUARD_AGENT, NodeConfig, Parsed, ServiceConfig};
use cman_verdict::words::listed;
use std::collections::BTreeSet;

const MANUAL: &str = "\"Paused virtual machines\" in cman-watchdog(7)";

/// The guard is the program that holds the watchdog, and has a list of programs to protect.
/// `pacemakerd` is on that list by default, so finding it there does not show that Pacemaker is in
/// use.
const DEFAULT_PROGRAM: &str = "pacemakerd";

/// The warning for a change from `old` to `new`, if it exposes something that was not exposed
/// before. `old` is `None` if there was no usable configuration.
pub(crate) fn warning_of_change(old: Option<&Parsed>, new: &Parsed) -> Option<String> {
    let before = old.map(Exposure::of).unwrap_or_default();
    let after = Exposure::of(new);
    (after.exceeds(&before) && virtual_machine::is_detected()).then(|| after.warning())
}

/// The paragraphs about the risk in `cman config explain`. There are none on real hardware.
pub(super) fn explanation(parsed: &Parsed) -> Vec<String> {
    let mut paragraphs = Vec::new();
    let exposure = Exposure::of(parsed);
    if !exposure.nodes.is_empty() {
        paragraphs.push(exposure.warning());
    }

    let with_fallback: Vec<_> = nodes_with(parsed, WatchdogRole::Fallback).collect();
    if !with_fallback.is_empty() {
        paragraphs.push(format!(
            "If the fence device of {} fails, cman falls back on the watchdog, which cannot stop a \
             paused virtual machine. A pause can then destroy the data on a shared disk: see \
             {MANUAL}.",
            names(with_fallback.iter().map(|node| node.name.as_str()))
        ));
    }

    // The paragraphs are dropped on real hardware. If there are none, the detection is skipped.
    if paragraphs.is_empty() || virtual_machine::is_detected() { paragraphs } else { Vec::new() }
}

/// The place of the watchdog among the fence methods of a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum WatchdogRole {
    /// It is the only method, or the first. It succeeds for a paused machine, so a device that
    /// comes after it is never used.
    First,
    /// It counts only after a fence device has failed.
    Fallback,
}

fn watchdog_role(parsed: &Parsed, node: &NodeConfig) -> Option<WatchdogRole> {
    // Without a `guard` element, a method that relies on the watchdog always fails.
    parsed.config.guard.as_ref()?;

    // All devices of a method must succeed, so one real device beside the watchdog is enough.
    let is_watchdog_alone = |method: &FenceMethod| {
        method.devices.iter().flatten().all(|device| device.agent() == GUARD_AGENT)
    };
    let mut usable = parsed.fencing.methods(node.id).iter().filter(|method| method.devices.is_ok());
    let index = usable.position(is_watchdog_alone)?;
    Some(if index == 0 { WatchdogRole::First } else { WatchdogRole::Fallback })
}

fn nodes_with(parsed: &Parsed, role: WatchdogRole) -> impl Iterator<Item = &NodeConfig> {
    parsed.config.working_nodes().filter(move |node| watchdog_role(parsed, node) == Some(role))
}

/// What depends on watchdogs alone. Everything is empty if no node does.
#[derive(Default, Debug)]
struct Exposure<'a> {
    /// The nodes whose first fence method is the watchdog.
    nodes: BTreeSet<&'a str>,
    /// The protected programs that the user has named.
    programs: BTreeSet<&'a str>,
    /// Each service with shared data, paired with each of those nodes that may run it.
    placements: BTreeSet<(&'a str, &'a str)>,
    /// The devices that these services mount.
    disks: BTreeSet<&'a str>,
    /// The services on those nodes that keep all their data on DRBD, where it is safe.
    replicated: BTreeSet<&'a str>,
}

impl<'a> Exposure<'a> {
    fn of(parsed: &'a Parsed) -> Self {
        let mut exposure = Self::default();
        let nodes: Vec<_> = nodes_with(parsed, WatchdogRole::First).collect();
        if nodes.is_empty() {
            return exposure;
        }

        let config = &parsed.config;
        exposure.nodes.extend(nodes.iter().map(|node| node.name.as_str()));
        let programs = config.guard.iter().flat_map(|guard| &guard.programs).map(String::as_str);
        exposure.programs.extend(programs.filter(|program| *program != DEFAULT_PROGRAM));

        for service in &config.services {
            // If a service can run on only one node, no other node can take its disk over.
            let candidates = config.nodes.iter().filter(|node| service.is_meant_for(node));
            // And only a service that asks for fencing is taken to have shared data.
            if service.fencing && candidates.count() > 1 {
                for node in nodes.iter().filter(|node| service.is_meant_for(node)) {
                    exposure.add_service(service, node);
                }
            }
        }
        exposure
    }

    fn add_service(&mut self, service: &'a ServiceConfig, node: &'a NodeConfig) {
        // A resumed DRBD primary has lost its peer, and its writes stay frozen (DR-07).
        if service.has_only_replicated_data() {
            self.replicated.insert(&service.name);
        } else {
            self.placements.insert((&service.name, &node.name));
            self.disks.extend(service.shared_disks());
        }
    }

    /// Whether this exposes something that `earlier` did not.
    fn exceeds(&self, earlier: &Self) -> bool {
        !(self.nodes.is_subset(&earlier.nodes)
            && self.programs.is_subset(&earlier.programs)
            && self.placements.is_subset(&earlier.placements)
            && self.disks.is_subset(&earlier.disks))
    }

    fn warning(&self) -> String {
        let nodes = names(self.nodes.iter().copied());
        let services = self.placements.iter().map(|(service, _)| *service);
        let owners: BTreeSet<_> = services.chain(self.programs.iter().copied()).collect();

        if owners.is_empty() && !self.replicated.is_empty() {
            return format!(
                "The watchdog that fences {nodes} cannot stop a paused virtual machine. The data \
                 of {} is safe, because it is on DRBD, but data on a shared disk would not be: see \
                 {MANUAL}.",
                names(self.replicated.iter().copied())
            );
        }

        let data = if owners.is_empty() {
            "any data on a shared disk (but not on DRBD)".to_owned()
        } else {
            format!("any shared data of {}", names(owners.into_iter()))
        };
        format!(
            "warning: a pause of a virtual machine can destroy {data}.\n  \
             This machine is virtual, and the fencing of {nodes} relies on the watchdog alone.\n  \
             A pause stops the watchdog too. When the machine resumes, it writes to a disk that \
             another node has taken over.\n  \
             help: give each node a first fence method that uses the hypervisor (such as \
             fence_virsh) or SCSI reservations.\n  \
             See `cman help fence add`, and {MANUAL}."
        )
    }
}

fn names<'a>(names: impl Iterator<Item = &'a str>) -> String {
    listed(&names.map(str::to_owned).collect::<Vec<_>>())
}
