//! Adds and removes the `<fencedevice>` elements of `cluster.conf`. Each describes a device, such
//! as a power switch, and names the agent that controls it.

use crate::{
    draft::{Draft, Edited},
    element::Element,
    error::EditError,
    find, nodes,
};
use cman_config::{EditableFile, shown};
use roxmltree::Node;

pub(crate) const LIST: &str = "fencedevices";

/// The `post_join_delay` of a new cluster. Servers that get power together may boot minutes apart.
pub const NEW_JOIN_DELAY: &str = "180";
/// The note for an administrator when a command has switched automatic fencing on.
pub const AUTOMATIC_FENCING: &str =
    "Automatic fencing is on: the cluster switches off each lost node that has a fence method.";

/// Adds a fence device with the options of its agent, each as `NAME=VALUE`. Adding the first device
/// also switches automatic fencing on, unless the file already has a `<fence_daemon>` element.
///
/// # Errors
/// The name is in use, or an option is malformed.
pub fn add_fence_device(
    file: &EditableFile,
    name: &str,
    agent: &str,
    options: &[String],
) -> Result<Edited, EditError> {
    let document = file.document()?;
    let root = document.root_element();
    let devices = find::listed(root, LIST, "fencedevice");
    if devices.iter().any(|&device| find::value(device, "name") == Some(name)) {
        let file = file.name().to_owned();
        return Err(EditError::Exists { what: "fence device", name: shown(name), file });
    }

    let element = Element::new("fencedevice")
        .with("name", name)
        .with("agent", agent)
        .with_options(options)?;
    let mut draft = Draft::new(file);
    insert_device(&mut draft, root, element);
    draft.finish(root)
}

/// Inserts a `<fencedevice>`, and switches automatic fencing on as [`add_fence_device`] describes.
pub(crate) fn insert_device(draft: &mut Draft<'_>, root: Node<'_, '_>, device: Element) {
    let is_first = find::listed(root, LIST, "fencedevice").is_empty();
    if is_first && find::child(root, "fence_daemon").is_none() {
        switch_automatic_on(draft, root);
    }
    draft.insert_into_list(root, LIST, device);
}

/// Adds a `<fence_daemon>` element with the settings that a new cluster gets.
pub(crate) fn switch_automatic_on(draft: &mut Draft<'_>, root: Node<'_, '_>) {
    let daemon = Element::new("fence_daemon").with("automatic", "1");
    draft.insert(root, &daemon.with("post_join_delay", NEW_JOIN_DELAY));
    draft.notes.push(AUTOMATIC_FENCING.to_owned());
}

/// Removes a fence device. Nodes may still refer to it: [`cman_config::parse`] reports that.
///
/// # Errors
/// There is no such device.
pub fn remove_fence_device(file: &EditableFile, name: &str) -> Result<Edited, EditError> {
    let document = file.document()?;
    let root = document.root_element();
    let devices = find::listed(root, LIST, "fencedevice");
    let device = devices.iter().find(|&&device| find::value(device, "name") == Some(name));
    let device = *device.ok_or_else(|| nodes::unknown("fence device", name, file, &devices))?;
    let mut draft = Draft::new(file);
    draft.remove(device);
    draft.finish(root)
}
