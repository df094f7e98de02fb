//! Reads the steps of a service: the things that start in order, and stop in reverse.
//!
//! A service has either the attribute `unit` as its only step, or a sequence of the elements
//! `drbd`, `mount`, `unit` and `agent`, or the element `postgresql`.

use super::{Placed, drbd, mounts, postgresql, within_limit};
use crate::{
    agent_parameters::{NAME, SECRET},
    code::Code,
    diagnostic::Findings,
    own_units::{is_own_unit, is_refused_in_files},
    steps::{Agent, STEPS_MAX, Step},
    text::shown,
    value::{children, is_named, optional, required, span_of, tag_span},
};
use cman_types::secret::HIDDEN;
use roxmltree::{Attribute, Node};

/// systemd's limit for the name of a unit, in bytes.
const UNIT_NAME_MAX: usize = 255;
/// The longest name of a provider, an agent or a parameter, in bytes.
const NAME_MAX: usize = 64;
/// An agent gets its parameters as environment variables. This limit and the next keep them far
/// below Linux's limit for an environment.
const PARAMETERS_MAX: usize = 64;
const VALUE_MAX: usize = 4096;

/// The kinds of units that can be started and stopped.
const UNIT_SUFFIXES: [&str; 8] =
    ["service", "target", "mount", "automount", "socket", "timer", "path", "swap"];

pub(super) fn elements<'a, 'input>(
    service: Node<'a, 'input>,
) -> impl Iterator<Item = Node<'a, 'input>> {
    service.children().filter(|&child| Step::KINDS.iter().any(|kind| is_named(child, kind)))
}

/// Returns the valid steps, each with its position in the file, and reports the others.
pub(super) fn read(service: Node<'_, '_>, findings: &mut Findings<'_>) -> Vec<Placed<Step>> {
    let elements = within_limit(elements(service), STEPS_MAX, "steps", findings);
    let Some(given) = optional(service, "unit", findings) else {
        return elements.into_iter().filter_map(|element| step(element, findings)).collect();
    };
    if !elements.is_empty() {
        let message = "the service has both `unit` and steps, so their order is unknown";
        let help = "write `<unit name=\"...\"/>` at its place among the steps";
        findings.report(Code::BadService, given.range_value(), message, help);
    }
    Vec::from_iter(unit(&given, findings).map(|unit| (Step::Unit(unit), given.range_value())))
}

fn step(element: Node<'_, '_>, findings: &mut Findings<'_>) -> Option<Placed<Step>> {
    if is_named(element, "mount") {
        return Some((Step::Mount(mounts::read(element, findings)?), span_of(element, "device")));
    }
    if is_named(element, "drbd") {
        return Some((
            Step::Drbd(drbd::resource(element, findings)?),
            span_of(element, "resource"),
        ));
    }
    if is_named(element, "postgresql") {
        let instance = postgresql::instance(element, findings)?;
        return Some((Step::Postgresql(instance), span_of(element, "instance")));
    }
    let name = required(element, "name", "name=\"...\"", findings)?;
    let step = if is_named(element, "unit") {
        Step::Unit(unit(&name, findings)?)
    } else {
        Step::Agent(agent(element, &name, findings)?)
    };
    Some((step, name.range_value()))
}

/// Returns the full name of a unit. As in `systemctl`, the default suffix is `.service`.
fn unit(given: &Attribute<'_, '_>, findings: &mut Findings<'_>) -> Option<String> {
    let text = given.value().trim();
    let split = text.rsplit_once('.').filter(|(_, suffix)| UNIT_SUFFIXES.contains(suffix));
    let (stem, suffix) = split.unwrap_or((text, "service"));
    let unit = format!("{stem}.{suffix}");

    let is_name = unit.len() <= UNIT_NAME_MAX
        && !unit.starts_with(['-', '.', '@'])
        && stem.chars().all(|c| c.is_ascii_alphanumeric() || ":-_.\\@".contains(c));
    let (problem, help) = if !is_name {
        (
            "is not a valid unit name",
            "write one name, such as nginx.service; each further unit is a step of its own",
        )
    } else if stem.ends_with('@') {
        ("is a template", "write the name of an instance, such as postgresql@15-main.service")
    } else if is_own_unit(&unit) {
        ("is part of the cluster itself", "write a unit that must run on one node only")
    } else {
        return Some(unit);
    };

    // A malformed name and a template are errors. So are cman's own units, except that those which
    // a stored configuration may have only get a warning, and remain usable.
    let message = format!("the unit \"{}\" {problem}", shown(text));
    let is_usable = is_name && !stem.ends_with('@') && !is_refused_in_files(&unit);
    let code = if is_usable { Code::OwnUnit } else { Code::BadService };
    findings.report(code, given.range_value(), message, help);
    is_usable.then_some(unit)
}

fn agent(
    element: Node<'_, '_>,
    name: &Attribute<'_, '_>,
    findings: &mut Findings<'_>,
) -> Option<Agent> {
    let agent = Agent::new(name.value().trim(), parameters(element, findings));
    if let Some(kind) = agent.built_in_alternative() {
        let help = format!("use `--{kind}`, or the element `{kind}`");
        let message =
            format!("the agent {} would hide the service's mount or address from cman", agent.name);
        findings.report(Code::BadService, name.range_value(), message, help);
        return None;
    }

    if is_name(&agent.provider, "-_.") && is_name(&agent.name, "-_.") {
        check_own_parameters(&agent, element, findings);
        return Some(agent);
    }
    let message =
        format!("the agent is \"{}\", expected NAME or PROVIDER:NAME", shown(name.value()));
    let help = "write the name of a file in /usr/lib/ocf/resource.d/heartbeat, such as exportfs";
    findings.report(Code::BadService, name.range_value(), message, help);
    None
}

/// Checks the two parameters that are meant for cman itself: the agent's instance name, and the
/// list of its secret parameters. In a redacted copy of the file, both values are hidden and cannot
/// be checked.
fn check_own_parameters(agent: &Agent, element: Node<'_, '_>, findings: &mut Findings<'_>) {
    if let Some(name) = agent.value(NAME).filter(|&name| name != HIDDEN && !is_name(name, "-_.")) {
        let message = format!("`{NAME}` is \"{}\", which is not a valid name", shown(name));
        let help = "write up to 64 letters, digits, `-`, `_` and `.`, such as lun1";
        findings.report(Code::BadService, tag_span(element), message, help);
    }
    // The message does not quote the unknown word, because the operator may have listed a secret in
    // place of its name.
    if agent.marked_secrets().any(|name| name != HIDDEN && agent.value(name).is_none()) {
        let message = format!("`{SECRET}` has a word that is not a parameter of this step");
        let help = "list the names of the secret parameters, separated by commas";
        findings.report(Code::BadService, tag_span(element), message, help);
    }
}

fn parameters(agent: Node<'_, '_>, findings: &mut Findings<'_>) -> Vec<(String, String)> {
    let mut found: Vec<(String, String)> = Vec::new();
    for element in within_limit(children(agent, "param"), PARAMETERS_MAX, "parameters", findings) {
        let name = required(element, "name", "name=\"...\"", findings);
        let value = required(element, "value", "value=\"...\"", findings);
        let Some((name, value)) = name.zip(value) else { continue };
        let name = name.value();
        let value = value.value();

        let (problem, help) = if !is_name(name, "_") {
            (
                "must consist of letters, digits and `_`".to_owned(),
                "see the manual page of the agent",
            )
        } else if found.iter().any(|(earlier, _)| earlier == name) {
            ("is given twice".to_owned(), "give it once")
        } else if value.len() > VALUE_MAX {
            (format!("has {} bytes, expected at most {VALUE_MAX}", value.len()), "shorten it")
        } else {
            found.push((name.to_owned(), value.to_owned()));
            continue;
        };
        let message = format!("the parameter \"{}\" {problem}", shown(name));
        findings.report(Code::BadService, tag_span(element), message, help);
    }
    found
}

/// Whether `text` begins with a letter or a digit, is not too long, and has only letters, digits
/// and the characters in `others`.
pub(super) fn is_name(text: &str, others: &str) -> bool {
    text.len() <= NAME_MAX
        && text.starts_with(|c: char| c.is_ascii_alphanumeric())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || others.contains(c))
}
