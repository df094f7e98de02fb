//! Simulates the part of the daemon that reacts when its node was counted as fenced although it
//! kept running, for example after a pause of the machine (FR-22).
//!
//! Other nodes may then have *replaced* its services, so that they ran twice. That is an *overlap*.
//! The node learns of it when it rejoins, or from a record of the witness, a tie-breaker that keeps
//! a log on shared storage. It then publishes a notice that makes its keeper (`cman-services`) kill
//! those services, and shares a log of overlaps with the other nodes (OU-07). The real [`Evidence`]
//! makes the decisions.
//!
//! This module also checks for false alarms. While all assumptions hold, no node may report an
//! overlap, and no service may be killed as replaced unless its machine is fenced at the storage.

use cman_diagnosis::overlaps::{Evidence, Findings, OverlapLog};

use super::{Keepers, system::index_of};
use crate::{clock::Real, violation::Violation, witness, world::World};

/// Who has told a node what the others have done without it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Informant {
    Witness,
    Members,
}

impl Keepers {
    /// The log of overlaps of a host.
    pub(crate) fn overlaps(&mut self, host: usize) -> &mut OverlapLog {
        &mut self.hosts[host].overlaps
    }

    /// The log of overlaps of a host, for reading.
    pub(crate) fn overlaps_of(&self, host: usize) -> &OverlapLog {
        &self.hosts[host].overlaps
    }

    /// When a host was last told what the others had done without it, and by whom.
    pub(crate) fn last_told(&self, host: usize) -> Option<(Real, Informant)> {
        self.hosts[host].told
    }

    /// Whether there is a danger that a host stops a replaced service in the ordinary way. That
    /// would unmount its disk, and so write to a file system that another node is using.
    pub(crate) fn may_unmount_replaced_work(&self, host: usize) -> bool {
        let system = &self.hosts[host].system;
        let replaced = system.replaced_services();
        let mut works = system.records.iter().filter(|work| replaced.contains(&work.name));
        // The keeper prevents that by *holding* the service's units, which forbids them to stop. So
        // the danger exists while any of them is not held.
        works.any(|work| !system.units[index_of(work)].is_held)
    }

    /// Evaluates what nodes have learnt from the other members on rejoining.
    pub(super) fn judge_returns(&mut self, world: &mut World) {
        let returns = world.returns.as_mut().map(core::mem::take).unwrap_or_default();
        for (host, news) in returns {
            self.judge(world, host, Informant::Members, |evidence| evidence.judge_return(&news));
        }
    }

    /// Evaluates each record of the witness that says that a host was fenced, once for each daemon.
    pub(super) fn judge_witness_records(&mut self, world: &mut World) {
        for host in 0..self.hosts.len() {
            if world.is_stalled(host) {
                continue;
            }
            let daemon = world.hosts[host].running.as_ref();
            let Some((daemon, (fenced, members))) = daemon.zip(witness::own_fencing(world, host))
            else {
                continue;
            };

            let judged = Some((world.hosts[host].me(), fenced.epoch));
            if core::mem::replace(&mut self.hosts[host].judged_record, judged) == judged {
                continue;
            }

            let contact = daemon.node.last_contact();
            let fenced = fenced.clone();
            let members = members.clone();
            self.judge(world, host, Informant::Witness, |evidence| {
                evidence.judge_witness(contact, &fenced, &members)
            });
        }
    }

    /// Applies the findings that `decide` draws from the evidence on a host, and fails the run on a
    /// false alarm.
    fn judge(
        &mut self,
        world: &mut World,
        host: usize,
        informant: Informant,
        decide: impl FnOnce(&Evidence<'_>) -> Findings,
    ) {
        let node = world.hosts[host].node;
        let Some(parsed) = world.hosts[host].in_force().parsed() else { return };
        let programs = &mut self.hosts[host];
        let findings = decide(&Evidence {
            own: node,
            config: &parsed.config,
            fencing: &parsed.fencing,
            runs: &programs.system.runs,
            wall_seconds: world.wall_ms(host) / 1000,
        });
        // Only a node that is fenced at the storage needs its access restored when it starts.
        let is_fenced_at_storage = parsed.fencing.is_unfenced_at_start(node);

        if let Some(notice) = findings.notice {
            world.log(host, || format!("learns from the {informant:?}: {notice:?}"));
            programs.system.notice = Some(notice);
        }
        if informant == Informant::Members || findings.notice.is_some() {
            programs.told = Some((world.now, informant));
        }
        let overlaps = programs.overlaps.merge(findings.overlaps);
        if !overlaps.is_empty() {
            world.log(host, || format!("reports {overlaps:?}"));
        }

        let replaced = programs.system.replaced_services();
        // A machine that is fenced at the storage keeps running, so its services may be replaced
        // although no assumption is broken.
        let is_alarmed = !overlaps.is_empty() || (!replaced.is_empty() && !is_fenced_at_storage);
        if is_alarmed && !self.expects_rivals {
            let what = format!("it reports {overlaps:?}, and kills {replaced:?}");
            world.fail(Violation::new("no false alarm of an overlap", &[node], what));
        }
    }

    /// Each daemon announces the next page of its log of overlaps to the members of its view that
    /// it can reach.
    pub(super) fn share_overlaps(&mut self, world: &World) {
        let view_of = |host: usize| {
            let view = world.hosts[host].view()?;
            if world.is_stalled(host) { None } else { Some(view.id) }
        };
        // A daemon sends pages only while the digest of some member's log is unknown or different.
        // The simulation does not track digests. It passes one unknown digest, so that pages are
        // always sent.
        let unknown_digests = [None];
        for sender in 0..self.hosts.len() {
            let Some(shared) = self.hosts[sender].overlaps.share(&unknown_digests) else {
                continue;
            };
            let Some(view) = view_of(sender) else { continue };
            for receiver in 0..self.hosts.len() {
                if view_of(receiver) == Some(view) && world.network.connects(sender, receiver) {
                    self.hosts[receiver].overlaps.merge(shared.page.clone());
                }
            }
        }
    }
}
