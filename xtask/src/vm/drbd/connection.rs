//! Scenarios for PostgreSQL on DRBD in which DRBD gives up its connection, or has a problem
//! although both copies look current. cman has to reconnect in the first case, and to warn in the
//! second.
//!
//! Each begins with the database on n1, and a client that writes rows.

use super::pair::DrbdPair;
use crate::vm::{
    cluster::{COMMAND_MAX, PAIR},
    guest::Carrier,
    load::seconds,
    suite::Outcome,
};
use anyhow::{Result, ensure};
use std::time::{Duration, Instant};

/// The network of the guests that serves as a direct cable.
const CABLE: usize = 1;
/// Lets systemd-networkd configure an address on the cable. As on most servers, that address then
/// disappears while the cable has no carrier.
const ADDRESS_BY_NETWORKD: &str = r"n=$(uname -n)
    printf '[Match]\nName=eth1\n[Network]\nAddress=10.79.0.%s/24\n' ${n#n} \
        >/etc/systemd/network/cable.network
    systemctl enable --now systemd-networkd
    systemctl disable systemd-networkd-wait-online
    until ip address | grep -q 10.79.0; do sleep 1; done";

/// While the standby is off, the cable has no carrier, so the primary loses its address and DRBD
/// gives up (`StandAlone`). The copies must be in sync again after the standby has booted.
pub(super) fn reboot_with_direct_cable(pair: &mut DrbdPair<'_, '_>) -> Outcome {
    pair.cluster.run(&PAIR, ADDRESS_BY_NETWORKD)?;
    edit_resource(pair, "s/address 10.77/address 10.79/")?;
    pair.recover()?;

    let mut times = Vec::new();
    for (standby, primary) in [(2, 1), (1, 2)] {
        pair.move_to(primary)?;
        pair.cluster.guest(standby)?.agent()?.start("systemctl poweroff")?;
        pair.cluster
            .wait("the standby is off", COMMAND_MAX, |cluster| Ok(!cluster.is_on(standby)))?;
        pair.cluster.guest(primary)?.set_carrier_of(CABLE, Carrier::Off)?;
        pair.wait_for(primary, "grep cs:StandAlone /proc/drbd")?;

        pair.cluster.boot(&[standby])?;
        pair.cluster.guest(primary)?.set_carrier_of(CABLE, Carrier::On)?;
        let booted = Instant::now();
        pair.recover()?;
        times.push(seconds(booted.elapsed()));
    }

    // Later scenarios cut replication in the first network.
    edit_resource(pair, "s/address 10.79/address 10.77/")?;
    pair.recover()?;
    pair.cluster.run(&PAIR, "systemctl disable --now systemd-networkd.socket systemd-networkd")?;
    Ok(format!("both copies were current {} after the boots", times.join(" and ")))
}

pub(super) fn warn_of_problems(pair: &mut DrbdPair<'_, '_>) -> Outcome {
    let promotions = pair.promotions(2)?;

    // The handler that DRBD calls when it loses its peer does not exist.
    let wrong_path = "sed -i 's|\"cman-services|\"/opt/cman-services|' /etc/drbd.d/r0.res";
    pair.cluster.run_on(1, wrong_path)?;
    expect_warning(pair, "with a wrong handler", "fails its test")?;
    pair.cluster.run_on(1, "sed -i 's|/opt/||' /etc/drbd.d/r0.res")?;

    // With `ko-count 0`, DRBD never gives up on a hanging peer. The next case needs `verify-alg`.
    edit_resource(pair, "s/protocol C;/& verify-alg crc32c; ko-count 0;/")?;
    expect_warning(pair, "with `ko-count 0`", "wait for ever")?;
    edit_resource(pair, "s/ ko-count 0;//")?;
    pair.recover()?;

    // The copies differ in one block near the end of the disk, just before DRBD's metadata. The
    // resynchronization after the next connect repairs it.
    let damage = "dd if=/dev/urandom of=/dev/vdb bs=4k seek=65000 count=1 oflag=direct";
    pair.cluster.run_on(2, damage)?;
    pair.cluster.run_on(1, "drbdsetup verify 0 --start=519000")?;
    expect_warning(pair, "after a verification", "copies differ")?;
    pair.cluster.run_on(1, "drbdadm disconnect r0")?;
    pair.recover()?;

    // During a maintenance, cman must not reconnect what the operator has disconnected.
    pair.cluster.run_on(1, "cman maintenance begin --service db && drbdadm disconnect r0")?;
    pair.cluster.sleep(Duration::from_secs(15))?;
    pair.cluster.run_on(1, "grep cs:StandAlone /proc/drbd && cman maintenance end")?;
    pair.recover()?;
    ensure!(pair.promotions(2)? == promotions, "the database has moved");
    Ok("each trouble was shown, and the maintenance kept the copies apart".to_owned())
}

fn expect_warning(pair: &mut DrbdPair<'_, '_>, situation: &str, words: &str) -> Result<()> {
    pair.wait_for(2, &format!("cman status --json | grep '{words}'"))?;
    pair.show_status(2, situation).map(drop)
}

/// Changes the file of the resource with `sed`, and applies it while the database runs.
fn edit_resource(pair: &mut DrbdPair<'_, '_>, command: &str) -> Result<()> {
    pair.cluster.run(&PAIR, &format!("sed -i '{command}' /etc/drbd.d/r0.res; sync"))?;
    for guest in PAIR {
        pair.wait_for(guest, "drbdadm adjust r0")?;
    }
    Ok(())
}
