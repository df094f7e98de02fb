//! Lets agents keep their instance names when the steps of a service change (KP-38).
//!
//! Without the parameter `cman_name`, an agent is named after its position. So the parameter is
//! written for each agent whose position no longer gives its name.

use crate::{draft::Draft, element::Element, error::EditError, services::find_service};
use cman_config::{
    Agent, EditableFile, Step,
    agent_parameters::{NAME, default_instance, is_for_cman},
};
use cman_types::FeatureLevel;
use std::collections::{BTreeMap, BTreeSet};

/// The agents among these steps, by their index.
fn agents(steps: &[Step]) -> BTreeMap<usize, &Agent> {
    steps.iter().enumerate().filter_map(|(index, step)| Some((index, step.agent()?))).collect()
}

/// The steps `new`, in which each agent that `old` has too keeps its instance name.
#[must_use]
pub fn with_lasting_names(service: &str, old: &[Step], new: &[Step]) -> Vec<Step> {
    let (old_agents, new_agents) = (agents(old), agents(new));
    let predecessors = predecessors(service, &old_agents, &new_agents);

    let mut names = BTreeMap::new();
    for (&index, agent) in &new_agents {
        names.extend(agent.value(NAME).map(|name| (index, name.to_owned())));
    }
    for (&index, &predecessor) in &predecessors {
        let Some(old) = old_agents.get(&predecessor) else { continue };
        let name = old.instance(service, predecessor);
        if !names.values().any(|taken| *taken == name) {
            names.entry(index).or_insert(name);
        }
    }
    for (&index, agent) in &new_agents {
        // A client may still know the SCSI serial number of an agent that this change removes.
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
        // A name that the position gives anyway is not stored, so that the change needs no higher
        // feature level. One that is stored already stays, because its removal would be a restart.
        let was_stored = old_agents.values().any(|old| old.value(NAME) == Some(&name));
        let is_needed = was_stored || name != default_instance(service, index);
        if let Some(Step::Agent(agent)) = steps.get_mut(index) {
            agent.set(NAME, is_needed.then_some(name));
        }
    }
    steps
}

/// Finds for each new agent the old one that it continues. The most similar ones are paired first.
fn predecessors(
    service: &str,
    old: &BTreeMap<usize, &Agent>,
    new: &BTreeMap<usize, &Agent>,
) -> BTreeMap<usize, usize> {
    let mut candidates = Vec::new();
    for (&new_index, new_agent) in new {
        for (&old_index, old_agent) in old {
            if old_agent.full_name() == new_agent.full_name() {
                let is_named =
                    new_agent.value(NAME) == Some(&old_agent.instance(service, old_index));
                let changed = if is_named {
                    BTreeSet::new()
                } else {
                    changed_parameters(old_agent, new_agent)
                };
                // The parameters that tell the old agents apart, such as the number of a LUN, say
                // the most about which one this is. If several have all changed, it is a new one.
                let identifying = identifying_parameters(old_agent, old);
                if identifying.len() > 1 && identifying.is_subset(&changed) {
                    continue;
                }
                let changes = (identifying.intersection(&changed).count(), changed.len());
                let distance = new_index.abs_diff(old_index);
                candidates.push((!is_named, changes, distance, new_index, old_index));
            }
        }
    }
    candidates.sort_unstable();

    let mut pairs = BTreeMap::new();
    for (_, (_, changes), _, new_index, old_index) in candidates {
        let is_free = pairs.iter().all(|(&new, &old)| new != new_index && old != old_index);
        // With several other values and on the other side of a step that stays, it is another
        // resource: one LUN was removed, and one was added.
        let has_moved = pairs.iter().any(|(&new, &old)| (new < new_index) != (old < old_index));
        if is_free && (changes <= 1 || !has_moved) {
            pairs.insert(new_index, old_index);
        }
    }
    pairs
}

fn changed_parameters<'a>(old: &'a Agent, new: &'a Agent) -> BTreeSet<&'a str> {
    let names = old.parameters.iter().chain(&new.parameters).map(|(name, _)| name.as_str());
    names.filter(|name| !is_for_cman(name) && old.value(name) != new.value(name)).collect()
}

/// The parameters in which an agent differs from others of its kind.
fn identifying_parameters<'a>(
    agent: &'a Agent,
    all: &BTreeMap<usize, &'a Agent>,
) -> BTreeSet<&'a str> {
    let same_kind = all.values().filter(|other| other.full_name() == agent.full_name());
    same_kind.flat_map(|other| changed_parameters(agent, other)).collect()
}

/// Does the same for a whole file that is to replace `present`. Returns the file, and a sentence
/// for each name that was added to it. A file that cannot be used is returned as it is.
///
/// # Errors
/// The encoding of the file does not permit the change.
pub fn keep_step_names(
    present: &EditableFile,
    new: &EditableFile,
) -> Result<(EditableFile, Vec<String>), EditError> {
    // A file may lack the level of the cluster, without which its steps would not be read.
    let leveled = crate::keep_level(present, new)?;
    let [Ok(before), Ok(after)] =
        [present, &leveled].map(|file| cman_config::parse("", file.bytes()))
    else {
        return Ok((new.clone(), Vec::new()));
    };
    let document = new.document()?;
    let (root, mut draft) = (document.root_element(), Draft::new(new));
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
                draft
                    .insert(element, &Element::new("param").with("name", NAME).with("value", name));
                draft.notes.push(format!(
                    "The agent {} of {} gets {NAME}={name}, so that no step changes its name.",
                    named.name, service.name
                ));
            }
        }
    }
    if !draft.notes.is_empty() {
        if before.config.feature_level < FeatureLevel::AGENT_EXTENSIONS {
            draft.require_level(root, FeatureLevel::AGENT_EXTENSIONS);
        } else if crate::feature_level::level(root) < before.config.feature_level.0.into() {
            // The level of the cluster does not rise, so this needs no note.
            draft.set(root, cman_config::LEVEL_ATTRIBUTE, before.config.feature_level);
        }
    }
    Ok((EditableFile::read(new.name(), &draft.content()?)?, draft.notes))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Steps are separated by commas. `-` is a unit.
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

    /// KP-38
    #[test]
    fn agents_keep_their_names_when_the_list_changes() {
        let luns = "lun n=1 path=a, lun n=2 path=b";
        // A name in brackets follows from the position, and is not stored.
        for (old, new, expected) in [
            (luns, luns, "(db-1) (db-2)"),
            (luns, "lun n=1 path=x, lun n=2 path=b, lun n=3", "(db-1) (db-2) (db-3)"),
            (luns, "-, lun n=1 path=a, lun n=2 path=b", "db-1 db-2"),
            (luns, "lun n=0 path=c, lun n=1 path=x, lun n=2 path=b", "db-4 db-1 db-2"),
            (luns, "target, lun n=1 path=a, lun n=2 path=b", "db-4 db-1 db-2"),
            (luns, "lun n=2 path=b, lun n=1 path=a", "db-2 db-1"),
            (luns, "lun n=2 path=b", "db-2"),
            (luns, "lun n=2 path=b, lun n=3 path=c", "db-2 db-3"),
            (luns, "lun n=1 path=a, lun n=3 path=c", "(db-1) db-3"),
            ("a n=1 x=old, a n=2 x=old", "a n=0 x=old, a n=1 x=new, a n=2 x=old", "db-4 db-1 db-2"),
            (luns, "lun n=1 path=a cman_name=x, lun n=2 path=b", "x (db-2)"),
            ("a", "b", "(db-1)"),
            ("a", "-, a cman_name=db-2", "(db-2)"),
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

    /// KP-38
    #[test]
    fn a_file_that_inserts_a_step_gets_the_names_and_their_level() {
        let file = |steps: &str| {
            let text = format!(
                "<cluster name='a' config_version='1' feature_level='3'><clusternodes>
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
        assert_eq!(config.feature_level, FeatureLevel::AGENT_EXTENSIONS);
        assert_eq!(config.services[0].steps, steps("-, lun cman_name=db-1"));
        assert_eq!(keep_step_names(&kept, &inserted).unwrap().0.bytes(), kept.bytes());
    }
}
