//! Converts between the steps of a service and the options `--drbd`, `--mount`, `--unit` and
//! `--agent`.
//!
//! The *steps* are the parts of a service, in the order in which they start. Each option gives one
//! step, and the name of the option is the *kind* of that step.

mod mount;

use super::{agent_option, pacemaker_words::Class};
use cman_config::Step;
use cman_tool_support::Failure;

/// Parses the value of the option `kind`, which is one of [`Step::KINDS`]. The values within the
/// step are validated later, with the whole configuration.
pub(crate) fn parse(kind: &str, text: &str) -> Result<Step, Failure> {
    let step = match kind {
        "drbd" => Ok(Step::Drbd(text.trim().to_owned())),
        "postgresql" => Ok(Step::Postgresql(text.trim().to_owned())),
        "mount" => mount::parse(text).map(Step::Mount),
        "agent" => agent_option::parse(text).map(Step::Agent),
        _ => unit(text).map(Step::Unit),
    }?;
    if step.rewrites_routes() {
        return Err(Failure::new(
            "The agent IPsrcaddr leaves a node without routes when its address is removed.",
            "Leave it out, and give the service `--address-source` instead.",
        ));
    }
    Ok(step)
}

/// Parses the value of `--unit`. Users of Pacemaker write a unit as `systemd:NAME`, and get advice
/// if they use another of its classes.
fn unit(text: &str) -> Result<String, Failure> {
    if let Some(name) = text.strip_prefix("systemd:") {
        return Ok(name.to_owned());
    }
    match Class::split(text) {
        Some((class, name)) => Err(class.refusal("--unit", name)),
        None => Ok(text.to_owned()),
    }
}

/// The value of the option that gives this step. Parameters that are marked as secret are shown as
/// `-`.
pub(super) fn text(step: &Step) -> String {
    match step {
        Step::Drbd(name) | Step::Postgresql(name) | Step::Unit(name) => name.clone(),
        Step::Mount(given) => mount::text(given),
        Step::Agent(agent) => {
            agent_option::text(agent, |name| agent.marked_secrets().any(|secret| secret == name))
        }
    }
}

/// Explains the placeholders in a failure that quotes one of these steps' agents. The nodes replace
/// the values of parameters with `${NAME}` (KP-39), which looks like a mistake in a shell script.
pub(crate) fn explain_masked_values(failure: Failure, steps: &[Step]) -> Failure {
    let parameters = steps.iter().filter_map(Step::agent).flat_map(|agent| &agent.parameters);
    let mut names = parameters.map(|(name, _)| name);
    match names.find(|name| failure.sentence.contains(&format!("${{{name}}}"))) {
        Some(name) => failure.then(&format!(
            "${{{name}}} stands for the value that you gave as `{name}=`. The agent received that \
             value, but cman keeps it out of messages in case it contains a password."
        )),
        None => failure,
    }
}

/// Returns the steps that a service has after `cman service set`.
///
/// The `given` steps replace the old ones of the same kinds, and the kinds in `unset` are removed.
/// Steps of other kinds stay, so that a new `--unit` does not start without its mount. If any stay,
/// the given steps take the places of the replaced ones, so both must have the same sequence of
/// kinds.
pub(super) fn merge(old: &[Step], given: &[Step], unset: &[&str]) -> Result<Vec<Step>, Failure> {
    let mut steps: Vec<_> =
        old.iter().filter(|step| !unset.contains(&step.kind())).cloned().collect();
    let is_replaced = |step: &Step| given.iter().any(|new| new.kind() == step.kind());
    if steps.iter().all(is_replaced) {
        return Ok(given.to_vec());
    }

    let replaced_kinds = steps.iter().filter(|step| is_replaced(step)).map(Step::kind);
    if !replaced_kinds.eq(given.iter().map(Step::kind)) {
        let present: Vec<_> = steps.iter().map(Step::to_string).collect();
        return Err(Failure::new(
            format!(
                "It is not clear where these steps belong among the existing ones: {}.",
                present.join(", ")
            ),
            "Give all steps in order. `cman service show` lists the existing ones.",
        ));
    }

    for (step, new) in steps.iter_mut().filter(|step| is_replaced(step)).zip(given) {
        step.clone_from(new);
    }
    Ok(steps)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_unit_with_a_class_of_pacemaker_is_accepted_or_explained() {
        assert_eq!(parse("unit", "systemd:apache2"), Ok(Step::Unit("apache2".to_owned())));
        assert_eq!(parse("unit", "getty@a:b"), Ok(Step::Unit("getty@a:b".to_owned())));

        for (given, expected) in [
            ("lsb:shipper", "`--unit shipper`"),
            ("service:shipper", "`--unit shipper`"),
            ("ocf:heartbeat:mysql password=hush", "`--agent 'ocf:heartbeat:mysql ...'`"),
            ("stonith:fence_apc", "`cman fence add`"),
        ] {
            let message = parse("unit", given).unwrap_err().to_string();
            assert!(message.contains(expected) && !message.contains("hush"), "{message}");
        }
    }

    #[test]
    fn a_masked_value_is_explained_and_stays_hidden() {
        let steps = [parse("agent", "apache configfile=/etc/hush port=80").unwrap()];
        let advice = |sentence| explain_masked_values(Failure::new(sentence, ""), &steps).advice;

        let explanation = advice("${configfile} not found");
        assert!(explanation.contains("`configfile=`") && !explanation.contains("hush"));
        assert_eq!(advice("httpd not found"), "");
    }

    #[test]
    fn a_change_drops_no_step_of_another_kind() {
        // A word with a colon is a mount, and any other is a unit.
        let steps = |list: &str| -> Vec<_> {
            let kind = |word: &str| if word.contains(':') { "mount" } else { "unit" };
            list.split_whitespace().map(|word| parse(kind(word), word).unwrap()).collect()
        };
        // The service has a mount, followed by the unit `a`. The second argument is the kinds to
        // unset.
        let merged = |given, unset| merge(&steps("/d:/m a"), &steps(given), unset).ok();

        // The unit is replaced, and the mount stays.
        assert_eq!(merged("b", &[]), Some(steps("/d:/m b")));
        // All kinds are given, so any order is accepted.
        assert_eq!(merged("b /e:/m c", &[]), Some(steps("b /e:/m c")));
        // Two units have no obvious places around the mount, unless that is removed.
        assert_eq!(merged("b c", &[]), None);
        assert_eq!(merged("b c", &["mount"]), Some(steps("b c")));
        assert_eq!(merged("", &["unit"]), Some(steps("/d:/m")));
    }
}
