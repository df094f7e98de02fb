//! Tests of services that are lists of *steps*: mounts, systemd units and OCF agents, which start
//! in order and stop in reverse. This file has the setup that the tests share.
//!
//! | module | content |
//! |---|---|
//! | [`life`] | moves, restarts, boots, changes and removals |
//! | [`faults`] | steps that fail or hang |
//! | [`foreign`] | other programs that use the disk, and mounts that are not the service's |
//! | [`input`] | wrong and unusual settings |
//! | [`agents`] | what agents expect from Pacemaker; secret parameters |
//! | [`readiness`] | standbys that could not start the steps |
//! | [`real`] | real agents and file systems, through a move, a crash and a network cut |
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

use super::service_cluster::{PAIR, ServiceCluster};
use anyhow::Result;
use cman_e2e::machines::shared_disk::SharedDisk;

/// Creates the unit `database`, whose process only sleeps (see `plain` in `units.sh`). The unit
/// leaves the file `disorder` if it starts or stops while `/srv/db` is not mounted.
const DATABASE: &str = r#"mounted="sh -c 'mountpoint -q /srv/db || touch /root/disorder'"
plain database "ExecStartPre=$mounted" "ExecStopPost=$mounted" \
    [Install] WantedBy=multi-user.target"#;

/// The steps of the service that most tests use. The test agent `lab:daemon` runs a process with
/// the name of its parameter `program`.
const STEPS: &str =
    "--mount /shared-disk:/srv/db --unit database --agent 'lab:daemon program=export'";
/// The mount and the processes that these steps create.
const TRACES: &[&str] = &["/srv/db", "database", "export"];

/// Runs a test on a cluster with fencing, in which n1 and n2 have a shared disk, the unit
/// `database` and the agent `lab:daemon`. Afterwards it checks that the unit never started or
/// stopped without its mount.
fn with_shared_disk(test: impl FnOnce(&mut ServiceCluster) -> Result<()>) -> Result<()> {
    ServiceCluster::with_fencing()?.test(|cluster| {
        let _disk = SharedDisk::attach(&cluster.machines)?;
        for node in PAIR {
            std::fs::write(cluster.machines.path(node, "root/agent")?, include_str!("agent.sh"))?;
        }
        cluster
            .prepare(&format!("{DATABASE}\ninstall -D agent /usr/lib/ocf/resource.d/lab/daemon"))?;

        test(cluster)?;
        cluster.machines.run_on(&PAIR, "test ! -e disorder").map(drop)
    })
}
