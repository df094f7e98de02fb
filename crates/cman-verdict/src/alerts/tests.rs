//! Tests of which alert messages an operator gets when three nodes go through typical faults.
//!
//! Each node has a [`Schedule`], and offers to send the alerts. The node with the oldest offer is
//! the sender. With the default settings, a problem is due after 30 s, and its message goes out
//! 10 s later. A message lists each problem as `New`, still `Open`, `Resolved`, or `Passed` if it
//! has come and gone since the last message.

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
use cman_reports::Clause;
use cman_types::{Instant, NodeId, NodeSet};
use core::time::Duration;

/// All times are in seconds.
const HOUR: u64 = 3600;
/// How often each node judges the cluster.
const POLL_INTERVAL: u64 = 2;
/// Just long enough for a problem to be reported: 30 s until it is due, 10 s in which further
/// problems are collected, and one poll.
const UNTIL_REPORTED: u64 = 42;
const NO_MESSAGES: [&str; 0] = [];

fn node_id(node: u32) -> NodeId {
    NodeId::new(node).unwrap()
}

fn problem_on(node: u32, code: ProblemCode) -> Problem {
    Problem::new(code, "").on(node_id(node))
}

fn db_problem_on(node: u32, code: ProblemCode) -> Problem {
    problem_on(node, code).of_service("db")
}

/// The lock request by which a node publishes a *notice*: its offer, or a failure of its command.
fn request(node: u32, notice: &Notice) -> ListedLock {
    let terms = notice.to_request().unwrap();
    ListedLock { node: node_id(node), terms, token: None, hindrance: None }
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
    /// The published notices, oldest first.
    locks: Vec<ListedLock>,
    work: PlannedWork,
    without_quorum: Vec<u32>,
    /// The nodes on which the alert command fails.
    failing_senders: Vec<u32>,
    inbox: Vec<Message>,
}

impl Cluster {
    fn new() -> Self {
        let config = AlertConfig {
            command: String::new(),
            delay: AlertConfig::DELAY_DEFAULT,
            repeat: AlertConfig::REPEAT_DEFAULT,
        };
        Self {
            second: 0,
            schedules: [(); 3].map(|()| Schedule::new(&config)),
            locks: (1..=3).map(|node| request(node, &Notice::Offer)).collect(),
            outages: Vec::new(),
            work: PlannedWork::default(),
            without_quorum: Vec::new(),
            failing_senders: Vec::new(),
            inbox: Vec::new(),
        }
    }

    fn now(&self) -> Instant {
        Instant::ZERO + Duration::from_secs(self.second)
    }

    fn withdraw_offer(&mut self, node: u32) {
        self.locks.retain(|lock| lock.node != node_id(node));
    }

    fn offer(&mut self, node: u32) {
        self.locks.push(request(node, &Notice::Offer));
    }

    /// Records a short outage of the service, which has ended with a failover from n1 to n2.
    fn fail_over(&mut self, service: &str) {
        self.outages.push(ServiceOutage {
            service: service.to_owned(),
            number: self.second,
            kind: OutageKind::Failure,
            since: 0,
            until: Some(1),
            node: Some(node_id(1)),
            node_name: "n1".to_owned(),
            next_node: Some(node_id(2)),
            cause: String::new(),
            sight: Sight::Direct,
            is_reported: false,
        });
    }

    /// Lets time pass, in which the nodes with quorum see these problems.
    fn run_for(&mut self, seconds: u64, problems: &[Problem]) {
        for _ in 0..seconds / POLL_INTERVAL {
            let now = self.now();
            for (node, schedule) in (1..).zip(&mut self.schedules) {
                let is_quorate = !self.without_quorum.contains(&node);
                if requests::is_standby(node_id(node), is_quorate, &self.locks) {
                    schedule.stand_by(now);
                    continue;
                }

                let alone = [problem_on(node, NoQuorum)];
                schedule.on_verdict(now, if is_quorate { problems } else { &alone }, &self.work);
                schedule.on_outages(if is_quorate { &self.outages } else { &[] });

                if let Some(report) = schedule.poll(now)
                    && !self.failing_senders.contains(&node)
                {
                    schedule.on_sent(now);
                    self.outages.retain(|outage| !report.outages.contains(outage));
                    self.inbox.push(Message { second: self.second, sender: node, report });
                }
            }
            self.second += POLL_INTERVAL;
        }
    }

    /// Empties the inbox. Returns the sender and the content of each message. "2 moved" stands for
    /// two outages that have ended.
    fn take_messages(&mut self) -> Vec<String> {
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

/// n1 is the sender at first. If it is the victim, n2 takes over (AL-02, AL-03, AL-04).
#[test]
fn a_power_cut_with_ten_services_is_one_message_even_if_it_hits_the_sender() {
    for (victim, sender) in [(3, 1), (1, 2)] {
        let mut cluster = Cluster::new();
        let services: Vec<_> = (0..10).map(|number| format!("s{number}")).collect();
        let down = services.iter().map(|name| Problem::new(ServiceDown, "").of_service(name));
        let takeover: Vec<_> =
            down.chain([NodeAbsent, FencingOpen].map(|code| problem_on(victim, code))).collect();

        // The services fail over within 12 s, and the node stays absent.
        cluster.withdraw_offer(victim);
        cluster.run_for(12, &takeover);
        for service in &services {
            cluster.fail_over(service);
        }
        cluster.run_for(HOUR, &[problem_on(victim, NodeAbsent)]);
        // The ended outages are due at once, so the message does not wait for the delay of 30 s.
        assert!(cluster.inbox[0].second <= 30);
        assert_eq!(cluster.take_messages(), [format!("n{sender}: New NodeAbsent, 10 moved")]);

        cluster.offer(victim);
        cluster.run_for(HOUR, &[]);
        assert_eq!(cluster.take_messages(), [format!("n{sender}: Resolved NodeAbsent")]);
    }
}

/// A problem is identified by its code, node and service, and not by its text (AL-01, AL-03).
#[test]
fn a_lasting_problem_is_reported_once_although_its_text_changes() {
    for code in [GuardMissing, WitnessUnreachable, FencerFailing, ServiceObstacle] {
        let mut cluster = Cluster::new();
        for minute in 0..60 {
            cluster.run_for(60, &[Problem::new(code, format!("for {minute} min")).on(node_id(3))]);
        }

        cluster.run_for(48 * HOUR, &[]);
        assert_eq!(
            cluster.take_messages(),
            [format!("n1: New {code:?}"), format!("n1: Resolved {code:?}")]
        );
    }
}

/// `ServiceChanging` means that the service is starting (AL-03).
#[test]
fn an_outage_is_resolved_only_when_the_service_has_started() {
    let mut cluster = Cluster::new();
    cluster.run_for(120, &[db_problem_on(2, ServiceDown)]);
    assert_eq!(cluster.take_messages(), ["n1: New ServiceDown"]);

    cluster.run_for(120, &[db_problem_on(2, ServiceChanging)]);
    assert_eq!(cluster.take_messages(), ["n1: New ServiceChanging, Open ServiceDown"]);

    cluster.run_for(HOUR, &[]);
    assert_eq!(cluster.take_messages(), ["n1: Resolved ServiceDown, Resolved ServiceChanging"]);
}

/// Each attempt to start a service hides some of its problems (AL-03).
#[test]
fn no_problem_of_a_service_is_resolved_while_the_service_is_down() {
    let mut cluster = Cluster::new();
    cluster.run_for(120, &[db_problem_on(1, ServiceDown), db_problem_on(2, ServiceObstacle)]);
    assert_eq!(cluster.take_messages(), ["n1: New ServiceDown, New ServiceObstacle"]);

    // n2 tries again, and the service even works for a moment.
    cluster.run_for(600, &[db_problem_on(2, ServiceDown)]);
    cluster.run_for(4, &[]);
    cluster.run_for(600, &[db_problem_on(2, ServiceDown)]);
    assert_eq!(cluster.take_messages(), NO_MESSAGES);

    cluster.run_for(HOUR, &[]);
    assert_eq!(cluster.take_messages(), ["n1: Resolved ServiceDown, Resolved ServiceObstacle"]);
}

/// The operator needs no alert about the consequences of their own work (AL-05).
#[test]
fn a_rolling_restart_and_its_moves_are_not_reported() {
    let mut cluster = Cluster::new();
    cluster.work.changing_services.push("db".to_owned());
    for node in 1..=3 {
        // Before each node is stopped, the service is moved three times.
        for _ in 0..3 {
            cluster.run_for(2, &[db_problem_on(node, ServiceDown)]);
            cluster.run_for(40, &[db_problem_on(node, ServiceChanging)]);
        }

        // The node reboots for ten minutes.
        cluster.work.stopped_nodes = [node_id(node)].into_iter().collect();
        cluster.withdraw_offer(node);
        cluster.run_for(600, &[problem_on(node, NodeAbsent), db_problem_on(2, NoStandby)]);

        cluster.work.stopped_nodes = NodeSet::new();
        cluster.offer(node);
        // The node is back, and has problems for a few seconds while its programs start.
        cluster.run_for(4, &[problem_on(node, GuardMissing), db_problem_on(2, NoStandby)]);
    }

    cluster.run_for(HOUR, &[]);
    assert_eq!(cluster.take_messages(), NO_MESSAGES);
}

/// Planned work delays a warning for 15 minutes, and a critical problem not at all (AL-05).
#[test]
fn planned_work_hides_neither_a_forgotten_node_nor_an_outage() {
    let mut cluster = Cluster::new();
    cluster.work.stopped_nodes = [node_id(3)].into_iter().collect();
    cluster.work.changing_services.push("db".to_owned());
    let problems = [problem_on(3, NodeAbsent), db_problem_on(3, ServiceDown)];

    cluster.run_for(60, &problems);
    assert_eq!(cluster.take_messages(), ["n1: New ServiceDown"]);

    cluster.run_for(900, &problems);
    assert_eq!(cluster.take_messages(), ["n1: New NodeAbsent, Open ServiceDown"]);
}

/// The problems that a maintenance covers cause no message even after an hour (AL-05).
#[test]
fn a_maintenance_is_reported_only_when_it_is_overdue() {
    let mut cluster = Cluster::new();
    cluster.work.maintenance = Some(MaintenanceStatus {
        outage_ms: Some(60_000),
        services: vec!["db".to_owned()],
        ..Default::default()
    });

    let expected = [Maintenance, SlowTimes, LinkDown, NodeLate, ServiceUnhealthy];
    cluster.run_for(HOUR, &expected.map(|code| db_problem_on(2, code)));
    cluster.run_for(60, &[problem_on(1, MaintenanceOverdue)]);
    assert_eq!(cluster.take_messages(), ["n1: New MaintenanceOverdue"]);
}

/// The message comes from the record of the outage (AL-03).
#[test]
fn a_failover_is_reported_although_no_problem_remains() {
    let mut cluster = Cluster::new();
    cluster.fail_over("db");

    cluster.run_for(HOUR, &[]);
    assert_eq!(cluster.take_messages(), ["n1: 1 moved"]);
}

/// The problem names another node every 20 s, which is less than the delay (AL-01).
#[test]
fn a_service_that_fails_on_each_node_in_turn_has_one_outage() {
    let mut cluster = Cluster::new();
    for node in (1..=3).cycle().take(30) {
        cluster.run_for(20, &[db_problem_on(node, ServiceDown)]);
    }

    assert_eq!(cluster.take_messages(), ["n1: New ServiceDown"]);
}

/// A link goes down and up, for each combination of these times in seconds (AL-03, AL-04).
#[test]
fn an_hour_of_flapping_causes_at_most_ten_messages_at_any_pace() {
    let times = [2, 10, 32, 44, 90, 240];
    for (down, up) in times.into_iter().flat_map(|down| times.map(|up| (down, up))) {
        let mut cluster = Cluster::new();
        while cluster.second < HOUR {
            cluster.run_for(down, &[problem_on(2, LinkDown)]);
            cluster.run_for(up, &[]);
        }
        cluster.run_for(2 * HOUR, &[]);

        assert!((1..=10).contains(&cluster.inbox.len()), "{down} s down, {up} s up");
        let last = cluster.inbox.last().unwrap().report.problems[0].change;
        assert!([Change::Resolved, Change::Passed].contains(&last));
    }
}

/// A service that fails over every minute has made the pause between repetitions long (AL-04).
#[test]
fn repetitions_do_not_delay_news() {
    let mut cluster = Cluster::new();
    while cluster.second < HOUR + 600 {
        cluster.fail_over("web");
        cluster.run_for(60, &[]);
    }
    assert!(cluster.take_messages().len() <= 10);

    cluster.run_for(UNTIL_REPORTED, &[problem_on(2, GuardMissing)]);
    assert_eq!(cluster.take_messages().len(), 1);

    cluster.run_for(UNTIL_REPORTED, &[problem_on(2, GuardMissing), db_problem_on(2, ServiceDown)]);
    assert_eq!(cluster.take_messages(), ["n1: New ServiceDown, Open GuardMissing"]);
}

/// 50 hours contain the first message, and two daily reminders (AL-06).
#[test]
fn an_open_problem_is_repeated_every_day() {
    let mut cluster = Cluster::new();
    cluster.run_for(50 * HOUR, &[problem_on(3, LinkDown)]);
    assert_eq!(
        cluster.take_messages(),
        ["n1: New LinkDown", "n1: Open LinkDown", "n1: Open LinkDown"]
    );
}

/// The alert command fails on n1, so n2 becomes the sender (AL-07, AL-08).
#[test]
fn another_node_delivers_what_the_sender_could_not() {
    let text = cman_config::template("alpha", &[(1, "n1"), (2, "n2"), (3, "n3")], None);
    let config = cman_config::parse("", text.as_bytes()).unwrap().config;
    let mut cluster = Cluster::new();
    cluster.failing_senders.push(1);
    cluster.run_for(UNTIL_REPORTED, &[problem_on(3, GuardMissing)]);

    // n1 withdraws its offer, and publishes its error, which becomes an alarm.
    cluster.withdraw_offer(1);
    cluster.locks.push(request(1, &Notice::Failing(Clause("no route".to_owned()))));
    let alarm = requests::alarms(&config, &cluster.locks).remove(0);
    assert!(alarm.text.starts_with("n1 cannot send alerts: no route"), "{alarm:?}");

    cluster.run_for(HOUR, &[problem_on(3, GuardMissing), alarm]);
    assert_eq!(cluster.take_messages(), ["n2: New AlertFailing, New GuardMissing"]);
}

/// The problem ends while the alert command is failing, and is reported afterwards (AL-07).
#[test]
fn what_could_not_be_sent_stays_due() {
    let mut cluster = Cluster::new();
    cluster.failing_senders.push(1);
    cluster.fail_over("db");
    cluster.run_for(60, &[problem_on(3, NodeAbsent)]);
    cluster.run_for(2 * HOUR, &[]);

    cluster.failing_senders.clear();
    cluster.run_for(60, &[]);
    assert_eq!(cluster.take_messages(), ["n1: Passed NodeAbsent, 1 moved"]);
}

/// A node without quorum cannot rely on the sender, and sends its own alerts (AL-02).
#[test]
fn both_sides_report_a_node_that_is_cut_off() {
    let mut cluster = Cluster::new();
    cluster.without_quorum.push(3);

    cluster.run_for(HOUR, &[problem_on(3, NodeAbsent)]);
    assert_eq!(cluster.take_messages(), ["n1: New NodeAbsent", "n3: New NoQuorum"]);
}

/// Without quorum, n1 cannot tell whether the earlier problem is over, and keeps it open (AL-02).
#[test]
fn each_node_reports_that_all_have_lost_quorum() {
    let mut cluster = Cluster::new();
    cluster.run_for(60, &[problem_on(3, GuardMissing)]);
    cluster.take_messages();

    cluster.without_quorum = vec![1, 2, 3];
    cluster.run_for(HOUR, &[]);
    let expected = ["n1: New NoQuorum, Open GuardMissing", "n2: New NoQuorum", "n3: New NoQuorum"];
    assert_eq!(cluster.take_messages(), expected);
}

/// Twenty short outages make the pause between repetitions long (AL-04).
#[test]
fn earlier_outages_do_not_delay_the_news_of_one_that_lasts() {
    let mut cluster = Cluster::new();
    let down = [db_problem_on(1, ServiceDown)];
    for _ in 0..20 {
        cluster.run_for(50, &down);
        cluster.run_for(70, &[]);
    }
    cluster.run_for(HOUR / 2, &[]);
    cluster.take_messages();

    cluster.run_for(UNTIL_REPORTED + POLL_INTERVAL, &down);
    assert_eq!(cluster.take_messages(), ["n1: New ServiceDown"]);
}

#[test]
fn an_overlap_is_sent_at_once_even_right_after_another_message() {
    let mut cluster = Cluster::new();
    cluster.run_for(UNTIL_REPORTED, &[problem_on(3, NodeAbsent)]);
    cluster.take_messages();

    cluster.run_for(POLL_INTERVAL, &[db_problem_on(3, ServiceOverlap)]);

    assert_eq!(cluster.take_messages(), ["n1: New ServiceOverlap, Resolved NodeAbsent"]);
}

#[test]
fn a_lost_run_is_reported_however_soon_the_next_one_ends() {
    let mut cluster = Cluster::new();

    cluster.run_for(POLL_INTERVAL, &[problem_on(2, JobLost).of_service("backup")]);
    cluster.run_for(UNTIL_REPORTED, &[]);

    assert_eq!(cluster.take_messages(), ["n1: Passed JobLost"]);
}
