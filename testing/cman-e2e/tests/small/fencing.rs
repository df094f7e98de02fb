//! Tests `fence_node`, which switches a lost node off, with real daemons.

use anyhow::{Context, Result, ensure};
use cman_e2e::{attempt::expect_words, binaries, conf::Conf, timeout::TIMEOUT};
use std::{
    io::Write,
    process::{Command, Stdio},
};

/// `dlm_controld`, the daemon of the kernel's lock manager, has a dead node fenced by running
/// `fence_node` with the node's id on standard input. The fence agent of this test is the program
/// `true`, which succeeds with any options.
#[test]
fn all_members_know_who_fenced_a_dead_node() -> Result<()> {
    // Configure a fence device for node 3.
    let mut conf = Conf::new(3).token(500);
    conf.more = "<fencedevices><fencedevice name=\"d\" agent=\"true\"/></fencedevices>".to_owned();
    let fence = "<fence><method><device name=\"d\"/></method></fence>";
    let node = "nodeid=\"3\" votes=\"1\"";
    let text = conf.to_xml();
    ensure!(text.contains(node), "{text}");
    let text = text.replace(&format!("{node}/>"), &format!("{node}>{fence}</clusternode>"));
    let mut cluster = binaries::cluster(&conf)?;
    for node in cluster.nodes() {
        node.configure_text(&text)?;
    }
    cluster.start_all()?;
    cluster.wait_formed(&[1, 2, 3], TIMEOUT)?;

    cluster.node_mut(3)?.kill()?;
    cluster.wait_formed(&[1, 2], TIMEOUT)?;
    let unfenced = "Node has not been fenced since it went down";
    expect_words(&cluster.node(2)?.tool_prints(&["nodes", "--fence"])?, &[unfenced])?;

    // Node 1 fences node 3, with the input that `dlm_controld` would give.
    let first = cluster.node(1)?;
    let mut fence_node = Command::new(first.program("fence_node"))
        .env("CMAN_RUN_DIR", first.run_dir())
        .env("CMAN_CONFIG", first.config())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .context("cannot run fence_node")?;
    let mut options = fence_node.stdin.take().context("no standard input")?;
    options.write_all(b"node=3\nfail_time=1766286000\n")?;
    drop(options);
    let output = fence_node.wait_with_output()?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success() && errors.is_empty(), "{}: {errors}", output.status);

    cluster.wait_until("the fencing is known everywhere", TIMEOUT, |cluster| {
        for number in [1, 2] {
            let text = cluster.node(number)?.tool_prints(&["nodes", "--fence"])?;
            if !text.contains("by true") || text.contains(unfenced) {
                return Ok(false);
            }
        }
        Ok(true)
    })?;
    Ok(())
}
