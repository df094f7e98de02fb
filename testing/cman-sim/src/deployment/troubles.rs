//! Faults within the assumptions of INV-LOCK.

use cman_node::Command;
use cman_replicated::locks::{LockKind, wait_after_loss};
use core::time::Duration;
use std::rc::Rc;

use super::{Deployment, layout::one_of};
use crate::{
    clock::up_to,
    cluster::Cluster,
    faults::FaultKind,
    locks::{leave, restart},
    scenarios::helpers::split,
    violation::Check,
    witness::{self, Way, set_way},
};

/// Faults of the core that keep the disks and the wall clocks.
const NETWORK_FAULTS: [FaultKind; 8] = [
    FaultKind::OneWay,
    FaultKind::TwoWay,
    FaultKind::Node,
    FaultKind::Partition,
    FaultKind::Loss,
    FaultKind::Late,
    FaultKind::DataPort,
    FaultKind::Drift,
];

/// For how long a daemon that leaves waits for the releases here.
const HAND_OVER_TIME: Duration = Duration::from_secs(15);

impl Deployment<'_> {
    pub(super) fn trouble_network(&mut self, host: usize) {
        let other = self.draw_host();
        match self.prng.below(8) {
            0 | 1 => _ = self.faults.inject(self.world, one_of(&mut self.prng, &NETWORK_FAULTS)),
            2 => drop(split(self.world, &[host, other])),
            3 => drop(split(self.world, &(0..self.layout.nodes / 2).collect::<Vec<_>>())),
            4 | 5 => {
                self.keepers.machines.plug(self.world, host, false);
                set_way(self.world, host, Way { is_away: true, ..Way::default() });
            }
            _ => drop(split(self.world, &[host])),
        }
    }

    pub(super) fn trouble_machine(&mut self, host: usize) -> Check {
        let mut hosts = self.hosts();
        match self.prng.below(6) {
            0 => {}
            1 => hosts.retain(|other| *other != host),
            _ => hosts.retain(|other| *other == host),
        }
        let kind = self.prng.below(9);
        for host in hosts {
            let span = self.seconds_up_to(8);
            match kind {
                0 | 1 => self.keepers.machines.reboot(self.world, host, span),
                2 | 3 => restart(&self.keepers, self.world, host),
                4 => self.world.kill_daemon(host),
                5 => self.world.stall(host, span),
                6 => leave(self.world, host),
                7 => self.keepers.machines.kill_guard(self.world, host),
                _ => {
                    self.shut_down(host)?;
                    self.keepers.machines.reboot(self.world, host, span);
                }
            }
        }
        Ok(())
    }

    /// What a machine does in order before its power goes off.
    pub(super) fn shut_down(&mut self, host: usize) -> Check {
        self.keepers.end_keeper(host);
        if self.world.command(host, Command::HandOverLocks).is_ok() {
            self.wait(HAND_OVER_TIME, |it| {
                it.world.hosts[host].running.iter().all(|it| it.node.held_locks().count() == 0)
            })?;
        }
        leave(self.world, host);
        self.wait(HAND_OVER_TIME, |it| !it.world.hosts[host].is_alive()).map(drop)
    }

    /// The keeper, systemd or a unit fails, or readiness changes.
    pub(super) fn trouble_work(&mut self, host: usize) {
        let (index, short, kind) = (self.draw_work(), self.seconds_up_to(5), self.prng.below(10));
        let most = one_of(&mut self.prng, &[30, 30, 30, 120]);
        let span = self.seconds_up_to(most);
        let until = self.world.hosts[host].clock.local(self.world.now) + span;
        let system = self.keepers.system(host);
        let what = match kind {
            0 => return self.keepers.freeze(self.world, host, index, short),
            1 | 2 => return self.keepers.kill(self.world, host, index, short),
            3 => return self.trouble_step(host),
            8 | 9 => return drop(self.draw_readiness()),
            4 => {
                system.hangs_until = until;
                format!("has a systemd that hangs for {span:?}")
            }
            _ => {
                let units = system.units.iter_mut().flat_map(|chain| &mut chain.steps);
                units.for_each(|unit| unit.stubborn_until = until);
                format!("has units that do not stop for {span:?}")
            }
        };
        self.world.log(host, || what);
    }

    /// The quorum device, the store of the witness or its program fails.
    pub(super) fn trouble_arbiter(&mut self, host: usize) {
        let (now, token, span) =
            (self.world.now, self.world.cluster().token, self.seconds_up_to(12));
        let (poll, good) = (self.world.cluster().device_poll, Way::default());
        self.world.quorum_device.iter_mut().for_each(|it| it.disconnect_some(now, token));
        let (Some(store), prng) = (&mut self.world.witness, &mut self.prng) else {
            return self.trouble_network(host);
        };
        let way = match prng.below(8) {
            0 => return store.hang(host, span),
            1 => return witness::restart(self.world, host),
            2 => Way { is_unmounted: true, ..good },
            3 => Way { there: up_to(prng, poll), back: up_to(prng, poll), ..good },
            4 => Way { jitter: up_to(prng, poll * 2), lost: 200_000, ..good },
            5 => Way { failing: 800_000, jitter: poll / 8, ..good },
            6 => Way { late_writes: span, ..good },
            _ => Way { is_away: true, ..good },
        };
        let hosts = if self.once_in(2) { self.hosts() } else { vec![host] };
        hosts.into_iter().for_each(|host| set_way(self.world, host, way));
    }

    /// The network and the store work again, all are ready, and daemons that have ended start.
    pub(super) fn heal(&mut self) {
        self.world.heal();
        self.keepers.machines.plug_all();
        self.keepers.machines.repair_watchdogs();
        self.repair_parts();
        self.repair_replication();
        for host in 0..self.layout.nodes {
            set_way(self.world, host, Way::default());
            self.set_ready(host, true);
        }
        self.start_daemons();
    }

    /// systemd restarts a daemon that has crashed, and the operator one that they have stopped.
    /// Neither restarts a daemon that has dropped out of its own accord.
    pub(super) fn start_daemons(&mut self) {
        for host in self.hosts() {
            let machines = &self.keepers.machines;
            if machines.runs(self.world, host) && !machines.has_dropped_out(host) {
                self.world.start(host);
            }
        }
    }

    /// A machine stays off until it is repaired.
    pub(super) fn bury(&mut self, host: usize) {
        self.world.log(host, || "is dead".to_owned());
        self.note_surviving_copy(host);
        self.keepers.machines.power_off(self.world, host);
        self.keepers.machines.dead.insert(host);
    }

    /// A machine dies, and perhaps others with it. One survives.
    pub(super) fn lose_for_good(&mut self, victim: usize) -> Check {
        let mut others = self.hosts();
        others.retain(|host| *host != victim);
        let Some(survivor) = self.prng.choose(&others) else { return self.disturb(victim) };
        match self.prng.below(6) {
            0 => self.shut_down(victim)?,
            1 => self.disturb(victim)?,
            2 => {
                // The survivor misses what the others do last.
                self.trouble_network(survivor);
                self.pass_up_to(Duration::from_secs(30))?;
            }
            3 => self.keepers.machines.reboot(self.world, survivor, Duration::from_secs(5)),
            _ => {}
        }
        // Changes of the file may have removed nodes meanwhile.
        if self.is_wanted(survivor) {
            let takes_all = self.once_in(3);
            others.retain(|host| takes_all && *host != survivor);
            others.into_iter().chain([victim]).for_each(|host| self.bury(host));
        }
        Ok(())
    }

    /// Another machine takes the place of a dead one.
    pub(super) fn install_anew(&mut self, host: usize, file: &Rc<Cluster>) {
        self.world.log(host, || "is installed anew".to_owned());
        self.world.reinstall(host, file);
        self.keepers.mirror.iter_mut().for_each(|mirror| mirror.replace_disk(host));
        self.world.hosts[host].machine += 1;
        self.world.hosts[host].last_seen.clear();
    }

    /// A machine of a whole cluster is installed anew. Its hand-made file has a higher version, and
    /// other names for the services.
    pub(crate) fn reinstall(&mut self, host: usize) -> Check {
        let is_whole = self.keepers.machines.dead.is_empty() && self.layout.nodes > 2;
        let Some(conf) = self.conf(host).filter(|_| is_whole) else { return self.disturb(host) };
        let version = |it: u64| format!("config_version=\"{it}\"");
        let old = conf.parsed.config.config_version;
        let text = conf.text.replace(&version(old), &version(old + 7));
        let Ok(file) = Cluster::of_conf(text.replace("<service name=\"", "<service name=\"my-"))
        else {
            return self.fail("the file is usable", text);
        };
        self.bury(host);
        self.recover()?;
        self.install_anew(host, &Rc::new(file));
        // Its keeper reads the hand-made file before the link is up.
        split(self.world, &[host]);
        self.revive(host);
        self.pass(self.world.cluster().token)?;
        self.recover()?;
        // Its requests wait for a while after it has joined (LK-04).
        self.pass(wait_after_loss(LockKind::Unit) * 2)
    }
}
