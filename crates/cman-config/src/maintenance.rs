//! The element `maintenance`: for a limited time, a larger tolerance, or services that are left
//! alone.

use crate::{
    cluster_settings::{MAINTENANCE_TOKEN, MAINTENANCE_TOLERANCE},
    code::Code,
    diagnostic::Findings,
    read_services::node_names,
    text::shown,
    value::{attribute, child, required, span_of},
};
use cman_types::{
    FeatureLevel,
    timeouts::{token_for_tolerance, tolerance_of_token},
};
use core::time::Duration;
use jiff::Timestamp;
use roxmltree::Node;

/// A maintenance. Its timeouts hold while the element exists, whatever the time is.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Maintenance {
    /// The token timeout for this time. It stands in for a tolerance below feature level 5.
    pub token: Option<Duration>,
    /// The tolerance for this time.
    pub tolerance: Option<Duration>,
    /// Its planned end, in seconds since 1970.
    pub until: u64,
    /// The services that are left alone.
    pub services: Covered,
    /// The words of the operator; may be empty.
    pub reason: String,
}

/// The services of a maintenance.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Covered {
    /// All, also those that are added meanwhile.
    All,
    /// These. A service may have been removed meanwhile.
    Named(Vec<String>),
}

impl Maintenance {
    /// The longest reason, in bytes.
    pub const REASON_MAX: usize = 200;

    /// This maintenance with an announced outage, in the best form that the feature level has.
    #[must_use]
    pub fn with_outage(self, outage: Duration, level: FeatureLevel) -> Self {
        if level >= FeatureLevel::TOLERANCE {
            Self { token: None, tolerance: Some(outage), ..self }
        } else {
            Self { token: Some(token_for_tolerance(outage)), tolerance: None, ..self }
        }
    }

    /// The outage that it announces, if it announces one.
    #[must_use]
    pub fn outage(&self) -> Option<Duration> {
        self.token.map(tolerance_of_token).max(self.tolerance)
    }

    /// Its planned end, as the file has it.
    #[must_use]
    pub fn until_text(&self) -> String {
        let time = i64::try_from(self.until).ok().and_then(|it| Timestamp::from_second(it).ok());
        time.unwrap_or(Timestamp::MAX).to_string()
    }

    /// Whether it leaves this service alone.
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
    let services = match attribute(element, "services").map_or("*", |it| it.value().trim()) {
        "*" => Covered::All,
        names => Covered::Named(node_names(names).map(str::to_owned).collect()),
    };
    let reason = attribute(element, "reason").map_or("", |it| it.value()).to_owned();
    if reason.len() > Maintenance::REASON_MAX {
        let (length, most) = (reason.len(), Maintenance::REASON_MAX);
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
