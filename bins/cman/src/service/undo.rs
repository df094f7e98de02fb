//! The command that undoes `cman service set`.

use super::step_options;
use crate::config::wrong_options::service_option;
use cman_config::{
    ServiceConfig, Step,
    service_settings::{self, Kind},
};
use cman_edit::{EditableFile, find};
use std::collections::BTreeMap;

/// A service, and the file that defines it.
type Version<'a> = (&'a EditableFile, &'a ServiceConfig);

/// `None` if the service has the same settings in both files.
pub(super) fn command(old: Version<'_>, new: Version<'_>) -> Option<String> {
    let (name, lists) = (&old.1.name, lists(old.1, new.1));
    let (old, new) = (attributes(old.0, name)?, attributes(new.0, name)?);
    let changed = old.iter().filter(|(key, value)| new.get(*key) != Some(value));
    let set = changed.map(|(key, value)| {
        if is_flag(key) { format!(" {}", service_option(key)) } else { option(key, value) }
    });
    let added = new.keys().filter(|key| !old.contains_key(*key));
    let unset = added.map(|key| option("unset", &key.replace('_', "-")));
    let options: String = lists.into_iter().chain(set).chain(unset).collect();
    (!options.is_empty()).then(|| format!("cman service set {name}{options}"))
}

/// The options that bring the addresses and the steps back.
fn lists(old: &ServiceConfig, new: &ServiceConfig) -> Vec<String> {
    let mut options = Vec::new();
    if old.addresses != new.addresses {
        options.extend(old.addresses.iter().map(|it| option("address", &it.to_string())));
        options.extend(old.addresses.is_empty().then(|| option("unset", "address")));
    }
    if old.steps != new.steps {
        options.extend(old.steps.iter().map(|it| option(it.kind(), &step_options::text(it))));
        let has = |service: &ServiceConfig, kind| service.steps.iter().any(|it| it.kind() == kind);
        let added = Step::KINDS.into_iter().filter(|&kind| has(new, kind) && !has(old, kind));
        options.extend(added.map(|kind| option("unset", kind)));
    }
    options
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
