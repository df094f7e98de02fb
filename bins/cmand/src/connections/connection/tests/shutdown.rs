//! Tests of requests to shut the daemon down. Clients that have asked for notifications vote on
//! such a request. One objection stops it, unless the request says to shut down `anyway`.

use super::*;
use cman_ipc::Notice;

/// Values of `anyway`.
const FORCED: bool = true;
const UNFORCED: bool = false;
/// Values of `agree`.
const AGREES: bool = true;
const OBJECTS: bool = false;

fn shutdown(anyway: bool) -> Request {
    Request::Classic(ClassicRequest::Shutdown { anyway, remove: false })
}

/// Opens a vote. Returns its requester, and the only voter.
async fn open_vote(harness: &Harness, anyway: bool) -> (Client, Client) {
    let mut voter = harness.welcome(Access::Admin).await;
    let notify = Request::Classic(ClassicRequest::Notify { on: true });
    assert_eq!(voter.request(notify).await, Reply::Done);
    let mut requester = harness.welcome(Access::Admin).await;
    requester.send(&Message::Request(shutdown(anyway))).await;
    let question = Notice::TryShutdown { anyway, remove: false };
    assert_eq!(voter.receive().await, Some(Message::Notice(question)));
    (requester, voter)
}

async fn answer(voter: &mut Client, agree: bool) {
    voter.send(&Message::Request(Request::Classic(ClassicRequest::ShutdownReply { agree }))).await;
}

async fn wait_for_end_of_vote(harness: &Harness) {
    let ended = async {
        while harness.context.events.shutdown.deadline().is_some() {
            sleep(Duration::from_millis(1)).await;
        }
    };
    timeout(Duration::from_secs(4), ended).await.expect("the vote ends before its deadline");
}

#[tokio::test(flavor = "current_thread")]
async fn objection_is_the_reply() {
    let harness = Harness::new();
    let (mut requester, mut voter) = open_vote(&harness, UNFORCED).await;
    // Only one vote can be open at a time.
    assert_eq!(code(&voter.request(shutdown(FORCED)).await), ErrorCode::Already);

    answer(&mut voter, OBJECTS).await;
    let Some(Message::Reply(Reply::Error(error))) = requester.receive().await else { panic!() };
    // The voter's program is called "test".
    assert_eq!(error.text, "this node stays in the cluster: test objects");
    // `decide_to_leave` returns false if the node is leaving already.
    assert!(harness.context.events.shutdown.decide_to_leave(), "the node had not decided to leave");
}

#[tokio::test(flavor = "current_thread")]
async fn successful_or_forced_request_is_answered_when_the_daemon_ends() {
    for (anyway, agree) in [(UNFORCED, AGREES), (FORCED, OBJECTS)] {
        let harness = Harness::new();
        let (mut requester, mut voter) = open_vote(&harness, anyway).await;
        answer(&mut voter, agree).await;
        wait_for_end_of_vote(&harness).await;
        // The node has decided to leave, so a further request is refused.
        assert_eq!(code(&voter.request(shutdown(FORCED)).await), ErrorCode::Already);

        // The daemon ends, with a reply that the test can recognize.
        harness.context.events.shutdown.set_last_reply(Reply::Is(true));
        harness.stopping.send_replace(true);
        assert_eq!(requester.receive().await, Some(Message::Reply(Reply::Is(true))));
    }
}

#[tokio::test(flavor = "current_thread")]
async fn vote_is_cancelled_when_the_requester_disconnects() {
    let harness = Harness::new();
    let (requester, _voter) = open_vote(&harness, FORCED).await;
    drop(requester);
    wait_for_end_of_vote(&harness).await;
    // `decide_to_leave` returns false if the node is leaving already.
    assert!(harness.context.events.shutdown.decide_to_leave(), "the node had not decided to leave");
}
