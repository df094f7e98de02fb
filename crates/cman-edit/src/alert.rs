//! Sets and removes the `<alert>` element of `cluster.conf`, which names the command that the
//! cluster runs to tell an administrator of a problem.

use crate::{
    draft::{Draft, Edited},
    element::Element,
    error::EditError,
    find,
};
use cman_config::EditableFile;

/// The settings of `<alert>`. Times are in seconds, and `None` stands for the default.
#[expect(missing_debug_implementations, reason = "the command is a secret")]
pub struct NewAlert<'a> {
    pub command: &'a str,
    pub delay: Option<u32>,
    pub repeat: Option<u32>,
}

/// Adds the alert, or replaces the existing one.
pub fn set_alert(file: &EditableFile, alert: &NewAlert<'_>) -> Result<Edited, EditError> {
    let document = file.document()?;
    let root = document.root_element();

    let element = Element::new("alert")
        .with("command", alert.command)
        .with_some("delay", alert.delay)
        .with_some("repeat", alert.repeat);

    let mut draft = Draft::new(file);
    match find::child(root, "alert") {
        Some(present) => draft.exchange(present, &element),
        None => draft.insert(root, &element),
    }
    draft.finish(root)
}

/// Removes the alert, if there is one.
pub fn remove_alert(file: &EditableFile) -> Result<Edited, EditError> {
    let document = file.document()?;
    let root = document.root_element();
    let mut draft = Draft::new(file);
    for alert in find::children(root, "alert") {
        draft.remove(alert);
    }
    draft.finish(root)
}
