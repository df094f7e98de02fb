//! What a service needs around it: its generated files, other services, and its interface.

use super::{STEPS, TRACES, on_site};
use crate::exactly_one::site::{PAIR, Site};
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

/// KP-14, KP-20, KP-41
#[test]
#[ignore = "takes minutes"]
fn a_service_gets_the_files_units_and_interface_that_it_needs() -> Result<()> {
    on_site(|site| {
        site.prepare(UNITS)?;
        repair_files(site)?;
        follow_a_required_service(site)?;
        create_the_interface(site)
    })
}

fn repair_files(site: &Site) -> Result<()> {
    site.add("db", STEPS)?;
    // The mark that systemd has read the units is only a cache.
    let list = format!("find {FILES} ! -name loaded -printf '%p %m %l\\n' 2>/dev/null | sort");
    site.undisturbed(1, "database", || {
        for reload in ["true", "systemctl daemon-reload"] {
            site.machines.run_on(&PAIR, &format!("{list} >before; rm -rf {FILES}; {reload}"))?;
            PAIR.into_iter()
                .try_for_each(|node| site.wait(node, &format!("{list} | diff before -")))?;
        }
        Ok(())
    })?;
    site.wait(2, "systemctl show -p DropInPaths database | grep zz-cman")?;
    site.run(2, "systemctl start database && ! pgrep -x database")?;

    // A stop that follows the removal at once must still unmount the disk and stop the agent.
    site.wait_ready("db")?;
    // `rm -r` would fail if the keeper restored a file before the directory was gone.
    site.run(1, "mv /run/cman/steps/db /run/cman/removed && cman service move db n2")?;
    site.only_on(2, TRACES)?;
    site.cman("--yes service remove db").map(drop)
}

fn follow_a_required_service(site: &Site) -> Result<()> {
    site.add("back", "--unit backend")?;
    let printed = site.cman("service add front --unit frontend --nodes n2,n1")?;
    expect_words(&printed, &["frontend.service requires backend.service of the service back"])?;
    site.only_on(1, &["backend", "frontend"])?;
    site.wait_without_problem("front")?;
    site.move_to("back", 2)?;
    site.only_on(2, &["backend", "frontend"])?;

    // The unit is not even blocked on a node for which its service is not meant.
    site.cman("service set back --nodes n2")?;
    let printed = site.cman_fails("service move front n1")?;
    expect_words(&printed, &["the service back is not running here"])?;
    site.only_on(2, &["backend", "frontend"])
}

fn create_the_interface(site: &Site) -> Result<()> {
    site.add("net", "--unit link --address 10.88.0.50/24@svc0 --address-last")?;
    site.wait(1, "ip address show dev svc0 | grep 10.88.0.50")?;
    site.move_to("net", 2)?;
    site.wait(2, "ip address show dev svc0 | grep 10.88.0.50")?;
    let links = site.machines.run(1, "ip link")?;
    ensure!(!links.contains("svc0"), "the interface has stayed on n1");
    Ok(())
}
