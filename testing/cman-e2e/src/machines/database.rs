//! PostgreSQL as its guide sets it up on two or three servers, with a client on a further
//! machine. It is judged by rows, mounts and processes, so any cluster manager may run it.

use super::{
    Machines,
    overlaps::Reader,
    shared_disk::SharedDisk,
    sql_client::{CREATE_TABLE, SqlClient},
    watchdog::FAKE_WATCHDOG,
};
use crate::{
    lab::Lab,
    page::{self, Place, Section},
};
use anyhow::{Context, Result, bail};
use std::{
    fs,
    ops::Range,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

/// The machines that may run the database in a cluster of three.
pub const SERVERS: [usize; 3] = [1, 2, 3];

/// The mount and the process of a machine that runs the database.
pub const TRACES: [&str; 2] = ["/srv/db", "postgres"];

const GUIDE: &str = "docs/manual/postgresql.md";
/// The address of the service.
pub const ADDRESS: &str = "10.77.0.50";

/// The limit of each wait, on a busy machine.
pub const WAIT_MAX: Duration = Duration::from_secs(120);

/// A shorter pause between two rows is no outage.
const OUTAGE_MIN: Duration = Duration::from_millis(250);

/// Gives the disk the names that the guide and the benchmark of Pacemaker use, and lets the client
/// in without a password.
const PREPARE: &str = "
echo L /dev/disk/by-partlabel/db - - - - /dev/shared >/etc/tmpfiles.d/db.conf
echo L /dev/disk/by-id/virtio-db - - - - /dev/shared >>/etc/tmpfiles.d/db.conf
systemd-tmpfiles --create db.conf
echo host all all $client/32 trust >>/etc/postgresql/17/main/pg_hba.conf
chmod +x /usr/sbin/fence_mock";

/// Gives the database a mount unit for its disk, as a service without `--mount` needs.
pub const MOUNT_UNIT: &str = "cd /etc/systemd/system; mkdir postgresql@17-main.service.d
cat >srv-db.mount <<END
[Unit]
PartOf=postgresql@17-main.service
[Mount]
What=/dev/shared
Where=/srv/db
END
cat >postgresql@17-main.service.d/mount.conf <<END
[Unit]
Requires=srv-db.mount
After=srv-db.mount
END
systemctl daemon-reload";

/// The first block of the step of the guide whose title contains this text.
fn section(title: &str) -> Result<Section> {
    let section = page::read(GUIDE)?.into_iter().find(|it| it.title.contains(title));
    section.with_context(|| format!("{GUIDE} has no section {title}"))
}

/// Its commands, for a reader who answers each question with yes.
fn confirmed(section: &Section) -> String {
    format!("cman() {{ command cman --yes \"$@\"; }}\n{}", section.typed(""))
}

/// How the fence device of a machine without power behaves.
#[derive(Clone, Copy, Debug)]
pub enum FenceDevice {
    /// It confirms after this time that the machine is off.
    Confirms(Duration),
    /// It has lost its power together with the machine. Its agent gives up after this time.
    Dead(Duration),
}

/// The machines, their disk and the client.
#[derive(Debug)]
pub struct Database {
    client: SqlClient,
    /// The servers, and then the machine of the client.
    pub machines: Machines,
    servers: Vec<usize>,
    /// The disk of the database.
    pub disk: SharedDisk,
}

impl Database {
    /// Boots the machines, and follows the guide until the data are on the disk. The servers have
    /// the fence agent `fence_mock`, and run no cluster manager.
    ///
    /// # Errors
    /// Fails when a machine does not boot, or a command fails.
    pub fn prepare(base: &Path, count: usize) -> Result<Self> {
        let (servers, outside) = ((1..=count).collect(), count + 1);
        let machines = Machines::new(Lab::new(outside)?, base);
        machines.share_directory()?;
        machines.boot(&machines.all())?;
        let disk = SharedDisk::attach(&machines)?;
        let client = SqlClient::start(&machines.lab, outside, format!("{ADDRESS}:5432").parse()?)?;
        let database = Self { client, machines, servers, disk };
        database.set_up(&database.servers)?;
        database.follow("Copy the data")?;
        Ok(database)
    }

    fn set_up(&self, servers: &[usize]) -> Result<()> {
        for &server in servers {
            let agent = self.machines.path(server, "usr/sbin/fence_mock")?;
            fs::write(agent, include_str!("fence_mock"))?;
        }
        let script = format!("client={}\n{PREPARE}", Lab::address(self.client()));
        self.machines.run_on(servers, &script)?;
        self.machines.run_on(servers, &confirmed(&section("Install PostgreSQL")?)).map(drop)
    }

    /// Puts a new machine in the place of a server that is off, and follows the guide for it.
    ///
    /// # Errors
    /// Fails when the machine does not boot, or a command fails.
    pub fn renew(&self, server: usize) -> Result<()> {
        self.machines.renew(server)?;
        self.restore_power(server)?;
        self.disk.give_to(&self.machines, &[server])?;
        self.set_up(&[server])
    }

    /// The machines that may run the database.
    #[must_use]
    pub fn servers(&self) -> &[usize] {
        &self.servers
    }

    /// The machine of the client.
    #[must_use]
    pub const fn client(&self) -> usize {
        self.servers.len() + 1
    }

    /// Forms a cluster of the servers, which have the package, with the default times.
    ///
    /// # Errors
    /// Fails when a command fails.
    pub fn form_cluster(&self) -> Result<()> {
        let machines = &self.machines;
        let names: Vec<_> = self.servers.iter().map(|&server| Lab::name(server)).collect();
        let invitations = machines.run(1, &format!("cman init alpha {}", names.join(" ")))?;
        let lines = invitations.lines().filter(|line| line.contains("cman join"));
        (2..).zip(lines).try_for_each(|(server, line)| machines.run(server, line).map(drop))?;
        let members = format!("test $(cman_tool nodes | grep -c ' M ') = {}", names.len());
        machines.repeat(1, &format!("{members} && cman wait --quorum --timeout 1"), WAIT_MAX)
    }

    /// Forms a cluster of cman with power switches, and adds the service as the guide says. A pair
    /// gets a witness.
    ///
    /// # Errors
    /// Fails when a command fails.
    pub fn start_cman(&self, package: &Path) -> Result<()> {
        self.machines.install(&self.servers, package)?;
        self.form_cluster()?;
        if self.servers.len() == 2 {
            self.machines.run(1, "cman --yes witness add file:///mnt/shared/witness")?;
        }
        self.add_power_switches()?;
        self.follow("Add the service")
    }

    /// Gives each server the fence agent `fence_mock`.
    ///
    /// # Errors
    /// Fails when a command fails.
    pub fn add_power_switches(&self) -> Result<()> {
        for server in &self.servers {
            self.machines.run(1, &format!("cman fence add n{server} fence_mock plug=n{server}"))?;
        }
        Ok(())
    }

    /// Takes those agents away again.
    ///
    /// # Errors
    /// Fails when a command fails.
    pub fn remove_power_switches(&self) -> Result<()> {
        for server in &self.servers {
            self.machines.run(1, &format!("cman --yes fence remove n{server} mock-n{server}"))?;
        }
        Ok(())
    }

    /// Changes the settings of the existing service to those of the guide.
    ///
    /// # Errors
    /// Fails when a command fails.
    pub fn update_service(&self) -> Result<()> {
        let script = confirmed(&section("Add the service")?).replace("service add", "service set");
        self.machines.run(1, &script).map(drop)
    }

    /// Lets the watchdogs fence after the power switches.
    ///
    /// # Errors
    /// Fails when a command fails.
    pub fn add_watchdogs(&self) -> Result<()> {
        let script = format!("{FAKE_WATCHDOG}\necho f /dev/watchdog >/etc/tmpfiles.d/fake.conf");
        self.machines.run_on(&self.servers, &script)?;
        self.machines.run(1, "cman --yes fence watchdog").map(drop)
    }

    /// Changes all power switches.
    ///
    /// # Errors
    /// Fails when the shared directory cannot be written.
    pub fn set_fence_devices(&self, device: FenceDevice) -> Result<()> {
        let script = match device {
            FenceDevice::Confirms(time) => format!("sleep {}", time.as_secs_f64()),
            FenceDevice::Dead(time) => format!("sleep {}; exit 1", time.as_secs_f64()),
        };
        Ok(fs::write(self.machines.shared().join("fence-device"), script)?)
    }

    /// Runs the step of the guide whose title contains this text, and confirms its questions.
    ///
    /// # Errors
    /// Fails without such a section, or when a command fails.
    pub fn follow(&self, title: &str) -> Result<()> {
        let section = section(title)?;
        let places = match section.place {
            Place::Every => self.servers.clone(),
            Place::One(server) => vec![server],
        };
        self.machines.run_on(&places, &confirmed(&section)).map(drop)
    }

    /// Makes the table of the client, and waits for its first row.
    ///
    /// # Errors
    /// Fails when the database does not run.
    pub fn begin_writing(&self) -> Result<()> {
        self.machines.repeat(self.client(), &format!("pg_isready --host {ADDRESS}"), WAIT_MAX)?;
        self.query(CREATE_TABLE)?;
        self.wait_for_row()
    }

    fn query(&self, query: &str) -> Result<String> {
        self.machines.run(self.client(), &format!("psql -h {ADDRESS} -U postgres -qAtc '{query}'"))
    }

    /// Waits until the client has written a new row.
    ///
    /// # Errors
    /// Fails after [`WAIT_MAX`].
    pub fn wait_for_row(&self) -> Result<()> {
        let now = Instant::now();
        self.machines.wait("the client writes", WAIT_MAX, || Ok(self.client.has_written_since(now)))
    }

    /// The machine that runs the database.
    ///
    /// # Errors
    /// Fails unless one machine has all [`TRACES`], and the others have none.
    pub fn holder(&self) -> Result<usize> {
        let found = self.servers.iter().flat_map(|&server| {
            let traces = Reader::new(&self.machines, server).traces();
            TRACES.into_iter().filter(move |it| traces.contains(*it)).map(move |it| (server, it))
        });
        match found.collect::<Vec<_>>()[..] {
            [(mounts, _), (runs, _)] if mounts == runs => Ok(runs),
            ref others => bail!("expected {TRACES:?} on one machine, found {others:?}"),
        }
    }

    /// Returns for how long the client cannot write because of an event. The database must have
    /// ended when `event` returns.
    ///
    /// # Errors
    /// Fails when the database does not return, runs twice, or lacks an acknowledged row.
    pub fn outage(&self, event: impl FnOnce() -> Result<()>) -> Result<Duration> {
        self.wait_for_row()?;
        let start = Instant::now();
        event()?;
        self.wait_for_row()?;
        let outage = self.client.longest_gap_since(start).context("the client wrote nothing")?;
        self.holder()?;
        self.check_rows().map(|_| outage)
    }

    /// The times in which the client could not write, and which have ended after this moment.
    #[must_use]
    pub fn outages_since(&self, moment: Instant) -> Vec<Range<Instant>> {
        let gaps = self.client.gaps_since(moment).into_iter();
        gaps.filter(|gap| gap.end - gap.start >= OUTAGE_MIN).collect()
    }

    /// Returns the number of acknowledged rows.
    ///
    /// # Errors
    /// Fails when the table lacks one of them.
    pub fn check_rows(&self) -> Result<usize> {
        self.client.check_rows(|query| self.query(query))
    }

    /// Kills all processes of the database.
    ///
    /// # Errors
    /// Fails when this machine has none.
    pub fn crash(&self, server: usize) -> Result<()> {
        self.machines.run(server, "pkill -KILL -x postgres").map(drop)
    }

    /// Ends a machine without a last packet. From then on its fencing succeeds.
    ///
    /// # Errors
    /// Fails when the machine is off.
    pub fn cut_power(&self, server: usize) -> Result<()> {
        // The network namespace outlives the machine, and would answer for its addresses.
        self.machines.lab.plug(server, false)?;
        self.machines.cut_power(server)?;
        self.machines.lab.ip(server, &["address", "flush", "to", ADDRESS])?;
        Ok(fs::write(self.off_mark(server), "")?)
    }

    /// Boots a machine that is off.
    ///
    /// # Errors
    /// Fails when it does not boot.
    pub fn restore_power(&self, server: usize) -> Result<()> {
        if self.off_mark(server).exists() {
            fs::remove_file(self.off_mark(server))?;
        }
        self.machines.lab.plug(server, true)?;
        self.machines.boot(&[server])
    }

    fn off_mark(&self, server: usize) -> PathBuf {
        self.machines.shared().join(format!("n{server}.off"))
    }

    /// The journals of the servers that run, in the order of time.
    #[must_use]
    pub fn journals(&self) -> String {
        let script = "journalctl --quiet --output short-iso-precise";
        let journals = self.servers.iter().filter_map(|&it| self.machines.run(it, script).ok());
        let journals: Vec<_> = journals.collect();
        let mut lines: Vec<_> = journals.iter().flat_map(|journal| journal.lines()).collect();
        lines.sort_unstable();
        lines.join("\n")
    }
}
