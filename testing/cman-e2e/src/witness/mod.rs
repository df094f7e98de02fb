//! A test fixture for clusters with a *witness*.
//!
//! A witness breaks the tie when a cluster splits into equal parts. It is a log in a shared *store*
//! (a directory, a bucket or a disk), whose last record says which nodes have its vote. On each
//! node, the *program* `cman-witness` runs beside the daemon, and reads and writes that log. If the
//! store needs a server, that runs on a further machine of the test network (*lab*).
//!
//! A node *acts* while its clients may rely on its quorum. Two parts must never act at once.
//!
//! | module | content |
//! |---|---|
//! | [`servers`] | runs MinIO and Azurite, which serve buckets |
//! | [`relay`] | makes such a server slow or faulty |

pub mod relay;
pub mod servers;

use crate::{
    attempt::{bounded, printed},
    binaries,
    cluster::{Cluster, Forbidden, ids, now_ns},
    conf::Conf,
    lab::Lab,
    lease,
    loop_device::LoopDevice,
};
use anyhow::{Context, Result, ensure};
use relay::Relay;
use rustix::process::{Pid, Signal, kill_process};
use std::{
    collections::BTreeMap,
    fs::{self, File},
    os::unix::fs::symlink,
    path::PathBuf,
    process::{Child, Command, Stdio},
    time::Duration,
};

/// The timeout of each step. It covers the delay before a node that was lost several times may
/// rejoin.
pub const BOUND: Duration = Duration::from_secs(90);

/// A script that prints how often the installed daemon has lost quorum since its machine booted.
pub const COUNT_LOSSES: &str = "journalctl --boot --unit cman | grep -c 'quorum lost' || true";

/// The nice value that `cman-witness.service` sets. The servers get it too, because in reality they
/// would have a machine of their own.
const PRIORITY: i32 = -10;

/// Returns a command that runs on a machine with [`PRIORITY`], if this user may set that.
fn urgent_command(lab: &Lab, machine: usize, program: &str) -> Command {
    let mut command = lab.command(machine, "nice");
    command.args([&format!("--adjustment={PRIORITY}"), program]);
    command
}

/// A process that is killed when this is dropped.
#[derive(Debug)]
pub struct Process(Child);

impl Process {
    /// Starts a program whose output goes to a file of the lab.
    pub fn start(lab: &Lab, log: &str, command: &mut Command) -> Result<Self> {
        let log = File::options().create(true).append(true).open(lab.directory().join(log))?;
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        command.spawn().map(Self).with_context(|| format!("cannot start {command:?}"))
    }

    /// The id of the process.
    #[must_use]
    pub fn id(&self) -> u32 {
        self.0.id()
    }

    /// Sends a signal to the process.
    pub fn signal(&self, signal: Signal) -> Result<()> {
        Ok(kill_process(Pid::from_child(&self.0), signal)?)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ended = self.0.kill();
        let _ended = self.0.wait();
    }
}

/// Where a witness keeps its log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    /// In a directory that all nodes see.
    Directory,
    /// In a bucket of MinIO.
    Minio,
    /// In a container of Azurite.
    Azurite,
    /// On one file, for which each node has a loop device. This needs root.
    Disk,
}

/// The URL of the disk must be the same on all nodes, but they share one `/dev` and each needs its
/// own device. So the programs of each node run in a separate working directory, which has a link
/// to that node's device.
const DISK_URL: &str = "disk:///proc/self/cwd/disk";

/// Running nodes and a store. The order of the fields is the order in which they are stopped.
#[derive(Debug)]
pub struct WitnessCluster {
    /// The running `cman-witness` of each node.
    programs: BTreeMap<usize, Process>,
    /// The proxy in front of the server, if the store is a bucket.
    pub relay: Option<Relay>,
    server: Option<Process>,
    disks: Vec<LoopDevice>,
    /// The arguments of `cman witness add`.
    pub arguments: String,
    /// The nodes. The machine of the store comes after them.
    pub nodes: Vec<usize>,
    /// The daemons.
    pub cluster: Cluster,
}

impl WitnessCluster {
    /// Starts the store and the nodes, which have no witness yet.
    pub fn new(conf: &Conf, kind: Kind) -> Result<Self> {
        let nodes: Vec<usize> = (1..=conf.nodes).collect();
        let host = conf.nodes + 1;
        let cluster = Cluster::in_lab(Lab::new(host)?, &conf.to_xml(), &binaries::programs()?)?;
        let directory = cluster.lab().directory().to_owned();
        let (server, relay, arguments) = match kind {
            Kind::Directory => (None, None, format!("file://{}/witness", directory.display())),
            Kind::Disk => (None, None, format!("{DISK_URL} --yes")),
            Kind::Minio | Kind::Azurite => {
                let (server, arguments) = servers::start(cluster.lab(), host, kind)?;
                (Some(server), Some(Relay::start(cluster.lab(), host)?), arguments)
            }
        };
        let mut fixture = Self {
            programs: BTreeMap::new(),
            relay,
            server,
            disks: Vec::new(),
            arguments,
            nodes,
            cluster,
        };

        for machine in 1..=host {
            fs::create_dir(fixture.working_directory(machine))?;
        }

        if kind == Kind::Disk {
            File::create(fixture.disk_image())?.set_len(1 << 20)?;
            for node in fixture.nodes.clone() {
                fixture.give_disk(node, LoopDevice::attach(&fixture.disk_image(), &[])?)?;
            }
        }
        for node in fixture.nodes.clone() {
            fixture.start(node)?;
        }
        fixture.cluster.wait_formed(&fixture.nodes, BOUND)?;
        Ok(fixture)
    }

    /// Like [`Self::new`], and then adds the witness to the cluster.
    pub fn with_witness(conf: &Conf, kind: Kind) -> Result<Self> {
        let fixture = Self::new(conf, kind)?;
        fixture.add()?;
        Ok(fixture)
    }

    /// Runs `cman witness add`, and returns all that it prints.
    pub fn add(&self) -> Result<String> {
        self.run(1, &format!("witness add {}", self.arguments))
    }

    /// Starts MinIO again with another secret key. Returns the file with the new keys.
    pub fn replace_keys(&mut self, secret: &str) -> Result<PathBuf> {
        let lab = self.cluster.lab();
        let host = self.nodes.len() + 1;
        drop(self.server.take());
        self.server = Some(servers::start_with_secret(lab, host, Kind::Minio, secret)?.0);
        Ok(lab.directory().join("keys.txt"))
    }

    /// The directory of a witness of the kind [`Kind::Directory`].
    #[must_use]
    pub fn directory(&self) -> PathBuf {
        self.cluster.lab().directory().join("witness")
    }

    /// The content of a witness of the kind [`Kind::Disk`].
    #[must_use]
    pub fn disk_image(&self) -> PathBuf {
        self.cluster.lab().directory().join("disk")
    }

    /// Lets a node find this device under the URL of the disk.
    pub fn give_disk(&mut self, node: usize, device: LoopDevice) -> Result<()> {
        // The link is replaced atomically, because the node may be using it.
        let link = self.working_directory(node).join("disk");
        let draft = self.working_directory(node).join("new");
        symlink(&device.path, &draft)?;
        self.disks.push(device);
        Ok(fs::rename(draft, link)?)
    }

    /// The directory in which the programs of a node run.
    #[must_use]
    pub fn working_directory(&self, node: usize) -> PathBuf {
        self.cluster.lab().directory().join(format!("home-{node}"))
    }

    /// Returns a command that runs `cman` on a node. The arguments in `line` are split at spaces.
    pub fn cman(&self, node: usize, line: &str) -> Result<Command> {
        let mut command = self.cluster.node(node)?.cman_command();
        command.args(line.split_whitespace()).stdin(Stdio::null());
        command.current_dir(self.working_directory(node));
        Ok(command)
    }

    /// Runs `cman` on a node, expects it to succeed, and returns all its output.
    pub fn run(&self, node: usize, line: &str) -> Result<String> {
        let output = bounded(&mut self.cman(node, line)?, BOUND * 2)?;
        ensure!(output.status.success(), "cman {line}: {}\n{}", printed(&output), self.logs());
        Ok(printed(&output))
    }

    /// Starts the daemon of a node and its `cman-witness`, unless they are running already.
    pub fn start(&mut self, node: usize) -> Result<()> {
        let daemon = self.cluster.node_mut(node)?;
        if !daemon.is_running() {
            daemon.start()?;
        }
        if self.programs.contains_key(&node) {
            return Ok(());
        }
        self.start_program(node, "true")
    }

    /// Restarts the `cman-witness` of a node in a new mount namespace, in which the shell command
    /// `before` runs first.
    pub fn start_program(&mut self, node: usize, before: &str) -> Result<()> {
        self.end_program(node);

        let lab = self.cluster.lab();
        let daemon = self.cluster.node(node)?;
        let mut command = urgent_command(lab, node, "unshare");
        command.args(["--mount", "sh", "-c", &format!("{before} && exec \"$0\"")]);
        command.arg(daemon.program("cman-witness")).env("CMAN_RUN_DIR", daemon.run_dir());
        command.current_dir(self.working_directory(node));
        let program = Process::start(lab, &format!("witness-{node}.log"), &mut command)?;
        self.programs.insert(node, program);
        Ok(())
    }

    /// Kills the `cman-witness` of a node.
    pub fn end_program(&mut self, node: usize) {
        self.programs.remove(&node);
    }

    /// Simulates a power cut on the machine of a node.
    pub fn power_off(&mut self, node: usize) -> Result<()> {
        self.cluster.node_mut(node)?.kill()?;
        self.end_program(node);
        Ok(())
    }

    /// What the programs of the witness have logged.
    #[must_use]
    pub fn logs(&self) -> String {
        let log_of = |node| {
            let path = self.cluster.lab().directory().join(format!("witness-{node}.log"));
            format!("--- cman-witness of n{node}\n{}", fs::read_to_string(path).unwrap_or_default())
        };
        self.nodes.iter().map(log_of).collect()
    }

    /// The alarms of a node that concern the witness.
    pub fn alarms(&self, node: usize) -> Result<String> {
        let status = self.cluster.node(node)?.status()?;
        let all = status.raw["alarms"]
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(|alarm| alarm.as_str());
        Ok(all.filter(|alarm| alarm.contains("witness")).collect::<Vec<_>>().join("\n"))
    }

    /// Waits for an alarm about the witness that contains these words.
    pub fn wait_for_alarm(&self, node: usize, words: &str) -> Result<()> {
        let has_alarm = |_: &Cluster| Ok(self.alarms(node)?.contains(words));
        let what = format!("the alarm `{words}` on n{node}");
        self.cluster.wait_until(&what, BOUND, has_alarm).with_context(|| self.logs())?;
        Ok(())
    }

    /// Heals the network, restarts or resumes all nodes, and waits until none of them has an alarm
    /// about the witness.
    pub fn recover(&mut self) -> Result<()> {
        self.cluster.lab_mut().heal()?;
        for node in self.nodes.clone() {
            self.start(node)?;
            self.cluster.node(node)?.resume()?;
        }
        self.cluster.wait_formed(&self.nodes, BOUND)?;

        // An error only means "not yet" here. The last one is reported after a timeout.
        let has_no_alarms = |_: &Cluster| {
            for &node in &self.nodes {
                let alarms = self.alarms(node)?;
                ensure!(alarms.is_empty(), "n{node}: {alarms}");
            }
            Ok(true)
        };
        let waited = self.cluster.wait_until("the end of all alarms", BOUND, has_no_alarms);
        waited.with_context(|| self.logs())?;
        Ok(())
    }

    /// Returns whether the clients of a node may rely on its quorum now: its lease has not expired.
    pub fn acts(&self, node: usize) -> Result<bool> {
        Ok(lease::deadline(self.cluster.node(node)?).is_ok_and(|end| end > now_ns()))
    }

    /// Causes a fault, and waits until one of the `parts` acts in a *view* (an agreed list of
    /// members) of its own. Its members must never lose quorum, and no other node may act by then.
    /// Returns that part, and the time from the fault to its view.
    pub fn survive(
        &mut self,
        parts: &[&[usize]],
        fault: impl FnOnce(&mut Self) -> Result<()>,
    ) -> Result<(Vec<usize>, Duration)> {
        let watched = parts.iter().flat_map(|part| part.iter());
        let watched = watched.map(|&node| Ok((node, self.cluster.node(node)?.events()?)));
        let streams = watched.collect::<Result<BTreeMap<_, _>>>()?;
        self.cluster.wait_until("the first events", BOUND, |_| {
            Ok(streams
                .values()
                .all(|stream| stream.events().is_ok_and(|events| !events.is_empty())))
        })?;

        let since = now_ns();
        fault(self)?;

        let mut winner = None;
        let one_acts = self.cluster.wait_until("a part acts alone", BOUND, |_| {
            for &part in parts {
                let mut view_times = Vec::new();
                for node in part {
                    let events = streams[node].of_kind_since("view", since)?;
                    let view = events.iter().find(|view| view.members() == Some(ids(part)));
                    if let Some(view) = view
                        && matches!(self.acts(*node), Ok(true))
                    {
                        view_times.push(view.monotonic_ns);
                    }
                }
                if view_times.len() == part.len() {
                    winner = view_times.into_iter().max().map(|at| (part.to_vec(), at));
                }
            }

            let Some((part, _)) = &winner else { return Ok(false) };
            for &other in self.nodes.iter().filter(|node| !part.contains(node)) {
                ensure!(!self.acts(other)?, Forbidden("two parts act"));
            }
            Ok(true)
        });
        one_acts.with_context(|| self.logs())?;
        let (part, at) = winner.context("no part acts")?;

        for node in &part {
            let events = streams[node].of_kind_since("quorum", since)?;
            let lost = events.iter().any(|event| event.quorate() == Some(false));
            ensure!(!lost, "n{node} lost quorum\n{}{}", self.cluster.log_tails(), self.logs());
        }
        Ok((part, Duration::from_nanos(at - since)))
    }
}
