//! Sends the alerts of this node, and answers `cman alert test`.
//!
//! Every node offers to send alerts, by publishing a notice on the [`Board`]. The node with the
//! oldest offer is the sender, and the others stand by. A node without quorum never stands by,
//! because it cannot count on another node to report its state. The sender passes the cluster's
//! problems and outages to a [`Schedule`], which decides when a message is due.

use super::{
    board::Board,
    delivery::{self, COMMAND_TIMEOUT},
    message::{Headline, Message, Origin},
};
use crate::ui::output;
use cman_client::{
    Connection,
    ipc::{
        outages::ServiceOutage,
        problems::{Problem, ProblemCode},
    },
    locks::ListedLock,
};
use cman_config::AlertConfig;
use cman_io::clock;
use cman_overview::{Health, Verdict};
use cman_reports::{Clause, Content};
use cman_tool_support::Failure;
use cman_types::Instant;
use cman_verdict::alerts::{
    planned::{Newcomers, PlannedWork},
    requests::{self, Notice},
    schedule::Schedule,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// After a failure of the operator's alert command, the other nodes get this long to try (AL-07).
const RETRY_PAUSE: Duration = Duration::from_secs(60);
const PATH_MEASUREMENT_INTERVAL: Duration = Duration::from_secs(5 * 60);

/// The state of alerting on this node.
pub(super) struct Sender {
    config: AlertConfig,
    schedule: Schedule,
    /// The nodes that were added recently, and whose absence is no failure.
    newcomers: Newcomers,
    origin: Origin,
    measure_paths_at: Instant,
    /// When and why the last run of the command failed; `None` after a success.
    failure: Option<(Instant, String)>,
    /// The outcome of each open test, by its id.
    tests: BTreeMap<String, Result<(), String>>,
}

impl Sender {
    pub(super) fn new(config: AlertConfig) -> Self {
        Self {
            schedule: Schedule::new(&config),
            config,
            newcomers: Newcomers::default(),
            origin: Origin::default(),
            measure_paths_at: Instant::ZERO,
            failure: None,
            tests: BTreeMap::new(),
        }
    }

    pub(super) const fn config(&self) -> &AlertConfig {
        &self.config
    }

    /// Names the cluster and this node in messages.
    pub(super) fn set_origin(&mut self, cluster: &str, node: &str) {
        cluster.clone_into(&mut self.origin.cluster);
        node.clone_into(&mut self.origin.node);
    }

    /// Does one round of work. `config_version` is the version of the configuration from which the
    /// alert command comes.
    pub(super) fn step(&mut self, board: &mut Board, config_version: u64) -> Result<(), Failure> {
        self.set_origin(&board.cluster, &board.node_name);

        // The notices travel as lock requests. They are published again after each run of the alert
        // command, whose outcome changes them.
        board.publish(&self.notices())?;
        let locks = board.read()?;
        self.answer_tests(&mut board.daemon, &locks, config_version)?;
        board.publish(&self.notices())?;

        if requests::is_standby(board.node, board.is_quorate(), &locks) {
            self.schedule.stand_by(clock::now());
            return Ok(());
        }

        let headline = self.observe(&mut board.daemon)?;
        // Outages are marked as reported in the cluster, so that the next sender does not repeat
        // them (AL-08).
        for outage in self.send_if_due(&headline) {
            board.daemon.mark_reported(&outage)?;
        }
        board.publish(&self.notices())
    }

    /// Does one round of work while the daemon is dead or hangs (AL-02). `reason` says in complete
    /// sentences why it cannot start, if that is known.
    pub(super) fn step_without_daemon(&mut self, reason: Option<&str>) {
        let node = &self.origin.node;
        let text = match reason.map(|reason| reason.trim_end_matches('.')) {
            Some(reason) => {
                format!("{node} cannot run services, because its daemon is not running. {reason}")
            }
            None => {
                format!("{node} cannot run services, because its daemon is not running or hangs")
            }
        };

        // A node without a daemon has no quorum, so the fault is reported under that code.
        let problem = Problem::new(ProblemCode::NoQuorum, text)
            .advising(&format!(". On {node}, run"), "systemctl status cman");
        self.schedule.on_verdict(clock::now(), &[problem], &PlannedWork::default());
        self.schedule.on_outages(&[]);

        let explanation = format!("cman is not working on {node}. Other nodes may be fine.");
        self.send_if_due(&Headline {
            health: Health::Critical,
            title: "NO DAEMON",
            explanation,
            services: Vec::new(),
        });
    }

    /// Passes the present problems and outages to the schedule, and returns the headline for a
    /// message.
    fn observe(&mut self, daemon: &mut Connection) -> Result<Headline, Failure> {
        let now = clock::now();
        let overview = daemon.cluster_state(now >= self.measure_paths_at)?;
        // With a single link, the paths are measured only on request, and that keeps all nodes
        // busy. So it is done now and then, and continued while a path loses probes.
        if overview.paths.iter().any(|path| path.loss > 0) {
            self.measure_paths_at = now;
        } else if now >= self.measure_paths_at {
            self.measure_paths_at = now + PATH_MEASUREMENT_INTERVAL;
        }

        let work = PlannedWork::of(&overview, self.newcomers.among(&overview.nodes));
        let verdict = Verdict::of(&overview);
        let problems: Vec<_> =
            verdict.problems.iter().map(|finding| finding.problem.clone()).collect();
        self.schedule.on_verdict(clock::now(), &problems, &work);

        // A node without quorum reports no outages, because the sender among the other nodes does
        // that.
        let is_quorate = overview.status.quorum.quorate;
        self.schedule.on_outages(if is_quorate { &overview.outages } else { &[] });

        self.origin.nodes.clone_from(&overview.nodes);
        Ok(Headline {
            health: verdict.health,
            title: verdict.title(),
            explanation: verdict.explanation(),
            services: overview.services.clone(),
        })
    }

    /// Sends a message if one is due, and returns the outages that it has reported.
    fn send_if_due(&mut self, headline: &Headline) -> Vec<ServiceOutage> {
        if let Some(report) = self.schedule.poll(clock::now())
            && !self.has_just_failed()
            && self.send(&Message::alert(&self.origin, headline, &report)).is_ok()
        {
            self.schedule.on_sent(clock::now());
            return report.outages;
        }
        Vec::new()
    }

    /// Sends one message for all new tests, so that their commands need not queue up (AL-09).
    fn answer_tests(
        &mut self,
        daemon: &mut Connection,
        locks: &[ListedLock],
        own_version: u64,
    ) -> Result<(), Failure> {
        // A test that was made with a newer configuration has to wait, because this node might
        // still run the old command.
        let answerable = Notice::all(locks).filter_map(|(_, notice)| match notice {
            Notice::Test { id, config_version } if config_version <= own_version => Some(id),
            _ => None,
        });
        let open: BTreeSet<_> = answerable.collect();
        self.tests.retain(|id, _| open.contains(id));

        // Some open test has no outcome yet.
        if self.tests.len() < open.len() {
            let health = Verdict::of(&daemon.cluster_state(false)?).health;
            let outcome = self.send(&Message::test(&self.origin, health));
            for id in open {
                self.tests.entry(id).or_insert_with(|| outcome.clone());
            }
        }
        Ok(())
    }

    fn send(&mut self, message: &Message) -> Result<(), String> {
        let outcome = delivery::send(&self.config.command, message, COMMAND_TIMEOUT);
        output::remark(&match &outcome {
            Ok(()) => format!("sent the alert \"{}\"", message.subject),
            Err(reason) => format!("could not send the alert \"{}\": {reason}", message.subject),
        });
        self.failure = outcome.clone().err().map(|reason| (clock::now(), reason));
        outcome
    }

    fn has_just_failed(&self) -> bool {
        self.failure.as_ref().is_some_and(|(at, _)| clock::now().since(*at) < RETRY_PAUSE)
    }

    /// What this node has to publish. It withdraws its offer for a while after a failure, so that
    /// another node takes over.
    fn notices(&self) -> Vec<Notice> {
        let mut notices = Vec::new();
        if !self.has_just_failed() {
            notices.push(Notice::Offer);
        }
        if let Some((_, reason)) = &self.failure {
            notices.push(Notice::Failing(Clause(reason.clone())));
        }
        for (id, outcome) in self.tests.clone() {
            notices.push(Notice::Tested { id, outcome: outcome.map_err(Clause) });
        }
        notices
    }
}
