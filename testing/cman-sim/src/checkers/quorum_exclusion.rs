//! INV-QUORUM: two nodes hold quorum at the same instant only if one is in the other's view.
//!
//! The check runs whenever a lease grows or moves to another view; between such moments leases only
//! end. What counts is the published page of a host, so a lease outlives its daemon until the next
//! start clears the page. Two sides whose files name no node of each other, without multicast,
//! never exchange a datagram: they are two clusters. They remain that only while both keep quorum
//! and stay apart, also if one of them changes its file, or a node joins that both name. Nor can a
//! side know of one with another file that crashed before it started.

use cman_types::{MemberId, View};
use std::{collections::BTreeMap, rc::Rc};

use crate::{
    clock::Real,
    host::Host,
    violation::{Check, Violation},
};

/// Whether the claim of `host` goes together with those of all other observed hosts.
pub fn check(now: Real, hosts: &[Host], host: usize) -> Check {
    check_some(now, hosts, host, |host| host.observed)
}

/// Whether the claim of `host` goes together with those of all others.
pub fn check_all(now: Real, hosts: &[Host], host: usize) -> Check {
    check_some(now, hosts, host, |_| true)
}

fn check_some(now: Real, hosts: &[Host], host: usize, counts: impl Fn(&Host) -> bool) -> Check {
    let Some(mine) = hosts.get(host).filter(|host| host.claims_quorum(now) && counts(host)) else {
        return Ok(());
    };
    if mine.cluster.two_node {
        return Ok(());
    }
    let others = hosts.iter().enumerate().filter(|(index, _)| *index != host);
    let at_home = mine
        .lease_page
        .view
        .as_ref()
        .filter(|view| mine.lease_page.me.is_some_and(|me| view.contains(&me)));
    for (_, other) in others.filter(|(_, other)| other.claims_quorum(now) && counts(other)) {
        // Of two in the same view, the usual case, each is checked for itself: a thousand claims
        // need no million searches.
        let together =
            other.lease_page.view.as_ref().map(|view| view.id) == at_home.map(|view| view.id);
        if at_home.is_none() || !together {
            pair(mine, other).or_else(|found| {
                if is_excused(hosts, mine, other) { Ok(()) } else { Err(found) }
            })?;
        }
    }
    Ok(())
}

fn is_excused(hosts: &[Host], mine: &Host, other: &Host) -> bool {
    knows(hosts, mine, other) || knows(hosts, other, mine) || are_two_clusters(hosts, mine, other)
}

/// Whether a member of each view belonged to two clusters, and both have had quorum ever since.
fn knows(hosts: &[Host], host: &Host, other: &Host) -> bool {
    let (Some(own), Some(other)) = (&host.lease_page.view, &other.lease_page.view) else {
        return false;
    };
    let mut members =
        hosts.iter().filter(|host| host.lease_page.me.is_some_and(|me| own.contains(&me)));
    members.any(|member| other.ids().any(|id| member.other_clusters.contains(&id)))
}

/// The nodes with quorum in other clusters.
pub fn other_clusters(now: Real, hosts: &[Host], host: usize) -> Vec<MemberId> {
    let Some(mine) = hosts.get(host).filter(|host| host.claims_quorum(now)) else {
        return Vec::new();
    };
    let others = hosts.iter().filter(|other| other.node != mine.node && other.claims_quorum(now));
    let others =
        others.filter(|other| pair(mine, other).is_err() && is_excused(hosts, mine, other));
    others.filter_map(|other| other.lease_page.me).collect()
}

/// Two nodes count as two clusters no longer when one of them is without quorum, or has the other
/// in its view. This must run before a page changes, so that no gap between two leases is missed.
pub fn forget_ended_pairs(now: Real, hosts: &mut [Host]) {
    if hosts.iter().all(|host| host.other_clusters.is_empty()) {
        return;
    }
    let acting = hosts.iter().filter(|host| host.claims_quorum(now));
    let views: BTreeMap<MemberId, Rc<View>> =
        acting.filter_map(|host| host.lease_page.me.zip(host.lease_page.view.clone())).collect();
    let acts_without = |a: &MemberId, b| views.get(a).is_some_and(|view| !view.contains(&b));
    for host in hosts {
        let me = host.lease_page.me;
        host.other_clusters.retain(|other| {
            me.is_some_and(|me| acts_without(&me, *other) && acts_without(other, me))
        });
    }
}

fn are_two_clusters(hosts: &[Host], mine: &Host, other: &Host) -> bool {
    !sends_to_side(hosts, mine, other) && !sends_to_side(hosts, other, mine)
        || started_after_side(hosts, mine, other)
}

/// The hosts of the nodes in the published view of `host`.
fn side<'a>(hosts: &'a [Host], host: &'a Host) -> impl Iterator<Item = &'a Host> {
    let view = host.lease_page.view.as_ref();
    hosts.iter().filter(move |it| view.is_some_and(|view| view.nodes().any(|node| node == it.node)))
}

/// Whether the side of `other` has another file, and had crashed when that of `mine` started. A
/// node in both views runs, so this excuses no broken promise.
fn started_after_side(hosts: &[Host], mine: &Host, other: &Host) -> bool {
    let starts = side(hosts, mine).map(|host| host.running.as_ref().map(|it| it.started_at));
    let Some(Some(first_start)) = starts.min() else { return false };
    let had_crashed =
        |host: &Host| !host.is_alive() && host.crashed_at.is_some_and(|at| at <= first_start);
    mine.cluster.votes != other.cluster.votes && side(hosts, other).all(had_crashed)
}

/// Whether a node in the view of `from` sends hellos to one in the view of `to`.
fn sends_to_side(hosts: &[Host], from: &Host, to: &Host) -> bool {
    let (Some(_), Some(receivers)) = (&from.lease_page.view, &to.lease_page.view) else {
        return true;
    };
    side(hosts, from).any(|host| {
        let cluster = &host.cluster;
        cluster.multicast || receivers.nodes().any(|node| cluster.position(node).is_some())
    })
}

fn pair(a: &Host, b: &Host) -> Check {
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
    // INV-MINORITY-FIRST.
    let (newer, older) = if a_view.id > b_view.id { (a_view, b_me) } else { (b_view, a_me) };
    if !newer.contains(&older) {
        return fail("old leases end first");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        clock::{Clock, PERFECT},
        cluster::{Cluster, address},
        testing::{member, view},
        world::{Options, World},
    };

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
    fn disjoint_claims_are_noticed_only_while_both_last() {
        let hosts = [host(1, 5, &[1, 2, 3], 100), host(4, 6, &[4, 5], 100)];
        assert_eq!(check(50, &hosts, 0).unwrap_err().invariant, "quorum exclusion");
        assert_eq!(check(100, &hosts, 0), Ok(()));
    }

    #[test]
    fn a_newer_view_must_hold_older_claimants() {
        let hosts = [host(1, 5, &[1, 2, 3], 100), host(2, 6, &[2, 3], 100)];
        assert!(check(50, &hosts, 1).is_err());
        let hosts = [host(1, 5, &[1, 2, 3], 100), host(4, 6, &[1, 2, 3, 4], 100)];
        assert_eq!(check(50, &hosts, 1), Ok(()));
    }

    #[test]
    fn files_that_name_no_node_of_each_other_are_two_clusters() {
        let mut hosts = [host(1, 5, &[1, 2], 100), host(4, 6, &[4, 5], 100)];
        let file = |from, to| {
            let votes = (from..=to).map(|id| (member(id).node, 1)).collect();
            Rc::new(Cluster { votes, multicast: false, ..Cluster::plain(5) })
        };
        (hosts[0].cluster, hosts[1].cluster) = (file(1, 3), file(3, 5));
        assert_eq!(check(50, &hosts, 0), Ok(()));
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
        assert_eq!((check(50, &hosts, 1), check(50, &hosts, 2)), (Ok(()), Ok(())));
        assert_eq!(other_clusters(50, &hosts, 1), [member(4)], "the new member inherits that");
        hosts[2].lease_page.until = 60;
        forget_ended_pairs(60, &mut hosts);
        hosts[2].lease_page.until = 200;
        assert!(check(60, &hosts, 2).is_err(), "it gave way, and acts again");
    }

    #[test]
    fn two_clusters_that_have_met_are_one() {
        let mut hosts = former_clusters();
        hosts[2].lease_page.view = Some(Rc::new(view(8, &[1, 2, 4])));
        forget_ended_pairs(50, &mut hosts);
        hosts[2].lease_page.view = Some(Rc::new(view(9, &[4])));
        assert!(check(50, &hosts, 2).is_err());
    }

    #[test]
    fn a_side_cannot_know_one_with_another_file_that_crashed_before_its_start() {
        let mut world = World::new(Cluster::plain(2), Options::quiet(1));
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
