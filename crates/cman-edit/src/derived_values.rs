//! Keeps the values that commands have derived when a file replaces the configuration (CF-17).
//!
//! Such a file removes every setting that it lacks. But its author has not chosen the IP addresses
//! of the nodes, or a timeout of the watchdog that follows from the tolerance, and does not mean to
//! remove them by leaving them out.

use crate::{
    draft::Draft,
    error::EditError,
    find,
    nodes::{named, nodes_of},
    watchdog_timeout,
};
use cman_config::EditableFile;
use core::net::IpAddr;
use roxmltree::Node;

/// Copies the derived values of `present`, the configuration in force, into `new`, unless that has
/// its own.
pub fn keep_derived_values(
    present: &EditableFile,
    new: &EditableFile,
) -> Result<EditableFile, EditError> {
    let Ok(old_document) = present.document() else { return Ok(new.clone()) };
    let old_root = old_document.root_element();
    let document = new.document()?;
    let root = document.root_element();

    let mut draft = Draft::new(new);
    keep_node_addresses(&mut draft, old_root, root);
    watchdog_timeout::keep_following(&mut draft, old_root, root);
    Ok(EditableFile::read(new.name(), &draft.content()?)?)
}

/// `cman init` and `cman invite` write the IP addresses of the nodes (CF-17). A file that lists the
/// nodes only by name must not make their next boot depend on a name server again.
fn keep_node_addresses(draft: &mut Draft<'_>, old_root: Node<'_, '_>, root: Node<'_, '_>) {
    let old_nodes = nodes_of(old_root);
    let is_ip_address = |text: &str| text.parse::<IpAddr>().is_ok();
    for node in nodes_of(root) {
        let name = find::value(node, "name").unwrap_or_default();
        let present = named(&old_nodes, name).and_then(|old| find::value(old, "address"));
        if let Some(address) = present
            && is_ip_address(address)
            && !is_ip_address(name)
            && !node.has_attribute("address")
        {
            draft.set(node, "address", address);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::changed_settings;

    const PRESENT: &str = "<cluster name='a' config_version='7' feature_level='5' tolerance='5000'>\
        <guard timeout='6'/><clusternodes><clusternode name='n1' nodeid='1' address='10.0.0.1'/>\
        <clusternode name='n2' nodeid='2' address='10.0.0.2'/></clusternodes></cluster>";

    /// The same cluster, as an operator would describe it.
    const WANTED: &str = "<cluster name='a' config_version='1' tolerance='5000'><guard/>\
        <clusternodes><clusternode name='n1' nodeid='1'/><clusternode name='n2' nodeid='2'/>\
        </clusternodes></cluster>";

    /// Applies `wanted` to [`PRESENT`]. Returns the names of the attributes that change.
    fn changes(wanted: &str) -> Vec<String> {
        let present = EditableFile::read("present", PRESENT.as_bytes()).unwrap();
        let wanted = EditableFile::read("wanted", wanted.as_bytes()).unwrap();
        let kept = keep_derived_values(&present, &wanted).unwrap();
        let changed = changed_settings(&present, &kept).unwrap().into_iter();
        changed.map(|change| change.path.rsplit('@').next().unwrap().to_owned()).collect()
    }

    /// Node addresses (CF-17) and the watchdog timeout are kept only if the file has none.
    #[test]
    fn written_values_win_over_those_that_commands_have_derived() {
        assert_eq!(changes(WANTED), [""; 0]);
        assert_eq!(changes(&WANTED.replace("name='n2'", "name='n2' address='n2'")), ["address"]);
        assert_eq!(changes(&WANTED.replace("<guard/>", "<guard timeout='5'/>")), ["timeout"]);
    }

    #[test]
    fn a_file_without_the_tolerance_removes_it_and_the_timeout_that_followed_from_it() {
        for level in ["", "feature_level='2'", "feature_level='5'"] {
            let wanted = WANTED.replace("tolerance='5000'", level);
            assert_eq!(changes(&wanted), ["tolerance", "timeout"], "{level}");
        }
    }
}
