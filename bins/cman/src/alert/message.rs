//! The text and the JSON of an alert.
//!
//! An alert has a *headline* with the present health of the cluster, and a *report* of what has
//! changed since the last alert. The report lists *problems*, such as an absent node, and
//! *outages*, which are times in which a service was down. An outage is a *failover* if the service
//! has moved to another node.

use crate::ui::json::Schema;
use cman_client::ipc::{
    NodeStatus,
    outages::ServiceOutage,
    problems::{Problem, ProblemCode},
    services::ServiceStatus,
};
use cman_overview::{Health, history::name, time};
use cman_types::{Span, text::one_line};
use cman_verdict::alerts::schedule::{Change, Entry, Report};
use cman_verdict::words::listed;
use jiff::Timestamp;
use serde::{Serialize, Serializer};
use std::time::Duration;

/// Each section of the text is cut after this many lines, because chat services refuse long
/// messages. The JSON has all entries.
const SECTION_LINES_MAX: usize = 12;
/// The text of a cause or a problem is cut to this length in the subject.
const SUBJECT_DETAIL_CHARS: usize = 120;

/// Where a message comes from.
#[derive(Debug, Default)]
pub(super) struct Origin {
    pub(super) cluster: String,
    pub(super) node: String,
    /// All configured nodes, for their names.
    pub(super) nodes: Vec<NodeStatus>,
}

/// The state of the cluster at the time of a message.
#[derive(Debug)]
pub(super) struct Headline {
    pub(super) health: Health,
    pub(super) title: &'static str,
    pub(super) explanation: String,
    /// The state of each service, which includes the last log lines of its failed systemd units.
    pub(super) services: Vec<ServiceStatus>,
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
    outages: Vec<OutageJson>,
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

#[derive(Debug, Serialize)]
struct OutageJson {
    service: String,
    number: u64,
    since: String,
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
            outages: Vec::new(),
        }
    }

    /// The message of `cman alert test`.
    pub(super) fn test(origin: &Origin, health: Health) -> Self {
        let subject = format!("TEST: {} can send alerts.", origin.node);
        let body = "This is a test. Every running node sends one. No action is needed.";
        Self { test: true, ..Self::new(origin, health, &subject, body) }
    }

    /// A message about problems and outages.
    pub(super) fn alert(origin: &Origin, headline: &Headline, report: &Report) -> Self {
        let nodes = &origin.nodes;
        let problem = |Entry { change, problem, .. }: &Entry| ProblemJson {
            change: match change {
                Change::New => "new",
                Change::Open => "open",
                Change::Resolved => "resolved",
                Change::Passed => "passed",
            },
            code: problem.code.name(),
            severity: problem.severity.name(),
            node: problem.node.map(|node| name(node, nodes)),
            service: problem.service.clone(),
            text: problem.text.clone(),
        };

        let failover = |outage: &ServiceOutage| {
            let (from, to) = outage.failover()?;
            Some(FailoverJson {
                service: outage.service.clone(),
                from: name(from, nodes),
                to: name(to, nodes),
                at: time::rfc3339_ms(outage.until?),
                outage_ms: outage.length()?.as_millis(),
                cause: outage.cause.clone(),
            })
        };

        let outage = |outage: &ServiceOutage| OutageJson {
            service: outage.service.clone(),
            number: outage.number,
            since: time::rfc3339_ms(outage.since),
            outage_ms: outage.length().unwrap_or_default().as_millis(),
            cause: outage.cause.clone(),
        };

        let subject = subject(headline, report, nodes);
        let body = body(headline, report, nodes);
        Self {
            problems: report.problems.iter().map(problem).collect(),
            failovers: report.outages.iter().filter_map(failover).collect(),
            outages: report.outages.iter().map(outage).collect(),
            ..Self::new(origin, headline.health, &subject, &body)
        }
    }
}

/// Says what has happened, and whether it is over, for those who read nothing else.
fn subject(headline: &Headline, report: &Report, nodes: &[NodeStatus]) -> String {
    let Headline { health, title, explanation, .. } = headline;
    // An outage that has ended leads the subject, unless the cluster is in a critical state now.
    // Good news would be misleading then.
    if *health != Health::Critical
        && let Some(last) = report.outages.last()
    {
        let outages = describe_outages(&report.outages, nodes);
        return format!("{title}: {outages}: {}. {explanation}", shortened(&last.cause));
    }

    // Otherwise one problem is named. It is not an absent node or lost quorum, which the
    // explanation already mentions. In a critical state, it is not a problem that has ended either.
    let is_detail = |entry: &&Entry| match entry.change {
        Change::New | Change::Open => {
            !matches!(entry.problem.code, ProblemCode::NodeAbsent | ProblemCode::NoQuorum)
        }
        Change::Resolved | Change::Passed => *health != Health::Critical,
    };
    // An overlap, in which a service ran on two nodes, has priority. Its data can be saved only if
    // somebody acts soon. Without an overlap, the first problem is taken.
    let details = report.problems.iter().filter(is_detail);
    let detail = details
        .min_by_key(|entry| entry.problem.code != ProblemCode::ServiceOverlap)
        .map(|entry| format!(" {} {}", label(entry.change), shortened(&line(entry, nodes))));
    format!("{title}: {explanation}{}", detail.unwrap_or_default())
}

fn shortened(text: &str) -> String {
    match text.char_indices().nth(SUBJECT_DETAIL_CHARS) {
        Some((end, _)) => format!("{}...", text.split_at(end).0),
        None => text.to_owned(),
    }
}

/// For example "db was down for 9.9 s, and moved from n1 to n2".
fn describe_outages(outages: &[ServiceOutage], nodes: &[NodeStatus]) -> String {
    let mut services: Vec<_> = outages.iter().map(|outage| outage.service.clone()).collect();
    services.dedup();
    let lengths = || outages.iter().filter_map(ServiceOutage::length);
    // Outages of several services are only summarized.
    let (Some(last), [service]) = (outages.last(), services.as_slice()) else {
        let longest = Span(lengths().max().unwrap_or_default());
        return format!("{} were down for up to {longest}", listed(&services));
    };

    let length = match outages.len() {
        1 => format!("for {}", Span(lengths().sum())),
        count => format!("{count} times, for {} in all", Span(lengths().sum())),
    };
    let end = match (last.failover(), last.next_node) {
        (Some((from, to)), _) => format!("moved from {} to {}", name(from, nodes), name(to, nodes)),
        (None, Some(node)) => format!("is back on {}", name(node, nodes)),
        (None, None) => "was then stopped".to_owned(),
    };
    format!("{service} was down {length}, and {end}")
}

const fn label(change: Change) -> &'static str {
    match change {
        Change::New => "New:",
        Change::Open => "Open:",
        Change::Resolved => "Resolved:",
        Change::Passed => "Passed:",
    }
}

fn body(headline: &Headline, report: &Report, nodes: &[NodeStatus]) -> String {
    // Consecutive outages of one service with the same cause share a line.
    let series = report.outages.chunk_by(|a, b| a.service == b.service && a.cause == b.cause);
    let outages = series.filter_map(|series| {
        let last = series.last()?;
        let end = Timestamp::from_nanosecond(last.until?.into()).ok()?.strftime("%F %T UTC");
        Some(format!("{}: {} (until {end})", describe_outages(series, nodes), last.cause))
    });
    let mut text = section("Outage:", outages.collect());

    // A service that was down appears both as an outage and as a problem that has ended. The
    // problem is left out, because only the outage has the true length.
    let is_recorded = |Entry { change, problem, .. }: &Entry| {
        problem.code == ProblemCode::ServiceDown
            && matches!(change, Change::Resolved | Change::Passed)
            && report.outages.iter().any(|outage| problem.service.as_ref() == Some(&outage.service))
    };
    for change in [Change::New, Change::Open, Change::Resolved, Change::Passed] {
        let entries =
            report.problems.iter().filter(|entry| entry.change == change && !is_recorded(entry));
        text += &section(label(change), entries.map(|entry| line(entry, nodes)).collect());
    }
    text += &section("Log:", log_lines(headline, report, nodes));

    let advice = match report.outages.first() {
        Some(outage) => {
            format!("For details, run `cman status` and `cman why {}`.", outage.service)
        }
        None if headline.health == Health::Good => "No action is needed.".to_owned(),
        None => "For the present state, run `cman status`.".to_owned(),
    };
    format!("{text}\n{advice}")
}

/// What the failed units of the services in a message have logged last.
fn log_lines(headline: &Headline, report: &Report, nodes: &[NodeStatus]) -> Vec<String> {
    let is_named = |service: &&ServiceStatus| {
        report.outages.iter().any(|outage| outage.service == service.name)
            || report
                .problems
                .iter()
                .any(|entry| entry.problem.service.as_ref() == Some(&service.name))
    };
    let failures = headline.services.iter().filter(is_named).flat_map(|service| &service.failures);
    failures
        .flat_map(|failure| {
            failure.log.iter().map(|line| format!("{}: {line}", name(failure.node, nodes)))
        })
        .collect()
}

fn section(label: &str, mut lines: Vec<String>) -> String {
    if lines.len() > SECTION_LINES_MAX {
        let omitted = lines.split_off(SECTION_LINES_MAX).len();
        lines.push(format!("and {omitted} more"));
    }
    lines.iter().map(|line| format!("{label:<10}{line}\n")).collect()
}

/// Describes a problem. A `Resolved` problem has ended after an alert announced it. A `Passed`
/// problem has come and gone since the last alert.
fn line(Entry { change, problem, lasted }: &Entry, nodes: &[NodeStatus]) -> String {
    let lasted = Span(Duration::from_secs(lasted.as_secs().max(1)));
    match change {
        Change::New => problem.text.clone(),
        Change::Open => format!("{} (noticed {lasted} ago)", problem.text),
        // The outage has ended. No duration is given, because this node may have seen only a part
        // of it.
        _ if problem.code == ProblemCode::ServiceDown => name_of_ended_problem(problem, nodes),
        // The problem's own text is not used, because its advice may be dangerous by now. The line
        // says "at least", because the problem may have begun before this node became the sender.
        Change::Resolved | Change::Passed => {
            format!("{}, after at least {lasted}", name_of_ended_problem(problem, nodes))
        }
    }
}

fn name_of_ended_problem(problem: &Problem, nodes: &[NodeStatus]) -> String {
    let node = problem.node.map(|node| name(node, nodes));
    match (problem.code, node, &problem.service) {
        (ProblemCode::NodeAbsent, Some(node), _) => format!("the absence of {node}"),
        (ProblemCode::NoQuorum, ..) => "the loss of quorum".to_owned(),
        (ProblemCode::Declaration, ..) => "the quorum without a majority of the nodes".to_owned(),
        (ProblemCode::ServiceDown, _, Some(service)) => {
            format!("the outage of {service}")
        }
        (ProblemCode::JobLost, _, Some(job)) => format!("the alarm about the lost run of {job}"),
        (ProblemCode::FencingOpen, Some(node), _) => format!("the wait for fencing {node}"),
        (ProblemCode::ServiceObstacle, Some(node), Some(service)) => {
            format!("the fault that kept {service} from running on {node}")
        }
        (ProblemCode::ServiceChanging, Some(node), Some(service)) => {
            format!("the slow start or stop of {service} on {node}")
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
    }
}
