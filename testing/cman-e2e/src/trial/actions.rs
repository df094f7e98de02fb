//! Causes the faults, and gives the commands.

use super::{
    plan::{Action, Event, INTERRUPTION_MAX, Program},
    site::Site,
};
use crate::machines::{database::WAIT_MAX, disk_path::PathState, strains::Strain, watchdog};
use anyhow::{Context, Result};
use rustix::process::Signal;
use std::{path::Path, thread::sleep};

/// Not even a small file fits afterwards.
const FILL: &str = "cd /var/lib/cman
    fallocate --length 1G filler || true
    cat /dev/zero >>filler || true
    for n in $(seq 99); do
        echo >filler$n || exit 0
    done; exit 1";

/// Files that exist could still be written if only the directory were immutable.
const FORBID_WRITES: &str = "chattr -R +i /var/lib/cman; pkill -KILL -x postgres || true";
const ALLOW_WRITES: &str = "chattr -R -i /var/lib/cman";

const BLOCK_STOP: &str = r"mkdir -p /run/systemd/system/postgresql@.service.d
    printf '[Service]\nExecStop=\nExecStop=sleep infinity\nTimeoutStopSec=infinity\n' \
        >/run/systemd/system/postgresql@.service.d/endless.conf
    systemctl daemon-reload; pkill -STOP -x postgres";
const UNBLOCK_STOP: &str =
    "rm -f /run/systemd/system/postgresql@.service.d/endless.conf; systemctl daemon-reload";

/// Carries an event out on a server, and ends its fault. `package` is for a new machine.
pub(super) fn perform(site: &mut Site, event: &Event, server: usize, package: &Path) -> Result<()> {
    let other = server % site.servers().len() + 1;
    let hold = || sleep(event.lasts);
    match event.action {
        Action::PowerCut => site.database.cut_power(server).map(|()| hold()),
        Action::CableCut => cut(site, &[server], hold),
        Action::CablePulled => {
            site.machines().lab().plug(server, false)?;
            hold_until_served(site, event)?;
            site.machines().lab().plug(server, true)
        }
        Action::DiskFails => break_paths(site, event, server, PathState::Fails),
        Action::DiskHangs => break_paths(site, event, server, PathState::Hangs),
        Action::StateUnwritable => break_machine(site, event, server, FORBID_WRITES, ALLOW_WRITES),
        Action::EndlessStop => {
            // A hang has no known cause, so an earlier one may have used up the failover.
            site.cman(server, "service start db")?;
            break_machine(site, event, server, BLOCK_STOP, UNBLOCK_STOP)
        }
        Action::Backup => site.database.sit_out(Strain::Backup, event.lasts),
        Action::FullDataDisk => site.database.sit_out(Strain::FullDisk, event.lasts),
        Action::Rush => site.database.sit_out(Strain::Rush, event.lasts),
        Action::Interruption(kind) => {
            site.database.interrupt(kind, event.lasts.min(INTERRUPTION_MAX))?
        }
        Action::Freeze(program) => freeze(site, server, program, hold),
        Action::Hang => {
            site.machines().signal_systemd(server, Signal::STOP)?;
            freeze(site, server, Program::Daemon, hold)?;
            let _continued = site.machines().signal_systemd(server, Signal::CONT);
            Ok(())
        }
        // The reset belongs to this event, although the cluster may look healthy until then.
        Action::Kill(Program::Guard) => signal(site, server, "KILL", Program::Guard.pattern())
            .map(|()| sleep(watchdog::TIMEOUT + event.lasts)),
        Action::Kill(program) => signal(site, server, "KILL", program.pattern()).map(|()| hold()),
        Action::StoreAway | Action::StoreHangs => {
            let is_for_all = event.action == Action::StoreAway;
            site.set_store_away(&if is_for_all { site.servers() } else { vec![server] });
            hold();
            site.set_store_away(&[]);
            Ok(())
        }
        Action::FullDisk => {
            site.machines().run(server, FILL)?;
            // The daemons have to store it. The command may refuse, but must not harm the service.
            let _refused = site.cman(other, "key rotate");
            hold();
            site.machines().run(server, "rm /var/lib/cman/filler*").map(drop)
        }
        Action::Move => site.cman(server, "service move db").map(drop),
        Action::Drain => {
            site.cman(other, &format!("node drain n{server}"))?;
            hold();
            site.cman(other, &format!("node resume n{server}")).map(drop)
        }
        Action::Maintenance => {
            site.cman(server, "maintenance begin --outage 30s --for 10m")?;
            cut(site, &site.servers(), hold)?;
            site.machines().repeat(other, "cman maintenance end", WAIT_MAX)
        }
        Action::KeyRotation => site.cman(server, "key rotate").map(drop),
        Action::Reboot => site.machines().shut_down(server),
        Action::Replacement => replace(site, server, other, package),
    }
}

/// Lets a fault last for its time, and then until the client writes. So a repair never ends an
/// outage: only the cluster can.
fn hold_until_served(site: &Site, event: &Event) -> Result<()> {
    sleep(event.lasts);
    site.database.wait_for_row().context("the outage lasts as long as the fault")
}

fn break_paths(site: &Site, event: &Event, server: usize, state: PathState) -> Result<()> {
    let hardware = &site.hardware[server - 1];
    hardware.set_paths(state);
    hold_until_served(site, event)?;
    hardware.repair_paths(site.machines())
}

/// Causes a fault with one script, and repairs it with another one.
fn break_machine(
    site: &Site,
    event: &Event,
    server: usize,
    cause: &str,
    repair: &str,
) -> Result<()> {
    site.machines().run(server, cause)?;
    hold_until_served(site, event)?;
    if !site.machines().is_on(server)? {
        site.database.restore_power(server)?;
    }
    site.machines().run(server, repair).map(drop)
}

fn freeze(site: &Site, server: usize, program: Program, hold: impl Fn()) -> Result<()> {
    signal(site, server, "STOP", program.pattern())?;
    hold();
    // The watchdog may have ended the machine, or the guard the program.
    let _continued = signal(site, server, "CONT", program.pattern());
    Ok(())
}

fn signal(site: &Site, server: usize, signal: &str, pattern: &str) -> Result<()> {
    site.machines().run(server, &format!("pkill -{signal} -x '{pattern}'")).map(drop)
}

/// Cuts these servers off from all other servers for a while.
fn cut(site: &mut Site, isolated: &[usize], hold: impl Fn()) -> Result<()> {
    let servers = site.servers();
    let pairs = isolated.iter().flat_map(|&one| servers.iter().map(move |&other| (one, other)));
    let lab = site.database.machines.lab_mut();
    pairs.filter(|(one, other)| one != other).try_for_each(|(one, other)| lab.cut(one, other))?;
    hold();
    lab.heal()
}

/// A machine dies, and a new one takes its place as the manual describes.
fn replace(site: &mut Site, server: usize, other: usize, package: &Path) -> Result<()> {
    site.database.cut_power(server)?;
    site.database.renew(server)?;
    site.equip(server, package)?;
    let machines = site.machines();
    // The survivor of a pair refuses it until the witness has recorded the loss.
    machines.repeat(other, &format!("cman --yes node replace n{server} >invitation"), WAIT_MAX)?;
    let invitation = machines.run(other, "cat invitation")?;
    let line = invitation.lines().find(|line| line.contains("cman join"));
    machines.run(server, line.context("`cman node replace` has printed no line")?).map(drop)
}
