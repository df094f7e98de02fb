//! A service on DRBD, which mirrors a disk between two hosts: faults of the replication and of the
//! disks, and what the operator does about the alarms.
//!
//! The *primary* runs the service and writes. If replication is interrupted, the *copy* of the
//! standby misses writes, and the service must not start on it unless the operator accepts the loss
//! (INV-COPY). The simulated DRBD checks that at every write. This module checks the opposite too:
//! a node that can prove that its copy is current must not refuse it.

use cman_config::{Mount, Parsed, ServiceConfig, Step};
use cman_edit::NewService;
use cman_ipc::copies::CopyState;
use cman_node::Session;
use cman_service::copies;
use cman_verdict::failover::recovery::Purpose;
use core::time::Duration;

use super::{
    Deployment,
    copies::{DIVERGENCE_TIME, TAKEOVER_TIME},
    layout::{node_name, one_of},
};
use crate::{
    locks::{
        defects::DiskPath,
        drbd::{Mirror, WORK},
        system::{UNITS, address},
    },
    scenarios::helpers::expect,
    violation::{Check, Violation},
};

/// The largest number of random faults and commands in one round.
const EVENTS_MAX: u64 = 6;
/// The limits for the pause after each fault or command. A repeated value is drawn more often.
const EVENT_GAP_SECONDS_MAX: [u64; 4] = [1, 4, 4, 16];

/// A standby knows that its copy is current once its partner has confirmed that. The confirmation
/// stays valid as long as the service is the same, and the standby keeps its quorum and its keeper,
/// the program that runs its services (DR-04, DR-05).
#[derive(PartialEq, Eq, Debug)]
pub(super) struct CopyProof {
    host: usize,
    service: String,
    /// Identifies the keeper's connection, and the present uninterrupted stretch of quorum.
    keeper_tenure: (Session, u64),
}

impl Deployment<'_> {
    pub(super) fn add_drbd_service(&mut self, on: usize) -> Result<bool, Violation> {
        // `cman service add` demands that both copies are in sync (DR-02). They are when the run
        // begins, and `names`, the number of services added so far, is still 0.
        let is_new = self.names == 0;
        if !is_new && !self.keepers.mirror.as_ref().is_some_and(Mirror::is_in_sync) {
            return Ok(false);
        }

        self.names += 1;
        let name = format!("db{}", self.names);
        let mount = Mount {
            device: "/dev/drbd0".to_owned(),
            directory: "/srv/db".to_owned(),
            file_system: None,
            options: None,
        };
        let service = NewService {
            name: &name,
            addresses: &[address(WORK).to_string()],
            steps: &[
                Step::Drbd("r0".to_owned()),
                Step::Mount(mount),
                Step::Unit(UNITS[WORK].to_owned()),
            ],
            nodes: &self.drbd_hosts().map(node_name),
            values: &[],
        };
        self.edit(on, &format!("service add {name} --drbd r0"), |file| {
            cman_edit::add_service(file, &service)
        })
    }

    fn drbd_hosts(&self) -> [usize; 2] {
        self.keepers.mirror.as_ref().map(Mirror::hosts).unwrap_or_default()
    }

    /// Notes whether the partner of a host that is about to die can prove that its copy is current.
    pub(super) fn note_surviving_copy(&mut self, dying: usize) {
        let Some(mirror) =
            self.keepers.mirror.as_ref().filter(|mirror| mirror.hosts().contains(&dying))
        else {
            return;
        };

        let survivor = mirror.partner(dying);
        let is_confirmed =
            mirror.is_calm() && self.shown_copy(survivor, survivor).state == CopyState::Current;
        self.surviving_proof = if is_confirmed { self.proof_of(survivor) } else { None };
    }

    fn proof_of(&self, host: usize) -> Option<CopyProof> {
        let keeper_tenure = self.keepers.keeper_tenure(self.world, host)?;
        Some(CopyProof { host, service: self.drbd_service(host)?.name, keeper_tenure })
    }

    /// Whether a host can know that its copy is current. Either it still has its partner's
    /// confirmation, or DRBD has recorded that the partner is outdated. That record is void if the
    /// operator has discarded the host's own copy (`is_discarded`).
    fn could_prove_copy(&self, host: usize, is_discarded: bool) -> bool {
        let Some(mirror) = &self.keepers.mirror else { return false };
        let is_still_confirmed =
            self.surviving_proof.is_some() && self.surviving_proof == self.proof_of(host);
        !mirror.lacks_write(host)
            && (is_still_confirmed || (mirror.has_outdated_peer_on_record(host) && !is_discarded))
    }

    fn drbd_service(&self, on: usize) -> Option<ServiceConfig> {
        let services = &self.world.hosts[on].in_force().parsed()?.config.services;
        services.iter().find(|service| service.drbd().is_some()).cloned()
    }

    /// One fault of the replication or of a disk, or one repair.
    pub(super) fn inject_replication_fault(&mut self) {
        let hosts = self.drbd_hosts();
        let host = one_of(&mut self.prng, &hosts);
        match self.prng.below(8) {
            0..3 => self.cut_replication(),
            3 => {
                self.world.log(host, || "runs `drbdadm disconnect`".to_owned());
                if let Some(mirror) = &mut self.keepers.mirror {
                    mirror.disconnect(host);
                }
            }
            4 | 5 => {
                let path =
                    one_of(&mut self.prng, &[DiskPath::Fails, DiskPath::Fails, DiskPath::Hangs]);
                self.world.log(host, || format!("has a local disk that {path:?}"));
                self.surviving_proof = None;
                self.defects(host).disk_path = path;
            }
            6 => self.defects(host).disk_path = DiskPath::Works,
            _ => self.repair_replication(),
        }
    }

    /// A round that mixes faults of the replication with other faults and with commands.
    pub(super) fn disturb_replication(&mut self, victim: usize) -> Check {
        for _ in 0..=self.prng.below(EVENTS_MAX) {
            let host = if self.once_in(2) { victim } else { self.draw_host() };
            match self.prng.below(8) {
                0..4 => self.inject_replication_fault(),
                4 | 5 => self.inject_machine_fault(host)?,
                6 => self.inject_work_fault(host),
                _ => self.operate(host)?,
            }
            let most = one_of(&mut self.prng, &EVENT_GAP_SECONDS_MAX);
            self.run_for_up_to(Duration::from_secs(most))?;
        }
        if self.once_in(2) { self.lose_for_good(victim) } else { Ok(()) }
    }

    /// Ends a cut of the replication, and attaches the disks again, as the alarms advise.
    pub(super) fn repair_replication(&mut self) {
        let Some(mirror) = &mut self.keepers.mirror else { return };
        self.world.log_world("replication is repaired");
        mirror.is_cut = false;
        // The operator need not restore the connection, because cman does that (DR-10).
        for host in mirror.hosts() {
            mirror.attach(self.world, host);
        }
    }

    pub(super) fn has_intact_copy(&self, host: usize) -> bool {
        self.keepers.mirror.as_ref().is_some_and(|mirror| mirror.has_intact_copy(host))
    }

    /// Whether both machines of a DRBD service are alive, and one has an intact copy, but the
    /// service is not protected by two current copies.
    pub(super) fn lacks_second_copy(&self, parsed: &Parsed) -> bool {
        let services = &parsed.config.services;
        let Some(service) = services.iter().find(|service| service.drbd().is_some()) else {
            return false;
        };

        let hosts = self.drbd_hosts();
        let copies = copies::of(service, &self.requests(hosts[0], ""));
        hosts.iter().all(|host| self.living_hosts().contains(host))
            && hosts.iter().any(|host| self.has_intact_copy(*host))
            && (service.discarded_copy.is_some()
                || copies.iter().any(|copy| copy.state != CopyState::Current))
    }

    /// Does what the alarms about the copies ask for. The operator accepts a loss of data only if
    /// the other machine is dead (`docs/manual/drbd.md`, "Only a stale copy is left").
    pub(super) fn follow_copy_alarms(&mut self, on: usize) -> Check {
        let Some(service) = self.drbd_service(on) else { return Ok(()) };
        let discarded = service.discarded_copy.and_then(|node| self.world.host_of(node));
        if let Some((mirror, host)) = self.keepers.mirror.as_mut().zip(discarded) {
            mirror.discard(host);
        }
        self.repair_replication();

        // Once the discarded copy has been overwritten from the other, the operator trusts it
        // again.
        if discarded.is_some_and(|host| self.shown_copy(on, host).is_in_sync()) {
            let name = &service.name;
            self.edit(on, &format!("service start {name}"), |file| {
                cman_edit::trust_both_copies(file, name)
            })?;
        }

        // Help each host whose partner is dead.
        let [first, second] = self.drbd_hosts();
        for (host, partner) in [(first, second), (second, first)] {
            if !self.keepers.machines.dead.contains(&partner) {
                continue;
            }
            let state = self.shown_copy(on, host).state;
            if state == CopyState::OutOfDate {
                if self.could_prove_copy(host, discarded == Some(host)) {
                    return self.fail(
                        "no needless loss of data",
                        format!("host {host} refuses a current copy"),
                    );
                }
                self.accept_data_loss(on, &service.name, host, partner)?;
            } else if state == CopyState::DiskFailed {
                // The disk works again, but a primary does not attach a disk that has missed writes
                // while it has no peer. A reboot helps.
                self.keepers.machines.reboot(self.world, host, Duration::ZERO);
            }
        }
        Ok(())
    }

    /// The operator chooses the copy of `host`, and discards that of `partner`.
    fn accept_data_loss(&mut self, on: usize, service: &str, host: usize, partner: usize) -> Check {
        let command = format!("service start {service} --accept-data-loss {}", node_name(host));
        let other = node_name(partner);
        let now = self.world.wall_ms(on) / 1000;
        // The simulated DRBD must know of the choice before the edit. If this copy was discarded
        // earlier, the edit alone makes it usable again, and the service may start at once.
        if let Some(mirror) = &mut self.keepers.mirror {
            mirror.choose_copy(Some(host));
        }
        self.edit(on, &command, |file| cman_edit::discard_copy(file, service, &other, now))?;

        let discarded = self.drbd_service(on).and_then(|service| service.discarded_copy);
        let has_succeeded = discarded.and_then(|node| self.world.host_of(node)) == Some(partner);
        match &mut self.keepers.mirror {
            Some(mirror) if has_succeeded => mirror.accept_loss(host),
            Some(mirror) => mirror.choose_copy(None),
            None => {}
        }
        Ok(())
    }

    /// Each node of a pair runs alone in turn. The first one raises the version of the
    /// configuration several times. On the second one, the operator discards the copy of the first.
    /// When the two meet without quorum, that choice must win against the higher version.
    pub(crate) fn discard_copy_with_higher_version(&mut self) -> Check {
        let discarded = 0;
        let chosen = 1;

        // The first node runs alone, and raises the version three times.
        self.kill_machine(chosen);
        self.recover()?;
        for _ in 0..3 {
            self.retry_edit(discarded, "config edit", cman_edit::raise_version)?;
        }

        // The second node runs alone. In `recover`, the operator discards the copy of the dead
        // node.
        self.kill_machine(discarded);
        self.revive(chosen);
        self.run_for(DIVERGENCE_TIME * 3)?;
        self.confirm_absent_off(chosen, Purpose::Continue)?;
        self.recover()?;

        // Both boot, one shortly after the other.
        self.kill_machine(chosen);
        self.revive(discarded);
        self.run_for(DIVERGENCE_TIME)?;
        self.revive(chosen);
        self.run_for(TAKEOVER_TIME)?;
        let holder = self.keepers.holder(WORK);
        expect(self.world, holder == Some(chosen), "the service runs on the chosen copy")?;
        self.recover()
    }
}
