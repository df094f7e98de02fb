//! Three nodes go through typical faults, and the operator counts the messages.

use super::{
    planned::PlannedWork,
    requests::{self, Notice},
    schedule::{Change, Report, Schedule},
};
use cman_config::AlertConfig;
use cman_ipc::{
    diagnosis::MaintenanceStatus,
    locks::ListedLock,
    outages::{OutageKind, ServiceOutage, Sight},
    problems::{Problem, ProblemCode, ProblemCode::*},
};
use cman_types::{Instant, NodeId, NodeSet, lock_message::LockMessage};
use core::time::Duration;

const HOUR: u64 = 3600;

fn id(node: u32) -> NodeId {
    NodeId::new(node).unwrap()
}

fn on(node: u32, code: ProblemCode) -> Problem {
    Problem::new(code, "").on(id(node))
}

fn of_db(node: u32, code: ProblemCode) -> Problem {
    on(node, code).of_service("db")
}

fn request(node: u32, notice: &Notice) -> ListedLock {
    let terms = LockMessage::Alert(notice.clone()).encode().unwrap();
    ListedLock { node: id(node), terms, token: None, hindrance: None }
}

struct Message {
    second: u64,
    sender: u32,
    report: Report,
}

struct Cluster {
    second: u64,
    schedules: [Schedule; 3],
    outages: Vec<ServiceOutage>,
    locks: Vec<ListedLock>,
    work: PlannedWork,
    without_quorum: Vec<u32>,
    /// The nodes on which the command fails.
    broken: Vec<u32>,
    inbox: Vec<Message>,
}

impl Cluster {
    fn new() -> Self {
        let (delay, repeat) = (AlertConfig::DELAY_DEFAULT, AlertConfig::REPEAT_DEFAULT);
        let config = AlertConfig { command: String::new(), delay, repeat };
        Self {
            second: 0,
            schedules: [(); 3].map(|()| Schedule::new(&config)),
            locks: (1..=3).map(|node| request(node, &Notice::Offer)).collect(),
            outages: Vec::new(),
            work: PlannedWork::default(),
            without_quorum: Vec::new(),
            broken: Vec::new(),
            inbox: Vec::new(),
        }
    }

    fn now(&self) -> Instant {
        Instant::ZERO + Duration::from_secs(self.second)
    }

    fn withdraw(&mut self, node: u32) {
        self.locks.retain(|lock| lock.node != id(node));
    }

    fn offer(&mut self, node: u32) {
        self.locks.push(request(node, &Notice::Offer));
    }

    fn fail_over(&mut self, service: &str) {
        self.outages.push(ServiceOutage {
            service: service.to_owned(),
            number: self.second,
            kind: OutageKind::Failure,
            since: 0,
            until: Some(1),
            node: Some(id(1)),
            node_name: "n1".to_owned(),
            next_node: Some(id(2)),
            cause: String::new(),
            sight: Sight::Direct,
            is_reported: false,
        });
    }

    /// Lets time pass, in which the nodes with quorum see these problems.
    fn pass(&mut self, seconds: u64, problems: &[Problem]) {
        for _ in 0..seconds / 2 {
            let now = self.now();
            for (node, schedule) in (1..).zip(&mut self.schedules) {
                let is_quorate = !self.without_quorum.contains(&node);
                if requests::is_standby(id(node), is_quorate, &self.locks) {
                    schedule.stand_by(now);
                    continue;
                }
                let alone = [on(node, NoQuorum)];
                schedule.on_verdict(now, if is_quorate { problems } else { &alone }, &self.work);
                schedule.on_outages(if is_quorate { &self.outages } else { &[] });
                if let Some(report) = schedule.poll(now).filter(|_| !self.broken.contains(&node)) {
                    schedule.on_sent(now);
                    self.outages.retain(|outage| !report.outages.contains(outage));
                    self.inbox.push(Message { second: self.second, sender: node, report });
                }
            }
            self.second += 2;
        }
    }

    /// Empties the inbox. Returns the sender and the content of each message.
    fn read(&mut self) -> Vec<String> {
        let summary = |Message { sender, report, .. }| {
            let entries = report.problems.iter();
            let mut parts: Vec<_> = entries
                .map(|entry| format!("{:?} {:?}", entry.change, entry.problem.code))
                .collect();
            if !report.outages.is_empty() {
                parts.push(format!("{} moved", report.outages.len()));
            }
            format!("n{sender}: {}", parts.join(", "))
        };
        self.inbox.drain(..).map(summary).collect()
    }
}

/// AL-02, AL-03, AL-04
#[test]
fn a_power_cut_with_ten_services_is_one_message_even_if_it_hits_the_sender() {
    for (victim, sender) in [(3, 1), (1, 2)] {
        let mut cluster = Cluster::new();
        let services: Vec<_> = (0..10).map(|number| format!("s{number}")).collect();
        let down = services.iter().map(|name| Problem::new(ServiceDown, "").of_service(name));
        let takeover: Vec<_> =
            down.chain([NodeAbsent, FencingOpen].map(|code| on(victim, code))).collect();
        cluster.withdraw(victim);
        cluster.pass(12, &takeover);
        services.iter().for_each(|service| cluster.fail_over(service));
        cluster.pass(HOUR, &[on(victim, NodeAbsent)]);
        assert!(cluster.inbox[0].second <= 30);
        assert_eq!(cluster.read(), [format!("n{sender}: New NodeAbsent, 10 moved")]);
        cluster.offer(victim);
        cluster.pass(HOUR, &[]);
        assert_eq!(cluster.read(), [format!("n{sender}: Resolved NodeAbsent")]);
    }
}

/// AL-01, AL-03
#[test]
fn a_hidden_fault_is_reported_once_and_so_is_its_end() {
    for code in [GuardMissing, WitnessUnreachable, FencerFailing, ServiceObstacle] {
        let mut cluster = Cluster::new();
        for minute in 0..60 {
            cluster.pass(60, &[Problem::new(code, format!("for {minute} min")).on(id(3))]);
        }
        cluster.pass(48 * HOUR, &[]);
        assert_eq!(cluster.read(), [format!("n1: New {code:?}"), format!("n1: Resolved {code:?}")]);
    }
}

/// AL-03
#[test]
fn an_outage_is_resolved_only_when_the_service_has_started() {
    let mut cluster = Cluster::new();
    cluster.pass(120, &[of_db(2, ServiceDown)]);
    assert_eq!(cluster.read(), ["n1: New ServiceDown"]);
    cluster.pass(120, &[of_db(2, ServiceChanging)]);
    assert_eq!(cluster.read(), ["n1: New ServiceChanging, Open ServiceDown"]);
    cluster.pass(HOUR, &[]);
    assert_eq!(cluster.read(), ["n1: Resolved ServiceDown, Resolved ServiceChanging"]);
}

/// AL-03
#[test]
fn no_problem_of_a_service_is_resolved_while_the_service_is_down() {
    let mut cluster = Cluster::new();
    cluster.pass(120, &[of_db(1, ServiceDown), of_db(2, ServiceObstacle)]);
    assert_eq!(cluster.read(), ["n1: New ServiceDown, New ServiceObstacle"]);

    // n2 tries again, and the service even works for a moment.
    cluster.pass(600, &[of_db(2, ServiceDown)]);
    cluster.pass(4, &[]);
    cluster.pass(600, &[of_db(2, ServiceDown)]);
    assert_eq!(cluster.read(), [""; 0]);

    cluster.pass(HOUR, &[]);
    assert_eq!(cluster.read(), ["n1: Resolved ServiceDown, Resolved ServiceObstacle"]);
}

/// AL-05
#[test]
fn a_rolling_restart_and_its_moves_are_not_reported() {
    let mut cluster = Cluster::new();
    cluster.work.changing_services.push("db".to_owned());
    for node in 1..=3 {
        for _ in 0..3 {
            cluster.pass(2, &[of_db(node, ServiceDown)]);
            cluster.pass(40, &[of_db(node, ServiceChanging)]);
        }
        cluster.work.stopped_nodes = [id(node)].into_iter().collect();
        cluster.withdraw(node);
        cluster.pass(600, &[on(node, NodeAbsent), of_db(2, NoStandby)]);
        cluster.work.stopped_nodes = NodeSet::new();
        cluster.offer(node);
        cluster.pass(4, &[on(node, GuardMissing), of_db(2, NoStandby)]);
    }
    cluster.pass(HOUR, &[]);
    assert_eq!(cluster.read(), [""; 0]);
}

/// AL-05
#[test]
fn planned_work_hides_neither_a_forgotten_node_nor_an_outage() {
    let mut cluster = Cluster::new();
    cluster.work.stopped_nodes = [id(3)].into_iter().collect();
    cluster.work.changing_services.push("db".to_owned());
    let problems = [on(3, NodeAbsent), of_db(3, ServiceDown)];
    cluster.pass(60, &problems);
    assert_eq!(cluster.read(), ["n1: New ServiceDown"]);
    cluster.pass(900, &problems);
    assert_eq!(cluster.read(), ["n1: New NodeAbsent, Open ServiceDown"]);
}

/// AL-05
#[test]
fn a_maintenance_is_reported_only_when_it_is_overdue() {
    let mut cluster = Cluster::new();
    let (outage_ms, services) = (Some(60_000), vec!["db".to_owned()]);
    cluster.work.maintenance =
        Some(MaintenanceStatus { outage_ms, services, ..Default::default() });
    let expected = [Maintenance, SlowTimes, LinkDown, NodeLate, ServiceUnhealthy];
    cluster.pass(HOUR, &expected.map(|code| of_db(2, code)));
    cluster.pass(60, &[on(1, MaintenanceOverdue)]);
    assert_eq!(cluster.read(), ["n1: New MaintenanceOverdue"]);
}

/// AL-03
#[test]
fn a_failover_is_reported_although_no_problem_remains() {
    let mut cluster = Cluster::new();
    cluster.fail_over("db");
    cluster.pass(HOUR, &[]);
    assert_eq!(cluster.read(), ["n1: 1 moved"]);
}

/// AL-01
#[test]
fn a_service_that_fails_on_each_node_in_turn_has_one_outage() {
    let mut cluster = Cluster::new();
    for node in (1..=3).cycle().take(30) {
        cluster.pass(20, &[of_db(node, ServiceDown)]);
    }
    assert_eq!(cluster.read(), ["n1: New ServiceDown"]);
}

/// AL-03, AL-04
#[test]
fn an_hour_of_flapping_causes_at_most_ten_messages_at_any_pace() {
    let times = [2, 10, 32, 44, 90, 240];
    for (down, up) in times.into_iter().flat_map(|down| times.map(|up| (down, up))) {
        let mut cluster = Cluster::new();
        while cluster.second < HOUR {
            cluster.pass(down, &[on(2, LinkDown)]);
            cluster.pass(up, &[]);
        }
        cluster.pass(2 * HOUR, &[]);
        assert!((1..=10).contains(&cluster.inbox.len()), "{down} s down, {up} s up");
        let last = cluster.inbox.last().unwrap().report.problems[0].change;
        assert!([Change::Resolved, Change::Passed].contains(&last));
    }
}

/// AL-04
#[test]
fn repetitions_do_not_delay_news() {
    let mut cluster = Cluster::new();
    while cluster.second < HOUR + 600 {
        cluster.fail_over("web");
        cluster.pass(60, &[]);
    }
    assert!(cluster.read().len() <= 10);
    cluster.pass(42, &[on(2, GuardMissing)]);
    assert_eq!(cluster.read().len(), 1);
    cluster.pass(42, &[on(2, GuardMissing), of_db(2, ServiceDown)]);
    assert_eq!(cluster.read(), ["n1: New ServiceDown, Open GuardMissing"]);
}

/// AL-06
#[test]
fn an_open_problem_is_repeated_every_day() {
    let mut cluster = Cluster::new();
    cluster.pass(50 * HOUR, &[on(3, LinkDown)]);
    assert_eq!(cluster.read(), ["n1: New LinkDown", "n1: Open LinkDown", "n1: Open LinkDown"]);
}

/// AL-07, AL-08
#[test]
fn another_node_delivers_what_the_sender_could_not() {
    let text = cman_config::template("alpha", &[(1, "n1"), (2, "n2"), (3, "n3")], None);
    let config = cman_config::parse("", text.as_bytes()).unwrap().config;
    let mut cluster = Cluster::new();
    cluster.broken.push(1);
    cluster.pass(42, &[on(3, GuardMissing)]);
    cluster.withdraw(1);
    cluster.locks.push(request(1, &Notice::Failing("no route".to_owned())));
    let alarm = requests::alarms(&config, &cluster.locks).remove(0);
    assert!(alarm.text.starts_with("n1 cannot send alerts: no route"), "{alarm:?}");
    cluster.pass(HOUR, &[on(3, GuardMissing), alarm]);
    assert_eq!(cluster.read(), ["n2: New AlertFailing, New GuardMissing"]);
}

/// AL-07
#[test]
fn what_could_not_be_sent_stays_due() {
    let mut cluster = Cluster::new();
    cluster.broken.push(1);
    cluster.fail_over("db");
    cluster.pass(60, &[on(3, NodeAbsent)]);
    cluster.pass(2 * HOUR, &[]);
    cluster.broken.clear();
    cluster.pass(60, &[]);
    assert_eq!(cluster.read(), ["n1: Passed NodeAbsent, 1 moved"]);
}

/// AL-02
#[test]
fn both_sides_report_a_node_that_is_cut_off() {
    let mut cluster = Cluster::new();
    cluster.without_quorum.push(3);
    cluster.pass(HOUR, &[on(3, NodeAbsent)]);
    assert_eq!(cluster.read(), ["n1: New NodeAbsent", "n3: New NoQuorum"]);
}

/// AL-02
#[test]
fn each_node_reports_that_all_have_lost_quorum() {
    let mut cluster = Cluster::new();
    cluster.pass(60, &[on(3, GuardMissing)]);
    cluster.read();
    cluster.without_quorum = vec![1, 2, 3];
    cluster.pass(HOUR, &[]);
    let expected = ["n1: New NoQuorum, Open GuardMissing", "n2: New NoQuorum", "n3: New NoQuorum"];
    assert_eq!(cluster.read(), expected);
}

/// AL-04
#[test]
fn earlier_outages_do_not_delay_the_news_of_one_that_lasts() {
    let (mut cluster, down) = (Cluster::new(), [of_db(1, ServiceDown)]);
    for _ in 0..20 {
        cluster.pass(50, &down);
        cluster.pass(70, &[]);
    }
    cluster.pass(HOUR / 2, &[]);
    cluster.read();
    cluster.pass(44, &down);
    assert_eq!(cluster.read(), ["n1: New ServiceDown"]);
}
