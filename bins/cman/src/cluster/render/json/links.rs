//! The JSON of `cman links`. A *link* is one of the networks that the cluster uses, and a *path* is
//! the connection to one other member over a link.

use crate::ui::json::Schema;
use cman_client::ipc::{
    NetworkPath, StatusReply,
    status::{LinkStatus, PathTrouble},
};
use cman_overview::time;
use serde::Serialize;

#[derive(Serialize)]
struct Link<'a> {
    #[serde(flatten)]
    link: &'a LinkStatus,
    paths: Vec<Path>,
}

#[derive(Serialize)]
struct Links<'a> {
    schema: Schema,
    links: Vec<Link<'a>>,
    path_troubles: &'a [PathTrouble],
}

/// `cman links --json`.
pub(crate) fn links(status: &StatusReply, paths: &[NetworkPath]) -> impl Serialize {
    let links = status.links.iter().map(|link| {
        let paths = paths.iter().filter(|path| path.link == link.id).map(path).collect();
        Link { link, paths }
    });
    let links = links.collect();
    Links { schema: Schema, links, path_troubles: &status.path_troubles }
}

#[derive(Serialize)]
struct Path {
    node: u32,
    up: bool,
    since: String,
    latency_us: Option<u64>,
    jitter_us: u64,
    /// The percentage of recent probes that got no answer.
    loss: u8,
    mtu: Option<u16>,
    carries_messages: bool,
}

fn path(path: &NetworkPath) -> Path {
    Path {
        node: path.node.get(),
        up: path.up,
        since: time::rfc3339_ms(path.since),
        latency_us: path.latency_us,
        jitter_us: path.jitter_us,
        loss: path.loss,
        mtu: path.mtu,
        carries_messages: path.carries_messages,
    }
}
