//! Fencing when nodes return, programs hang, and devices fail.

use crate::automatic_fencing::{Fenced, PAIR};
use anyhow::{Context, Result, ensure};
use cman_e2e::{
    attempt::{expect_words, printed, refused},
    conf::Conf,
    timeout::TIMEOUT,
};
use rustix::process::{Pid, Signal, kill_process};
use std::{fs, process::Command};

/// Longer than any test.
const FOR_EVER: f32 = 600.0;

fn three(seconds: f32, change: impl Fn(String) -> String) -> Result<Fenced> {
    Fenced::start_changed(Conf::new(3).token(1000), "", seconds, change)
}

impl Fenced {
    /// Waits until the overview has these words on these nodes.
    fn wait_shown(&self, numbers: &[usize], words: &[&str]) -> Result<()> {
        numbers.iter().try_for_each(|number| {
            let shows = |_: &_| {
                let text = printed(&self.cluster.node(*number)?.tool(&["overview"])?);
                expect_words(&text, words).map(|()| true)
            };
            self.cluster
                .wait_until("shown", TIMEOUT * 3, shows)
                .map(drop)
                .with_context(|| self.logs())
        })
    }

    fn wait_begun(&self, count: usize) -> Result<()> {
        let begun = |_: &_| Ok(self.switch.lines("begun").len() >= count);
        self.cluster
            .wait_until("an agent runs", TIMEOUT, begun)
            .map(drop)
            .with_context(|| self.logs())
    }

    fn cut_off(&mut self) -> Result<()> {
        self.cluster.lab_mut().partition(&[&[1, 2], &[3]])?;
        self.cluster.wait_formed(&[1, 2], TIMEOUT).map(drop)
    }
}

/// FR-10. Meanwhile programs wait, and the node that is cut off gives no advice against the others.
#[test]
fn an_agent_ends_when_its_victim_returns_and_no_other_method_begins() -> Result<()> {
    let second = "</method><method><device name=\"d\" action=\"off\"/></method>";
    let mut fenced = three(FOR_EVER, |text| text.replace("</method>", second))?;
    fenced.cut_off()?;
    fenced.wait_begun(1)?;
    let wait = ["wait", "--fenced", "--timeout", "1"];
    refused(fenced.cluster.node(1)?.tool_command().args(wait), 2, &["until n3 is fenced"])?;
    fenced.wait_shown(&[3], &["n3 is cut off, and cannot tell whether other nodes"])?;
    let alone = fenced.cluster.node(3)?;
    ensure!(!alone.tool_prints(&["overview"])?.contains("has to be fenced"));
    let typed = format!("{} n1", alone.program("fence_node").display());
    let mut terminal = Command::new("script");
    terminal.args(["-qec", &typed, "/dev/null"]).env("CMAN_RUN_DIR", alone.run_dir());
    refused(&mut terminal, 1, &["no quorum", "--force"])?;

    fenced.cluster.lab_mut().heal()?;
    let agent = format!("/proc/{}", fenced.switch.lines("agent-n3").concat());
    fenced.cluster.wait_until("the agent has ended", TIMEOUT, |_| Ok(!fs::exists(&agent)?))?;
    fenced.cluster.node(1)?.tool_prints(&["wait", "--fenced", "--timeout", "30"])?;
    fenced.wait_fenced(&[])?;
    ensure!(fenced.switch.lines("begun") == ["n3"], "{}", fenced.logs());
    Ok(())
}

/// FR-03, INV-FENCED.
#[test]
fn a_member_that_survives_its_fencing_is_an_alarm_and_is_fenced_again() -> Result<()> {
    let mut fenced = three(0.1, |text| text)?;
    // The switch reaches no process, like that of a storage network.
    fs::write(fenced.switch.path("n3"), "")?;
    fenced.fence_node(1, &["n3"])?;
    fenced.wait_shown(&[1, 2, 3], &["n3 was fenced by switch, but still runs"])?;
    refused(fenced.cluster.node(1)?.tool_command().arg("check"), 1, &["no more node may fail"])?;
    fenced.cut_off()?;
    fenced.wait_fenced(&["n3", "n3"])
}

/// FR-07, FR-12.
#[test]
fn another_member_continues_when_the_one_with_the_claim_hangs() -> Result<()> {
    let mut fenced = three(FOR_EVER, |text| text)?;
    fenced.power_off(3)?;
    fenced.wait_begun(1)?;
    fenced.wait_shown(&[1], &["is fencing n3"])?;
    let by = if fenced.cluster.node(1)?.tool_prints(&["overview"])?.contains("n1 is fencing") {
        1
    } else {
        2
    };
    kill_process(Pid::from_child(&fenced.watches[by - 1].1), Signal::STOP)?;
    fenced.wait_begun(2)?;
    fenced.wait_shown(&[1, 2], &[&format!("n{by} cannot fence other nodes")])
}

/// FR-12.
#[test]
fn all_members_warn_of_a_missing_agent_and_of_a_silent_device() -> Result<()> {
    let fenced = three(0.1, |text| text.replace("/switch\"", "/later\""))?;
    fenced.wait_shown(&[1, 2, 3], &["n3 reports that it cannot fence n1", "is not installed"])?;
    fs::write(fenced.switch.path("silent"), "")?;
    fs::copy(fenced.switch.path("switch"), fenced.switch.path("later"))?;
    fenced.wait_shown(
        &[1, 2, 3],
        &["n3 reports that it cannot fence n1: d: no route to the device"],
    )?;
    refused(fenced.cluster.node(2)?.tool_command().arg("check"), 1, &["warning"])?;
    fenced.wait_fenced(&[])
}

/// FR-12.
#[test]
fn a_spare_method_that_fails_leaves_the_reserve() -> Result<()> {
    let method = "<method name='spare'><device name='gone'/></method></fence>";
    let device = "<fencedevice name='gone' agent='/none/agent'/></fencedevices>";
    let fenced =
        three(0.1, |text| text.replace("</fence>", method).replace("</fencedevices>", device))?;
    let reports = [1, 2, 3].map(|it| format!("n{it} reports that it can fence each member, but"));
    fenced.wait_shown(&[1], &reports.each_ref().map(String::as_str))?;
    refused(fenced.cluster.node(1)?.tool_command().arg("check"), 1, &["one more node may fail"])?;
    Ok(())
}

#[test]
fn each_node_is_unfenced_before_its_programs_start() -> Result<()> {
    let unfence = "</fence><unfence><device name=\"d\"/></unfence>";
    let fenced = three(0.1, |text| text.replace("</fence>", unfence))?;
    for node in fenced.cluster.nodes() {
        node.tool_prints(&["wait", "--fenced", "--timeout", "30"])?;
        ensure!(fenced.switch.lines("unfenced").contains(&format!("n{}", node.number())));
    }
    Ok(())
}

/// FR-15.
#[test]
fn running_nodes_unfence_themselves_at_a_device_that_is_added() -> Result<()> {
    let fenced = three(0.1, |text| text)?;
    let node = fenced.cluster.node(1)?;
    let text = fs::read_to_string(node.config())?
        .replace("config_version=\"1", "config_version=\"2")
        .replace("</fence>", "</fence><unfence><device name=\"d\"/></unfence>");
    node.configure_text(&text)?;
    node.tool_prints(&["version", "-r"])?;
    let are_unfenced = |_: &_| Ok(fenced.switch.lines("unfenced").len() >= 3);
    fenced.cluster.wait_until("all are unfenced", TIMEOUT, are_unfenced).map(drop)
}

/// FR-15.
#[test]
fn a_node_notices_that_it_has_lost_its_storage_without_a_report() -> Result<()> {
    let unfence = "</fence><unfence><device name=\"d\"/></unfence>";
    let fenced = three(0.1, |text| text.replace("</fence>", unfence))?;
    let (node, wait) = (fenced.cluster.node(3)?, ["wait", "--fenced", "--timeout"]);
    node.tool_prints(&[&wait[..], &["30"]].concat())?;

    fs::write(fenced.switch.path("off-n3"), "")?;
    fenced.wait_shown(&[1, 3], &["its storage has locked it out"])?;
    refused(node.tool_command().args(wait).arg("1"), 2, &[])?;

    fs::remove_file(fenced.switch.path("off-n3"))?;
    node.tool_prints(&[&wait[..], &["30"]].concat()).map(drop)
}

/// FR-15.
#[test]
fn nodes_unfence_themselves_when_the_array_has_forgotten_their_keys() -> Result<()> {
    let unfence = "</fence><unfence><device name=\"d\"/></unfence>";
    let fenced = three(0.1, |text| text.replace("</fence>", unfence))?;
    // Each device is asked by the two other nodes once, and by its own node again and again.
    let were_on = |_: &_| {
        let answers = fenced.switch.lines("was-on");
        Ok(["n1", "n2", "n3"]
            .iter()
            .all(|node| answers.iter().filter(|line| line == node).count() > 3))
    };
    fenced.cluster.wait_until("all have seen their keys", TIMEOUT, were_on)?;

    let marks = ["n1", "n2", "n3"].map(|node| fenced.switch.path(&format!("forgotten-{node}")));
    marks.iter().try_for_each(|mark| fs::write(mark, ""))?;
    let are_restored = |_: &_| Ok(!marks.iter().any(|mark| mark.exists()));
    fenced.cluster.wait_until("all keys are back", TIMEOUT, are_restored)?;
    fenced.wait_shown(&[1], &["had to unfence itself"])
}

/// FR-15.
#[test]
fn a_fencing_at_an_array_without_keys_does_not_count() -> Result<()> {
    let unfence = "</fence><unfence><device name=\"d\"/></unfence>";
    let mut fenced = three(0.1, |text| {
        text.replace("</fence>", unfence).replace("/switch\"", "/fence_mpath\"")
    })?;
    fs::copy(fenced.switch.path("switch"), fenced.switch.path("fence_mpath"))?;
    let wait = ["wait", "--fenced", "--timeout", "60"];
    fenced.cluster.nodes().try_for_each(|node| node.tool_prints(&wait).map(drop))?;

    let marks = ["off-n1", "off-n2", "off-n3"].map(|mark| fenced.switch.path(mark));
    marks.iter().try_for_each(|mark| fs::write(mark, ""))?;
    fenced.cut_off()?;
    fenced.wait_shown(&[1], &["may have lost its reservations"])?;
    ensure!(fenced.switch.lines("begun").is_empty(), "a node without a key has run the agent");
    let mut unfence_other = fenced.cluster.node(1)?.cman_command();
    refused(unfence_other.args(["--yes", "fence", "unfence", "n2"]), 1, &["Only n2 itself"])?;

    marks[..2].iter().try_for_each(fs::remove_file)?;
    fenced.cluster.node(1)?.tool_prints(&wait).map(drop)
}

/// FR-11, INV-PATIENCE.
#[test]
fn two_nodes_outlast_their_switch_and_a_delay_chooses_the_survivor() -> Result<()> {
    let device = "nodeid=\"2\" votes=\"1\"><fence><method><device";
    let delayed = |text: String| text.replace(device, &format!("{device} delay=\"8\""));
    let mut fenced = Fenced::start_changed(Conf::new(2).token(1000), PAIR, 0.1, delayed)?;
    fenced.wait_shown(&[1], &["One node may fail"])?;
    fs::write(fenced.switch.path("silent"), "")?;
    fenced.cluster.lab_mut().partition(&[&[1], &[2]])?;
    fenced.wait_shown(&[1, 2], &["could not fence"])?;
    fs::remove_file(fenced.switch.path("silent"))?;
    fenced.cluster.lab_mut().heal()?;
    fenced.cluster.wait_formed(&[1, 2], TIMEOUT)?;
    fenced.wait_fenced(&[])?;
    fenced.cluster.lab_mut().partition(&[&[1], &[2]])?;
    fenced.wait_fenced(&["n1"])?;
    fenced.cluster.wait_formed(&[2], TIMEOUT).map(drop)
}
