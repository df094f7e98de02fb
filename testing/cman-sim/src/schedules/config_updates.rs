//! Schedules in which administrators change the configuration while nodes crash, disks fail and the
//! network splits.
//!
//! An administrator proposes a new version on a running node, or edits the file of a host. The
//! members store a proposal, and switch to it in a view change. A configuration is "agreed" once
//! the cluster has switched to it. [`Faults`] injects the events, and [`ConfigHistory`] checks the
//! configurations in between. In the end, the nodes of the newest configuration must form one
//! cluster.
//!
//! A schedule is a sequence of faults that a random run applies to whatever cluster it has drawn.
//! It returns `false` if it does not apply to that cluster, and the checkers of the simulator watch
//! the invariants throughout. A `Cluster` stands for the content of a configuration file.

use cman_node::{Command, State};
use cman_types::{ConfigId, Prng};
use cman_wire::frame::RejectReason;
use core::time::Duration;
use std::{collections::BTreeMap, rc::Rc};

use super::{
    Applicable, Schedule, between, files::draw_file, shuffled, undecided::withhold_plan,
    up_to_percent_of_token, wait_for,
};
use crate::{
    clock::{Real, nanos},
    cluster::Cluster,
    coverage::CoveragePoint,
    disk::{DiskMode, StateIntegrity, USUAL_LATENCY},
    host::{Host, StopReason},
    quorum_device::PERIOD,
    random_run::liveness_bound,
    scenarios::helpers::{PERCENT, allow_different_configurations, others, split, start_hosts},
    violation::{Check, Violation},
    world::{World, action::Paths},
};

/// No two sides have quorum, whatever is proposed where, and the members of a view run on one
/// configuration (CF-04, CF-05).
pub(super) const CONFIG_UPDATES: Schedule = Schedule {
    name: "config-updates",
    text: "nodes, votes and files change while nodes crash, disks are full and the network parts",
    cluster: || Cluster::plain(5),
    coverage: CoveragePoint::ConfigUpdates,
    run: config_updates,
};

/// The same must hold where a quorum device decides which side has quorum, whether by the old or
/// the new configuration (R-172, CF-05).
pub(super) const CONFIG_UPDATES_WITH_DEVICE: Schedule = Schedule {
    name: "config-updates-with-device",
    text: "configurations change under the same faults, and a quorum device votes for any part",
    cluster: || Cluster { device_votes: 1, device_poll: PERIOD, ..Cluster::plain(4) },
    coverage: CoveragePoint::ConfigUpdatesWithDevice,
    run: |world, prng| Ok(world.quorum_device.is_some() && config_updates(world, prng)?),
};

/// The least number of events. There may be up to twice as many.
const STEPS: u64 = 15;

fn config_updates(world: &mut World, prng: &mut Prng) -> Applicable {
    let original = world.cluster();
    if original.len() < 3 || original.two_node {
        return Ok(false);
    }
    with_other_configurations(world, prng, |world, prng| {
        change_and_fail(world, prng, &original).map(|()| true)
    })
}

/// Restarts all nodes, waits until they are one cluster, and calls `play`, which may change the
/// configuration. Afterwards all nodes start again with the original one.
pub(super) fn with_other_configurations(
    world: &mut World,
    prng: &mut Prng,
    play: impl FnOnce(&mut World, &mut Prng) -> Applicable,
) -> Applicable {
    let original = world.cluster();
    let all = shuffled(world, prng);
    stop_all(world, &all);
    allow_different_configurations(world);
    start_hosts(world, &all);

    // A node that has never been in the cluster would trust any file, so all nodes join first.
    let played =
        wait_for(world, original.silence_limit() * 10, is_fully_formed)? && play(world, prng)?;

    stop_all(world, &all);
    world.configurations_change = false;
    for host in all {
        world.hosts[host].cluster = Rc::clone(&original);
        world.hosts[host].file = None;
        if original.device_votes > 0 {
            // The stored state may expect the votes that another file gave to the device.
            world.reinstall(host, &original);
        }
        // Key 0 is the one with which every host begins.
        world.hosts[host].keys = vec![Some(0)];
        world.hosts[host].observed = true;
        world.start(host);
    }
    Ok(played)
}

/// Injects random events. After the last one, the nodes must become one cluster.
fn change_and_fail(world: &mut World, prng: &mut Prng, original: &Rc<Cluster>) -> Check {
    let mut faults =
        Faults { original: Rc::clone(original), cuts: Vec::new(), written_at: BTreeMap::new() };
    let mut history = ConfigHistory::default();
    for _ in 0..STEPS + prng.below(STEPS) {
        faults.inject_one(world, prng)?;
        let span = up_to_percent_of_token(world, prng, 150);
        history.run_for(world, span)?;
    }

    faults.end(world);
    become_fully_formed(world)
}

fn stop_all(world: &mut World, hosts: &[usize]) {
    for &host in hosts {
        world.crash(host);
    }
}

/// What operators and machines do to the cluster.
struct Faults {
    original: Rc<Cluster>,
    /// The groups of network paths that are cut at present.
    cuts: Vec<Paths>,
    /// When the disk of each host will have caught up with its writes. A node that crashed before
    /// that time would forget how votes were counted, and the guarantees do not cover that.
    written_at: BTreeMap<usize, Real>,
}

impl Faults {
    fn inject_one(&mut self, world: &mut World, prng: &mut Prng) -> Check {
        let host = world.draw_host();
        if let Some(device) = &mut world.quorum_device {
            device.disconnect_some(world.now, self.original.silence_limit());
        }

        // The size of each range is the weight of its event.
        match prng.below(12) {
            0..=2 => self.propose_and_disturb(world, prng, host)?,
            3 => self.crash(world, host),
            4 => start(world, host),
            5 => {
                // Each host is put on one of two sides.
                let sides: Vec<usize> = (0..world.hosts.len()).map(|_| prng.index(2)).collect();
                let paths = world.paths_between(&sides);
                world.cut(&paths);
                self.cuts.push(paths);
            }
            6 => self.repair_cuts(world),
            7..=9 => {
                self.change_file(world, prng, host);
                if prng.chance(70 * PERCENT) {
                    self.crash(world, host);
                    start(world, host);
                }
            }
            _ => self.break_disk(world, prng, host),
        }
        Ok(())
    }

    /// Proposes a configuration, and often disturbs the switch to it.
    fn propose_and_disturb(&mut self, world: &mut World, prng: &mut Prng, host: usize) -> Check {
        // Two administrators may change something at the same time.
        for _ in 0..=prng.below(2) {
            self.propose(world, prng);
        }

        if prng.chance(20 * PERCENT) {
            self.restart_without_deleted(world, prng)?;
        } else if prng.chance(30 * PERCENT) {
            self.hide_completion(world)?;
        } else if prng.chance(30 * PERCENT) {
            let (proposer, paths) = withhold_plan(world, prng)?;
            self.cuts.push(paths);
            if let Some(proposer) = proposer
                && prng.chance(70 * PERCENT)
            {
                self.crash(world, proposer);
            }
        } else if prng.chance(30 * PERCENT) {
            self.answer_late(world, prng, host)?;
        }
        Ok(())
    }

    /// When the first node has switched, the nodes that it no longer names are cut off before they
    /// can leave, and all others restart. The restarted nodes must still wait for the leases of the
    /// deleted ones.
    fn restart_without_deleted(&mut self, world: &mut World, prng: &mut Prng) -> Check {
        let version = |world: &World| newest_agreed(world).map(|host| host.cluster.config_version);
        let before = version(world);
        let end = world.now + nanos(self.original.silence_limit());
        world.run_while(end, |world| version(world) == before)?;

        let Some(Host { cluster: file, .. }) = newest_agreed(world) else { return Ok(()) };
        let is_named = |host: &usize| file.position(world.hosts[*host].node).is_some();
        let stay: Vec<usize> = (0..world.hosts.len()).filter(is_named).collect();
        self.cuts.push(split(world, &stay));
        let span = up_to_percent_of_token(world, prng, 20);
        world.run_for(span)?;

        for host in stay {
            self.crash(world, host);
            start(world, host);
        }
        Ok(())
    }

    /// The first node that switches, usually the coordinator, falls mute when the second one has
    /// switched, and then crashes. So it may be the only node that knows that the change is
    /// complete (CF-04).
    fn hide_completion(&self, world: &mut World) -> Check {
        let id = |host: &Host| host.running.as_ref().map(|running| running.node.config_id());
        let before: Vec<_> = world.hosts.iter().map(id).collect();
        let switched = |world: &World| -> Vec<usize> {
            (0..before.len()).filter(|&host| id(&world.hosts[host]) != before[host]).collect()
        };

        let end = world.now + nanos(self.original.silence_limit());
        world.run_while(end, |world| switched(world).is_empty())?;
        let Some(&first) = switched(world).first() else { return Ok(()) };
        world.run_while(end, |world| switched(world).len() < 2)?;

        let mute = between(&[first], &others(world, &[first]));
        let mute: Paths = mute.into_iter().filter(|&(from, _)| from == first).collect();
        world.cut(&mute);
        world.run_for(self.original.silence_limit() / 10)?;
        self.crash(world, first);
        world.repair(&mute);
        Ok(())
    }

    /// The disk of a host hangs while it stores a proposal, until the others have switched without
    /// it and offer it their configuration. Then the disk gets another random fault (CF-06).
    fn answer_late(&mut self, world: &mut World, prng: &mut Prng, host: usize) -> Check {
        world.set_disk_mode(host, DiskMode::Hangs);
        let token = self.original.silence_limit();
        world.run_for(token / 10)?;
        let paths = split(world, &[host]);
        world.run_for(token * 3 / 2)?;
        world.repair(&paths);
        let span = up_to_percent_of_token(world, prng, 300);
        world.run_for(span)?;
        self.break_disk(world, prng, host);
        Ok(())
    }

    /// Ends all faults of the network, the quorum device and the disks.
    fn end(&mut self, world: &mut World) {
        self.repair_cuts(world);
        if let Some(device) = &mut world.quorum_device {
            device.heal();
        }
        for host in 0..world.hosts.len() {
            world.set_disk_mode(host, DiskMode::Works(USUAL_LATENCY));
        }
    }

    fn repair_cuts(&mut self, world: &mut World) {
        for paths in self.cuts.drain(..) {
            world.repair(&paths);
        }
    }

    /// Crashes a host, unless it has changes that are not on its disk yet. The guarantees cover
    /// only changes that were reported to the administrator, which happens once they are stored.
    fn crash(&self, world: &mut World, host: usize) {
        let Host { disk, unwritten_config, .. } = &world.hosts[host];
        let is_written = unwritten_config.is_none() && disk.integrity() == StateIntegrity::Intact;
        if is_written && self.written_at.get(&host).is_none_or(|at| *at <= world.now) {
            world.crash(host);
        }
    }

    /// An administrator proposes the next version on some node.
    fn propose(&self, world: &mut World, prng: &mut Prng) {
        let host = world.draw_host();
        let Some(running) = &world.hosts[host].running else { return };
        let version = running.node.config_id().version + 1;
        // Half of the proposals replace the key. The version serves as the id of the new key,
        // except that every fourth version turns encryption off.
        let rotated = u8::try_from(version).ok().filter(|version| !version.is_multiple_of(4));
        let key = if prng.chance(50 * PERCENT) { rotated } else { world.hosts[host].keys[0] };

        let file = world.config_file(&self.draw_file(prng, version), key);
        // The request is often refused, because the node has no quorum.
        _ = world.command(host, Command::ProposeConfig(file));
    }

    fn draw_file(&self, prng: &mut Prng, version: u64) -> Rc<Cluster> {
        let file = draw_file(prng, &self.original, version);
        Rc::new(Cluster { two_node: false, wait_for_all: false, ..file })
    }

    /// An operator edits the file of a host, with or without raising its version, or replaces it by
    /// any earlier file. Hosts outside the cluster are left alone, because they could found a
    /// second cluster with such a file.
    fn change_file(&self, world: &mut World, prng: &mut Prng, host: usize) {
        if !world.hosts[host].is_in_agreed_config() {
            return;
        }

        let file = if prng.chance(50 * PERCENT) {
            let version = world.hosts[host].cluster.config_version + prng.below(3);
            self.draw_file(prng, version)
        } else {
            let files = world.config_files();
            let at = prng.index(files.len());
            Rc::clone(&files[at])
        };

        world.log_world(&format!(
            "host {host} has a file with version {}: {:?}",
            file.config_version, file.votes
        ));
        world.hosts[host].file = Some(file);
    }

    /// Makes the disk of a host slow, full or hanging for a random time.
    fn break_disk(&mut self, world: &mut World, prng: &mut Prng, host: usize) {
        let latency = up_to_percent_of_token(world, prng, 1200);
        let modes = [DiskMode::Works(latency), DiskMode::Fails, DiskMode::Hangs];
        let mode = modes[prng.index(modes.len())];
        let span = up_to_percent_of_token(world, prng, 1000);
        world.impair_disk_for(span, host, mode);

        // A write that begins just before the fault ends can still take `latency`.
        let written_at = world.now + nanos(span + latency + USUAL_LATENCY * 10);
        let known = self.written_at.entry(host).or_default();
        *known = written_at.max(*known);
    }
}

/// A host with the newest configuration on which the cluster agreed.
fn newest_agreed(world: &World) -> Option<&Host> {
    let agreed = world.hosts.iter().filter(|host| host.config_agreed);
    agreed.max_by_key(|host| host.cluster.config_version)
}

/// Starts the node of a host, if it belongs to the cluster. Any other node would found a cluster of
/// its own.
fn start(world: &mut World, host: usize) {
    if world.hosts[host].is_in_agreed_config() {
        world.start(host);
    }
}

/// The configurations that have been in force so far.
#[derive(Default)]
struct ConfigHistory {
    /// The content of each version with which a node was given a lease.
    contents: BTreeMap<u64, ConfigId>,
    /// When each host was first seen to run on each configuration.
    since: BTreeMap<(usize, ConfigId), Real>,
    /// The newest version on which the cluster agreed, on the disk of each host.
    newest: BTreeMap<usize, u64>,
}

impl ConfigHistory {
    /// Lets time pass, and checks the configurations of all nodes.
    fn run_for(&mut self, world: &mut World, span: Duration) -> Check {
        let steps = 20;
        for _ in 0..steps {
            world.run_for(span / steps)?;
            if let Err(violation) = self.check(world) {
                world.fail(violation);
                return world.failure();
            }
        }
        Ok(())
    }

    /// Requires that the agreed version on a disk never decreases, that each version has only one
    /// content, and that all members of a view run on the same configuration.
    fn check(&mut self, world: &World) -> Check {
        let mut config_of_view = BTreeMap::new();
        for (index, host) in world.hosts.iter().enumerate() {
            if !host.is_in_agreed_config() {
                self.newest.remove(&index); // It starts anew from the operator's file.
            }
            let Some(running) = &host.running else { continue };
            let id = running.node.config_id();
            let broken = |invariant, what| Err(Violation::new(invariant, &[host.node], what));

            if host.config_agreed {
                let stored = host.cluster.config_version;
                let newest = self.newest.entry(index).or_insert(stored);
                if id.version.min(stored) < *newest {
                    let what = format!("{id:?} runs, and {stored} is stored, after {newest}");
                    return broken("versions never decrease", what);
                }
                *newest = stored;
            }

            // Only a lease that was given after the switch shows that a majority has switched
            // (CF-04).
            let since = *self.since.entry((index, id)).or_insert(world.now);
            let has_new_lease = host.lease_page.until > since + nanos(host.cluster.lease());
            if has_new_lease && *self.contents.entry(id.version).or_insert(id) != id {
                return broken("one version has one content", format!("{id:?}"));
            }

            let status = running.node.status(host.clock.local(world.now));
            if status.working
                && let Some(view) = status.view
                && *config_of_view.entry(view.id).or_insert(id) != id
            {
                let what = format!("{:?} has members with {id:?} and others", view.id);
                return broken("one configuration in each view", what);
            }
        }
        Ok(())
    }
}

/// Requires that all nodes of the newest configuration form one cluster with quorum. Operators only
/// start the stopped nodes, and give the newest file and keys to nodes that were removed and added
/// again.
fn become_fully_formed(world: &mut World) -> Check {
    // The others may need the vote of a deleted node, which can be started again only after it has
    // ended.
    wait_for(world, world.cluster().silence_limit() * 3, |world| !is_any_leaving(world))?;

    // The nodes that start in the first pass may bring a newer configuration, so there is a second
    // pass.
    for _ in 0..2 {
        let newest = newest_agreed(world).map(|host| (Rc::clone(&host.cluster), host.keys.clone()));
        for index in 0..world.hosts.len() {
            // Such a node cannot rejoin by itself, so the operator stops it, and gives it the
            // newest file and keys below.
            let was_removed = lacks_key(world, index, newest.as_ref());
            if was_removed {
                world.crash(index);
            }
            let host = &mut world.hosts[index];
            if let Some((newest, keys)) = newest.as_ref().filter(|_| !host.is_alive())
                && (was_removed || !host.is_in_agreed_config())
                && newest.position(host.node).is_some()
            {
                host.file = Some(Rc::clone(newest));
                host.keys.clone_from(keys);
                world.start(index);
            }
            start(world, index);
        }

        let bound = liveness_bound(world.cluster().silence_limit());
        if !wait_for(world, bound, is_fully_formed)? {
            let states = world.hosts.iter().map(|host| {
                let running = host.running.as_ref().map(|running| running.node.config_id());
                (host.node, running.map(|id| id.version), host.ended)
            });
            let states: Vec<_> = states.collect();
            let what =
                format!("the nodes of the newest configuration are not in one view: {states:?}");
            world.fail(Violation::new("a new configuration reaches all", &[], what));
        }
        world.failure()?;
    }
    Ok(())
}

fn is_any_leaving(world: &World) -> bool {
    world.hosts.iter().any(|host| {
        let now = host.clock.local(world.now);
        host.running
            .as_ref()
            .is_some_and(|running| running.node.status(now).state == State::Leaving)
    })
}

/// The reason with which a node ends if the configuration of the others does not name it.
const REMOVED: StopReason = StopReason::Fatal(Some(RejectReason::NotConfigured));

/// Whether a node was away while the others removed it and replaced the key. It then cannot rejoin
/// by itself. `newest` is the newest agreed configuration, with its keys.
fn lacks_key(world: &World, host: usize, newest: Option<&(Rc<Cluster>, Vec<Option<u8>>)>) -> bool {
    let host = &world.hosts[host];
    let version = host.cluster.config_version;
    let removes_node =
        |file: &Rc<Cluster>| file.config_version > version && file.position(host.node).is_none();
    newest.is_some_and(|(_, keys)| !host.keys.contains(&keys[0]))
        && world.config_files().iter().any(removes_node)
}

/// Whether all nodes that the newest configuration in force names are in one view, with quorum. A
/// node may be stopped instead, if it has crashed, left, or been removed by an earlier
/// configuration.
fn is_fully_formed(world: &World) -> bool {
    let running = || world.hosts.iter().filter_map(|host| Some((host, host.running.as_ref()?)));
    let in_force = running().filter(|(host, _)| host.claims_quorum(world.now));
    let newest = in_force.max_by_key(|(_, running)| running.node.config_id());
    let Some((newest_host, newest_node)) = newest else { return false };
    let Some(view) = newest_host.view() else { return false };

    world.hosts.iter().filter(|host| newest_node.node.is_configured(host.node)).all(|host| {
        let harmless_ends = [StopReason::Crashed, StopReason::Left, REMOVED];
        let is_stopped =
            !host.is_alive() && host.ended.is_none_or(|end| harmless_ends.contains(&end));
        let is_in_view = host.view().is_some_and(|own| own.id == view.id);
        is_stopped || (host.claims_quorum(world.now) && is_in_view)
    })
}
