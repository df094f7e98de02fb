//! Tests the vote in which local clients, such as `clvmd`, may object to a shutdown of their node.

use super::*;
use crate::events::test_support::{client, received};
use std::{future::poll_fn, pin::Pin, task::Poll};
use tokio::time::advance;

const LIMIT: Duration = Duration::from_millis(5000);
const REQUEST: LeaveRequest = LeaveRequest { anyway: false, remove: true };
const QUESTION: Message = Message::Notice(Notice::TryShutdown { anyway: false, remove: true });

const AGREES: bool = true;
const OBJECTS: bool = false;

/// What [`outcome`] returns while the vote is open, and after it has ended without objections.
const STILL_OPEN: &str = "open";
const NO_OBJECTIONS: &str = "";

type RunningVote<'a> = Pin<Box<dyn Future<Output = Result<Objections, VoteConflict>> + 'a>>;

/// Registered clients with these names.
fn voters<const N: usize>(names: [&str; N]) -> (ShutdownVote, [Arc<ClientQueue>; N]) {
    let vote = ShutdownVote::new(Subscribers::default());
    let clients = names.map(client);
    for client in &clients {
        vote.set_voter(client, true);
    }
    (vote, clients)
}

/// Starts a vote that has to wait for answers.
async fn start(vote: &ShutdownVote) -> RunningVote<'_> {
    let mut running: RunningVote<'_> = Box::pin(vote.hold(REQUEST, LIMIT));
    assert_eq!(outcome(&mut running).await, STILL_OPEN);
    running
}

/// Polls the vote once. Returns the objections as text, or [`STILL_OPEN`].
async fn outcome(running: &mut RunningVote<'_>) -> String {
    match poll_fn(|context| Poll::Ready(running.as_mut().poll(context))).await {
        Poll::Pending => STILL_OPEN.to_owned(),
        Poll::Ready(objections) => objections.unwrap().to_string(),
    }
}

#[tokio::test(start_paused = true)]
async fn vote_without_voters_ends_at_once() {
    let (vote, []) = voters([]);
    let began = Instant::now();
    assert!(vote.hold(REQUEST, LIMIT).await.unwrap().is_empty());
    assert_eq!((vote.deadline(), Instant::now()), (None, began));
}

#[tokio::test(start_paused = true)]
async fn all_clients_must_agree() {
    let (vote, [clvmd, rgmanager]) = voters(["clvmd", "rgmanager"]);
    let mut running = start(&vote).await;
    assert_eq!((received(&clvmd), received(&rgmanager)), (vec![QUESTION], vec![QUESTION]));
    assert_eq!(vote.deadline(), Some(Instant::now() + LIMIT));

    vote.record_answer(clvmd.id(), AGREES);
    assert_eq!(outcome(&mut running).await, STILL_OPEN);
    vote.record_answer(rgmanager.id(), AGREES);
    assert_eq!(outcome(&mut running).await, NO_OBJECTIONS);
    assert_eq!(vote.deadline(), None);
}

#[tokio::test(start_paused = true)]
async fn objection_counts_after_all_have_answered() {
    let (vote, [clvmd, unnamed]) = voters(["clvmd", ""]);
    let mut running = start(&vote).await;
    vote.record_answer(unnamed.id(), OBJECTS);
    assert_eq!(
        outcome(&mut running).await,
        STILL_OPEN,
        "it may be replaced until the other answers"
    );
    vote.record_answer(clvmd.id(), AGREES);
    assert_eq!(outcome(&mut running).await, "an unnamed program objects");

    // Answers to the last vote do not count.
    let mut running = start(&vote).await;
    assert_eq!(received(&clvmd), [QUESTION, QUESTION], "once for each vote");
    vote.record_answer(unnamed.id(), OBJECTS);
    vote.record_answer(clvmd.id(), OBJECTS);
    assert_eq!(outcome(&mut running).await, "clvmd and an unnamed program object");
}

#[tokio::test(start_paused = true)]
async fn last_answer_of_a_client_counts() {
    let (vote, [clvmd, rgmanager]) = voters(["clvmd", "rgmanager"]);
    let mut running = start(&vote).await;
    vote.record_answer(clvmd.id(), OBJECTS);
    vote.record_answer(clvmd.id(), AGREES);
    vote.record_answer(rgmanager.id(), AGREES);
    assert_eq!(outcome(&mut running).await, NO_OBJECTIONS);
}

#[tokio::test(start_paused = true)]
async fn missing_answer_is_an_objection_at_the_deadline() {
    let (vote, [clvmd, _]) = voters(["clvmd", "rgmanager"]);
    let mut running = start(&vote).await;
    vote.record_answer(clvmd.id(), OBJECTS);

    advance(LIMIT - Duration::from_millis(1)).await;
    assert_eq!(outcome(&mut running).await, STILL_OPEN);
    advance(Duration::from_millis(2)).await;
    let expected = "clvmd objects, and rgmanager has not answered within 5000 ms";
    assert_eq!(outcome(&mut running).await, expected);
}

#[tokio::test(start_paused = true)]
async fn answer_of_a_disconnected_client_is_discarded() {
    let (vote, [clvmd, rgmanager]) = voters(["clvmd", "rgmanager"]);
    let mut running = start(&vote).await;
    vote.record_answer(clvmd.id(), OBJECTS);
    vote.on_disconnect(clvmd.id());
    assert_eq!(outcome(&mut running).await, STILL_OPEN);
    vote.on_disconnect(rgmanager.id());
    assert_eq!(outcome(&mut running).await, NO_OBJECTIONS);
}

#[tokio::test(start_paused = true)]
async fn only_one_vote_is_open_until_its_requester_is_gone() {
    let (vote, _) = voters(["clvmd"]);
    let running = start(&vote).await;
    assert_eq!(vote.hold(REQUEST, LIMIT).await.unwrap_err(), VoteConflict::VoteOpen);
    assert!(vote.deadline().is_some(), "the second requester changed nothing");

    drop(running);
    assert_eq!(vote.deadline(), None);
    drop(start(&vote).await);
}

#[tokio::test(start_paused = true)]
async fn overruled_vote_has_no_result_and_is_the_last_one() {
    let (vote, [clvmd]) = voters(["clvmd"]);
    let mut running = start(&vote).await;
    assert!(vote.decide_to_leave());
    assert!(!vote.decide_to_leave(), "the node is leaving already");
    vote.record_answer(clvmd.id(), AGREES);
    advance(LIMIT * 2).await;
    assert_eq!(outcome(&mut running).await, STILL_OPEN);
    assert_eq!(vote.deadline(), None);
    assert_eq!(vote.hold(REQUEST, LIMIT).await.unwrap_err(), VoteConflict::Leaving);
}

#[tokio::test(start_paused = true)]
async fn new_client_joins_an_open_vote() {
    let (vote, [clvmd]) = voters(["clvmd"]);
    let late = client("late");
    let mut running = start(&vote).await;
    let deadline = vote.deadline();

    advance(LIMIT / 2).await;
    vote.set_voter(&late, true);
    vote.set_voter(&late, true);
    assert_eq!(received(&late), [QUESTION], "asked once");
    vote.record_answer(clvmd.id(), AGREES);
    assert_eq!(outcome(&mut running).await, STILL_OPEN);
    assert_eq!(vote.deadline(), deadline, "no client gets more time");

    vote.record_answer(late.id(), OBJECTS);
    assert_eq!(outcome(&mut running).await, "late objects");
}

#[tokio::test(start_paused = true)]
async fn removed_client_remains_in_an_open_vote() {
    let (vote, [clvmd]) = voters(["clvmd"]);
    let mut running = start(&vote).await;
    vote.set_voter(&clvmd, false);
    assert_eq!(outcome(&mut running).await, STILL_OPEN);
    vote.record_answer(clvmd.id(), OBJECTS);
    assert_eq!(outcome(&mut running).await, "clvmd objects");
    assert!(vote.hold(REQUEST, LIMIT).await.unwrap().is_empty(), "it is not asked again");
}

#[tokio::test(start_paused = true)]
async fn answers_of_other_clients_and_before_the_vote_are_ignored() {
    let (vote, [clvmd]) = voters(["clvmd"]);
    vote.record_answer(clvmd.id(), OBJECTS);
    let mut running = start(&vote).await;
    vote.record_answer(client("other").id(), OBJECTS);
    vote.record_answer(clvmd.id(), AGREES);
    assert_eq!(outcome(&mut running).await, NO_OBJECTIONS);
}

#[tokio::test(start_paused = true)]
async fn only_the_first_names_are_listed() {
    let (vote, _) = voters(["p1", "p2", "p3", "p4", "p5", "p6", "p7", "p8", "p9"]);
    let expected = "p1, p2, p3, p4, p5 and 4 more have not answered within 5000 ms";
    assert_eq!(vote.hold(REQUEST, LIMIT).await.unwrap().to_string(), expected);
}
