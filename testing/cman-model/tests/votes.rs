//! A short form of `cargo xtask model votes`, which checks that no order of splits, crashes and
//! changes of votes gives quorum to two views at once.
//!
//! With `Pace::Whole`, connected nodes form a view in one step. With `Pace::Single`, each node
//! takes each step of a view change on its own.

use cman_model::{
    report::{Report, explore},
    votes::{Counting, Pace},
};

/// Larger clusters are explored only up to this number of states.
const STATE_LIMIT: Option<usize> = Some(20_000);

/// Nodes with these votes, which are never changed, and without any options of quorum.
fn cluster(votes: &[u32], pace: Pace) -> Counting {
    Counting {
        votes: votes.to_vec(),
        pace,
        most_votes: 0,
        breaks_ties: false,
        last_man_standing: false,
    }
}

fn assert_safe(counting: Counting, state_limit: Option<usize>) -> Report {
    let name = counting.to_string();
    let report = explore(counting, state_limit);
    println!("{name}: {report}");
    assert!(report.broken.is_empty(), "{name}: {report}");
    report
}

#[test]
fn three_nodes_have_at_most_one_quorum() {
    let report = assert_safe(cluster(&[1, 1, 1], Pace::Whole), None);
    // The number of states shows that the model does not get stuck early.
    assert!(report.complete && report.states > 400, "{report}");
}

#[test]
fn changes_of_votes_allow_only_one_quorum() {
    // An administrator may give each node one or two votes.
    assert_safe(Counting { most_votes: 2, ..cluster(&[1, 1, 1], Pace::Whole) }, STATE_LIMIT);
}

#[test]
fn interrupted_view_changes_allow_only_one_quorum() {
    assert_safe(cluster(&[2, 1, 1], Pace::Single), STATE_LIMIT);
}

/// Half of the votes are a quorum if they include the tie-breaker.
#[test]
fn a_tie_breaker_allows_only_one_quorum() {
    let with_tie_breaker =
        |votes: &[u32], pace| Counting { breaks_ties: true, ..cluster(votes, pace) };
    assert_safe(with_tie_breaker(&[1, 1], Pace::Single), None);
    assert_safe(with_tie_breaker(&[1, 1, 1, 1], Pace::Whole), STATE_LIMIT);
    assert_safe(with_tie_breaker(&[2, 1, 1], Pace::Single), STATE_LIMIT);
}

/// A view with quorum may stop expecting the votes of absent nodes.
#[test]
fn last_man_standing_allows_only_one_quorum() {
    for breaks_ties in [false, true] {
        for votes in [&[1, 1, 1][..], &[1, 1, 1, 1]] {
            let counting =
                Counting { breaks_ties, last_man_standing: true, ..cluster(votes, Pace::Whole) };
            assert_safe(counting, STATE_LIMIT);
        }
    }
}

/// The model visits only one of all states that differ just in which node is which. So the number
/// of states must hardly depend on which node has two votes. It may differ by 1 %, because a few
/// equivalent states are not recognised.
#[test]
fn clusters_that_are_alike_are_visited_once() {
    let [first, last] =
        [[2, 1, 1], [1, 1, 2]].map(|votes| assert_safe(cluster(&votes, Pace::Whole), None).states);
    assert!(first.abs_diff(last) < first / 100, "{first} and {last}");
}
