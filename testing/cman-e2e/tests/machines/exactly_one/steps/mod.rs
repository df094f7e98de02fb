//! Services that are lists of mounts, units and agents.
//!
//! | module | content |
//! |---|---|
//! | [`life`] | moves, restarts, boots, changes and removals |
//! | [`faults`] | steps that fail or hang |
//! | [`foreign`] | uses of a disk and mounts that are not those of the service |
//! | [`input`] | wrong and unusual settings |
//! | [`agents`] | what agents expect from Pacemaker; secret parameters |
//! | [`readiness`] | standbys that could not start the steps |
//! | [`real`] | real agents and file systems, through a move, a crash and a cut |
//! | [`storage`] | btrfs on several devices, and storage that is unsafe on a standby |
//! | [`surroundings`] | generated files, required services, and interfaces that a step creates |

mod agents;
mod faults;
mod foreign;
mod input;
mod life;
mod readiness;
mod real;
mod storage;
mod surroundings;

use super::site::{PAIR, Site};
use anyhow::Result;
use cman_e2e::machines::shared_disk::SharedDisk;

/// The unit notes when it starts or stops without its mount.
const DATABASE: &str = r#"mounted="sh -c 'mountpoint -q /srv/db || touch /root/disorder'"
plain database "ExecStartPre=$mounted" "ExecStopPost=$mounted" \
    [Install] WantedBy=multi-user.target"#;

const STEPS: &str =
    "--mount /shared-disk:/srv/db --unit database --agent 'lab:daemon program=export'";
const TRACES: &[&str] = &["/srv/db", "database", "export"];

/// Runs a test on a site with a shared disk, the unit `database` and the agent `lab:daemon`. No
/// node may be fenced.
fn on_site(test: impl FnOnce(&mut Site) -> Result<()>) -> Result<()> {
    Site::with_fencing()?.test(|site| {
        let _disk = SharedDisk::attach(&site.machines)?;
        for node in PAIR {
            std::fs::write(site.machines.path(node, "root/agent")?, include_str!("agent.sh"))?;
        }
        site.prepare(&format!("{DATABASE}\ninstall -D agent /usr/lib/ocf/resource.d/lab/daemon"))?;
        test(site)?;
        site.machines.run_on(&PAIR, "test ! -e disorder").map(drop)
    })
}
