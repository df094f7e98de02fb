//! Tests what a service needs besides its own units: its generated files (KP-41), other services
//! (KP-14), and the interface of its address (KP-20).
//!
//! The *keeper* (`cman-services`) is the program on each node that starts and stops services. A
//! service is a list of *steps* (mounts, systemd units and OCF agents), which start in order and
//! stop in reverse. The usual service, `db`, consists of the mount `/srv/db`, the unit `database`,
//! and a test agent whose process is called `export`.
//!
//! n1 and n2 run the services, and n3 gives the commands. `expect_only_on` waits until a node has
//! the given processes and mounts, and checks that the two nodes never had one of them at the same
//! time.
//!
//! The scripts use shell functions from `units.sh`:
//!
//! - `unit FILE LINE...` writes a unit file.
//! - `plain NAME LINE...` creates a unit whose process NAME only sleeps.

use super::{STEPS, TRACES, with_shared_disk};
use crate::exactly_one::service_cluster::{PAIR, ServiceCluster};
use anyhow::{Result, ensure};
use cman_e2e::attempt::expect_words;

/// Everything that the keeper has generated for the service `db`.
const FILES: &str = "/run/systemd/system/cman-service-db* /run/systemd/system/*.d/cman-service-* \
                     /run/systemd/generator/*.d/zz-cman.conf /etc/cluster/blocked-units \
                     /run/cman/steps/db /run/cman/services/db /run/cman-permits/* \
                     /run/cman-guard/programs/service-db";

const UNITS: &str = r#"plain backend
plain frontend [Unit] Requires=backend.service After=backend.service
unit link.service [Service] Type=oneshot RemainAfterExit=yes \
    'ExecStart=ip link add svc0 link eth0 up type macvlan' 'ExecStop=ip link delete svc0'"#;

#[test]
#[ignore = "takes minutes"]
fn a_service_gets_the_files_units_and_interface_that_it_needs() -> Result<()> {
    with_shared_disk(|cluster| {
        cluster.prepare(UNITS)?;
        repair_files(cluster)?;
        follow_a_required_service(cluster)?;
        create_the_interface(cluster)
    })
}

/// The keeper restores its files after they were deleted, without restarting the service.
fn repair_files(cluster: &ServiceCluster) -> Result<()> {
    cluster.add("db", STEPS)?;

    // The file `loaded` only caches that systemd has read the units, so it need not return.
    let list = format!("find {FILES} ! -name loaded -printf '%p %m %l\\n' 2>/dev/null | sort");
    cluster.expect_undisturbed(1, "database", || {
        // The files are deleted twice: without a reload of systemd, and with one.
        for reload in ["true", "systemctl daemon-reload"] {
            cluster.machines.run_on(&PAIR, &format!("{list} >before; rm -rf {FILES}; {reload}"))?;
            for node in PAIR {
                cluster.wait_until(node, &format!("{list} | diff before -"))?;
            }
        }
        Ok(())
    })?;

    // The restored drop-in, `zz-cman.conf`, again keeps the unit from starting on the standby.
    cluster.wait_until(2, "systemctl show -p DropInPaths database | grep zz-cman")?;
    cluster.run(2, "systemctl start database && ! pgrep -x database")?;

    // A stop right after the removal of the files must still unmount the disk and stop the agent.
    cluster.wait_for_standby("db")?;
    // `rm -r` would fail if the keeper restored a file before the directory was gone.
    cluster.run(1, "mv /run/cman/steps/db /run/cman/removed && cman service move db n2")?;
    cluster.expect_only_on(2, TRACES)?;
    cluster.cman("--yes service remove db").map(drop)
}

/// A service whose unit requires the unit of another service runs where that one runs, even against
/// its own order of nodes.
fn follow_a_required_service(cluster: &ServiceCluster) -> Result<()> {
    cluster.add("back", "--unit backend")?;
    let printed = cluster.cman("service add front --unit frontend --nodes n2,n1")?;
    expect_words(&printed, &["frontend.service requires backend.service of the service back"])?;
    cluster.expect_only_on(1, &["backend", "frontend"])?;
    cluster.wait_without_problem("front")?;
    cluster.move_to("back", 2)?;
    cluster.expect_only_on(2, &["backend", "frontend"])?;

    // If n1 is not a node of `back`, nothing there would keep systemd from starting `backend` as a
    // dependency. So the move of `front` must be refused.
    cluster.cman("service set back --nodes n2")?;
    let printed = cluster.cman_fails("service move front n1")?;
    expect_words(&printed, &["the service back is not running here"])?;
    cluster.expect_only_on(2, &["backend", "frontend"])
}

/// With `--address-last`, the address may be on an interface that a step creates.
fn create_the_interface(cluster: &ServiceCluster) -> Result<()> {
    cluster.add("net", "--unit link --address 10.88.0.50/24@svc0 --address-last")?;
    cluster.wait_until(1, "ip address show dev svc0 | grep 10.88.0.50")?;

    cluster.move_to("net", 2)?;
    cluster.wait_until(2, "ip address show dev svc0 | grep 10.88.0.50")?;
    let links = cluster.machines.run(1, "ip link")?;
    ensure!(!links.contains("svc0"), "the interface has stayed on n1");
    Ok(())
}
