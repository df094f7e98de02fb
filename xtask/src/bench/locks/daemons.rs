//! Three nodes, each a network namespace, that run the daemons of cman, keepalived or etcd for a
//! benchmark.
//!
//! keepalived and etcd have their default timeouts. For a fair comparison, cman is configured to
//! tolerate the same interruption of the network as keepalived does.

use anyhow::{Context, Result};
use cman_e2e::{cluster::Cluster, command::run, conf::Conf, lab::Lab, node::Programs};
use rustix::process::{Pid, Signal, kill_process};
use std::{
    ffi::OsStr,
    fs::{self, File},
    path::PathBuf,
    process::{Child, Command, Stdio},
    time::Duration,
};

pub(super) const NODES: [usize; 3] = [1, 2, 3];

/// The timeout for each step of the set-up, and for a takeover.
pub(super) const TIMEOUT: Duration = Duration::from_secs(60);

/// The longest interruption that keepalived survives. Its standby takes over 3.6 s after the last
/// advertisement. That may be 1 s old when the interruption begins, and the next one may come 1 s
/// after its end.
const TOLERANCE: Duration = Duration::from_millis(1600);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum System {
    Cman,
    Keepalived,
    Etcd,
}

/// The running daemons of one system. All processes on its nodes are killed when it is dropped.
#[derive(Debug)]
pub(super) struct Daemons {
    system: System,
    /// The daemons of keepalived or etcd, in the order of the nodes.
    peers: Vec<Child>,
    /// All other processes that have been started on the nodes.
    others: Vec<Child>,
    /// Provides the nodes for every system. Its daemons of cman run only if that is the system.
    pub(super) cluster: Cluster,
}

/// The address of a service, counted from 0.
pub(super) fn service_address(index: usize) -> String {
    Lab::address(100 + index)
}

impl Daemons {
    /// Starts the daemons. cman gets `addresses` services with one address each, and keepalived
    /// always one address. The node `preferred` has the highest priority for them.
    pub(super) fn start(
        system: System,
        addresses: usize,
        preferred: usize,
        programs: &Programs,
    ) -> Result<Self> {
        let service = |index| {
            let address = service_address(index);
            format!("<service name=\"s{index}\" address=\"{address}\" nodes=\"n{preferred},*\"/>\n")
        };
        let services: String = (0..addresses).map(service).collect();
        let conf = Conf { more: format!("<services>{services}</services>\n"), ..Conf::new(3) };
        let root = format!("<cluster tolerance=\"{}\" ", TOLERANCE.as_millis());
        let conf = conf.to_xml().replace("<cluster ", &root);

        let cluster = Cluster::in_lab(Lab::new(NODES.len())?, &conf, programs)?;
        let mut daemons = Self { system, peers: Vec::new(), others: Vec::new(), cluster };
        for node in NODES {
            match system {
                System::Cman => daemons.cluster.node_mut(node)?.start()?,
                System::Keepalived => daemons.start_keepalived(node, preferred)?,
                System::Etcd => daemons.start_etcd(node)?,
            }
        }
        match system {
            System::Cman => {
                daemons.cluster.wait_formed(&NODES, TIMEOUT)?;
            }
            System::Etcd => daemons.wait_for_etcd()?,
            System::Keepalived => {}
        }
        Ok(daemons)
    }

    pub(super) fn file(&self, name: &str) -> PathBuf {
        self.cluster.lab().directory().join(name)
    }

    /// A command on a node, whose output goes to the log of that node.
    pub(super) fn command(&self, node: usize, program: impl AsRef<OsStr>) -> Result<Command> {
        let log =
            File::options().create(true).append(true).open(self.cluster.node(node)?.log_file())?;
        let mut command = self.cluster.lab().command(node, program);
        command.env("CMAN_RUN_DIR", self.cluster.node(node)?.run_dir());
        command.current_dir(self.cluster.lab().directory());
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        Ok(command)
    }

    /// A program of cman on a node.
    pub(super) fn cman_command(&self, node: usize, program: &str) -> Result<Command> {
        self.command(node, self.cluster.node(node)?.program(program))
    }

    /// Starts a process that will be killed and reaped together with the daemons.
    pub(super) fn spawn(&mut self, command: &mut Command) -> Result<&mut Child> {
        self.others.push(command.spawn()?);
        self.others.last_mut().context("no process")
    }

    /// Starts the *keeper*, which is the program that runs cman's services on a node. Returns its
    /// process id.
    pub(super) fn start_keeper(&mut self, node: usize) -> Result<u32> {
        let mut keeper = self.cman_command(node, "cman-services")?;
        keeper.env("CMAN_STATE_DIR", self.cluster.node(node)?.state_dir());
        keeper.arg("--guard-dir").arg(self.file(&format!("guard{node}")));
        Ok(self.spawn(&mut keeper)?.id())
    }

    /// Returns `cman run` or `etcdctl lock`, to which the caller appends the command to run under
    /// the lock.
    pub(super) fn command_under_lock(&self, node: usize) -> Result<Command> {
        let (mut command, verb) = match self.system {
            System::Cman => (self.cman_command(node, "cman")?, "run"),
            _ => (self.command(node, "etcdctl")?, "lock"),
        };
        command.args([verb, "bench", "--"]);
        Ok(command)
    }

    fn start_keepalived(&mut self, node: usize, preferred: usize) -> Result<()> {
        let priority = if node == preferred { 200 } else { 100 + node };
        let address = service_address(0);
        let conf = format!(
            "vrrp_instance bench {{\n interface eth0\n virtual_router_id 1\n priority {priority}\n \
             virtual_ipaddress {{\n  {address}\n }}\n}}\n"
        );
        let file = |ending| self.file(&format!("keepalived{node}.{ending}"));
        fs::write(file("conf"), conf)?;

        let mut keepalived = self.command(node, "keepalived")?;
        keepalived.args(["--dont-fork", "--log-console", "--no-syslog", "--vrrp"]);
        keepalived.arg("--use-file").arg(file("conf"));
        keepalived.arg("--pid").arg(file("pid")).arg("--vrrp_pid").arg(file("vrrp.pid"));
        self.peers.push(keepalived.spawn()?);
        Ok(())
    }

    /// Starts etcd, which serves clients at its default address, on the loopback interface of its
    /// node.
    fn start_etcd(&mut self, node: usize) -> Result<()> {
        let url = |node| format!("http://{}:2380", Lab::address(node));
        let all = NODES.map(|node| format!("n{node}={}", url(node))).join(",");
        let mut etcd = self.command(node, "etcd")?;
        etcd.args(["--name", &Lab::name(node), "--initial-cluster", &all]);
        etcd.args(["--listen-peer-urls", &url(node), "--initial-advertise-peer-urls", &url(node)]);
        self.peers.push(etcd.spawn()?);
        Ok(())
    }

    fn wait_for_etcd(&self) -> Result<()> {
        for node in NODES {
            let namespace = self.cluster.lab().namespace(node);
            let health = ["netns", "exec", &namespace, "etcdctl", "endpoint", "health"];
            self.cluster
                .wait_until("etcd answers", TIMEOUT, |_| run("ip", &health).map(|_| true))?;
        }
        Ok(())
    }

    /// The processes of a node's daemon, the main one first. keepalived has two.
    pub(super) fn daemon_processes(&self, node: usize) -> Result<Vec<Pid>> {
        let main = self.peers.get(node - 1).map(Child::id).or(self.cluster.node(node)?.pid());
        let mut numbers = main.context("no daemon")?.to_string();
        if self.system == System::Keepalived {
            numbers += " ";
            numbers += &fs::read_to_string(self.file(&format!("keepalived{node}.vrrp.pid")))?;
        }
        let pid = |number: &str| Pid::from_raw(number.parse()?).context("no process");
        numbers.split_whitespace().map(pid).collect()
    }
}

/// Sends a signal to those of the processes that still exist.
pub(super) fn signal(processes: &[Pid], signal: Signal) {
    for process in processes {
        let _ended = kill_process(*process, signal);
    }
}

impl Drop for Daemons {
    fn drop(&mut self) {
        // Stop everything before killing anything. Otherwise a waiting command could get the lock,
        // start, and be missed.
        for next_signal in [Signal::STOP, Signal::KILL] {
            for node in NODES {
                signal(&self.cluster.lab().processes(node).unwrap_or_default(), next_signal);
            }
        }
        for child in self.peers.iter_mut().chain(&mut self.others) {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}
