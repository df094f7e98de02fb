//! Marks one DRBD copy of a service as given up, and trusts it again (DR-08).

use crate::{
    draft::{Draft, Edited},
    error::EditError,
    services::find_service,
};
use cman_config::{EditableFile, service_settings::DISCARDED_COPY};

/// Gives up the copy on this node. `wall_seconds` is the time, in seconds since 1970.
///
/// That node is usually off, and may have stored versions that this one has never seen. When nodes
/// without quorum meet, the higher version wins (CF-06), and would erase this decision. The clock
/// is all that the two nodes share, so the time becomes the new version.
///
/// # Errors
/// There is no such service.
pub fn discard_copy(
    file: &EditableFile,
    service: &str,
    node: &str,
    wall_seconds: u64,
) -> Result<Edited, EditError> {
    let document = file.document()?;
    let root = document.root_element();
    let mut draft = Draft::new(file);
    draft.set(find_service(file, root, service)?, DISCARDED_COPY.name, node);
    let next = draft.next_version(root)?;
    // A version that is ahead of the clock is probably a date, and those jump too.
    let version =
        if next <= wall_seconds { wall_seconds } else { next.saturating_add(wall_seconds) };
    draft.finish_as(root, version)
}

/// Ends the distrust of the copy that was given up.
///
/// # Errors
/// There is no such service.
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

    /// DR-08
    #[test]
    fn giving_a_copy_up_outranks_the_versions_that_an_absent_node_may_have() {
        let now = 1_800_000_000;
        // The copy is given up already, but the absent node may have a version that says otherwise.
        for (old, expected) in [(7, now), (2_027_010_201_u64, 3_827_010_202)] {
            let text = format!(
                r#"<cluster name="a" config_version="{old}"><services>
                <service name="db" discarded_copy="n1"/></services></cluster>"#
            );
            let file = EditableFile::read("cluster.conf", text.as_bytes()).unwrap();
            assert_eq!(discard_copy(&file, "db", "n1", now).unwrap().config_version, expected);
        }
    }
}
