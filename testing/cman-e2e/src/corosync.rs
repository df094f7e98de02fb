//! Runs corosync, the established cluster manager, on the same kind of test network (*lab*) as
//! cman, so that the two can be compared.
//!
//! It runs with its default timeouts, and with the transport knet, encrypted with aes256 and
//! sha256. Changes of its membership and quorum are parsed from its log on stderr, and get the time
//! at which the line arrives here. All times are nanoseconds on the clock of [`now_ns`].

use crate::{
    c_programs::{Program, Running},
    cluster::now_ns,
    command::system_command,
    cost::Cost,
    figure::Figure,
    lab::{Lab, Network},
    watch::ms_between,
};
use anyhow::{Context, Result, bail};
use std::{
    collections::BTreeMap,
    fmt::Write,
    fs,
    io::{BufRead, BufReader, Read},
    path::Path,
    process::{Child, ChildStderr, Command, Stdio},
    sync::{Arc, Mutex, PoisonError},
    thread::sleep,
    time::{Duration, Instant},
};

/// The daemon, as the distribution's package installs it.
const PROGRAM: &str = "/usr/sbin/corosync";

/// How long [`Corosync::wait`] waits for a membership.
const WAIT_MAX: Duration = Duration::from_secs(180);

/// The size of corosync's `authkey`, in bytes.
const KEY_SIZE: usize = 256;

/// Returns whether corosync is installed.
#[must_use]
pub fn is_installed() -> bool {
    fs::exists(PROGRAM).unwrap_or(false)
}

/// A lab with a corosync daemon for each node. The daemons are killed when this is dropped.
#[derive(Debug)]
pub struct Corosync {
    daemons: BTreeMap<usize, Daemon>,
    lab: Lab,
}

#[derive(Debug)]
struct Daemon {
    process: Child,
    /// Each change that the daemon has logged, oldest first.
    reported: Arc<Mutex<Vec<Membership>>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Membership {
    at: u64,
    members: Vec<usize>,
    quorate: bool,
}

impl Drop for Daemon {
    fn drop(&mut self) {
        // It may have ended by itself.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

impl Corosync {
    /// Prepares `nodes` nodes; nothing runs yet.
    pub fn new(nodes: usize) -> Result<Self> {
        Self::with_links(nodes, 1)
    }

    /// Like [`Self::new`], with `links` separate networks between the nodes.
    pub fn with_links(nodes: usize, links: usize) -> Result<Self> {
        let mut lab = Lab::new(nodes)?;
        lab.add_networks(links)?;

        let mut key = vec![0; KEY_SIZE];
        fs::File::open("/dev/urandom")?.read_exact(&mut key)?;
        let keyfile = lab.directory().join("authkey");
        fs::write(&keyfile, key)?;
        let keyfile = keyfile.to_str().context("the lab's directory is not UTF-8")?;

        for node in 1..=nodes {
            let state = lab.directory().join(format!("corosync{node}"));
            fs::create_dir_all(&state)?;
            let state_text = state.to_str().context("the lab's directory is not UTF-8")?;
            fs::write(state.join("conf"), configuration(nodes, links, keyfile, state_text))?;
        }
        Ok(Self { daemons: BTreeMap::new(), lab })
    }

    /// Sets the token timeout, after which a silent node counts as dead, for the daemons that start
    /// from now on. It no longer grows with the number of nodes.
    pub fn set_token(&self, token_ms: u64) -> Result<()> {
        let totem = format!("totem {{\n token: {token_ms}\n token_coefficient: 0");
        for node in 1..=self.lab.nodes() {
            let conf = self.lab.directory().join(format!("corosync{node}/conf"));
            fs::write(&conf, fs::read_to_string(&conf)?.replace("totem {", &totem))?;
        }
        Ok(())
    }

    /// Counts the reports of `nodes`, from `since` on, that lack quorum or one of `nodes`.
    #[must_use]
    pub fn losses(&self, nodes: &[usize], since: u64) -> usize {
        let is_loss = |report: &&Membership| {
            let has_all = nodes.iter().all(|node| report.members.contains(node));
            report.at >= since && !(report.quorate && has_all)
        };
        let count = |daemon: &Daemon| {
            let reported = daemon.reported.lock().unwrap_or_else(PoisonError::into_inner);
            reported.iter().filter(is_loss).count()
        };
        nodes.iter().filter_map(|node| self.daemons.get(node)).map(count).sum()
    }

    /// Returns the test network, for injecting faults.
    pub fn lab_mut(&mut self) -> &mut Lab {
        &mut self.lab
    }

    /// Starts the daemon of a node and does not wait for anything.
    pub fn start(&mut self, node: usize) -> Result<()> {
        let conf = self.lab.directory().join(format!("corosync{node}/conf"));

        // Each daemon needs its own /run, because it locks /run/corosync.pid. It also gets its own
        // /dev/shm, so that the files that it shares with its clients vanish with it. `ip netns
        // exec` already provides a separate mount namespace.
        //
        // The new /dev/shm hides the directories of this process's labs, if they are there. The
        // shell's working directory is still the old /dev/shm, so it can bind them from there.
        let script = r#"cd /dev/shm
            mount -t tmpfs tmpfs /run
            mount -t tmpfs tmpfs /dev/shm
            for lab in cman-lab-$2-*; do
                test -d "$lab" || continue
                mkdir "/dev/shm/$lab"
                mount --no-canonicalize --bind "$lab" "/dev/shm/$lab"
            done
            exec "$0" -f -c "$1""#;
        let mut process = self
            .lab
            .command(node, "sh")
            .args(["-ec", script, PROGRAM])
            .arg(&conf)
            .arg(std::process::id().to_string())
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()
            .context("cannot start corosync")?;

        let reported = Arc::new(Mutex::new(Vec::new()));
        if let Some(stderr) = process.stderr.take() {
            let reported = Arc::clone(&reported);
            std::thread::spawn(move || collect_reports(stderr, &reported));
        }
        self.daemons.insert(node, Daemon { process, reported });
        Ok(())
    }

    /// The process ids of the running daemons.
    #[must_use]
    pub fn pids(&self) -> Vec<u32> {
        self.daemons.values().map(|daemon| daemon.process.id()).collect()
    }

    /// `kill -9`: the daemon is gone when this returns.
    pub fn kill(&mut self, node: usize) {
        self.daemons.remove(&node);
    }

    /// Returns a command that runs `program` as a client of a node's daemon. It enters the daemon's
    /// network and mount namespaces, because the two communicate through shared memory.
    pub fn client(&self, node: usize, program: &Path) -> Result<Command> {
        let daemon = self.daemons.get(&node);
        let pid = daemon.with_context(|| format!("node {node} has no corosync"))?.process.id();
        let mut command = system_command("nsenter");
        command.args(["--target", &pid.to_string(), "--mount", "--net"]).arg(program);
        Ok(command)
    }

    /// Starts the program `ticker` on these nodes, and waits until all of them send.
    pub fn start_tickers(&self, nodes: &[usize]) -> Result<Vec<Ticker>> {
        let program = Program::compile_ticker(&self.lab)?;
        let mut tickers = Vec::new();
        for &node in nodes {
            let mut command = self.client(node, program.path())?;
            command.arg(nodes.len().to_string());
            tickers.push(Ticker(program.start_command(command, node)?));
        }

        for Ticker(running) in &mut tickers {
            running.wait_for("complete")?;
        }
        Ok(tickers)
    }

    /// Returns when `node` first reported, from `since` on, that it has exactly these members and
    /// quorum.
    #[must_use]
    pub fn when(&self, node: usize, members: &[usize], since: u64) -> Option<u64> {
        let reported = &self.daemons.get(&node)?.reported;
        // The list stays valid even if the thread that appends to it has panicked.
        let reported = reported.lock().unwrap_or_else(PoisonError::into_inner);
        let fits = |report: &&Membership| {
            report.at >= since && report.quorate && report.members == members
        };
        reported.iter().find(fits).map(|report| report.at)
    }

    /// Waits until these nodes have reported, since `since`, that they are the members and have
    /// quorum. Returns when the last of them did.
    pub fn wait(&mut self, numbers: &[usize], since: u64) -> Result<u64> {
        let deadline = Instant::now() + WAIT_MAX;
        loop {
            let when: Option<Vec<_>> =
                numbers.iter().map(|&node| self.when(node, numbers, since)).collect();
            if let Some(last) = when.and_then(|when| when.into_iter().max()) {
                return Ok(last);
            }
            if Instant::now() > deadline {
                bail!("corosync has no quorate membership of {numbers:?} after {WAIT_MAX:?}");
            }
            self.restart_crashed(numbers)?;
            sleep(Duration::from_millis(5));
        }
    }

    /// Restarts daemons that stopped while forming, as an init system would.
    fn restart_crashed(&mut self, numbers: &[usize]) -> Result<()> {
        for &node in numbers {
            let daemon = self.daemons.get_mut(&node);
            if daemon.is_some_and(|daemon| !matches!(daemon.process.try_wait(), Ok(None))) {
                self.start(node)?;
            }
        }
        Ok(())
    }
}

/// A program that sends and receives messages all the time.
#[derive(Debug)]
pub struct Ticker(Running);

impl Ticker {
    /// Stops the program. Returns how many memberships it has seen (corosync calls them rings), and
    /// the longest time without a message in milliseconds.
    pub fn stop(&mut self) -> Result<(f64, f64)> {
        self.0.type_in("\n")?;
        let line = self.0.lines_up_to(|line| line.contains("rings"))?.pop().unwrap_or_default();
        let mut words = line.split(' ');
        let rings = words.next().and_then(|word| word.parse().ok()).context("no rings")?;
        let gap_us: f64 = words.nth(1).and_then(|word| word.parse().ok()).context("no time")?;
        Ok((rings, gap_us / 1e3))
    }
}

/// Measures how long a cluster of `nodes` nodes takes to form, what it costs while it is `idle`,
/// and how soon it detects a killed daemon. The figures have the same names as cman's, but no
/// limits.
pub fn measure(nodes: usize, idle: Duration) -> Result<Vec<Figure>> {
    let mut corosync = Corosync::new(nodes)?;
    let all: Vec<_> = (1..=nodes).collect();
    let start = now_ns();
    for &node in &all {
        corosync.start(node)?;
    }
    let formed = corosync.wait(&all, start)?;
    let mut figures = vec![Figure::information(
        format!("{nodes} nodes: one quorate view"),
        ms_between(start, formed) / 1e3,
        "s",
    )];

    // Let the cluster settle, so that the cost of forming does not count.
    sleep(Duration::from_secs(5));
    let pids: Vec<_> = corosync.daemons.values().map(|daemon| daemon.process.id()).collect();
    let cost = Cost::over(&pids, idle)?;
    let prefix = format!("{nodes} nodes, ordinary member");
    figures.extend([
        Figure::information("datagrams sent a second", cost.datagrams_per_s, "1/s").of(&prefix),
        Figure::information("resident", cost.resident_mib, "MiB").of(&prefix),
        Figure::information("of one core", cost.core_percent, "%").of(&prefix),
    ]);

    // Corosync has no coordinator. The node with the lowest id comes closest to that role.
    for (victim, who) in [(nodes, "a member"), (1, "the coordinator")] {
        let survivors: Vec<_> =
            corosync.daemons.keys().copied().filter(|node| *node != victim).collect();
        if survivors.len() * 2 <= nodes {
            break;
        }

        let killed = now_ns();
        corosync.kill(victim);
        let seen = corosync.wait(&survivors, killed)?;
        let what = format!("{nodes} nodes, {who}: new view at all survivors");
        figures.push(Figure::information(what, ms_between(killed, seen), "ms"));
    }
    Ok(figures)
}

fn configuration(nodes: usize, links: usize, keyfile: &str, state: &str) -> String {
    let mut text = format!(
        "totem {{\n version: 2\n cluster_name: lab\n transport: knet\n crypto_cipher: aes256\n \
         crypto_hash: sha256\n keyfile: {keyfile}\n}}\n\
         system {{\n state_dir: {state}\n}}\n\
         quorum {{\n provider: corosync_votequorum\n}}\n\
         logging {{\n to_stderr: yes\n to_syslog: no\n to_logfile: no\n}}\nnodelist {{\n"
    );
    for node in 1..=nodes {
        let name = Lab::name(node);
        let addresses = Network::all(links).map(|network| network.address(node)).enumerate();
        let addresses = addresses.map(|(link, address)| format!(" ring{link}_addr: {address}\n"));
        let addresses: String = addresses.collect();
        // Writing to a string cannot fail.
        _ = writeln!(text, " node {{\n nodeid: {node}\n name: {name}\n{addresses} }}");
    }
    text.push_str("}\n");
    text
}

/// Collects a daemon's reports of members and quorum.
fn collect_reports(stderr: ChildStderr, reported: &Mutex<Vec<Membership>>) {
    let mut members = Vec::new();
    let mut quorate = false;
    for line in BufReader::new(stderr).lines().map_while(Result::ok) {
        let at = now_ns();
        if let Some(listed) = members_in(&line) {
            members = listed;
        } else if line.contains("within the primary component") {
            quorate = true;
        } else if line.contains("within the non-primary component") {
            quorate = false;
        } else {
            continue;
        }
        let mut reported = reported.lock().unwrap_or_else(PoisonError::into_inner);
        reported.push(Membership { at, members: members.clone(), quorate });
    }
}

/// The member list of a line like `... [QUORUM] Members[2]: 1 2`.
fn members_in(line: &str) -> Option<Vec<usize>> {
    let (_, list) = line.split_once("[QUORUM] Members[")?.1.split_once("]: ")?;
    list.split_whitespace().map(|word| word.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_are_read_from_its_log() {
        let line = "Nov 22 17:00:00 [77] n1 corosync notice  [QUORUM] Members[2]: 1 2";
        assert_eq!(members_in(line), Some(vec![1, 2]));
        assert_eq!(members_in("[QUORUM] Members[1]: x"), None);
        assert_eq!(members_in("[TOTEM ] A new membership"), None);
    }
}
