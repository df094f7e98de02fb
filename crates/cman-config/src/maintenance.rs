//! The element `maintenance`: for a limited time, a long token timeout, or services that are left
//! alone.

use crate::{
    code::Code,
    diagnostic::Findings,
    read_services::node_names,
    text::shown,
    value::{Number, attribute, child, required, span_of},
};
use core::time::Duration;
use jiff::Timestamp;
use roxmltree::Node;

/// The longest token timeout of a maintenance.
pub const MAINTENANCE_TOKEN_MAX: Duration = Duration::from_secs(1500);

/// A maintenance. Its token timeout holds while the element exists, whatever the time is.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Maintenance {
    /// The token timeout for this time.
    pub token: Option<Duration>,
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
    let help = "write the milliseconds of 2.5 times the outage, or use `cman maintenance begin`";
    let token =
        Number { unit: " ms", ..Number::new(1..=MAINTENANCE_TOKEN_MAX.as_secs() * 1000, help) };
    let token = token.of(element, "token", findings).map(Duration::from_millis);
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
    Some(Maintenance { token, until: until(element, findings)?, services, reason })
}

fn until(element: Node<'_, '_>, findings: &mut Findings<'_>) -> Option<u64> {
    let example = "its end, such as until=\"2027-01-09T14:30:00Z\"";
    let given = required(element, "until", example, findings)?;
    let time = given.value().trim().parse::<Timestamp>().ok();
    let seconds = time.and_then(|time| u64::try_from(time.as_second()).ok());
    if seconds.is_none() {
        let found = shown(given.value());
        let message = format!("`until` is \"{found}\", expected a date and a time with its zone");
        findings.report(
            Code::BadMaintenance,
            given.range_value(),
            message,
            format!("write {example}"),
        );
    }
    seconds
}
