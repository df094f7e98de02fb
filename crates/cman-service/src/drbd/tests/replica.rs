use super::{events, state};
use crate::{
    Action,
    drbd::{Chore, CopyLock, DrbdAction, DrbdInput, Pair, PartnerView, Replica, ServiceStanding},
};
use cman_types::{Instant, NodeId};
use core::time::Duration;

const TOKEN: u64 = 7;
const PARTNER_TOKEN: u64 = 8;

/// The copy on n2, whose partner is n1.
struct Bench {
    replica: Replica,
    service: ServiceStanding,
    now: Instant,
}

fn node(id: u32) -> NodeId {
    NodeId::new(id).unwrap()
}

fn pair(discarded: Option<NodeId>) -> Pair {
    Pair { own: node(2), partner: node(1), partner_name: "n1".to_owned(), discarded }
}

fn answer(may_continue: bool) -> DrbdAction {
    DrbdAction::Answer { call: 1, may_continue }
}

fn requests(actions: &[DrbdAction], wanted: CopyLock) -> bool {
    actions.iter().any(|action| matches!(action, DrbdAction::Request(lock, _) if *lock == wanted))
}

fn confirms_partner(actions: &[DrbdAction]) -> bool {
    let confirmation = format!("\"confirms\":{PARTNER_TOKEN}");
    actions.iter().any(|action| {
        matches!(action, DrbdAction::Publish(Some(terms)) if terms.note.contains(&confirmation))
    })
}

impl Bench {
    fn showing(output: &str) -> Self {
        let mut replica = Replica::new("db");
        replica.set_pair(&pair(None));
        let service = ServiceStanding {
            is_connected: true,
            is_assigned: true,
            holds_lock: false,
            has_started: false,
            is_active: false,
            is_in_maintenance: false,
        };
        let mut bench = Self { replica, service, now: Instant::ZERO };
        bench.on(DrbdInput::Examined(Ok(Vec::new())));
        bench.read(output);
        bench
    }

    fn confirmed_standby() -> Self {
        let mut bench = Self::showing(events!("connected-secondary"));
        bench.on(DrbdInput::Granted(CopyLock::Own, TOKEN));
        bench.on(DrbdInput::Table(PartnerView { confirms: Some(TOKEN), ..PartnerView::default() }));
        bench
    }

    fn advance(&mut self) -> Vec<DrbdAction> {
        let actions = self.replica.advance(self.now, self.service).into_iter();
        let of_drbd = |action| if let Action::Drbd(action) = action { Some(action) } else { None };
        actions.filter_map(of_drbd).collect()
    }

    fn on(&mut self, input: DrbdInput) -> Vec<DrbdAction> {
        self.replica.handle(self.now, input, self.service);
        self.advance()
    }

    fn begin_reading(&mut self) -> Vec<DrbdAction> {
        self.now += Duration::from_secs(1);
        self.advance()
    }

    fn finish_reading(&mut self, output: &str) -> Vec<DrbdAction> {
        self.on(DrbdInput::Read(Ok(Some(state(output)))))
    }

    fn read(&mut self, output: &str) -> Vec<DrbdAction> {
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

    fn call_handler(&mut self, is_primary: bool) -> Vec<DrbdAction> {
        self.on(DrbdInput::PeerLost { call: 1, is_primary })
    }

    fn is_candidate(&self) -> bool {
        self.replica.obstacle().is_none()
    }
}

/// DR-06, INV-COPY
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
        assert_eq!(Bench::showing(output).replica.obstacle().as_deref(), obstacle, "{output}");
    }
}

/// DR-04, DR-05
#[test]
fn a_confirmation_outlasts_the_partner_but_not_the_copy_lock() {
    let wanted = PartnerView { wanted_token: Some(TOKEN), ..PartnerView::default() };
    for end in [DrbdInput::Ended(CopyLock::Own), DrbdInput::Table(wanted)] {
        let mut bench = Bench::confirmed_standby();
        bench.on(DrbdInput::Table(PartnerView::default()));
        bench.read(events!("secondary-peer-lost"));
        assert!(bench.is_candidate());

        assert!(bench.on(end).contains(&DrbdAction::Release(CopyLock::Own)));
        assert!(requests(&bench.begin_reading(), CopyLock::Own));
        bench.on(DrbdInput::Granted(CopyLock::Own, TOKEN + 2));
        assert!(!bench.is_candidate());
    }
}

/// DR-04
#[test]
fn a_disk_that_was_outdated_does_not_get_its_confirmation_back() {
    let mut bench = Bench::confirmed_standby();
    assert!(bench.read(events!("outdated")).contains(&DrbdAction::Release(CopyLock::Own)));
    bench.read(events!("connected-peer-diskless-stale"));
    assert!(!bench.is_candidate());
}

/// DR-04
#[test]
fn the_node_that_runs_the_service_keeps_its_copy_lock() {
    let mut bench = Bench::confirmed_standby();
    bench.start();
    let wanted = PartnerView { wanted_token: Some(TOKEN), ..PartnerView::default() };
    assert!(!bench.on(DrbdInput::Table(wanted)).contains(&DrbdAction::Release(CopyLock::Own)));
}

/// DR-05
#[test]
fn only_a_reading_that_began_after_the_token_was_seen_confirms_it() {
    let mut bench = Bench::showing(events!("connected-primary"));
    bench.begin_reading();
    bench
        .on(DrbdInput::Table(PartnerView { token: Some(PARTNER_TOKEN), ..PartnerView::default() }));
    assert!(!confirms_partner(&bench.finish_reading(events!("connected-primary"))));
    assert!(!confirms_partner(&bench.read(events!("sync-source"))));
    assert!(confirms_partner(&bench.read(events!("connected-primary"))));
}

/// DR-05
#[test]
fn a_diskless_primary_confirms_only_if_it_has_started_on_its_own_disk() {
    for has_run_on_own_disk in [false, true] {
        let mut bench = Bench::showing(events!("mark-after-boot"));
        bench.start();
        if has_run_on_own_disk {
            bench.read(events!("connected-primary"));
        }
        let view = PartnerView { token: Some(PARTNER_TOKEN), ..PartnerView::default() };
        bench.on(DrbdInput::Table(view));
        let actions = bench.read(events!("diskless-primary"));
        assert_eq!(confirms_partner(&actions), has_run_on_own_disk);
    }
}

/// DR-05
#[test]
fn the_confirmation_of_a_diskless_peer_counts_unless_this_copy_was_discarded() {
    for discarded in [None, Some(node(2))] {
        let mut bench = Bench::showing(events!("connected-peer-diskless-stale"));
        bench.replica.set_pair(&pair(discarded));
        bench.on(DrbdInput::Granted(CopyLock::Own, TOKEN));
        bench.on(DrbdInput::Table(PartnerView { confirms: Some(TOKEN), ..PartnerView::default() }));
        assert_eq!(bench.is_candidate(), discarded.is_none());
    }
}

/// DR-06
#[test]
fn a_mark_is_false_after_the_partner_has_run_alone_until_the_copies_meet() {
    let mut bench = Bench::showing(events!("mark-after-boot"));
    let view = PartnerView { has_service: true, runs_alone: true, ..PartnerView::default() };
    bench.on(DrbdInput::Table(view));
    bench.on(DrbdInput::Table(PartnerView::default()));
    bench.read(events!("mark-after-boot"));
    assert!(!bench.is_candidate());

    bench.read(events!("connected-secondary"));
    bench.read(events!("mark-after-boot"));
    assert!(bench.is_candidate());
}

/// DR-06, DR-08
#[test]
fn of_two_marks_only_the_one_that_the_operator_has_chosen_counts() {
    let mut bench = Bench::showing(events!("mark-after-boot"));
    bench.on(DrbdInput::Table(PartnerView { has_mark: Some(true), ..PartnerView::default() }));
    assert!(!bench.is_candidate());
    bench.on(DrbdInput::Table(PartnerView::default()));
    assert!(!bench.is_candidate(), "the partner's death proves nothing");

    bench.replica.set_pair(&pair(Some(node(1))));
    assert!(bench.is_candidate());
}

/// DR-06
#[test]
fn a_start_waits_for_a_reading_that_began_after_the_grant() {
    let mut bench = Bench::confirmed_standby();
    bench.begin_reading();
    bench.replica.read_before_start();
    assert!(bench.finish_reading(events!("connected-secondary")).contains(&DrbdAction::Read(None)));
    assert!(bench.replica.is_start_undecided());
    bench.finish_reading(events!("connected-secondary"));
    assert!(!bench.replica.is_start_undecided());
}

/// DR-06, DR-07
#[test]
fn a_node_that_is_merely_connected_starts_late_and_only_with_its_peer() {
    let mut bench = Bench::showing(events!("connected-secondary"));
    bench.replica.read_before_start();
    for _ in 0..15 {
        assert!(bench.replica.is_start_undecided());
        bench.read(events!("connected-secondary"));
    }
    assert!(!bench.replica.is_start_undecided());
    bench.start();
    assert_eq!(bench.call_handler(false), [answer(false)]);
    assert!(requests(&bench.call_handler(true), CopyLock::Partner));
}

/// DR-07
#[test]
fn the_handler_agrees_only_after_the_copy_lock_of_the_partner_was_granted() {
    let mut bench = Bench::confirmed_standby();
    assert_eq!(bench.call_handler(true), [answer(false)], "the service has not been started");

    bench.start();
    let actions = bench.call_handler(false);
    assert!(requests(&actions, CopyLock::Partner) && !actions.contains(&answer(true)));
    // The grant may be older than a second call, which therefore needs another one.
    bench.on(DrbdInput::PeerLost { call: 2, is_primary: true });
    let actions = bench.on(DrbdInput::Granted(CopyLock::Partner, 9));
    assert_eq!(actions[..2], [DrbdAction::Release(CopyLock::Partner), answer(true)]);
    assert!(requests(&actions, CopyLock::Partner) && actions.len() == 3);
}

/// DR-07
#[test]
fn a_stop_ends_a_promotion_but_a_frozen_primary_still_gets_its_answer() {
    for is_primary in [false, true] {
        let mut bench = Bench::confirmed_standby();
        bench.start();
        bench.call_handler(is_primary);
        bench.service = ServiceStanding { holds_lock: false, is_active: false, ..bench.service };
        assert_eq!(bench.advance().contains(&answer(false)), !is_primary);
        let actions = bench.on(DrbdInput::Granted(CopyLock::Partner, 9));
        assert_eq!(actions.contains(&answer(true)), is_primary);
    }
}

/// DR-08
#[test]
fn the_mark_of_a_discarded_copy_does_not_count() {
    let mut bench = Bench::showing(events!("mark-after-boot"));
    bench.replica.set_pair(&pair(Some(node(2))));
    assert!(!bench.is_candidate());
    bench.read(events!("connected-secondary"));
    assert!(bench.is_candidate());
}

/// DR-08
#[test]
fn an_accepted_loss_needs_the_partner_discarded_and_counts_only_once() {
    let mut bench = Bench::showing(events!("outdated"));
    bench.on(DrbdInput::AcceptLoss);
    assert!(!bench.is_candidate());
    bench.replica.set_pair(&pair(Some(node(1))));
    assert!(bench.is_candidate());

    bench.start();
    assert!(bench.replica.was_started_with_loss());
    assert!(!bench.is_candidate());
}

/// DR-02
#[test]
fn a_secondary_without_a_disk_is_disconnected_but_a_primary_is_not() {
    let disconnects = |output: &str| {
        Bench::showing(output).begin_reading().contains(&DrbdAction::Read(Some(Chore::Disconnect)))
    };
    assert!(!disconnects(events!("diskless-primary")));
    assert!(disconnects(&events!("diskless-primary").replace("role:Primary", "role:Secondary")));
}

impl Bench {
    /// The seconds in which the keeper tries to connect. DRBD shows `after_attempt` for one reading
    /// each time, and otherwise `usual`.
    fn attempts(&mut self, seconds: u32, usual: &str, after_attempt: &str) -> Vec<u32> {
        let is_attempt = |_: &u32| {
            let actions = self.begin_reading();
            if actions.contains(&DrbdAction::Read(Some(Chore::Examine))) {
                self.on(DrbdInput::Examined(Ok(Vec::new())));
            }
            let is_attempt = actions.contains(&DrbdAction::Read(Some(Chore::Connect)));
            self.finish_reading(if is_attempt { after_attempt } else { usual });
            is_attempt
        };
        (1..=seconds).filter(is_attempt).collect()
    }

    /// The warnings after ten readings with this output.
    fn lasting_warnings(&mut self, output: &str) -> String {
        self.attempts(10, output, output);
        self.replica.warnings("r0", true).collect()
    }
}

/// DR-10
#[test]
fn a_connection_is_restored_except_in_a_maintenance() {
    let alone = events!("outdated");
    let mut bench = Bench::showing(alone);
    assert_eq!(bench.attempts(16, alone, alone), [5, 10, 15]);
    bench.service.is_in_maintenance = true;
    assert_eq!(bench.attempts(60, alone, alone), [0_u32; 0]);
    bench.service.is_in_maintenance = false;
    assert_eq!(bench.attempts(2, alone, alone).len(), 1);

    let diskless = &alone.replace(" disk:Outdated", " disk:Diskless");
    assert_eq!(Bench::showing(diskless).attempts(60, diskless, diskless), [0_u32; 0]);
}

/// DR-10
#[test]
fn attempts_that_drbd_refuses_become_rare() {
    let (alone, trying) = (events!("split-brain-n1"), events!("secondary-peer-lost"));
    let attempts = Bench::showing(alone).attempts(3600, alone, trying);
    assert!((30..40).contains(&attempts.len()), "{attempts:?}");
}

/// DR-09
#[test]
fn each_lasting_sign_of_trouble_is_a_warning() {
    let well = events!("connected-primary");
    for (output, words) in [
        (events!("frozen").to_owned(), "handler is not asking cman"),
        (well.replace("suspended:no write", "suspended:user write"), "`drbdadm suspend-io`"),
        (well.replace("out-of-sync:0", "out-of-sync:4"), "the two copies differ"),
        (events!("sync-source").replace("SyncSource", "PausedSyncS"), "is paused"),
    ] {
        let mut bench = Bench::showing(&output);
        assert_eq!(bench.replica.warnings("r0", true).count(), 0, "after one reading");
        assert!(bench.lasting_warnings(&output).contains(words), "{words}");
        assert_eq!(bench.lasting_warnings(well), "");
    }
    assert_eq!(Bench::showing(well).lasting_warnings(events!("sync-source")), "");

    // A freeze is normal while the handler is waiting for the keeper.
    let mut bench = Bench::showing(well);
    bench.service.has_started = true;
    bench.on(DrbdInput::PeerLost { call: 1, is_primary: true });
    assert_eq!(bench.lasting_warnings(events!("frozen")), "");
}
