//! Simulates Debian machines for tests that need systemd and the installed package.
//!
//! Each machine is a `systemd-nspawn` container on the test network, the [`Lab`]. Machines are
//! numbered from 1, and named n1, n2 and so on. Tests run shell scripts on them.
//!
//! All machines start from the same read-only file system, the *base*. An overlay stores the
//! changes of each machine in a directory of its own. That is its *disk*, and it survives a power
//! cut.
//!
//! `cargo xtask` builds the base and the packages, and passes their paths in environment variables.

pub mod database;
pub mod database_pair;
pub mod debian;
pub mod disk_path;
pub mod hardware;
pub mod image;
pub mod interruptions;
pub mod many_units;
pub mod overlaps;
pub mod process_limit;
mod script;
pub mod shared_disk;
pub mod sql_client;
pub mod strains;
pub mod watchdog;
pub mod web_client;

use crate::{
    command::system_command,
    conf::Conf,
    lab::{Lab, is_in_namespace, processes_in},
    poll::{self, Interval},
    timeout::TimedOut,
};
use anyhow::{Context, Result, bail, ensure};
use debian::Debian;
use rustix::process::{Pid, Signal, kill_process};
use std::{
    collections::BTreeMap,
    fs,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
    process::{Command, Output, Stdio},
    sync::{Mutex, PoisonError},
    thread::scope,
    time::Duration,
};

/// The variable that names the directory of the base.
pub const BASE: &str = "CMAN_MACHINES_BASE";

/// The variable that names a base in which the package under test is installed. See [`image`].
pub const INSTALLED: &str = "CMAN_MACHINES_INSTALLED";

/// The variable that names the package under test.
pub const PACKAGE: &str = "CMAN_PACKAGE";

/// The variable that names the same package as an RPM.
pub const RPM: &str = "CMAN_RPM";

/// The variable that names the same package as a tarball.
pub const TARBALL: &str = "CMAN_TARBALL";

/// The variable that names the tarball for aarch64.
pub const ARM_TARBALL: &str = "CMAN_ARM_TARBALL";

/// The variable that names a directory with the emulator and the libraries for aarch64.
pub const ARM_EMULATOR: &str = "CMAN_ARM_EMULATOR";

/// The variable that names the directory with the programs of `cargo install`.
pub const FROM_SOURCE: &str = "CMAN_FROM_SOURCE";

/// The variable that names the package of an earlier release.
pub const RELEASE: &str = "CMAN_RELEASE_PACKAGE";

/// A script that starts corosync and Pacemaker, for comparison, with the settings that `pcs cluster
/// setup` would choose.
pub const START_PACEMAKER: &str = include_str!("pacemaker.sh");

/// How long a machine may take to boot, while others boot too.
const BOOT_MAX: Duration = Duration::from_secs(90);

/// How long a machine may take to shut down, or to disappear after a kill.
const END_MAX: Duration = Duration::from_secs(120);

/// How often a condition is checked. A check starts processes, so a long wait checks less often.
const POLL_INTERVAL: Interval = Interval::growing_ms(100, 500);

/// Units that never start. The lab configures the network. The others would only cost processor
/// time at each boot, or disturb a test at a random moment.
const MASKED_UNITS: &[&str] = &[
    "apt-daily-upgrade.timer",
    "apt-daily.timer",
    "console-getty.service",
    "dev-hugepages.mount",
    "dpkg-db-backup.timer",
    "e2scrub_all.timer",
    "e2scrub_reap.service",
    "logd.service",
    "modprobe@.service",
    "sys-kernel-debug.mount",
    "sys-kernel-tracing.mount",
    "systemd-networkd-wait-online.service",
    "systemd-networkd.service",
];

/// Generators that no test needs. They would run at each `systemctl daemon-reload`.
const MASKED_GENERATORS: &[&str] = &[
    "debug",
    "getty",
    "gpt-auto",
    "hibernate-resume",
    "rc-local",
    "run",
    "ssh",
    "system-update",
    "sysv",
    "tpm2",
];

/// A script that starts a machine with the base `$1`, the directory `$2`, the name `$3` and the
/// network namespace `$4`. It runs in a new mount namespace, so its mounts end with the machine.
///
/// It first moves into a new control group, in each hierarchy that the host has. If machines shared
/// a group, a unit that stops on one would remove the group of the same unit on another. A
/// background process removes the new groups when the machine has ended.
///
/// Each machine also gets its own directory for the locks of `systemd-nspawn`. A lock is named
/// after the device and inode numbers of the machine's root. Linux reuses both numbers as soon as a
/// lab has been deleted, while the `systemd-nspawn` of that lab may still be ending. A new machine
/// would then fail with "Directory tree is currently busy".
const START: &str = r#"
    for root in /sys/fs/cgroup /sys/fs/cgroup/unified /sys/fs/cgroup/systemd; do
        case $root in */systemd) line='[0-9]*:name=systemd:' ;; *) line=0:: ;; esac
        own=$root$(sed -n "s/^$line//p" /proc/$$/cgroup)
        group=$own/cman-machine-$$
        test -e "$own/cgroup.procs" && mkdir "$group" && groups="${groups:-} $group"
    done
    setsid -f sh -c "tail --pid=$$ -s 0.2 -f /dev/null; find ${groups:-/none} -type d -delete" \
        </dev/null >/dev/null 2>&1
    for group in ${groups:-}; do echo $$ >"$group/cgroup.procs"; done
    mkdir -p /run/systemd/nspawn/locks
    mount -t tmpfs tmpfs /run/systemd/nspawn/locks
    mount -t overlay overlay "$2/root" \
        -o "lowerdir=$1,upperdir=$2/changes,workdir=$2/work,redirect_dir=on"
    exec systemd-nspawn --quiet --register=no --keep-unit --capability=all --boot \
        ${SHARED:+"--bind=$SHARED:/mnt/shared"} \
        --directory="$2/root" --machine="$3" --network-namespace-path="/run/netns/$4""#;

/// The environment of the scripts that run on a machine.
const ENVIRONMENT: [&str; 4] = [
    "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
    "HOME=/root",
    "LC_ALL=C.UTF-8",
    "DEBIAN_FRONTEND=noninteractive",
];

/// The machines of a lab. They end when it is dropped.
#[derive(Debug)]
pub struct Machines {
    lab: Lab,
    base: PathBuf,
    /// The machines that boot with the unified layout of control groups (cgroup v2).
    unified: Vec<usize>,
    /// Caches the pid of each machine's systemd, because a search reads all processes of the host.
    init_pids: Mutex<BTreeMap<usize, Pid>>,
}

impl Machines {
    /// Boots machines for a test, from the base that [`BASE`] names.
    pub fn boot_new(count: usize) -> Result<Self> {
        let machines = Self::new(Lab::new(count)?, &from_environment(BASE)?);
        machines.boot(&machines.all())?;
        Ok(machines)
    }

    /// The machines of this lab. None of them is started.
    #[must_use]
    pub fn new(lab: Lab, base: &Path) -> Self {
        Self { lab, base: base.to_owned(), unified: Vec::new(), init_pids: Mutex::default() }
    }

    /// Lets these machines boot with the unified layout of control groups. The others have the
    /// layout of the host.
    #[must_use]
    pub fn with_unified_groups(self, machines: &[usize]) -> Self {
        Self { unified: machines.to_vec(), ..self }
    }

    /// The network of the machines.
    #[must_use]
    pub const fn lab(&self) -> &Lab {
        &self.lab
    }

    /// The network of the machines, with its faults.
    pub const fn lab_mut(&mut self) -> &mut Lab {
        &mut self.lab
    }

    /// Leaves the machines running when this process ends.
    pub fn keep(self) {
        self.lab.keep();
    }

    /// The numbers of all machines.
    #[must_use]
    pub fn all(&self) -> Vec<usize> {
        (1..=self.lab.nodes()).collect()
    }

    /// Returns the directory with a machine's changes to the base. It may be modified only while
    /// the machine is off.
    #[must_use]
    pub fn disk(&self, machine: usize) -> PathBuf {
        self.directory(machine).join("changes")
    }

    fn directory(&self, machine: usize) -> PathBuf {
        self.lab.directory().join(Lab::name(machine))
    }

    /// Creates a directory that all machines that boot from now on share as `/mnt/shared`.
    pub fn share_directory(&self) -> Result<()> {
        Ok(fs::create_dir(self.shared())?)
    }

    fn shared(&self) -> PathBuf {
        self.lab.directory().join("shared")
    }

    /// Starts those of these machines that are off, and waits until all have booted.
    pub fn boot(&self, machines: &[usize]) -> Result<()> {
        for &machine in machines {
            if self.init_pid(machine)?.is_none() {
                self.start(machine)?;
            }
        }
        for &machine in machines {
            let booted = self.wait("a machine boots", BOOT_MAX, || self.has_booted(machine));
            booted.with_context(|| self.console(machine))?;
        }
        Ok(())
    }

    fn start(&self, machine: usize) -> Result<()> {
        let directory = self.directory(machine);
        if !directory.exists() {
            self.make_disk(machine)?;
        }

        let console = fs::File::create(directory.join("console"))?;
        let name = Lab::name(machine);
        let namespace = self.lab.namespace(machine);
        let layout =
            self.unified.contains(&machine).then_some(("SYSTEMD_NSPAWN_UNIFIED_HIERARCHY", "1"));

        // The machine is detached from this process, so that it can outlive it after `keep`.
        let started = system_command("setsid")
            .args(["--fork", "unshare", "--mount", "sh", "-euc", START, "sh"])
            .args([&self.base, &directory])
            .args([format!("{}-{name}", self.lab.prefix()), namespace])
            .envs(layout)
            .envs(self.shared().exists().then(|| ("SHARED", self.shared())))
            .stdin(Stdio::null())
            .stdout(console.try_clone()?)
            .stderr(console)
            .status()
            .context("cannot run setsid")?;
        ensure!(started.success(), "machine {name} cannot be started");
        Ok(())
    }

    /// Creates the disk of a new machine, with the files in which it differs from the base.
    fn make_disk(&self, machine: usize) -> Result<()> {
        for part in ["root", "work", "changes/etc/systemd/system"] {
            fs::create_dir_all(self.directory(machine).join(part))?;
        }
        let etc = self.disk(machine).join("etc");
        fs::write(etc.join("hostname"), format!("{}\n", Lab::name(machine)))?;
        fs::write(etc.join("hosts"), self.lab.hosts())?;

        for unit in MASKED_UNITS {
            symlink("/dev/null", etc.join("systemd/system").join(unit))?;
        }
        let generators = etc.join("systemd/system-generators");
        fs::create_dir(&generators)?;
        for name in MASKED_GENERATORS {
            symlink("/dev/null", generators.join(format!("systemd-{name}-generator")))?;
        }

        // Without an id, systemd would take this for the first boot, enable further units, and wait
        // for all disks of the host while it stores the id.
        fs::write(etc.join("machine-id"), format!("{:032x}\n", fastrand::u128(1..)))?;
        Ok(())
    }

    /// Discards the disk of a machine that is off, so that it next boots as a new machine.
    pub fn renew(&self, machine: usize) -> Result<()> {
        fs::remove_dir_all(self.directory(machine)).context("cannot remove the old disk")
    }

    fn has_booted(&self, machine: usize) -> Result<bool> {
        if self.init_pid(machine)?.is_none() {
            return Ok(false);
        }
        let state =
            self.command(machine, "timeout 10 systemctl is-system-running --wait")?.output()?;
        Ok(matches!(state.stdout.trim_ascii(), b"running" | b"degraded"))
    }

    /// The last lines that a machine wrote to its console.
    fn console(&self, machine: usize) -> String {
        let text = fs::read(self.directory(machine).join("console")).unwrap_or_default();
        let text = String::from_utf8_lossy(&text);
        let lines: Vec<_> = text.lines().collect();
        let from = lines.len().saturating_sub(20);
        format!("{}: {}", Lab::name(machine), lines.get(from..).unwrap_or_default().join("\n"))
    }

    /// Returns a command that runs a script on a machine, in the home directory of root. The script
    /// stops at its first failing command, and is [adapted](Debian::adapt) to the machine's
    /// release.
    pub fn command(&self, machine: usize, script: &str) -> Result<Command> {
        let init = self.running_init(machine)?.as_raw_nonzero().to_string();
        let mut command = system_command("nsenter");
        command.args(["--target", &init, "--mount", "--uts", "--ipc", "--net", "--pid"]);
        command.args(["--cgroup", "env", "--ignore-environment"]).args(ENVIRONMENT);
        let script = Debian::chosen()?.adapt(script);
        command.args(["sh", "-ec", &format!("cd /root\n{script}")]);
        Ok(command)
    }

    /// Runs a script to its end, in a new session, as after a login. Linux's scheduler divides the
    /// CPU time among sessions, and each service of each machine has one. In a shared session, the
    /// commands of all tests together would get no more time than a single daemon.
    fn output(&self, machine: usize, script: &str) -> Result<Output> {
        let shell = self.command(machine, script)?;
        let mut session = system_command("setsid");
        session.arg("--wait").arg(shell.get_program()).args(shell.get_args());
        Ok(session.stdin(Stdio::null()).output()?)
    }

    /// Runs a script and returns its stdout. If it fails, the error contains all of its output.
    pub fn run(&self, machine: usize, script: &str) -> Result<String> {
        script::ensure_no_check_is_ignored(script)?;
        let output = self.output(machine, script)?;
        let printed = String::from_utf8_lossy(&output.stdout).into_owned();
        if !output.status.success() {
            let name = Lab::name(machine);
            let status = output.status;
            let errors = String::from_utf8_lossy(&output.stderr);
            bail!("{name}: `{}`: {status}\n{printed}{errors}", script.trim());
        }
        Ok(printed)
    }

    /// Runs a script that collects information about a failure. It continues after failing
    /// commands.
    #[must_use]
    pub fn diagnose(&self, machine: usize, script: &str) -> String {
        self.run(machine, &format!("set +e\n{script}\ntrue")).unwrap_or_default()
    }

    /// Runs a script on several machines at the same time. Returns their outputs.
    pub fn run_on(&self, machines: &[usize], script: &str) -> Result<Vec<String>> {
        scope(|scope| {
            let start = |&machine| scope.spawn(move || self.run(machine, script));
            let threads: Vec<_> = machines.iter().map(start).collect();
            let join = |thread: std::thread::ScopedJoinHandle<'_, Result<String>>| {
                thread.join().unwrap_or_else(|_| bail!("a thread panicked"))
            };
            // Join all threads before returning the first error.
            threads.into_iter().map(join).collect::<Vec<_>>().into_iter().collect()
        })
    }

    /// Returns the path by which this process reaches a file of a running machine. It is valid
    /// until that machine ends.
    pub fn path(&self, machine: usize, file: &str) -> Result<PathBuf> {
        let root = format!("/proc/{}/root", self.running_init(machine)?.as_raw_nonzero());
        Ok(Path::new(&root).join(file.trim_start_matches('/')))
    }

    /// Copies a file into a directory of a machine that runs.
    pub fn copy(&self, machine: usize, file: &Path, directory: &str) -> Result<()> {
        let name = file.file_name().context("the file has no name")?;
        let target = self.path(machine, directory)?.join(name);
        fs::copy(file, &target)
            .with_context(|| format!("cannot copy {} to {}", file.display(), target.display()))?;
        Ok(())
    }

    /// Installs a Debian package, an RPM or a tarball. Its dependencies must be installed already.
    pub fn install(&self, machines: &[usize], package: &Path) -> Result<()> {
        for &machine in machines {
            self.copy(machine, package, "root")?;
        }

        let name = package.file_name().context("the package has no name")?;
        let name = name.to_string_lossy();
        let command = match name.rsplit('.').next() {
            // `rpm` cannot see the dependencies, because they were installed as Debian packages.
            Some("rpm") => format!("rpm --upgrade --nodeps {name}"),
            Some("gz") => format!("tar xf {name} && cmand-*/install"),
            _ => format!("dpkg --install {name}"),
        };
        self.run_on(machines, &command)?;
        Ok(())
    }

    /// Gives all machines this configuration and one key.
    pub fn configure(&self, conf: &Conf) -> Result<()> {
        self.run(1, "cman_tool keygen")?;
        let key = fs::read(self.path(1, "etc/cluster/cman.key")?)?;
        for machine in self.all() {
            fs::write(self.path(machine, "etc/cluster/cluster.conf")?, conf.to_xml())?;
            fs::write(self.path(machine, "etc/cluster/cman.key")?, &key)?;
        }
        self.run_on(&self.all(), "chmod 600 /etc/cluster/cman.key")?;
        Ok(())
    }

    /// Sends a signal to a machine's systemd. This is done from outside, because process 1 is
    /// immune to SIGSTOP from its own machine.
    pub fn signal_systemd(&self, machine: usize, signal: Signal) -> Result<()> {
        Ok(kill_process(self.running_init(machine)?, signal)?)
    }

    /// Repeats a script until it succeeds, or fails after `limit`. The loop runs on the machine,
    /// which is cheaper than entering it each time.
    pub fn repeat(&self, machine: usize, script: &str, limit: Duration) -> Result<()> {
        script::ensure_no_check_is_ignored(script)?;
        let repeated = script::repeated(script, limit);
        let output = self.output(machine, &repeated)?;
        let last_output =
            String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        ensure!(
            output.status.success(),
            TimedOut(format!("n{machine}: `{script}` fails for {limit:?}: {last_output}"))
        );
        Ok(())
    }

    /// Kills a machine without warning. Its disk keeps what was written.
    ///
    /// First makes the check of [`Self::ensure_no_reset`] for this machine.
    pub fn cut_power(&self, machine: usize) -> Result<()> {
        watchdog::ensure_no_reset(self, &[machine])?;
        self.act_as_watchdog(machine)
    }

    /// Kills a machine that the test expects its watchdog to reset. A fake watchdog cannot do that.
    pub fn act_as_watchdog(&self, machine: usize) -> Result<()> {
        let init = self.running_init(machine)?;
        let container = parent(init)?;
        kill_process(init, Signal::KILL)?;
        self.wait("the machine ends", END_MAX, || Ok(!is_running(container)))
    }

    /// Shuts a machine down cleanly, after the check of [`Self::ensure_no_reset`].
    pub fn shut_down(&self, machine: usize) -> Result<()> {
        watchdog::ensure_no_reset(self, &[machine])?;
        let container = parent(self.running_init(machine)?)?;
        // The shutdown may kill the command itself, so its exit status means nothing.
        let _status = self.command(machine, "systemctl poweroff")?.output()?;
        self.wait("the machine shuts down", END_MAX, || Ok(!is_running(container)))
            .with_context(|| self.console(machine))
    }

    /// Fails if cman has decided to let the watchdog reset a machine. A fake watchdog leaves the
    /// machine running, so a test that uses one should end with this check.
    pub fn ensure_no_reset(&self) -> Result<()> {
        watchdog::ensure_no_reset(self, &self.all())
    }

    /// Waits until `condition` holds. `what` describes it in the error after `limit`.
    pub fn wait(
        &self,
        what: &str,
        limit: Duration,
        condition: impl FnMut() -> Result<bool>,
    ) -> Result<()> {
        ensure!(
            poll::until(limit, POLL_INTERVAL, condition)?,
            TimedOut(format!("gave up after {limit:?} waiting until {what}"))
        );
        Ok(())
    }

    /// Returns whether a machine is running.
    pub fn is_on(&self, machine: usize) -> Result<bool> {
        Ok(self.init_pid(machine)?.is_some())
    }

    /// Like [`Self::init_pid`], but fails if the machine is off.
    fn running_init(&self, machine: usize) -> Result<Pid> {
        self.init_pid(machine)?.with_context(|| format!("{} is off", Lab::name(machine)))
    }

    /// Returns the host's pid for process 1 of a machine, or `None` if the machine is off.
    fn init_pid(&self, machine: usize) -> Result<Option<Pid>> {
        let namespace = self.lab.namespace(machine);
        let mut known = self.init_pids.lock().unwrap_or_else(PoisonError::into_inner);
        let still_runs =
            |&pid: &Pid| is_in_namespace(pid, &namespace) && depth_if_init(pid).is_some();
        if let Some(pid) = known.get(&machine).copied().filter(still_runs) {
            return Ok(Some(pid));
        }

        let found = find_init(&namespace)?;
        if let Some(pid) = found {
            known.insert(machine, pid);
        }
        Ok(found)
    }
}

/// Searches the network namespace of a machine for its process 1.
fn find_init(namespace: &str) -> Result<Option<Pid>> {
    // A container that runs on the machine has a process 1 too, but in a deeper pid namespace.
    let with_depth = |pid| Some((pid, depth_if_init(pid)?));
    let candidates = processes_in(namespace)?.into_iter().filter_map(with_depth);
    Ok(candidates.min_by_key(|(_, depth)| *depth).map(|(pid, _)| pid))
}

/// How deeply the pid namespace of a process is nested, if the process has the number 1 there.
fn depth_if_init(pid: Pid) -> Option<usize> {
    let ids = status_field(pid, "NSpid:").filter(|ids| ids.ends_with("\t1"))?;
    Some(ids.matches('\t').count())
}

/// Returns the path in an environment variable.
pub fn from_environment(variable: &str) -> Result<PathBuf> {
    let value = std::env::var_os(variable);
    value.map(PathBuf::from).with_context(|| {
        format!("{variable} is not set: run these tests with `cargo xtask machines test`")
    })
}

/// Returns a field of `/proc/PID/status`, or `None` if the process is gone.
fn status_field(pid: Pid, name: &str) -> Option<String> {
    let status = fs::read_to_string(format!("/proc/{}/status", pid.as_raw_nonzero())).ok()?;
    status.lines().find_map(|line| line.strip_prefix(name)).map(str::to_owned)
}

fn parent(pid: Pid) -> Result<Pid> {
    let parent =
        status_field(pid, "PPid:").and_then(|id| id.trim().parse().ok()).and_then(Pid::from_raw);
    parent.with_context(|| format!("process {pid:?} has no parent"))
}

/// Returns whether a process exists and is not a zombie.
fn is_running(pid: Pid) -> bool {
    status_field(pid, "State:").is_some_and(|state| !state.trim().starts_with('Z'))
}
