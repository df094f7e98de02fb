//! Reads the element `postgresql`, and the attributes that cman writes for it (PG-01).
//!
//! Such a service has a copy of its database on each of two nodes. The instance itself is
//! configured outside `cluster.conf`, and is checked later, on those nodes.

use super::{Placed, has, steps::is_name};
use crate::{
    code::Code,
    diagnostic::Findings,
    services::settings::{self, GENERATION, REPLICATION_PASSWORD},
    steps::Step,
    text::shown,
    value::{Number, attribute, required, span_of},
};
use cman_types::secret::HIDDEN;
use roxmltree::Node;

/// The health check of the package, which is the default for such a service.
pub(super) const CHECK: &str = "/usr/lib/cman/checks/postgresql";

pub(super) fn instance(element: Node<'_, '_>, findings: &mut Findings<'_>) -> Option<String> {
    let given = required(element, "instance", "instance=\"17/main\"", findings)?;
    let instance = given.value().trim();
    // Debian's unit cannot start an instance with a dash in its name.
    let is_valid = instance.split_once('/').is_some_and(|(version, name)| {
        is_name(version, "") && version.bytes().all(|c| c.is_ascii_digit()) && is_name(name, "_.")
    });
    if is_valid {
        return Some(instance.to_owned());
    }
    let message = format!("\"{}\" is not an instance of PostgreSQL", shown(instance));
    let help = "write the version and the name that `pg_lsclusters` shows, such as 17/main; the \
                name may have letters, digits, `_` and `.`";
    findings.report(Code::BadService, given.range_value(), message, help);
    None
}

/// Reports a further step, and settings that make sense only for other steps.
pub(super) fn check_alone(
    service: Node<'_, '_>,
    steps: &[Placed<Step>],
    findings: &mut Findings<'_>,
) {
    if let Some((_, span)) = steps.get(1) {
        let message = "a service with a replicated PostgreSQL can have no other step";
        let help = "make the other steps a service of their own";
        findings.report(Code::BadService, span.clone(), message, help);
    }
    let unused = [
        &settings::FENCING,
        &settings::STOP_TIME,
        &settings::STOP_TIMEOUT,
        &settings::STORAGE_TIMEOUT,
    ];
    for name in unused.map(|setting| setting.name).into_iter().filter(|name| has(service, name)) {
        let message = format!("`{name}` does not apply to a replicated PostgreSQL");
        findings.report(Code::BadService, span_of(service, name), message, "leave it out");
    }
}

/// The generation is 0 in a file that leaves the values which cman writes to `cman config apply`.
pub(super) fn generation(service: Node<'_, '_>, findings: &mut Findings<'_>) -> u64 {
    let help = "restore the value that cman has written";
    Number::new(1..=u64::MAX, help).of(service, GENERATION.name, findings).unwrap_or(0)
}

/// The password goes into SQL and into a password file, so it may have no special characters.
pub(super) fn password(service: Node<'_, '_>, findings: &mut Findings<'_>) -> String {
    let Some(given) = attribute(service, REPLICATION_PASSWORD.name) else { return String::new() };
    if given.value() == HIDDEN || is_name(given.value(), "") {
        return given.value().to_owned();
    }
    let message = "`replication_password` must consist of up to 64 letters and digits";
    let help = "restore the value that cman has written";
    findings.report(Code::BadService, given.range_value(), message, help);
    String::new()
}
