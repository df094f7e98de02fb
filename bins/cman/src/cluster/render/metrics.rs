//! The state of the cluster as metrics for Prometheus, in the OpenMetrics format or in the older
//! text format. The help text of each metric says what it measures.
//!
//! Only gauges and counters are used, because the text-file collector of Prometheus supports no
//! other types of OpenMetrics.

use crate::ui::Dialect;
use cman_client::ipc::{
    Event, NetworkPath, NodeStatus,
    classic::FencingState,
    copies::CopyState,
    event::{JobChange, JobEvent},
    nodes::NodeState,
    problems::ProblemCode,
    services::{ServiceState, ServiceStatus},
};
use cman_overview::{
    Overview, Verdict, events::name_or_id, json::ArbiterRow, service_history::last_failover,
};
use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, NoLabelSet, text::encode},
    metrics::MetricType,
    registry::Registry,
};
use std::{collections::BTreeMap, fmt};

/// The media type of the text.
pub(crate) const CONTENT_TYPE: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// What the daemon of this node knows.
#[derive(Debug)]
pub(crate) struct Observed {
    pub(crate) overview: Overview,
    /// Whether `cman` or `cman_tool` is running, which a help text names.
    pub(crate) dialect: Dialect,
}

/// How the text declares a counter.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Format {
    /// By its name without `_total`.
    OpenMetrics,
    /// By the name of its samples. The text-file collector and `promtool` read this format.
    Prometheus,
}

/// The text of all metrics. `observed` is `None` if the daemon does not answer.
pub(crate) fn text(observed: Option<&Observed>, format: Format) -> String {
    let mut page = Page::default();
    page.gauge("up", "Whether the daemon answers", unlabelled(u8::from(observed.is_some())));
    if let Some(observed) = observed {
        // The verdict is the judgement of the cluster's health that `cman status` shows.
        let verdict = observed.overview.verdict();
        page.add_cluster(observed, &verdict);
        page.add_diagnosis(&observed.overview, &verdict);
        page.add_nodes(observed);
        page.add_services(&observed.overview, &verdict);
        page.add_copies(&observed.overview);
        page.add_jobs(&observed.overview);
        page.add_network(observed);
        page.add_near_miss(&observed.overview);
        page.add_daemon(observed);
    }

    let counters = page.0.iter().filter(|metric| matches!(metric.kind, MetricType::Counter));
    let counters: Vec<&str> = counters.map(|metric| metric.name).collect();
    let mut registry = Registry::with_prefix("cman");
    registry.register_collector(Box::new(page));
    let mut text = String::new();
    // Writing to a string does not fail.
    let _written = encode(&mut text, &registry);
    if format == Format::OpenMetrics {
        return text;
    }

    // The older format has no end marker, and its `# HELP` and `# TYPE` lines name a counter with
    // `_total`. Only in those lines is the name surrounded by blanks.
    let mut text = text.replace("# EOF\n", "");
    for name in counters {
        text = text.replace(&format!(" cman_{name} "), &format!(" cman_{name}_total "));
    }
    text
}

type Labels = Vec<(&'static str, String)>;
type Sample = (Labels, f64);

/// A value without labels.
fn unlabelled(value: impl Into<f64>) -> [Sample; 1] {
    [(Vec::new(), value.into())]
}

/// Converts a wall-clock time from nanoseconds to seconds, with a precision of milliseconds.
const fn timestamp_seconds(nanoseconds: u64) -> f64 {
    float(nanoseconds / 1_000_000) / 1e3
}

/// Converts an integer for the format, which rounds it from 2^53 on.
#[expect(clippy::cast_precision_loss, reason = "the format has no other numbers")]
const fn float(number: u64) -> f64 {
    number as f64
}

/// All samples with one name.
#[derive(Debug)]
struct Metric {
    name: &'static str,
    help: &'static str,
    kind: MetricType,
    samples: Vec<Sample>,
}

/// The metrics in the order of the text.
#[derive(Debug, Default)]
struct Page(Vec<Metric>);

impl Collector for Page {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let measured = self.0.iter().filter(|metric| !metric.samples.is_empty());
        for Metric { name, help, kind, samples } in measured {
            let mut family = encoder.encode_descriptor(name, help, None, *kind)?;
            for (labels, value) in samples {
                let mut sample = family.encode_family(labels)?;
                match kind {
                    MetricType::Counter => {
                        sample.encode_counter::<NoLabelSet, _, f64>(value, None)?;
                    }
                    _ => sample.encode_gauge(value)?,
                }
            }
        }
        Ok(())
    }
}

impl Page {
    fn gauge(
        &mut self,
        name: &'static str,
        help: &'static str,
        samples: impl IntoIterator<Item = Sample>,
    ) {
        let samples = samples.into_iter().collect();
        self.0.push(Metric { name, help, kind: MetricType::Gauge, samples });
    }

    fn counter(
        &mut self,
        name: &'static str,
        help: &'static str,
        samples: impl IntoIterator<Item = Sample>,
    ) {
        let samples = samples.into_iter().collect();
        self.0.push(Metric { name, help, kind: MetricType::Counter, samples });
    }

    fn add_cluster(
        &mut self,
        Observed { overview, dialect, .. }: &Observed,
        verdict: &Verdict<'_>,
    ) {
        let status = &overview.status;
        let quorum = &status.quorum;
        let about = vec![
            ("cluster", status.cluster.clone()),
            ("node", status.node_name.clone()),
            ("release", status.daemon.release.clone()),
        ];
        self.gauge("node_info", "This node; always 1", [(about, 1.0)]);

        self.gauge("quorate", "Whether this node has quorum", unlabelled(u8::from(quorum.quorate)));
        self.gauge("votes", "Votes of the members", unlabelled(quorum.votes));
        self.gauge("votes_expected", "Votes of all nodes", unlabelled(quorum.expected_votes));
        self.gauge("votes_needed", "Votes that quorum needs", unlabelled(quorum.needed));

        let reserve = u32::try_from(verdict.may_fail).unwrap_or(u32::MAX);
        self.gauge("reserve_nodes", "How many more nodes may fail", unlabelled(reserve));
        let problems = u32::try_from(verdict.unplanned_count()).unwrap_or(u32::MAX);
        let help = if dialect.is_classic() {
            "Problems that cman_tool overview lists"
        } else {
            "Problems that cman status lists"
        };
        self.gauge("problems", help, unlabelled(problems));

        let views = status.view.as_ref().map_or(0, |view| view.changes);
        self.counter("view_changes", "Views since the daemon started", unlabelled(float(views)));
        let version = float(status.config_version);
        self.gauge("config_version", "Version of the configuration in force", unlabelled(version));
    }

    fn add_diagnosis(&mut self, overview: &Overview, verdict: &Verdict<'_>) {
        let help = "The exit status of cman check: 0 healthy, 1 warning, 2 critical";
        self.gauge("health", help, unlabelled(verdict.health.exit_status()));
        let is_in_force = overview.diagnosis.maintenance.is_some();
        self.gauge("maintenance", "Whether a maintenance is in force", unlabelled(is_in_force));

        // Prometheus refuses two samples with the same labels, so equal problems are counted.
        let mut problems = BTreeMap::<Labels, f64>::new();
        for problem in &verdict.problems {
            let node = problem.node.map(|node| name_or_id(node, &overview.nodes));
            let labels = vec![
                ("code", problem.code.name().to_owned()),
                ("severity", problem.severity.name().to_owned()),
                ("node", node.unwrap_or_default()),
                ("service", problem.service.clone().unwrap_or_default()),
            ];
            *problems.entry(labels).or_default() += 1.0;
        }
        self.gauge("problem", "Present problems of one kind", problems);

        let is_drained = |node: &NodeStatus| {
            (vec![("node", node.name.clone())], f64::from(overview.is_drained(node)))
        };
        self.gauge("drained", "Whether a node is drained", overview.nodes.iter().map(is_drained));

        // An arbiter is a tie-breaker that is not a node: a witness or a quorum device.
        if let Some(arbiter) = overview.diagnosis.arbiter.as_ref().map(ArbiterRow::new) {
            let sample = |value: f64| [(vec![("kind", arbiter.kind.to_owned())], value)];
            let help = "Whether each member could continue by the witness or the quorum device";
            self.gauge("arbiter_ready", help, sample(arbiter.ready.into()));
            let help = "Votes of the witness or the quorum device that count for this node";
            self.gauge("arbiter_votes", help, sample(arbiter.votes.into()));
        }
    }

    fn add_nodes(&mut self, observed: &Observed) {
        let nodes = &observed.overview.nodes;
        let samples = |value: fn(&NodeStatus) -> Option<f64>| {
            let sample =
                move |node: &NodeStatus| Some((vec![("node", node.name.clone())], value(node)?));
            nodes.iter().filter_map(sample)
        };

        let is_member = |node: &NodeStatus| Some(f64::from(node.state == NodeState::Member));
        self.gauge("member", "Whether a node is a member", samples(is_member));
        self.gauge(
            "timer_delay_seconds",
            "How late the timers of a member are",
            // Only members have a path, so other nodes get no sample.
            samples(|node| node.path.map(|_| float(node.delay_ms) / 1e3)),
        );
        self.gauge(
            "fenced_timestamp_seconds",
            "When a node was fenced the last time",
            samples(|node| node.last_fenced.as_ref().map(|fenced| timestamp_seconds(fenced.at))),
        );

        let fencings = observed.overview.open_fencings.iter().map(|open| {
            let failed = open.state == FencingState::Failed || !open.problem.is_empty();
            (vec![("node", name_or_id(open.node, nodes))], f64::from(failed))
        });
        let help = "Nodes that have to be fenced: 1 if that failed, otherwise 0";
        self.gauge("fencing_failed", help, fencings);
    }

    fn add_services(&mut self, overview: &Overview, verdict: &Verdict<'_>) {
        let services = &overview.services;
        let samples = |value: fn(&ServiceStatus) -> f64| {
            services
                .iter()
                .map(move |service| (vec![("service", service.name.clone())], value(service)))
        };

        let runs = samples(|service| f64::from(service.state == ServiceState::Running));
        self.gauge("service_running", "Whether a service runs", runs);

        // This uses the diagnosed problems, not the state. A service that fails on one node after
        // the other is down, although its state is "starting".
        let is_down = services.iter().map(|service| {
            let is_down = verdict.problems.iter().any(|problem| {
                problem.code == ProblemCode::ServiceDown
                    && problem.service.as_ref() == Some(&service.name)
            });
            (vec![("service", service.name.clone())], f64::from(is_down))
        });
        self.gauge("service_down", "Whether a service should run, and cannot", is_down);

        let is_unhealthy = services.iter().map(|service| {
            (vec![("service", service.name.clone())], f64::from(overview.is_unhealthy(service)))
        });
        self.gauge(
            "service_unhealthy",
            "Whether a service runs, and fails its check",
            is_unhealthy,
        );

        let failovers = services.iter().filter_map(|service| {
            let at = last_failover(overview, &service.name)?.until?;
            Some((vec![("service", service.name.clone())], timestamp_seconds(at)))
        });
        let help = "When a service last came back on another node after a failure";
        self.gauge("service_failover_timestamp_seconds", help, failovers);

        let standby = samples(|service| float(service.standby.len() as u64));
        self.gauge("service_standby_nodes", "Nodes that could take a service over", standby);
        let location = |service: &ServiceStatus| {
            let node = name_or_id(service.node?, &overview.nodes);
            Some((vec![("service", service.name.clone()), ("node", node)], 1.0))
        };
        self.gauge(
            "service_info",
            "The node of a service; always 1",
            services.iter().filter_map(location),
        );
    }

    /// Adds the state of each node's copy of the data of DRBD services.
    fn add_copies(&mut self, overview: &Overview) {
        let mut is_current = Vec::new();
        let mut synced = Vec::new();
        for service in &overview.services {
            for copy in &service.copies {
                let node = name_or_id(copy.node, &overview.nodes);
                let labels = vec![("service", service.name.clone()), ("node", node)];
                is_current.push((labels.clone(), f64::from(copy.state == CopyState::Current)));
                synced.extend(
                    copy.synced_percent.map(|percent| (labels, f64::from(percent) / 100.0)),
                );
            }
        }

        let help =
            "Whether a node could run a service with replicated data alone, without losing a write";
        self.gauge("service_copy_current", help, is_current);
        let help = "Part of a copy that is in sync, while it is being resynchronized";
        self.gauge("service_copy_synced_ratio", help, synced);
    }

    /// Adds the last run of each job that this node has seen end.
    fn add_jobs(&mut self, overview: &Overview) {
        let mut ends = BTreeMap::new();
        let mut statuses = BTreeMap::new();
        for message in &overview.events {
            if let Event::Job(JobEvent { name, change: JobChange::Ended(status), .. }) =
                &message.event
            {
                let labels = vec![("name", name.clone())];
                ends.insert(labels.clone(), timestamp_seconds(message.at));
                statuses.insert(labels, f64::from(*status));
            }
        }
        self.gauge("job_end_timestamp_seconds", "When a run of a job last ended", ends);
        self.gauge("job_exit_status", "The exit status of that run", statuses);
    }

    fn add_network(&mut self, observed: &Observed) {
        let links = observed.overview.status.links.iter();
        let links = links.map(|link| (vec![("link", link.id.to_string())], f64::from(link.up)));
        self.gauge("link_up", "Whether a link of this node is up", links);

        let samples = |value: fn(&NetworkPath) -> Option<f64>| {
            observed.overview.paths.iter().filter_map(move |path| {
                let node = name_or_id(path.node, &observed.overview.nodes);
                Some((vec![("link", path.link.to_string()), ("node", node)], value(path)?))
            })
        };
        self.gauge(
            "path_up",
            "Whether a member answers on a link",
            samples(|path| Some(path.up.into())),
        );
        self.gauge(
            "path_loss_ratio",
            "Part of the last probes of a path that had no answer",
            samples(|path| Some(f64::from(path.loss) / 100.0)),
        );
        self.gauge(
            "path_delay_seconds",
            "Time from a probe of a path to its answer",
            samples(|path| path.latency_us.map(|us| float(us) / 1e6)),
        );

        let rejected = &observed.overview.status.rejected_datagrams;
        let rejected = [
            ("unauthenticated", rejected.unauthenticated),
            ("replayed", rejected.replayed),
            ("malformed", rejected.malformed),
            ("foreign_cluster", rejected.foreign_cluster),
        ];
        let rejected =
            rejected.map(|(why, count)| (vec![("reason", why.to_owned())], float(count)));
        self.counter("rejected_datagrams", "Datagrams that this node dropped", rejected);
    }

    /// Adds the last *near miss*: a pause or a network outage that used up more than half of the
    /// *tolerance*, the longest interruption that has no effect.
    fn add_near_miss(&mut self, overview: &Overview) {
        let last = overview.events.iter().rev().find_map(|message| match message.event {
            Event::NearMiss(event) => Some((message.at, event)),
            _ => None,
        });
        let Some((ended_at, event)) = last else { return };

        let help = "When an interruption of this node last used more than half of the tolerance";
        self.gauge("near_miss_timestamp_seconds", help, unlabelled(timestamp_seconds(ended_at)));
        let ratio = float(event.length_ms) / float(event.tolerance_ms);
        self.gauge("near_miss_ratio", "Part of the tolerance that it used", unlabelled(ratio));
    }

    fn add_daemon(&mut self, observed: &Observed) {
        let overview = &observed.overview;
        let messages = overview.counters;
        for (name, help, value) in [
            ("messages_delivered", "Messages delivered in this view", messages.delivered),
            ("packets_sent", "Packets of messages sent in this view", messages.sent_packets),
            ("packets_repeated", "Packets sent again in this view", messages.repeated_packets),
            ("stalls", "How often the daemon ran too late", overview.status.daemon.stalls),
        ] {
            self.counter(name, help, unlabelled(float(value)));
        }
        for (name, help, value) in [
            ("queued_bytes", "Messages of this node that wait to be sent", messages.queued_bytes),
            ("held_bytes", "Messages that not all members have yet", messages.held_bytes),
            ("resident_bytes", "Memory of the daemon", overview.status.daemon.rss_bytes),
        ] {
            self.gauge(name, help, unlabelled(float(value)));
        }

        let stored = messages.key_stored_at_s.map(|at| (Vec::new(), float(at)));
        self.gauge("key_timestamp_seconds", "When the cluster key was stored", stored);
    }
}
