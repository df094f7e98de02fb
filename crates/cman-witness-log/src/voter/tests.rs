//! Tests of one [`Voter`], that of node 1, against a store in memory.
//!
//! The witness is a log of numbered records, and its last record names the nodes that have the
//! witness's vote. A node asks for the vote with a *question*: `question(5, "1 2")` asks for it for
//! view 5, whose members are nodes 1 and 2. If the last record differs, the voter appends a new
//! one. Normally it may do so only if the last record names its node, and is from an older view.
//!
//! A vote is *sole* if the last record names only this node, which then keeps the vote even without
//! the store. A record's *hold* is how long its nodes may still act after the next one is created.

use self::ToNode::{Share, Vote, Withdraw};
use super::*;
use crate::record::ids_of;
use cman_types::{ConfigId, Epoch};
use core::time::Duration;

/// The poll period of the witness. The voter checks the log twice per period.
const POLL: Duration = Duration::from_secs(1);

// Whether the node still has a sole vote when a voter starts.
const SOLE_VOTE: bool = true;
const NO_SOLE_VOTE: bool = false;

fn question(epoch: u64, members: &str) -> Question {
    let ring = ViewName { epoch: Epoch(epoch), coordinator: NodeId::new(1).unwrap() };
    Question {
        ring,
        newest: ring,
        members: ids_of(members).unwrap(),
        suffices: true,
        is_declared: false,
        config: ConfigId::default(),
        poll: POLL,
        hold: POLL * 3,
        wait: POLL * 7 / 2,
    }
}

/// What the voter tells its node. See [`Output`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum ToNode {
    Vote,
    Share,
    Withdraw,
}

/// A voter, and a store that answers at once.
struct Bench {
    voter: Voter,
    /// Record n is at index n - 1.
    log: Vec<Vec<u8>>,
    /// The time before which the last vote does not count.
    clear_at: Instant,
    now: Instant,
    requests: usize,
}

impl Bench {
    /// The log starts with record 1, which allows both nodes to write record 2.
    fn new() -> Self {
        let log = vec![Record::first(ids_of("1 2").unwrap()).encode("a", 1)];
        let voter = Voter::new(NodeId::new(1).unwrap(), "a".into(), NO_SOLE_VOTE);
        Self { voter, log, clear_at: Instant::ZERO, now: Instant::ZERO, requests: 0 }
    }

    /// Replaces the voter with a new one.
    fn restart(&mut self) {
        self.voter = Voter::new(NodeId::MIN, "a".into(), NO_SOLE_VOTE);
    }

    /// Like [`Self::restart`], but the node still has a sole vote from the previous voter.
    fn restart_with_sole_vote(&mut self) {
        self.voter = Voter::new(NodeId::MIN, "a".into(), SOLE_VOTE);
    }

    /// Appends a record for this question behind the voter's back, as another node or a delayed
    /// request would.
    fn append(&mut self, question: &Question) {
        let record = Record {
            stamp: Stamp::of(question),
            hold: question.hold,
            earlier: POLL * 3,
            ..Record::first(question.members.clone())
        };
        self.log.push(record.encode("a", self.log.len() as u64 + 1));
    }

    fn answer(&mut self, request: Request) -> Answer {
        self.requests += 1;
        match request {
            Request::Read(number) => {
                let found = self.log.get(usize::try_from(number).unwrap() - 1);
                found.cloned().map_or(Answer::Absent, Answer::Found)
            }
            Request::Create(number, bytes) if number == self.log.len() as u64 + 1 => {
                self.log.push(bytes);
                Answer::Created
            }
            Request::Create(..) => Answer::Failed,
        }
    }

    /// Lets half a poll period pass, which is one round, and answers all requests. Returns what the
    /// voter has told its node, with consecutive votes merged into one.
    fn run(&mut self, question: &Question) -> Vec<ToNode> {
        self.now += POLL / 2;
        self.voter.advance(self.now, question);

        let mut told = Vec::new();
        while let Some(output) = self.voter.poll_output() {
            match output {
                Output::Request(id, request) => {
                    let answer = self.answer(request);
                    self.voter.on_answer(self.now, id, answer);
                    self.voter.advance(self.now, question);
                }
                Output::Vote { clear_at, .. } => {
                    self.clear_at = clear_at;
                    if told.last() != Some(&Vote) {
                        told.push(Vote);
                    }
                }
                Output::Share => told.push(Share),
                Output::Withdraw => told.push(Withdraw),
            }
        }
        told
    }
}

/// A round reads the next record, and then the last one again (W-03, W-05).
#[test]
fn a_record_is_written_only_when_the_members_change_and_a_round_has_two_reads() {
    let mut bench = Bench::new();
    assert_eq!(bench.run(&question(5, "1 2")), [Share, Vote]);
    assert_eq!(bench.log.len(), 2);

    // A new view with the same members needs no record.
    bench.requests = 0;
    assert_eq!(bench.run(&question(6, "1 2")), [Vote]);
    assert_eq!(bench.log.len(), 2);
    assert_eq!(bench.requests, 2);
    assert_eq!(bench.voter.due(), bench.now + POLL / 2);

    // A view with other members does.
    assert_eq!(bench.run(&question(7, "1")), [Vote]);
    assert_eq!(bench.log.len(), 3);
}

/// A new voter doubles and halves its step, instead of reading every record (W-03).
#[test]
fn the_end_of_a_long_log_is_found_with_few_requests() {
    for length in [2, 3, 100, 1023, 1024, 5000] {
        let mut bench = Bench::new();
        for _ in 1..length {
            bench.append(&question(5, "1 2"));
        }

        assert_eq!(bench.run(&question(5, "1 2")), [Vote]);
        assert_eq!(bench.voter.last().unwrap().0, length);
        assert!(bench.requests < 150, "{} requests for {length} records", bench.requests);
    }
}

/// The one exception is a *declaration*, by which an operator states that the absent nodes
/// are off (W-05, W-08).
#[test]
fn only_a_named_node_with_a_newer_question_writes() {
    let mut bench = Bench::new();

    // The last record names this node, but the view is too old, or has too few votes.
    bench.append(&question(9, "1 2"));
    assert_eq!(bench.run(&question(8, "1")), [], "it has missed a view");
    assert_eq!(bench.run(&Question { suffices: false, ..question(10, "1") }), []);

    // The last record leaves this node out.
    bench.append(&question(11, "2"));
    assert_eq!(bench.run(&question(12, "1")), []);
    assert_eq!(bench.voter.standing(bench.now), Standing::Behind(ids_of("2").unwrap()));

    // A declaration permits one write, and no second one after node 2 has taken the vote back.
    bench.voter.take();
    assert_eq!(bench.run(&question(12, "1")), [Vote]);
    bench.append(&question(13, "2"));
    assert_eq!(bench.run(&question(12, "1")), [Withdraw], "its vote has moved");
    assert_eq!(bench.run(&question(14, "1")), [], "the declaration holds once");

    // A declaration may also come with the question.
    assert_eq!(bench.run(&Question { is_declared: true, ..question(15, "1") }), [Vote]);
}

/// A vote that other nodes had in between must count as new, so that the node waits for their
/// leases (W-06).
#[test]
fn a_vote_that_other_nodes_had_in_between_is_withdrawn_and_cast_anew() {
    let mut bench = Bench::new();
    bench.run(&question(7, "1 3"));

    // A delayed write from view 6 takes effect after the record for view 7.
    bench.append(&question(6, "1 2 3"));
    assert_eq!(bench.run(&question(7, "1 3")), [Share, Withdraw, Vote]);

    // Node 3 has already written the record for view 8, which this node has not reached yet. That
    // record names all nodes, so nothing is withdrawn.
    bench.append(&question(8, "1 2 3"));
    assert_eq!(bench.run(&question(7, "1 3")), []);
    assert_eq!(bench.run(&question(8, "1 2 3")), [Vote]);
}

/// The store may have been emptied or restored, so the voter neither votes nor writes (W-03).
#[test]
fn a_log_that_has_lost_or_changed_its_last_record_gives_no_vote() {
    let mut bench = Bench::new();
    let both = question(5, "1 2");
    bench.run(&both);

    // Record 2 disappears, comes back with other content, and finally is restored.
    let last = bench.log.pop().unwrap();
    assert_eq!(bench.run(&both), [Withdraw]);
    assert_eq!(bench.voter.standing(bench.now), Standing::Lost(2));
    bench.append(&question(4, "1 2"));
    assert_eq!(bench.run(&both), []);
    assert_eq!(bench.log.len(), 2);
    bench.log[1] = last;
    assert_eq!(bench.run(&both), [Vote]);

    // A damaged record 3 ends the vote too.
    bench.log.push(b"garbage".to_vec());
    assert_eq!(bench.run(&both), [Withdraw]);
    assert_eq!(bench.voter.standing(bench.now), Standing::Lost(3));
}

/// Node 2 may still act on the previous record for its hold of 10 s. The voter reports the end of
/// that time with each vote, for as long as the node's own wait does not cover it (W-07).
#[test]
fn a_new_vote_waits_for_the_longer_hold_of_the_previous_record() {
    let mut bench = Bench::new();
    bench.run(&Question { hold: POLL * 10, wait: POLL * 11, ..question(5, "1 2") });

    assert_eq!(bench.run(&question(6, "1")), [Vote]);
    let end_of_hold = bench.now + POLL * 10;

    // The node itself waits 3.5 s. The remaining 6.5 s are 13 rounds of half a second.
    for _ in 0..13 {
        assert_eq!(bench.clear_at, end_of_hold);
        assert_eq!(bench.run(&question(6, "1")), [Vote]);
    }
    assert_eq!(bench.clear_at, Instant::ZERO);
}

/// Before the voter writes a record that names a second node, it has its node give up the sole vote
/// (W-11).
#[test]
fn a_vote_is_sole_until_it_is_shared() {
    let mut bench = Bench::new();
    assert_eq!(bench.run(&question(5, "1")), [Vote]);
    assert!(bench.voter.is_sole());

    assert_eq!(bench.run(&question(6, "1 2")), [Share, Vote]);
    assert!(!bench.voter.is_sole());
}

/// A sole vote survives a restart of the voter's program (W-11).
#[test]
fn a_new_program_keeps_a_sole_vote_unless_the_log_contradicts_it() {
    let mut bench = Bench::new();
    let alone = question(5, "1");
    bench.append(&question(4, "2"));
    bench.append(&alone);
    bench.restart_with_sole_vote();
    assert_eq!(bench.run(&alone), [Vote]);
    assert!(bench.voter.is_sole());

    // It ends if the last record names another node, or if the log is gone.
    bench.append(&question(6, "2"));
    bench.restart_with_sole_vote();
    assert_eq!(bench.run(&alone), [Withdraw]);
    bench.log.clear();
    bench.restart_with_sole_vote();
    assert_eq!(bench.run(&alone), [Withdraw]);
}

/// The last record names only node 2, and `take` declares that node 2 is off. Node 2 then joins, so
/// the declaration must not be used against it, even after it has left again (W-08).
#[test]
fn a_declaration_does_not_cover_a_node_that_has_returned() {
    let mut bench = Bench::new();
    bench.append(&question(4, "2"));
    bench.restart();
    bench.voter.take();

    assert_eq!(bench.run(&question(5, "1 2")), []);
    assert_eq!(bench.run(&question(6, "1")), []);
    assert_eq!(bench.log.len(), 2);
}

/// A node with a sole vote may be unable to read the log, so it also believes other members (W-11).
#[test]
fn a_sole_vote_ends_when_a_member_knows_a_newer_record() {
    let mut bench = Bench::new();
    bench.restart();
    bench.run(&question(5, "1"));

    // Record 2 is the one that this voter has written.
    bench.voter.on_record_of_member(2);
    assert_eq!(bench.voter.poll_output(), None);
    assert!(bench.voter.is_sole());

    bench.voter.on_record_of_member(3);
    assert_eq!(bench.voter.poll_output(), Some(Output::Withdraw));
    assert!(!bench.voter.is_sole());
}

/// A maintenance lengthens the hold for a while. The vote is never interrupted (W-07, W-11, W-15).
#[test]
fn the_vote_outlasts_a_maintenance_and_the_log_forgets_its_times() {
    let mut bench = Bench::new();
    bench.restart();
    bench.run(&question(5, "1"));

    // The maintenance begins, and record 3 gets a hold of 20 s.
    assert_eq!(bench.run(&Question { hold: POLL * 20, ..question(6, "1") }), [Vote]);

    let mut last_record_after = |rounds| {
        for _ in 0..rounds {
            assert_eq!(bench.run(&question(7, "1")), [Vote]);
            assert!(bench.voter.is_sole());
        }
        let (number, record) = bench.voter.last().unwrap();
        (number, record.earlier)
    };
    // The maintenance ends. Record 4 has the normal hold, but `earlier` says that nodes may still
    // act on its predecessor for 20 s.
    // 40 rounds take those 20 s.
    assert_eq!(last_record_after(40), (4, POLL * 20));
    // When that time is over, the voter repeats the record once with the normal time, so that a
    // restarted node need not wait for 20 s.
    assert_eq!(last_record_after(1), (5, POLL * 3));
    assert_eq!(last_record_after(100), (5, POLL * 3));
}

/// Removing a witness closes its log. Not even an operator can then take the vote (W-12).
#[test]
fn a_closed_log_cannot_be_taken() {
    let mut bench = Bench::new();
    let alone = question(5, "1");
    bench.run(&alone);

    // These are the bytes with which release 0.4.0 closes a log.
    bench.log.push(b"cman witness closed\n".to_vec());
    assert_eq!(bench.run(&alone), [Withdraw]);

    bench.restart();
    bench.voter.take();
    assert_eq!(bench.run(&alone), []);
    assert_eq!(bench.voter.standing(bench.now), Standing::Closed);
}

/// A disk is a *serial* store: a round waits for the previous one, for up to two periods (DW-01).
#[test]
fn a_request_that_was_dropped_does_not_slow_the_later_rounds() {
    let mut bench = Bench::new();
    let both = question(5, "1 2");
    bench.voter.set_serial(true);
    bench.run(&both);

    // The requests of this round are never answered.
    bench.now += POLL;
    bench.voter.advance(bench.now, &both);
    while bench.voter.poll_output().is_some() {}
    assert_eq!(bench.voter.due(), bench.now + POLL * 2);

    // After the next round has succeeded, the normal pace resumes.
    bench.now += POLL * 2;
    assert_eq!(bench.run(&both), [Vote]);
    assert_eq!(bench.voter.due(), bench.now + POLL / 2);
}

/// When a pair splits, a node with a network fault writes later, so that its partner wins (W-17).
#[test]
fn a_network_fault_delays_only_a_write_that_may_have_a_rival() {
    let both = question(5, "1 2");
    let alone = question(6, "1");

    let rounds_until_write = |faults, fault_age, installed: &Question| {
        let mut bench = Bench::new();
        bench.voter.on_network(bench.now, faults);
        bench.now += fault_age;
        bench.run(&both);
        bench.voter.set_installed_ring(Some(installed.ring));
        // The voter keeps renewing the old vote while it delays the write.
        (0..20).take_while(|_| bench.run(&alone) == [Vote] && bench.log.len() == 2).count()
    };

    // Each fault delays the write by half of the question's `wait`: 1.75 s, or 3.5 rounds.
    let no_carrier = NetworkFaults { no_carrier: true, no_ping: false };
    // The further arguments are the age of the fault, and the view that the node has installed.
    assert_eq!(rounds_until_write(NetworkFaults::default(), POLL, &both), 0);
    assert_eq!(rounds_until_write(no_carrier, POLL, &both), 4);
    assert_eq!(rounds_until_write(NetworkFaults { no_ping: true, ..no_carrier }, POLL, &both), 7);
    assert_eq!(rounds_until_write(no_carrier, POLL * 10, &both), 0, "that was long ago");
    assert_eq!(rounds_until_write(no_carrier, POLL, &alone), 0, "the partner has left");
}

/// The last record names only node 2, which has lost the store. Node 1 may write on its behalf if
/// node 2 *consents* to exactly that write (W-18).
#[test]
fn a_consent_is_for_one_record_and_one_question() {
    let mut bench = Bench::new();
    let both = question(5, "1 2");
    let partner = NodeId::new(2).unwrap();
    let stamp = Stamp::of(&both);

    bench.append(&question(4, "2"));
    assert_eq!(bench.run(&both), []);
    assert_eq!(bench.voter.offer(bench.now), Some(2));

    // One consent is for the wrong record, and the other one is from a node that is not named.
    bench.voter.on_consent(partner, Consent { after: 1, stamp });
    bench.voter.on_consent(NodeId::new(3).unwrap(), Consent { after: 2, stamp });
    assert_eq!(bench.run(&both), []);
    assert_eq!(bench.log.len(), 2);

    // This consent is valid for view 5, but the node now asks for view 6.
    bench.voter.on_consent(partner, Consent { after: 2, stamp });
    assert_eq!(bench.run(&question(6, "1")), []);
    assert_eq!(bench.log.len(), 2);

    let again = question(7, "1 2");
    bench.voter.on_consent(partner, Consent { after: 2, stamp: Stamp::of(&again) });
    assert_eq!(bench.run(&again), [Share, Vote]);
    assert_eq!(bench.log.len(), 3);
}

/// A node that has allowed its partner to write the next record can no longer be sure that the log
/// stays unchanged (W-11, W-18).
#[test]
fn a_record_whose_successor_was_permitted_gives_no_sole_vote() {
    let mut bench = Bench::new();
    let both = question(5, "1 2");
    let alone = question(6, "1");
    bench.restart();
    bench.run(&both);

    // A delayed write creates record 3, which names only node 1. Node 2 reads it first, and offers
    // to write record 4. Node 1 consents.
    bench.append(&question(4, "1"));
    bench.voter.on_offer(3);
    assert_eq!(bench.voter.poll_output(), Some(Output::Share));
    assert_eq!(bench.voter.consent(), Some(Consent { after: 3, stamp: Stamp::of(&both) }));

    // So record 3 gives no sole vote. The voter writes record 4 itself in order to get one.
    bench.run(&alone);
    assert_eq!(bench.log.len(), 4, "it has to use up the number that the partner may write");
}

/// A fenced node may only have been paused, and can then learn of its fencing from the log (W-22).
#[test]
fn a_fencing_is_recorded_once_without_a_gap_in_the_vote_and_the_fenced_node_finds_it() {
    let mut bench = Bench::new();
    bench.restart();
    let alone = question(5, "1");
    bench.run(&alone);
    let length = bench.log.len();

    // A list from an earlier view is ignored, because those nodes may have returned since.
    let fenced = FencedNodes { nodes: ids_of("2").unwrap(), epoch: Epoch(5), at: 1000 };
    bench.voter.set_fenced(Some(FencedNodes { epoch: Epoch(4), ..fenced.clone() }));
    assert_eq!(bench.run(&alone), [Vote]);
    assert_eq!(bench.log.len(), length);

    bench.voter.set_fenced(Some(fenced.clone()));
    for _ in 0..50 {
        assert_eq!(bench.run(&alone), [Vote]);
        assert_eq!(bench.log.len(), length + 1);
        assert!(bench.voter.is_sole() && bench.voter.own_fencing().is_none());
    }

    // Node 2 resumes in its old view, and reads the log.
    bench.voter = Voter::new(NodeId::new(2).unwrap(), "a".into(), NO_SOLE_VOTE);
    bench.run(&question(3, "1 2"));
    assert_eq!(bench.voter.own_fencing(), Some(&fenced));
}
