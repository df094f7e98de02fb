//! The text and the JSON of an alert.

use crate::ui::json::Schema;
use cman_client::ipc::{NodeStatus, problems::ProblemCode};
use cman_overview::{Health, history::name, service_history::Failover, time};
use cman_types::{Span, text::one_line};
use cman_verdict::alerts::schedule::{Change, Entry, Report};
use jiff::Timestamp;
use serde::{Serialize, Serializer};
use std::{collections::BTreeSet, time::Duration};

/// Chat services refuse long messages. The JSON has all entries.
const SECTION_LINES_MAX: usize = 12;

/// Where a message comes from.
#[derive(Debug, Default)]
pub(super) struct Origin {
    pub(super) cluster: String,
    pub(super) node: String,
    /// All configured nodes, for their names.
    pub(super) nodes: Vec<NodeStatus>,
}

/// The verdict at the time of a message.
#[derive(Debug)]
pub(super) struct Headline {
    pub(super) health: Health,
    pub(super) title: &'static str,
    pub(super) explanation: String,
}

/// One message. Its fields are those of the file `CMAN_ALERT_JSON`.
#[derive(Debug, Serialize)]
pub(super) struct Message {
    schema: Schema,
    cluster: String,
    sender: String,
    at: String,
    test: bool,
    #[serde(serialize_with = "health_name")]
    pub(super) health: Health,
    pub(super) subject: String,
    pub(super) text: String,
    problems: Vec<ProblemJson>,
    failovers: Vec<FailoverJson>,
}

fn health_name<S: Serializer>(health: &Health, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(health.name())
}

#[derive(Debug, Serialize)]
struct ProblemJson {
    change: &'static str,
    code: &'static str,
    severity: &'static str,
    node: Option<String>,
    service: Option<String>,
    text: String,
}

#[derive(Debug, Serialize)]
struct FailoverJson {
    service: String,
    from: String,
    to: String,
    at: String,
    outage_ms: u128,
    cause: String,
}

impl Message {
    fn new(origin: &Origin, health: Health, subject: &str, body: &str) -> Self {
        let Origin { cluster, node, .. } = origin;
        let subject = one_line(&format!("{cluster}: {subject}"));
        let now = Timestamp::now();
        let footer = format!("Sent by {node} at {}.", now.strftime("%F %T UTC"));
        Self {
            schema: Schema,
            cluster: cluster.clone(),
            sender: node.clone(),
            at: format!("{now:.3}"),
            test: false,
            health,
            text: format!("{subject}\n\n{body}\n{footer}\n"),
            subject,
            problems: Vec::new(),
            failovers: Vec::new(),
        }
    }

    /// The message of `cman alert test`.
    pub(super) fn test(origin: &Origin, health: Health) -> Self {
        let subject = format!("TEST: {} can send alerts.", origin.node);
        let body = "This is a test. Every running node sends one. No action is needed.";
        Self { test: true, ..Self::new(origin, health, &subject, body) }
    }

    /// A message about problems and failovers.
    pub(super) fn alert(origin: &Origin, headline: &Headline, report: &Report<Failover>) -> Self {
        let Headline { health, title, explanation } = headline;
        let nodes = &origin.nodes;
        let moved = match report.failovers.as_slice() {
            [] => String::new(),
            // Good news from before must not lead a message about an outage.
            _ if *health == Health::Critical => String::new(),
            [only] => format!("{}. ", only.describe(nodes)),
            many => format!("There were {} failovers. ", many.len()),
        };
        let subject = format!("{title}: {moved}{explanation}");
        let problem = |Entry { change, problem, .. }: &Entry| ProblemJson {
            change: match change {
                Change::New => "new",
                Change::Open => "open",
                Change::Resolved => "resolved",
            },
            code: problem.code.name(),
            severity: problem.severity.name(),
            node: problem.node.map(|node| name(node, nodes)),
            service: problem.service.clone(),
            text: problem.text.clone(),
        };
        let failover = |failover: &Failover| FailoverJson {
            service: failover.service.clone(),
            from: name(failover.from, nodes),
            to: name(failover.to, nodes),
            at: time::rfc3339_ms(failover.at),
            outage_ms: failover.outage.as_millis(),
            cause: failover.cause.clone(),
        };
        Self {
            problems: report.problems.iter().map(problem).collect(),
            failovers: report.failovers.iter().map(failover).collect(),
            ..Self::new(origin, *health, &subject, &body(report, *health, nodes))
        }
    }
}

fn body(report: &Report<Failover>, health: Health, nodes: &[NodeStatus]) -> String {
    let failovers = report.failovers.iter();
    let failovers = failovers.map(|moved| {
        let at = Timestamp::from_nanosecond(moved.at.into()).unwrap_or_default().strftime("%T UTC");
        format!("{}: {} (service restored at {at})", moved.describe(nodes), moved.cause)
    });
    let mut text = section("Failover:", failovers.collect());
    for (change, label) in
        [(Change::New, "New:"), (Change::Open, "Open:"), (Change::Resolved, "Resolved:")]
    {
        let entries = report.problems.iter().filter(|entry| entry.change == change);
        text += &section(label, entries.map(|entry| line(entry, nodes)).collect());
    }
    let services: BTreeSet<_> = report.failovers.iter().map(|moved| &moved.service).collect();
    let advice = match services.first() {
        Some(service) => format!("For details, run `cman status` and `cman why {service}`."),
        None if health == Health::Good => "No action is needed.".to_owned(),
        None => "For the present state, run `cman status`.".to_owned(),
    };
    format!("{text}\n{advice}")
}

fn section(label: &str, mut lines: Vec<String>) -> String {
    if lines.len() > SECTION_LINES_MAX {
        let omitted = lines.split_off(SECTION_LINES_MAX).len();
        lines.push(format!("and {omitted} more"));
    }
    lines.iter().map(|line| format!("{label:<10}{line}\n")).collect()
}

fn line(Entry { change, problem, lasted }: &Entry, nodes: &[NodeStatus]) -> String {
    let lasted = Span(Duration::from_secs(lasted.as_secs().max(1)));
    match change {
        Change::New => problem.text.clone(),
        Change::Open => format!("{} (noticed {lasted} ago)", problem.text),
        // The text would repeat advice that is out of date, and may be dangerous by now.
        Change::Resolved => {
            let node = problem.node.map(|node| name(node, nodes));
            let what = match (problem.code, node, &problem.service) {
                (ProblemCode::NodeAbsent, Some(node), _) => format!("the absence of {node}"),
                (ProblemCode::NoQuorum, ..) => "the loss of quorum".to_owned(),
                (ProblemCode::ServiceDown, _, Some(service)) => {
                    format!("an earlier outage of {service}")
                }
                (ProblemCode::FencingOpen, Some(node), _) => format!("the wait for fencing {node}"),
                (ProblemCode::ServiceObstacle, Some(node), Some(service)) => {
                    format!("the fault that kept {service} from running on {node}")
                }
                (ProblemCode::ServiceChanging, Some(node), Some(service)) => {
                    format!("the notice that {service} was starting or stopping on {node}")
                }
                (ProblemCode::CopyOutOfDate, Some(node), Some(service)) => {
                    format!("the out-of-date copy of {service} on {node}")
                }
                (ProblemCode::CopyDiskFailed, Some(node), Some(service)) => {
                    format!("the failed disk of {service} on {node}")
                }
                (code, node, service) => {
                    let mut what = format!("the alarm {}", code.name());
                    what.extend(service.as_ref().map(|service| format!(" for {service}")));
                    what.extend(node.map(|node| format!(" on {node}")));
                    what
                }
            };
            format!("{what}, after {lasted}")
        }
    }
}
