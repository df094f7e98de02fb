//! The steps that set up a database with two copies, from the guide "PostgreSQL on two ordinary
//! machines".
//!
//! Beyond that guide, each copy gets a file system of its own, so that the trial can fill it,
//! freeze it and break its disk without harming the rest of the machine.

use super::Setup;
use crate::trial::{inspection::OWN_NAME, servers::WAIT_MAX, storage::Storage};
use anyhow::{Context, Result};
use std::time::Duration;

/// The witness in the guide.
const EXAMPLE_WITNESS: &str = "file:///mnt/nas/pair";

/// Succeeds if the configuration has a witness that has passed the tests of `cman witness add`.
const HAS_WITNESS: &str = "grep '<witness' /etc/cluster/cluster.conf | grep -v trial=";

/// Removes the database with all that cman has stored about it, and creates the empty one of the
/// package on a new file system. It needs the variables `disk`, `label` and `mount_point`.
const RENEW_DATABASE: &str = r#"systemctl stop cman-services postgresql@17-main
test ! -d /etc/postgresql/17/main || pg_dropcluster 17 main
rm -rf /etc/postgresql/17/main /var/lib/cman-postgresql /etc/systemd/system/postgresql@17-main.*
! mountpoint --quiet $mount_point || umount $mount_point
mkfs.ext4 -qF -L $label $disk
sed -i "\| $mount_point |d" /etc/fstab
echo $disk $mount_point ext4 defaults >>/etc/fstab
systemctl daemon-reload
mount $mount_point; chown postgres: $mount_point
pg_createcluster 17 main
systemctl enable postgresql
systemctl start postgresql@17-main"#;

/// The machines need not be able to log in to each other. So in place of `ssh`, this prints a
/// script that has the same effect, which the trial then runs on the other machine.
const RELAYED_SSH: &str = r#"ssh() {
    shift; echo "base64 --decode <<END | gunzip | $*"; gzip | base64; echo END
}"#;

impl Setup<'_> {
    /// Takes machines with the uploaded package to a running database. Returns the time that cman
    /// promises for a takeover.
    pub(super) fn set_up_copies(&self) -> Result<Duration> {
        let servers = self.servers;
        let settings = servers.settings();
        let [install] = self.blocks("Install the programs")?;
        servers.on_all(|machine| {
            if settings.has_database(machine) {
                self.run_block(machine, &install.script)?;
                self.renew_database(machine)?;
            } else {
                self.run_block(machine, &install.script.replace(" postgresql ", " "))?;
            }
            self.complete_installation(machine)
        })?;

        let [init, join] = self.blocks("Create the cluster")?;
        self.form_cluster(&settings.names[..2], init, join)?;
        self.add_tie_breaker()?;

        self.trust_client(1)?;
        self.copy_settings(1, 2)?;
        let [add] = self.blocks("Make the database a pair")?;
        let options = settings.service_options.as_deref().unwrap_or_default();
        let add = add
            .script
            .replace("--from n1", &format!("--from {} {options}", servers.name(1)))
            .replace("10.77.0.50", &settings.address.to_string());
        self.run_block(1, &add)?;

        let [test, ..] = self.blocks::<3>("Test a failover")?;
        self.run_block(1, &test.script)?;
        self.promised_start_elsewhere()
    }

    /// Gives a machine of a running pair an empty disk, and prepares it as the guide says of a new
    /// machine.
    pub(super) fn discard_copy(&self, machine: usize) -> Result<()> {
        let partner = if machine == 1 { 2 } else { 1 };
        self.renew_database(machine)?;
        self.copy_settings(partner, machine)
    }

    fn renew_database(&self, machine: usize) -> Result<()> {
        let disk = &self.servers.settings().disk;
        let mount_point = Storage::Copies.mount_point();
        let variables = format!("disk={disk} label={OWN_NAME} mount_point={mount_point}");
        self.run_block(machine, &format!("{variables}\n{RENEW_DATABASE}")).map(drop)
    }

    fn add_tie_breaker(&self) -> Result<()> {
        let servers = self.servers;
        if let Some(witness) = &servers.settings().witness {
            return self.add_witness(witness);
        }
        let [invite, join] = self.blocks("A third node")?;
        let invitation = self.run_block(1, &invite.script.replace("n3", servers.name(3)))?;
        self.join([3], join, &invitation)?;
        self.await_members(3)
    }

    fn add_witness(&self, witness: &str) -> Result<()> {
        let servers = self.servers;
        let [add] = self.blocks("A witness")?;
        let added = self.run_block(1, &add.script.replace(EXAMPLE_WITNESS, witness));
        // A slow machine may not keep up with the polling that the command has chosen. The command
        // then fails, but leaves the witness in place, and the trial's own period follows anyway.
        if servers.settings().witness_poll.is_none() || servers.run(1, HAS_WITNESS).is_err() {
            added?;
        }
        self.set_witness_poll()?;
        servers.retry(WAIT_MAX, || servers.run(1, "cman witness status")).map(drop)
    }

    fn copy_settings(&self, from: usize, to: usize) -> Result<()> {
        let [copy] = self.blocks("the same settings")?;
        let relayed = self.run_block(from, &format!("{RELAYED_SSH}\n{}", copy.script))?;
        self.servers.run(to, &relayed).map(drop)
    }

    /// Without fencing, `cman config explain` has this time only in its text.
    fn promised_start_elsewhere(&self) -> Result<Duration> {
        let explained = self.servers.run(1, r"cman config explain | tr -s ' \n' ' '")?;
        let seconds = explained
            .split_once("db starts on another node in about ")
            .and_then(|(_, rest)| rest.split_once(" s"))
            .and_then(|(number, _)| number.parse().ok());
        seconds
            .map(Duration::from_secs_f64)
            .with_context(|| format!("`cman config explain` promises no takeover: {explained}"))
    }
}
