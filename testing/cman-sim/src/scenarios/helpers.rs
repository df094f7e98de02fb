//! Steps that many scenarios share: injecting faults, waiting, checking, and choosing hosts.
//!
//! A host is a simulated machine, given as an index into `world.hosts`. A view is the agreed list
//! of members, and a cluster is "fully formed" when all running nodes are in one view.
//!
//! The world records each installed view in `installed`, and each loss of quorum in `lost_quorum`.
//! Several checks read these records, so they cover the time since [`settle`] or the scenario last
//! cleared them.

use cman_node::{Command, Status};
use core::time::Duration;
use std::rc::Rc;

use crate::{
    clock::nanos,
    cluster::Cluster,
    faults,
    permanent_faults::form,
    random_run::{become_fully_formed, is_fully_formed, liveness_bound},
    violation::{Check, Violation},
    world::{World, script::Loss},
};

const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// One percent as a probability. The simulator counts probabilities in millionths.
pub(crate) const PERCENT: u64 = 10_000;
/// The same for the loss on a single path or link, which is a `u32`.
pub(crate) const PERCENT_LOST: u32 = 10_000;

/// For [`World::send_message`]: the message is delivered only when all members have received it.
pub(crate) const SAFE: bool = true;
/// For [`World::send_message`]: the message is delivered as soon as its place in the order is
/// known.
pub(crate) const NOT_SAFE: bool = false;

/// Fails the scenario with the message `what` unless `holds` is true.
pub(crate) fn expect(world: &mut World, holds: bool, what: impl Into<String>) -> Check {
    if holds {
        return Ok(());
    }
    world.fail(Violation::new("scenario", &[], what.into()));
    world.failure()
}

/// Lets time pass until `holds` is true. Fails the scenario if that takes longer than `within`.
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

/// The token timeout, after which a silent member counts as dead. Scenarios give most times as
/// multiples of it. A configured tolerance for outages lengthens it.
pub(crate) fn token_timeout(world: &World) -> Duration {
    world.cluster().silence_limit()
}

/// The host of the coordinator, which has proposed the current view. Host 0 if there is none.
pub(crate) fn coordinator(world: &World) -> usize {
    faults::coordinator(world).unwrap_or(0)
}

/// The host of a member that is neither the coordinator nor its deputy. Host 0 if there is none.
pub(crate) fn member(world: &World) -> usize {
    let hubs = [faults::coordinator(world), faults::deputy(world)];
    let mut ordinary = world.running_hosts();
    ordinary.retain(|&host| !hubs.contains(&Some(host)));
    ordinary.last().copied().unwrap_or(0)
}

/// The host of the member that is first in line to replace the coordinator. Host 0 if there is
/// none.
pub(crate) fn deputy(world: &World) -> usize {
    faults::deputy(world).unwrap_or(0)
}

/// Drops the frames of this kind on one path `(from, to)`, or on all paths. The loss ends with
/// [`stop_losing_frames`].
pub(crate) fn lose_frames(world: &mut World, kind: &str, path: Option<(usize, usize)>) {
    let (from, to) = path.unzip();
    let loss = Loss { from, to, kind: Some(kind.to_owned()), held: false };
    world.script.get_or_insert_default().losses.push(loss);
}

/// Holds back the frames of this kind for the host `to`, until [`World::release`] delivers them.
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

/// Asks the node of this host to leave. It is still a member when this returns.
pub(crate) fn leave(world: &mut World, host: usize) -> Check {
    request(world, host, Command::Leave { remove: false })
}

/// Like [`leave`], but the others also stop expecting the votes of the node.
pub(crate) fn leave_remove(world: &mut World, host: usize) -> Check {
    request(world, host, Command::Leave { remove: true })
}

/// An administrator on the host `by` kills the node of `host`.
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
    // The file names the first of the host's keys, which is the one that it sends with.
    let key = world.hosts[host].keys[0];
    let file = world.config_file(cluster, key);
    let accepted = world.command(host, Command::ProposeConfig(file)).is_ok();
    expect(world, accepted, "the configuration is proposed")
}

/// Tells the checkers that the hosts may have different configurations from now on. They then
/// check only that no two sides have quorum at the same time.
pub(crate) fn allow_different_configurations(world: &mut World) {
    world.configurations_change = true;
    for host in &mut world.hosts {
        host.observed = false;
    }
}

/// Starts the nodes of these hosts, unless they are running already.
pub(crate) fn start_hosts(world: &mut World, hosts: &[usize]) {
    for &host in hosts {
        world.start(host);
    }
}

/// Forms the cluster, lets it run for a while, and clears the records of views and of lost quorum.
pub(crate) fn settle(world: &mut World) -> Check {
    form(world)?;
    world.run_for(token_timeout(world) * 2)?;
    world.installed.clear();
    world.lost_quorum.clear();
    Ok(())
}

/// Ends all faults and starts all nodes. Fails unless the cluster is fully formed in time.
pub(crate) fn heal(world: &mut World) -> Check {
    world.heal();
    for host in 0..world.hosts.len() {
        world.start(host);
    }
    let bound = liveness_bound(token_timeout(world));
    become_fully_formed(world, bound)
}

/// Fails if any new view or any loss of quorum is on record.
pub(crate) fn nothing_changed(world: &mut World) -> Check {
    let views = world.installed.len();
    let losses = world.lost_quorum.len();
    let what = format!("{views} views and {losses} losses of quorum, none expected");
    expect(world, views + losses == 0, what)
}

/// Fails if a loss of quorum is on record for one of these hosts.
pub(crate) fn kept_quorum(world: &mut World, hosts: &[usize]) -> Check {
    let lost = world.lost_quorum.iter().find(|(_, host)| hosts.contains(host)).copied();
    expect(world, lost.is_none(), format!("quorum was lost: {lost:?}"))
}

/// Fails if more than `most` views are on record for any one host. Clears the record of views.
pub(crate) fn few_views(world: &mut World, most: usize) -> Check {
    let views_of =
        |host: usize| world.installed.iter().filter(|(_, installer)| *installer == host).count();
    let worst = (0..world.hosts.len()).map(views_of).max().unwrap_or(0);
    world.installed.clear();
    expect(world, worst <= most, format!("{worst} views at one node, at most {most} expected"))
}

/// Whether these hosts are in a view that has no other members.
pub(crate) fn together(world: &World, hosts: &[usize]) -> bool {
    hosts.iter().all(|&host| {
        world.hosts[host].view().is_some_and(|view| {
            let mut nodes = hosts.iter().map(|&host| world.hosts[host].node);
            view.members.len() == hosts.len()
                && nodes.all(|node| view.member_of_node(node).is_some())
        })
    })
}

/// Waits until these hosts are in a view that has no other members.
///
/// That may take longer than `within` only if they have too few votes for quorum. Such nodes first
/// wait for the silent members to return.
pub(crate) fn wait_together(world: &mut World, within: Duration, hosts: &[usize]) -> Check {
    // Messages number the hosts from 1.
    let numbers: Vec<_> = hosts.iter().map(|host| host + 1).collect();
    let what = format!("hosts {numbers:?} in a view of their own");

    let end = world.now + nanos(within);
    while world.now < end && !together(world, hosts) {
        world.run_for(POLL_INTERVAL)?;
    }
    if together(world, hosts) {
        return Ok(());
    }

    // They are late. That is allowed only if they were waiting for silent members, and if their
    // view turns out to lack the votes for quorum.
    let has_waited = hosts.iter().any(|&host| world.hosts[host].has_waited());
    expect(world, has_waited, format!("not within {} ms: {what}", within.as_millis()))?;
    let wait = world.cluster().timing().silence_wait() + token_timeout(world);
    until(world, wait, &what, |world| together(world, hosts))?;

    let have_enough_votes = hosts
        .iter()
        .filter_map(|&host| status(world, host))
        .any(|status| status.view_votes.eligible);
    expect(
        world,
        !have_enough_votes,
        format!("hosts {numbers:?} have waited although they have enough votes"),
    )
}

/// Whether each of these hosts reports that it has quorum.
pub(crate) fn all_have_quorum(world: &World, hosts: &[usize]) -> bool {
    hosts.iter().all(|&host| world.hosts[host].claims_quorum(world.now))
}

/// Waits until the cluster is fully formed: all running nodes are in one view.
pub(crate) fn wait_fully_formed(world: &mut World, within: Duration) -> Check {
    if is_fully_formed(world) { Ok(()) } else { become_fully_formed(world, within) }
}

/// Cuts the network between the hosts of `side` and the rest. Returns the paths that were cut.
pub(crate) fn split(world: &mut World, side: &[usize]) -> Vec<(usize, usize)> {
    let sides: Vec<usize> =
        (0..world.hosts.len()).map(|host| usize::from(side.contains(&host))).collect();
    let paths = world.paths_between(&sides);
    world.cut(&paths);
    paths
}

/// All hosts except those in `excluded`. An empty list gives all hosts.
pub(crate) fn others(world: &World, excluded: &[usize]) -> Vec<usize> {
    (0..world.hosts.len()).filter(|host| !excluded.contains(host)).collect()
}

/// The paths on which a host receives. If they are cut, the host is deaf.
pub(crate) fn paths_to(world: &World, host: usize) -> Vec<(usize, usize)> {
    let outgoing = false;
    let incoming = true;
    world.paths_of(host, outgoing, incoming)
}

/// The paths on which a host sends. If they are cut, the host is mute.
pub(crate) fn paths_from(world: &World, host: usize) -> Vec<(usize, usize)> {
    let outgoing = true;
    let incoming = false;
    world.paths_of(host, outgoing, incoming)
}

/// All paths of a host, in both directions.
pub(crate) fn paths_to_and_from(world: &World, host: usize) -> Vec<(usize, usize)> {
    let outgoing = true;
    let incoming = true;
    world.paths_of(host, outgoing, incoming)
}

/// All hosts, including those whose daemon is not running.
pub(crate) fn all_hosts(world: &World) -> Vec<usize> {
    (0..world.hosts.len()).collect()
}

/// Ends all losses of frames that `lose_frames` has set up.
pub(crate) fn stop_losing_frames(world: &mut World) {
    world.script = None;
}
