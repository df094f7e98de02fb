//! The overview as text for people.

use crate::{Health, Overview, json::ArbiterRow, older_daemons, services, time};
use cman_client::ipc::{NodeStatus, nodes::NodeState, problems::Severity, services::ServiceState};
use rustix::termios::tcgetwinsize;
use std::{io::stdout, iter::repeat};

const RESET: &str = "\x1b[0m";
const BOLD: &str = "\x1b[1m";
const RED: &str = "\x1b[31m";
const GREEN: &str = "\x1b[32m";
const YELLOW: &str = "\x1b[33m";

/// The heading of a column.
const RELEASE: &str = "RELEASE";

/// The size of a terminal.
#[derive(Clone, Copy, Debug)]
pub struct Terminal {
    /// Lines.
    pub lines: usize,
    /// Characters of a line.
    pub columns: usize,
}

impl Terminal {
    /// How many lines a text needs.
    fn height(self, text: &str) -> usize {
        text.chars().count().div_ceil(self.columns.max(1)).max(1)
    }

    /// The terminal to which standard output goes, if it is one.
    #[must_use]
    pub fn of_stdout() -> Option<Self> {
        let size = tcgetwinsize(stdout()).ok()?;
        // Serial consoles do not know theirs.
        let known = |size: u16, usual| if size == 0 { usual } else { usize::from(size) };
        Some(Self { lines: known(size.ws_row, 24), columns: known(size.ws_col, 80) })
    }
}

/// The text. On a terminal, it has colours, each node and event has one line, and there are as many
/// events as fit.
#[must_use]
pub fn text(overview: &Overview, terminal: Option<Terminal>) -> String {
    let paint = |text: &str, colour: &str| match terminal {
        Some(_) => format!("{colour}{text}{RESET}"),
        None => text.to_owned(),
    };
    let verdict = overview.verdict();
    let head = match verdict.health {
        Health::Good => GREEN,
        Health::Warning => YELLOW,
        Health::Critical => RED,
    };
    let summary = verdict.summary();
    let mut troubles: Vec<_> = verdict.troubles().map(|it| format!("! {}", it.text)).collect();
    let mut last_events = overview.last_events();
    let groups = overview.groups().filter(|groups| !groups.is_empty());
    let groups = groups.map(|groups| format!("Groups: {}", groups.join(", ")));
    let mut lines = vec![paint(&summary, &format!("{BOLD}{head}"))];
    let reason = verdict.reason();
    lines.push(reason.clone());
    lines.extend(groups.map(|line| shorten(&line, terminal.map_or(usize::MAX, |it| it.columns))));
    if terminal.is_none() {
        lines.extend(services_line(overview));
    }
    lines.push(String::new());
    lines.extend(nodes(overview, terminal, paint));
    if !overview.managed_services.is_empty() {
        lines.push(String::new());
        lines.extend(service_table(overview, terminal, paint));
    }
    if let Some(note) = older_daemons::level_note(&overview.status) {
        let columns = terminal.map_or(usize::MAX, |it| it.columns);
        lines.extend([String::new(), shorten(&format!("Note: {note}"), columns)]);
    }
    // The cursor is below the text.
    let used = lines.len() + terminal.map_or(0, |it| it.height(&summary) + it.height(&reason) - 1);
    let room = terminal.map(|it| limit(&mut troubles, it, it.lines.saturating_sub(used)));
    if !troubles.is_empty() {
        lines.push(String::new());
        let critical = verdict.troubles().filter(|it| it.severity == Severity::Critical);
        let colours = critical.map(|_| RED).chain(repeat(YELLOW));
        lines.extend(troubles.iter().zip(colours).map(|(trouble, colour)| paint(trouble, colour)));
    }
    if let Some((Terminal { columns, .. }, room)) = terminal.zip(room) {
        // An empty line and a heading precede them.
        last_events.drain(..last_events.len().saturating_sub(room.saturating_sub(2)));
        last_events.iter_mut().for_each(|event| *event = shorten(event, columns.saturating_sub(2)));
    }
    if !last_events.is_empty() {
        lines.extend([String::new(), paint("  LAST EVENTS", BOLD)]);
        lines.extend(last_events.iter().map(|event| format!("  {event}")));
    }
    lines.join("\n") + "\n"
}

/// The line in which releases up to 0.3.0 list the groups. It remains for their scripts.
fn services_line(overview: &Overview) -> Option<String> {
    let list = match overview.groups() {
        Some(groups) if !groups.is_empty() => groups.join(", "),
        _ if !overview.managed_services.is_empty() => return None,
        Some(_) => "none".to_owned(),
        None => "unknown".to_owned(),
    };
    Some(format!("Services: {list}"))
}

/// Keeps the troubles that fit into this many lines. Returns how many lines are left.
fn limit(troubles: &mut Vec<String>, terminal: Terminal, lines: usize) -> usize {
    // An empty line precedes them, and a line may count those that do not fit.
    let mut left = lines.saturating_sub(2);
    let fits = |trouble: &&String| {
        let rest = left.checked_sub(terminal.height(trouble));
        left = rest.unwrap_or(left);
        rest.is_some()
    };
    let shown = troubles.iter().take_while(fits).count();
    let hidden = troubles.len() - shown;
    if hidden > 0 {
        troubles.truncate(shown);
        troubles.push(format!("! and {hidden} more: see `cman status | less`"));
    }
    left
}

/// A table of the nodes, and of the witness or the quorum device.
fn nodes(
    overview: &Overview,
    terminal: Option<Terminal>,
    paint: impl Fn(&str, &str) -> String,
) -> Vec<String> {
    let Overview { nodes, status, .. } = overview;
    let arbiter = overview.diagnosis.arbiter.as_ref().map(ArbiterRow::new);
    let names = nodes.iter().map(|it| &*it.name).chain(arbiter.as_ref().map(|it| it.kind));
    let width = names.map(str::len).max().unwrap_or(0).max(4);
    let releases = overview.mixed_releases();
    // The column exists only while the releases differ.
    let release_width = releases.values().map(|it| it.len().max(RELEASE.len()) + 2).max();
    let column =
        |text: &str| release_width.map(|width| format!("{text:width$}")).unwrap_or_default();
    let release = column(RELEASE);
    let heading = format!("  {:width$}  STATE       {release}SINCE                REASON", "NODE");
    let before_reason = width + release.len() + 37;
    let mut lines = vec![paint(&heading, BOLD)];
    // A terminal has room for those that need attention.
    let room = terminal.map_or(usize::MAX, |it| it.lines / 3).max(1);
    let needs_attention = |node: &&NodeStatus| {
        nodes.len() <= room
            || node.state != NodeState::Member
            || node.id == status.node
            || overview.is_drained(node)
    };
    let shown: Vec<_> = nodes.iter().filter(needs_attention).take(room).collect();
    let hidden = nodes.len() - shown.len();
    for node in shown {
        let own = if node.id == status.node { '*' } else { ' ' };
        let (since, why) = overview.since(node);
        let since = since.map(time::local).unwrap_or_default();
        // Scripts wait for the state `member` after a restart, also if the node is drained.
        let (state, why) = if overview.is_drained_member(node) {
            ("member", "drained".to_owned())
        } else {
            (overview.state_text(node), why.unwrap_or_default())
        };
        let why = match terminal {
            Some(terminal) => shorten(&why, terminal.columns.saturating_sub(before_reason)),
            None => why,
        };
        let state = format!("{state:10}");
        let state = match node.state {
            NodeState::Member if overview.is_drained(node) => paint(&state, YELLOW),
            NodeState::Member => state,
            _ => paint(&state, RED),
        };
        let release = column(releases.get(&node.id).map_or("", String::as_str));
        let line = format!("{own} {:width$}  {state}  {release}{since:19}  {why}", node.name);
        lines.push(line.trim_end().to_owned());
    }
    if hidden > 0 {
        lines.push(format!("  and {hidden} more nodes"));
    }
    if let Some(ArbiterRow { kind, location, ready, state_text, .. }) = arbiter {
        let state = format!("{state_text:10}");
        let state = if ready { state } else { paint(&state, RED) };
        let room = terminal.map_or(usize::MAX, |it| it.columns.saturating_sub(width + 16));
        let location = shorten(&location.unwrap_or_default(), room);
        lines.push(format!("  {kind:width$}  {state}  {location}").trim_end().to_owned());
    }
    lines
}

/// A table of the services. If a terminal has no room for all, those that do not run come first.
fn service_table(
    overview: &Overview,
    terminal: Option<Terminal>,
    paint: impl Fn(&str, &str) -> String,
) -> Vec<String> {
    let mut rows = overview.service_rows();
    let room = terminal.map_or(usize::MAX, |it| it.lines / 4).max(1);
    let hidden = rows.len().saturating_sub(room);
    if hidden > 0 {
        rows.sort_by_key(|row| row.state == ServiceState::Running.name());
        rows.truncate(room);
    }
    let columns = terminal.map_or(usize::MAX, |it| it.columns);
    let lines = services::table(&rows).into_iter().map(|it| shorten(&format!("  {it}"), columns));
    let lines = lines.enumerate().map(|(index, it)| if index == 0 { paint(&it, BOLD) } else { it });
    let more = (hidden > 0).then(|| format!("  and {hidden} more: see `cman service list`"));
    lines.chain(more).collect()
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
    use crate::{json::Json, tests::of_older_daemon};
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

    /// The last ones of these nodes are absent.
    fn overview(nodes: u32, absent: usize, events: usize) -> Overview {
        let ids = (1..=nodes).filter_map(NodeId::new);
        let mut nodes: Vec<_> = ids.map(|id| member_node(id, &format!("n{id}"))).collect();
        nodes.iter_mut().rev().take(absent).for_each(|node| node.state = NodeState::Dead);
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
        Overview { events, ..of_older_daemon(status, nodes) }
    }

    #[test]
    fn the_overview_fits_its_terminal() {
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
            let mut overview = overview(nodes, absent, 20);
            overview.diagnosis.problems =
                vec![Problem::new(ProblemCode::Other, "too long for one line ".repeat(4)); alarms];
            let text = text(&overview, Some(terminal));
            let plain = [RESET, BOLD, RED, GREEN, YELLOW];
            let text = plain.iter().fold(text, |text, colour| text.replace(colour, ""));
            let height = |line: &str| line.chars().count().div_ceil(columns).max(1);
            assert!(text.lines().map(height).sum::<usize>() < 24, "{text}");
            assert!(text.contains("absent") && text.contains("too long"), "{text}");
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
        overview.status.ports_bound = vec![0, 11];
        let groups = "\nGroups: crmd, lockspace data (n1 n3), port 11 (n1)\n";
        assert!(text(&overview, None).contains(groups), "{}", text(&overview, None));
    }

    #[test]
    fn scripts_get_the_services_line_of_release_0_3_0() {
        let mut overview = overview(3, 0, 0);
        overview.groups = None;
        assert!(text(&overview, None).contains("\nServices: unknown\n"));
        overview.groups = Some(Vec::new());
        assert!(text(&overview, None).contains("\nServices: none\n"));
        overview.status.ports_bound = vec![0, 11];
        assert!(text(&overview, None).contains("\nServices: port 11 (n1)\n"));
        let terminal = Terminal { lines: 24, columns: 80 };
        assert!(!text(&overview, Some(terminal)).contains("Services:"));
    }

    #[test]
    fn a_file_has_everything() {
        let text = text(&overview(64, 1, 1), None);
        assert_eq!(text.matches("  member").count(), 63);
        assert_eq!(text.matches("detected by a node with a long name").count(), 2, "{text}");
    }

    #[test]
    fn releases_are_shown_while_they_differ() {
        let mut overview = overview(3, 1, 0);
        let mut shown = |releases: [&str; 2]| {
            let nodes = overview.nodes.iter().zip(releases);
            let of =
                |(node, it): (&NodeStatus, &str)| NodeRelease { node: node.id, release: it.into() };
            overview.releases = nodes.map(of).collect();
            let json = serde_json::to_value(Json::new(&overview)).unwrap();
            let json = [0, 1, 2].map(|at| json["nodes"][at]["release"].as_str().map(String::from));
            (text(&overview, None), json)
        };
        let (text, json) = shown(["0.2.0", "0.2.0"]);
        assert!(!text.contains("RELEASE") && !text.contains("0.2.0"), "{text}");
        assert_eq!(json, [None, None, None]);
        let (text, json) = shown(["0.2.0", "0.10.0-rc1"]);
        for line in [
            "  NODE  STATE       RELEASE     SINCE",
            "* n1    member      0.2.0",
            "  n2    member      0.10.0-rc1",
        ] {
            assert!(text.contains(line), "{text}");
        }
        assert_eq!(json, [Some("0.2.0".into()), Some("0.10.0-rc1".into()), None]);
    }
}
