//! The steps that set up a database on a shared disk, from the guide for PostgreSQL.
//!
//! The guide's step for the hypervisor is replaced by the user's own commands for fencing.

use super::Setup;
use crate::{
    page::{Place, Section},
    trial::{
        inspection::OWN_NAME,
        servers::WAIT_MAX,
        testbed::{Operation, WITNESS_PARTITION},
    },
};
use anyhow::{Context, Result, ensure};
use std::time::Duration;

impl Setup<'_> {
    /// Takes machines with the uploaded package to a running database. Returns the time that cman
    /// promises for a takeover.
    pub(super) fn set_up_shared_disk(&self) -> Result<Duration> {
        let servers = self.servers;
        let settings = servers.settings();
        self.erase_shared_disk()?;

        self.follow("Install cman")?;
        servers.on_all(|machine| self.complete_installation(machine))?;
        if settings.watchdog.is_some() && servers.testbed.has_own_kernels() {
            self.follow("Load the watchdog driver")?;
        }
        if settings.partitions_disk() {
            self.follow("Partition the disk")?;
        }

        self.create_cluster()?;
        let takeover = self.add_fencing()?;

        self.follow("Install PostgreSQL")?;
        servers.on_all(|machine| self.trust_client(machine))?;
        self.follow("Copy the data")?;
        servers.run(1, &format!("e2label {} {OWN_NAME}", settings.database_device()))?;
        self.follow("Add the service")?;
        self.follow("Test each node")?;
        Ok(takeover)
    }

    fn erase_shared_disk(&self) -> Result<()> {
        let servers = self.servers;
        let settings = servers.settings();
        servers.interrupt.check()?;
        let disk = &settings.disk;
        if settings.partitions_disk() {
            let partitions =
                format!("$(lsblk --noheadings --list --paths --output NAME {disk} | tac)");
            servers.run(1, &format!("wipefs --all --force --quiet {partitions}"))?;
        } else {
            // The label marks the disk as the trial's, in case the set-up is interrupted.
            servers.run_long(1, &format!("mkfs.ext4 -qF -L {OWN_NAME} {disk} 8M"))?;
        }
        Ok(())
    }

    fn create_cluster(&self) -> Result<()> {
        let settings = self.servers.settings();
        let [init, join, add_witness] = self.blocks("Create the cluster")?;
        self.form_cluster(&settings.names, init, join)?;

        if let Some(witness) = &settings.witness {
            self.run_block(1, &format!("cman witness add {witness}"))?;
        } else if settings.partitions_disk() {
            self.run_block(1, &self.with_settings(&add_witness.script))?;
        }
        self.set_witness_poll()
    }

    /// Returns the time that cman promises for a takeover. The promise for a fence device leaves
    /// out the time that the device takes. So if there is a watchdog too, its longer time counts.
    fn add_fencing(&self) -> Result<Duration> {
        let settings = self.servers.settings();
        let mut takeover = Duration::ZERO;
        if settings.watchdog.is_some() {
            let [arm, test, _] = self.blocks("Fence by the watchdog")?;
            self.run_block(1, &arm.script)?;
            if self.servers.testbed.has_own_kernels() {
                for machine in 1..=settings.names.len() {
                    self.test_watchdog(machine, test)?;
                }
            }
            takeover = self.promised_takeover()?;
        }
        if let Some(fencing) = &settings.fencing {
            self.run_block(1, fencing)?;
            takeover = takeover.max(self.promised_takeover()?);
        }
        Ok(takeover)
    }

    /// Lets the watchdog reset a machine, and prints how long that took.
    fn test_watchdog(&self, machine: usize, test: &Section) -> Result<()> {
        let servers = self.servers;
        let boot_before = servers.boot_id(machine)?;
        // The connection breaks at the reset, so only the new boot shows whether the test has run.
        let outcome = self.run_block(machine, &test.script);
        servers.retry(WAIT_MAX, || {
            let boot = servers.boot_id(machine);
            if boot.is_err() && servers.testbed.offers(Operation::PowerOn) {
                let _is_on_already = servers.testbed.operate(machine, Operation::PowerOn);
            }
            ensure!(boot? != boot_before, "{} was not reset: {outcome:?}", servers.name(machine));
            Ok(())
        })?;

        servers.retry(WAIT_MAX, || servers.run(machine, "cman wait --quorum --timeout 30"))?;
        print!("{}", self.run_block(machine, "cman-guard --test-result")?);
        Ok(())
    }

    fn promised_takeover(&self) -> Result<Duration> {
        let explained: serde_json::Value =
            serde_json::from_str(&self.servers.run(1, "cman config explain --json")?)?;
        let promised = explained["fencing"]["takeover_ms"].as_u64();
        promised.map(Duration::from_millis).context(
            "`cman config explain` promises no takeover; does each machine have a fence method?",
        )
    }

    /// Runs all blocks of the step whose title contains this text. What the guide does on n2 is
    /// done on all machines but the first.
    fn follow(&self, title: &str) -> Result<()> {
        let servers = self.servers;
        for block in self.guide.iter().filter(|block| block.title.contains(title)) {
            let script = self.with_settings(&block.script);
            let is_meant = |machine| match block.place {
                Place::Every => true,
                Place::One(number) => (number == 1) == (machine == 1),
            };
            let run = |machine| {
                if is_meant(machine) { self.run_block(machine, &script).map(drop) } else { Ok(()) }
            };
            servers
                .on_all(run)
                .with_context(|| format!("step \"{}\" of the guide", block.title))?;
        }
        Ok(())
    }

    /// Replaces the examples of the guide.
    fn with_settings(&self, script: &str) -> String {
        let settings = self.servers.settings();
        let service_options = settings.service_options.as_deref().unwrap_or_default();
        script
            // The name of a partition depends on the kind of its disk, but its label does not.
            .replace("/dev/vdb1", WITNESS_PARTITION)
            .replace("\nname=", &format!("\nname={OWN_NAME}-"))
            .replace("/dev/disk/by-partlabel/witness", WITNESS_PARTITION)
            .replace("/dev/vdb", &settings.disk)
            .replace("/dev/disk/by-partlabel/db", settings.database_device())
            .replace("mkfs.ext4 -q", "mkfs.ext4 -qF")
            .replace("10.77.0.50", &settings.address.to_string())
            .replace("i6300esb", settings.watchdog.as_deref().unwrap_or_default())
            .replace("--check-port", &format!("{service_options} --check-port"))
    }
}
