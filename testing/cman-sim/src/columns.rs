//! The log of a simulated run. Each line has the time, one column with the state of each node, and
//! the text of an event. `docs/spec/sim-output.md` explains the notation.

use core::fmt::Write as _;
use std::{
    collections::VecDeque,
    io::{self, Write as _},
};

use cman_node::State;

use crate::{clock::Real, host::Host};

/// Lines that are kept for the end of a failed run.
const LINES_MAX: usize = 60;

/// Nodes that get a column.
const COLUMNS_MAX: usize = 16;

/// Width of a column.
const WIDTH: usize = 9;

/// A column log that keeps its last lines.
#[derive(Debug)]
pub struct Columns {
    is_on: bool,
    /// Whether each line is printed at once, instead of being kept in `lines`.
    is_live: bool,
    lines: VecDeque<String>,
    /// The line with the titles of the columns.
    head: String,
}

impl Columns {
    /// With `is_on`, the log keeps its last lines. With `is_live`, it prints each line at once
    /// instead.
    #[must_use]
    pub fn new(is_on: bool, is_live: bool) -> Self {
        Self { is_on: is_on || is_live, is_live, lines: VecDeque::new(), head: String::new() }
    }

    /// Whether lines are written.
    #[must_use]
    pub fn is_on(&self) -> bool {
        self.is_on
    }

    /// Names the columns.
    pub fn head(&mut self, hosts: &[Host]) {
        let mut head = format!("{:>13}", "time");
        for host in hosts.iter().take(COLUMNS_MAX) {
            _ = write!(head, "  {:<WIDTH$}", format!("{:?}", host.node));
        }
        self.head = head;
        if self.is_live {
            print_line(&self.head);
        }
    }

    /// Writes the line of an event. If the event concerns one host, `about` names it, and its
    /// column gets a star.
    pub fn line(&mut self, now: Real, hosts: &[Host], about: Option<usize>, text: &str) {
        let mut line = format!("{:>13}", crate::violation::seconds(now));
        for (index, host) in hosts.iter().enumerate().take(COLUMNS_MAX) {
            let marker = if about == Some(index) { '*' } else { ' ' };
            _ = write!(line, " {marker}{:<WIDTH$}", cell(host, now));
        }
        _ = write!(line, " {text}");
        if self.is_live {
            print_line(&line);
            return;
        }

        if self.lines.len() == LINES_MAX {
            self.lines.pop_front();
        }
        self.lines.push_back(line);
    }

    /// The head and the last lines.
    #[must_use]
    pub fn tail(&self) -> Vec<String> {
        core::iter::once(self.head.clone()).chain(self.lines.iter().cloned()).collect()
    }
}

/// Writes a line to standard output. A closed output is not an error.
pub fn print_line(line: &str) {
    _ = writeln!(io::stdout(), "{line}");
}

/// The column of one host, such as `m42!`. It consists of `Z` if the host is stalled, a letter for
/// its role, the last five digits of its view's epoch, and `!` with quorum or `.` without. A host
/// without a daemon shows `--`, and also `!` while its last lease, which is its permission to act
/// with quorum, has not yet expired.
fn cell(host: &Host, now: Real) -> String {
    let Some(running) = &host.running else {
        return if host.claims_quorum(now) { "--!".to_owned() } else { "--".to_owned() };
    };

    let status = running.node.status(host.clock.local(now));
    let stalled = if now < host.stalled_until { "Z" } else { "" };
    let role = match status.state {
        State::Joining => 'j',
        State::Left => 'x',
        State::Leaving => 'l',
        // The node is frozen: its view does not work.
        State::Member if !status.working => 'f',
        State::Member if host.coordinates() => 'C',
        State::Member => 'm',
    };
    let epoch = status.view.as_ref().map_or(0, |view| view.id.epoch.0 % 100_000);
    let quorum = if host.claims_quorum(now) { '!' } else { '.' };
    format!("{stalled}{role}{epoch}{quorum}")
}
