//! Tests the decisions about one node's copy of a PostgreSQL database, and about its settings. The
//! simulator runs both copies together.
//!
//! A standby is *confirmed* when its partner has seen it catch up. A node *seizes* the copy lock of
//! its partner to end such a confirmation, and then stores the state `Alone`, which is called the
//! *mark*. A *source* is a primary with the mark, from which the other copy may be repaired.

use super::{
    Follower, PostgresqlInput, Reading, Record, RecordState, Replica, Replication, Role, Task,
    settings,
};
use crate::{
    Action,
    copies::{CopyAction, CopyInput, CopyLock, Pair, PartnerView, ServiceStanding},
};
use cman_ipc::copies::CopyState;
use cman_types::{Instant, NodeId};
use core::time::Duration;

const GENERATION: u64 = 5;
const TOKEN: u64 = 7;
const PARTNER_TOKEN: u64 = 8;
/// The token of any later grant of either copy lock.
const LATER_TOKEN: u64 = 9;

/// The copy on n2, whose partner is n1.
struct Fixture {
    replica: Replica,
    service: ServiceStanding,
    now: Instant,
    /// What the keeper would read now.
    server: Reading,
    /// The tasks other than readings, and the lock requests, since the last [`Self::run`].
    tasks: Vec<Task>,
    requests: Vec<CopyLock>,
}

impl Fixture {
    fn new(record: Option<Record>) -> Self {
        let [partner, own] = [1, 2].map(|id| NodeId::new(id).unwrap());
        let replication = Replication { generation: GENERATION, ..Replication::default() };
        let mut replica = Replica::new("db");
        let partner_name = "n1".to_owned();
        replica.locks.set_pair(&Pair { own, partner, partner_name, discarded: None, replication });

        let tolerance = Duration::from_secs(5);
        let service = ServiceStanding {
            is_connected: true,
            is_assigned: true,
            tolerance,
            ..Default::default()
        };
        let server =
            Reading { record, role: Role::Standby, position: Some(100), ..Reading::default() };
        let now = Instant::ZERO + Duration::from_secs(1);
        Self { replica, service, now, server, tasks: Vec::new(), requests: Vec::new() }
    }

    fn standby(state: RecordState) -> Self {
        Self::new(Some(Record { generation: GENERATION, state }))
    }

    /// A standby whose partner has confirmed it.
    fn confirmed() -> Self {
        let mut fixture = Self::standby(RecordState::Paired);
        fixture.run(1);
        fixture.tell(&CopyInput::Granted(CopyLock::Own, TOKEN));
        fixture.see(PartnerView { token: Some(PARTNER_TOKEN), confirms: Some(TOKEN), ..view() });
        fixture.run(1);
        fixture
    }

    fn tell(&mut self, input: &CopyInput) {
        self.replica.on_copy_input(self.now, input);
    }

    fn see(&mut self, view: PartnerView) {
        self.tell(&CopyInput::Table(view));
    }

    fn start_service(&mut self) {
        self.service.holds_lock = true;
        self.service.is_active = true;
    }

    /// Lets this many seconds pass, in which each task succeeds at once.
    fn run(&mut self, seconds: u32) {
        self.tasks.clear();
        self.requests.clear();
        for _ in 0..seconds * 10 {
            self.now += Duration::from_millis(100);
            for action in self.replica.advance(self.now, self.service) {
                match action {
                    Action::Postgresql(task) => self.perform(task),
                    Action::Copy(CopyAction::Request(lock, _)) => self.requests.push(lock),
                    _ => {}
                }
            }
        }
    }

    fn perform(&mut self, task: Task) {
        let record = |state| Some(Record { generation: GENERATION, state });
        match task {
            Task::Adopt | Task::GoAlone => self.server.record = record(RecordState::Alone),
            Task::BeginPairing => self.server.record = record(RecordState::Pairing),
            Task::FinishPairing | Task::Copy => self.server.record = record(RecordState::Paired),
            Task::Promote => self.server.role = Role::Primary,
            Task::Start => self.server.role = Role::Standby,
            Task::Stop { .. } => self.server.role = Role::Down,
            Task::Read | Task::EndQueries | Task::Rewind | Task::DeleteReplaced => {}
        }
        if matches!(task, Task::Promote | Task::BeginPairing) {
            self.server.has_checkpointed = false;
        }
        if task != Task::Read {
            self.tasks.push(task);
        }
        let done = PostgresqlInput::Done { outcome: Ok(()), reading: Ok(self.server.clone()) };
        self.replica.handle(self.now, done);
    }

    fn copy_state(&self) -> CopyState {
        self.replica.report(self.service).unwrap().copy.state
    }
}

fn view() -> PartnerView {
    PartnerView { generation: GENERATION, ..PartnerView::default() }
}

/// PG-04, PG-10
#[test]
fn a_standby_is_a_candidate_only_while_it_holds_a_confirmed_lock() {
    let mut fixture = Fixture::confirmed();
    assert_eq!(fixture.replica.obstacle(), None);
    assert_eq!(fixture.copy_state(), CopyState::Current);

    fixture.tell(&CopyInput::Ended(CopyLock::Own));
    fixture.tell(&CopyInput::Granted(CopyLock::Own, LATER_TOKEN));
    fixture.run(5);

    let obstacle = fixture.replica.obstacle().unwrap();
    assert_eq!(obstacle, "its copy may lack commits that n1 has acknowledged");
    assert_eq!(fixture.copy_state(), CopyState::OutOfDate);
}

/// PG-05
#[test]
fn a_promotion_follows_the_seizure_and_the_mark() {
    let mut fixture = Fixture::confirmed();

    fixture.start_service();
    fixture.run(5);
    assert_eq!((&fixture.requests[..], &fixture.tasks[..]), (&[CopyLock::Partner][..], &[][..]));

    fixture.tell(&CopyInput::Granted(CopyLock::Partner, LATER_TOKEN));
    fixture.run(1);
    assert_eq!(fixture.tasks, [Task::GoAlone, Task::Promote]);
}

/// PG-05
#[test]
fn a_seizure_is_worthless_after_the_loss_of_the_own_lock() {
    let mut fixture = Fixture::confirmed();
    fixture.start_service();
    fixture.run(1);

    fixture.tell(&CopyInput::Ended(CopyLock::Own));
    fixture.tell(&CopyInput::Granted(CopyLock::Partner, LATER_TOKEN));
    fixture.run(5);

    assert_eq!(fixture.tasks, []);
}

/// PG-04
#[test]
fn pairing_ends_only_after_the_checkpoints_and_all_earlier_commits() {
    let mut fixture = Fixture::standby(RecordState::Alone);
    fixture.start_service();
    fixture.see(PartnerView { token: Some(PARTNER_TOKEN), ..view() });
    fixture.run(1);
    fixture.server.has_checkpointed = true;
    fixture.server.follower = Some(Follower { flushed: 100, replayed: 100 });

    fixture.run(3);
    assert_eq!(fixture.tasks, [Task::BeginPairing]);

    // These commits did not wait, because the checkpointer had not seen the new setting.
    fixture.server.position = Some(200);
    fixture.server.has_checkpointed = true;
    fixture.run(2);
    assert_eq!(fixture.tasks, []);

    fixture.server.follower = Some(Follower { flushed: 200, replayed: 100 });
    fixture.run(2);
    assert_eq!(fixture.tasks, [Task::FinishPairing]);
}

/// PG-07
#[test]
fn a_copy_is_rewound_and_then_replaced_but_only_from_a_source() {
    let mut fixture = Fixture::standby(RecordState::Paired);
    fixture.run(60);
    assert_eq!(fixture.tasks, []);

    fixture.see(PartnerView { is_source: true, ..view() });
    fixture.run(60);
    assert_eq!(fixture.tasks, [Task::Rewind, Task::Copy]);
}

/// PG-08
#[test]
fn a_copy_of_an_earlier_generation_is_stopped_until_an_operator_chooses_it() {
    let state = RecordState::Alone;
    let mut fixture = Fixture::new(Some(Record { generation: GENERATION - 1, state }));
    fixture.run(5);
    assert_eq!(fixture.tasks, [Task::Stop { is_orderly: true }]);
    assert_eq!(fixture.replica.obstacle().unwrap(), "its copy was given up");

    fixture.tell(&CopyInput::AcceptLoss);
    fixture.run(1);
    assert_eq!(fixture.tasks[..2], [Task::Adopt, Task::Start]);
    assert_eq!(fixture.replica.obstacle(), None);
}

/// One of the two was restored from a snapshot (PG-04).
#[test]
fn neither_of_two_marks_counts() {
    let mut fixture = Fixture::standby(RecordState::Alone);
    fixture.see(PartnerView { has_mark: Some(true), is_source: true, ..view() });
    fixture.run(60);

    // The partner disappears, which does not show that its mark was the false one.
    fixture.see(PartnerView::default());
    fixture.run(1);

    assert_eq!(fixture.replica.obstacle().unwrap(), "both it and n1 claim to have written last");
}

/// PG-01
#[test]
fn only_versions_with_the_fix_for_synchronous_starts_are_accepted() {
    let check =
        |version| settings::check_version(&format!("postgres (PostgreSQL) {version} (Debian)"));
    for version in ["15.13", "16.9", "17.5", "17.12", "18.0"] {
        assert_eq!(check(version), Ok(()));
    }
    for version in ["14.20", "15.12", "16.8", "17.4", "18beta1"] {
        assert!(check(version).is_err(), "{version}");
    }
}

/// PG-01
#[test]
fn a_setting_that_could_lose_a_commit_is_named() {
    let check = |name: &str, value: &str| {
        settings::unsafe_setting(&[(name.to_owned(), value.to_owned())].into())
    };
    assert_eq!(check("synchronous_commit", "remote_apply"), None);
    assert_eq!(check("fsync", "True"), None);

    let expected = "PostgreSQL has `synchronous_commit = remote_write`; set it to `on`";
    assert_eq!(check("synchronous_commit", "remote_write").unwrap(), expected);
}

/// PG-02, PG-09
#[test]
fn removing_the_access_rules_restores_the_file_byte_for_byte() {
    let original = b"# J\xf6rg\r\nlocal all all peer";
    let addresses = ["10.77.0.1", "fd77::2"].map(|address| address.parse().unwrap());

    let changed = settings::with_access_rules(original, &addresses);

    let text = String::from_utf8_lossy(&changed);
    assert!(text.contains("\nhostssl replication,postgres cman_replication 10.77.0.1/32 "));
    assert_eq!(settings::with_access_rules(&changed, &addresses), changed);
    assert_eq!(settings::with_access_rules(&changed, &[]), original);
}

/// PG-08
#[test]
fn a_copy_that_is_newer_than_the_configuration_is_kept_and_disputes_the_mark_of_its_partner() {
    let state = RecordState::Paired;
    let mut fixture = Fixture::new(Some(Record { generation: GENERATION + 1, state }));
    fixture.see(PartnerView { has_mark: Some(true), is_source: true, ..view() });

    fixture.run(60);

    assert_eq!(fixture.tasks, [Task::Stop { is_orderly: true }]);
    assert!(fixture.replica.report(fixture.service).unwrap().has_mark);
}

/// PG-10
#[test]
fn a_standby_is_not_catching_up_while_the_keeper_of_its_partner_is_gone() {
    let mut fixture = Fixture::standby(RecordState::Paired);
    fixture.server.is_streaming = true;
    fixture.run(10);
    assert_eq!(fixture.copy_state(), CopyState::OutOfDate);

    fixture.see(view());
    assert_eq!(fixture.copy_state(), CopyState::Resynchronizing);
}

/// PG-05
#[test]
fn a_standby_with_a_gap_in_its_wal_is_not_promoted() {
    let mut fixture = Fixture::confirmed();
    fixture.server.position = Some(32 << 20);
    fixture.server.replayed = Some((32 << 20) - 40);
    fixture.run(1);

    // A slow replay only delays the promotion.
    fixture.start_service();
    fixture.run(60);
    assert_eq!(fixture.requests, []);
    assert!(fixture.tasks.contains(&Task::EndQueries) && fixture.replica.is_current());

    fixture.server.awaits_wal = true;
    fixture.run(6);
    assert_eq!(fixture.replica.obstacle().unwrap(), "a part of its WAL is missing or damaged");

    // After a restart, it gets the missing part from its partner.
    fixture.service.is_active = false;
    fixture.run(1);
    assert_eq!(fixture.tasks[0], Task::Stop { is_orderly: true });
}

/// PG-05
#[test]
fn a_standby_whose_wal_ends_within_a_long_record_is_promoted() {
    let mut fixture = Fixture::confirmed();
    fixture.server.position = Some(32 << 20);
    fixture.server.replayed = Some(16 << 20);
    fixture.server.ends_in_partial_record = true;
    fixture.server.awaits_wal = true;
    fixture.run(10);

    fixture.start_service();
    fixture.run(1);
    assert_eq!(fixture.requests, [CopyLock::Partner]);
}
