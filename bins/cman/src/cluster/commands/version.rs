//! `cman version`, which shows the installed releases, and `cman_tool version`, which shows or
//! reloads the version of the configuration.

use crate::{
    cluster::render,
    submit::restart_needed,
    ui::{Common, output},
};
use cman_tool_support::Failure;
use serde::Serialize;

/// `cman_tool version`. With `reload`, it makes all members switch to the configuration file of
/// this node, which must have at least that version; 0 accepts any newer one.
pub(crate) fn run(common: &Common, reload: Option<u64>) -> Result<(), Failure> {
    if let Some(version) = reload {
        let mut daemon = common.connect_admin()?;
        daemon.set_config_version(version)?;
        // Some changes take effect only when the daemon restarts.
        if let Some(text) = restart_needed(&mut daemon) {
            output::remark(&format!("warning: {text}"));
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

#[derive(Serialize)]
struct WithoutDaemon<'a> {
    tool_version: &'a str,
    daemon_version: Option<&'a str>,
}

/// `cman version`. Shows the releases of this program and, if one runs, of the daemon.
pub(crate) fn releases(common: &Common) -> Result<(), Failure> {
    let own = env!("CARGO_PKG_VERSION");
    let running = match common.connect() {
        Err(error) if error.is_not_running() => None,
        daemon => Some(daemon?.version()?),
    };
    match (running, common.json) {
        (Some(version), true) => output::json_line(&render::json::version(&version)),
        (None, true) => {
            output::json_line(&WithoutDaemon { tool_version: own, daemon_version: None })
        }
        (Some(version), false) => output::text(&format!(
            "cman {own}\ncmand {}, with version {} of the configuration\n",
            version.release, version.config_version
        )),
        (None, false) => output::text(&format!("cman {own}\ncmand is not running\n")),
    }
}
