//! A test fixture with a highly available PostgreSQL, set up by running the commands of the guide
//! in the manual.
//!
//! Two or three *servers* share the database's disk, and one of them runs it. A further machine has
//! a client that inserts rows all the time. The fixture looks only at rows, mounts and processes,
//! so it works with Pacemaker as well as with cman.
//!
//! For fencing, each server has a simulated *power switch*: the fence agent `fence_mock`, which
//! succeeds only after the test has cut the server's power.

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
    net::SocketAddr,
    ops::Range,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

/// The machines that may run the database in a cluster of three.
pub const SERVERS: [usize; 3] = [1, 2, 3];

/// The mount point and the process name that show that a machine runs the database.
pub const TRACES: [&str; 2] = ["/srv/db", "postgres"];

const GUIDE: &str = "docs/manual/postgresql.md";
/// The address of the service.
pub const ADDRESS: &str = "10.77.0.50";

/// The limit of each wait, on a busy machine.
pub const WAIT_MAX: Duration = Duration::from_secs(120);

/// A shorter pause between two rows does not count as an outage.
const OUTAGE_MIN: Duration = Duration::from_millis(250);

/// A script that gives the disk the names that the guide and the benchmark of Pacemaker use, and
/// lets the client in without a password.
const PREPARE: &str = "
echo L /dev/disk/by-partlabel/db - - - - /dev/shared >/etc/tmpfiles.d/db.conf
echo L /dev/disk/by-id/virtio-db - - - - /dev/shared >>/etc/tmpfiles.d/db.conf
systemd-tmpfiles --create db.conf
echo host all all $client/32 trust >>/etc/postgresql/17/main/pg_hba.conf
chmod +x /usr/sbin/fence_mock";

/// A script that gives the database a mount unit for its disk. It is needed if the service was
/// added without `--mount`, so that cman does not mount the disk.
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

/// Returns the first code block of the guide whose heading contains `title`.
fn section(title: &str) -> Result<Section> {
    let section = page::read(GUIDE)?.into_iter().find(|section| section.title.contains(title));
    section.with_context(|| format!("{GUIDE} has no section {title}"))
}

/// Whether a block of the guide belongs to the upgrade of PostgreSQL. That begins with an older
/// version than the other blocks install, so it cannot run after them.
#[must_use]
pub fn is_major_upgrade(section: &Section) -> bool {
    ["Major upgrades", "If the copy fails"].contains(&section.title.as_str())
}

/// Returns the commands of a block, changed so that `cman` asks for no confirmation.
fn script_with_yes(section: &Section) -> String {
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
    /// The disk of the database. `None` if each server has a copy of its own.
    pub disk: Option<SharedDisk>,
}

impl Database {
    /// Boots `count` servers and the client's machine from the file system `base`, and follows the
    /// guide until the data is on the shared disk. No cluster manager runs yet.
    pub fn prepare(base: &Path, count: usize) -> Result<Self> {
        let mut database = Self::boot(base, count, &[ADDRESS.to_owned()])?;
        database.disk = Some(SharedDisk::attach(&database.machines)?);
        database.set_up(&database.servers)?;
        database.follow("Copy the data")?;
        Ok(database)
    }

    /// Boots `count` servers and the client's machine, and sets nothing up. The client tries the
    /// addresses in turn.
    pub fn boot(base: &Path, count: usize, addresses: &[String]) -> Result<Self> {
        let client_machine = count + 1;
        let machines = Machines::new(Lab::new(client_machine)?, base);
        machines.share_directory()?;
        machines.boot(&machines.all())?;

        let with_port = |address| format!("{address}:5432").parse();
        let addresses = addresses.iter().map(with_port).collect::<Result<Vec<_>, _>>()?;
        let client = SqlClient::start_with_any(&machines.lab, client_machine, addresses)?;
        Ok(Self { client, machines, servers: (1..=count).collect(), disk: None })
    }

    /// Installs the fence agent and PostgreSQL on these servers.
    fn set_up(&self, servers: &[usize]) -> Result<()> {
        for &server in servers {
            let agent = self.machines.path(server, "usr/sbin/fence_mock")?;
            fs::write(agent, include_str!("fence_mock"))?;
        }
        let script = format!("client={}\n{PREPARE}", Lab::address(self.client()));
        self.machines.run_on(servers, &script)?;
        self.machines.run_on(servers, &script_with_yes(&section("Install PostgreSQL")?))?;
        Ok(())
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

    /// Forms a cman cluster of the servers, with the default timeouts. The package must be
    /// installed.
    pub fn form_cluster(&self) -> Result<()> {
        self.form_cluster_with("")
    }

    /// The same, with further options for `cman init`.
    pub(super) fn form_cluster_with(&self, options: &str) -> Result<()> {
        let machines = &self.machines;
        let names: Vec<_> = self.servers.iter().map(|&server| Lab::name(server)).collect();
        let invitations =
            machines.run(1, &format!("cman init alpha {} {options}", names.join(" ")))?;
        let join_commands = invitations.lines().filter(|line| line.contains("cman join"));
        for (server, command) in (2..).zip(join_commands) {
            machines.run(server, command)?;
        }

        let members = format!("test $(cman_tool nodes | grep -c ' M ') = {}", names.len());
        machines.repeat(1, &format!("{members} && cman wait --quorum --timeout 1"), WAIT_MAX)
    }

    /// Installs cman, forms a cluster with power switches, and adds the service as the guide says.
    /// Two servers also get a witness, which breaks ties through shared storage.
    pub fn start_cman(&self, package: &Path) -> Result<()> {
        self.machines.install(&self.servers, package)?;
        self.form_cluster()?;
        if self.servers.len() == 2 {
            self.machines.run(1, "cman --yes witness add file:///mnt/shared/witness")?;
        }
        self.add_power_switches()?;
        self.follow("Add the service")
    }

    /// Configures the power switch of each server in cman.
    pub fn add_power_switches(&self) -> Result<()> {
        for server in &self.servers {
            self.machines.run(1, &format!("cman fence add n{server} fence_mock plug=n{server}"))?;
        }
        Ok(())
    }

    /// Removes the power switches from the configuration.
    pub fn remove_power_switches(&self) -> Result<()> {
        for server in &self.servers {
            self.machines.run(1, &format!("cman --yes fence remove n{server} mock-n{server}"))?;
        }
        Ok(())
    }

    /// Gives the servers fake watchdogs, which cman then uses for fencing after the power switches.
    pub fn add_watchdogs(&self) -> Result<()> {
        let script = format!("{FAKE_WATCHDOG}\necho f /dev/watchdog >/etc/tmpfiles.d/fake.conf");
        self.machines.run_on(&self.servers, &script)?;
        self.machines.run(1, "cman --yes fence watchdog")?;
        Ok(())
    }

    /// Sets how all power switches behave.
    pub fn set_fence_devices(&self, device: FenceDevice) -> Result<()> {
        let script = match device {
            FenceDevice::Confirms(time) => format!("sleep {}", time.as_secs_f64()),
            FenceDevice::Dead(time) => format!("sleep {}; exit 1", time.as_secs_f64()),
        };
        Ok(fs::write(self.machines.shared().join("fence-device"), script)?)
    }

    /// Runs the step of the guide whose title contains this text, and confirms its questions.
    pub fn follow(&self, title: &str) -> Result<()> {
        let section = section(title)?;
        let places = match section.place {
            Place::Every => self.servers.clone(),
            Place::One(server) => vec![server],
        };
        self.machines.run_on(&places, &script_with_yes(&section))?;
        Ok(())
    }

    /// Creates the table into which the client writes, and waits for its first row.
    pub fn begin_writing(&self) -> Result<()> {
        self.machines.repeat(self.client(), &format!("{} -c SELECT", self.psql()), WAIT_MAX)?;
        self.query(CREATE_TABLE)?;
        self.wait_for_row()
    }

    /// Runs a query as the client does.
    pub fn query(&self, query: &str) -> Result<String> {
        self.machines.run(self.client(), &format!("{} <<'END'\n{query}\nEND", self.psql()))
    }

    /// Where the client reaches the database at present.
    pub fn address(&self) -> Result<SocketAddr> {
        match self.client.servers() {
            [address] => Ok(*address),
            one_for_each_server => Ok(one_for_each_server[self.holder()? - 1]),
        }
    }

    /// The command with which the client's machine reaches the primary.
    #[must_use]
    pub fn psql(&self) -> String {
        let hosts: Vec<_> =
            self.client.servers().iter().map(|server| server.ip().to_string()).collect();
        let choice = "target_session_attrs=primary connect_timeout=10";
        format!("psql -qAt -v ON_ERROR_STOP=1 'host={} user=postgres {choice}'", hosts.join(","))
    }

    /// Waits until the client has written a new row.
    pub fn wait_for_row(&self) -> Result<()> {
        let now = Instant::now();
        self.machines.wait("the client writes", WAIT_MAX, || Ok(self.client.has_written_since(now)))
    }

    /// Returns the server that runs the database. Fails unless one server has all [`TRACES`], and
    /// the others have none. Without a shared disk, it is the only primary.
    pub fn holder(&self) -> Result<usize> {
        if self.disk.is_none() {
            return self.primary();
        }
        let mut found = Vec::new();
        for &server in &self.servers {
            let traces = Reader::new(&self.machines, server).traces();
            for trace in TRACES {
                if traces.contains(trace) {
                    found.push((server, trace));
                }
            }
        }

        match found[..] {
            [(with_mount, _), (with_process, _)] if with_mount == with_process => Ok(with_process),
            ref others => bail!("expected {TRACES:?} on one machine, found {others:?}"),
        }
    }

    /// Runs `event`, and returns for how long the client could not write. The database must be down
    /// when `event` returns. Fails if it does not come back, runs twice, or has lost a row.
    pub fn outage(&self, event: impl FnOnce() -> Result<()>) -> Result<Duration> {
        self.wait_for_row()?;
        let start = Instant::now();
        event()?;
        self.wait_for_row()?;

        let outage = self.client.longest_gap_since(start).context("the client wrote nothing")?;
        self.holder()?;
        self.check_rows()?;
        Ok(outage)
    }

    /// Returns the periods in which the client could not write, and which ended after `moment`.
    #[must_use]
    pub fn outages_since(&self, moment: Instant) -> Vec<Range<Instant>> {
        let gaps = self.client.gaps_since(moment).into_iter();
        gaps.filter(|gap| gap.end - gap.start >= OUTAGE_MIN).collect()
    }

    /// Checks that the table has every acknowledged row, and returns their number.
    pub fn check_rows(&self) -> Result<usize> {
        self.client.check_rows(|query| self.query(query))
    }

    /// Kills all processes of the database.
    pub fn crash(&self, server: usize) -> Result<()> {
        self.machines.run(server, "pkill -KILL -x postgres")?;
        Ok(())
    }

    /// Kills a server, without letting it send another packet. From then on its fencing succeeds.
    pub fn cut_power(&self, server: usize) -> Result<()> {
        // The network namespace outlives the machine, and would answer for its addresses.
        self.machines.lab.plug(server, false)?;
        self.machines.cut_power(server)?;
        self.machines.lab.ip(server, &["address", "flush", "to", ADDRESS])?;
        Ok(fs::write(self.off_marker(server), "")?)
    }

    /// Boots a machine that is off.
    pub fn restore_power(&self, server: usize) -> Result<()> {
        if self.off_marker(server).exists() {
            fs::remove_file(self.off_marker(server))?;
        }
        self.machines.lab.plug(server, true)?;
        self.machines.boot(&[server])
    }

    /// The file that tells `fence_mock` that a server is off.
    fn off_marker(&self, server: usize) -> PathBuf {
        self.machines.shared().join(format!("n{server}.off"))
    }

    /// Returns the journals of all running servers, merged in the order of time.
    #[must_use]
    pub fn journals(&self) -> String {
        let script = "journalctl --quiet --output short-iso-precise";
        let journals =
            self.servers.iter().filter_map(|&server| self.machines.run(server, script).ok());
        let journals: Vec<_> = journals.collect();
        let mut lines: Vec<_> = journals.iter().flat_map(|journal| journal.lines()).collect();
        lines.sort_unstable();
        lines.join("\n")
    }
}
