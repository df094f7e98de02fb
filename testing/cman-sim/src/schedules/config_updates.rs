//! New configurations while nodes crash, restart and lose each other.

use cman_node::{Command, State};
use cman_types::{ConfigId, Prng};
use cman_wire::frame::RejectReason;
use core::time::Duration;
use std::{collections::BTreeMap, rc::Rc};

use super::{
    Applicable, Schedule, between, files::draw_file, shuffled, some_of_token,
    undecided::withhold_plan, wait_for,
};
use crate::{
    clock::{Real, nanos},
    cluster::Cluster,
    coverage::CoveragePoint,
    disk::{DiskMode, StateIntegrity, USUAL_LATENCY},
    host::{Host, StopReason},
    quorum_device::{PERIOD, QuorumDevice},
    random_run::liveness_bound,
    scenarios::helpers::{others, split},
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

/// R-172, CF-05: the same where the device decides which part acts, by either count.
pub(super) const CONFIG_UPDATES_WITH_DEVICE: Schedule = Schedule {
    name: "config-updates-with-device",
    text: "configurations change under the same faults, and a quorum device votes for any part",
    cluster: || Cluster { device_votes: 1, device_poll: PERIOD, ..Cluster::plain(4) },
    coverage: CoveragePoint::ConfigUpdatesWithDevice,
    run: |world, prng| Ok(world.quorum_device.is_some() && config_updates(world, prng)?),
};

/// The least number of events.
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

/// Plays something in which configurations change, beginning with a whole cluster. Afterwards all
/// nodes start again with the original one.
pub(super) fn with_other_configurations(
    world: &mut World,
    prng: &mut Prng,
    play: impl FnOnce(&mut World, &mut Prng) -> Applicable,
) -> Applicable {
    let original = world.cluster();
    let all = shuffled(world, prng);
    stop_all(world, &all);
    all.iter().for_each(|&host| world.hosts[host].observed = false);
    world.configurations_change = true;
    all.iter().for_each(|&host| world.start(host));
    // Nodes that never were in the cluster may act by whatever file they have.
    let played = wait_for(world, original.silence_limit() * 10, is_whole)? && play(world, prng)?;
    stop_all(world, &all);
    world.configurations_change = false;
    for host in all {
        world.hosts[host].cluster = Rc::clone(&original);
        world.hosts[host].file = None;
        if original.device_votes > 0 {
            // The stored state may expect the votes that another file gave to the device.
            world.reinstall(host, &original);
        }
        world.hosts[host].keys = vec![Some(0)];
        world.hosts[host].observed = true;
        world.start(host);
    }
    Ok(played)
}

/// After the last fault, all nodes become one cluster without help.
fn change_and_fail(world: &mut World, prng: &mut Prng, original: &Rc<Cluster>) -> Check {
    let mut faults =
        Faults { original: Rc::clone(original), cuts: Vec::new(), written_at: BTreeMap::new() };
    let mut seen = Seen::default();
    for _ in 0..STEPS + prng.below(STEPS) {
        faults.inject_one(world, prng)?;
        let span = some_of_token(world, prng, 150);
        seen.run_for(world, span)?;
    }
    faults.end(world);
    become_whole(world)
}

fn stop_all(world: &mut World, hosts: &[usize]) {
    hosts.iter().for_each(|&host| world.crash(host));
}

/// What operators and machines do to the cluster.
struct Faults {
    original: Rc<Cluster>,
    cuts: Vec<Paths>,
    /// When the disk of a host has written everything. A node that stops earlier forgets how votes
    /// were counted, which the guarantees exclude.
    written_at: BTreeMap<usize, Real>,
}

impl Faults {
    fn inject_one(&mut self, world: &mut World, prng: &mut Prng) -> Check {
        let host = world.draw_host();
        if let Some(device) = &mut world.quorum_device {
            device.disconnect_some(world.now, self.original.silence_limit());
        }
        match prng.below(12) {
            0..=2 => {
                // Two administrators may change something at the same time.
                for _ in 0..=prng.below(2) {
                    self.propose(world, prng);
                }
                if prng.chance(200_000) {
                    self.restart_without_deleted(world, prng)?;
                } else if prng.chance(300_000) {
                    self.hide_completion(world)?;
                } else if prng.chance(300_000) {
                    let (proposer, paths) = withhold_plan(world, prng)?;
                    self.cuts.push(paths);
                    if let Some(proposer) = proposer.filter(|_| prng.chance(700_000)) {
                        self.crash(world, proposer);
                    }
                } else if prng.chance(300_000) {
                    self.answer_late(world, prng, host)?;
                }
            }
            3 => self.crash(world, host),
            4 => start(world, host),
            5 => {
                let sides: Vec<usize> = (0..world.hosts.len())
                    .map(|_| usize::try_from(prng.below(2)).unwrap_or(0))
                    .collect();
                let paths = world.paths_between(&sides);
                world.cut(&paths);
                self.cuts.push(paths);
            }
            6 => self.cuts.drain(..).for_each(|paths| world.mend(&paths)),
            7..=9 => {
                self.change_file(world, prng, host);
                if prng.chance(700_000) {
                    self.crash(world, host);
                    start(world, host);
                }
            }
            _ => self.trouble_disk(world, prng, host),
        }
        Ok(())
    }

    /// When the first node has switched, the nodes that it does not name any more are cut off
    /// before they can leave, and all others restart.
    fn restart_without_deleted(&mut self, world: &mut World, prng: &mut Prng) -> Check {
        let version = |world: &World| newest_agreed(world).map(|host| host.cluster.config_version);
        let before = version(world);
        let end = world.now + nanos(self.original.silence_limit());
        world.run_while(end, |world| version(world) == before)?;
        let Some(Host { cluster: file, .. }) = newest_agreed(world) else { return Ok(()) };
        let is_named = |host: &usize| file.position(world.hosts[*host].node).is_some();
        let stay: Vec<usize> = (0..world.hosts.len()).filter(is_named).collect();
        self.cuts.push(split(world, &stay));
        let span = some_of_token(world, prng, 20);
        world.run_for(span)?;
        for host in stay {
            self.crash(world, host);
            start(world, host);
        }
        Ok(())
    }

    /// The first node that switches, usually the coordinator, falls mute when the second one has
    /// switched, and then crashes. So it may alone know that the change is complete (CF-04).
    fn hide_completion(&self, world: &mut World) -> Check {
        let id = |host: &Host| host.running.as_ref().map(|running| running.node.config_id());
        let before: Vec<_> = world.hosts.iter().map(id).collect();
        let switched = |world: &World| -> Vec<usize> {
            (0..before.len()).filter(|&host| id(&world.hosts[host]) != before[host]).collect()
        };
        let end = world.now + nanos(self.original.silence_limit());
        world.run_while(end, |world| switched(world).is_empty())?;
        let Some(&hub) = switched(world).first() else { return Ok(()) };
        world.run_while(end, |world| switched(world).len() < 2)?;
        let mute = between(&[hub], &others(world, &[hub]));
        let mute: Paths = mute.into_iter().filter(|&(from, _)| from == hub).collect();
        world.cut(&mute);
        world.run_for(self.original.silence_limit() / 10)?;
        self.crash(world, hub);
        world.mend(&mute);
        Ok(())
    }

    /// The disk of a host hangs in a proposal until the others have gone on without it and offer
    /// what they switched to. Then the write ends in some way (CF-06).
    fn answer_late(&mut self, world: &mut World, prng: &mut Prng, host: usize) -> Check {
        world.set_disk_mode(host, DiskMode::Hangs);
        let token = self.original.silence_limit();
        world.run_for(token / 10)?;
        let paths = split(world, &[host]);
        world.run_for(token * 3 / 2)?;
        world.mend(&paths);
        let span = some_of_token(world, prng, 300);
        world.run_for(span)?;
        self.trouble_disk(world, prng, host);
        Ok(())
    }

    fn end(&mut self, world: &mut World) {
        self.cuts.drain(..).for_each(|paths| world.mend(&paths));
        world.quorum_device.iter_mut().for_each(QuorumDevice::heal);
        (0..world.hosts.len())
            .for_each(|host| world.set_disk_mode(host, DiskMode::Works(USUAL_LATENCY)));
    }

    /// The administrator is told of a change when it is on the disk, too.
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
        // Half of them have a new key, or no encryption.
        let rotated = u8::try_from(version).ok().filter(|version| !version.is_multiple_of(4));
        let key = if prng.chance(500_000) { rotated } else { world.hosts[host].keys[0] };
        let file = world.config_file(&self.draw_file(prng, version), key);
        // Most nodes are not in a view with quorum, or not running.
        let _refused = world.command(host, Command::ProposeConfig(file));
    }

    fn draw_file(&self, prng: &mut Prng, version: u64) -> Rc<Cluster> {
        let file = draw_file(prng, &self.original, version);
        Rc::new(Cluster { two_node: false, wait_for_all: false, ..file })
    }

    /// An operator edits the file of a host, with a new version or without, or replaces it by that
    /// of another host or by an old one. For a node outside of the cluster, that could begin
    /// another cluster.
    fn change_file(&self, world: &mut World, prng: &mut Prng, host: usize) {
        if !world.hosts[host].is_in_agreed_config() {
            return;
        }
        let file = if prng.chance(500_000) {
            let version = world.hosts[host].cluster.config_version + prng.below(3);
            self.draw_file(prng, version)
        } else {
            let files = world.config_files();
            let at = usize::try_from(prng.below(files.len() as u64)).unwrap_or(0);
            Rc::clone(&files[at])
        };
        world.log_world(&format!(
            "host {host} has a file with version {}: {:?}",
            file.config_version, file.votes
        ));
        world.hosts[host].file = Some(file);
    }

    fn trouble_disk(&mut self, world: &mut World, prng: &mut Prng, host: usize) {
        let slow = some_of_token(world, prng, 1200);
        let modes = [DiskMode::Works(slow), DiskMode::Fails, DiskMode::Hangs];
        let mode = modes[usize::try_from(prng.below(3)).unwrap_or(0)];
        let span = some_of_token(world, prng, 1000);
        world.trouble_disk(span, host, mode);
        let written_at = world.now + nanos(span + slow + USUAL_LATENCY * 10);
        let known = self.written_at.entry(host).or_default();
        *known = written_at.max(*known);
    }
}

/// A host with the newest configuration on which the cluster agreed.
fn newest_agreed(world: &World) -> Option<&Host> {
    let agreed = world.hosts.iter().filter(|host| host.config_agreed);
    agreed.max_by_key(|host| host.cluster.config_version)
}

/// Starts a node that belongs to the cluster. Another one would begin a cluster of its own.
fn start(world: &mut World, host: usize) {
    if world.hosts[host].is_in_agreed_config() {
        world.start(host);
    }
}

/// The configurations that were in force.
#[derive(Default)]
struct Seen {
    /// The content of each version with which a node was given a lease.
    contents: BTreeMap<u64, ConfigId>,
    /// Since when a host runs on a configuration.
    since: BTreeMap<(usize, ConfigId), Real>,
    /// The newest version on which the cluster agreed, on the disk of each host.
    newest: BTreeMap<usize, u64>,
}

impl Seen {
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

    /// The members of a view run on one configuration, one version has one content, and the version
    /// on which the cluster agreed never decreases on a disk.
    fn check(&mut self, world: &World) -> Check {
        let mut views = BTreeMap::new();
        for (index, host) in world.hosts.iter().enumerate() {
            if !host.is_in_agreed_config() {
                self.newest.remove(&index); // The node begins with the operator's file.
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
            // A lease from before the switch does not show that a majority has switched (CF-04).
            let since = *self.since.entry((index, id)).or_insert(world.now);
            let is_certain = host.lease_page.until > since + nanos(host.cluster.lease());
            if is_certain && *self.contents.entry(id.version).or_insert(id) != id {
                return broken("one version has one content", format!("{id:?}"));
            }
            let status = running.node.status(host.clock.local(world.now));
            let Some(view) = status.view.filter(|_| status.working) else { continue };
            if *views.entry(view.id).or_insert(id) != id {
                let what = format!("{:?} has members with {id:?} and others", view.id);
                return broken("one configuration in each view", what);
            }
        }
        Ok(())
    }
}

/// All nodes of the newest configuration find each other, with quorum. Operators help only nodes
/// that are not in it, or were removed for a time: they add them, and start them again.
fn become_whole(world: &mut World) -> Check {
    // A deleted node whose vote the others need can be started again only when it has ended.
    wait_for(world, world.cluster().silence_limit() * 3, |world| !is_any_leaving(world))?;
    for _ in 0..2 {
        let newest = newest_agreed(world).map(|host| (Rc::clone(&host.cluster), host.keys.clone()));
        for index in 0..world.hosts.len() {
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
        if !wait_for(world, bound, is_whole)? {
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
        host.running.as_ref().is_some_and(|it| it.node.status(now).state == State::Leaving)
    })
}

/// How a node ends that the configuration of the others does not name.
const REMOVED: StopReason = StopReason::Fatal(Some(RejectReason::NotConfigured));

/// Whether a node was away while the others removed it and replaced the key. When it is added
/// again, it needs an invitation.
fn lacks_key(world: &World, host: usize, newest: Option<&(Rc<Cluster>, Vec<Option<u8>>)>) -> bool {
    let host = &world.hosts[host];
    let version = host.cluster.config_version;
    let without_it =
        |file: &Rc<Cluster>| file.config_version > version && file.position(host.node).is_none();
    newest.is_some_and(|(_, keys)| !host.keys.contains(&keys[0]))
        && world.config_files().iter().any(without_it)
}

/// Whether all nodes that the newest configuration names are one cluster with quorum. A node
/// may be stopped if the newest configuration before did not name it.
fn is_whole(world: &World) -> bool {
    let running = || world.hosts.iter().filter_map(|host| Some((host, host.running.as_ref()?)));
    let in_force = running().filter(|(host, _)| host.claims_quorum(world.now));
    let newest = in_force.max_by_key(|(_, running)| running.node.config_id());
    let Some((first, by_newest)) = newest else { return false };
    let Some(view) = first.view() else { return false };
    world.hosts.iter().filter(|host| by_newest.node.is_configured(host.node)).all(|host| {
        let ends = [StopReason::Crashed, StopReason::Left, REMOVED];
        !host.is_alive() && host.ended.is_none_or(|end| ends.contains(&end))
            || (host.claims_quorum(world.now) && host.view().is_some_and(|v| v.id == view.id))
    })
}
