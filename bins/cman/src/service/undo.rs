//! The command that undoes `cman service set`.

use crate::config::wrong_options::service_option;
use cman_edit::{EditableFile, find};
use std::collections::BTreeMap;

/// `None` if the service has the same settings in both files.
pub(super) fn command(name: &str, old: &EditableFile, new: &EditableFile) -> Option<String> {
    let (old, new) = (attributes(old, name)?, attributes(new, name)?);
    let changed = old.iter().filter(|(key, value)| new.get(*key) != Some(value));
    let set = changed.map(|(key, value)| match key.as_str() {
        "failback" => " --failback".to_owned(),
        _ => format!(" {} {}", service_option(key), quoted(value)),
    });
    let added = new.keys().filter(|key| !old.contains_key(*key));
    let unset = added.map(|key| format!(" --unset {}", key.replace('_', "-")));
    let options: String = set.chain(unset).collect();
    (!options.is_empty()).then(|| format!("cman service set {name}{options}"))
}

/// Leaves out the attributes that mean the same as none.
fn attributes(file: &EditableFile, name: &str) -> Option<BTreeMap<String, String>> {
    let document = file.document().ok()?;
    let services = find::listed(document.root_element(), "services", "service");
    let service = services.iter().find(|it| it.attribute("name") == Some(name))?;
    let all = service.attributes().map(|it| (it.name(), it.value().trim()));
    let given = all.filter(|it| !matches!(it, (_, "") | ("failback", "0")));
    Some(given.map(|(key, value)| (key.to_owned(), value.to_owned())).collect())
}

/// One word for the shell.
fn quoted(value: &str) -> String {
    if value.chars().all(|c| c.is_ascii_alphanumeric() || "-_.,:@/".contains(c)) {
        return value.to_owned();
    }
    format!("'{}'", value.replace('\'', r"'\''"))
}
