//! Logs who has asked for a change of the cluster, and who was refused.
//!
//! Any local client can cause such lines, so they are rate-limited. Each *subject*, such as a user,
//! has its own limit, so that a flood from one cannot hide the lines about another.

use super::peer::Peer;
use crate::log::rate_limit::RateLimitedLog;
use cman_io::{clock, lock::Lock};
use cman_ipc::{ClassicRequest, CorosyncRequest, Message, Request, locks::KeeperRequest};
use cman_reports::Content;
use cman_service::inquiry::Question;
use cman_types::{Instant, lock::LockTerms, text::one_line};
use std::collections::BTreeMap;

/// How many subjects have a rate limit of their own at a time. Further ones share a single limit.
const SUBJECTS_MAX: usize = 64;
/// The longest name from a request that is logged in full, in characters.
const NAME_LENGTH_MAX: usize = 255;

#[derive(Debug, Default)]
pub(crate) struct AccessLog {
    /// Limited for each user and kind of request, so that a harmless change cannot hide another.
    changes: Lock<RateLimits<(u32, u16)>>,
    /// Limited for each user.
    refused_requests: Lock<RateLimits<u32>>,
    /// Limited for each user.
    refused_connections: Lock<RateLimits<u32>>,
}

impl AccessLog {
    /// Logs a permitted request if it changes the cluster.
    pub(crate) fn on_request(&self, peer: &Peer, program: &str, request: &Request) {
        let Some(change) = change(request) else { return };

        let now = clock::now();
        let line = || format!("{peer} asks to {change}, with the program {program}");
        self.changes.lock().of((peer.user, kind(request)), now).info(now, line);
    }

    pub(crate) fn on_refused_request(&self, peer: &Peer, program: &str, request: &Request) {
        // `cman status` asks for the groups on every socket, and leaves them out if it is refused.
        // That refusal is routine, and is not logged.
        if *request == Request::GroupList {
            return;
        }

        let now = clock::now();
        let line = || format!("{peer} may not {}, with the program {program}", describe(request));
        self.refused_requests.lock().of(peer.user, now).warn(now, line);
    }

    pub(crate) fn on_refused_connection(&self, peer: &Peer, reason: &str) {
        let now = clock::now();
        let line = || format!("refused a connection of {peer}: {reason}");
        self.refused_connections.lock().of(peer.user, now).warn(now, line);
    }
}

/// A rate limit for each subject.
#[derive(Debug, Default)]
struct RateLimits<Subject> {
    by_subject: BTreeMap<Subject, RateLimitedLog>,
    shared: RateLimitedLog,
}

impl<Subject: Ord> RateLimits<Subject> {
    fn of(&mut self, subject: Subject, now: Instant) -> &mut RateLimitedLog {
        if self.by_subject.len() >= SUBJECTS_MAX && !self.by_subject.contains_key(&subject) {
            self.by_subject.retain(|_, log| log.has_logged_recently(now));
            if self.by_subject.len() >= SUBJECTS_MAX {
                return &mut self.shared;
            }
        }
        self.by_subject.entry(subject).or_default()
    }
}

fn kind(request: &Request) -> u16 {
    Message::Request(request.clone()).kind()
}

/// What the request asks for, if it changes the cluster.
fn change(request: &Request) -> Option<String> {
    // The command line tool sends its questions and orders to the programs that run services as the
    // payloads of lock requests (KP-16).
    if let Request::Keeper(KeeperRequest::AcquireWithPayload { terms, payload, .. }) = request
        && terms.name.is_internal()
    {
        return match Question::of(&LockTerms { payload: payload.clone(), ..terms.clone() })? {
            Question::Restart(service) => {
                Some(format!("restart the service {}", sanitized(&service)))
            }
            Question::Retry(service) => Some(format!("retry the service {}", sanitized(&service))),
            Question::AcceptLoss { service, node } => {
                Some(format!("start {} with outdated data on node {node}", sanitized(&service)))
            }
            _ => None,
        };
    }

    if request.permission().changes_cluster() { Some(describe(request)) } else { None }
}

/// What a request asks for, as a verb phrase. It never contains the value of a key, which could be
/// a secret.
fn describe(request: &Request) -> String {
    match request {
        Request::Kill { node } | Request::Corosync(CorosyncRequest::KillBecause { node, .. }) => {
            format!("remove node {node} from the cluster")
        }
        Request::Leave { .. } | Request::Classic(ClassicRequest::Shutdown { .. }) => {
            "stop this node".to_owned()
        }
        Request::RemoveSilent => "remove the silent members".to_owned(),
        Request::LockMove { name, .. } => format!("move the lock {name}"),
        Request::ClearOverlap { name } => format!("clear the overlap of {}", sanitized(name)),
        Request::Configuration => "read the whole configuration".to_owned(),
        Request::Recorder => "read the recording for a report".to_owned(),
        Request::GroupJoin { group, .. } => format!("join the group {group}"),
        Request::Keeper(KeeperRequest::Acquire { terms, .. }) => {
            format!("request the lock {}", terms.name)
        }
        Request::Corosync(
            CorosyncRequest::KeySet { key, .. }
            | CorosyncRequest::KeyDelete { key }
            | CorosyncRequest::KeyAdd { key, .. },
        ) => format!("change the key {}", sanitized(key)),
        Request::Classic(classic) => describe_classic(classic).unwrap_or_else(|| by_kind(request)),
        other => by_kind(other),
    }
}

fn describe_classic(request: &ClassicRequest) -> Option<String> {
    Some(match request {
        ClassicRequest::DeviceRegister { votes, .. }
        | ClassicRequest::DeviceUpdate { votes, .. } => {
            format!("give a quorum device {votes} votes")
        }
        ClassicRequest::DeviceUnregister => "remove the quorum device".to_owned(),
        ClassicRequest::FenceStart { node, .. } => format!("fence node {node}"),
        ClassicRequest::FenceSet { node, .. } | ClassicRequest::FenceDone { node, .. } => {
            format!("record that node {node} is fenced")
        }
        ClassicRequest::FenceLifted { node } => format!("unfence node {node}"),
        ClassicRequest::SetConfigVersion { .. } | ClassicRequest::ProposeConfig { .. } => {
            "load a new configuration".to_owned()
        }
        ClassicRequest::SetDebug { .. } => "change the debug log".to_owned(),
        ClassicRequest::SetDirty => "set the dirty flag".to_owned(),
        ClassicRequest::SetExpectedVotes { votes } => format!("set the expected votes to {votes}"),
        ClassicRequest::SetVotes { node: Some(node), votes } => {
            format!("set the votes of node {node} to {votes}")
        }
        ClassicRequest::SetVotes { node: None, votes } => {
            format!("set the votes of this node to {votes}")
        }
        _ => return None,
    })
}

fn by_kind(request: &Request) -> String {
    format!("send the request {:#06x}", kind(request))
}

/// A name that a client has chosen, made safe for one line of the log.
fn sanitized(name: &str) -> String {
    let shortened: String = name.chars().take(NAME_LENGTH_MAX).collect();
    one_line(&shortened)
}

#[cfg(test)]
mod tests {
    use super::*;
    use cman_types::NodeId;
    use std::time::Duration;

    #[test]
    fn many_users_share_one_rate_limit_until_others_are_quiet() {
        let mut limits = RateLimits::default();
        for user in 0..SUBJECTS_MAX * 2 {
            limits.of(user, Instant::ZERO).info(Instant::ZERO, String::new);
        }
        assert_eq!(limits.by_subject.len(), SUBJECTS_MAX);

        // A minute later all have been quiet, so their limits are dropped to make room for a new
        // user.
        let later = Instant::ZERO + Duration::from_secs(60);
        let new_user = usize::MAX;
        limits.of(new_user, later);
        assert_eq!(limits.by_subject.keys().collect::<Vec<_>>(), [&new_user]);
    }

    #[test]
    fn orders_to_keepers_count_as_changes_but_questions_do_not() {
        let change_of = |question: Question| {
            let terms = LockTerms::new(cman_types::lock::LockName::internal("1").unwrap());
            let payload = question.to_payload();
            change(&Request::Keeper(KeeperRequest::AcquireWithPayload { id: 1, terms, payload }))
        };
        assert_eq!(change_of(Question::Restart("db".into())).unwrap(), "restart the service db");
        assert_eq!(change_of(Question::Version(7)), None);

        let kill = Request::Kill { node: NodeId::new(2).unwrap() };
        assert_eq!(change(&kill).unwrap(), "remove node 2 from the cluster");
        assert_eq!(change(&Request::Status), None);
    }

    #[test]
    fn a_key_cannot_forge_a_line_of_the_log() {
        let key = format!("uidgid.\nforged{}", "x".repeat(10_000));
        let line = describe(&Request::Corosync(CorosyncRequest::KeyDelete { key }));
        assert!(!line.contains('\n') && line.len() < 2 * NAME_LENGTH_MAX, "{line}");
    }
}
