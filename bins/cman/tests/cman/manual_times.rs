//! Compares the times in the documents with those that `cman config explain` prints.
//!
//! The times of a failover follow from several timeouts, so a change of one default alters many
//! figures. `failover-times.md` has them all, and other pages link to it. A guide names a time only
//! where its reader has to wait, and then in whole seconds.
//!
//! Each test describes a cluster, asks `cman` for its times, and expects them in the sentences of a
//! page. If you reword such a sentence, change it here too.

use crate::support::Machine;
use crate::support::file;
use std::os::unix::fs::symlink;
use std::{
    fs,
    path::{Path, PathBuf},
};

const TIMES_PAGE: &str = "docs/manual/failover-times.md";

/// The tolerance that `cman init` writes, in seconds. That command starts a daemon, so the tests
/// write the configuration themselves.
const DEFAULT_TOLERANCE: u32 = 5;

const WITNESS: &str = "<witness url='file:///mnt/witness' id='a1'/>";
const TWO_NODE: &str = "<cman two_node='1' expected_votes='1'/>";

/// The fence agents that wait for a node's watchdog, and that ask its BMC.
const WATCHDOG: &str = "fence_cman";
const BMC: &str = "fence_ipmilan";

/// A cluster that exists only as a configuration file. All its times are in seconds.
struct Cluster(Machine);

impl Cluster {
    /// A cluster whose nodes are fenced by `agent`. `settings` are further elements of its file.
    fn new(nodes: u32, agent: &str, settings: &str, tolerance: u32) -> Self {
        let fence = "<fence><method><device name='only'/></method></fence>";
        let node = |id| format!("<clusternode name='n{id}' nodeid='{id}'>{fence}</clusternode>");
        let nodes: String = (1..=nodes).map(node).collect();
        let needs_guard = agent == WATCHDOG && !settings.contains("<guard");
        let guard = if needs_guard { "<guard/>" } else { "" };
        let machine = Machine::new();
        // The watchdog counts only on a physical machine.
        symlink("/bin/false", file(&machine, "systemd-detect-virt")).unwrap();
        machine.write(
            "cluster.conf",
            &format!(
                "<cluster name='alpha' config_version='1'>\
                 <clusternodes>{nodes}</clusternodes><fence_daemon automatic='1'/>{guard}{settings}\
                 <fencedevices><fencedevice name='only' agent='{agent}'/></fencedevices></cluster>"
            ),
        );

        // This command also chooses the timeout of the watchdog.
        let cluster = Self(machine);
        cluster.run(&format!("config tolerate {tolerance}s"));
        cluster
    }

    fn of_three(tolerance: u32) -> Self {
        Self::new(3, WATCHDOG, "", tolerance)
    }

    fn pair_with_witness() -> Self {
        Self::new(2, WATCHDOG, WITNESS, DEFAULT_TOLERANCE)
    }

    #[track_caller]
    fn run(&self, line: &str) -> String {
        let ran = self.0.cman(line);
        assert_eq!(ran.code, Some(0), "{line}: {}", ran.err);
        ran.out
    }

    /// The number that follows these words in the output of `cman config explain`.
    #[track_caller]
    fn explained(&self, words: &str) -> f64 {
        let text = single_spaced(&self.run("config explain cluster.conf"));
        let (_, rest) = text.split_once(words).unwrap_or_else(|| panic!("no {words:?} in {text}"));
        rest.split_whitespace().next().unwrap().parse().unwrap()
    }

    /// From a failure until the others notice it.
    fn detection(&self) -> f64 {
        self.explained("a dead node is removed after")
    }

    /// From a failure until a node that is only cut off loses its quorum.
    fn lease(&self) -> f64 {
        self.explained("stops earlier, at")
    }

    /// From a failure until the node counts as fenced, without the time of a fence agent.
    fn fencing(&self) -> f64 {
        let explained = self.0.cman("config explain cluster.conf --json").json();
        explained["fencing"]["takeover_ms"].as_f64().unwrap() / 1000.0
    }

    /// How long the others wait for the watchdog, in a cluster that needs no witness.
    fn watchdog_wait(&self) -> f64 {
        self.fencing() - self.detection()
    }

    fn watchdog_timeout(&self) -> f64 {
        self.explained("for programs to stop,")
    }
}

/// How much longer than the detection a service waits, so that it can stop on the lost node.
fn stop_wait(service_options: &str) -> f64 {
    // With a short tolerance the failover takes less than 10 s, and is printed with tenths.
    let cluster = Cluster::of_three(1);
    cluster.run(&format!("service add web {service_options}"));
    cluster.explained("web starts on another node in about") - cluster.detection()
}

fn address_stop_wait() -> f64 {
    stop_wait("--address 10.77.0.50")
}

fn unit_stop_wait() -> f64 {
    stop_wait("--unit nginx --fencing off")
}

/// From the failure of one of two nodes until the survivor has the vote of the witness.
fn detection_with_witness() -> f64 {
    Cluster::pair_with_witness().explained("the others notice the failure after")
}

fn single_spaced(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

fn in_repository(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(path)
}

/// Expects each of these passages on a page, wherever its lines are broken.
#[track_caller]
fn assert_says(page: &str, passages: &[String]) {
    let text = single_spaced(&fs::read_to_string(in_repository(page)).unwrap());
    let missing: Vec<_> = passages.iter().filter(|passage| !text.contains(*passage)).collect();
    assert!(missing.is_empty(), "{page} should say {missing:#?}");
}

#[track_caller]
fn assert_manual_says(name: &str, passage: String) {
    assert_says(&format!("docs/manual/{name}.md"), &[passage]);
}

#[test]
fn the_timeline_of_a_failover_is_right() {
    let cluster = Cluster::of_three(DEFAULT_TOLERANCE);
    let lease = cluster.lease();
    let detection = cluster.detection();
    let fencing = cluster.fencing();
    let wait = cluster.watchdog_wait();
    let stop_time = cluster.explained("and it is removed,");
    let timeout = cluster.watchdog_timeout();

    assert_says(
        TIMES_PAGE,
        &[
            format!("| by {lease:.1} s | Its [lease]"),
            format!("| {detection:.1} s | | They remove n1"),
            format!("| {:.1} s | The {stop_time} s that programs have", lease + stop_time),
            format!(
                "| {:.1} s | The watchdog's timeout of {timeout} s",
                lease + stop_time + timeout
            ),
            format!("| {fencing:.1} s | | They have waited for {wait:.1} s"),
            format!("This takes {detection:.1} s."),
            format!("with a witness it takes {:.1} s", detection_with_witness()),
            format!("*The wait for the watchdog* is {wait:.1} s"),
            format!("gives up within the {wait:.1} s"),
            format!("only by its watchdog | after {wait:.1} s"),
        ],
    );
}

#[test]
fn the_times_of_each_kind_of_service_are_right() {
    let three = Cluster::of_three(DEFAULT_TOLERANCE);
    let detection = three.detection();
    let with_witness = detection_with_witness();
    let address = address_stop_wait();
    let unit = unit_stop_wait();
    let row = |service: &str, wait: f64| {
        format!("{service} | {:.1} s | {:.1} s |", detection + wait, with_witness + wait)
    };

    assert_says(
        TIMES_PAGE,
        &[
            format!("time to stop* is {unit:.1} s, or {address:.1} s"),
            row("an address alone", address),
            row("`--fencing off`", unit),
            row(&format!("an agent that takes up to {unit:.1} s"), unit),
            row("an agent that takes 5 s", 5.0),
            format!(
                "by the watchdog | {:.1} s | {:.1} s |",
                three.fencing(),
                Cluster::pair_with_witness().fencing()
            ),
            format!("after {unit:.1} s, or after up to {:.1} s", three.watchdog_wait()),
        ],
    );
}

#[test]
fn the_times_of_other_tolerances_are_right() {
    // The page leaves the tenths out where the tolerance is long.
    let shown = |time: f64| if time < 20.0 { format!("{time:.1}") } else { format!("{time:.0}") };
    let mut passages = Vec::new();
    for tolerance in [1, 5, 30] {
        let detection = shown(Cluster::of_three(tolerance).detection());
        passages.push(format!("`cman config tolerate {tolerance}s` | {detection} s |"));
    }
    for (tolerance, remark) in
        [(1, ""), (5, ""), (10, ""), (30, ", which covers a pause of 29.5 s")]
    {
        let cluster = Cluster::of_three(tolerance);
        let timeout = cluster.watchdog_timeout();
        let fencing = shown(cluster.fencing());
        passages.push(format!("| {tolerance} s | {timeout} s{remark} | {fencing} s |"));
    }
    for (tolerance, guard) in [(5, "<guard/>"), (1, "<guard stop_time='1' timeout='2'/>")] {
        let cluster = Cluster::new(3, WATCHDOG, guard, tolerance);
        let without_reset = cluster.explained("no program is stopped, and up to");
        passages
            .push(format!("| {:.1} s | {tolerance} s | {without_reset} s |", cluster.fencing()));
    }

    assert_says(TIMES_PAGE, &passages);
}

#[test]
fn the_times_of_the_tie_breakers_are_right() {
    let three = Cluster::of_three(DEFAULT_TOLERANCE);
    let detection = three.detection();
    let witness = detection_with_witness() - detection;
    let two_node = Cluster::new(2, BMC, TWO_NODE, DEFAULT_TOLERANCE);
    let head_start = two_node.explained("if its agent needs less than");
    // `explain` does not print the wait for `corosync-qdevice`, so it is computed as in R-172, with
    // the default `quorum_dev_poll` of that device.
    let device_poll = 3.0;
    let device = 2.5 * device_poll + three.lease();

    assert_says(
        TIMES_PAGE,
        &[
            format!("the decision of the witness: {witness:.0} s"),
            format!("Its failover takes {:.1} s, plus the agent's time", two_node.detection()),
            format!("the first phase takes about {:.0} s", detection + device),
            format!("counts only after {device:.1} s"),
        ],
    );
    assert_manual_says("cman-witness.8", format!("two requests | {witness:.0} s |"));
    assert_manual_says("fencing", format!("the other one {head_start} seconds later"));
}

#[test]
fn the_guides_name_the_right_waits() {
    let three = Cluster::of_three(DEFAULT_TOLERANCE);
    let detection = three.detection();
    let of_three = three.fencing();
    let of_pair = Cluster::pair_with_witness().fencing();
    let address = detection + address_stop_wait();
    let fast_address = Cluster::of_three(1).detection() + address_stop_wait();

    assert_says(
        "README.md",
        &[
            format!("About {address:.0} seconds later n2 has the address"),
            format!("`cman config tolerate 1s`, the failover takes {fast_address:.0} seconds"),
        ],
    );
    for (page, passage) in [
        ("tutorial", format!("gives n3 up after about {detection:.0} seconds")),
        ("tutorial", format!("no heartbeat for {:.0} ms", detection * 1000.0)),
        ("tutorial", format!("must have fired. That takes about {of_three:.0} seconds")),
        ("tutorial", format!("web was down for {of_three:.0} s")),
        ("pacemaker", format!("After about {of_three:.0} seconds, another machine")),
        ("haproxy", format!("About {fast_address:.0} seconds later, n1 has the addresses")),
        ("postgresql", format!("takes over all three after about {of_pair:.0} seconds")),
        ("two-nodes", format!("The failover takes about {of_pair:.0} seconds")),
        ("drbd", format!("waits about {of_pair:.0} seconds")),
        ("drbd", format!("or {of_three:.0} seconds with a third machine")),
    ] {
        assert_manual_says(page, passage);
    }
}

#[test]
fn the_pages_on_locks_name_the_right_wait() {
    let wait = unit_stop_wait();

    assert_manual_says("cman.8", format!("still waits for up to {wait:.1} seconds"));
    assert_manual_says("cman_lock_acquire.3", format!("can block for up to {wait:.1} s"));
    assert_manual_says("rust-client", format!("during the first {wait:.1} seconds"));
}

#[test]
fn the_example_of_the_proof_is_right() {
    let three = Cluster::of_three(DEFAULT_TOLERANCE);
    let of_pair = Cluster::pair_with_witness().fencing();

    assert_says(
        "docs/safety.md",
        &[
            format!("which gives L = {:.1} s", three.lease()),
            format!("G is {:.1} s", three.watchdog_wait()),
            format!("| {:.1} s | {:.1} s |", three.detection(), detection_with_witness()),
            format!("| **{:.1} s** | **{of_pair:.1} s** |", three.fencing()),
        ],
    );
}

#[test]
fn the_times_of_a_cluster_that_comes_from_corosync_are_right() {
    let node = |id| format!("node {{\nname: n{id}\nnodeid: {id}\nring0_addr: 10.77.0.{id}\n}}\n");
    let cluster = Cluster(Machine::new());
    cluster.0.write(
        "corosync.conf",
        &format!(
            "totem {{\nversion: 2\ncluster_name: alpha\n}}\nnodelist {{\n{}}}\n",
            [1, 2, 3].map(node).concat()
        ),
    );

    cluster.run("config import corosync.conf --output cluster.conf");

    let tolerance = cluster.explained("Interruptions of up to");
    assert_manual_says(
        "from-corosync",
        format!(
            "{tolerance:.0} s for three nodes with the defaults. A dead machine is then detected \
             after {:.1} s",
            cluster.detection()
        ),
    );
}

/// A copy of a figure would go stale unnoticed, because no test above knows its sentence.
#[test]
fn no_other_page_of_the_manual_repeats_the_exact_times() {
    let three = Cluster::of_three(DEFAULT_TOLERANCE);
    let times = [
        three.detection(),
        three.watchdog_wait(),
        three.fencing(),
        detection_with_witness(),
        Cluster::pair_with_witness().fencing(),
    ];

    let mut copies = Vec::new();
    for entry in fs::read_dir(in_repository("docs/manual")).unwrap() {
        let page = entry.unwrap().path();
        if page.ends_with(TIMES_PAGE) {
            continue;
        }
        let text = single_spaced(&fs::read_to_string(&page).unwrap());
        for figure in times.map(|time| format!(" {time:.1} s")) {
            if text.contains(&figure) {
                copies.push(format!("{}:{figure}", page.display()));
            }
        }
    }

    assert!(copies.is_empty(), "link to {TIMES_PAGE} instead of repeating {copies:#?}");
}
