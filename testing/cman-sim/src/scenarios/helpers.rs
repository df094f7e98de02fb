//! Common steps of scenarios: waiting, checking, and choosing hosts.

use cman_node::{Command, Status};
use core::time::Duration;
use std::rc::Rc;

use crate::{
    clock::nanos,
    cluster::Cluster,
    faults,
    permanent_faults::form,
    random_run::{become_whole, is_whole, liveness_bound},
    violation::{Check, Violation},
    world::{World, script::Loss},
};

const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Checks something; the scenario fails with this sentence if it does not hold.
pub(crate) fn expect(world: &mut World, holds: bool, what: impl Into<String>) -> Check {
    if holds {
        return Ok(());
    }
    world.fail(Violation::new("scenario", &[], what.into()));
    world.failure()
}

/// Waits until something holds.
pub(crate) fn until(
    world: &mut World,
    within: Duration,
    what: &str,
    holds: impl Fn(&World) -> bool,
) -> Check {
    let end = world.now + nanos(within);
    while world.now < end {
        if holds(world) {
            return Ok(());
        }
        world.run_for(POLL_INTERVAL)?;
    }
    let done = holds(world);
    expect(world, done, format!("not within {} ms: {what}", within.as_millis()))
}

/// T, the unit in which most times of the specification are given. A tolerance lengthens it.
pub(crate) fn token(world: &World) -> Duration {
    world.cluster().silence_limit()
}

/// The coordinator.
pub(crate) fn coordinator(world: &World) -> usize {
    faults::coordinator(world).unwrap_or(0)
}

/// A member that is neither coordinator nor first in line.
pub(crate) fn member(world: &World) -> usize {
    let (first, second) = (faults::coordinator(world), faults::deputy(world));
    let mut others = world.living();
    others.retain(|&host| Some(host) != first && Some(host) != second);
    others.last().copied().unwrap_or(0)
}

/// The next in line.
pub(crate) fn deputy(world: &World) -> usize {
    faults::deputy(world).unwrap_or(0)
}

/// Frames of this kind are lost on one path, or on all, until the script of the world is removed.
pub(crate) fn lose_frames(world: &mut World, kind: &str, path: Option<(usize, usize)>) {
    let (from, to) = path.unzip();
    let loss = Loss { from, to, kind: Some(kind.to_owned()), held: false };
    world.script.get_or_insert_default().losses.push(loss);
}

/// Frames of this kind for a host are held back until [`World::release`].
pub(crate) fn hold_frames(world: &mut World, kind: &str, to: usize) {
    let hold = Loss { from: None, to: Some(to), kind: Some(kind.to_owned()), held: true };
    world.script.get_or_insert_default().losses.push(hold);
}

/// Whether a frame is held back.
pub(crate) fn is_holding(world: &World) -> bool {
    world.script.as_ref().is_some_and(|script| !script.held.is_empty())
}

/// The status of the node of this host, if it runs.
pub(crate) fn status(world: &World, host: usize) -> Option<Status> {
    let host = &world.hosts[host];
    Some(host.running.as_ref()?.node.status(host.clock.local(world.now)))
}

/// The node of this host begins to leave.
pub(crate) fn leave(world: &mut World, host: usize) -> Check {
    request(world, host, Command::Leave { remove: false })
}

/// The node of this host begins to leave, and to give up its votes.
pub(crate) fn leave_remove(world: &mut World, host: usize) -> Check {
    request(world, host, Command::Leave { remove: true })
}

/// An administrator on the host `by` kills the node of this host.
pub(crate) fn kill(world: &mut World, by: usize, host: usize) -> Check {
    let node = world.hosts[host].node;
    request(world, by, Command::Kill { node, because: String::new() })
}

fn request(world: &mut World, host: usize, command: Command) -> Check {
    let result = world.command(host, command);
    expect(world, result.is_ok(), format!("the request is accepted: {result:?}"))
}

/// An administrator proposes a configuration on this host.
pub(crate) fn propose(world: &mut World, host: usize, cluster: &Rc<Cluster>) -> Check {
    let key = world.hosts[host].keys[0];
    let file = world.config_file(cluster, key);
    let accepted = world.command(host, Command::ProposeConfig(file)).is_ok();
    expect(world, accepted, "the configuration is proposed")
}

/// A cluster that has been whole for a while.
pub(crate) fn settle(world: &mut World) -> Check {
    form(world)?;
    let span = token(world) * 2;
    world.run_for(span)?;
    world.installed.clear();
    world.lost_quorum.clear();
    Ok(())
}

/// Heals everything and starts all nodes. The cluster must be whole in time.
pub(crate) fn heal(world: &mut World) -> Check {
    world.heal();
    for host in 0..world.hosts.len() {
        world.start(host);
    }
    let bound = liveness_bound(token(world));
    become_whole(world, bound)
}

/// No view was installed and no quorum lost since the last check.
pub(crate) fn nothing_changed(world: &mut World) -> Check {
    let (views, losses) = (world.installed.len(), world.lost_quorum.len());
    let what = format!("{views} views and {losses} losses of quorum, none expected");
    expect(world, views + losses == 0, what)
}

/// None of these lost quorum since the last check.
pub(crate) fn kept_quorum(world: &mut World, hosts: &[usize]) -> Check {
    let lost = world.lost_quorum.iter().find(|(_, host)| hosts.contains(host)).copied();
    expect(world, lost.is_none(), format!("quorum was lost: {lost:?}"))
}

/// At most `most` views at any single node since the last check.
pub(crate) fn few_views(world: &mut World, most: usize) -> Check {
    let views_of =
        |host: usize| world.installed.iter().filter(|(_, installer)| *installer == host).count();
    let worst = (0..world.hosts.len()).map(views_of).max().unwrap_or(0);
    world.installed.clear();
    expect(world, worst <= most, format!("{worst} views at one node, at most {most} expected"))
}

/// These hosts are in a view of exactly themselves.
pub(crate) fn together(world: &World, hosts: &[usize]) -> bool {
    hosts.iter().all(|&host| {
        world.hosts[host].view().is_some_and(|view| {
            let nodes = hosts.iter().map(|&host| world.hosts[host].node);
            view.members.len() == hosts.len()
                && nodes.into_iter().all(|node| view.member_of_node(node).is_some())
        })
    })
}

/// Waits until these hosts are in a view of exactly themselves. If they have too few votes, they
/// may first wait for their silent members.
pub(crate) fn wait_together(world: &mut World, within: Duration, hosts: &[usize]) -> Check {
    let numbers: Vec<_> = hosts.iter().map(|host| host + 1).collect();
    let what = format!("hosts {numbers:?} in a view of their own");
    let end = world.now + nanos(within);
    while world.now < end && !together(world, hosts) {
        world.run_for(POLL_INTERVAL)?;
    }
    if together(world, hosts) {
        return Ok(());
    }
    let waits = hosts.iter().any(|&host| world.hosts[host].has_waited());
    expect(world, waits, format!("not within {} ms: {what}", within.as_millis()))?;
    let wait = world.cluster().timing().silence_wait() + token(world);
    until(world, wait, &what, |world| together(world, hosts))?;
    let suffice =
        hosts.iter().filter_map(|&host| status(world, host)).any(|it| it.view_votes.eligible);
    expect(
        world,
        !suffice,
        format!("hosts {numbers:?} have waited although they have enough votes"),
    )
}

/// Whether all of these claim quorum.
pub(crate) fn all_claim(world: &World, hosts: &[usize]) -> bool {
    hosts.iter().all(|&host| world.hosts[host].claims_quorum(world.now))
}

/// Waits until the cluster is whole.
pub(crate) fn wait_whole(world: &mut World, within: Duration) -> Check {
    if is_whole(world) { Ok(()) } else { become_whole(world, within) }
}

/// Cuts hosts into two sides: the given ones, and the rest.
pub(crate) fn split(world: &mut World, side: &[usize]) -> Vec<(usize, usize)> {
    let sides: Vec<usize> =
        (0..world.hosts.len()).map(|host| usize::from(side.contains(&host))).collect();
    let paths = world.paths_between(&sides);
    world.cut(&paths);
    paths
}

/// The hosts that are not among these.
pub(crate) fn others(world: &World, than: &[usize]) -> Vec<usize> {
    (0..world.hosts.len()).filter(|host| !than.contains(host)).collect()
}
