//! Random faults of the network, the machines, the services and the tie-breaker, and their repair.
//!
//! None of these faults breaks an assumption on which the safety of locks rests, so no service may
//! ever run twice because of them (INV-LOCK). The *keeper* is the program that runs the services of
//! a node, as systemd *units*. The *witness* is a tie-breaker that keeps a log on shared storage,
//! its *store*.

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
    witness::{self, StoreAccess, set_store_access},
};

/// The faults of the membership simulation that are used here. None of them harms a disk or sets a
/// wall clock.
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

/// For how long a shutdown waits for the release of the locks, and then for the end of the daemon.
const HAND_OVER_TIME: Duration = Duration::from_secs(15);

/// The longest that a machine stays off in a reboot, or that its daemon stalls.
const MACHINE_FAULT_SECONDS_MAX: u64 = 8;
/// The longest that a keeper stays frozen or dead.
const KEEPER_FAULT_SECONDS_MAX: u64 = 5;
/// The limits for a fault of systemd or of the units. A repeated value is drawn more often.
const UNIT_FAULT_SECONDS_MAX: [u64; 4] = [30, 30, 30, 120];
/// The longest that the store of the witness hangs, or delays a write.
const STORE_FAULT_SECONDS_MAX: u64 = 12;
/// One percent, as a rate per million.
const PERCENT: u64 = 10_000;

impl Deployment<'_> {
    pub(super) fn inject_network_fault(&mut self, host: usize) {
        let other = self.draw_host();
        match self.prng.below(8) {
            // In each such `match`, a case with several numbers is drawn more often.
            0 | 1 => _ = self.faults.inject(self.world, one_of(&mut self.prng, &NETWORK_FAULTS)),
            // `split` cuts the given hosts off from all others.
            2 => drop(split(self.world, &[host, other])),
            3 => drop(split(self.world, &(0..self.layout.nodes / 2).collect::<Vec<_>>())),
            // The port of the host goes down, which also cuts it off from the witness.
            4 | 5 => {
                let is_plugged = false;
                self.keepers.machines.plug(self.world, host, is_plugged);
                set_store_access(
                    self.world,
                    host,
                    StoreAccess { is_unreachable: true, ..StoreAccess::default() },
                );
            }
            _ => drop(split(self.world, &[host])),
        }
    }

    /// Reboots, kills, stalls or stops a machine or its programs. The fault usually hits `host`,
    /// but sometimes all other hosts, or all hosts.
    pub(super) fn inject_machine_fault(&mut self, host: usize) -> Check {
        let mut hosts = self.living_hosts();
        match self.prng.below(6) {
            0 => {}
            1 => hosts.retain(|other| *other != host),
            _ => hosts.retain(|other| *other == host),
        }

        let kind = self.prng.below(9);
        for host in hosts {
            let span = self.seconds_up_to(MACHINE_FAULT_SECONDS_MAX);
            match kind {
                0 | 1 => self.keepers.machines.reboot(self.world, host, span),
                2 | 3 => restart(&self.keepers, self.world, host),
                4 => self.world.kill_daemon(host),
                5 => self.world.stall(host, span),
                6 => leave(self.world, host),
                // The guard is the program that feeds the watchdog.
                7 => self.keepers.machines.kill_guard(self.world, host),
                _ => {
                    self.shut_down(host)?;
                    self.keepers.machines.reboot(self.world, host, span);
                }
            }
        }
        Ok(())
    }

    /// Stops the services and the daemon of a machine, as an orderly shutdown does.
    pub(super) fn shut_down(&mut self, host: usize) -> Check {
        self.keepers.end_keeper(host);
        if self.world.command(host, Command::HandOverLocks).is_ok() {
            self.wait_until(HAND_OVER_TIME, |this| {
                this.world.hosts[host]
                    .running
                    .iter()
                    .all(|daemon| daemon.node.held_locks().count() == 0)
            })?;
        }
        leave(self.world, host);
        self.wait_until(HAND_OVER_TIME, |this| !this.world.hosts[host].is_alive()).map(drop)
    }

    /// The keeper, systemd or a unit fails, or the hosts' readiness checks change their results.
    /// Such a check says whether a host is fit to run a service.
    pub(super) fn inject_work_fault(&mut self, host: usize) {
        // The index of a random service or job.
        let index = self.draw_work();
        let keeper_span = self.seconds_up_to(KEEPER_FAULT_SECONDS_MAX);
        let kind = self.prng.below(10);
        let seconds_max = one_of(&mut self.prng, &UNIT_FAULT_SECONDS_MAX);
        let span = self.seconds_up_to(seconds_max);
        let until = self.world.hosts[host].clock.local(self.world.now) + span;

        let system = self.keepers.system(host);
        let what = match kind {
            0 => return self.keepers.freeze(self.world, host, index, keeper_span),
            1 | 2 => return self.keepers.kill(self.world, host, index, keeper_span),
            3 => return self.inject_step_fault(host),
            8 | 9 => return drop(self.draw_readiness()),
            4 => {
                system.hangs_until = until;
                format!("has a systemd that hangs for {span:?}")
            }
            _ => {
                for unit in system.units.iter_mut().flat_map(|chain| &mut chain.steps) {
                    unit.stubborn_until = until;
                }
                format!("has units that do not stop for {span:?}")
            }
        };
        self.world.log(host, || what);
    }

    /// The tie-breaker fails: a quorum device, the store of the witness, or the program that asks
    /// the witness. A cluster without a witness gets a fault of the network in place of the last
    /// two.
    pub(super) fn inject_arbiter_fault(&mut self, host: usize) {
        let span = self.seconds_up_to(STORE_FAULT_SECONDS_MAX);
        let token = self.world.cluster().token;
        let poll = self.world.cluster().device_poll;
        if let Some(device) = &mut self.world.quorum_device {
            device.disconnect_some(self.world.now, token);
        }
        let Some(store) = &mut self.world.witness else {
            return self.inject_network_fault(host);
        };

        // A `StoreAccess` describes the delays and the errors of a host's requests to the store.
        let good = StoreAccess::default();
        let prng = &mut self.prng;
        let access = match prng.below(8) {
            0 => return store.hang(host, span),
            1 => return witness::restart(self.world, host),
            2 => StoreAccess { is_unmounted: true, ..good },
            3 => StoreAccess {
                request_delay: up_to(prng, poll),
                answer_delay: up_to(prng, poll),
                ..good
            },
            4 => StoreAccess { jitter: up_to(prng, poll * 2), lost_answers: 20 * PERCENT, ..good },
            5 => StoreAccess { failing_writes: 80 * PERCENT, jitter: poll / 8, ..good },
            6 => StoreAccess { late_writes: span, ..good },
            _ => StoreAccess { is_unreachable: true, ..good },
        };

        let hosts = if self.once_in(2) { self.living_hosts() } else { vec![host] };
        for host in hosts {
            set_store_access(self.world, host, access);
        }
    }

    /// Repairs the network, the store of the witness and all broken parts, makes all hosts ready,
    /// and starts the daemons that have ended. Dead machines stay dead.
    pub(super) fn heal(&mut self) {
        self.world.heal();
        self.keepers.machines.plug_all();
        self.keepers.machines.repair_watchdogs();
        self.repair_parts();
        self.repair_replication();
        if let Some(database) = &mut self.keepers.database {
            database.repair();
        }
        for host in 0..self.layout.nodes {
            set_store_access(self.world, host, StoreAccess::default());
            let is_ready = true;
            self.set_ready(host, is_ready);
        }
        self.start_daemons();
    }

    /// systemd restarts a daemon that has crashed, and the operator one that was stopped. Neither
    /// restarts a daemon that has left the cluster in order to be fenced.
    pub(super) fn start_daemons(&mut self) {
        for host in self.living_hosts() {
            let machines = &self.keepers.machines;
            if machines.runs(self.world, host) && !machines.has_dropped_out(host) {
                self.world.start(host);
            }
        }
    }

    /// A machine dies, and stays off until it is repaired.
    pub(super) fn kill_machine(&mut self, host: usize) {
        self.world.log(host, || "is dead".to_owned());
        self.note_surviving_copy(host);
        self.note_known_promise(host);
        self.keepers.machines.power_off(self.world, host);
        self.keepers.machines.dead.insert(host);
    }

    /// A round in which the victim dies, perhaps after other faults. Sometimes all other machines
    /// but one die with it.
    pub(super) fn lose_for_good(&mut self, victim: usize) -> Check {
        let mut others = self.living_hosts();
        others.retain(|host| *host != victim);
        // `disturb` is a random series of faults and commands.
        let Some(survivor) = self.prng.choose(&others) else { return self.disturb(victim) };
        match self.prng.below(6) {
            0 => self.shut_down(victim)?,
            1 => self.disturb(victim)?,
            2 => {
                // The survivor misses what the others do last.
                self.inject_network_fault(survivor);
                self.run_for_up_to(Duration::from_secs(30))?;
            }
            3 => self.keepers.machines.reboot(self.world, survivor, Duration::from_secs(5)),
            _ => {}
        }
        // A change of the configuration may have removed the survivor meanwhile. No machine dies in
        // that case.
        if self.is_configured(survivor) {
            if self.once_in(3) {
                others.retain(|host| *host != survivor);
                for host in others {
                    self.kill_machine(host);
                }
            }
            self.kill_machine(victim);
        } else {
            // After a shutdown, only a boot starts the keeper again.
            self.keepers.machines.reboot(self.world, victim, Duration::ZERO);
        }
        Ok(())
    }

    /// Another machine takes the place of a dead one.
    pub(super) fn install_anew(&mut self, host: usize, file: &Rc<Cluster>) {
        self.world.log(host, || "is installed anew".to_owned());
        self.world.reinstall(host, file);
        if let Some(mirror) = &mut self.keepers.mirror {
            mirror.replace_disk(host);
        }
        if let Some(database) = &mut self.keepers.database {
            database.replace_disk(host);
        }
        self.world.hosts[host].machine += 1;
    }

    /// A round in which a machine is reinstalled with a hand-made `cluster.conf`, which has a
    /// higher version and other names for the services. The same units then have different locks
    /// there, and must still not run twice. This needs at least three nodes, all alive.
    pub(crate) fn reinstall(&mut self, host: usize) -> Check {
        if !self.keepers.machines.dead.is_empty() || self.layout.nodes <= 2 {
            return self.disturb(host);
        }
        let Some(conf) = self.conf(host) else { return self.disturb(host) };

        let version = |number: u64| format!("config_version=\"{number}\"");
        let old = conf.parsed.config.config_version;
        let higher = old + 7;
        let text = conf.text.replace(&version(old), &version(higher));
        // Each service gets the prefix `my-`.
        let Ok(file) = Cluster::of_conf(text.replace("<service name=\"", "<service name=\"my-"))
        else {
            return self.fail("the file is usable", text);
        };

        self.kill_machine(host);
        self.recover()?;
        self.install_anew(host, &Rc::new(file));
        // Its keeper reads the hand-made file before the link is up.
        split(self.world, &[host]);
        self.revive(host);
        self.run_for(self.world.cluster().token)?;
        self.recover()?;
        // A node gets no lock for a while after it has joined, so let that time pass too (LK-04).
        self.run_for(wait_after_loss(LockKind::Unit) * 2)
    }
}
