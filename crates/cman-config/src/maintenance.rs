//! The element `maintenance`, which announces planned work.
//!
//! During a maintenance the cluster tolerates a longer outage, or does not monitor some services,
//! or both.

use crate::{
    cluster_settings::{MAINTENANCE_TOKEN, MAINTENANCE_TOLERANCE},
    code::Code,
    diagnostic::Findings,
    read_services::node_names,
    text::shown,
    value::{attribute, child, required, span_of},
};
use cman_types::timeouts::tolerance_of_token;
use core::time::Duration;
use jiff::Timestamp;
use roxmltree::Node;

/// A maintenance. Its timeouts apply for as long as the element exists, even after `until`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Maintenance {
    /// The token timeout, for which a node may be silent, during the maintenance. A file may
    /// announce an outage by this timeout instead of `tolerance`.
    pub token: Option<Duration>,
    /// The longest outage that has no effect during the maintenance.
    pub tolerance: Option<Duration>,
    /// Its planned end, in seconds since 1970.
    pub until: u64,
    /// The services that are not monitored.
    pub services: Covered,
    /// The operator's description of the work, which may be empty.
    pub reason: String,
}

/// The services of a maintenance.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Covered {
    /// All services, including those that are added during the maintenance.
    All,
    /// The services with these names. Some of them may no longer exist.
    Named(Vec<String>),
}

impl Maintenance {
    /// The longest reason, in bytes.
    pub const REASON_MAX: usize = 200;

    /// Announces an outage, in place of any that it has announced so far.
    #[must_use]
    pub fn with_outage(self, outage: Duration) -> Self {
        Self { token: None, tolerance: Some(outage), ..self }
    }

    /// The outage that it announces, if it announces one. If both forms are given, the longer
    /// outage counts.
    #[must_use]
    pub fn outage(&self) -> Option<Duration> {
        self.token.map(tolerance_of_token).max(self.tolerance)
    }

    /// Its planned end, as the file has it.
    #[must_use]
    pub fn until_text(&self) -> String {
        let time =
            i64::try_from(self.until).ok().and_then(|seconds| Timestamp::from_second(seconds).ok());
        time.unwrap_or(Timestamp::MAX).to_string()
    }

    /// Whether this service is not monitored.
    #[must_use]
    pub fn covers(&self, service: &str) -> bool {
        match &self.services {
            Covered::All => true,
            Covered::Named(names) => names.iter().any(|name| name == service),
        }
    }
}

pub(crate) fn read(root: Node<'_, '_>, findings: &mut Findings<'_>) -> Option<Maintenance> {
    let element = child(root, "maintenance")?;
    let token = MAINTENANCE_TOKEN.read(element, findings).map(Duration::from_millis);
    let tolerance = MAINTENANCE_TOLERANCE.read(element, findings).map(Duration::from_millis);

    let services = match attribute(element, "services").map_or("*", |given| given.value().trim()) {
        "*" => Covered::All,
        // The list of services has the same syntax as a list of nodes.
        names => Covered::Named(node_names(names).map(str::to_owned).collect()),
    };

    let reason = attribute(element, "reason").map_or("", |given| given.value()).to_owned();
    if reason.len() > Maintenance::REASON_MAX {
        let length = reason.len();
        let most = Maintenance::REASON_MAX;
        let message = format!("`reason` has {length} bytes, expected at most {most}");
        findings.report(Code::BadMaintenance, span_of(element, "reason"), message, "shorten it");
    }
    Some(Maintenance { token, tolerance, until: until(element, findings)?, services, reason })
}

fn until(element: Node<'_, '_>, findings: &mut Findings<'_>) -> Option<u64> {
    let example = "its end, such as until=\"2027-01-09T14:30:00Z\"";
    let given = required(element, "until", example, findings)?;
    let time = given.value().trim().parse::<Timestamp>().ok();
    let seconds = time.and_then(|time| u64::try_from(time.as_second()).ok());
    if seconds.is_none() {
        let found = shown(given.value());
        let message = format!("`until` is \"{found}\", expected a date and time with a time zone");
        findings.report(
            Code::BadMaintenance,
            given.range_value(),
            message,
            format!("write {example}"),
        );
    }
    seconds
}
