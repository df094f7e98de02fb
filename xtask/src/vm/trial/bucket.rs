//! A bucket of MinIO for the witness of two virtual machines, the *guests*, that share no disk.
//!
//! The witness breaks ties between the guests, so it must be on neither of them. The server runs on
//! this machine, in a network namespace of its own.

use crate::vm::cluster::{Cluster, GUESTS};
use anyhow::Result;
use cman_e2e::{
    lab::Lab,
    witness::{Kind, Process, relay::Relay, servers},
};
use std::fs;

/// The number of the server's network namespace. It follows those of the guests.
pub(super) const SERVER: usize = GUESTS + 1;

/// The arguments of `cman witness add`, for root's home directory on the first guest.
pub(super) const WITNESS: &str =
    "s3://bucket/pair --credentials keys.txt --endpoint http://10.77.0.4:9000";

/// The server, which ends when this is dropped.
#[derive(Debug)]
pub(super) struct Bucket {
    _relay: Relay,
    _server: Process,
}

impl Bucket {
    /// Starts the server, and gives its keys to the first guest.
    pub(super) fn start(cluster: &mut Cluster<'_>) -> Result<Self> {
        let lab = &cluster.lab;
        // The guests have taken over the IP addresses of their namespaces, with other MAC
        // addresses.
        lab.ip(SERVER, &["neighbour", "flush", "dev", "eth0", "nud", "all"])?;
        let (server, _) = servers::start(lab, SERVER, Kind::Minio)?;
        let relay = Relay::start(lab, SERVER)?;

        let keys = fs::read_to_string(lab.directory().join("keys.txt"))?;
        cluster.run_on(1, &format!("echo '{keys}' >/root/keys.txt"))?;
        Ok(Self { _relay: relay, _server: server })
    }
}

/// The firewall rules that keep a guest from reaching the server.
pub(super) fn blocking_rules() -> String {
    let address = Lab::address(SERVER);
    format!("ip daddr {address} drop; ip saddr {address} drop;")
}
