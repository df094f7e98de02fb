//! Tests the decisions about one node's copy of a DRBD resource, with recorded states of DRBD. Each
//! query of that state is a *reading*.
//!
//! A node is a *candidate* for the service only with evidence that it has every acknowledged write:
//!
//! - It holds its *copy lock* with a token that its partner has *confirmed*.
//! - It has the *mark*, DRBD's stored note that the peer is outdated.
//! - It is connected to a peer that has a disk.
//!
//! When DRBD loses its peer, it calls a *handler*. The handler lets DRBD go on alone only after
//! this node has taken the partner's copy lock away. A copy is *discarded* if an operator has given
//! it up. `events!(NAME)` is the output of `drbdsetup events2` that was recorded in that situation.

use super::{events, state};
use crate::{
    Action,
    copies::{CopyAction, CopyInput, CopyLock, Pair, PartnerView, Report, ServiceStanding},
    drbd::{Chore, DrbdAction, DrbdInput, Replica},
};
use cman_ipc::locks::ListedLock;
use cman_types::{Instant, NodeId};
use core::time::Duration;

/// The tokens with which this node and its partner hold their copy locks. The values are arbitrary.
const TOKEN: u64 = 7;
const PARTNER_TOKEN: u64 = 8;
/// The token of any later grant of a copy lock.
const LATER_TOKEN: u64 = 9;
/// Tells `Replica::warnings` that the service is active on this node.
const IS_ACTIVE: bool = true;

/// Why DRBD calls the handler.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Caller {
    /// A secondary is being promoted without its peer.
    Promotion,
    /// A primary has lost its peer, and has frozen its writes.
    Primary,
}

/// The answers to the first call of the handler.
const AGREE: Action = Action::Drbd(DrbdAction::Answer { call: 1, may_continue: true });
const REFUSE: Action = Action::Drbd(DrbdAction::Answer { call: 1, may_continue: false });

/// The copy on n2, whose partner is n1.
struct Fixture {
    replica: Replica,
    service: ServiceStanding,
    now: Instant,
}

fn node(id: u32) -> NodeId {
    NodeId::new(id).unwrap()
}

fn pair(discarded: Option<NodeId>) -> Pair {
    Pair {
        own: node(2),
        partner: node(1),
        partner_name: "n1".to_owned(),
        discarded,
        replication: Default::default(),
    }
}

fn requests(actions: &[Action], wanted: CopyLock) -> bool {
    actions.iter().any(
        |action| matches!(action, Action::Copy(CopyAction::Request(lock, _)) if *lock == wanted),
    )
}

fn confirms_partner(actions: &[Action]) -> bool {
    actions.iter().any(|action| {
        let Action::Copy(CopyAction::Publish(Some(terms))) = action else { return false };
        let node = node(2);
        let locks = [ListedLock { node, terms: terms.clone(), token: None, hindrance: None }];
        Report::all("db", &locks)[&node].confirms == Some(PARTNER_TOKEN)
    })
}

impl Fixture {
    /// An idle node with safe settings, whose first reading has had this output.
    fn showing(output: &str) -> Self {
        let mut replica = Replica::new("db", "r0");
        replica.locks.set_pair(&pair(None));
        let service =
            ServiceStanding { is_connected: true, is_assigned: true, ..ServiceStanding::default() };
        let mut fixture = Self { replica, service, now: Instant::ZERO };
        fixture.on(DrbdInput::Examined(Ok(Vec::new())));
        fixture.read(output);
        fixture
    }

    fn confirmed_standby() -> Self {
        let mut fixture = Self::showing(events!("connected-secondary"));
        fixture.on_copy(CopyInput::Granted(CopyLock::Own, TOKEN));
        fixture.on_copy(CopyInput::Table(PartnerView {
            confirms: Some(TOKEN),
            ..PartnerView::default()
        }));
        fixture
    }

    fn advance(&mut self) -> Vec<Action> {
        let actions = self.replica.advance(self.now, self.service).into_iter();
        actions.filter(|action| !matches!(action, Action::Log(_))).collect()
    }

    fn on(&mut self, input: DrbdInput) -> Vec<Action> {
        self.replica.handle(self.now, input, self.service);
        self.advance()
    }

    fn on_copy(&mut self, input: CopyInput) -> Vec<Action> {
        self.replica.on_copy_input(self.now, &input, self.service);
        self.advance()
    }

    fn begin_reading(&mut self) -> Vec<Action> {
        self.now += Duration::from_secs(1);
        self.advance()
    }

    fn finish_reading(&mut self, output: &str) -> Vec<Action> {
        self.on(DrbdInput::Read(Ok(Some(state(output)))))
    }

    fn read(&mut self, output: &str) -> Vec<Action> {
        self.begin_reading();
        self.finish_reading(output)
    }

    fn start(&mut self) {
        self.replica.on_start();
        self.service = ServiceStanding {
            holds_lock: true,
            has_started: true,
            is_active: true,
            ..self.service
        };
    }

    fn call_handler(&mut self, caller: Caller) -> Vec<Action> {
        self.on(DrbdInput::PeerLost { call: 1, is_primary: caller == Caller::Primary })
    }

    fn is_candidate(&self) -> bool {
        self.replica.obstacle().is_none()
    }
}

/// Each case is a state of DRBD, and the reason, if any, why the node is then no candidate (DR-06,
/// INV-COPY).
#[test]
fn without_a_confirmation_only_the_mark_or_a_peer_with_a_disk_makes_a_candidate() {
    let may_lack_writes = Some("its copy may lack writes that n1 has acknowledged");
    for (output, obstacle) in [
        (events!("mark-after-boot"), None),
        (events!("connected-secondary"), None),
        (events!("secondary-peer-lost"), may_lack_writes),
        (events!("consistent-after-boot"), may_lack_writes),
        (events!("outdated"), may_lack_writes),
        (events!("connected-peer-diskless-stale"), may_lack_writes),
        (events!("sync-target"), Some("its copy is being resynchronized")),
        (events!("diskless-primary"), Some("the disk of its copy has failed")),
    ] {
        assert_eq!(Fixture::showing(output).replica.obstacle().as_deref(), obstacle, "{output}");
    }
}

/// A partner that wants to write alone must first take the copy lock away. Until then this copy has
/// every write (DR-04, DR-05).
#[test]
fn a_confirmation_outlasts_the_partner_but_not_the_copy_lock() {
    let wanted = PartnerView { wanted_token: Some(TOKEN), ..PartnerView::default() };
    for end in [CopyInput::Ended(CopyLock::Own), CopyInput::Table(wanted)] {
        let mut fixture = Fixture::confirmed_standby();
        // The partner dies: its report disappears, and DRBD loses the connection.
        fixture.on_copy(CopyInput::Table(PartnerView::default()));
        fixture.read(events!("secondary-peer-lost"));
        assert!(fixture.is_candidate());

        // The lock is lost, or the partner asks for it. The next grant is not confirmed.
        assert!(fixture.on_copy(end).contains(&Action::Copy(CopyAction::Release(CopyLock::Own))));
        assert!(requests(&fixture.begin_reading(), CopyLock::Own));
        fixture.on_copy(CopyInput::Granted(CopyLock::Own, LATER_TOKEN));
        assert!(!fixture.is_candidate());
    }
}

/// DRBD calls a stale disk up to date again when it connects to a peer without a disk (DR-04).
#[test]
fn a_disk_that_was_outdated_does_not_get_its_confirmation_back() {
    let mut fixture = Fixture::confirmed_standby();
    assert!(
        fixture
            .read(events!("outdated"))
            .contains(&Action::Copy(CopyAction::Release(CopyLock::Own)))
    );
    fixture.read(events!("connected-peer-diskless-stale"));
    assert!(!fixture.is_candidate());
}

/// If the partner asks for the lock, this node has replaced it, so its writes must stay frozen
/// (DR-04).
#[test]
fn the_node_that_runs_the_service_keeps_its_copy_lock() {
    let mut fixture = Fixture::confirmed_standby();
    fixture.start();
    let wanted = PartnerView { wanted_token: Some(TOKEN), ..PartnerView::default() };
    assert!(
        !fixture
            .on_copy(CopyInput::Table(wanted))
            .contains(&Action::Copy(CopyAction::Release(CopyLock::Own)))
    );
}

/// Otherwise the token may have been granted after the connection was lost (DR-05).
#[test]
fn only_a_reading_that_began_after_the_token_was_seen_confirms_it() {
    let mut fixture = Fixture::showing(events!("connected-primary"));
    fixture.begin_reading();
    fixture.on_copy(CopyInput::Table(PartnerView {
        token: Some(PARTNER_TOKEN),
        ..PartnerView::default()
    }));
    // The first reading is too old, and the second one shows that the partner is not in sync.
    assert!(!confirms_partner(&fixture.finish_reading(events!("connected-primary"))));
    assert!(!confirms_partner(&fixture.read(events!("sync-source"))));
    assert!(confirms_partner(&fixture.read(events!("connected-primary"))));
}

/// Only then does the primary know which data is current (DR-05).
#[test]
fn a_diskless_primary_confirms_only_if_it_has_started_on_its_own_disk() {
    for has_run_on_own_disk in [false, true] {
        let mut fixture = Fixture::showing(events!("mark-after-boot"));
        fixture.start();
        if has_run_on_own_disk {
            fixture.read(events!("connected-primary"));
        }
        let view = PartnerView { token: Some(PARTNER_TOKEN), ..PartnerView::default() };
        fixture.on_copy(CopyInput::Table(view));
        let actions = fixture.read(events!("diskless-primary"));
        assert_eq!(confirms_partner(&actions), has_run_on_own_disk);
    }
}

/// A discarded copy keeps its copy lock, so an old report may still confirm its token (DR-05).
#[test]
fn the_confirmation_of_a_diskless_peer_counts_unless_this_copy_was_discarded() {
    for discarded in [None, Some(node(2))] {
        let mut fixture = Fixture::showing(events!("connected-peer-diskless-stale"));
        fixture.replica.locks.set_pair(&pair(discarded));
        fixture.on_copy(CopyInput::Granted(CopyLock::Own, TOKEN));
        fixture.on_copy(CopyInput::Table(PartnerView {
            confirms: Some(TOKEN),
            ..PartnerView::default()
        }));
        assert_eq!(fixture.is_candidate(), discarded.is_none());
    }
}

/// The mark says that this node wrote last, but the partner has written since (DR-06).
#[test]
fn a_mark_is_false_after_the_partner_has_run_alone_until_the_copies_meet() {
    let mut fixture = Fixture::showing(events!("mark-after-boot"));
    // The partner runs the service alone, and then disappears.
    let view = PartnerView { has_service: true, runs_alone: true, ..PartnerView::default() };
    fixture.on_copy(CopyInput::Table(view));
    fixture.on_copy(CopyInput::Table(PartnerView::default()));
    fixture.read(events!("mark-after-boot"));
    assert!(!fixture.is_candidate());

    // The copies meet, after which a new mark counts again.
    fixture.read(events!("connected-secondary"));
    fixture.read(events!("mark-after-boot"));
    assert!(fixture.is_candidate());
}

/// Only one node can have written last, so one of the marks is false (DR-06, DR-08).
#[test]
fn of_two_marks_only_the_one_that_the_operator_has_chosen_counts() {
    let mut fixture = Fixture::showing(events!("mark-after-boot"));
    fixture
        .on_copy(CopyInput::Table(PartnerView { has_mark: Some(true), ..PartnerView::default() }));
    assert!(!fixture.is_candidate());
    fixture.on_copy(CopyInput::Table(PartnerView::default()));
    assert!(!fixture.is_candidate(), "the partner's death proves nothing");

    // The operator discards the partner's copy.
    fixture.replica.locks.set_pair(&pair(Some(node(1))));
    assert!(fixture.is_candidate());
}

/// `read_before_start` is called when the lock of the service is granted. The copy may have fallen
/// behind since the last reading (DR-06).
#[test]
fn a_start_waits_for_a_reading_that_began_after_the_grant() {
    let mut fixture = Fixture::confirmed_standby();
    fixture.begin_reading();
    fixture.replica.read_before_start();
    // The reading that was in progress is too old, so a second one begins at once.
    assert!(
        fixture
            .finish_reading(events!("connected-secondary"))
            .contains(&Action::Drbd(DrbdAction::Read(None)))
    );
    assert!(fixture.replica.is_start_undecided());
    fixture.finish_reading(events!("connected-secondary"));
    assert!(!fixture.replica.is_start_undecided());
}

/// The node has neither a confirmation nor the mark (DR-06, DR-07).
#[test]
fn a_node_that_is_merely_connected_starts_late_and_only_with_its_peer() {
    let mut fixture = Fixture::showing(events!("connected-secondary"));
    fixture.replica.read_before_start();
    // DRBD may show a dead connection for a while, so the node waits for 15 readings.
    for _ in 0..15 {
        assert!(fixture.replica.is_start_undecided());
        fixture.read(events!("connected-secondary"));
    }
    assert!(!fixture.replica.is_start_undecided());
    fixture.start();

    // If the connection is lost before the promotion, the node may have missed writes. Once it is
    // primary, it may go on alone like any other.
    assert_eq!(fixture.call_handler(Caller::Promotion), [REFUSE]);
    assert!(requests(&fixture.call_handler(Caller::Primary), CopyLock::Partner));
}

/// That grant ends the partner's confirmation, so it cannot take over with a stale copy (DR-07).
#[test]
fn the_handler_agrees_only_after_the_copy_lock_of_the_partner_was_granted() {
    let mut fixture = Fixture::confirmed_standby();
    assert_eq!(fixture.call_handler(Caller::Primary), [REFUSE], "the service has not been started");

    fixture.start();
    let actions = fixture.call_handler(Caller::Promotion);
    assert!(requests(&actions, CopyLock::Partner) && !actions.contains(&AGREE));

    // The grant may be older than a second call, which therefore needs another one.
    fixture.on(DrbdInput::PeerLost { call: 2, is_primary: true });
    let actions = fixture.on_copy(CopyInput::Granted(CopyLock::Partner, LATER_TOKEN));
    assert_eq!(actions[..2], [Action::Copy(CopyAction::Release(CopyLock::Partner)), AGREE]);
    assert!(requests(&actions, CopyLock::Partner) && actions.len() == 3);
}

/// A primary whose writes stay frozen could not unmount its file system (DR-07).
#[test]
fn a_stop_ends_a_promotion_but_a_frozen_primary_still_gets_its_answer() {
    for caller in [Caller::Promotion, Caller::Primary] {
        let mut fixture = Fixture::confirmed_standby();
        fixture.start();
        fixture.call_handler(caller);

        // The stop of the service begins.
        fixture.service =
            ServiceStanding { holds_lock: false, is_active: false, ..fixture.service };
        assert_eq!(fixture.advance().contains(&REFUSE), caller == Caller::Promotion);
        let actions = fixture.on_copy(CopyInput::Granted(CopyLock::Partner, LATER_TOKEN));
        assert_eq!(actions.contains(&AGREE), caller == Caller::Primary);
    }
}

/// The partner may have gone on without this copy, so the node has to connect first (DR-08).
#[test]
fn the_mark_of_a_discarded_copy_does_not_count() {
    let mut fixture = Fixture::showing(events!("mark-after-boot"));
    fixture.replica.locks.set_pair(&pair(Some(node(2))));
    assert!(!fixture.is_candidate());
    fixture.read(events!("connected-secondary"));
    assert!(fixture.is_candidate());
}

/// The operator allows one start with a copy that may lack writes (DR-08).
#[test]
fn an_accepted_loss_needs_the_partner_discarded_and_counts_only_once() {
    let mut fixture = Fixture::showing(events!("outdated"));
    fixture.on_copy(CopyInput::AcceptLoss);
    assert!(!fixture.is_candidate());
    fixture.replica.locks.set_pair(&pair(Some(node(1))));
    assert!(fixture.is_candidate());

    fixture.start();
    assert!(fixture.replica.was_started_with_loss());
    assert!(!fixture.is_candidate());
}

/// While such a secondary is connected, its partner does not get the mark (DR-02).
#[test]
fn a_secondary_without_a_disk_is_disconnected_but_a_primary_is_not() {
    let disconnects = |output: &str| {
        Fixture::showing(output)
            .begin_reading()
            .contains(&Action::Drbd(DrbdAction::Read(Some(Chore::Disconnect))))
    };
    assert!(!disconnects(events!("diskless-primary")));
    assert!(disconnects(&events!("diskless-primary").replace("role:Primary", "role:Secondary")));
}

impl Fixture {
    /// Lets this many seconds pass, and returns those in which a reconnection was attempted. DRBD
    /// shows `after_attempt` in the reading that follows an attempt, and otherwise `usual`.
    fn attempts(&mut self, seconds: u32, usual: &str, after_attempt: &str) -> Vec<u32> {
        let is_attempt = |_: &u32| {
            let actions = self.begin_reading();
            if actions.contains(&Action::Drbd(DrbdAction::Read(Some(Chore::Examine)))) {
                self.on(DrbdInput::Examined(Ok(Vec::new())));
            }
            let is_attempt =
                actions.contains(&Action::Drbd(DrbdAction::Read(Some(Chore::Connect))));
            self.finish_reading(if is_attempt { after_attempt } else { usual });
            is_attempt
        };
        (1..=seconds).filter(is_attempt).collect()
    }

    /// The warnings after ten readings with this output.
    fn lasting_warnings(&mut self, output: &str) -> String {
        self.attempts(10, output, output);
        self.replica.warnings(IS_ACTIVE).collect()
    }
}

/// DRBD never reconnects by itself from the state `StandAlone` (DR-10).
#[test]
fn a_connection_is_restored_except_in_a_maintenance() {
    let alone = events!("outdated");
    let mut fixture = Fixture::showing(alone);
    // The first attempt and each further one follow a pause of 5 s.
    assert_eq!(fixture.attempts(16, alone, alone), [5, 10, 15]);

    fixture.service.is_in_maintenance = true;
    assert_eq!(fixture.attempts(60, alone, alone), [0_u32; 0]);

    fixture.service.is_in_maintenance = false;
    assert_eq!(fixture.attempts(2, alone, alone).len(), 1);

    // A secondary without a disk stays disconnected.
    let diskless = &alone.replace(" disk:Outdated", " disk:Diskless");
    assert_eq!(Fixture::showing(diskless).attempts(60, diskless, diskless), [0_u32; 0]);
}

/// After a split brain, DRBD tries to connect and gives up again (DR-10).
#[test]
fn attempts_that_drbd_refuses_become_rare() {
    let alone = events!("split-brain-n1");
    let trying = events!("secondary-peer-lost");
    let attempts = Fixture::showing(alone).attempts(3600, alone, trying);

    // The pause grows to two minutes, which gives about 30 attempts in an hour.
    assert!((30..40).contains(&attempts.len()), "{attempts:?}");
}

/// These states are normal for a moment, so one reading is not enough (DR-09).
#[test]
fn each_lasting_anomaly_causes_a_warning() {
    let healthy = events!("connected-primary");
    for (output, words) in [
        (events!("frozen").to_owned(), "handler is not asking cman"),
        (healthy.replace("suspended:no write", "suspended:user write"), "`drbdadm suspend-io`"),
        (healthy.replace("out-of-sync:0", "out-of-sync:4"), "the two copies differ"),
        (events!("sync-source").replace("SyncSource", "PausedSyncS"), "is paused"),
    ] {
        let mut fixture = Fixture::showing(&output);
        assert_eq!(fixture.replica.warnings(IS_ACTIVE).count(), 0, "after one reading");
        assert!(fixture.lasting_warnings(&output).contains(words), "{words}");
        assert_eq!(fixture.lasting_warnings(healthy), "");
    }
    assert_eq!(Fixture::showing(healthy).lasting_warnings(events!("sync-source")), "");
}

/// DRBD is meant to freeze the writes until the handler returns (DR-09).
#[test]
fn frozen_writes_cause_no_warning_while_the_handler_is_waiting_for_its_answer() {
    let mut fixture = Fixture::showing(events!("connected-primary"));
    fixture.service.has_started = true;
    fixture.on(DrbdInput::PeerLost { call: 1, is_primary: true });
    assert_eq!(fixture.lasting_warnings(events!("frozen")), "");
}
