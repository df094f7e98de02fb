//! The text of `cman status`.
//!
//! It has these paragraphs: a headline with the verdict on the cluster's health, the services, the
//! problems, the nodes, background notes, and the last events. On a terminal, the text is cut to
//! fit one screen. In a file or pipe it is complete, and long lines are wrapped.

use crate::{Health, Overview, json::ArbiterRow, services, time, wrap::wrap};
use cman_client::ipc::{
    ClusterState, NodeStatus,
    nodes::NodeState,
    problems::{Outlook, Severity},
    services::ServiceState,
    status::EARLIER_KEY_NOTE,
};
use cman_verdict::{Finding, words::name};
use rustix::termios::tcgetwinsize;
use std::io::stdout;

const RESET: &str = "\x1b[0m";
const BOLD: &str = "\x1b[1m";
const RED: &str = "\x1b[31m";
const GREEN: &str = "\x1b[32m";
const YELLOW: &str = "\x1b[33m";

/// Longer lines are hard to read even on a wide terminal, and mails and tickets break them.
const COLUMNS_MAX: usize = 100;

/// The size of a terminal that reports none, as serial consoles do.
const DEFAULT_LINES: usize = 24;
const DEFAULT_COLUMNS: usize = 80;

/// The widths of the columns STATE and SINCE in the table of nodes, and of the gap before a column.
const STATE_WIDTH: usize = 10;
const SINCE_WIDTH: usize = 19;
const GAP: usize = 2;

/// How far the continuation of a wrapped line is indented: in general, in an event, and in a line
/// of a log.
const INDENT: usize = 2;
const EVENT_INDENT: usize = 4;
const LOG_INDENT: usize = 6;

/// The heading of the column that shows the release of each node.
const RELEASE: &str = "RELEASE";

/// The size of a terminal.
#[derive(Clone, Copy, Debug)]
pub struct Terminal {
    /// The height.
    pub lines: usize,
    /// The width, in characters.
    pub columns: usize,
}

impl Terminal {
    /// The terminal to which standard output goes, if it is one.
    #[must_use]
    pub fn of_stdout() -> Option<Self> {
        let size = tcgetwinsize(stdout()).ok()?;
        let or_default = |size: u16, default| if size == 0 { default } else { usize::from(size) };
        Some(Self {
            lines: or_default(size.ws_row, DEFAULT_LINES),
            columns: or_default(size.ws_col, DEFAULT_COLUMNS),
        })
    }
}

/// Formats the overview. On a terminal, the text has colours, each node and event takes one line,
/// and only as many problems and events are shown as fit.
#[must_use]
pub fn text(overview: &Overview, terminal: Option<Terminal>) -> String {
    let paint = |text: &str, colour: &str| match terminal {
        Some(_) => format!("{colour}{text}{RESET}"),
        None => text.to_owned(),
    };

    let verdict = overview.verdict();
    let headline_colour = match verdict.health {
        Health::Good => GREEN,
        Health::Warning => YELLOW,
        Health::Critical => RED,
    };
    let columns = line_width(terminal);
    let headline = wrap(&verdict.summary(), columns, INDENT);
    let mut lines: Vec<_> =
        headline.iter().map(|line| paint(line, &format!("{BOLD}{headline_colour}"))).collect();

    // Without quorum, the reason is the main problem. With quorum it is only background.
    let mut background = wrap(&verdict.reason(), columns, INDENT);
    if !overview.status.quorum.quorate {
        lines.append(&mut background);
    }
    background.extend(notes(overview, terminal));
    add_paragraph(&mut lines, service_table(overview, terminal, paint));

    // These paragraphs follow the problems, but are built first: the problems get the remaining
    // lines.
    let mut below_problems = Vec::new();
    add_paragraph(&mut below_problems, node_table(overview, terminal, paint));
    add_paragraph(&mut below_problems, background);

    // Two lines are reserved: the empty one before the next paragraph, and one for the cursor.
    let height = terminal.map_or(usize::MAX, |terminal| terminal.lines);
    let room = |used: usize| height.saturating_sub(used + 2);
    let problems = verdict.troubles().map(|finding| problem(finding, overview, columns, paint));
    let problems = fitting_problems(problems.collect(), room(lines.len() + below_problems.len()));
    add_paragraph(&mut lines, problems);
    lines.append(&mut below_problems);

    let mut events = overview.last_events();
    // One more line is needed for the heading. The oldest events are dropped first.
    let event_room = room(lines.len() + 1);
    events.drain(..events.len().saturating_sub(event_room));
    if !events.is_empty() {
        lines.extend([String::new(), paint("  LAST EVENTS", BOLD)]);
        lines.extend(
            events.iter().flat_map(|event| fit(&format!("  {event}"), terminal, EVENT_INDENT)),
        );
    }
    lines.join("\n") + "\n"
}

fn line_width(terminal: Option<Terminal>) -> usize {
    terminal.map_or(COLUMNS_MAX, |terminal| terminal.columns.min(COLUMNS_MAX))
}

/// Cuts off a long line on a terminal, where lines are scarce, and wraps it elsewhere.
fn fit(line: &str, terminal: Option<Terminal>, indent: usize) -> Vec<String> {
    match terminal {
        Some(_) => vec![shorten(line, line_width(terminal))],
        None => wrap(line, COLUMNS_MAX, indent),
    }
}

fn add_paragraph(lines: &mut Vec<String>, paragraph: Vec<String>) {
    if !paragraph.is_empty() {
        lines.push(String::new());
        lines.extend(paragraph);
    }
}

/// The programs that use the cluster, and the state of its encryption key.
fn notes(overview: &Overview, terminal: Option<Terminal>) -> Vec<String> {
    let mut lines = Vec::new();
    if let Some(groups) = overview.groups().filter(|groups| !groups.is_empty()) {
        lines.extend(fit(&format!("Groups: {}", groups.join(", ")), terminal, INDENT));
    }
    if overview.status.daemon.notes.iter().any(|note| note == EARLIER_KEY_NOTE) {
        lines.extend(fit(&format!("Note: {EARLIER_KEY_NOTE}"), terminal, INDENT));
    }
    lines
}

/// The text of a problem, followed by the log of the systemd unit that has failed.
fn problem(
    finding: &Finding,
    overview: &Overview,
    columns: usize,
    paint: impl Fn(&str, &str) -> String,
) -> Vec<String> {
    let colour = if finding.severity == Severity::Critical { RED } else { YELLOW };
    let text = wrap(&format!("! {}.", finding.text), columns, INDENT);
    let log = finding.log.iter().flat_map(|(node, line)| {
        wrap(&format!("    log on {}: {line}", name(*node, &overview.nodes)), columns, LOG_INDENT)
    });
    text.iter().map(|line| paint(line, colour)).chain(log).collect()
}

/// The lines of as many problems as fit. The most urgent one is shown even if it does not.
fn fitting_problems(problems: Vec<Vec<String>>, room: usize) -> Vec<String> {
    let mut lines = Vec::new();
    let mut left = problems.len();
    for problem in problems {
        // Unless this is the last one, a line may be needed to count the rest.
        if !lines.is_empty() && lines.len() + problem.len() + usize::from(left > 1) > room {
            lines.push(format!("! and {left} more: see `cman status | less`"));
            break;
        }
        lines.extend(problem);
        left -= 1;
    }
    lines
}

/// Sorts by name, with n2 before n10.
fn name_order(name: &str) -> Vec<(Option<u64>, &[u8])> {
    let parts = name.as_bytes().chunk_by(|one, next| one.is_ascii_digit() == next.is_ascii_digit());
    let number = |part| str::from_utf8(part).ok()?.parse().ok();
    parts.map(|part| (number(part), part)).collect()
}

/// A table of the nodes, and of the witness or the quorum device.
fn node_table(
    overview: &Overview,
    terminal: Option<Terminal>,
    paint: impl Fn(&str, &str) -> String,
) -> Vec<String> {
    let ClusterState { nodes, status, .. } = &overview.state;
    let columns = line_width(terminal);
    let arbiter = overview.diagnosis.arbiter.as_ref().map(ArbiterRow::new);
    let names = nodes.iter().map(|node| &*node.name).chain(arbiter.as_ref().map(|row| row.kind));
    let name_width = names.map(str::len).max().unwrap_or(0).max("NODE".len());

    // The column RELEASE exists only while the releases differ. Its cells include their gap.
    let releases = overview.mixed_releases();
    let release_width =
        releases.values().map(|release| release.len().max(RELEASE.len()) + GAP).max();
    let release_cell =
        |text: &str| release_width.map(|width| format!("{text:width$}")).unwrap_or_default();
    let release = release_cell(RELEASE);
    let heading =
        format!("  {:name_width$}  STATE       {release}SINCE                REASON", "NODE");
    let after_state = GAP + name_width + GAP + STATE_WIDTH + GAP;
    let before_reason = after_state + release.len() + SINCE_WIDTH + GAP;
    let mut lines = vec![paint(&heading, BOLD)];

    let shown = shown_nodes(overview, terminal);
    let hidden = nodes.len() - shown.len();
    for node in shown {
        let own = if node.id == status.node { '*' } else { ' ' };
        let (since, why) = overview.since(node);
        let since = since.map(time::local).unwrap_or_default();
        // Scripts wait for the state `member` after a restart. So if an operator has drained the
        // node of its services, that is shown as the reason, and not as the state.
        let (state, why) = if overview.is_drained_member(node) {
            ("member", "drained".to_owned())
        } else {
            (overview.state_text(node), why.unwrap_or_default())
        };

        let room = columns.saturating_sub(before_reason);
        let why = match terminal {
            Some(_) => shorten(&why, room),
            None => wrap(&why, room, 0).join(&format!("\n{:before_reason$}", "")),
        };
        let state = format!("{state:STATE_WIDTH$}");
        let state = match node.state {
            NodeState::Member if overview.is_silent(node.id) => paint(&state, RED),
            NodeState::Member if overview.is_drained(node) => paint(&state, YELLOW),
            NodeState::Member => state,
            _ => paint(&state, RED),
        };
        let release = release_cell(releases.get(&node.id).map_or("", String::as_str));
        let line = format!(
            "{own} {:name_width$}  {state}  {release}{since:SINCE_WIDTH$}  {why}",
            node.name
        );
        lines.push(line.trim_end().to_owned());
    }
    if hidden > 0 {
        lines.push(format!("  and {hidden} more nodes"));
    }

    if let Some(ArbiterRow { kind, location, ready, state_text, .. }) = arbiter {
        let state = format!("{state_text:STATE_WIDTH$}");
        let state = if ready { state } else { paint(&state, RED) };
        let room = terminal.map_or(usize::MAX, |_| columns.saturating_sub(after_state));
        let location = shorten(&location.unwrap_or_default(), room);
        lines.push(format!("  {kind:name_width$}  {state}  {location}").trim_end().to_owned());
    }
    lines
}

/// The nodes of the table, sorted by name. They may fill a third of a terminal. If that is too
/// little for all, ordinary members other than this node are left out.
fn shown_nodes(overview: &Overview, terminal: Option<Terminal>) -> Vec<&NodeStatus> {
    let room = terminal.map_or(usize::MAX, |terminal| terminal.lines / 3).max(1);
    let is_shown = |node: &&NodeStatus| {
        overview.nodes.len() <= room
            || node.state != NodeState::Member
            || node.id == overview.status.node
            || overview.is_drained(node)
            || overview.is_silent(node.id)
    };
    let mut shown: Vec<_> = overview.nodes.iter().filter(is_shown).collect();
    shown.sort_by_cached_key(|node| name_order(&node.name));
    shown.truncate(room);
    shown
}

/// A table of the services. It may fill a quarter of a terminal. If that is too little for all, the
/// services that do not run come first.
fn service_table(
    overview: &Overview,
    terminal: Option<Terminal>,
    paint: impl Fn(&str, &str) -> String,
) -> Vec<String> {
    let mut rows = overview.service_rows();
    if rows.is_empty() {
        return Vec::new();
    }

    // Resetting the outlook keeps the table from saying when a service will start. The table may
    // also cut off why a service does not run. The list of problems below it has both in full.
    for row in &mut rows {
        row.outlook = Outlook::default();
    }
    let room = terminal.map_or(usize::MAX, |terminal| terminal.lines / 4).max(1);
    let hidden = rows.len().saturating_sub(room);
    if hidden > 0 {
        rows.sort_by_key(|row| row.state == ServiceState::Running.name());
        rows.truncate(room);
    }

    let mut table = services::table(&rows).into_iter().map(|line| format!("  {line}"));
    let heading = table.next().unwrap_or_default();
    let last_column_start = heading.rfind(' ').map_or(0, |space| space + 1);
    let mut lines = vec![paint(&heading, BOLD)];
    for (line, row) in table.zip(&rows) {
        // A reason is cut off even in a file, because the problems repeat it.
        match row.reason {
            Some(_) => lines.push(shorten(&line, line_width(terminal))),
            None => lines.extend(fit(&line, terminal, last_column_start)),
        }
    }

    for sentence in rows.iter().filter_map(services::ServiceRow::copies_sentence) {
        lines.push(shorten(&format!("  {sentence}"), line_width(terminal)));
    }
    if hidden > 0 {
        lines.push(format!("  and {hidden} more: see `cman service list`"));
    }
    lines
}

fn shorten(text: &str, columns: usize) -> String {
    if text.chars().count() <= columns {
        return text.to_owned();
    }
    text.chars().take(columns.saturating_sub(1)).chain(['…']).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{json::Json, tests::of_status};
    use cman_client::{
        fake_daemon::{member_node, member_status},
        ipc::{
            Event, EventMessage, ListedGroup,
            event::{NodeChange, NodeEvent},
            nodes::NodeRelease,
            problems::{Problem, ProblemCode},
        },
    };
    use cman_types::{GroupName, NodeId, Process};

    /// A cluster of `nodes` nodes, of which the last `absent` have left, with `events` equal
    /// events.
    fn overview(nodes: u32, absent: usize, events: usize) -> Overview {
        let ids = (1..=nodes).filter_map(NodeId::new);
        let mut nodes: Vec<_> = ids.map(|id| member_node(id, &format!("n{id}"))).collect();
        for node in nodes.iter_mut().rev().take(absent) {
            node.state = NodeState::Dead;
        }
        let last = nodes.last().unwrap();
        let event = Event::Node(NodeEvent {
            node: last.id,
            state: last.state,
            change: NodeChange::Left,
            reason: "silent".into(),
            text: "no heartbeat for 2000 ms, detected by a node with a long name".into(),
        });
        let status = member_status(nodes[0].id);
        let events = vec![EventMessage { at: 1, monotonic_ns: 1, event }; events];
        let mut overview = of_status(status, nodes);
        overview.events = events;
        overview
    }

    #[test]
    fn the_overview_fits_its_terminal() {
        // The cases grow the cluster, its absent nodes and its alarms, and narrow the terminal.
        for (nodes, absent, columns, alarms) in [
            (3, 1, 80, 1),
            (8, 1, 80, 1),
            (64, 1, 80, 1),
            (64, 40, 80, 1),
            (3, 1, 50, 1),
            (3, 1, 80, 30),
            (64, 40, 50, 30),
        ] {
            let terminal = Terminal { lines: 24, columns };
            let events = 20;
            let mut overview = overview(nodes, absent, events);
            overview.diagnosis.problems =
                vec![Problem::new(ProblemCode::Other, "too long for one line ".repeat(4)); alarms];

            let text = text(&overview, Some(terminal));
            let colours = [RESET, BOLD, RED, GREEN, YELLOW];
            let text = colours.iter().fold(text, |text, colour| text.replace(colour, ""));
            let height = |line: &str| line.chars().count().div_ceil(columns).max(1);
            assert!(text.lines().map(height).sum::<usize>() < 24, "{text}");
            assert!(text.contains("absent") && text.contains("too long"), "{text}");
            // Many alarms leave no room for events.
            assert_eq!(text.contains("LAST EVENTS"), alarms == 1, "{text}");
        }
    }

    #[test]
    fn groups_name_their_nodes_unless_all_members_have_them() {
        let mut overview = overview(4, 1, 0);
        overview.groups = Some(Vec::new());
        assert!(!text(&overview, None).contains("Groups"));

        let group = |name: &[u8], nodes: &[u32]| {
            let nodes = nodes.iter().filter_map(|node| NodeId::new(*node));
            let members = nodes.map(|node| Process { node, pid: 1 }).collect();
            ListedGroup { group: GroupName::new(name).unwrap(), members }
        };
        overview.groups =
            Some(vec![group(b"crmd", &[1, 1, 2, 3]), group(b"dlm:ls:data\0", &[1, 3])]);
        // Port 0 belongs to the daemon itself, and is not listed.
        overview.status.ports_bound = vec![0, 11];
        let groups = "\nGroups: crmd, lockspace data (n1 n3), port 11 (n1)\n";
        assert!(text(&overview, None).contains(groups), "{}", text(&overview, None));
    }

    #[test]
    fn nothing_is_left_out_without_a_terminal() {
        let text = text(&overview(64, 1, 1), None);
        assert_eq!(text.matches("  member").count(), 63);
        // The text appears in the row of the absent node, and in the event.
        assert_eq!(text.matches("detected by a node with a long name").count(), 2, "{text}");
        assert!(text.lines().all(|line| line.chars().count() <= COLUMNS_MAX), "{text}");
    }

    #[test]
    fn nodes_are_sorted_by_name() {
        let mut overview = overview(3, 0, 0);
        overview.nodes[0].name = "n10".to_owned();
        let text = text(&overview, None);
        assert!(["n2 ", "n3 ", "n10 "].map(|name| text.find(name).unwrap()).is_sorted(), "{text}");
    }

    #[test]
    fn releases_are_shown_while_they_differ() {
        let mut overview = overview(3, 1, 0);
        let mut shown = |releases: [&str; 2]| {
            let nodes = overview.nodes.iter().zip(releases);
            let release_of = |(node, release): (&NodeStatus, &str)| NodeRelease {
                node: node.id,
                release: release.into(),
            };
            overview.releases = nodes.map(release_of).collect();
            let json = serde_json::to_value(Json::new(&overview)).unwrap();
            let json = [0, 1, 2].map(|at| json["nodes"][at]["release"].as_str().map(String::from));
            (text(&overview, None), json)
        };

        let (text, json) = shown(["1.2.0", "1.2.0"]);
        assert!(!text.contains("RELEASE") && !text.contains("1.2.0"), "{text}");
        assert_eq!(json, [None, None, None]);

        let (text, json) = shown(["1.2.0", "0.10.0-rc1"]);
        for line in [
            "  NODE  STATE       RELEASE     SINCE",
            "* n1    member      1.2.0",
            "  n2    member      0.10.0-rc1",
        ] {
            assert!(text.contains(line), "{text}");
        }
        assert_eq!(json, [Some("1.2.0".into()), Some("0.10.0-rc1".into()), None]);
    }
}
