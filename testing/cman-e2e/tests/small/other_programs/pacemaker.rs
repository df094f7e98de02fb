//! Pacemaker, unmodified, if it is installed.

use super::BOUND;
use anyhow::{Context, Result, bail};
use cman_e2e::{binaries, c_programs, cluster::Cluster, conf::Conf};
use std::{
    io::{BufRead, BufReader, Lines},
    path::Path,
    process::{Child, ChildStdout, Stdio},
};

const PROGRAMS: [&str; 2] = ["/usr/sbin/pacemakerd", "/usr/sbin/crm_mon"];

/// Runs Pacemaker with directories of its own, and prints the state of the cluster every second.
const SCRIPT: &str = "
for directory in /dev/shm /run /var/log /var/lib/pacemaker; do
    mount -t tmpfs tmpfs $directory || exit 1
done
mkdir -p /run/crm /var/log/pacemaker /var/lib/pacemaker/cib /var/lib/pacemaker/cores \
    /var/lib/pacemaker/pengine /var/lib/pacemaker/blackbox
chown -R hacluster:haclient /run/crm /var/log/pacemaker /var/lib/pacemaker
pacemakerd > /dev/null 2>&1 &
while sleep 1; do crm_mon --one-shot 2> /dev/null; done";

/// Pacemaker on one node. All its processes end when this is dropped.
struct Pacemaker {
    process: Child,
    printed: Lines<BufReader<ChildStdout>>,
}

impl Pacemaker {
    fn start(cluster: &Cluster, node: usize) -> Result<Self> {
        let unshared = ["--mount", "--pid", "--fork", "--kill-child", "--mount-proc"];
        let mut process = cluster
            .lab()
            .command(node, "unshare")
            .args(unshared)
            .args(["sh", "-c", SCRIPT])
            .env("CMAN_RUN_DIR", cluster.node(node)?.run_dir())
            .env("LD_LIBRARY_PATH", c_programs::libraries()?.join("lib"))
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .spawn()
            .context("cannot start pacemaker")?;
        let stdout = process.stdout.take().context("it prints nothing")?;
        Ok(Self { process, printed: BufReader::new(stdout).lines() })
    }

    /// Waits until the state of the cluster has a line with this text. The test runner ends a
    /// program that never prints it.
    fn wait_for(&mut self, text: &str) -> Result<()> {
        for line in &mut self.printed {
            if line?.contains(text) {
                return Ok(());
            }
        }
        bail!("pacemaker has ended before it showed {text:?}")
    }
}

impl Drop for Pacemaker {
    fn drop(&mut self) {
        // It may have ended by itself.
        let _ended = self.process.kill();
        let _ended = self.process.wait();
    }
}

/// Pacemaker starts nothing as long as it misses its programs on a node that it sees.
#[test]
fn pacemaker_follows_the_members_and_does_not_see_who_only_votes() -> Result<()> {
    if !PROGRAMS.iter().all(|program| Path::new(program).exists()) {
        return Ok(());
    }
    let conf = Conf::new(4);
    let text = conf.to_xml().replace("nodeid=\"4\"", "nodeid=\"4\" votes_only=\"1\"");
    let mut cluster = binaries::cluster(&conf)?;
    cluster.nodes().try_for_each(|node| node.configure_text(&text))?;
    cluster.start_all()?;
    cluster.wait_formed(&[1, 2, 3, 4], BOUND)?;
    let started = (1..=3).map(|node| Pacemaker::start(&cluster, node));
    let mut nodes = started.collect::<Result<Vec<_>>>()?;
    for node in &mut nodes {
        node.wait_for("partition with quorum")?;
        node.wait_for("3 nodes configured")?;
        node.wait_for("Online: [ n1 n2 n3 ]")?;
    }
    cluster.kill_together(&[3])?;
    for node in nodes.iter_mut().take(2) {
        node.wait_for("Online: [ n1 n2 ]")?;
    }
    Ok(())
}
