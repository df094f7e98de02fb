use super::*;

const LIMIT: Duration = Duration::from_millis(5000);
const REQUESTER: ClientId = ClientId(99);
const PLAIN: LeaveRequest = LeaveRequest { anyway: false, remove: false, only_asks: false };
const ANYWAY: LeaveRequest = LeaveRequest { anyway: true, remove: true, only_asks: false };

fn at(ms: u64) -> Instant {
    Instant::ZERO + Duration::from_millis(ms)
}

fn client(id: u64) -> ClientId {
    ClientId(id)
}

/// Starts a vote. Returns the clients that it waits for.
fn start(
    vote: &mut ShutdownVote,
    now: Instant,
    requester: ClientId,
    request: LeaveRequest,
    limit: Duration,
) -> Result<Vec<ClientId>, VoteConflict> {
    vote.start(now, requester, request, limit)?;
    Ok(vote.vote.as_ref().unwrap().answers.keys().copied().collect())
}

/// Two voters, 1 `clvmd` and 2 `rgmanager`, and a vote that starts at 1000 ms.
fn open_vote(request: LeaveRequest) -> ShutdownVote {
    let mut vote = ShutdownVote::default();
    assert_eq!(vote.add_voter(client(1), "clvmd"), None);
    assert_eq!(vote.add_voter(client(2), "rgmanager"), None);
    assert_eq!(
        start(&mut vote, at(1000), REQUESTER, request, LIMIT),
        Ok(vec![client(1), client(2)])
    );
    vote
}

/// The outcome at this time, as text.
fn outcome(vote: &mut ShutdownVote, ms: u64) -> String {
    match vote.take_outcome(at(ms)) {
        None => "-".to_owned(),
        Some((requester, outcome)) => {
            assert_eq!(requester, REQUESTER);
            match outcome {
                VoteOutcome::Leave { request, objections } => {
                    format!("leave {} {objections}", request.remove).trim_end().to_owned()
                }
                VoteOutcome::Stay(objections) => format!("stay: {objections}"),
            }
        }
    }
}

#[test]
fn vote_without_voters_ends_at_once() {
    let mut vote = ShutdownVote::default();
    assert_eq!(start(&mut vote, at(0), REQUESTER, PLAIN, LIMIT), Ok(vec![]));
    assert_eq!(outcome(&mut vote, 0), "leave false");
    assert_eq!(vote.deadline(), None);
    assert_eq!(start(&mut vote, at(1), client(5), PLAIN, LIMIT), Err(VoteConflict::Leaving));
}

#[test]
fn all_clients_must_agree() {
    let mut vote = open_vote(PLAIN);
    assert_eq!((outcome(&mut vote, 1000), vote.deadline()), ("-".into(), Some(at(6000))));
    vote.record_answer(client(1), true);
    assert_eq!(outcome(&mut vote, 1500), "-");
    vote.record_answer(client(2), true);
    assert_eq!(outcome(&mut vote, 1500), "leave false");
    assert_eq!(outcome(&mut vote, 9000), "-", "once");
}

#[test]
fn objection_counts_after_all_have_answered() {
    let mut vote = open_vote(PLAIN);
    vote.record_answer(client(2), false);
    assert_eq!(outcome(&mut vote, 1500), "-", "it may be replaced until the other has spoken");
    vote.record_answer(client(1), true);
    assert_eq!(outcome(&mut vote, 1500), "stay: rgmanager objects");
    assert_eq!(
        start(&mut vote, at(1600), REQUESTER, PLAIN, LIMIT),
        Ok(vec![client(1), client(2)]),
        "anew"
    );
    assert_eq!(outcome(&mut vote, 1600), "-", "replies to the last vote do not count");
}

#[test]
fn last_answer_of_a_client_counts() {
    let mut vote = open_vote(PLAIN);
    vote.record_answer(client(1), false);
    vote.record_answer(client(1), true);
    vote.record_answer(client(2), true);
    assert_eq!(outcome(&mut vote, 1500), "leave false");
}

#[test]
fn missing_answer_is_an_objection_at_the_deadline() {
    let mut vote = open_vote(PLAIN);
    vote.record_answer(client(1), true);
    assert_eq!(outcome(&mut vote, 5999), "-");
    assert_eq!(outcome(&mut vote, 6000), "stay: rgmanager has not answered within 5000 ms");
    let mut vote = open_vote(PLAIN);
    vote.record_answer(client(1), false);
    assert_eq!(
        outcome(&mut vote, 6000),
        "stay: clvmd objects, and rgmanager has not answered within 5000 ms"
    );
}

#[test]
fn forced_request_waits_but_ignores_objections() {
    let mut vote = open_vote(ANYWAY);
    vote.record_answer(client(1), false);
    assert_eq!(outcome(&mut vote, 1500), "-");
    vote.record_answer(client(2), false);
    assert_eq!(outcome(&mut vote, 1500), "leave true clvmd and rgmanager object");
    let mut vote = open_vote(ANYWAY);
    assert_eq!(
        outcome(&mut vote, 6000),
        "leave true clvmd and rgmanager have not answered within 5000 ms"
    );
}

#[test]
fn answer_of_a_disconnected_client_is_discarded() {
    let mut vote = open_vote(PLAIN);
    vote.record_answer(client(1), true);
    vote.record_answer(client(2), false);
    vote.disconnected(client(2));
    assert_eq!(outcome(&mut vote, 1500), "leave false");
    let mut vote = open_vote(PLAIN);
    vote.disconnected(client(1));
    vote.disconnected(client(2));
    assert_eq!(outcome(&mut vote, 1500), "leave false");
}

#[test]
fn vote_is_cancelled_without_its_requester() {
    let mut vote = open_vote(PLAIN);
    vote.disconnected(REQUESTER);
    assert_eq!((outcome(&mut vote, 9000), vote.deadline()), ("-".into(), None));
    assert_eq!(start(&mut vote, at(9000), REQUESTER, PLAIN, LIMIT), Ok(vec![client(1), client(2)]));
}

#[test]
fn only_one_vote_is_open() {
    let mut vote = open_vote(PLAIN);
    assert_eq!(start(&mut vote, at(2000), client(7), ANYWAY, LIMIT), Err(VoteConflict::VoteOpen));
    vote.disconnected(client(7));
    vote.record_answer(client(1), true);
    vote.record_answer(client(2), true);
    assert_eq!(outcome(&mut vote, 2000), "leave false", "the second asker changed nothing");
}

#[test]
fn new_client_joins_an_open_vote() {
    let mut vote = open_vote(PLAIN);
    vote.record_answer(client(1), true);
    assert_eq!(vote.add_voter(client(3), "late"), Some(PLAIN));
    assert_eq!(vote.add_voter(client(3), "late"), None, "asked once");
    vote.record_answer(client(2), true);
    assert_eq!(outcome(&mut vote, 2000), "-");
    assert_eq!(vote.deadline(), Some(at(6000)), "no client gets more time");
    vote.record_answer(client(3), false);
    assert_eq!(outcome(&mut vote, 2000), "stay: late objects");
}

#[test]
fn removed_client_remains_in_an_open_vote() {
    let mut vote = open_vote(PLAIN);
    vote.remove_voter(client(2));
    vote.record_answer(client(1), true);
    assert_eq!(outcome(&mut vote, 1500), "-");
    vote.record_answer(client(2), false);
    assert_eq!(outcome(&mut vote, 1500), "stay: rgmanager objects");
    assert_eq!(
        start(&mut vote, at(1600), REQUESTER, PLAIN, LIMIT),
        Ok(vec![client(1)]),
        "not asked again"
    );
}

#[test]
fn answers_of_other_clients_are_ignored() {
    let mut vote = open_vote(PLAIN);
    vote.record_answer(client(8), false);
    vote.disconnected(client(8));
    vote.record_answer(client(1), true);
    vote.record_answer(client(2), true);
    assert_eq!(outcome(&mut vote, 1500), "leave false");
    let mut vote = ShutdownVote::default();
    vote.record_answer(client(1), false);
    assert_eq!(start(&mut vote, at(0), REQUESTER, PLAIN, LIMIT), Ok(vec![]));
}

#[test]
fn only_the_first_names_are_listed() {
    let mut vote = ShutdownVote::default();
    for id in 1..=9 {
        vote.add_voter(client(id), &format!("p{id}"));
    }
    assert!(start(&mut vote, at(0), REQUESTER, PLAIN, LIMIT).is_ok());
    assert_eq!(
        outcome(&mut vote, 5000),
        "stay: p1, p2, p3, p4, p5 and 4 more have not answered within 5000 ms"
    );
}
