use super::*;
use crate::events::test_support::{client, received};
use std::{future::poll_fn, pin::Pin, task::Poll};
use tokio::time::advance;

const LIMIT: Duration = Duration::from_millis(5000);
const PLAIN: LeaveRequest = LeaveRequest { anyway: false, remove: true };
const QUESTION: Message = Message::Notice(Notice::TryShutdown { anyway: false, remove: true });

type Holding<'a> = Pin<Box<dyn Future<Output = Result<Objections, VoteConflict>> + 'a>>;

/// Registered clients with these names.
fn voters<const N: usize>(names: [&str; N]) -> (ShutdownVote, [Arc<ClientQueue>; N]) {
    let (vote, clients) = (ShutdownVote::new(Subscribers::default()), names.map(client));
    clients.iter().for_each(|client| vote.set_voter(client, true));
    (vote, clients)
}

/// Starts a vote that has to wait for answers.
async fn start(vote: &ShutdownVote) -> Holding<'_> {
    let mut holding: Holding<'_> = Box::pin(vote.hold(PLAIN, LIMIT));
    assert_eq!(outcome(&mut holding).await, "open");
    holding
}

/// The objections as text, if the vote has ended.
async fn outcome(holding: &mut Holding<'_>) -> String {
    match poll_fn(|context| Poll::Ready(holding.as_mut().poll(context))).await {
        Poll::Pending => "open".to_owned(),
        Poll::Ready(objections) => objections.unwrap().to_string(),
    }
}

#[tokio::test(start_paused = true)]
async fn vote_without_voters_ends_at_once() {
    let ((vote, []), began) = (voters([]), Instant::now());
    assert!(vote.hold(PLAIN, LIMIT).await.unwrap().is_empty());
    assert_eq!((vote.deadline(), Instant::now()), (None, began));
}

#[tokio::test(start_paused = true)]
async fn all_clients_must_agree() {
    let (vote, [clvmd, rgmanager]) = voters(["clvmd", "rgmanager"]);
    let mut holding = start(&vote).await;
    assert_eq!((received(&clvmd), received(&rgmanager)), (vec![QUESTION], vec![QUESTION]));
    assert_eq!(vote.deadline(), Some(Instant::now() + LIMIT));
    vote.record_answer(clvmd.id(), true);
    assert_eq!(outcome(&mut holding).await, "open");
    vote.record_answer(rgmanager.id(), true);
    assert_eq!((&*outcome(&mut holding).await, vote.deadline()), ("", None));
}

#[tokio::test(start_paused = true)]
async fn objection_counts_after_all_have_answered() {
    let (vote, [clvmd, unnamed]) = voters(["clvmd", ""]);
    let mut holding = start(&vote).await;
    vote.record_answer(unnamed.id(), false);
    assert_eq!(outcome(&mut holding).await, "open", "it may be replaced until the other answers");
    vote.record_answer(clvmd.id(), true);
    assert_eq!(outcome(&mut holding).await, "an unnamed program objects");
    // Answers to the last vote do not count.
    let mut holding = start(&vote).await;
    assert_eq!(received(&clvmd), [QUESTION, QUESTION], "once for each vote");
    vote.record_answer(unnamed.id(), false);
    vote.record_answer(clvmd.id(), false);
    assert_eq!(outcome(&mut holding).await, "clvmd and an unnamed program object");
}

#[tokio::test(start_paused = true)]
async fn last_answer_of_a_client_counts() {
    let (vote, [clvmd, rgmanager]) = voters(["clvmd", "rgmanager"]);
    let mut holding = start(&vote).await;
    vote.record_answer(clvmd.id(), false);
    vote.record_answer(clvmd.id(), true);
    vote.record_answer(rgmanager.id(), true);
    assert_eq!(outcome(&mut holding).await, "");
}

#[tokio::test(start_paused = true)]
async fn missing_answer_is_an_objection_at_the_deadline() {
    let (vote, [clvmd, _]) = voters(["clvmd", "rgmanager"]);
    let mut holding = start(&vote).await;
    vote.record_answer(clvmd.id(), false);
    advance(LIMIT - Duration::from_millis(1)).await;
    assert_eq!(outcome(&mut holding).await, "open");
    advance(Duration::from_millis(2)).await;
    let expected = "clvmd objects, and rgmanager has not answered within 5000 ms";
    assert_eq!(outcome(&mut holding).await, expected);
}

#[tokio::test(start_paused = true)]
async fn answer_of_a_disconnected_client_is_discarded() {
    let (vote, [clvmd, rgmanager]) = voters(["clvmd", "rgmanager"]);
    let mut holding = start(&vote).await;
    vote.record_answer(clvmd.id(), false);
    vote.on_disconnect(clvmd.id());
    assert_eq!(outcome(&mut holding).await, "open");
    vote.on_disconnect(rgmanager.id());
    assert_eq!(outcome(&mut holding).await, "");
}

#[tokio::test(start_paused = true)]
async fn only_one_vote_is_open_until_its_requester_is_gone() {
    let (vote, _) = voters(["clvmd"]);
    let holding = start(&vote).await;
    assert_eq!(vote.hold(PLAIN, LIMIT).await.unwrap_err(), VoteConflict::VoteOpen);
    assert!(vote.deadline().is_some(), "the second requester changed nothing");
    drop(holding);
    assert_eq!(vote.deadline(), None);
    drop(start(&vote).await);
}

#[tokio::test(start_paused = true)]
async fn overruled_vote_has_no_result_and_is_the_last_one() {
    let (vote, [clvmd]) = voters(["clvmd"]);
    let mut holding = start(&vote).await;
    assert_eq!((vote.decide_to_leave(), vote.decide_to_leave()), (true, false));
    vote.record_answer(clvmd.id(), true);
    advance(LIMIT * 2).await;
    assert_eq!((&*outcome(&mut holding).await, vote.deadline()), ("open", None));
    assert_eq!(vote.hold(PLAIN, LIMIT).await.unwrap_err(), VoteConflict::Leaving);
}

#[tokio::test(start_paused = true)]
async fn new_client_joins_an_open_vote() {
    let ((vote, [clvmd]), late) = (voters(["clvmd"]), client("late"));
    let mut holding = start(&vote).await;
    let deadline = vote.deadline();
    advance(LIMIT / 2).await;
    vote.set_voter(&late, true);
    vote.set_voter(&late, true);
    assert_eq!(received(&late), [QUESTION], "asked once");
    vote.record_answer(clvmd.id(), true);
    assert_eq!(outcome(&mut holding).await, "open");
    assert_eq!(vote.deadline(), deadline, "no client gets more time");
    vote.record_answer(late.id(), false);
    assert_eq!(outcome(&mut holding).await, "late objects");
}

#[tokio::test(start_paused = true)]
async fn removed_client_remains_in_an_open_vote() {
    let (vote, [clvmd]) = voters(["clvmd"]);
    let mut holding = start(&vote).await;
    vote.set_voter(&clvmd, false);
    assert_eq!(outcome(&mut holding).await, "open");
    vote.record_answer(clvmd.id(), false);
    assert_eq!(outcome(&mut holding).await, "clvmd objects");
    assert!(vote.hold(PLAIN, LIMIT).await.unwrap().is_empty(), "it is not asked again");
}

#[tokio::test(start_paused = true)]
async fn answers_of_other_clients_and_before_the_vote_are_ignored() {
    let (vote, [clvmd]) = voters(["clvmd"]);
    vote.record_answer(clvmd.id(), false);
    let mut holding = start(&vote).await;
    vote.record_answer(client("other").id(), false);
    vote.record_answer(clvmd.id(), true);
    assert_eq!(outcome(&mut holding).await, "");
}

#[tokio::test(start_paused = true)]
async fn only_the_first_names_are_listed() {
    let (vote, _) = voters(["p1", "p2", "p3", "p4", "p5", "p6", "p7", "p8", "p9"]);
    let expected = "p1, p2, p3, p4, p5 and 4 more have not answered within 5000 ms";
    assert_eq!(vote.hold(PLAIN, LIMIT).await.unwrap().to_string(), expected);
}
