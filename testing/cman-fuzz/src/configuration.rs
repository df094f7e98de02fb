//! Fuzzes the parser and the editor of `cluster.conf`, which comes from an operator or from another
//! node.

use cman_config::{Config, EditableFile, parse};
use cman_edit::raise_version;

const FILE: &str = "cluster.conf";

/// Checks that a valid file stays valid when its version is raised, and that nothing else changes.
pub fn configuration(bytes: &[u8]) {
    let Ok(parsed) = parse(FILE, bytes) else { return };
    let Ok(file) = EditableFile::read(FILE, bytes) else { panic!("it was read before") };

    // The highest version cannot be raised.
    let Ok(edited) = raise_version(&file) else { return };
    let expected = Config { config_version: parsed.config.config_version + 1, ..parsed.config };
    let raised = parse(FILE, &edited.bytes).map(|parsed| parsed.config);
    assert_eq!(raised.ok().as_ref(), Some(&expected));
}
