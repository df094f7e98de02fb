//! Describes the differences between two configuration files, for the log and for events.

use cman_edit::{Difference, EditableFile, for_each_difference};

/// How many differences are listed. The rest are only counted.
const LISTED_MAX: usize = 8;

/// Lists the changes from `old` to `new`, leaving out the version number.
pub(crate) fn difference_text(old: &[u8], new: &[u8]) -> String {
    let read = |bytes| EditableFile::read("cluster.conf", bytes);
    let mut listed = Vec::new();
    let mut more = 0_usize;
    let list = |difference: Difference| match difference.path.as_str() {
        "/cluster/@config_version" => {}
        _ if listed.len() < LISTED_MAX => listed.push(clause(&difference)),
        _ => more += 1,
    };
    if let Err(error) = read(old).and_then(|old| for_each_difference(&old, &read(new)?, list)) {
        return format!("they cannot be compared: {error}");
    }

    if more > 0 {
        listed.push(format!("and {more} more"));
    }
    listed.join("; ")
}

/// What has changed, in a few words for an event.
pub(crate) fn summary_text(old: &[u8], new: &[u8]) -> String {
    let read = |bytes| EditableFile::read("cluster.conf", bytes);
    let text = read(old).and_then(|old| cman_edit::summary(&old, &read(new)?)).unwrap_or_default();
    if text.is_empty() { "applied".to_owned() } else { text }
}

fn clause(Difference { path, old, new }: &Difference) -> String {
    let quoted = |value: &str| format!("\"{value}\"");
    match (old.as_deref(), new.as_deref()) {
        (Some(old), Some(new)) => format!("{path} {} -> {}", quoted(old), quoted(new)),
        (Some(_), None) => format!("{path} is removed"),
        (None, Some(new)) if !new.is_empty() => format!("{path} {} is added", quoted(new)),
        (None, _) => format!("{path} is added"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_difference_is_one_clause() {
        let file = |inside: &str| {
            format!(
                "<cluster name=\"alpha\" config_version=\"1\">{inside}<clusternodes><clusternode \
                 name=\"n1\" nodeid=\"1\"/></clusternodes></cluster>"
            )
        };
        let ours = file("<totem token=\"700\"/><rm/>");
        let theirs = file("<totem token=\"800\"/><fencedevices/>");
        assert_eq!(
            difference_text(ours.as_bytes(), theirs.as_bytes()),
            "/cluster/totem/@token \"700\" -> \"800\"; /cluster/rm is removed; \
             /cluster/fencedevices is added"
        );
        assert_eq!(difference_text(ours.as_bytes(), ours.as_bytes()), "");
    }
}
