//! The command that undoes `cman service set`. It is printed, and ends up in the logs of scripts,
//! so it has `-` in place of each secret, and would read that from standard input.

use super::{
    agent_option::{self, FROM_INPUT},
    step_options,
};
use crate::config::wrong_options::service_option;
use cman_config::{
    Agent, ServiceConfig, Step,
    agent_parameters::NAME,
    service_settings::{self, Kind},
};
use cman_edit::{EditableFile, find};
use cman_types::secret::{HIDDEN, is_secret, secrets_within};
use std::collections::BTreeMap;

/// A service, and the file that defines it.
type Version<'a> = (&'a EditableFile, &'a ServiceConfig);

/// A command line that brings the previous settings back.
pub(super) struct Command {
    line: String,
    /// Whether it has `-` in place of a value.
    omits_secrets: bool,
}

impl Command {
    /// What the operator is told about it.
    pub(super) fn advice(&self) -> String {
        let mut advice = format!("To undo the change: {}", self.line);
        if self.omits_secrets {
            advice += "\nReplace each `-` with the previous value. It is not printed here, because \
                       it may contain a password.";
        }
        advice
    }
}

/// `None` if the service has the same settings in both files.
pub(super) fn command(old: Version<'_>, new: Version<'_>) -> Option<Command> {
    let (name, lists) = (&old.1.name, lists(old.1, new.1));
    let agents_have_secrets =
        old.1.steps != new.1.steps && old.1.steps.iter().filter_map(Step::agent).any(has_secrets);
    let (old, new) = (attributes(old.0, name)?, attributes(new.0, name)?);
    let changed = old.iter().filter(|(key, value)| new.get(*key) != Some(value));
    let omits_secrets =
        agents_have_secrets || changed.clone().any(|(key, value)| is_secret(key, value));
    let set = changed.map(|(key, value)| {
        if is_flag(key) {
            format!(" {}", service_option(key))
        } else {
            option(key, if is_secret(key, value) { FROM_INPUT } else { value })
        }
    });
    let added = new.keys().filter(|key| !old.contains_key(*key));
    let unset = added.map(|key| option("unset", &key.replace('_', "-")));
    let options: String = lists.into_iter().chain(set).chain(unset).collect();
    (!options.is_empty())
        .then(|| Command { line: format!("cman service set {name}{options}"), omits_secrets })
}

fn has_secrets(agent: &Agent) -> bool {
    agent.parameters.iter().any(|(name, _)| agent.is_secret(name))
}

/// The options that bring the addresses and the steps back.
fn lists(old: &ServiceConfig, new: &ServiceConfig) -> Vec<String> {
    let mut options = Vec::new();
    if old.addresses != new.addresses {
        options.extend(old.addresses.iter().map(|it| option("address", &it.to_string())));
        options.extend(old.addresses.is_empty().then(|| option("unset", "address")));
    }
    if old.steps != new.steps {
        // Without its former name, an agent would keep the one that it has been given since.
        let has_names = new.steps.iter().filter_map(Step::agent).any(|it| it.value(NAME).is_some());
        for (index, mut step) in old.steps.iter().cloned().enumerate() {
            if let Step::Agent(agent) = &mut step
                && has_names
            {
                agent.set(NAME, Some(agent.instance(&old.name, index)));
            }
            options.push(option(step.kind(), &without_secrets(&step)));
        }
        let has = |service: &ServiceConfig, kind| service.steps.iter().any(|it| it.kind() == kind);
        let added = Step::KINDS.into_iter().filter(|&kind| has(new, kind) && !has(old, kind));
        options.extend(added.map(|kind| option("unset", kind)));
    }
    options
}

fn without_secrets(step: &Step) -> String {
    if let Some(agent) = step.agent() {
        return agent_option::text(agent, |name| agent.is_secret(name));
    }
    let text = step_options::text(step);
    secrets_within(&text).fold(text.clone(), |text, secret| text.replace(secret, HIDDEN))
}

/// Whether the option for this attribute switches it on without a value.
fn is_flag(attribute: &str) -> bool {
    service_settings::ALL.iter().any(|setting| {
        setting.name == attribute
            && setting.option.is_some()
            && matches!(setting.kind, Kind::Flag | Kind::Switch)
    })
}

fn option(attribute: &str, value: &str) -> String {
    format!(" {} {}", service_option(attribute), quoted(value))
}

/// Leaves out the short forms of the lists, and the attributes that mean the same as none.
fn attributes(file: &EditableFile, name: &str) -> Option<BTreeMap<String, String>> {
    let document = file.document().ok()?;
    let services = find::listed(document.root_element(), "services", "service");
    let service = services.iter().find(|it| it.attribute("name") == Some(name))?;
    let all = service.attributes().map(|it| (it.name(), it.value().trim()));
    let given = all.filter(|&attribute| match attribute {
        (_, "") | ("address" | "unit", _) => false,
        (name, "0") => !is_flag(name),
        _ => true,
    });
    Some(given.map(|(key, value)| (key.to_owned(), value.to_owned())).collect())
}

/// One word for the shell.
pub(super) fn quoted(value: &str) -> String {
    if value.chars().all(|c| c.is_ascii_alphanumeric() || "-_.,:@/".contains(c)) {
        return value.to_owned();
    }
    format!("'{}'", value.replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// KP-39
    #[test]
    fn the_command_has_no_secret() {
        let version = |word: &str| {
            let text = format!(
                "<cluster name='a' config_version='1' feature_level='4'><clusternodes>
                 <clusternode name='n1' nodeid='1'><fence><method name='m'><device name='d'/>
                 </method></fence></clusternode></clusternodes><fence_daemon automatic='1'/>
                 <fencedevices><fencedevice name='d' agent='fence_dummy'/></fencedevices>
                 <services><service name='db' check='ping -p{word}'><agent name='a'>
                 <param name='options' value='-p{word}'/><param name='cman_secret' value='options'/>
                 <param name='passwd' value='{word}'/><param name='port' value='1'/>
                 </agent></service></services></cluster>"
            );
            let mut config = cman_config::parse("", text.as_bytes()).unwrap().config;
            (EditableFile::read("", text.as_bytes()).unwrap(), config.services.remove(0))
        };
        let (old, new) = (version("hush"), version("other"));
        let undo = command((&old.0, &old.1), (&new.0, &new.1)).unwrap();
        assert!(undo.advice().contains("Replace each `-`"));
        assert_eq!(
            undo.line,
            "cman service set db --agent 'heartbeat:a cman_secret=options options=- passwd=- \
             port=1' --check -"
        );
    }

    #[test]
    fn the_advice_explains_nothing_if_no_value_is_left_out() {
        let line = "cman service set db --unset check".to_owned();
        assert!(!Command { line, omits_secrets: false }.advice().contains("Replace each `-`"));
    }
}
