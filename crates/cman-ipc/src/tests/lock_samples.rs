//! One sample of each message about locks, services and diagnosis, for the tests of the encoding.
//! The values are arbitrary, and need not make sense together.

use super::samples::id;
use crate::{
    Event, EventMessage, Message, Reply, Request,
    event::{JobChange, JobEvent, NearMissEvent},
    fencing::{FenceForecast, FenceWait},
    locks::{Hindrance, KeeperEvent, KeeperRequest, ListedLock, LockChange, LockListChunk},
    reply::FileChunk,
    services::{InterruptionEvent, ServiceEvent, ServiceState},
};
use cman_types::lock::{LockKind, LockName, LockTerms, MoveTarget, Payload};

pub(super) fn all() -> Vec<Message> {
    let name = LockName::of_service("web").expect("a name");
    let node = id(3);
    let terms = LockTerms {
        kind: LockKind::FencedUnit,
        rank: 300,
        is_try: true,
        note: "starting".to_owned(),
        ..LockTerms::new(name.clone())
    };
    let payload = Payload::from(vec![1, 2, 3]);
    let hindrance = Hindrance::Fencing(vec![id(2), id(300)]);
    let change = LockChange::Busy(hindrance.clone());
    let requests = vec![ListedLock {
        node,
        terms: LockTerms { payload: payload.clone(), ..terms.clone() },
        token: Some(1 << 52),
        hindrance: Some(hindrance),
    }];

    let keeper = |request| Message::Request(Request::Keeper(request));
    let job = JobEvent { name: "backup".into(), node, token: 9, change: JobChange::Ended(3) };
    vec![
        keeper(KeeperRequest::Acquire { id: 1, terms: terms.clone() }),
        keeper(KeeperRequest::AcquireWithPayload { id: 1, terms, payload: payload.clone() }),
        keeper(KeeperRequest::Amend { id: 1, payload }),
        Message::Request(Request::LockChanges { is_for_all: true, seen: 300 }),
        Message::Reply(Reply::LockChanges(301)),
        keeper(KeeperRequest::Release { id: 2 }),
        keeper(KeeperRequest::Describe { id: 3, note: "stopping".into() }),
        keeper(KeeperRequest::Sweep { remaining: vec![name.clone()] }),
        Message::Keeper(KeeperEvent::Changed { id: 4, change }),
        Message::Request(Request::LockList { prefix: "service/".into() }),
        Message::Request(Request::LockMove { name, target: MoveTarget::Node(id(300)) }),
        Message::Reply(Reply::LockList(LockListChunk { requests, last: true })),
        Message::Event(EventMessage { at: 5, monotonic_ns: 6, event: service_event() }),
        Message::Event(EventMessage { at: 7, monotonic_ns: 8, event: interruption() }),
        Message::Event(EventMessage { at: 7, monotonic_ns: 8, event: near_miss() }),
        Message::Request(Request::ClusterState { measures_paths: true }),
        Message::Reply(Reply::ClusterState(FileChunk { bytes: vec![1, 2], last: true })),
        Message::Event(EventMessage { at: 7, monotonic_ns: 8, event: Event::Job(job) }),
        Message::Request(Request::FenceForecasts {
            forecasts: vec![FenceForecast { node, wait: FenceWait::Watchdog, ends_in_ms: Some(7) }],
        }),
        Message::Request(Request::OutageReported { service: "web".into(), number: 3 }),
        Message::Request(Request::ClearOverlap { name: "web".into() }),
    ]
}

fn service_event() -> Event {
    Event::Service(ServiceEvent {
        service: "web".into(),
        state: ServiceState::Down,
        node: Some(id(1)),
        previous: Some(id(2)),
        text: "it moved".into(),
    })
}

fn near_miss() -> Event {
    Event::NearMiss(NearMissEvent {
        node: id(2),
        length_ms: 3200,
        tolerance_ms: 5000,
        paused: true,
    })
}

fn interruption() -> Event {
    Event::Interruption(InterruptionEvent {
        service: "web".into(),
        node: id(2),
        unnoticed_ms: 1800,
        is_planned: false,
        cause: "n2 stopped responding".into(),
    })
}
