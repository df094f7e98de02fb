//! Shows the cluster as `cman status` does.

use anyhow::Result;
use cman_client::ipc::problems::ProblemCode;
use cman_client::{Connection, ipc::EventMessage};
use cman_lab::interrupt::Interrupt;
use cman_lab::{cluster::Cluster, node::Node};
use cman_overview::{
    Overview,
    output::{Terminal, text},
};
use std::{
    io::{Write, stdout},
    time::Duration,
};

/// A daemon that the user stopped delays the screen by this time.
const REPLY_TIMEOUT: Duration = Duration::from_millis(500);

/// Moves the cursor to the beginning and clears the screen.
const CLEAR: &str = "\x1b[H\x1b[2J";

/// Shows the guide and the cluster.
#[derive(Debug)]
pub(crate) struct Screen {
    guide: String,
    /// If stdout is not a terminal: the events that were printed last.
    printed: Vec<EventMessage>,
}

impl Screen {
    pub(crate) fn new(guide: String) -> Self {
        if Terminal::of_stdout().is_none() {
            println!("{guide}");
        }
        Self { guide, printed: Vec::new() }
    }

    /// Draws the cluster below the guide, which scrolls away if there is no room. If stdout is
    /// not a terminal, the cluster is printed only after a new event.
    pub(crate) fn show(&mut self, cluster: &Cluster, interrupt: &Interrupt) -> Result<()> {
        let overview = overview(cluster, interrupt)?;
        if let Some(Terminal { lines, columns }) = Terminal::of_stdout() {
            let lines = lines.saturating_sub(self.guide.lines().count() + 1);
            let terminal = Some(Terminal { lines, columns });
            let cluster = overview.map(|overview| text(&overview, terminal));
            let cluster = cluster.unwrap_or_else(|| "no daemon answers\n".to_owned());
            print!("{CLEAR}{}\n\n{cluster}", self.guide);
        } else if let Some(overview) = overview.filter(|new| new.events != self.printed) {
            println!("\n{}", text(&overview, None).trim_end());
            self.printed = overview.state.events;
        }
        Ok(stdout().flush()?)
    }
}

/// What the first node with quorum knows, or else the first one that answers.
fn overview(cluster: &Cluster, interrupt: &Interrupt) -> Result<Option<Overview>> {
    let mut first = None;
    for node in cluster.nodes() {
        interrupt.check()?;
        let Ok(mut overview) = read(node) else { continue };
        // Without root, the alarms about missing privileges never end, and would crowd out the
        // events.
        let of_privileges = [ProblemCode::NoRealtime, ProblemCode::MemoryNotLocked];
        overview.state.diagnosis.problems.retain(|problem| !of_privileges.contains(&problem.code));
        if overview.status.quorum.quorate {
            return Ok(Some(overview));
        }
        first.get_or_insert(overview);
    }
    Ok(first)
}

fn read(node: &Node) -> Result<Overview, cman_client::Error> {
    Overview::read(&mut Connection::open_to_read(&node.run_dir(), "sandbox", REPLY_TIMEOUT)?)
}
