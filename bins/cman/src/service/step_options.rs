//! Converts between the steps of a service and the options `--drbd`, `--mount`, `--unit` and
//! `--agent`.
//!
//! The *steps* are the parts of a service, in the order in which they start. Each option gives one
//! step, and the name of the option is the *kind* of that step.

mod mount;

use super::agent_option;
use cman_config::Step;
use cman_tool_support::Failure;

/// Parses the value of the option `kind`, which is one of [`Step::KINDS`]. The values within the
/// step are validated later, with the whole configuration.
pub(crate) fn parse(kind: &str, text: &str) -> Result<Step, Failure> {
    let step = match kind {
        "drbd" => Ok(Step::Drbd(text.trim().to_owned())),
        "mount" => mount::parse(text).map(Step::Mount),
        "agent" => agent_option::parse(text).map(Step::Agent),
        // Users of Pacemaker write a unit as `systemd:NAME`.
        _ => Ok(Step::Unit(text.strip_prefix("systemd:").unwrap_or(text).to_owned())),
    }?;
    if step.rewrites_routes() {
        return Err(Failure::new(
            "The agent IPsrcaddr leaves a node without routes when its address is removed.",
            "Leave it out, and give the service `--address-source` instead.",
        ));
    }
    Ok(step)
}

/// The value of the option that gives this step. Parameters that are marked as secret are shown as
/// `-`.
pub(super) fn text(step: &Step) -> String {
    match step {
        Step::Drbd(name) | Step::Unit(name) => name.clone(),
        Step::Mount(given) => mount::text(given),
        Step::Agent(agent) => {
            agent_option::text(agent, |name| agent.marked_secrets().any(|secret| secret == name))
        }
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
