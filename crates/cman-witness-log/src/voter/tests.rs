use super::*;
use crate::record::ids_of;
use cman_types::{ConfigId, Epoch};
use core::time::Duration;

const POLL: Duration = Duration::from_secs(1);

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

/// Node 1, and a store that answers at once.
struct Bench {
    voter: Voter,
    log: Vec<Vec<u8>>,
    now: Instant,
    requests: usize,
}

impl Bench {
    fn new() -> Self {
        let log = vec![Record::first(ids_of("1 2").unwrap()).encode("a", 1)];
        let voter = Voter::new(NodeId::new(1).unwrap(), "a".into(), false);
        Self { voter, log, now: Instant::ZERO, requests: 0 }
    }

    /// Starts a program at the level that has sole votes.
    fn restart(&mut self, is_sole: bool) {
        self.voter = Voter::new(NodeId::MIN, "a".into(), is_sole);
        self.voter.set_level(FeatureLevel::SOLE_VOTE);
    }

    /// Another node, or a late request, writes a record.
    fn append(&mut self, of: &Question) {
        let (stamp, members) = (Stamp::of(of), of.members.clone());
        let record = Record { stamp, hold: of.hold, earlier: POLL * 3, ..Record::first(members) };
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

    /// Lets half a period pass. Returns `v` for each vote, `w` for each withdrawal, and `s` when
    /// the vote is shared.
    fn run(&mut self, question: &Question) -> String {
        self.now += POLL / 2;
        self.voter.advance(self.now, question);
        let mut told = String::new();
        while let Some(output) = self.voter.poll_output() {
            match output {
                Output::Request(id, request) => {
                    let answer = self.answer(request);
                    self.voter.on_answer(self.now, id, answer);
                    self.voter.advance(self.now, question);
                }
                Output::Vote { .. } if told.ends_with('v') => {}
                Output::Vote { .. } => told.push('v'),
                Output::Share => told.push('s'),
                Output::Withdraw => told.push('w'),
            }
        }
        told
    }
}

/// W-03, W-05
#[test]
fn a_record_is_written_only_for_other_members_and_a_round_has_two_reads() {
    let mut bench = Bench::new();
    assert_eq!((&*bench.run(&question(5, "1 2")), bench.log.len()), ("v", 2));
    bench.requests = 0;
    assert_eq!((&*bench.run(&question(6, "1 2")), bench.log.len(), bench.requests), ("v", 2, 2));
    assert_eq!(bench.voter.due(), bench.now + POLL / 2);
    assert_eq!((&*bench.run(&question(7, "1")), bench.log.len()), ("v", 3));
}

/// W-03
#[test]
fn the_end_of_a_long_log_is_found_with_few_requests() {
    for length in [2, 3, 100, 1023, 1024, 5000] {
        let mut bench = Bench::new();
        (1..length).for_each(|_| bench.append(&question(5, "1 2")));
        assert_eq!(bench.run(&question(5, "1 2")), "v");
        assert_eq!(bench.voter.last().unwrap().0, length);
        assert!(bench.requests < 150, "{} requests for {length} records", bench.requests);
    }
}

/// W-05, W-08
#[test]
fn only_a_named_node_with_a_newer_question_writes() {
    let mut bench = Bench::new();
    bench.append(&question(9, "1 2"));
    assert_eq!(bench.run(&question(8, "1")), "", "it has missed a view");
    assert_eq!(bench.run(&Question { suffices: false, ..question(10, "1") }), "");
    bench.append(&question(11, "2"));
    assert_eq!(bench.run(&question(12, "1")), "");
    assert_eq!(bench.voter.standing(bench.now), Standing::Behind(ids_of("2").unwrap()));
    bench.voter.take();
    assert_eq!(bench.run(&question(12, "1")), "v");
    bench.append(&question(13, "2"));
    assert_eq!(bench.run(&question(12, "1")), "w", "its vote has moved");
    assert_eq!(bench.run(&question(14, "1")), "", "the declaration holds once");
    assert_eq!(bench.run(&Question { is_declared: true, ..question(15, "1") }), "v");
}

/// W-06
#[test]
fn a_vote_that_was_elsewhere_begins_again() {
    let mut bench = Bench::new();
    bench.run(&question(7, "1"));
    bench.append(&question(6, "1 2"));
    assert_eq!(bench.run(&question(7, "1")), "wv");
    // Another member is faster with the record for the next ballot.
    bench.append(&question(8, "1 2"));
    assert_eq!(bench.run(&question(7, "1")), "");
    assert_eq!(bench.run(&question(8, "1 2")), "v");
}

/// W-03
#[test]
fn a_log_that_has_lost_or_changed_its_last_record_gives_no_vote() {
    let (mut bench, asked) = (Bench::new(), question(5, "1 2"));
    bench.run(&asked);
    let last = bench.log.pop().unwrap();
    assert_eq!((&*bench.run(&asked), bench.voter.standing(bench.now)), ("w", Standing::Lost(2)));
    bench.append(&question(4, "1 2"));
    assert_eq!((&*bench.run(&asked), bench.log.len()), ("", 2));
    bench.log[1] = last;
    assert_eq!(bench.run(&asked), "v");
    bench.log.push(b"garbage".to_vec());
    assert_eq!((&*bench.run(&asked), bench.voter.standing(bench.now)), ("w", Standing::Lost(3)));
}

/// W-07
#[test]
fn shorter_times_wait_for_the_longer_ones() {
    let mut bench = Bench::new();
    bench.run(&Question { hold: POLL * 10, wait: POLL * 11, ..question(5, "1 2") });
    let silent = (0..30).take_while(|_| bench.run(&question(6, "1")).is_empty()).count();
    assert_eq!(silent, 13, "10 s, of which the node itself waits 3.5 s");
}

/// W-11
#[test]
fn a_vote_is_sole_from_level_3_on_until_it_is_shared() {
    let mut bench = Bench::new();
    assert_eq!((&*bench.run(&question(5, "1")), bench.voter.is_sole()), ("v", false));
    bench.voter.set_level(FeatureLevel::SOLE_VOTE);
    assert_eq!((&*bench.run(&question(5, "1")), bench.voter.is_sole()), ("v", true));
    assert_eq!((&*bench.run(&question(6, "1 2")), bench.voter.is_sole()), ("sv", false));
}

/// W-11
#[test]
fn a_new_program_keeps_a_sole_vote_unless_the_log_contradicts_it() {
    let (mut bench, alone) = (Bench::new(), question(5, "1"));
    bench.append(&question(4, "2"));
    bench.append(&alone);
    bench.restart(true);
    assert_eq!((&*bench.run(&alone), bench.voter.is_sole()), ("v", true));
    bench.append(&question(6, "2"));
    bench.restart(true);
    assert_eq!(bench.run(&alone), "w");
    bench.log.clear();
    bench.restart(true);
    assert_eq!(bench.run(&alone), "w");
}

/// W-08
#[test]
fn a_declaration_does_not_cover_a_node_that_has_returned() {
    let mut bench = Bench::new();
    bench.append(&question(4, "2"));
    bench.restart(false);
    bench.voter.take();
    assert_eq!(bench.run(&question(5, "1 2")), "");
    assert_eq!((&*bench.run(&question(6, "1")), bench.log.len()), ("", 2));
}

/// W-11
#[test]
fn a_sole_vote_ends_when_a_member_knows_a_newer_record() {
    let mut bench = Bench::new();
    bench.restart(false);
    bench.run(&question(5, "1"));
    bench.voter.on_record_of_member(2);
    assert_eq!((bench.voter.poll_output(), bench.voter.is_sole()), (None, true));
    bench.voter.on_record_of_member(3);
    assert_eq!((bench.voter.poll_output(), bench.voter.is_sole()), (Some(Output::Withdraw), false));
}

/// W-07, W-11, W-15
#[test]
fn the_vote_outlasts_a_maintenance_and_the_log_forgets_its_times() {
    let mut bench = Bench::new();
    bench.restart(false);
    bench.run(&question(5, "1"));
    assert_eq!(bench.run(&Question { hold: POLL * 20, ..question(6, "1") }), "v");
    for (runs, number, earlier) in [(40, 4, POLL * 20), (1, 5, POLL * 3), (100, 5, POLL * 3)] {
        assert!((0..runs).all(|_| bench.run(&question(7, "1")) == "v" && bench.voter.is_sole()));
        let (found, record) = bench.voter.last().unwrap();
        assert_eq!((found, record.earlier), (number, earlier));
    }
}

/// W-12
#[test]
fn a_closed_log_cannot_be_taken() {
    let (mut bench, alone) = (Bench::new(), question(5, "1"));
    bench.run(&alone);
    // As release 0.4.0 writes it.
    bench.log.push(b"cman witness closed\n".to_vec());
    assert_eq!(bench.run(&alone), "w");
    bench.restart(false);
    bench.voter.take();
    assert_eq!((&*bench.run(&alone), bench.voter.standing(bench.now)), ("", Standing::Closed));
}

/// DW-01
#[test]
fn a_request_that_was_dropped_does_not_slow_the_later_rounds() {
    let (mut bench, asked) = (Bench::new(), question(5, "1 2"));
    bench.voter.set_serial(true);
    bench.run(&asked);
    bench.now += POLL;
    bench.voter.advance(bench.now, &asked);
    while bench.voter.poll_output().is_some() {}
    assert_eq!(bench.voter.due(), bench.now + POLL * 2);
    bench.now += POLL * 2;
    assert_eq!(bench.run(&asked), "v");
    assert_eq!(bench.voter.due(), bench.now + POLL / 2);
}

/// W-17
#[test]
fn a_network_fault_delays_only_a_write_that_may_have_a_rival() {
    let (both, alone) = (question(5, "1 2"), question(6, "1"));
    let rounds_until_write = |faults, age, installed: &Question| {
        let mut bench = Bench::new();
        bench.voter.on_network(bench.now, faults);
        bench.now += age;
        bench.run(&both);
        bench.voter.set_installed_ring(Some(installed.ring));
        // The vote goes on in each of these rounds.
        (0..20).take_while(|_| bench.run(&alone) == "v" && bench.log.len() == 2).count()
    };
    let no_carrier = NetworkFaults { no_carrier: true, no_ping: false };
    assert_eq!(rounds_until_write(NetworkFaults::default(), POLL, &both), 0);
    assert_eq!(rounds_until_write(no_carrier, POLL, &both), 4);
    assert_eq!(rounds_until_write(NetworkFaults { no_ping: true, ..no_carrier }, POLL, &both), 7);
    assert_eq!(rounds_until_write(no_carrier, POLL * 10, &both), 0, "that was long ago");
    assert_eq!(rounds_until_write(no_carrier, POLL, &alone), 0, "the partner has left");
}

/// W-18
#[test]
fn a_consent_is_for_one_record_and_one_question() {
    let (mut bench, both) = (Bench::new(), question(5, "1 2"));
    let (partner, stamp) = (NodeId::new(2).unwrap(), Stamp::of(&both));
    bench.append(&question(4, "2"));
    assert_eq!((&*bench.run(&both), bench.voter.offer(bench.now)), ("", Some(2)));
    bench.voter.on_consent(partner, Consent { after: 1, stamp });
    bench.voter.on_consent(NodeId::new(3).unwrap(), Consent { after: 2, stamp });
    assert_eq!((&*bench.run(&both), bench.log.len()), ("", 2));
    bench.voter.on_consent(partner, Consent { after: 2, stamp });
    assert_eq!((&*bench.run(&question(6, "1")), bench.log.len()), ("", 2));
    let again = question(7, "1 2");
    bench.voter.on_consent(partner, Consent { after: 2, stamp: Stamp::of(&again) });
    assert_eq!((&*bench.run(&again), bench.log.len()), ("v", 3));
}

/// W-11, W-18
#[test]
fn a_record_whose_successor_was_permitted_gives_no_sole_vote() {
    let (mut bench, both, alone) = (Bench::new(), question(5, "1 2"), question(6, "1"));
    bench.restart(false);
    bench.run(&both);
    // A late write arrives, which only the partner can read.
    bench.append(&question(4, "1"));
    bench.voter.on_offer(3);
    assert_eq!(bench.voter.poll_output(), Some(Output::Share));
    assert_eq!(bench.voter.consent(), Some(Consent { after: 3, stamp: Stamp::of(&both) }));
    bench.run(&alone);
    assert_eq!(bench.log.len(), 4, "it has to use up the number that the partner may write");
}

/// W-22
#[test]
fn a_fencing_is_recorded_once_without_a_gap_in_the_vote_and_the_fenced_node_finds_it() {
    let mut bench = Bench::new();
    bench.restart(false);
    let alone = question(5, "1");
    bench.run(&alone);
    let length = bench.log.len();

    // What an earlier view has counted as fenced may have returned since.
    let fenced = FencedNodes { nodes: ids_of("2").unwrap(), epoch: Epoch(5), at: 1000 };
    bench.voter.set_fenced(Some(FencedNodes { epoch: Epoch(4), ..fenced.clone() }));
    assert_eq!((&*bench.run(&alone), bench.log.len()), ("v", length));

    bench.voter.set_fenced(Some(fenced.clone()));
    for _ in 0..50 {
        assert_eq!((&*bench.run(&alone), bench.log.len()), ("v", length + 1));
        assert!(bench.voter.is_sole() && bench.voter.own_fencing().is_none());
    }

    bench.voter = Voter::new(NodeId::new(2).unwrap(), "a".into(), false);
    bench.run(&question(3, "1 2"));
    assert_eq!(bench.voter.own_fencing(), Some(&fenced));
}
