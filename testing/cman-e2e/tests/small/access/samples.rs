//! Provides a sample of each request of the client protocol, so that a test can compare the
//! daemon's permissions with the table of requests in SECURITY.md.
//!
//! Only the permission is tested, so a request may fail for any other reason. Most numbers and
//! names in the samples are therefore arbitrary.

use super::{absent_node, set_key};
use anyhow::Result;
use cman_client::ipc::{
    ClassicRequest, CorosyncRequest, Request,
    classic::BarrierChange,
    corosync::{Ring, change},
    fencing::GuardState,
    locks::KeeperRequest,
};
use cman_types::{
    BarrierName, Epoch, GroupName,
    lock::{LockKind, LockName, LockTerms, MoveTarget, Payload},
    witness::ViewName,
};

/// Returns each sample with its label in the table. The label is the name of the request's variant,
/// such as `Leave`. If an argument changes the permission, it follows: `Leave(remove)`.
pub(super) fn all() -> Result<Vec<(String, Request)>> {
    let ordinary = [general()?, classic()?, fencing(), corosync(), keeper()?].concat();
    let mut samples: Vec<_> =
        ordinary.into_iter().map(|request| (variant_name(&request), request)).collect();
    for (argument, request) in exceptions()? {
        samples.push((format!("{}({argument})", variant_name(&request)), request));
    }
    Ok(samples)
}

fn variant_name(request: &Request) -> String {
    let printed = match request {
        Request::Classic(inner) => format!("{inner:?}"),
        Request::Corosync(inner) => format!("{inner:?}"),
        Request::Keeper(inner) => format!("{inner:?}"),
        other => format!("{other:?}"),
    };
    printed.chars().take_while(char::is_ascii_alphabetic).collect()
}

pub(super) fn join(group: &str) -> Result<Request> {
    Ok(Request::GroupJoin { group: GroupName::new(group.as_bytes())?, pid: 1 })
}

/// Returns the requests that need another permission because of an argument, each with the table's
/// words for that argument.
fn exceptions() -> Result<Vec<(&'static str, Request)>> {
    let acquire = |terms| Request::Keeper(KeeperRequest::Acquire { id: 1, terms });
    let message = LockTerms { is_candidate: false, ..LockTerms::new(LockName::internal("1")?) };
    let unit = LockTerms { kind: LockKind::FencedUnit, ..LockTerms::new(LockName::new("unit")?) };
    let device_key = "runtime.votequorum.qdevice.1.name".to_owned();
    let user_key = || "uidgid.uid.61999".to_owned();
    Ok(vec![
        ("service/*", acquire(message.clone())),
        ("service/*", Request::Keeper(with_payload(message))),
        ("for a unit", acquire(unit)),
        ("cman-fence-*", join("cman-fence-roll-call")?),
        ("dlm:*", join("dlm:controld")?),
        ("of Pacemaker", join("cib\0")?),
        ("device", Request::Corosync(CorosyncRequest::KeyGet { key: device_key })),
        ("votes", set_key("quorum.expected_votes")),
        ("setting", set_key("quorum.device.heuristics.exec_check")),
        ("uidgid.*", set_key(&user_key())),
        ("uidgid.*", Request::Corosync(CorosyncRequest::KeyAdd { key: user_key(), number: 1 })),
        ("uidgid.*", Request::Corosync(CorosyncRequest::KeyDelete { key: user_key() })),
        ("remove", Request::Leave { remove: true, force: false }),
        ("remove", Request::Classic(ClassicRequest::Shutdown { anyway: true, remove: true })),
        ("reload", Request::Classic(ClassicRequest::SetConfigVersion { version: 0 })),
    ])
}

fn general() -> Result<Vec<Request>> {
    let group = GroupName::new(b"chat")?;
    Ok(vec![
        Request::ClusterState { measures_paths: true },
        Request::ClearOverlap { name: "db".into() },
        Request::Configuration,
        Request::FenceForecasts { forecasts: Vec::new() },
        Request::GroupFlush,
        join("chat")?,
        Request::GroupLeave { group: group.clone() },
        Request::GroupList,
        Request::GroupMembers { group: group.clone() },
        Request::GroupSend { group, payload: "hello".into(), safe: false },
        Request::Kill { node: absent_node() },
        Request::Leave { remove: false, force: false },
        Request::LockChanges { is_for_all: true, seen: 0 },
        Request::LockList { prefix: String::new() },
        Request::LockMove { name: LockName::new("job")?, target: MoveTarget::Elsewhere },
        Request::Logs,
        Request::MemberEvents,
        Request::NetworkPaths,
        Request::Nodes,
        Request::OutageReported { service: "db".into(), number: 1 },
        Request::PastEvents,
        Request::Recorder,
        Request::RedactedConfiguration,
        Request::RemoveSilent,
        Request::Status,
        Request::Subscribe,
        Request::Version,
    ])
}

/// The requests of the original cman's interface, apart from those about fencing.
fn classic() -> Result<Vec<Request>> {
    let name = BarrierName::new(b"barrier")?;
    let requests = [
        ClassicRequest::BarrierChange { name: name.clone(), change: BarrierChange::Enable },
        ClassicRequest::BarrierCheck { name: name.clone() },
        ClassicRequest::BarrierDelete { name: name.clone() },
        ClassicRequest::BarrierWait { name: name.clone() },
        ClassicRequest::BarrierRegister { name, flags: 0, nodes: 1 },
        ClassicRequest::DeviceGet,
        ClassicRequest::DevicePoll { available: false },
        ClassicRequest::DeviceRegister { name: "disk".into(), votes: 0 },
        ClassicRequest::DeviceUpdate { name: "disk".into(), votes: 0 },
        ClassicRequest::DeviceUnregister,
        ClassicRequest::Notify { on: false },
        ClassicRequest::NotifyViews { on: false },
        ClassicRequest::PortBind { port: 20 },
        ClassicRequest::PortIsBound { node: None, port: 20 },
        ClassicRequest::PortSend { to: None, port: 20, payload: "hello".into() },
        ClassicRequest::SetConfigVersion { version: 1 },
        ClassicRequest::SetDebug { mask: 0 },
        ClassicRequest::SetDirty,
        ClassicRequest::SetExpectedVotes { votes: 1 },
        ClassicRequest::SetVotes { node: None, votes: 1 },
        ClassicRequest::Shutdown { anyway: true, remove: false },
        ClassicRequest::ShutdownReply { agree: true },
    ];
    Ok(requests.map(Request::Classic).into())
}

fn fencing() -> Vec<Request> {
    let node = absent_node();
    let state = GuardState { at_ns: 0, driver: String::new(), programs: Vec::new(), resets: false };
    let requests = [
        ClassicRequest::FenceChecked { node, problem: "".into() },
        ClassicRequest::FenceDone { node, at: 1, period: 1, agent: "agent".into() },
        ClassicRequest::FenceFailed { node, problem: "".into() },
        ClassicRequest::FenceGet { node },
        ClassicRequest::FenceGuard { node, within_ms: 0 },
        ClassicRequest::FenceLifted { node },
        ClassicRequest::FenceOpen,
        ClassicRequest::FenceSet { node, at: 1, agent: "agent".into() },
        ClassicRequest::FenceSettle { node, unknown: Vec::new() },
        ClassicRequest::FenceStart { node, if_lost: true },
        ClassicRequest::FenceState,
        ClassicRequest::GuardWaits,
        ClassicRequest::GuardFollows { node, within_ms: 0, settings: 0 },
        ClassicRequest::ProposeConfig { base_version: 0, content: "".into() },
        ClassicRequest::GuardDoubts { why: "".into() },
        ClassicRequest::GuardSees { state },
    ];
    requests.map(Request::Classic).into()
}

/// The requests of programs that were written for corosync, and of tie-breakers.
fn corosync() -> Vec<Request> {
    let key = || "program.state".to_owned();
    let ring = ViewName { epoch: Epoch(1), coordinator: absent_node() }.into();
    let requests = [
        CorosyncRequest::CloseSession,
        CorosyncRequest::IsQuorate,
        CorosyncRequest::KeyAdd { key: key(), number: 1 },
        CorosyncRequest::KeyDelete { key: key() },
        CorosyncRequest::KeyGet { key: key() },
        CorosyncRequest::KeyNext { prefix: String::new(), after: String::new() },
        CorosyncRequest::KeyTrack { track: 1, key: key(), changes: change::ADD },
        CorosyncRequest::KeyUntrack { track: 1 },
        CorosyncRequest::KillBecause { node: absent_node(), reason: String::new() },
        CorosyncRequest::PollDevice { ring: Ring::default(), votes: false },
        CorosyncRequest::PollDeviceDated { ring: Ring::default(), confirmed_at_ns: 0 },
        CorosyncRequest::RingGet,
        CorosyncRequest::ShareMemory,
        CorosyncRequest::TrackQuorum { nodes: false, votes: false, current: false, changes: true },
        CorosyncRequest::VoteOnShutdown { on: false },
        CorosyncRequest::WatchRings,
        CorosyncRequest::WitnessAsk,
        CorosyncRequest::WitnessRegister,
        CorosyncRequest::WitnessShare,
        CorosyncRequest::WitnessStreak { streak: None },
        CorosyncRequest::WitnessVote { ring, confirmed_at_ns: 0 },
        CorosyncRequest::WitnessVoteWithTerms {
            ring,
            confirmed_at_ns: 0,
            clear_at_ns: 0,
            is_sole: false,
        },
    ];
    requests.into_iter().map(Request::Corosync).chain([set_key(&key())]).collect()
}

fn with_payload(terms: LockTerms) -> KeeperRequest {
    KeeperRequest::AcquireWithPayload { id: 1, terms, payload: vec![0].into() }
}

/// The requests of a *keeper*, which is a program that holds cluster-wide locks.
fn keeper() -> Result<Vec<Request>> {
    let requests = [
        KeeperRequest::Acquire { id: 1, terms: LockTerms::new(LockName::new("job")?) },
        with_payload(LockTerms::new(LockName::new("other job")?)),
        KeeperRequest::Amend { id: 1, payload: Payload::default() },
        KeeperRequest::Describe { id: 1, note: String::new() },
        KeeperRequest::Release { id: 1 },
        KeeperRequest::Sweep { remaining: Vec::new() },
    ];
    Ok(requests.map(Request::Keeper).into())
}
