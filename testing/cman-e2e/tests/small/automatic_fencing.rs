//! Tests automatic fencing: when a node is lost, one survivor must switch it off, exactly once.
//!
//! Each node runs a *watcher*, `fence_node --automatic`, next to its daemon. The fence agent is a
//! shell script that imitates a power switch by killing the daemon and the watcher of a node.

use anyhow::{Context, Result, ensure};
use cman_e2e::{
    binaries,
    cluster::{Cluster, Forbidden, now_ns},
    conf::Conf,
    lease,
    timeout::TIMEOUT,
};
use cman_types::Prng;
use std::{
    fs,
    os::unix::fs::PermissionsExt,
    path::PathBuf,
    process::{Child, Command, Stdio},
    thread::sleep,
    time::Duration,
};
use tempfile::TempDir;

/// The attributes of `<cman>` that let one of two nodes have quorum alone.
pub(crate) const PAIR: &str = "two_node=\"1\" expected_votes=\"1\"";

/// No attributes of `<cman>`, so quorum needs a majority.
const MAJORITY: &str = "";

/// How many seconds the switch takes. The slow one leaves a test the time to interfere.
const FAST_SWITCH_S: f32 = 0.1;
const SLOW_SWITCH_S: f32 = 3.0;

/// A cluster, and the processes that fence its lost nodes.
pub(crate) struct Fenced {
    pub(crate) cluster: Cluster,
    /// The watcher processes, each with the number of its node.
    pub(crate) watches: Vec<(usize, Child)>,
    pub(crate) switch: PowerSwitch,
}

/// A mock fence agent. Tests control and observe it through files in its directory, where `NODE`
/// is a name such as `n1`:
///
/// | file | meaning |
/// |---|---|
/// | `NODE` | the ids of the processes to kill |
/// | `silent` | if it exists, the device is unreachable |
/// | `broken-NODE` | if it exists, switching the node off fails |
/// | `off-NODE` | if it exists, `status` reports that the node is off |
/// | `forgotten-NODE` | like `off-NODE`, but the action `on` removes it |
/// | `agent-NODE` | the process id of the last agent that tried to switch the node off |
/// | `begun`, `done` | a line with the node for each switch-off that has begun, or succeeded |
/// | `was-on` | a line with the node for each `status` that found it on |
/// | `unfenced` | a line with the node for each action `on` |
pub(crate) struct PowerSwitch(TempDir);

impl PowerSwitch {
    /// Creates an agent that takes `seconds` to switch a node off.
    fn new(seconds: f32) -> Result<Self> {
        let directory = tempfile::tempdir()?;
        let at = directory.path().display();
        // `-o metadata` asks for the description of the agent. All other calls pass the action and
        // the node on standard input. For `status`, the exit status 2 means "off".
        let script = format!(
            "#!/bin/sh\n\
             if test \"$1\" = -o; then\n\
             echo '<resource-agent><actions><action name=\"status\"/></actions></resource-agent>'\n\
             exit\n\
             fi\n\
             eval $(sed -n 's/^nodename=/node=/p; /^action=/p')\n\
             if test -e {at}/silent; then echo no route to the device; exit 1; fi\n\
             if test \"$action\" = on; then rm -f {at}/forgotten-$node; fi\n\
             if test \"$action\" = status -a -e {at}/forgotten-$node; then exit 2; fi\n\
             if test \"$action\" = status -a -e {at}/off-$node; then exit 2; fi\n\
             case $action in status) echo $node >> {at}/was-on; exit ;;\n\
             on) echo $node >> {at}/unfenced; exit ;; esac\n\
             echo $$ > {at}/agent-$node\n\
             echo $node >> {at}/begun\n\
             sleep {seconds}\n\
             test ! -e {at}/broken-$node || exit 1\n\
             kill -9 $(cat {at}/$node) 2> {at}/errors\n\
             echo $node >> {at}/done\n"
        );

        fs::write(directory.path().join("switch"), script)?;
        let mode = fs::Permissions::from_mode(0o755);
        fs::set_permissions(directory.path().join("switch"), mode)?;
        Ok(Self(directory))
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// Returns the lines of one of the agent's files, or none if it does not exist.
    pub(crate) fn lines(&self, name: &str) -> Vec<String> {
        let text = fs::read_to_string(self.path(name)).unwrap_or_default();
        text.lines().map(str::to_owned).collect()
    }
}

impl Fenced {
    /// Like [`Self::start_changed`], for a cluster in which a silent node counts as dead after 500
    /// ms.
    fn start(nodes: usize, cman: &str, seconds: f32) -> Result<Self> {
        Self::start_changed(Conf::new(nodes).token(500), cman, seconds, |text| text)
    }

    /// Starts a cluster and its watchers. `cman` has the attributes of `<cman>`, `seconds` is the
    /// time that the switch takes, and `change` edits the text of the configuration.
    pub(crate) fn start_changed(
        mut conf: Conf,
        cman: &str,
        seconds: f32,
        change: impl Fn(String) -> String,
    ) -> Result<Self> {
        let nodes = conf.nodes;
        let switch = PowerSwitch::new(seconds)?;
        cman.clone_into(&mut conf.cman);
        conf.more = format!(
            "<fence_daemon automatic=\"1\" clean_start=\"1\"/>\
             <fencedevices><fencedevice name=\"d\" agent=\"{}\"/></fencedevices>",
            switch.path("switch").display()
        );
        let fence = "<fence><method><device name=\"d\" action=\"off\"/></method></fence>";
        let text =
            conf.to_xml().replace(" votes=\"1\"/>", &format!(" votes=\"1\">{fence}</clusternode>"));
        let text = change(text);

        let mut cluster = binaries::cluster(&conf)?;
        for node in cluster.nodes() {
            node.configure_text(&text)?;
        }
        cluster.start_all()?;
        let all: Vec<usize> = (1..=nodes).collect();
        cluster.wait_formed(&all, TIMEOUT)?;

        let mut fenced = Self { cluster, watches: Vec::new(), switch };
        for number in all {
            fenced.start_watcher(number)?;
        }
        Ok(fenced)
    }

    /// Starts the watcher of a node, and tells the switch which processes the node has.
    fn start_watcher(&mut self, number: usize) -> Result<()> {
        let node = self.cluster.node(number)?;
        let child = Command::new(node.program("fence_node"))
            .arg("--automatic")
            .env("CMAN_RUN_DIR", node.run_dir())
            .env("CMAN_CONFIG", node.config())
            .stdin(Stdio::null())
            .stderr(fs::File::create(self.switch.path(&format!("log{number}")))?)
            .spawn()?;
        let daemon = node.pid().context("no daemon")?;
        fs::write(self.switch.path(&format!("n{number}")), format!("{daemon} {}", child.id()))?;
        self.watches.push((number, child));

        let log = self.switch.path(&format!("log{number}"));
        self.cluster.wait_until("the watch runs", TIMEOUT, |_| {
            Ok(fs::read_to_string(&log)?.contains("Lost nodes are fenced"))
        })?;
        Ok(())
    }

    /// Kills the watcher and the daemon of a node, as a power failure would.
    pub(crate) fn power_off(&mut self, number: usize) -> Result<()> {
        for (_, watch) in self.watches.iter_mut().filter(|(node, _)| *node == number) {
            watch.kill()?;
            watch.wait()?;
        }
        self.cluster.node_mut(number)?.kill()
    }

    /// Runs `fence_node` on a node, as an administrator would.
    pub(crate) fn fence_node(&self, number: usize, arguments: &[&str]) -> Result<()> {
        let node = self.cluster.node(number)?;
        let output = Command::new(node.program("fence_node"))
            .args(arguments)
            .env("CMAN_RUN_DIR", node.run_dir())
            .env("CMAN_CONFIG", node.config())
            .output()?;
        ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        Ok(())
    }

    /// Returns the logs of the daemons and the watchers.
    pub(crate) fn logs(&self) -> String {
        let watch = |number| {
            let log = fs::read_to_string(self.switch.path(&format!("log{number}")));
            format!("--- watch of node {number}\n{}", log.unwrap_or_default())
        };
        self.cluster.log_tails()
            + &self.cluster.nodes().map(|node| watch(node.number())).collect::<String>()
    }

    /// Waits until exactly these nodes have been fenced, in this order, and checks that no other
    /// follows within a second.
    pub(crate) fn wait_fenced(&self, expected: &[&str]) -> Result<()> {
        let what = format!("{expected:?} are fenced");
        self.cluster.wait_until(&what, TIMEOUT, |_| Ok(self.switch.lines("done") == expected))?;
        sleep(Duration::from_secs(1));
        ensure!(self.switch.lines("done") == expected, "{:?}", self.switch.lines("done"));
        Ok(())
    }
}

impl Drop for Fenced {
    fn drop(&mut self) {
        for (_, watch) in &mut self.watches {
            let _ended = (watch.kill(), watch.wait());
        }
    }
}

/// Only one survivor fences a lost node. If it dies meanwhile, another one takes over (FR-07).
#[test]
fn each_lost_node_is_fenced_once() -> Result<()> {
    let mut fenced = Fenced::start(5, MAJORITY, SLOW_SWITCH_S)?;
    fenced.power_off(5)?;
    let begun = |fenced: &Fenced| Ok(fenced.switch.lines("begun").len() == 1);
    fenced.cluster.wait_until("a fencing begins", TIMEOUT, |_| begun(&fenced))?;

    // Kill the node that is fencing n5. The status names it: "n2 is fencing n5".
    let alarm = "is fencing n5";
    let status = fenced.cluster.node(1)?.tool_prints(&["status", "--json"])?;
    let (before, _) = status.split_once(alarm).context(status.clone())?;
    let fencer: usize = before.trim().rsplit('n').next().unwrap_or_default().parse()?;
    fenced.power_off(fencer)?;

    let dead = format!("n{fencer}");
    fenced.cluster.wait_until("both are fenced", TIMEOUT, |_| {
        let mut done = fenced.switch.lines("done");
        done.sort();
        let mut both = [dead.clone(), "n5".to_owned()];
        both.sort();
        Ok(done == both)
    })?;
    let survivor = if fencer == 1 { 2 } else { 1 };
    fenced.cluster.wait_until("nothing is open", TIMEOUT, |cluster| {
        let status = cluster.node(survivor)?.tool_prints(&["status", "--json"])?;
        Ok(!status.contains("is fencing"))
    })?;
    Ok(())
}

/// While a lost node still has time to rejoin, the operator is shown a countdown, and is not
/// advised to confirm that the node is off.
#[test]
fn a_fencing_that_takes_its_course_has_a_countdown_and_no_dangerous_advice() -> Result<()> {
    let delayed =
        |text: String| text.replace("clean_start=", "post_fail_delay=\"600\" clean_start=");
    let mut fenced =
        Fenced::start_changed(Conf::new(3).token(500), MAJORITY, FAST_SWITCH_S, delayed)?;
    fenced.power_off(3)?;

    let has_countdown = |cluster: &Cluster| {
        let status = cluster.node(1)?.tool_prints(&["overview", "--json"])?;
        let json: serde_json::Value = serde_json::from_str(&status)?;
        let mut problems = json["problems"].as_array().into_iter().flatten();
        let open =
            problems.find(|problem| problem["code"] == "fencing-open").context("no alarm")?;
        ensure!(!status.contains("confirm-off") && status.contains("left to rejoin"), "{status}");
        // Most of the delay of 600 s is still left.
        Ok(open["ends_by_itself"] == true && open["ends_in_ms"].as_u64() > Some(500_000))
    };
    fenced.cluster.wait_until("the countdown is shown", TIMEOUT, has_countdown)?;
    Ok(())
}

#[test]
fn nodes_that_die_together_are_fenced_once_each() -> Result<()> {
    let mut fenced = Fenced::start(5, MAJORITY, FAST_SWITCH_S)?;
    fenced.power_off(4)?;
    fenced.power_off(5)?;
    fenced
        .cluster
        .wait_until("two are fenced", TIMEOUT, |_| Ok(fenced.switch.lines("done").len() > 1))?;
    let n4_was_first = fenced.switch.lines("done")[0] == "n4";
    fenced.wait_fenced(if n4_was_first { &["n4", "n5"] } else { &["n5", "n4"] })
}

/// The others learn at once that a daemon has crashed. They must still give it time to
/// restart before they fence its node.
#[test]
fn a_daemon_that_restarts_at_once_is_not_fenced() -> Result<()> {
    let mut fenced =
        Fenced::start_changed(Conf::new(3).token(5000), MAJORITY, FAST_SWITCH_S, |text| text)?;
    fenced.cluster.node_mut(3)?.kill_daemon()?;
    fenced.cluster.wait_until("its end is known", TIMEOUT, |cluster| {
        Ok(cluster.node(1)?.status()?.view.is_some_and(|view| view.members == [1, 2]))
    })?;
    fenced.cluster.node_mut(3)?.start()?;
    fenced.cluster.wait_formed(&[1, 2, 3], TIMEOUT)?;
    let nobody = [];
    fenced.wait_fenced(&nobody)
}

/// A failed fencing is shown, and is retried until the switch works or an administrator confirms
/// that the node is off.
#[test]
fn a_broken_switch_is_tried_again_and_can_be_replaced_by_an_administrator() -> Result<()> {
    let mut fenced = Fenced::start(3, MAJORITY, FAST_SWITCH_S)?;
    fs::write(fenced.switch.path("broken-n3"), "")?;
    fenced.power_off(3)?;
    let shown = fenced.cluster.wait_until("the failure is shown", TIMEOUT, |cluster| {
        Ok(cluster.node(1)?.tool_prints(&["status", "--json"])?.contains("could not fence n3"))
    });
    shown.with_context(|| fenced.logs())?;

    // The failure stays visible while other attempts run, and is recorded once.
    // Attempts are 15 s apart.
    fenced.cluster.wait_until("a fourth attempt", TIMEOUT * 3, |cluster| {
        let metrics = cluster.node(1)?.tool_prints(&["metrics"])?;
        ensure!(
            metrics.contains("cman_fencing_failed{node=\"n3\"} 1"),
            Forbidden("the failure is no longer shown")
        );
        Ok(fenced.switch.lines("begun").len() > 3)
    })?;
    let history = fenced.cluster.node(1)?.tool_prints(&["history"])?;
    ensure!(history.matches("could not fence").count() == 1, "{history}");

    // An administrator confirms that n3 is off.
    fenced.fence_node(2, &["--ack", "n3"])?;
    fenced.cluster.wait_until("nothing is open", TIMEOUT, |cluster| {
        Ok(!cluster.node(1)?.tool_prints(&["status", "--json"])?.contains("could not fence"))
    })?;
    Ok(())
}

/// When two nodes lose contact, one is switched off, and only then does the other *act*, which
/// means that it has quorum. A node that starts alone waits.
#[test]
fn of_two_nodes_only_the_survivor_acts() -> Result<()> {
    let switch_seconds = 0.3;
    let mut fenced = Fenced::start(2, PAIR, switch_seconds)?;
    let is_quorate = |cluster: &Cluster, number| Ok(cluster.node(number)?.status()?.quorum.quorate);

    for round in 1..=2 {
        // Node 1 wins the race to fence, and has quorum alone only once node 2 is off.
        fenced.cluster.lab_mut().partition(&[&[1], &[2]])?;
        fenced.cluster.wait_until("the survivor acts", TIMEOUT, |cluster| {
            let status = cluster.node(1)?.status()?;
            let acts_alone =
                status.quorum.quorate && status.view.is_some_and(|view| view.members.len() == 1);
            let done = fenced.switch.lines("done").len();
            ensure!(!acts_alone || done == round, Forbidden("it acts before the other one is off"));
            Ok(acts_alone)
        })?;
        fenced.wait_fenced(&vec!["n2"; round])?;

        // Node 2 boots while it is still cut off, and must not get quorum.
        fenced.power_off(2)?;
        fenced.cluster.node_mut(2)?.start()?;
        fenced.start_watcher(2)?;
        sleep(Duration::from_secs(6));
        ensure!(!is_quorate(&fenced.cluster, 2)?, "a node that starts alone acts");
        ensure!(is_quorate(&fenced.cluster, 1)?, "the survivor stopped");

        fenced.cluster.lab_mut().heal()?;
        fenced.cluster.wait_formed(&[1, 2], TIMEOUT)?;
    }

    // A node that leaves cleanly is not fenced, and the other one keeps quorum throughout.
    let events = fenced.cluster.node(1)?.events()?;
    let before = now_ns();
    fenced.cluster.node(2)?.tool_prints(&["leave", "--wait"])?;
    sleep(Duration::from_secs(2));
    ensure!(is_quorate(&fenced.cluster, 1)?, "the other one stopped");
    let changes = events.of_kind_since("quorum", before)?;
    ensure!(changes.iter().all(|event| event.fields["quorate"] == true), "{changes:?}");
    fenced.wait_fenced(&["n2", "n2"])?;
    fenced.cluster.node_mut(2)?.start()?;
    fenced.cluster.wait_formed(&[1, 2], TIMEOUT)?;

    // After both have failed, node 2 starts alone. It waits until an administrator confirms that
    // node 1 is off.
    fenced.power_off(1)?;
    fenced.power_off(2)?;
    fenced.cluster.node_mut(2)?.start()?;
    fenced.start_watcher(2)?;
    fenced.cluster.wait_until("it waits", TIMEOUT, |cluster| {
        let status = cluster.node(2)?.status()?;
        Ok(status.view.is_some_and(|view| view.members == [2]))
    })?;
    ensure!(!is_quorate(&fenced.cluster, 2)?, "a node that starts alone acts");
    let advice = fenced.cluster.node(2)?.tool_prints(&["overview"])?;
    ensure!(advice.contains("run `cman node confirm-off n1`"), "{advice}");
    fenced.fence_node(2, &["--ack", "n1"])?;
    fenced.cluster.wait_until("it acts", TIMEOUT, |cluster| is_quorate(cluster, 2))?;
    Ok(())
}

/// The nodes lose contact at a random moment, and the switch works for one of them or for both. A
/// node may act until its *lease*, a permission that has to be renewed, ends. The two leases must
/// not overlap for longer than the token timeout, after which a silent node counts as dead. The
/// environment variable `ROUNDS` sets the number of repetitions.
#[test]
fn two_nodes_that_are_cut_apart_never_both_act() -> Result<()> {
    const TOKEN_TIMEOUT: Duration = Duration::from_millis(500);
    let rounds = std::env::var("ROUNDS").map_or(Ok(1), |rounds| rounds.parse())?;
    let mut prng =
        Prng::new(std::env::var("PROPTEST_RNG_SEED").map_or(Ok(0), |seed| seed.parse())?);
    let switch_seconds = 0.2;
    let mut fenced = Fenced::start(2, PAIR, switch_seconds)?;

    for round in 1..=rounds {
        let broken = fenced.switch.path(match prng.below(3) {
            0 => "broken-n1",
            1 => "broken-n2",
            // The switch ignores this file, so it works for both nodes.
            _ => "whole",
        });
        fs::write(&broken, "")?;
        sleep(Duration::from_millis(prng.below(1_000)));
        fenced.cluster.lab_mut().partition(&[&[1], &[2]])?;
        let cut_at = now_ns();

        let survivor = loop {
            let deadline_1 = lease::deadline(fenced.cluster.node(1)?)?;
            let deadline_2 = lease::deadline(fenced.cluster.node(2)?)?;
            let now = now_ns();
            let n1_acts = deadline_1 > now;
            let n2_acts = deadline_2 > now;
            let time = Duration::from_nanos(now - cut_at);
            // Within the token timeout, both may still hold leases from before the cut.
            if time >= TOKEN_TIMEOUT {
                ensure!(!(n1_acts && n2_acts), "round {round}: both act after {time:?}");
                if n1_acts || n2_acts {
                    break if n1_acts { 1 } else { 2 };
                }
            }
            ensure!(time < TIMEOUT, "round {round}: nobody acts\n{}", fenced.logs());
            sleep(Duration::from_millis(2));
        };

        // Repair everything for the next round.
        fs::remove_file(&broken)?;
        fenced.cluster.lab_mut().heal()?;
        let dead = if survivor == 1 { 2 } else { 1 };
        fenced.power_off(dead)?;
        fenced.cluster.node_mut(dead)?.start()?;
        fenced.start_watcher(dead)?;
        // A node that restarts often has to wait before it may rejoin, hence the long timeout
        //
        fenced.cluster.wait_formed(&[1, 2], TIMEOUT * 4)?;
    }
    Ok(())
}
