//! A *lab* is a test network: one network namespace for each node, all connected by a bridge that
//! can drop frames.
//!
//! Node i (from 1) has `eth0` with 10.77.0.i/24 and fd77::i/64 in a namespace of its own. The other
//! end of the cable is port `vi` of a bridge in one more namespace. The network of the machine
//! itself is never changed. In each namespace `/etc/hosts` names the nodes `n1`, `n2`, ..., and
//! hardware addresses are preset: see [`crate::address`].

use crate::{
    address,
    command::{run, run_with_input, system_command},
    faults::Faults,
};
use anyhow::{Context, Result, bail, ensure};
use rustix::{
    process::{Pid, Signal, kill_process, test_kill_process},
    thread::{LinkNameSpaceType, move_into_link_name_space},
};
use std::{
    ffi::OsStr,
    fmt::Write,
    fs,
    io::{self, ErrorKind},
    os::{fd::AsFd, unix::fs::MetadataExt},
    path::{Path, PathBuf},
    process::Command,
    sync::atomic::{AtomicU32, Ordering},
    thread::{scope, sleep},
    time::{Duration, Instant},
};

/// The largest lab. The node number must fit the last octet of an address.
pub const NODES_MAX: usize = 250;

/// Where `ip netns exec` finds the files it puts over `/etc`.
const ETC_NETNS: &str = "/etc/netns";

/// How long killed processes may take to leave their namespace.
const KILL_MAX: Duration = Duration::from_secs(5);

/// Counts the labs of this process, so that each gets a unique name.
static LABS: AtomicU32 = AtomicU32::new(0);

/// Namespaces, a bridge, faults and a directory, all removed when dropped.
#[derive(Debug)]
pub struct Lab {
    /// The prefix of all names of this lab, unique on the machine while it exists.
    prefix: String,
    nodes: usize,
    directory: PathBuf,
    /// The faults of each network. This is empty for a lab on loopback.
    faults: Vec<Faults>,
}

/// A network that connects all nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Network(usize);

impl Network {
    /// The one that every lab has.
    pub const FIRST: Self = Self(0);
    /// The first one that [`Lab::add_networks`] adds.
    pub const SECOND: Self = Self(1);

    /// The first `count` networks.
    pub fn all(count: usize) -> impl Iterator<Item = Self> {
        (0..count).map(Self)
    }

    /// The IPv4 address of a node on it.
    #[must_use]
    pub fn address(self, node: usize) -> String {
        let Self(number) = self;
        if number == 0 { Lab::address(node) } else { format!("10.{}.0.{node}", 77 + number) }
    }

    fn interface(self) -> String {
        format!("eth{}", self.0)
    }

    /// The name of its bridge.
    pub fn bridge(self) -> String {
        format!("br{}", self.0)
    }

    /// The port of the bridge into which a node is plugged.
    pub fn port(self, node: usize) -> String {
        format!("{}{node}", self.ports())
    }

    /// The prefix of the names of this bridge's ports. No other port has it.
    pub(crate) fn ports(self) -> String {
        if self.0 == 0 { "v".to_owned() } else { format!("l{}v", self.0) }
    }

    /// The name of the nftables table with its faults.
    pub(crate) fn table(self) -> String {
        format!("lab{}", self.0)
    }
}

/// Frames that a node sent and received since the lab began.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Traffic {
    /// Frames the node sent.
    pub packets_sent: u64,
    /// Bytes the node sent, with Ethernet headers.
    pub bytes_sent: u64,
    /// Frames the node received.
    pub packets_received: u64,
    /// Bytes the node received, with Ethernet headers.
    pub bytes_received: u64,
}

impl Lab {
    /// A lab of `nodes` nodes (1 to [`NODES_MAX`]) for a test. Labs that a killed test left
    /// behind are removed first.
    pub fn new(nodes: usize) -> Result<Self> {
        let number = LABS.fetch_add(1, Ordering::Relaxed);
        Self::named(&format!("cman-lab-{}-{number}", std::process::id()), nodes, || Ok(()))
    }

    /// Creates a lab whose names all begin with `prefix`. If that has the form `cman-lab-PID...` or
    /// `cman-sandbox-PID...`, and that process is killed, a later lab removes what remains.
    /// `check_interrupt` is called before each node is set up, and its error ends the creation.
    pub fn named(
        prefix: &str,
        nodes: usize,
        check_interrupt: impl Fn() -> Result<()>,
    ) -> Result<Self> {
        ensure!(
            rustix::process::geteuid().is_root(),
            "network namespaces need root, or the user namespace of `cargo xtask test NAME`"
        );
        remove_abandoned_namespaces();
        let mut lab = Self::on_loopback(prefix, nodes)?;
        lab.faults.push(Faults::default());
        // From here on a failure drops the lab, which removes everything created so far.
        lab.build(check_interrupt)
            .with_context(|| format!("cannot build a lab of {nodes} nodes"))?;
        Ok(lab)
    }

    /// A lab without networks of its own, whose nodes are processes on this machine.
    pub fn on_loopback(prefix: &str, nodes: usize) -> Result<Self> {
        ensure!((1..=NODES_MAX).contains(&nodes), "a lab has 1 to {NODES_MAX} nodes, not {nodes}");
        remove_abandoned_directories();
        let directory = std::env::temp_dir().join(prefix);
        fs::create_dir_all(&directory)
            .with_context(|| format!("cannot make {}", directory.display()))?;
        Ok(Self { prefix: prefix.to_owned(), nodes, directory, faults: Vec::new() })
    }

    /// Whether each node has a network namespace.
    #[must_use]
    pub fn has_namespaces(&self) -> bool {
        !self.faults.is_empty()
    }

    /// Finds a lab that an earlier process has [kept](Self::keep).
    pub fn find(prefix: &str) -> Option<Self> {
        let nodes = existing_namespaces();
        let nodes = nodes.iter().filter(|name| name.starts_with(&format!("{prefix}-node"))).count();
        let lab = || Self {
            prefix: prefix.to_owned(),
            nodes,
            directory: std::env::temp_dir().join(prefix),
            faults: vec![Faults::default()],
        };
        (nodes > 0).then(lab)
    }

    /// Lets the lab outlive this process. Its prefix must not have one of the forms that
    /// [`Self::named`] lists, or the next lab would remove it.
    pub fn keep(self) {
        std::mem::forget(self);
    }

    /// What all names of this lab begin with.
    #[must_use]
    pub fn prefix(&self) -> &str {
        &self.prefix
    }

    /// How many nodes it has.
    #[must_use]
    pub fn nodes(&self) -> usize {
        self.nodes
    }

    /// The lab's own temporary directory.
    #[must_use]
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// The name of a node's network namespace for `ip netns`.
    #[must_use]
    pub fn namespace(&self, node: usize) -> String {
        format!("{}-node{node}", self.prefix)
    }

    /// The network namespace of the bridge: node i is plugged into its port `vi`.
    #[must_use]
    pub fn bridge(&self) -> String {
        format!("{}-bridge", self.prefix)
    }

    fn namespaces(&self) -> impl Iterator<Item = String> + '_ {
        std::iter::once(self.bridge()).chain((1..=self.nodes).map(|node| self.namespace(node)))
    }

    /// The IPv4 address of a node.
    #[must_use]
    pub fn address(node: usize) -> String {
        address::ipv4(node)
    }

    /// The name of a node, as `/etc/hosts` in the namespaces has it.
    #[must_use]
    pub fn name(node: usize) -> String {
        format!("n{node}")
    }

    /// A command that runs `program` in the namespace of a node.
    #[must_use]
    pub fn command(&self, node: usize, program: impl AsRef<OsStr>) -> Command {
        command_in(&self.namespace(node), program)
    }

    /// Runs a function in the network of a node. Its sockets and threads stay there.
    pub fn within<T: Send>(
        &self,
        node: usize,
        run: impl FnOnce() -> Result<T> + Send,
    ) -> Result<T> {
        let namespace = fs::File::open(format!("/run/netns/{}", self.namespace(node)))?;
        let enter = || {
            move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network))?;
            run()
        };
        scope(|scope| scope.spawn(enter).join()).unwrap_or_else(|_| bail!("a thread panicked"))
    }

    fn build(&self, check_interrupt: impl Fn() -> Result<()>) -> Result<()> {
        let mut batch = String::new();
        for namespace in self.namespaces() {
            writeln!(batch, "netns add {namespace}")?;
        }
        run_with_input("ip", &["-batch", "-"], &batch)?;
        run_with_input("ip", &["-n", &self.bridge(), "-batch", "-"], &self.bridge_script())?;
        for node in 1..=self.nodes {
            check_interrupt()?;
            // The hosts file must be there before the first program runs in the namespace.
            self.write_hosts(node, &self.hosts())?;
            let script = address::script(node, self.nodes);
            run_with_input("ip", &["-n", &self.namespace(node), "-batch", "-"], &script)?;
        }
        Ok(())
    }

    fn bridge_script(&self) -> String {
        let mut script = String::from("link add br0 type bridge mcast_snooping 0\n");
        for node in 1..=self.nodes {
            script.push_str(&self.cable_script(node));
        }
        script.push_str("link set br0 up\n");
        script
    }

    /// Connects a node with the bridge.
    fn cable_script(&self, node: usize) -> String {
        let peer = self.namespace(node);
        let hardware = address::hardware(node);
        let eth0 = format!("eth0 address {hardware} netns {peer}");
        format!("link add v{node} type veth peer name {eth0}\nlink set v{node} master br0 up\n")
    }

    /// Connects all nodes with further networks, until there are `count`: `eth1` and so on.
    pub fn add_networks(&mut self, count: usize) -> Result<()> {
        for network in Network::all(count).skip(self.faults.len()) {
            let bridge = network.bridge();
            let interface = network.interface();
            let mut script = format!("link add {bridge} type bridge mcast_snooping 0\n");
            for node in 1..=self.nodes {
                let port = network.port(node);
                let namespace = self.namespace(node);
                writeln!(
                    script,
                    "link add {port} type veth peer name {interface} netns {namespace}"
                )?;
                writeln!(script, "link set {port} master {bridge} up")?;
            }
            writeln!(script, "link set {bridge} up")?;
            run_with_input("ip", &["-n", &self.bridge(), "-batch", "-"], &script)?;

            for node in 1..=self.nodes {
                let address = network.address(node);
                self.ip(node, &["address", "add", &format!("{address}/24"), "dev", &interface])?;
                self.ip(node, &["link", "set", &interface, "up"])?;
            }
            self.faults.push(Faults::default());
        }
        Ok(())
    }

    /// Runs `ip` in the namespace of a node.
    pub fn ip(&self, node: usize, arguments: &[&str]) -> Result<()> {
        run("ip", &[&["-n", &self.namespace(node)], arguments].concat()).map(drop)
    }

    /// Takes a node's interface away and makes another one with the same name and addresses, as
    /// tools do that change a bond.
    pub fn replace_interface(&self, node: usize) -> Result<()> {
        run("ip", &["-n", &self.bridge(), "link", "delete", &format!("v{node}")])?;
        let script = self.cable_script(node);
        run_with_input("ip", &["-n", &self.bridge(), "-batch", "-"], &script)?;
        let script = address::script(node, self.nodes);
        run_with_input("ip", &["-n", &self.namespace(node), "-batch", "-"], &script).map(drop)
    }

    /// The processes in the namespace of a node.
    pub fn processes(&self, node: usize) -> Result<Vec<Pid>> {
        processes_in(&self.namespace(node))
    }

    /// The hosts file all nodes start with.
    #[must_use]
    pub fn hosts(&self) -> String {
        let nodes = (1..=self.nodes).map(|n| format!("{} {}\n", Self::address(n), Self::name(n)));
        std::iter::once("127.0.0.1 localhost\n".to_owned()).chain(nodes).collect()
    }

    /// Replaces the hosts file that programs started from now on see on a node.
    pub fn write_hosts(&self, node: usize, hosts: &str) -> Result<()> {
        let directory = Path::new(ETC_NETNS).join(self.namespace(node));
        let write = || {
            fs::create_dir_all(&directory).and_then(|()| fs::write(directory.join("hosts"), hosts))
        };
        // Another lab may remove the parent directory at any moment, if that is empty. So try three
        // times.
        let retry = |why: io::Error| match why.kind() {
            ErrorKind::NotFound => write(),
            _ => Err(why),
        };
        let written = write().or_else(retry).or_else(retry);
        written.with_context(|| format!("cannot write {}/hosts", directory.display()))
    }

    /// Changes the faults: `change` edits them, then all take effect in one transaction.
    pub fn change(&mut self, change: impl FnOnce(&mut Faults)) -> Result<()> {
        self.change_on(Network::FIRST, change)
    }

    /// Like [`Self::change`], on any network.
    pub fn change_on(&mut self, network: Network, change: impl FnOnce(&mut Faults)) -> Result<()> {
        let faults = self.faults.get_mut(network.0).context("the lab has no such network")?;
        change(faults);
        let script = faults.script(network);
        let bridge = self.bridge();
        run_with_input("ip", &["netns", "exec", &bridge, "nft", "-f", "-"], &script)
            .context("cannot change the faults of the lab, which takes the package nftables")?;
        Ok(())
    }

    /// Nodes of different groups receive nothing from each other.
    pub fn partition(&mut self, groups: &[&[usize]]) -> Result<()> {
        self.change(|faults| faults.partition(groups))
    }

    /// `to` receives nothing from `from`.
    pub fn one_way(&mut self, from: usize, to: usize) -> Result<()> {
        self.change(|faults| faults.one_way(from, to))
    }

    /// `a` and `b` receive nothing from each other.
    pub fn cut(&mut self, a: usize, b: usize) -> Result<()> {
        self.change(|faults| faults.cut(a, b))
    }

    /// Each frame from `from` to `to` is lost with this probability.
    pub fn loss(&mut self, from: usize, to: usize, percent: f64) -> Result<()> {
        self.change(|faults| faults.loss(from, to, percent))
    }

    /// Each frame is lost with this probability, once per directed path.
    pub fn loss_all(&mut self, percent: f64) -> Result<()> {
        self.change(|faults| faults.loss_all(percent))
    }

    /// `to` receives no packets from `from` that are longer than `bytes`.
    pub fn limit_size(&mut self, from: usize, to: usize, bytes: u16) -> Result<()> {
        // Otherwise several datagrams cross the bridge as one long packet.
        let offload = ["ethtool", "-K", "eth0", "tx-udp-segmentation", "off"];
        run("ip", &[&["netns", "exec", &self.namespace(from)], &offload[..]].concat())?;
        self.change(|faults| faults.limit_size(from, to, bytes))
    }

    /// Limits both directions of a node's cable to this many Mbit/s, each with a queue of 50 ms.
    /// The limit stays when the lab is healed.
    pub fn limit_rate(&self, node: usize, megabits: u32) -> Result<()> {
        // The bucket holds a millisecond, but at least two full frames.
        let burst_bytes = (megabits * 125).max(3100);
        let filter = format!("root tbf rate {megabits}mbit burst {burst_bytes} latency 50ms");
        let network = Network::FIRST;
        let ends =
            [(self.namespace(node), network.interface()), (self.bridge(), network.port(node))];
        for (namespace, device) in ends {
            let script = format!("qdisc replace dev {device} {filter}\n");
            run_with_input("tc", &["-n", &namespace, "-batch", "-"], &script)?;
        }
        Ok(())
    }

    /// `to` receives no multicast.
    pub fn block_multicast(&mut self, to: usize) -> Result<()> {
        self.change(|faults| faults.block_multicast(to))
    }

    /// Nothing reaches this UDP port of `to`.
    pub fn close_port(&mut self, to: usize, port: u16) -> Result<()> {
        self.change(|faults| faults.close_port(to, port))
    }

    /// Installs a firewall on `node` itself that accepts only replies on this UDP port. It stays
    /// when the lab is healed.
    pub fn let_in_answers(&self, node: usize, port: u16) -> Result<()> {
        let rule = format!("udp dport {port} ct state != established drop");
        let chain = "type filter hook input priority 0; policy accept;";
        let script = format!("table inet guard {{\n chain input {{\n {chain}\n {rule}\n }}\n}}\n");
        let exec = ["netns", "exec", &self.namespace(node), "nft", "-f", "-"];
        run_with_input("ip", &exec, &script).map(drop)
    }

    /// Nothing is broken any more.
    pub fn heal(&mut self) -> Result<()> {
        self.change(Faults::heal)
    }

    /// Like [`Self::heal`], on all networks.
    pub fn heal_all(&mut self) -> Result<()> {
        let networks = self.faults.len();
        Network::all(networks).try_for_each(|network| self.change_on(network, Faults::heal))
    }

    /// Takes the carrier of a node's interface away, or gives it back.
    pub fn plug(&self, node: usize, plugged: bool) -> Result<()> {
        let state = if plugged { "up" } else { "down" };
        run("ip", &["-n", &self.bridge(), "link", "set", &format!("v{node}"), state]).map(drop)
    }

    /// Traffic of a node since the lab was created.
    pub fn traffic(&self, node: usize) -> Result<Traffic> {
        let port = format!("v{node}");
        let printed = run("ip", &["-n", &self.bridge(), "-j", "-s", "link", "show", &port])?;
        let links: serde_json::Value = serde_json::from_str(&printed)?;
        // The bridge's end of the cable receives what the node sends.
        let counter = |side: &str, what: &str| {
            let place = format!("/0/stats64/{side}/{what}");
            let value = links.pointer(&place).and_then(serde_json::Value::as_u64);
            value.with_context(|| format!("`ip -j -s link` of {port} does not show {place}"))
        };
        Ok(Traffic {
            packets_sent: counter("rx", "packets")?,
            bytes_sent: counter("rx", "bytes")?,
            packets_received: counter("tx", "packets")?,
            bytes_received: counter("tx", "bytes")?,
        })
    }
}

/// A command that runs `program` in a network namespace.
pub fn command_in(namespace: &str, program: impl AsRef<OsStr>) -> Command {
    let mut command = system_command("ip");
    command.args(["netns", "exec", namespace]).arg(program);
    command
}

impl Drop for Lab {
    fn drop(&mut self) {
        let namespaces: Vec<_> = self.namespaces().collect();
        let removed = if self.has_namespaces() { remove_namespaces(&namespaces) } else { Ok(()) };
        let cleared = remove_directory(&self.directory);
        if let Err(why) = removed.and(cleared) {
            eprintln!("lab {}: not all could be removed: {why:#}", self.prefix);
        }
    }
}

/// Kills all processes in these namespaces, which only a lab can have started, and removes the
/// namespaces. Continues after a failure and returns the first one.
fn remove_namespaces(namespaces: &[String]) -> Result<()> {
    let mut first_failure = Ok(());
    let existing = existing_namespaces();
    for namespace in namespaces {
        let etc = Path::new(ETC_NETNS).join(namespace);
        let mut outcome = remove_directory(&etc);
        if existing.contains(namespace) {
            outcome = kill_all_in(namespace)
                .and_then(|()| run("ip", &["netns", "delete", namespace]).map(drop))
                .and(outcome);
        }
        first_failure = first_failure.and(outcome);
    }
    // This fails as long as another lab has files there, as it should.
    let _ = fs::remove_dir(ETC_NETNS);
    first_failure
}

fn existing_namespaces() -> Vec<String> {
    names_in(Path::new("/run/netns"))
}

/// The processes in a network namespace.
pub fn processes_in(namespace: &str) -> Result<Vec<Pid>> {
    let wanted =
        namespace_id(namespace).with_context(|| format!("there is no namespace {namespace}"))?;
    let all = names_in(Path::new("/proc")).into_iter().filter_map(|name| parse_pid(&name));
    Ok(all.filter(|&pid| namespace_id_of(pid) == Some(wanted)).collect())
}

/// Whether a process runs in this network namespace.
#[must_use]
pub fn is_in_namespace(pid: Pid, namespace: &str) -> bool {
    namespace_id(namespace).is_some_and(|id| namespace_id_of(pid) == Some(id))
}

fn namespace_id(namespace: &str) -> Option<(u64, u64)> {
    file_id(&format!("/run/netns/{namespace}"))
}

fn namespace_id_of(pid: Pid) -> Option<(u64, u64)> {
    file_id(&format!("/proc/{}/ns/net", pid.as_raw_nonzero()))
}

fn file_id(path: &str) -> Option<(u64, u64)> {
    fs::metadata(path).ok().map(|file| (file.dev(), file.ino()))
}

fn kill_all_in(namespace: &str) -> Result<()> {
    let deadline = Instant::now() + KILL_MAX;
    loop {
        let pids = processes_in(namespace)?;
        if pids.is_empty() {
            return Ok(());
        }
        if Instant::now() > deadline {
            bail!("processes {pids:?} in {namespace} survive SIGKILL for {KILL_MAX:?}");
        }
        for pid in pids {
            // It may have ended by itself since it was listed.
            let _ = kill_process(pid, Signal::KILL);
        }
        sleep(Duration::from_millis(10));
    }
}

fn parse_pid(text: &str) -> Option<Pid> {
    text.trim().parse().ok().and_then(Pid::from_raw)
}

fn remove_directory(directory: &Path) -> Result<()> {
    match fs::remove_dir_all(directory) {
        Err(error) if error.kind() != ErrorKind::NotFound => {
            Err(error).with_context(|| format!("cannot remove {}", directory.display()))
        }
        _ => Ok(()),
    }
}

/// Removes labs whose process was killed before it could do so. Errors are ignored, because
/// another lab may be removing the same ones.
fn remove_abandoned_namespaces() {
    let mut abandoned = existing_namespaces();
    // A namespace may be gone while its files remain.
    abandoned.extend(names_in(Path::new(ETC_NETNS)));
    abandoned.retain(|name| is_abandoned(name));
    if !abandoned.is_empty() {
        let _ = remove_namespaces(&abandoned);
    }
}

fn remove_abandoned_directories() {
    let temporary = std::env::temp_dir();
    for name in names_in(&temporary).into_iter().filter(|name| is_abandoned(name)) {
        let _ = remove_directory(&temporary.join(name));
    }
}

/// The names in a directory, none if there is no such directory.
fn names_in(directory: &Path) -> Vec<String> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().into_string().ok()).collect()
}

/// Whether a name has the form `cman-WORD-PID...` of a lab whose process no longer exists.
fn is_abandoned(name: &str) -> bool {
    let mut words = name.split('-');
    let ours = words.next() == Some("cman") && matches!(words.next(), Some("lab" | "sandbox"));
    let owner = words.next().and_then(parse_pid);
    ours && owner.is_some_and(|pid| test_kill_process(pid) == Err(rustix::io::Errno::SRCH))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_labs_of_dead_processes_are_abandoned() {
        let own = std::process::id();
        assert!(!is_abandoned(&format!("cman-lab-{own}-0-node1")));
        // The highest pid Linux allows is 4194304.
        assert!(is_abandoned("cman-lab-4194305-0-node1"));
        assert!(is_abandoned("cman-sandbox-4194305-bridge"));
        assert!(!is_abandoned("cman-web-4194305"));
        assert!(!is_abandoned("lab-4194305"));
        assert!(!is_abandoned("cman-lab-x-0"));
    }
}
