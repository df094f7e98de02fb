//! The overview as text for people.

use crate::{Health, Overview, json::ArbiterRow, older_daemons, services, time, wrap::wrap};
use cman_client::ipc::{
    NodeStatus, forecast::Outlook, nodes::NodeState, problems::Severity, services::ServiceState,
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

/// The heading of a column.
const RELEASE: &str = "RELEASE";

/// Follows the line `Services:`, which would otherwise mislead a person who reads a saved status.
const NOT_SERVICES: &str =
    "(These are the process groups again, for older scripts. They are not services of cman.)";

/// The size of a terminal.
#[derive(Clone, Copy, Debug)]
pub struct Terminal {
    /// Lines.
    pub lines: usize,
    /// Characters of a line.
    pub columns: usize,
}

impl Terminal {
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
    let columns = width(terminal);
    let headline = wrap(&verdict.summary(), columns, 2);
    let mut lines: Vec<_> =
        headline.iter().map(|line| paint(line, &format!("{BOLD}{head}"))).collect();
    // Without quorum, the reason is the main problem. With quorum it is only background.
    let mut background = wrap(&verdict.reason(), columns, 2);
    if !overview.status.quorum.quorate {
        lines.append(&mut background);
    }
    background.extend(notes(overview, terminal));
    add_paragraph(&mut lines, service_table(overview, terminal, paint));

    let mut below = Vec::new();
    add_paragraph(&mut below, nodes(overview, terminal, paint));
    add_paragraph(&mut below, background);

    // Each paragraph follows an empty line, and the cursor needs one too.
    let height = terminal.map_or(usize::MAX, |terminal| terminal.lines);
    let room = |used: usize| height.saturating_sub(used + 2);
    let problems = verdict.troubles().map(|finding| problem(finding, overview, columns, paint));
    let problems = fitting(problems.collect(), room(lines.len() + below.len()));
    add_paragraph(&mut lines, problems);
    lines.append(&mut below);

    let mut events = overview.last_events();
    events.drain(..events.len().saturating_sub(room(lines.len() + 1)));
    if !events.is_empty() {
        lines.extend([String::new(), paint("  LAST EVENTS", BOLD)]);
        lines.extend(events.iter().flat_map(|event| fit(&format!("  {event}"), terminal, 4)));
    }
    lines.join("\n") + "\n"
}

fn width(terminal: Option<Terminal>) -> usize {
    terminal.map_or(COLUMNS_MAX, |terminal| terminal.columns.min(COLUMNS_MAX))
}

/// Cuts a long line off on a terminal, which has few lines, and wraps it elsewhere.
fn fit(line: &str, terminal: Option<Terminal>, indent: usize) -> Vec<String> {
    match terminal {
        Some(_) => vec![shorten(line, width(terminal))],
        None => wrap(line, COLUMNS_MAX, indent),
    }
}

fn add_paragraph(lines: &mut Vec<String>, paragraph: Vec<String>) {
    if !paragraph.is_empty() {
        lines.push(String::new());
        lines.extend(paragraph);
    }
}

/// The programs that use the cluster, the advice about its feature level, and the state of its key.
fn notes(overview: &Overview, terminal: Option<Terminal>) -> Vec<String> {
    let mut lines = Vec::new();
    if let Some(groups) = overview.groups().filter(|groups| !groups.is_empty()) {
        lines.extend(fit(&format!("Groups: {}", groups.join(", ")), terminal, 2));
    }
    if terminal.is_none() {
        lines.extend(services_line(overview));
    }
    if let Some(note) = older_daemons::level_note(&overview.status) {
        lines.extend(fit(&format!("Note: {note}"), terminal, 2));
    }
    if overview.status.daemon.notes.iter().any(|note| note == EARLIER_KEY_NOTE) {
        lines.extend(fit(&format!("Note: {EARLIER_KEY_NOTE}"), terminal, 2));
    }
    lines
}

/// The text of a problem, followed by the log of its failed unit.
fn problem(
    finding: &Finding,
    overview: &Overview,
    columns: usize,
    paint: impl Fn(&str, &str) -> String,
) -> Vec<String> {
    let colour = if finding.severity == Severity::Critical { RED } else { YELLOW };
    let text = wrap(&format!("! {}.", finding.text), columns, 2);
    let log = finding.log.iter().flat_map(|(node, line)| {
        wrap(&format!("    log on {}: {line}", name(*node, &overview.nodes)), columns, 6)
    });
    text.iter().map(|line| paint(line, colour)).chain(log).collect()
}

/// The line in which releases up to 0.3.0 list the groups. It remains for their scripts.
fn services_line(overview: &Overview) -> Option<String> {
    let list = match overview.groups() {
        Some(groups) if !groups.is_empty() => format!("{}\n  {NOT_SERVICES}", groups.join(", ")),
        _ if !overview.managed_services.is_empty() => return None,
        Some(_) => "none".to_owned(),
        None => "unknown".to_owned(),
    };
    Some(format!("Services: {list}"))
}

/// The lines of as many problems as fit. The most urgent one is shown even if it does not.
fn fitting(problems: Vec<Vec<String>>, room: usize) -> Vec<String> {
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
fn nodes(
    overview: &Overview,
    terminal: Option<Terminal>,
    paint: impl Fn(&str, &str) -> String,
) -> Vec<String> {
    let Overview { nodes, status, .. } = overview;
    let columns = width(terminal);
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
    let mut shown: Vec<_> = nodes.iter().filter(needs_attention).collect();
    shown.sort_by_cached_key(|node| name_order(&node.name));
    shown.truncate(room);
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
        let room = columns.saturating_sub(before_reason);
        let why = match terminal {
            Some(_) => shorten(&why, room),
            None => wrap(&why, room, 0).join(&format!("\n{:before_reason$}", "")),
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
        let room = terminal.map_or(usize::MAX, |_| columns.saturating_sub(width + 16));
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
    if rows.is_empty() {
        return Vec::new();
    }
    // The problems below the table have the outlook, and the reason in full.
    rows.iter_mut().for_each(|row| row.outlook = Outlook::default());
    let room = terminal.map_or(usize::MAX, |it| it.lines / 4).max(1);
    let hidden = rows.len().saturating_sub(room);
    if hidden > 0 {
        rows.sort_by_key(|row| row.state == ServiceState::Running.name());
        rows.truncate(room);
    }
    let mut table = services::table(&rows).into_iter().map(|line| format!("  {line}"));
    let heading = table.next().unwrap_or_default();
    let last_column = heading.rfind(' ').map_or(0, |space| space + 1);
    let mut lines = vec![paint(&heading, BOLD)];
    for (line, row) in table.zip(&rows) {
        match row.reason {
            Some(_) => lines.push(shorten(&line, width(terminal))),
            None => lines.extend(fit(&line, terminal, last_column)),
        }
    }
    for sentence in rows.iter().filter_map(services::ServiceRow::copies_sentence) {
        lines.push(shorten(&format!("  {sentence}"), width(terminal)));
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
        assert!(
            text(&overview, None).contains("\nServices: port 11 (n1)\n  (These are the process")
        );
        let terminal = Terminal { lines: 24, columns: 80 };
        assert!(!text(&overview, Some(terminal)).contains("Services:"));
    }

    #[test]
    fn a_file_has_everything() {
        let text = text(&overview(64, 1, 1), None);
        assert_eq!(text.matches("  member").count(), 63);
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
