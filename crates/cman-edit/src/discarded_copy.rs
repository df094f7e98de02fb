//! Records that an operator has given up one of the two copies of a service's data (DR-08, PG-08).
//!
//! If the only current copy is lost, the operator can accept the loss of data and continue with the
//! other copy. The lost copy must not count as current if its node returns. With DRBD, the
//! attribute `discarded_copy` names that node. With PostgreSQL, the attribute `generation` rises,
//! and only the chosen copy gets the new number.

use crate::{
    draft::{Draft, Edited},
    error::EditError,
    find,
    services::find_service,
};
use cman_config::{
    EditableFile,
    service_settings::{DISCARDED_COPY, GENERATION},
};

/// Gives up the copy on `node`. `wall_seconds` is the current time, in seconds since 1970.
///
/// `node` is usually off, and may have stored versions of the configuration that the local node has
/// never seen. When nodes without quorum meet, the higher version wins (CF-06), which could undo
/// this decision. So the version is not just incremented. It jumps to the current time, because
/// the clock is all that the two nodes share.
pub fn discard_copy(
    file: &EditableFile,
    service: &str,
    node: &str,
    wall_seconds: u64,
) -> Result<Edited, EditError> {
    let document = file.document()?;
    let root = document.root_element();
    let mut draft = Draft::new(file);
    let service = find_service(file, root, service)?;
    let next = draft.next_version(root)?;
    // A version above the clock is probably a date, such as 2027010201. Such versions grow in large
    // steps, so the whole time is added to get ahead of them.
    let version =
        if next <= wall_seconds { wall_seconds } else { next.saturating_add(wall_seconds) };

    if find::child(service, "postgresql").is_some() {
        // The absent node may know a generation that this one has missed, so the clock counts here
        // too.
        let old: u64 = find::value(service, GENERATION.name).unwrap_or("").parse().unwrap_or(0);
        draft.set(service, GENERATION.name, old.saturating_add(1).max(wall_seconds));
    } else {
        draft.set(service, DISCARDED_COPY.name, node);
    }
    draft.finish_as(root, version)
}

/// Removes the attribute, so that the copy which was given up counts again.
pub fn trust_both_copies(file: &EditableFile, service: &str) -> Result<Edited, EditError> {
    let document = file.document()?;
    let root = document.root_element();
    let mut draft = Draft::new(file);
    draft.unset(find_service(file, root, service)?, DISCARDED_COPY.name);
    draft.finish(root)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The version must jump even if the attribute is set already, because the absent node may have
    /// a later version without it (DR-08).
    #[test]
    fn giving_a_copy_up_outranks_the_versions_that_an_absent_node_may_have() {
        let now = 1_800_000_000;
        let date_as_version = 2_027_010_201_u64;
        for (old, expected) in [(7, now), (date_as_version, date_as_version + 1 + now)] {
            let text = format!(
                r#"<cluster name="a" config_version="{old}"><services>
                <service name="db" discarded_copy="n1"/></services></cluster>"#
            );
            let file = EditableFile::read("cluster.conf", text.as_bytes()).unwrap();
            assert_eq!(discard_copy(&file, "db", "n1", now).unwrap().config_version, expected);
        }
    }
}
