//! Checks that a cluster is not disturbed by outsiders on its port and multicast address.
//!
//! The outsiders are called *guests*. They are another cluster, nodes with a wrong key or
//! configuration, or a sender of random datagrams. In each case, the cluster's members and quorum
//! must not change. Its log must explain what is wrong, without filling up.

use super::{Scale, WatchedCluster};
use crate::{
    attempt::expect_words,
    cluster::{Cluster, now_ns},
    conf::Conf,
    figure::Figure,
    lab::Lab,
    node::Node,
    report::Rejected,
};
use anyhow::{Context, Result, ensure};
use std::{
    thread::sleep,
    time::{Duration, Instant},
};

/// The multicast address that all clusters in these cases use.
const MULTICAST: &str = "239.192.77.7";
/// The control port, the default.
const PORT: &str = "5405";
/// How many datagrams `garbage_sender` sends to each target.
const DATAGRAMS: &str = "10000";
/// How many nodes the configuration lists. The last of them is [`ABSENT`].
const CONFIGURED: usize = 4;
/// A machine on the test network that the configuration does not list.
pub const GUEST: usize = 5;
/// Another one.
const SECOND_GUEST: usize = 6;
/// The configured node that does not run.
pub const ABSENT: usize = 4;
/// A daemon logs at most one warning of each kind in this time.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);
/// The `config_version` of the cluster.
pub const VERSION: u64 = 2;
/// A node that is refused causes one warning that says why, and one about its datagrams.
const WARNING_KINDS_FOR_REFUSED_NODE: usize = 2;

/// Three running nodes of a cluster of four, and two more machines on the same network.
#[derive(Debug)]
pub struct Neighbourhood {
    /// The cluster of nodes 1 to 3.
    pub watched: WatchedCluster,
    scale: Scale,
}

/// One kind of intrusion, and the reaction that is expected of the cluster.
struct Visit<'a> {
    /// Its name in the results.
    what: &'a str,
    /// Nodes that are started for it.
    guests: &'a [usize],
    /// Words that the cluster must log.
    words: &'a [&'a str],
    /// Checks by how much a node's counters of rejected datagrams have grown.
    is_counted: fn(&Rejected) -> bool,
    /// Whether the guest has the cluster's name and key, so that its request to join is refused.
    is_refused_node: bool,
    /// Runs after the guests have started.
    meanwhile: fn(&WatchedCluster) -> Result<()>,
}

impl<'a> Visit<'a> {
    /// Returns a visit that starts no guest, and expects only `words` in the log.
    fn of(what: &'a str, words: &'a [&'a str]) -> Self {
        Self {
            what,
            guests: &[],
            words,
            is_counted: |_| true,
            is_refused_node: false,
            meanwhile: |_| Ok(()),
        }
    }
}

impl Neighbourhood {
    /// Starts the cluster, and waits until it has formed.
    pub fn new(scale: &Scale) -> Result<Self> {
        let conf = conf(scale);
        let lab = Lab::new(SECOND_GUEST)?;
        let cluster = Cluster::in_lab(
            lab,
            &with_shared_multicast(&conf.to_xml()),
            &crate::binaries::programs()?,
        )?;
        let watched = WatchedCluster::started(cluster, &[1, 2, 3])?;
        Ok(Self { watched, scale: *scale })
    }

    /// Another cluster with its own name and key on the same port and address.
    fn other_name(&mut self) -> Result<Vec<Figure>> {
        let mut conf = self.scale.conf(2);
        "beta".clone_into(&mut conf.cluster);
        let xml = conf.to_xml();
        let xml = xml.replace("\"n1\" nodeid=\"1\"", "\"n5\" nodeid=\"5\"");
        let xml = with_shared_multicast(&xml.replace("\"n2\" nodeid=\"2\"", "\"n6\" nodeid=\"6\""));
        let guests = [GUEST, SECOND_GUEST];
        for guest in guests {
            self.watched.cluster.node(guest)?.configure_text(&xml)?;
        }

        other_key(self.watched.cluster.node(GUEST)?)?;
        let first = self.watched.cluster.node(GUEST)?;
        let second = self.watched.cluster.node(SECOND_GUEST)?;
        first.give_key(second)?;

        self.run_visit(&Visit {
            guests: &guests,
            is_counted: |increase| increase.foreign_cluster > 0,
            meanwhile: |watched| {
                let guests = [GUEST, SECOND_GUEST];
                watched.cluster.wait_formed(&guests, Duration::from_secs(30))?;
                Ok(())
            },
            ..Visit::of("a cluster with another name", &["another name"])
        })
    }

    /// A node of the cluster that has another key.
    fn other_key(&mut self) -> Result<Vec<Figure>> {
        other_key(self.watched.cluster.node(ABSENT)?)?;
        let figures = self.run_visit(&Visit {
            guests: &[ABSENT],
            is_counted: |increase| increase.unauthenticated > 0,
            ..Visit::of("another key", &["key mismatch"])
        });

        // Restore the right key for later visits.
        let holder = self.watched.cluster.node(1)?;
        let absent = self.watched.cluster.node(ABSENT)?;
        holder.give_key(absent)?;
        figures
    }

    /// A node of the cluster that does not encrypt.
    fn no_encryption(&mut self) -> Result<Vec<Figure>> {
        let mut conf = conf(&self.scale);
        conf.plain = true;
        self.configure_absent(&conf)?;
        self.run_visit(&Visit {
            guests: &[ABSENT],
            is_counted: |increase| increase.unauthenticated > 0,
            ..Visit::of("no encryption", &["without encryption"])
        })
    }

    /// Sends 10,000 invalid datagrams to each node, and to the multicast address.
    fn nonsense(&mut self) -> Result<Vec<Figure>> {
        self.run_visit(&Visit {
            is_counted: |increase| increase.malformed > 0 && increase.unauthenticated > 0,
            meanwhile: |watched| send_garbage(&watched.cluster),
            ..Visit::of("10,000 random datagrams", &["not of cman"])
        })
    }

    /// A second node with the id of node 2.
    pub fn same_id(&mut self) -> Result<Vec<Figure>> {
        let conf = conf(&self.scale).to_xml();
        let conf = conf.replace("\"n2\" nodeid=\"2\"", "\"n5\" nodeid=\"2\"");
        self.watched.cluster.node(GUEST)?.configure_text(&with_shared_multicast(&conf))?;
        self.refused("a second node with id 2", GUEST, &["10.77.0.", "nodeid in cluster.conf"])
    }

    /// A node that is only in its own configuration.
    pub fn not_configured(&mut self) -> Result<Vec<Figure>> {
        let mut conf = conf(&self.scale);
        conf.nodes = GUEST;
        self.watched.cluster.node(GUEST)?.configure_text(&with_shared_multicast(&conf.to_xml()))?;
        self.refused("a node that is not configured", GUEST, &["configur", "refus"])
    }

    /// Gives the absent node this configuration.
    pub fn configure_absent(&self, conf: &Conf) -> Result<()> {
        self.watched.cluster.node(ABSENT)?.configure_text(&with_shared_multicast(&conf.to_xml()))
    }

    /// Starts a guest that must be refused. Both the cluster and the guest must log all of `words`.
    fn refused(&mut self, what: &str, guest: usize, words: &[&str]) -> Result<Vec<Figure>> {
        let visit = Visit { guests: &[guest], is_refused_node: true, ..Visit::of(what, words) };
        let figures = self.run_visit(&visit)?;
        let log = self.watched.cluster.node(guest)?.log();
        expect_words(&log, words).with_context(|| format!("{what}: the guest"))?;
        Ok(figures)
    }

    /// Starts the guests, waits, and kills them. Fails unless the cluster has counted and logged
    /// what `visit` expects. Returns the numbers of changes and log lines, with their limits.
    fn run_visit(&mut self, visit: &Visit<'_>) -> Result<Vec<Figure>> {
        let what = visit.what;
        let all = self.watched.all.clone();
        // A similar warning may have been logged just before, and is not repeated at once.
        self.watched.watch.expect_quiet(&all, WARNING_INTERVAL)?;
        let rejected_before = self.rejected()?;
        let logs_before = self.logs()?;

        for &guest in visit.guests {
            std::fs::write(self.watched.cluster.node(guest)?.log_file(), "")?;
            self.watched.cluster.node_mut(guest)?.start()?;
        }
        let since = now_ns();
        (visit.meanwhile)(&self.watched)?;
        sleep(self.scale.fault);
        let changes = self.watched.watch.most_changes(&all, since)?;
        for &guest in visit.guests {
            let node = self.watched.cluster.node_mut(guest)?;
            if node.is_running() {
                node.kill()?;
            }
        }

        for (now, before) in self.rejected()?.iter().zip(&rejected_before) {
            let increase = increase(before, now);
            ensure!((visit.is_counted)(&increase), "{what}: refused datagrams: {increase:?}");
        }
        let new_logs = self.wait_for_words(&logs_before, visit)?;

        // Each kind of warning may appear once at the start, and once more in each interval.
        let length = Duration::from_nanos(now_ns().saturating_sub(since));
        let kinds = if visit.is_refused_node { WARNING_KINDS_FOR_REFUSED_NODE } else { 1 };
        let allowed = kinds * (1 + usize::try_from(length.as_secs() / WARNING_INTERVAL.as_secs())?);
        let longest_log =
            new_logs.iter().max_by_key(|log| lines_about_others(log)).map_or("", String::as_str);
        let lines = lines_about_others(longest_log);
        if lines > allowed {
            eprintln!("{what}: the node that logged most:\n{longest_log}");
        }

        Ok(vec![
            Figure::strict("views", changes.views as f64, "views", 0.0).of(what),
            Figure::strict("quorum changes", changes.quorum as f64, "changes", 0.0).of(what),
            Figure::strict("log lines of a node", lines as f64, "lines", allowed as f64).of(what),
        ])
    }

    /// Returns what each node has logged since its log was `before`, once these texts contain the
    /// expected words. That can take a while, because the daemons limit the rate of warnings.
    fn wait_for_words(&self, before: &[String], visit: &Visit<'_>) -> Result<Vec<String>> {
        let deadline = Instant::now() + WARNING_INTERVAL + Duration::from_secs(3);
        loop {
            let logs = self.logs()?;
            let new_logs = logs.iter().zip(before).map(|(now, before)| now.get(before.len()..));
            let new_logs: Vec<_> = new_logs.map(|log| log.unwrap_or_default().to_owned()).collect();
            match expect_words(&new_logs.concat(), visit.words) {
                Ok(()) => return Ok(new_logs),
                Err(_) if Instant::now() < deadline => sleep(Duration::from_millis(100)),
                Err(error) => return Err(error.context(format!("{}: the cluster", visit.what))),
            }
        }
    }

    fn rejected(&self) -> Result<Vec<Rejected>> {
        let statuses = self.watched.cluster.statuses(&self.watched.all);
        statuses.into_iter().map(|status| Ok(status?.rejected_datagrams)).collect()
    }

    fn logs(&self) -> Result<Vec<String>> {
        let nodes = self.watched.all.iter().map(|&number| self.watched.cluster.node(number));
        nodes.map(|node| Ok(node?.log())).collect()
    }
}

/// Counts the lines of a log, except for the warnings about a busy machine.
fn lines_about_others(log: &str) -> usize {
    log.lines().filter(|line| !line.contains("this node was stopped for")).count()
}

/// The configuration of the cluster.
fn conf(scale: &Scale) -> Conf {
    let mut conf = scale.conf(CONFIGURED);
    conf.version = VERSION;
    conf
}

/// Gives a node a key that no other node has.
fn other_key(node: &Node) -> Result<()> {
    // Keys are never overwritten.
    std::fs::remove_file(node.keyfile())?;
    node.make_key()
}

fn increase(before: &Rejected, now: &Rejected) -> Rejected {
    Rejected {
        unauthenticated: now.unauthenticated.saturating_sub(before.unauthenticated),
        replayed: now.replayed.saturating_sub(before.replayed),
        malformed: now.malformed.saturating_sub(before.malformed),
        foreign_cluster: now.foreign_cluster.saturating_sub(before.foreign_cluster),
    }
}

/// The same configuration with [`MULTICAST`] as its multicast address.
fn with_shared_multicast(xml: &str) -> String {
    let is_cman_element =
        |line: &str| line.trim_start().starts_with("<cman ") || line.trim() == "<cman/>";
    let lines = xml.lines().map(|line| {
        if is_cman_element(line) {
            line.replace("/>", &format!("><multicast addr=\"{MULTICAST}\"/></cman>\n"))
        } else {
            format!("{line}\n")
        }
    });
    lines.collect()
}

/// Sends invalid datagrams from [`GUEST`] to nodes 1 to 3, and to the multicast address.
fn send_garbage(cluster: &Cluster) -> Result<()> {
    let mut targets: Vec<_> = (1..=3).map(Lab::address).collect();
    targets.push(MULTICAST.to_owned());
    let report = garbage_sender(cluster, GUEST, MULTICAST, DATAGRAMS, &targets)?;
    let sent = report["sent"].as_u64();
    ensure!(sent > Some(10_000), "garbage_sender sent only {report}");
    Ok(())
}

/// Runs the program `garbage_sender` in the namespace of `guest`, and returns its report.
pub(super) fn garbage_sender(
    cluster: &Cluster,
    guest: usize,
    multicast: &str,
    count: &str,
    targets: &[String],
) -> Result<serde_json::Value> {
    let this_program = std::env::current_exe().context("cannot tell where this program is")?;
    let beside =
        this_program.ancestors().skip(1).take(2).map(|directory| directory.join("garbage_sender"));
    let program = beside.into_iter().find(|path| path.is_file());
    let program =
        program.context("garbage_sender is not beside this program: build cman-e2e first")?;

    let mut command = cluster.lab().command(guest, program);
    command.args([&Lab::address(guest), multicast, PORT, count]).args(targets);
    let output = command.output().context("cannot run garbage_sender")?;
    let printed = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "garbage_sender failed: {printed}");

    let report: serde_json::Value = serde_json::from_slice(&output.stdout)?;
    ensure!(
        report["captured"].as_u64() > Some(0),
        "garbage_sender received nothing from the cluster"
    );
    Ok(report)
}

/// Tests guests whose datagrams the cluster cannot authenticate.
pub fn foreigners(scale: &Scale) -> Result<Vec<Figure>> {
    let mut neighbourhood = Neighbourhood::new(scale)?;
    let mut figures = neighbourhood.other_name()?;
    figures.extend(neighbourhood.other_key()?);
    figures.extend(neighbourhood.no_encryption()?);
    Ok(figures)
}

/// Tests random datagrams. They are sent as fast as possible, which slows down other tests on the
/// same machine.
pub fn nonsense(scale: &Scale) -> Result<Vec<Figure>> {
    Neighbourhood::new(scale)?.nonsense()
}

/// Tests guests that have the cluster's key, but may not join.
pub fn refusals(scale: &Scale) -> Result<Vec<Figure>> {
    let mut neighbourhood = Neighbourhood::new(scale)?;
    let mut figures = neighbourhood.same_id()?;
    figures.extend(neighbourhood.not_configured()?);
    Ok(figures)
}
