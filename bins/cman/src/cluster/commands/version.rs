//! `cman_tool version`.

use crate::cluster::{cli::Common, output, render};
use cman_cli::Failure;
use cman_submit::restart_needed;

/// Shows the versions, or reloads the configuration.
pub(super) fn run(common: &Common, reload: Option<u64>) -> Result<(), Failure> {
    if let Some(version) = reload {
        let mut daemon = common.connect_admin()?;
        daemon.set_config_version(version)?;
        if let Some(text) = restart_needed(&mut daemon) {
            output::message(&format!("cman_tool: warning: {text}"));
        }
        return common.done("All members run on that version of the configuration.");
    }
    let version = common.connect()?.version()?;
    if common.json {
        output::json_line(&render::json::version(&version))
    } else {
        output::text(&render::classic::version(&version))
    }
}
