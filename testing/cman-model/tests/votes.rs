//! A short form of `cargo xtask model votes`.

use cman_model::{
    report::{Report, explore},
    votes::{Counting, Pace},
};

fn run(votes: &[u32], pace: Pace, most_votes: u32, most: Option<usize>) -> Report {
    report(
        Counting {
            votes: votes.to_vec(),
            pace,
            most_votes,
            breaks_ties: false,
            last_man_standing: false,
        },
        most,
    )
}

fn report(counting: Counting, most: Option<usize>) -> Report {
    let name = counting.to_string();
    let report = explore(counting, most);
    println!("{name}: {report}");
    assert!(report.broken.is_empty(), "{name}: {report}");
    report
}

#[test]
fn three_nodes_never_act_apart() {
    let report = run(&[1, 1, 1], Pace::Whole, 0, None);
    assert!(report.complete && report.states > 400, "{report}");
}

#[test]
fn nor_when_votes_are_changed_or_each_grants_by_itself() {
    run(&[1, 1, 1], Pace::Whole, 2, Some(20_000));
    run(&[2, 1, 1], Pace::Single, 0, Some(20_000));
}

///
#[test]
fn nor_when_half_suffices_with_the_tie_breaker() {
    let counting = |votes: &[u32], pace| Counting {
        votes: votes.to_vec(),
        pace,
        most_votes: 0,
        breaks_ties: true,
        last_man_standing: false,
    };
    report(counting(&[1, 1], Pace::Single), None);
    report(counting(&[1, 1, 1, 1], Pace::Whole), Some(20_000));
    report(counting(&[2, 1, 1], Pace::Single), Some(20_000));
}

///
#[test]
fn nor_when_the_votes_of_absent_nodes_are_not_expected() {
    for breaks_ties in [false, true] {
        for votes in [&[1, 1, 1][..], &[1, 1, 1, 1]] {
            let (votes, pace, most_votes) = (votes.to_vec(), Pace::Whole, 0);
            let last_man_standing = true;
            let counting = Counting { votes, pace, most_votes, breaks_ties, last_man_standing };
            report(counting, Some(20_000));
        }
    }
}

/// Nodes have no names: whichever has two votes, there is as much to see, but for the few that are
/// taken for different.
#[test]
fn clusters_that_are_alike_are_visited_once() {
    let [first, last] =
        [[2, 1, 1], [1, 1, 2]].map(|votes| run(&votes, Pace::Whole, 0, None).states);
    assert!(first.abs_diff(last) < first / 100, "{first} and {last}");
}
