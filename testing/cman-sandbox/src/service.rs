//! The example service of the sandbox: an address that moves between the nodes. Each node runs a
//! *keeper*, the program that starts and stops services.

use anyhow::{Context, Result};
use cman_lab::{cluster::Cluster, node::Node};
use std::{
    collections::{BTreeMap, btree_map::Entry},
    fs::File,
    os::unix::process::CommandExt,
    process::{Child, Stdio},
};

/// The program of the keepers.
pub(crate) const KEEPER: &str = "cman-services";
/// The name of the service.
pub(crate) const NAME: &str = "web";
/// No node of a sandbox has this address.
const ADDRESS: &str = "10.77.0.254";

/// Adds the service to the file of a new cluster. It begins on the first node.
pub(crate) fn configured(conf: &str) -> String {
    let service = format!("<service name=\"{NAME}\" address=\"{ADDRESS}\" nodes=\"n1,*\"/>");
    conf.replace("</cluster>", &format!("  <services>\n    {service}\n  </services>\n</cluster>"))
}

/// The keepers by the numbers of their nodes. They end when this is dropped.
#[derive(Debug, Default)]
pub(crate) struct Keepers(BTreeMap<usize, Child>);

impl Keepers {
    /// Starts the keepers that are not running. Without namespaces there is no service.
    pub(crate) fn start(&mut self, cluster: &Cluster) -> Result<()> {
        if !cluster.lab().has_namespaces() {
            return Ok(());
        }
        self.0.retain(|_, keeper| matches!(keeper.try_wait(), Ok(None)));
        for node in cluster.nodes() {
            if let Entry::Vacant(place) = self.0.entry(node.number()) {
                place.insert(spawn(cluster, node)?);
            }
        }
        Ok(())
    }
}

impl Drop for Keepers {
    fn drop(&mut self) {
        for keeper in self.0.values_mut() {
            let _has_ended = keeper.kill().and_then(|()| keeper.wait());
        }
    }
}

fn spawn(cluster: &Cluster, node: &Node) -> Result<Child> {
    let log = File::options().create(true).append(true).open(node.log_file())?;
    // Nothing else would end the keeper if the sandbox were killed.
    let mut keeper = cluster.lab().command(node.number(), "setpriv");
    keeper.args(["--pdeathsig", "KILL"]).arg(node.program(KEEPER)).process_group(0);
    keeper
        .env("CMAN_STATE_DIR", node.state_dir())
        .arg("--run-dir")
        .arg(node.run_dir())
        .arg("--guard-dir")
        .arg(node.run_dir().join("guard"));
    keeper.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
    keeper.spawn().context("cannot start the keeper of services")
}
