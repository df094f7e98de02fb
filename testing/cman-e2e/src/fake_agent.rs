//! A fence agent that passes its test, and does nothing.

use anyhow::Result;
use std::{fs, os::unix::fs::PermissionsExt, path::Path};

/// It reports every node as on. A fencing succeeds, unless the device has the option `fails`.
const SCRIPT: &str = r#"#!/bin/sh
case "$* $(cat)" in
*metadata*) echo '<resource-agent><actions><action name="status"/></actions></resource-agent>' ;;
*action=status*) ;;
*fails=*) exit 1 ;;
esac
"#;

/// Writes the agent into a directory, and returns its path.
pub fn install(directory: &Path) -> Result<String> {
    let path = directory.join("fence_fake");
    fs::write(&path, SCRIPT)?;
    fs::set_permissions(&path, fs::Permissions::from_mode(0o755))?;
    Ok(path.display().to_string())
}
