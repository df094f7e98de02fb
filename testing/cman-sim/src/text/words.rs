//! Formats protocol frames and log lines for the output of text scenarios. That output is compared
//! with a file, so it leaves out times and random numbers.
//!
//! - A view, or a proposed view (ballot), is written as its epoch and coordinator: `e4/n1`.
//! - A *unit* is the content of one data frame. It is written as its sender and number: `n1/3`.
//! - An *order record* gives units their positions in the view's sequence: `7:n1/3`.

use cman_types::{Epoch, NodeId, NodeSet, ViewId, VoteChange};
use cman_wire::{
    Frame,
    frame::{FlushReply, Holdings, OrderRecord, Propose, RecoveryPlan, Run, ViewEnd},
};
use core::fmt::Display;

/// Nodes without state take their first epoch from the wall clock. This is the time in seconds at
/// which the simulated wall clocks start.
const EPOCH_BEGIN: u64 = 1_764_000_000;

/// Frames name a member by its index in a view. This looks up its node id.
pub type Names<'a> = dyn Fn(ViewId, u16) -> Option<NodeId> + 'a;

/// An epoch, counted from the beginning of the world.
#[must_use]
pub fn epoch(epoch: Epoch) -> String {
    match epoch.0.checked_sub(EPOCH_BEGIN) {
        Some(since) => format!("e{since}"),
        None => format!("e{}", epoch.0),
    }
}

/// A view by its epoch and coordinator.
#[must_use]
pub fn view(view: ViewId) -> String {
    format!("{}/{:?}", epoch(view.epoch), view.coordinator.node)
}

/// Nodes in braces.
pub fn nodes(nodes: impl IntoIterator<Item = NodeId>) -> String {
    list(nodes.into_iter().map(|node| format!("{node:?}")))
}

fn list(items: impl IntoIterator<Item = impl Display>) -> String {
    let items: Vec<_> = items.into_iter().map(|item| item.to_string()).collect();
    format!("{{{}}}", items.join(" "))
}

/// Shortens a line of the log: without times, random numbers and explanations. `None` if a text
/// scenario shows the event in another way.
#[must_use]
pub fn shorten(line: &str) -> Option<String> {
    let (node, event) = line.split_once(' ')?;
    // The script traces frames by itself, and commands stand in the scenario already.
    if event.starts_with("sends ") || event.starts_with("executes ") {
        return None;
    }

    // Of a new view, keep only the epoch, and which nodes have joined or left.
    if let Some(installed) = event.strip_prefix("installs e") {
        let (number, text) = installed.split_once(' ')?;
        let epoch = epoch(Epoch(number.parse().ok()?));
        let changes = text.split("; ").filter(|part| part.starts_with("node "));
        let changes: Vec<_> = changes.map(first_clause).collect();
        return Some(format!("{node} installs {epoch}: {}", changes.join(", ")));
    }

    if event.starts_with("starts as ") {
        return Some(format!("{node} starts"));
    }

    let (word, text) = event.split_once(": ").unwrap_or((event, ""));
    match word {
        "notes" | "warns" => Some(format!("{node} {word}: {}", first_clause(text))),
        "is hit" | "ends" => Some(format!("{node} {event}")),
        _ => Some(format!("{node} {}", first_clause(event))),
    }
}

/// Cuts a sentence off where its explanation begins.
fn first_clause(sentence: &str) -> &str {
    let ends = [" (", ": ", "; ", ", ", " for "].into_iter().filter_map(|end| sentence.find(end));
    ends.min().and_then(|end| sentence.get(..end)).unwrap_or(sentence)
}

/// The name of a kind of frame.
#[must_use]
pub fn name(frame: &Frame) -> &'static str {
    match frame {
        Frame::Heartbeat(heartbeat) if heartbeat.acting => "ActingHeartbeat",
        Frame::Heartbeat(_) => "Heartbeat",
        Frame::HeartbeatReply(_) => "HeartbeatReply",
        Frame::RelayRequest(_) => "RelayRequest",
        Frame::RelayOffer(_) => "RelayOffer",
        Frame::Relay(_) => "Relay",
        Frame::Hello(_) => "Hello",
        Frame::Probe(_) => "Probe",
        Frame::ProbeAck(_) => "ProbeAck",
        Frame::DataProbe(_) => "DataProbe",
        Frame::Configuration(_) => "Configuration",
        Frame::ConfigurationReply(_) => "ConfigurationReply",
        Frame::Reject(_) => "Reject",
        Frame::Propose(_) => "Propose",
        Frame::FlushReply(_) => "FlushReply",
        Frame::Nack(_) => "Nack",
        Frame::InstallPending(_) => "InstallPending",
        Frame::RecoveryPlan(_) => "RecoveryPlan",
        Frame::RecoveryStatus(_) => "RecoveryStatus",
        Frame::Install(_) => "Install",
        Frame::ViewSuperseded(_) => "ViewSuperseded",
        Frame::Leave(_) => "Leave",
        Frame::Stopped(_) => "Stopped",
        Frame::Challenge(_) => "Challenge",
        Frame::ChallengeResponse(_) => "ChallengeResponse",
        Frame::Data(_) => "Data",
        Frame::Sequence(_) => "Sequence",
        Frame::RepairRequest(_) => "RepairRequest",
        Frame::Ack(_) => "Ack",
        Frame::ChangeVotes(_) => "ChangeVotes",
    }
}

/// Whether a frame is of this kind, or relays a frame of this kind.
#[must_use]
pub fn is(frame: &Frame, kind: &str) -> bool {
    let inner = matches!(frame, Frame::Relay(relay) if is(&relay.frame, kind));
    inner || name(frame) == kind
}

/// All names of kinds of frames.
pub const ALL: [&str; 30] = [
    "Heartbeat",
    "ActingHeartbeat",
    "HeartbeatReply",
    "RelayRequest",
    "RelayOffer",
    "Hello",
    "Probe",
    "ProbeAck",
    "DataProbe",
    "Configuration",
    "ConfigurationReply",
    "Reject",
    "Propose",
    "FlushReply",
    "Nack",
    "InstallPending",
    "RecoveryPlan",
    "RecoveryStatus",
    "Install",
    "ViewSuperseded",
    "Leave",
    "Stopped",
    "Challenge",
    "ChallengeResponse",
    "Data",
    "Sequence",
    "RepairRequest",
    "Ack",
    "ChangeVotes",
    "Relay",
];

/// A frame with its content.
#[must_use]
pub fn describe(frame: &Frame, names: &Names<'_>) -> String {
    let kind = name(frame);
    match frame {
        Frame::Relay(relay) => format!(
            "relay for {:?} to {:?}: {}",
            relay.origin.node,
            relay.target.node,
            describe(&relay.frame, names)
        ),
        Frame::Propose(propose) => describe_propose(propose),
        Frame::FlushReply(flush) => describe_flush_reply(flush, names),
        Frame::Nack(nack) => format!("Nack {} {:?}", view(nack.ballot), nack.reason),
        Frame::InstallPending(commit) => format!("InstallPending {}", view(commit.view)),
        Frame::RecoveryPlan(recover) => describe_recovery_plan(recover, names),
        Frame::RecoveryStatus(recovered) => {
            format!("RecoveryStatus {} missing {}", view(recovered.ballot), recovered.missing)
        }
        Frame::Install(install) => format!("Install {}", view(install.ballot)),
        Frame::ViewSuperseded(newer) => {
            format!("ViewSuperseded {} {}", view(newer.view), nodes(newer.members.iter()))
        }
        Frame::Leave(leave) => format!("Leave {:?}", leave.member.node),
        Frame::Stopped(stopped) => format!("Stopped {}", view(stopped.ballot)),
        Frame::ChangeVotes(request) => format!("ChangeVotes{}", vote_change(Some(request.change))),
        Frame::Hello(hello) => {
            format!("Hello {:?} receives from {}", hello.kind, nodes(hello.receives_from.iter()))
        }
        Frame::Reject(reject) => format!("Reject {:?}", reject.reason),
        Frame::Data(data) => {
            let run = Run { sender: data.sender, from: data.unit, count: 1 };
            format!("Data {}", units(data.view, run, names))
        }
        Frame::Sequence(order) => {
            let runs = order.runs.iter().map(|run| units(order.view, *run, names));
            format!("Sequence from {} {} stable {}", order.first, list(runs), order.stable)
        }
        Frame::RepairRequest(request) => {
            let asked = request.units.iter().map(|&asked| unit_range(request.view, asked, names));
            let records = match request.records {
                None => String::new(),
                Some((from, u64::MAX)) => format!(" records from {from}"),
                Some((from, to)) => format!(" records {from}-{to}"),
            };
            format!("RepairRequest {}{records}", list(asked))
        }
        Frame::Configuration(config) => format!("Configuration {}", config.file.id.version),
        Frame::Ack(ack) => format!("Ack held {} sent {}", ack.held, ack.sent),
        _ => kind.to_owned(),
    }
}

fn describe_propose(propose: &Propose) -> String {
    let members = nodes(propose.members.iter().map(|member| member.id.node));
    let named = |word: &str, set: &NodeSet| match set.iter().next() {
        Some(_) => format!(" {word} {}", nodes(set.iter())),
        None => String::new(),
    };
    let departing = named("departing", &propose.departing);
    let changes =
        propose.changes.iter().map(|change| format!("{:?} {:?}", change.node, change.reason));
    let ballot = view(propose.ballot);
    let votes = vote_change(propose.vote_change);
    format!("Propose {ballot} {members}{departing} {}{votes}", list(changes))
}

fn vote_change(change: Option<VoteChange>) -> String {
    match change {
        Some(VoteChange::Votes { node, votes }) => format!(" votes of {node:?}: {votes}"),
        Some(VoteChange::Expected { votes }) => format!(" expected votes: {votes}"),
        None => String::new(),
    }
}

/// A member's answer to a proposal: the view that it comes from (its origin), the ballots whose
/// outcome it does not know, and what it holds of the messages of that view.
fn describe_flush_reply(flush: &FlushReply, names: &Names<'_>) -> String {
    let pending = match flush.pending.as_slice() {
        [] => String::new(),
        pending => format!(" pending {}", list(pending.iter().map(|&ballot| view(ballot)))),
    };
    let Some(origin) = flush.origin else {
        return format!("FlushReply {} from no view{pending}", view(flush.ballot));
    };
    let Holdings { delivered, stable, units, records } = &flush.holdings;
    let held = units.iter().map(|&held| unit_range(origin, held, names));
    let records = records.iter().map(|record| order_record(origin, record, names));
    format!(
        "FlushReply {} from {}{pending} delivered {delivered} stable {stable} units {} records {}",
        view(flush.ballot),
        view(origin),
        list(held),
        list(records)
    )
}

/// The proposer's plan. It has one *lineage* for each view from which members come, with the rest
/// of that view's sequence.
fn describe_recovery_plan(recover: &RecoveryPlan, names: &Names<'_>) -> String {
    let lineage = |lineage: &ViewEnd| {
        let members = nodes(lineage.members.iter());
        let Some(origin) = lineage.origin else { return format!("{members} from no view") };
        let sequence = lineage.sequence.iter().map(|record| order_record(origin, record, names));
        format!("{members} from {} stable {} {}", view(origin), lineage.stable, list(sequence))
    };
    let lineages: Vec<_> = recover.plan.lineages.iter().map(lineage).collect();
    format!("RecoveryPlan {} {}", view(recover.ballot), lineages.join("; "))
}

/// Units of one sender: `n1/3`, or `n1/3-5`. An unknown sender is shown by its index: `?5/3`.
fn units(view: ViewId, run: Run, names: &Names<'_>) -> String {
    let sender = names(view, run.sender);
    let sender = sender.map_or(format!("?{}", run.sender), |node| format!("{node:?}"));
    match run.count {
        1 => format!("{sender}/{}", run.from),
        count => format!("{sender}/{}-{}", run.from, run.from + u64::from(count) - 1),
    }
}

/// Units with the position of the first, as in `7:n1/3`. Units without a position are `-:n1/3`.
fn order_record(view: ViewId, record: &OrderRecord, names: &Names<'_>) -> String {
    let units = units(view, record.run, names);
    match record.first {
        0 => format!("-:{units}"),
        position => format!("{position}:{units}"),
    }
}

/// Like [`units`], for frames that give a range as the sender's index, the first unit and the last.
fn unit_range(view: ViewId, (sender, from, last): (u16, u64, u64), names: &Names<'_>) -> String {
    let count = u32::try_from(last.saturating_sub(from) + 1).unwrap_or(u32::MAX);
    units(view, Run { sender, from, count }, names)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shortens_log_lines() {
        let shorten = |line: &str| shorten(line).unwrap_or_default();
        let installs = "n1 installs e1764000005 [1, 2]: view 1764000005 installed: members 1,2; \
                        coordinator 1; node 3 was evicted (no heartbeat for 2004 ms, detected by \
                        node 1); answers took 0 ms, recovery 1 ms";
        assert_eq!(shorten(installs), "n1 installs e5: node 3 was evicted");
        assert_eq!(shorten("n1 starts as n1/i5/abcdef, state Intact"), "n1 starts");
        assert_eq!(
            shorten("n2 notes: coordinator 1 is silent; this node"),
            "n2 notes: coordinator 1 is silent"
        );
        assert_eq!(
            shorten("n2 warns: node 3 is delayed for 941 ms: it"),
            "n2 warns: node 3 is delayed"
        );
        assert_eq!(shorten("n3 inquorate, 1 of 2: quorum lost: 1 of 3"), "n3 inquorate");
        assert_eq!(shorten("n3 ends: Crashed"), "n3 ends: Crashed");
        assert_eq!(shorten("n3 sends [Propose] e7"), "");
    }

    #[test]
    fn units_are_named_by_their_senders() {
        let view = ViewId {
            epoch: Epoch(EPOCH_BEGIN + 4),
            coordinator: cman_types::MemberId {
                node: NodeId::new(1).unwrap(),
                incarnation: cman_types::Incarnation(1),
                salt: cman_types::Salt::default(),
            },
        };
        // The member with index 1 is n1, and that with index 2 is n2. All others are unknown.
        let names = |_, index: u16| NodeId::new(u32::from(index)).filter(|node| node.get() < 3);
        let run = |sender, count| Run { sender, from: 7, count };

        assert_eq!(units(view, run(2, 1), &names), "n2/7");
        assert_eq!(units(view, run(2, 3), &names), "n2/7-9");
        assert_eq!(units(view, run(5, 1), &names), "?5/7");
        assert_eq!(order_record(view, &OrderRecord { first: 0, run: run(1, 1) }, &names), "-:n1/7");
        assert_eq!(order_record(view, &OrderRecord { first: 3, run: run(1, 1) }, &names), "3:n1/7");
        assert_eq!(unit_range(view, (1, 4, 6), &names), "n1/4-6");
        assert_eq!(super::view(view), "e4/n1");
    }
}
