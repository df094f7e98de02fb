//! Steps as the options `--drbd`, `--mount`, `--unit` and `--agent`.

mod mount;

use super::agent_option;
use cman_config::Step;
use cman_tool_support::Failure;

/// The step of an option in [`Step::KINDS`]. The check of the configuration judges its values.
pub(crate) fn parse(kind: &str, text: &str) -> Result<Step, Failure> {
    let step = match kind {
        "drbd" => Ok(Step::Drbd(text.trim().to_owned())),
        "mount" => mount::parse(text).map(Step::Mount),
        "agent" => agent_option::parse(text).map(Step::Agent),
        // Pacemaker writes the class of a resource before its name.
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

/// The value of the option that gives this step, without the parameters that are marked as secret.
pub(super) fn text(step: &Step) -> String {
    match step {
        Step::Drbd(name) | Step::Unit(name) => name.clone(),
        Step::Mount(given) => mount::text(given),
        Step::Agent(agent) => {
            agent_option::text(agent, |name| agent.marked_secrets().any(|secret| secret == name))
        }
    }
}

/// All steps after `cman service set`. Those of a kind that is neither given nor unset stay, so
/// that another `--unit` does not start without its mount.
pub(super) fn merge(old: &[Step], given: &[Step], unset: &[&str]) -> Result<Vec<Step>, Failure> {
    let mut steps: Vec<_> = old.iter().filter(|it| !unset.contains(&it.kind())).cloned().collect();
    let is_replaced = |step: &Step| given.iter().any(|it| it.kind() == step.kind());
    if steps.iter().all(is_replaced) {
        return Ok(given.to_vec());
    }
    if !steps.iter().filter(|it| is_replaced(it)).map(Step::kind).eq(given.iter().map(Step::kind)) {
        let present: Vec<_> = steps.iter().map(Step::to_string).collect();
        return Err(Failure::new(
            format!(
                "It is not clear where these steps belong among the existing ones: {}.",
                present.join(", ")
            ),
            "Give all steps in order. `cman service show` lists the existing ones.",
        ));
    }
    steps
        .iter_mut()
        .filter(|it| is_replaced(it))
        .zip(given)
        .for_each(|(old, new)| old.clone_from(new));
    Ok(steps)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_drops_no_step_of_another_kind() {
        let steps = |list: &str| -> Vec<_> {
            let kind = |word: &str| if word.contains(':') { "mount" } else { "unit" };
            list.split_whitespace().map(|word| parse(kind(word), word).unwrap()).collect()
        };
        let merged = |given, unset| merge(&steps("/d:/m a"), &steps(given), unset).ok();
        assert_eq!(merged("b", &[]), Some(steps("/d:/m b")));
        assert_eq!(merged("b /e:/m c", &[]), Some(steps("b /e:/m c")));
        assert_eq!(merged("b c", &[]), None);
        assert_eq!(merged("b c", &["mount"]), Some(steps("b c")));
        assert_eq!(merged("", &["unit"]), Some(steps("/d:/m")));
    }
}
