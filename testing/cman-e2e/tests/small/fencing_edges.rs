//! Tests automatic fencing when victims return, programs hang, and fence devices fail.
//!
//! `Fenced` is a cluster in which each node runs `fence_node --automatic`. Its fence agent,
//! `switch`, is a script that the tests control and observe through files. It logs nodes to
//! `begun`, `was-on` and `unfenced`. The file `silent` makes its device unreachable, and `off-n3`
//! makes it report n3 as off. `PowerSwitch` lists all files.
//!
//! A disk array fences a node by removing the node's *key*, and a node *unfences* itself by adding
//! its key again. The script imitates a missing key by reporting the node as off.

use crate::automatic_fencing::{Fenced, PAIR};
use anyhow::{Context, Result, ensure};
use cman_e2e::{
    attempt::{EXIT_ERROR, EXIT_TIMED_OUT, EXIT_WARNING, expect_words, printed, refused},
    conf::Conf,
    timeout::TIMEOUT,
};
use rustix::process::{Pid, Signal, kill_process};
use std::{fs, process::Command};

/// Durations of a switch-off, in seconds. The first is longer than any test.
const FOR_EVER: f32 = 600.0;
const QUICK: f32 = 0.1;

/// Starts three nodes whose switch takes `seconds`. `change` edits the text of the configuration.
fn three_nodes(seconds: f32, change: impl Fn(String) -> String) -> Result<Fenced> {
    let cman_attributes = "";
    Fenced::start_changed(Conf::new(3).token(1000), cman_attributes, seconds, change)
}

impl Fenced {
    /// Waits until the overview has these words on these nodes.
    fn wait_shown(&self, numbers: &[usize], words: &[&str]) -> Result<()> {
        for &number in numbers {
            let shows = |_: &_| {
                let text = printed(&self.cluster.node(number)?.tool(&["overview"])?);
                expect_words(&text, words).map(|()| true)
            };
            self.cluster.wait_until("shown", TIMEOUT * 3, shows).with_context(|| self.logs())?;
        }
        Ok(())
    }

    /// Waits until the agent has begun this many switch-offs.
    fn wait_begun(&self, count: usize) -> Result<()> {
        let begun = |_: &_| Ok(self.switch.lines("begun").len() >= count);
        self.cluster.wait_until("an agent runs", TIMEOUT, begun).with_context(|| self.logs())?;
        Ok(())
    }

    /// Cuts node 3 off, and waits until the others have excluded it.
    fn cut_off(&mut self) -> Result<()> {
        self.cluster.lab_mut().partition(&[&[1, 2], &[3]])?;
        self.cluster.wait_formed(&[1, 2], TIMEOUT)?;
        Ok(())
    }
}

/// Switching off a node that has rejoined would harm a working cluster, so the fencing is cancelled
/// (FR-10).
#[test]
fn an_agent_ends_when_its_victim_returns_and_no_other_method_begins() -> Result<()> {
    let second = "</method><method><device name=\"d\" action=\"off\"/></method>";
    let mut fenced = three_nodes(FOR_EVER, |text| text.replace("</method>", second))?;
    fenced.cut_off()?;
    fenced.wait_begun(1)?;

    // While the agent runs, programs wait for the fencing.
    let wait = ["wait", "--fenced", "--timeout", "1"];
    refused(
        fenced.cluster.node(1)?.tool_command().args(wait),
        EXIT_TIMED_OUT,
        &["until n3 is fenced"],
    )?;

    // The node that is cut off must not advise or allow fencing the others, even at a terminal.
    fenced.wait_shown(&[3], &["n3 is cut off, and cannot tell whether other nodes"])?;
    let alone = fenced.cluster.node(3)?;
    ensure!(!alone.tool_prints(&["overview"])?.contains("has to be fenced"));
    let typed = format!("{} n1", alone.program("fence_node").display());
    let mut terminal = Command::new("script");
    terminal.args(["-qec", &typed, "/dev/null"]).env("CMAN_RUN_DIR", alone.run_dir());
    refused(&mut terminal, EXIT_ERROR, &["no quorum", "--force"])?;

    // Node 3 returns. The agent, whose process id is in `agent-n3`, ends, and nobody is fenced.
    fenced.cluster.lab_mut().heal()?;
    let agent = format!("/proc/{}", fenced.switch.lines("agent-n3").concat());
    fenced.cluster.wait_until("the agent has ended", TIMEOUT, |_| Ok(!fs::exists(&agent)?))?;
    fenced.cluster.node(1)?.tool_prints(&["wait", "--fenced", "--timeout", "30"])?;
    fenced.wait_fenced(&[])?;
    ensure!(fenced.switch.lines("begun") == ["n3"], "{}", fenced.logs());
    Ok(())
}

/// A node that keeps running after it was fenced raises an alarm. When it is lost later, the
/// earlier fencing does not count (FR-03, INV-FENCED).
#[test]
fn a_member_that_survives_its_fencing_is_an_alarm_and_is_fenced_again() -> Result<()> {
    let mut fenced = three_nodes(QUICK, |text| text)?;
    // With an empty list of processes for n3, the switch kills none, like a switch of a storage
    // network.
    fs::write(fenced.switch.path("n3"), "")?;
    fenced.fence_node(1, &["n3"])?;
    fenced.wait_shown(&[1, 2, 3], &["n3 was fenced by switch, but still runs"])?;
    refused(
        fenced.cluster.node(1)?.tool_command().arg("check"),
        EXIT_WARNING,
        &["no more node may fail"],
    )?;
    fenced.cut_off()?;
    fenced.wait_fenced(&["n3", "n3"])
}

/// Only the member that has claimed a fencing may carry it out. If its program hangs, the claim
/// expires, and the others warn that this member cannot fence (FR-07, FR-12).
#[test]
fn another_member_continues_when_the_one_with_the_claim_hangs() -> Result<()> {
    let mut fenced = three_nodes(FOR_EVER, |text| text)?;
    fenced.power_off(3)?;
    fenced.wait_begun(1)?;
    fenced.wait_shown(&[1], &["is fencing n3"])?;

    // Freeze `fence_node --automatic` on the node that is fencing. The other node then begins too.
    let overview = fenced.cluster.node(1)?.tool_prints(&["overview"])?;
    let fencer = if overview.contains("n1 is fencing") { 1 } else { 2 };
    let (_, watcher) = &fenced.watches[fencer - 1];
    kill_process(Pid::from_child(watcher), Signal::STOP)?;

    fenced.wait_begun(2)?;
    fenced.wait_shown(&[1, 2], &[&format!("n{fencer} cannot fence other nodes")])
}

/// A broken fence device must be noticed before it is needed (FR-12).
#[test]
fn all_members_warn_of_a_missing_agent_and_of_a_silent_device() -> Result<()> {
    // The configuration names the agent `later`, which does not exist yet.
    let fenced = three_nodes(QUICK, |text| text.replace("/switch\"", "/later\""))?;
    fenced.wait_shown(&[1, 2, 3], &["n3 reports that it cannot fence n1", "is not installed"])?;

    // Install the agent, but make its device unreachable.
    fs::write(fenced.switch.path("silent"), "")?;
    fs::copy(fenced.switch.path("switch"), fenced.switch.path("later"))?;
    fenced.wait_shown(
        &[1, 2, 3],
        &["n3 reports that it cannot fence n1: d: no route to the device"],
    )?;
    refused(fenced.cluster.node(2)?.tool_command().arg("check"), EXIT_WARNING, &["warning"])?;
    fenced.wait_fenced(&[])
}

/// A broken second method is a warning. The first one works, so a node may still fail (FR-12).
#[test]
fn a_broken_spare_method_is_only_a_warning() -> Result<()> {
    let method = "<method name='spare'><device name='gone'/></method></fence>";
    let device = "<fencedevice name='gone' agent='/none/agent'/></fencedevices>";
    let fenced = three_nodes(QUICK, |text| {
        text.replace("</fence>", method).replace("</fencedevices>", device)
    })?;
    let reports =
        [1, 2, 3].map(|number| format!("n{number} reports that it can fence each member, but"));
    fenced.wait_shown(&[1], &reports.each_ref().map(String::as_str))?;
    refused(
        fenced.cluster.node(1)?.tool_command().arg("check"),
        EXIT_WARNING,
        &["one more node may fail"],
    )?;
    Ok(())
}

#[test]
fn each_node_is_unfenced_before_its_programs_start() -> Result<()> {
    let unfence = "</fence><unfence><device name=\"d\"/></unfence>";
    let fenced = three_nodes(QUICK, |text| text.replace("</fence>", unfence))?;
    for node in fenced.cluster.nodes() {
        node.tool_prints(&["wait", "--fenced", "--timeout", "30"])?;
        ensure!(fenced.switch.lines("unfenced").contains(&format!("n{}", node.number())));
    }
    Ok(())
}

/// An `<unfence>` element takes effect without a restart (FR-15).
#[test]
fn running_nodes_unfence_themselves_at_a_device_that_is_added() -> Result<()> {
    let fenced = three_nodes(QUICK, |text| text)?;
    let node = fenced.cluster.node(1)?;
    let text = fs::read_to_string(node.config())?
        .replace("config_version=\"1", "config_version=\"2")
        .replace("</fence>", "</fence><unfence><device name=\"d\"/></unfence>");
    node.configure_text(&text)?;
    node.tool_prints(&["version", "-r"])?;
    let are_unfenced = |_: &_| Ok(fenced.switch.lines("unfenced").len() >= 3);
    fenced.cluster.wait_until("all are unfenced", TIMEOUT, are_unfenced)?;
    Ok(())
}

/// A node keeps checking its own key, so it notices a lock-out that nobody has reported. Its
/// programs then wait until the key is back (FR-15).
#[test]
fn a_node_notices_that_it_has_lost_its_storage_without_a_report() -> Result<()> {
    let unfence = "</fence><unfence><device name=\"d\"/></unfence>";
    let fenced = three_nodes(QUICK, |text| text.replace("</fence>", unfence))?;
    let node = fenced.cluster.node(3)?;
    let wait = ["wait", "--fenced", "--timeout"];
    node.tool_prints(&[&wait[..], &["30"]].concat())?;

    fs::write(fenced.switch.path("off-n3"), "")?;
    fenced.wait_shown(&[1, 3], &["its storage has locked it out"])?;
    refused(node.tool_command().args(wait).arg("1"), EXIT_TIMED_OUT, &[])?;

    fs::remove_file(fenced.switch.path("off-n3"))?;
    node.tool_prints(&[&wait[..], &["30"]].concat())?;
    Ok(())
}

/// If the keys of all nodes vanish, the array has lost them, and nobody was fenced (FR-15).
#[test]
fn nodes_unfence_themselves_when_the_array_has_forgotten_their_keys() -> Result<()> {
    let unfence = "</fence><unfence><device name=\"d\"/></unfence>";
    let fenced = three_nodes(QUICK, |text| text.replace("</fence>", unfence))?;
    // The status of each node is queried once by each of the two others, and repeatedly by the node
    // itself. So a count above three shows that the node has seen its own key.
    let were_on = |_: &_| {
        let answers = fenced.switch.lines("was-on");
        Ok(["n1", "n2", "n3"]
            .iter()
            .all(|node| answers.iter().filter(|line| line == node).count() > 3))
    };
    fenced.cluster.wait_until("all have seen their keys", TIMEOUT, were_on)?;

    // Each file `forgotten-NODE` removes a key, and the agent deletes it when the node unfences
    // itself.
    let files = ["n1", "n2", "n3"].map(|node| fenced.switch.path(&format!("forgotten-{node}")));
    for file in &files {
        fs::write(file, "")?;
    }
    let are_restored = |_: &_| Ok(!files.iter().any(|file| file.exists()));
    fenced.cluster.wait_until("all keys are back", TIMEOUT, are_restored)?;
    fenced.wait_shown(&[1], &["had to unfence itself"])
}

/// Without `devices`, cman cannot see whether any disk keeps the victim out (FR-15).
#[test]
fn a_fencing_by_reservations_without_devices_does_not_count() -> Result<()> {
    let unfence = "</fence><unfence><device name=\"d\"/></unfence>";
    let mut fenced = three_nodes(QUICK, |text| {
        text.replace("</fence>", unfence).replace("/switch\"", "/fence_mpath\"")
    })?;
    fs::copy(fenced.switch.path("switch"), fenced.switch.path("fence_mpath"))?;
    let wait = ["wait", "--fenced", "--timeout", "60"];
    for node in fenced.cluster.nodes() {
        node.tool_prints(&wait)?;
    }

    fenced.cut_off()?;
    fenced.wait_shown(&[1], &["lists no `devices`"])?;
    ensure!(fenced.switch.lines("begun").is_empty(), "the agent has run");
    let mut unfence_other = fenced.cluster.node(1)?.cman_command();
    refused(
        unfence_other.args(["--yes", "fence", "unfence", "n2"]),
        EXIT_ERROR,
        &["Only n2 itself"],
    )?;
    Ok(())
}

/// A network outage must not make the nodes switch each other off needlessly when it ends (FR-11,
/// INV-PATIENCE).
#[test]
fn two_nodes_outlast_their_switch_and_a_delay_chooses_the_survivor() -> Result<()> {
    // The device that fences node 2 has a delay of 8 s. `PAIR` lets either node have quorum alone.
    let device = "nodeid=\"2\" votes=\"1\"><fence><method><device";
    let delayed = |text: String| text.replace(device, &format!("{device} delay=\"8\""));
    let mut fenced = Fenced::start_changed(Conf::new(2).token(1000), PAIR, QUICK, delayed)?;
    fenced.wait_shown(&[1], &["One node may fail"])?;

    // An outage also takes the power switch away. Afterwards nobody is fenced.
    fs::write(fenced.switch.path("silent"), "")?;
    fenced.cluster.lab_mut().partition(&[&[1], &[2]])?;
    fenced.wait_shown(&[1, 2], &["could not fence"])?;
    fs::remove_file(fenced.switch.path("silent"))?;
    fenced.cluster.lab_mut().heal()?;
    fenced.cluster.wait_formed(&[1, 2], TIMEOUT)?;
    fenced.wait_fenced(&[])?;

    // In a split with a working switch, node 2 survives, because fencing it is delayed.
    fenced.cluster.lab_mut().partition(&[&[1], &[2]])?;
    fenced.wait_fenced(&["n1"])?;
    fenced.cluster.wait_formed(&[2], TIMEOUT)?;
    Ok(())
}
