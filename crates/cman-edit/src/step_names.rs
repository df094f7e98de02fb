//! Lets the OCF agents of a service keep their instance names when its list of steps changes
//! (KP-38).
//!
//! A service is a list of *steps*, such as mounts, systemd units and agents. Agents derive the
//! names of containers and the serial numbers of LUNs from their *instance name*, so it must be
//! stable. That name is the parameter `cman_name` if it is set. Otherwise it follows from the
//! position, so the second step of the service `db` is `db-2`.
//!
//! A change brings only the new list of steps. So this module first guesses which old agent each
//! new agent continues, which is called its *predecessor*. Then it writes `cman_name` wherever the
//! position no longer gives the right name.

use crate::{draft::Draft, element::Element, error::EditError, services::find_service};
use cman_config::{
    Agent, EditableFile, Step,
    agent_parameters::{NAME, default_instance, is_for_cman},
};
use std::collections::{BTreeMap, BTreeSet};

/// The agents among these steps, by their index.
fn agents(steps: &[Step]) -> BTreeMap<usize, &Agent> {
    steps.iter().enumerate().filter_map(|(index, step)| Some((index, step.agent()?))).collect()
}

/// Returns the steps `new`, with `cman_name` set so that each agent keeps the instance name that it
/// has in `old`.
#[must_use]
pub fn with_lasting_names(service: &str, old: &[Step], new: &[Step]) -> Vec<Step> {
    let old_agents = agents(old);
    let new_agents = agents(new);

    // The instance names, by index in `new`. A name that the user has written comes first.
    let mut names = BTreeMap::new();
    for (&index, agent) in &new_agents {
        if let Some(name) = agent.value(NAME) {
            names.insert(index, name.to_owned());
        }
    }

    // Other agents inherit the name of their predecessor, unless it is taken.
    for (index, old_index) in predecessors(service, &old_agents, &new_agents) {
        let Some(predecessor) = old_agents.get(&old_index) else { continue };
        let name = predecessor.instance(service, old_index);
        if !names.values().any(|taken| *taken == name) {
            names.entry(index).or_insert(name);
        }
    }

    // The remaining agents get the name for their position, or else for a position beyond the end
    // of the list. The names of old agents of the same kind are avoided, because a client may still
    // know the SCSI serial number of a removed LUN.
    for (&index, agent) in &new_agents {
        let same_kind = old_agents.iter().filter(|(_, old)| old.full_name() == agent.full_name());
        let mut taken: BTreeSet<_> =
            same_kind.map(|(&index, old)| old.instance(service, index)).collect();
        taken.extend(names.values().cloned());
        let mut candidates =
            [index].into_iter().chain(new.len()..).map(|index| default_instance(service, index));
        if let Some(free) = candidates.find(|name| !taken.contains(name)) {
            names.entry(index).or_insert(free);
        }
    }

    let mut steps = new.to_vec();
    for (index, name) in names {
        // A name that the position gives anyway is not stored. But a stored name stays, because
        // removing it would restart the service.
        let was_stored = old_agents.values().any(|old| old.value(NAME) == Some(&name));
        let is_needed = was_stored || name != default_instance(service, index);
        if let Some(Step::Agent(agent)) = steps.get_mut(index) {
            agent.set(NAME, is_needed.then_some(name));
        }
    }
    steps
}

/// A possible pairing of a new agent with an old one. The derived order compares the fields from
/// top to bottom, so the best pairing is the smallest.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Pairing {
    /// False if the new agent's `cman_name` is the old agent's instance name, which settles the
    /// matter.
    is_guess: bool,
    /// How many of the [`identifying_parameters`] differ.
    identifying_changes: usize,
    /// How many parameters differ in all.
    changes: usize,
    /// By how many positions the agent would have moved.
    distance: usize,
    new_index: usize,
    old_index: usize,
}

/// Maps the index of each new agent that has a predecessor to the index of that predecessor. The
/// most similar agents are paired first.
fn predecessors(
    service: &str,
    old: &BTreeMap<usize, &Agent>,
    new: &BTreeMap<usize, &Agent>,
) -> BTreeMap<usize, usize> {
    let mut candidates = Vec::new();
    for (&new_index, new_agent) in new {
        for (&old_index, old_agent) in old {
            if old_agent.full_name() != new_agent.full_name() {
                continue;
            }
            let is_guess = new_agent.value(NAME) != Some(&old_agent.instance(service, old_index));
            let changed =
                if is_guess { changed_parameters(old_agent, new_agent) } else { BTreeSet::new() };

            // If there are several identifying parameters and all differ, this is another resource:
            // a LUN with a new number and a new path, for example. A single change may be a
            // correction.
            let identifying = identifying_parameters(old_agent, old);
            if identifying.len() > 1 && identifying.is_subset(&changed) {
                continue;
            }
            candidates.push(Pairing {
                is_guess,
                identifying_changes: identifying.intersection(&changed).count(),
                changes: changed.len(),
                distance: new_index.abs_diff(old_index),
                new_index,
                old_index,
            });
        }
    }
    candidates.sort_unstable();

    let mut pairs = BTreeMap::new();
    for Pairing { changes, new_index, old_index, .. } in candidates {
        let are_unpaired = pairs.iter().all(|(&new, &old)| new != new_index && old != old_index);
        // Suppose that an agent differs in several parameters, and has also swapped places with an
        // agent that is already paired. Then probably one resource was removed and another one
        // added.
        let has_swapped = pairs.iter().any(|(&new, &old)| (new < new_index) != (old < old_index));
        let is_other_resource = changes > 1 && has_swapped;
        if are_unpaired && !is_other_resource {
            pairs.insert(new_index, old_index);
        }
    }
    pairs
}

fn changed_parameters<'a>(old: &'a Agent, new: &'a Agent) -> BTreeSet<&'a str> {
    let names = old.parameters.iter().chain(&new.parameters).map(|(name, _)| name.as_str());
    names.filter(|name| !is_for_cman(name) && old.value(name) != new.value(name)).collect()
}

/// The parameters that tell `agent` apart from the other agents of its kind in `all`, such as the
/// number of a LUN.
fn identifying_parameters<'a>(
    agent: &'a Agent,
    all: &BTreeMap<usize, &'a Agent>,
) -> BTreeSet<&'a str> {
    let same_kind = all.values().filter(|other| other.full_name() == agent.full_name());
    same_kind.flat_map(|other| changed_parameters(agent, other)).collect()
}

/// Applies [`with_lasting_names`] to all services of a file that is to replace `present`. Returns
/// the file, and a note for each name that was added. If either file is invalid, `new` is returned
/// unchanged.
pub fn keep_step_names(
    present: &EditableFile,
    new: &EditableFile,
) -> Result<(EditableFile, Vec<String>), EditError> {
    let before = cman_config::parse("", present.bytes());
    let after = cman_config::parse("", new.bytes());
    let (Ok(before), Ok(after)) = (before, after) else { return Ok((new.clone(), Vec::new())) };

    let document = new.document()?;
    let root = document.root_element();
    let mut draft = Draft::new(new);
    for service in &after.config.services {
        let Some(old) = before.config.services.iter().find(|old| old.name == service.name) else {
            continue;
        };
        let named = with_lasting_names(&service.name, &old.steps, &service.steps);
        let children = find_service(new, root, &service.name)?.children();
        let elements = children.filter(|child| child.has_tag_name("agent"));
        let pairs = agents(&service.steps).into_values().zip(agents(&named).into_values());
        for (element, (written, named)) in elements.zip(pairs) {
            if let (None, Some(name)) = (written.value(NAME), named.value(NAME)) {
                let parameter = Element::new("param").with("name", NAME).with("value", name);
                draft.insert(element, &parameter);
                draft.notes.push(format!(
                    "The agent {} of {} gets {NAME}={name}, so that no step changes its name.",
                    named.name, service.name
                ));
            }
        }
    }

    Ok((EditableFile::read(new.name(), &draft.content()?)?, draft.notes))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parses a list such as `-, lun n=1`. Each step is either `-` for a unit, or the name of an
    /// agent followed by its parameters.
    fn steps(text: &str) -> Vec<Step> {
        let step = |text: &str| {
            let mut words = text.split(' ');
            let name = words.next().unwrap();
            let pairs = words.filter_map(|word| word.split_once('='));
            let agent = Agent::new(name, pairs.map(|(a, b)| (a.into(), b.into())).collect());
            if name == "-" { Step::Unit("a.service".into()) } else { Step::Agent(agent) }
        };
        text.split(", ").map(step).collect()
    }

    /// A changed name would give a LUN a new serial number (KP-38).
    #[test]
    fn agents_keep_their_names_when_the_list_changes() {
        let luns = "lun n=1 path=a, lun n=2 path=b";
        // Each case has the old steps, the new steps, and the names of the new agents. A name in
        // parentheses follows from the position, and is not stored.
        for (old, new, expected) in [
            // No agent moves.
            (luns, luns, "(db-1) (db-2)"),
            (luns, "lun n=1 path=x, lun n=2 path=b, lun n=3", "(db-1) (db-2) (db-3)"),
            // A step is inserted in front. A new agent there cannot have `db-1`, so it gets the
            // first name beyond the end of the list.
            (luns, "-, lun n=1 path=a, lun n=2 path=b", "db-1 db-2"),
            (luns, "lun n=0 path=c, lun n=1 path=x, lun n=2 path=b", "db-4 db-1 db-2"),
            (luns, "target, lun n=1 path=a, lun n=2 path=b", "db-4 db-1 db-2"),
            // The LUNs are swapped, or the first is removed.
            (luns, "lun n=2 path=b, lun n=1 path=a", "db-2 db-1"),
            (luns, "lun n=2 path=b", "db-2"),
            // One LUN is replaced. The new one avoids the name of the removed one.
            (luns, "lun n=2 path=b, lun n=3 path=c", "db-2 db-3"),
            (luns, "lun n=1 path=a, lun n=3 path=c", "(db-1) db-3"),
            // `n` tells the old agents apart, so it counts more than `x`.
            ("a n=1 x=old, a n=2 x=old", "a n=0 x=old, a n=1 x=new, a n=2 x=old", "db-4 db-1 db-2"),
            // A name that the user has written wins.
            (luns, "lun n=1 path=a cman_name=x, lun n=2 path=b", "x (db-2)"),
            // An agent of another kind may reuse a name.
            ("a", "b", "(db-1)"),
            // A written name is dropped if the position gives it anyway.
            ("a", "-, a cman_name=db-2", "(db-2)"),
            // A name that was stored before stays stored.
            ("a x=1 cman_name=own", "-, a x=2", "own"),
            ("-, a cman_name=db-1", "a", "db-1"),
        ] {
            let named = with_lasting_names("db", &steps(old), &steps(new));
            let shown = agents(&named).into_iter().map(|(index, agent)| match agent.value(NAME) {
                Some(name) => name.to_owned(),
                None => format!("({})", agent.instance("db", index)),
            });
            assert_eq!(Vec::from_iter(shown).join(" "), expected, "{old} becomes {new}");
            assert_eq!(with_lasting_names("db", &named, &steps(new)), named, "{new} again");
        }
    }

    /// A step after the agent leaves its position alone. One before it makes `cman_name` necessary
    /// (KP-38).
    #[test]
    fn a_file_that_inserts_a_step_gets_the_names() {
        let file = |steps: &str| {
            let text = format!(
                "<cluster name='a' config_version='1'><clusternodes>
                 <clusternode name='n1' nodeid='1'><fence><method name='m'><device name='d'/>
                 </method></fence></clusternode></clusternodes><fence_daemon automatic='1'/>
                 <fencedevices><fencedevice name='d' agent='fence_dummy'/></fencedevices>
                 <services><service name='db'>{steps}</service></services></cluster>"
            );
            EditableFile::read("", text.as_bytes()).unwrap()
        };
        let old = file("<agent name='lun'/>");
        let appended = file("<agent name='lun'/><unit name='a'/>");
        assert_eq!(keep_step_names(&old, &appended).unwrap().0.bytes(), appended.bytes());

        let inserted = file("<unit name='a'/><agent name='lun'/>");
        let (kept, _) = keep_step_names(&old, &inserted).unwrap();
        let config = cman_config::parse("", kept.bytes()).unwrap().config;
        assert_eq!(config.services[0].steps, steps("-, lun cman_name=db-1"));
        assert_eq!(keep_step_names(&kept, &inserted).unwrap().0.bytes(), kept.bytes());
    }
}
