//! Checks that there is no split brain: two nodes may have quorum at the same instant only if one
//! is in the other's view (INV-QUORUM).
//!
//! A node has quorum for as long as its *lease* lasts. It publishes the end of the lease and its
//! view on the *lease page*, in shared memory. Clients read that page, so the lease counts even
//! after the daemon has crashed. The check runs whenever a lease is extended or moves to another
//! view, because no conflict can arise at any other moment. The *side* of a node is the set of
//! hosts in the view on its page.
//!
//! An operator can give hosts configurations that differ so much that they form two separate
//! clusters, which cannot know of each other. The checker excuses both for having quorum in these
//! cases:
//!
//! - Neither side's configuration names a node of the other side, and there is no multicast. They
//!   then never exchange a datagram.
//! - The sides have different votes in their configurations, and one side had crashed before the
//!   other started.
//! - They were excused earlier, and have both kept quorum and stayed apart since.
//!   `Host::other_clusters` remembers this, so the excuse survives a change of configuration and
//!   passes to nodes that join.
//!
//! These cases are real limits of the product, and not of the simulation: no protocol can exclude a
//! cluster of which it has never heard (`docs/manual/configuration.md`, "Rare cases").

use cman_types::{MemberId, View};
use std::{collections::BTreeMap, rc::Rc};

use crate::{
    clock::Real,
    host::Host,
    violation::{Check, Violation},
};

/// Checks the quorum of `host` against all other hosts of the cluster under test, which are called
/// *observed*.
pub fn check(now: Real, hosts: &[Host], host: usize) -> Check {
    check_among(now, hosts, host, |host| host.observed)
}

/// Checks the quorum of `host` against all other hosts, observed or not.
pub fn check_all(now: Real, hosts: &[Host], host: usize) -> Check {
    check_among(now, hosts, host, |_| true)
}

fn check_among(
    now: Real,
    hosts: &[Host],
    host: usize,
    is_included: impl Fn(&Host) -> bool,
) -> Check {
    let has_quorum = |host: &Host| host.claims_quorum(now) && is_included(host);
    let Some(mine) = hosts.get(host).filter(|host| has_quorum(host)) else { return Ok(()) };
    // With `two_node`, both nodes may continue when they lose contact. See "Without fencing" in
    // `docs/manual/two-nodes.md`. A pair that decides by fencing is still checked, because its
    // `cluster.conf` results in a `Cluster` without this flag.
    if mine.cluster.two_node {
        return Ok(());
    }

    let view_id = |host: &Host| host.lease_page.view.as_ref().map(|view| view.id);
    let is_in_own_view = is_in_view_of(mine, mine);
    for (index, other) in hosts.iter().enumerate() {
        if index == host || !has_quorum(other) {
            continue;
        }
        // Two members of the same view cannot conflict. This is the usual case, and skipping it
        // saves much time in a cluster of a thousand nodes.
        if is_in_own_view && view_id(other) == view_id(mine) {
            continue;
        }
        if let Err(violation) = check_pair(mine, other)
            && !is_excused(hosts, mine, other)
        {
            return Err(violation);
        }
    }
    Ok(())
}

/// Whether the daemon that wrote the lease page of `member` is in the view on the page of `host`.
fn is_in_view_of(member: &Host, host: &Host) -> bool {
    let Some(view) = &host.lease_page.view else { return false };
    member.lease_page.me.is_some_and(|id| view.contains(&id))
}

/// Whether two hosts belong to separate clusters, by one of the cases at the top of this file.
fn is_excused(hosts: &[Host], mine: &Host, other: &Host) -> bool {
    was_excused_earlier(hosts, mine, other)
        || was_excused_earlier(hosts, other, mine)
        || (!sends_to_side(hosts, mine, other) && !sends_to_side(hosts, other, mine))
        || started_after_side_crashed(hosts, mine, other)
}

/// Whether a member on the side of `host` has a member on the side of `other` on record as
/// belonging to a separate cluster.
fn was_excused_earlier(hosts: &[Host], host: &Host, other: &Host) -> bool {
    let Some(other_view) = &other.lease_page.view else { return false };
    let mut members = hosts.iter().filter(|member| is_in_view_of(member, host));
    members.any(|member| other_view.ids().any(|id| member.other_clusters.contains(&id)))
}

/// The nodes whose quorum conflicts with that of `host`, but is excused. The caller adds them to
/// `Host::other_clusters`.
pub fn other_clusters(now: Real, hosts: &[Host], host: usize) -> Vec<MemberId> {
    let Some(mine) = hosts.get(host).filter(|host| host.claims_quorum(now)) else {
        return Vec::new();
    };
    let others = hosts.iter().filter(|other| other.node != mine.node && other.claims_quorum(now));
    let others =
        others.filter(|other| check_pair(mine, other).is_err() && is_excused(hosts, mine, other));
    others.filter_map(|other| other.lease_page.me).collect()
}

/// Ends the excuse for two nodes as soon as one of them has lost quorum, or has the other in its
/// view. Call this before a lease page changes, so that no gap between two leases is missed.
pub fn forget_ended_pairs(now: Real, hosts: &mut [Host]) {
    if hosts.iter().all(|host| host.other_clusters.is_empty()) {
        return;
    }

    let with_quorum = hosts.iter().filter(|host| host.claims_quorum(now));
    let views: BTreeMap<MemberId, Rc<View>> = with_quorum
        .filter_map(|host| host.lease_page.me.zip(host.lease_page.view.clone()))
        .collect();
    let has_quorum_without = |a: &MemberId, b| views.get(a).is_some_and(|view| !view.contains(&b));

    for host in hosts {
        let me = host.lease_page.me;
        host.other_clusters.retain(|other| {
            me.is_some_and(|me| has_quorum_without(&me, *other) && has_quorum_without(other, me))
        });
    }
}

/// The hosts of the nodes in the published view of `host`.
fn side<'a>(hosts: &'a [Host], host: &'a Host) -> impl Iterator<Item = &'a Host> {
    let view = host.lease_page.view.as_ref();
    hosts
        .iter()
        .filter(move |other| view.is_some_and(|view| view.nodes().any(|node| node == other.node)))
}

/// Whether the side of `other` has different votes, and had crashed completely before the side of
/// `mine` started. This never excuses sides that have a node in common: all of `mine`'s side must
/// be running, and all of the other side must be down.
fn started_after_side_crashed(hosts: &[Host], mine: &Host, other: &Host) -> bool {
    // `None` sorts first, so the minimum is `Some(None)` if any host of the side is not running.
    let starts =
        side(hosts, mine).map(|host| host.running.as_ref().map(|running| running.started_at));
    let Some(Some(first_start)) = starts.min() else { return false };
    let had_crashed =
        |host: &Host| !host.is_alive() && host.crashed_at.is_some_and(|at| at <= first_start);
    mine.cluster.votes != other.cluster.votes && side(hosts, other).all(had_crashed)
}

/// Whether any node on the side of `from` sends its discovery datagrams to the side of `to`. It
/// does so if it uses multicast, or if its configuration names a node there.
fn sends_to_side(hosts: &[Host], from: &Host, to: &Host) -> bool {
    // Without both views nothing proves that the sides are separate, so they are not excused.
    let (Some(_), Some(receivers)) = (&from.lease_page.view, &to.lease_page.view) else {
        return true;
    };
    side(hosts, from).any(|host| {
        let cluster = &host.cluster;
        cluster.multicast || receivers.nodes().any(|node| cluster.position(node).is_some())
    })
}

/// Checks two hosts that both have quorum.
fn check_pair(a: &Host, b: &Host) -> Check {
    let (Some(a_me), Some(b_me), Some(a_view), Some(b_view)) =
        (a.lease_page.me, b.lease_page.me, &a.lease_page.view, &b.lease_page.view)
    else {
        return Err(Violation::new(
            "quorum exclusion",
            &[a.node, b.node],
            "a node claims quorum without a view".to_owned(),
        ));
    };
    let fail = |invariant| {
        let what = format!(
            "{a_me:?} in {:?} {:?} and {b_me:?} in {:?} {:?} both may act",
            a_view.id,
            a_view.nodes().collect::<Vec<_>>(),
            b_view.id,
            b_view.nodes().collect::<Vec<_>>(),
        );
        Err(Violation::new(invariant, &[a.node, b.node], what))
    };

    if !a_view.contains(&b_me) && !b_view.contains(&a_me) {
        return fail("quorum exclusion");
    }

    // A view that has removed a node may act only after that node's lease has ended
    // (INV-MINORITY-FIRST).
    let (newer_view, member_of_older) =
        if a_view.id > b_view.id { (a_view, b_me) } else { (b_view, a_me) };
    if !newer_view.contains(&member_of_older) {
        return fail("old leases end first");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    //! `view(5, &[1, 2])` has the epoch 5 and the nodes 1 and 2, of which the first coordinates.

    use super::*;
    use crate::{
        clock::{Clock, PERFECT},
        cluster::{Cluster, address},
        testing::{member, view},
        world::{Options, World},
    };

    /// The host of the node `id`, whose lease lasts until `until`, in a view with this epoch and
    /// these members. In the tests, `check(50, &hosts, 0)` checks the first host at the time 50.
    fn host(id: u32, epoch: u64, members: &[u32], until: Real) -> Host {
        let me = member(id);
        let cluster = Rc::new(Cluster::plain(5));
        let mut host = Host::new(me.node, cluster, address(0), Clock::new(0, PERFECT));
        host.lease_page.until = until;
        host.lease_page.me = Some(me);
        host.lease_page.view = Some(Rc::new(view(epoch, members)));
        host
    }

    #[test]
    fn disjoint_quorums_are_a_violation_while_both_leases_last() {
        let hosts = [host(1, 5, &[1, 2, 3], 100), host(4, 6, &[4, 5], 100)];
        assert_eq!(check(50, &hosts, 0).unwrap_err().invariant, "quorum exclusion");
        assert_eq!(check(100, &hosts, 0), Ok(()));
    }

    #[test]
    fn a_newer_view_must_contain_the_nodes_with_an_older_lease() {
        let hosts = [host(1, 5, &[1, 2, 3], 100), host(2, 6, &[2, 3], 100)];
        assert!(check(50, &hosts, 1).is_err());
        let hosts = [host(1, 5, &[1, 2, 3], 100), host(4, 6, &[1, 2, 3, 4], 100)];
        assert_eq!(check(50, &hosts, 1), Ok(()));
    }

    #[test]
    fn files_that_name_no_node_of_each_other_are_two_clusters() {
        let mut hosts = [host(1, 5, &[1, 2], 100), host(4, 6, &[4, 5], 100)];
        // A configuration file that lists the nodes from `from` to `to`.
        let file = |from, to| {
            let votes = (from..=to).map(|id| (member(id).node, 1)).collect();
            Rc::new(Cluster { votes, multicast: false, ..Cluster::plain(5) })
        };
        hosts[0].cluster = file(1, 3);
        hosts[1].cluster = file(3, 5);
        assert_eq!(check(50, &hosts, 0), Ok(()));

        // Now the second file names node 2, which is on the other side.
        hosts[1].cluster = file(2, 5);
        assert!(check(50, &hosts, 0).is_err());
    }

    /// Nodes 1 and 4 were two clusters. Now all have the same file, and node 2 has joined node 1.
    fn former_clusters() -> [Host; 3] {
        let mut hosts = [host(1, 7, &[1, 2], 100), host(2, 7, &[1, 2], 200), host(4, 6, &[4], 200)];
        hosts[0].other_clusters.insert(member(4));
        hosts
    }

    #[test]
    fn two_clusters_are_excused_while_both_keep_quorum() {
        let mut hosts = former_clusters();
        forget_ended_pairs(50, &mut hosts);
        assert_eq!(check(50, &hosts, 1), Ok(()));
        assert_eq!(check(50, &hosts, 2), Ok(()));
        assert_eq!(
            other_clusters(50, &hosts, 1),
            [member(4)],
            "the new member inherits the excuse"
        );

        // The lease of node 4 ends, and it then gets a new one.
        hosts[2].lease_page.until = 60;
        forget_ended_pairs(60, &mut hosts);
        hosts[2].lease_page.until = 200;
        assert!(check(60, &hosts, 2).is_err(), "node 4 has been without quorum");
    }

    #[test]
    fn two_clusters_that_have_met_are_one() {
        let mut hosts = former_clusters();
        // Node 4 shares a view with the others, and is then alone again.
        hosts[2].lease_page.view = Some(Rc::new(view(8, &[1, 2, 4])));
        forget_ended_pairs(50, &mut hosts);
        hosts[2].lease_page.view = Some(Rc::new(view(9, &[4])));
        assert!(check(50, &hosts, 2).is_err());
    }

    #[test]
    fn a_side_cannot_know_one_with_another_file_that_crashed_before_its_start() {
        let mut world = World::new(Cluster::plain(2), Options::quiet(1));
        // Node 1 starts at 20, with a file of two nodes. Node 2 had a file of five and crashed at
        // 10, but its lease still runs.
        world.now = 20;
        world.start(0);
        world.hosts[0].lease_page = host(1, 6, &[1], 100).lease_page;
        world.hosts[1] = Host { crashed_at: Some(10), ..host(2, 5, &[2], 100) };
        assert_eq!(check(50, &world.hosts, 0), Ok(()));

        world.hosts[1].crashed_at = Some(30);
        assert!(check(50, &world.hosts, 0).is_err(), "both ran for a while");

        world.hosts[1].crashed_at = Some(10);
        world.hosts[1].cluster = world.cluster();
        assert!(check(50, &world.hosts, 0).is_err(), "they have the same file");
    }

    #[test]
    fn two_nodes_may_act_alone() {
        let mut hosts = [host(1, 5, &[1], 100), host(2, 6, &[2], 100)];
        assert!(check(50, &hosts, 0).is_err());
        hosts[0].cluster = Rc::new(Cluster { two_node: true, ..Cluster::plain(2) });
        assert_eq!(check(50, &hosts, 0), Ok(()));
    }
}
