//! DRBD gives up its connection, or shows trouble that leaves both copies looking current.

use super::site::Site;
use crate::vm::{
    cluster::{COMMAND_MAX, PAIR},
    load::seconds,
    scenarios::Outcome,
};
use anyhow::{Result, ensure};
use std::time::{Duration, Instant};

/// The network of the guests that serves as a direct cable.
const CABLE: usize = 1;
/// Like most servers, the guests lose this address while the cable has no carrier.
const ADDRESS_BY_NETWORKD: &str = r"n=$(uname -n)
    printf '[Match]\nName=eth1\n[Network]\nAddress=10.79.0.%s/24\n' ${n#n} \
        >/etc/systemd/network/cable.network
    systemctl enable --now systemd-networkd
    systemctl disable systemd-networkd-wait-online
    until ip address | grep -q 10.79.0; do sleep 1; done";

/// The standby is rebooted, and takes the carrier of the cable with it. Then the roles are swapped.
pub(super) fn reboot_with_direct_cable(site: &mut Site<'_, '_>) -> Outcome {
    site.cluster.run(&PAIR, ADDRESS_BY_NETWORKD)?;
    edit_resource(site, "s/address 10.77/address 10.79/")?;
    site.recover()?;
    let mut times = Vec::new();
    for (standby, primary) in [(2, 1), (1, 2)] {
        site.move_to(primary)?;
        site.cluster.guest(standby)?.agent()?.start("systemctl poweroff")?;
        site.cluster.wait("the standby is off", COMMAND_MAX, |cluster| {
            Ok(cluster.power.process(standby).is_none())
        })?;
        site.cluster.guest(primary)?.set_carrier_of(CABLE, false)?;
        site.wait_for(primary, "grep cs:StandAlone /proc/drbd")?;

        site.cluster.boot(&[standby])?;
        site.cluster.guest(primary)?.set_carrier_of(CABLE, true)?;
        let booted = Instant::now();
        site.recover()?;
        times.push(seconds(booted.elapsed()));
    }
    // Later scenarios cut replication in the first network.
    edit_resource(site, "s/address 10.79/address 10.77/")?;
    site.recover()?;
    site.cluster.run(&PAIR, "systemctl disable --now systemd-networkd.socket systemd-networkd")?;
    Ok(format!("both copies were current {} after the boots", times.join(" and ")))
}

pub(super) fn show_troubles(site: &mut Site<'_, '_>) -> Outcome {
    let promotions = site.promotions(2)?;
    let wrong_path = "sed -i 's|\"cman-services|\"/opt/cman-services|' /etc/drbd.d/r0.res";
    site.cluster.run_on(1, wrong_path)?;
    expect_warning(site, "with a wrong handler", "fails its test")?;
    site.cluster.run_on(1, "sed -i 's|/opt/||' /etc/drbd.d/r0.res")?;

    edit_resource(site, "s/protocol C;/& verify-alg crc32c; ko-count 0;/")?;
    expect_warning(site, "with `ko-count 0`", "wait for ever")?;
    edit_resource(site, "s/ ko-count 0;//")?;
    site.recover()?;

    // The block lies before DRBD's own data, and the resynchronization restores it.
    let damage = "dd if=/dev/urandom of=/dev/vdb bs=4k seek=65000 count=1 oflag=direct";
    site.cluster.run_on(2, damage)?;
    site.cluster.run_on(1, "drbdsetup verify 0 --start=519000")?;
    expect_warning(site, "after a verification", "copies differ")?;
    site.cluster.run_on(1, "drbdadm disconnect r0")?;
    site.recover()?;

    site.cluster.run_on(1, "cman maintenance begin --service db && drbdadm disconnect r0")?;
    site.cluster.pass(Duration::from_secs(15))?;
    site.cluster.run_on(1, "grep cs:StandAlone /proc/drbd && cman maintenance end")?;
    site.recover()?;
    ensure!(site.promotions(2)? == promotions, "the database has moved");
    Ok("each trouble was shown, and the maintenance kept the copies apart".to_owned())
}

fn expect_warning(site: &mut Site<'_, '_>, situation: &str, words: &str) -> Result<()> {
    site.wait_for(2, &format!("cman status --json | grep '{words}'"))?;
    site.show_status(2, situation).map(drop)
}

/// Changes the file of the resource with `sed`, and applies it while the database runs.
fn edit_resource(site: &mut Site<'_, '_>, command: &str) -> Result<()> {
    site.cluster.run(&PAIR, &format!("sed -i '{command}' /etc/drbd.d/r0.res; sync"))?;
    PAIR.into_iter().try_for_each(|guest| site.wait_for(guest, "drbdadm adjust r0"))
}
