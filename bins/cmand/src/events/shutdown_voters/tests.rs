use super::*;
use crate::events::test_support::{client, received};
use cman_ipc::Notice;

const LIMIT: Duration = Duration::from_secs(5);
const NOW: Instant = Instant::from_nanos(1_000_000_000);
const PLAIN: LeaveRequest = LeaveRequest { anyway: false, remove: true, only_asks: false };
const TRY: Message = Message::Notice(Notice::TryShutdown { anyway: false, remove: true });

fn clients() -> ShutdownVoters {
    ShutdownVoters::new(Subscribers::default())
}

fn request(
    clients: &ShutdownVoters,
    client: &ClientQueue,
) -> Result<oneshot::Receiver<Reply>, VoteConflict> {
    clients.start(NOW, (client.id(), client.program()), PLAIN, LIMIT)
}

#[tokio::test(flavor = "current_thread")]
async fn registered_clients_vote_and_the_requester_receives_the_result() {
    let (clients, requester, voter) = (clients(), client("cman_tool"), client("clvmd"));
    clients.set_voter(&voter, true);
    let answer = request(&clients, &requester).unwrap();
    assert!(clients.deadline().is_some());
    assert_eq!((received(&voter), received(&requester)), (vec![TRY], vec![]));
    assert!(clients.take_result(NOW).is_none());
    let late = client("rgmanager");
    clients.set_voter(&late, true);
    assert_eq!(received(&late), [TRY]);
    clients.record_answer(voter.id(), true);
    assert!(clients.take_result(NOW).is_none());
    clients.on_disconnect(late.id());
    let result = clients.take_result(NOW).unwrap();
    assert_eq!(result.requester, "cman_tool");
    assert!(matches!(result.outcome, VoteOutcome::Leave { request: PLAIN, .. }), "{result:?}");
    assert!(clients.deadline().is_none());
    clients.reply_to_requester(&Reply::Done);
    clients.reply_to_requester(&Reply::Is(false));
    assert_eq!(answer.await, Ok(Reply::Done));
}

#[tokio::test(flavor = "current_thread")]
async fn signal_starts_a_vote_like_a_client() {
    let (clients, voter) = (clients(), client("clvmd"));
    clients.set_voter(&voter, true);
    let answer = clients.start(NOW, (NO_CLIENT, "SIGTERM"), PLAIN, LIMIT).unwrap();
    assert_eq!(received(&voter), [TRY]);
    clients.record_answer(voter.id(), false);
    let result = clients.take_result(NOW).unwrap();
    assert_eq!(result.requester, "SIGTERM");
    assert!(matches!(result.outcome, VoteOutcome::Stay(_)), "{result:?}");
    clients.reply_to_requester(&Reply::Is(false));
    assert_eq!(answer.await, Ok(Reply::Is(false)));
    // A second signal overrules the clients. Nothing is left to vote on.
    let _asking = clients.start(NOW, (NO_CLIENT, "SIGTERM"), PLAIN, LIMIT).unwrap();
    assert_eq!(
        (clients.overrule(), clients.overrule(), clients.deadline().is_some()),
        (true, false, false)
    );
    let late = clients.start(NOW, (NO_CLIENT, "SIGTERM"), PLAIN, LIMIT);
    assert!(matches!(late, Err(VoteConflict::Leaving)));
}

#[tokio::test(flavor = "current_thread")]
async fn vote_is_cancelled_when_the_requester_disconnects() {
    let (clients, requester, voter) = (clients(), client("cman_tool"), client("clvmd"));
    clients.set_voter(&voter, true);
    drop(request(&clients, &requester).unwrap());
    clients.on_disconnect(requester.id());
    clients.record_answer(voter.id(), true);
    assert!(clients.take_result(NOW + LIMIT * 2).is_none());
    assert!(request(&clients, &client("other")).is_ok());
    let third = request(&clients, &voter);
    assert!(matches!(third, Err(VoteConflict::VoteOpen)));
    assert_eq!(received(&voter), [TRY, TRY], "once for each vote");
}

#[tokio::test(flavor = "current_thread")]
async fn unnamed_client_is_reported() {
    let (clients, requester, voter) = (clients(), client("cman_tool"), client(""));
    clients.set_voter(&voter, true);
    let _answer = request(&clients, &requester).unwrap();
    clients.record_answer(voter.id(), false);
    let VoteOutcome::Stay(objections) = clients.take_result(NOW).unwrap().outcome else {
        panic!("it leaves")
    };
    assert_eq!(objections.to_string(), "an unnamed program objects");
}
