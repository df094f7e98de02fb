//! Builds the command line that undoes a `cman service set` after which the service has failed.
//!
//! It compares the service's settings before and after the change. These include its *steps*: DRBD
//! resources, mounts, systemd units and OCF agents. The command is only printed, and may end up in
//! the logs of scripts. So it has `-` in place of each secret (KP-39), which tells `cman` to read
//! that value from standard input.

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

/// Returns the command that leads from the `new` settings back to the `old` ones, or `None` if they
/// are the same. Each service comes with the configuration file that defines it.
pub(super) fn command(
    (old_file, old): (&EditableFile, &ServiceConfig),
    (new_file, new): (&EditableFile, &ServiceConfig),
) -> Option<Command> {
    let name = &old.name;
    let mut options = address_and_step_options(old, new);
    let mut omits_secrets =
        old.steps != new.steps && old.steps.iter().filter_map(Step::agent).any(has_secrets);

    // All other settings are attributes of the service's XML element.
    let old_attributes = attributes(old_file, name)?;
    let new_attributes = attributes(new_file, name)?;
    for (key, value) in &old_attributes {
        if new_attributes.get(key) == Some(value) {
            continue;
        }
        let is_hidden = is_secret(key, value);
        omits_secrets |= is_hidden;
        if is_flag(key) {
            options.push(format!(" {}", service_option(key)));
        } else {
            options.push(option(key, if is_hidden { FROM_INPUT } else { value }));
        }
    }
    for key in new_attributes.keys().filter(|key| !old_attributes.contains_key(*key)) {
        options.push(option("unset", &key.replace('_', "-")));
    }

    let options = options.concat();
    if options.is_empty() {
        return None;
    }
    Some(Command { line: format!("cman service set {name}{options}"), omits_secrets })
}

fn has_secrets(agent: &Agent) -> bool {
    agent.parameters.iter().any(|(name, _)| agent.is_secret(name))
}

/// The options that bring the addresses and the steps back.
fn address_and_step_options(old: &ServiceConfig, new: &ServiceConfig) -> Vec<String> {
    let mut options = Vec::new();
    if old.addresses != new.addresses {
        options.extend(old.addresses.iter().map(|address| option("address", &address.to_string())));
        if old.addresses.is_empty() {
            options.push(option("unset", "address"));
        }
    }

    if old.steps != new.steps {
        // An OCF agent has an instance name, which `cman service set` normally preserves. If the
        // change has stored such names, the old ones must be given explicitly to get them back.
        let has_names =
            new.steps.iter().filter_map(Step::agent).any(|agent| agent.value(NAME).is_some());
        for (index, mut step) in old.steps.iter().cloned().enumerate() {
            if let Step::Agent(agent) = &mut step
                && has_names
            {
                agent.set(NAME, Some(agent.instance(&old.name, index)));
            }
            options.push(option(step.kind(), &without_secrets(&step)));
        }

        // A kind of step that only the new list has would stay unless it is unset.
        let has =
            |service: &ServiceConfig, kind| service.steps.iter().any(|step| step.kind() == kind);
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

/// Formats one option with its value, and with a leading space.
fn option(attribute: &str, value: &str) -> String {
    format!(" {} {}", service_option(attribute), quoted(value))
}

/// The attributes of a service's XML element. It leaves out those that mean the same as an absent
/// one, and `address` and `unit`, which [`address_and_step_options`] covers.
fn attributes(file: &EditableFile, name: &str) -> Option<BTreeMap<String, String>> {
    let document = file.document().ok()?;
    let services = find::listed(document.root_element(), "services", "service");
    let service = services.iter().find(|element| element.attribute("name") == Some(name))?;
    let all = service.attributes().map(|attribute| (attribute.name(), attribute.value().trim()));
    let given = all.filter(|&attribute| match attribute {
        (_, "") | ("address" | "unit", _) => false,
        (name, "0") => !is_flag(name),
        _ => true,
    });
    Some(given.map(|(key, value)| (key.to_owned(), value.to_owned())).collect())
}

/// Quotes a value, if necessary, so that the shell reads it as one word.
pub(super) fn quoted(value: &str) -> String {
    if value.chars().all(|c| c.is_ascii_alphanumeric() || "-_.,:@/".contains(c)) {
        return value.to_owned();
    }
    format!("'{}'", value.replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The passwords in the check and in the agent's parameters have changed (KP-39).
    #[test]
    fn the_command_has_no_secret() {
        // `word` is the password. `cman_secret` marks `options` as secret, and `passwd` is secret
        // by its name.
        let version = |word: &str| {
            let text = format!(
                "<cluster name='a' config_version='1'><clusternodes>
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
        let (old_file, old) = version("hush");
        let (new_file, new) = version("other");

        let undo = command((&old_file, &old), (&new_file, &new)).unwrap();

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
