//! The machines of a trial, and how they are set up.

use super::plan::Shape;
use crate::{
    lab::Lab,
    machines::{
        Machines,
        database::{Database, WAIT_MAX},
        disk_path::{PathState, WITNESS_URL},
        hardware::Hardware,
        shared_disk::SharedDisk,
    },
    witness::{
        Kind, Process,
        relay::{Fault, Relay},
        servers,
    },
};
use anyhow::{Context, Result};
use std::{
    path::Path,
    time::{Duration, Instant},
};

/// The process of the job.
pub(super) const JOB: &str = "trial-job";

/// Each machine repeats a job that outlasts a takeover. A drain waits for its end.
const JOB_UNIT: &str = "ln -s /bin/sleep /usr/local/bin/trial-job
cat >/etc/systemd/system/job.service <<END
[Unit]
After=cman.service
StartLimitIntervalSec=0
[Service]
ExecStart=cman run job -- trial-job 30
Restart=always
RestartSec=1
[Install]
WantedBy=multi-user.target
END
systemctl enable --now job";

/// Where the witness keeps its log.
enum Store {
    None,
    Bucket { relay: Relay, _server: Process },
    Disk,
}

/// Dropped in the order of the fields.
pub(super) struct Site {
    /// That of each server.
    pub(super) hardware: Vec<Hardware>,
    store: Store,
    pub(super) database: Database,
    /// For `/var/lib/cman` of each server, so that it can become full.
    state_disks: Vec<SharedDisk>,
}

impl Site {
    /// Machines with a cluster of this package, which has no witness, fencing or service yet.
    pub(super) fn new(shape: Shape, base: &Path, package: &Path) -> Result<Self> {
        let database = Database::prepare(base, shape.servers())?;
        let servers = database.servers().iter();
        let hardware = servers.map(|&server| Hardware::new(&database.machines, server));
        let hardware = hardware.collect::<Result<_>>()?;
        let store = Store::start(shape, &database.machines)?;
        let mut site = Self { hardware, store, database, state_disks: Vec::new() };
        site.servers().into_iter().try_for_each(|server| site.equip(server, package))?;
        site.database.form_cluster()?;
        Ok(site)
    }

    pub(super) const fn machines(&self) -> &Machines {
        &self.database.machines
    }

    pub(super) fn servers(&self) -> Vec<usize> {
        self.database.servers().to_vec()
    }

    /// Runs `cman`, and answers its questions with yes.
    pub(super) fn cman(&self, server: usize, arguments: &str) -> Result<String> {
        self.machines().run(server, &format!("cman --yes {arguments}"))
    }

    /// Gives a new server the package, its devices and the job.
    pub(super) fn equip(&mut self, server: usize, package: &Path) -> Result<()> {
        let machines = &self.database.machines;
        let hardware = &mut self.hardware[server - 1];
        hardware.data.attach(machines, server, self.database.disk.image(), "shared")?;
        let name = format!("state{}", self.state_disks.len());
        self.state_disks.push(SharedDisk::attach_to(machines, &[server], &name)?);
        let outside = Lab::address(self.database.client());
        let script = format!(
            "echo {outside} nas >>/etc/hosts
            echo /{name}-disk /var/lib/cman ext4 defaults >>/etc/fstab; systemctl daemon-reload
            mount --mkdir /var/lib/cman; rmdir /var/lib/cman/lost+found"
        );
        machines.run(server, &script)?;
        machines.install(&[server], package)?;
        hardware.watchdog.attach(machines)?;
        if matches!(self.store, Store::Disk) {
            hardware.witness.attach_witness(machines, server)?;
        }
        machines.run(server, JOB_UNIT).map(drop)
    }

    /// Upgrades one server as the manual describes.
    pub(super) fn upgrade(&self, server: usize, package: &Path) -> Result<()> {
        let machines = self.machines();
        machines.repeat(server, &format!("cman config explain --without n{server}"), WAIT_MAX)?;
        machines.run(server, "systemctl stop cman")?;
        machines.install(&[server], package)?;
        self.cman(server, "start --quorum --timeout 60")?;
        machines.run(server, "systemctl try-restart cman-guard").map(drop)
    }

    pub(super) fn add_witness(&self) -> Result<()> {
        let store = match self.store {
            Store::None => return Ok(()),
            Store::Disk => WITNESS_URL,
            Store::Bucket { .. } => {
                let keys = self.machines().lab().directory().join("keys.txt");
                self.machines().copy(1, &keys, "root")?;
                "s3://bucket/pair --credentials keys.txt --endpoint http://nas:9000"
            }
        };
        self.cman(1, &format!("witness add {store}")).map(drop)
    }

    /// Lets the requests of these servers to the store hang, and those of no others. A bucket can
    /// only hang for all servers or for none.
    pub(super) fn set_store_away(&self, servers: &[usize]) {
        match &self.store {
            Store::None => {}
            Store::Bucket { relay, .. } => {
                relay.set(if servers.is_empty() { Fault::None } else { Fault::Away })
            }
            Store::Disk => {
                for (server, hardware) in (1..).zip(&self.hardware) {
                    let hangs = servers.contains(&server);
                    hardware.witness.set(if hangs { PathState::Hangs } else { PathState::Works });
                }
            }
        }
    }

    /// The servers that their watchdogs have reset since a moment.
    pub(super) fn reset_since(&self, moment: Instant) -> Vec<usize> {
        let was_reset =
            |server: &usize| self.hardware[server - 1].watchdog.resets().last() >= Some(&moment);
        self.servers().into_iter().filter(was_reset).collect()
    }

    /// When the watchdogs have reset a server.
    pub(super) fn resets(&self) -> Vec<Instant> {
        self.hardware.iter().flat_map(|hardware| hardware.watchdog.resets()).collect()
    }

    /// The time after which `cman config explain` promises that a silent node is fenced.
    pub(super) fn promised_takeover(&self) -> Result<Duration> {
        let explained: serde_json::Value =
            serde_json::from_str(&self.cman(1, "config explain --json")?)?;
        let promised = explained["fencing"]["takeover_ms"].as_u64();
        promised.map(Duration::from_millis).context("`cman config explain` promises no takeover")
    }

    /// Does what an administrator would do after a fault: boots the machines that are off, starts
    /// the daemons that were told to stay out, and waits until cman reports nothing.
    pub(super) fn recover(&self) -> Result<()> {
        let (machines, mut last) = (self.machines(), Ok(()));
        let recovered = machines.wait("the cluster is healthy", WAIT_MAX, || {
            // A watchdog may still end a machine.
            let revived = self.servers().into_iter().try_for_each(|server| self.revive(server));
            last = revived.and_then(|()| machines.run_on(&self.servers(), "cman check").map(drop));
            std::thread::sleep(Duration::from_millis(500));
            Ok(last.is_ok())
        });
        last.and(recovered).context("the cluster does not recover")
    }

    fn revive(&self, server: usize) -> Result<()> {
        if !self.machines().is_on(server)? {
            self.hardware[server - 1].repair_paths(self.machines())?;
            self.database.restore_power(server)?;
        }
        self.machines().run(server, "systemctl start cman").map(drop)
    }
}

impl Store {
    /// The bucket is on the machine of the client.
    fn start(shape: Shape, machines: &Machines) -> Result<Self> {
        let (lab, outside) = (machines.lab(), shape.servers() + 1);
        Ok(match shape {
            Shape::Three => Self::None,
            Shape::Disk => Self::Disk,
            Shape::Bucket => {
                let (_server, _) = servers::start(lab, outside, Kind::Minio)?;
                Self::Bucket { relay: Relay::start(lab, outside)?, _server }
            }
        })
    }
}
