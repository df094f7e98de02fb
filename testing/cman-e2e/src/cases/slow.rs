//! Pauses a daemon briefly while all nodes send messages.
//!
//! The pause lasts half a *token*, which is the timeout after which a silent member counts as dead.
//! So the membership must not change, no message may be lost, and messages must flow again soon
//! after the daemon resumes.

use super::{Scale, WatchedCluster};
use crate::{
    cluster::now_ns,
    figure::Figure,
    ordered::{Load, Members, Session, check},
    timeout::TIMEOUT,
    watch::ms_between,
};
use anyhow::{Context, Result, ensure};
use std::{thread::sleep, time::Duration};

const NODES: usize = 5;
/// What each node sends.
const LOAD: Load = Load { rate: 100, size: Some(1024) };
/// Messages must flow everywhere within this time after the daemon resumes.
const RESUMED_MS: f64 = 100.0;
/// How long messages flow before the pause, and after it.
const UNDISTURBED: Duration = Duration::from_secs(2);

/// Pauses a member that is not the coordinator.
pub fn member_stopped(scale: &Scale) -> Result<Vec<Figure>> {
    let watched = WatchedCluster::new(scale, NODES)?;
    let member = *watched.ordinary()?.last().context("no member")?;
    pause_under_load(&watched, scale, member, "a member")
}

/// Pauses the coordinator, which puts all messages in order.
pub fn coordinator_stopped(scale: &Scale) -> Result<Vec<Figure>> {
    let watched = WatchedCluster::new(scale, NODES)?;
    let coordinator = watched.coordinator()?;
    pause_under_load(&watched, scale, coordinator, "the coordinator")
}

fn pause_under_load(
    watched: &WatchedCluster,
    scale: &Scale,
    target: usize,
    who: &str,
) -> Result<Vec<Figure>> {
    let seed = 0;
    let members = Members::start(&watched.cluster, LOAD, seed, TIMEOUT)?;
    sleep(UNDISTURBED);

    let since = now_ns();
    watched.cluster.node(target)?.pause()?;
    sleep(scale.tokens(0.5));
    watched.cluster.node(target)?.resume()?;
    let resumed_ns = now_ns();
    sleep(UNDISTURBED);

    let sessions = members.settle(&watched.cluster, TIMEOUT)?;
    check(&sessions)?;
    watched.watch.expect_unchanged(&watched.all, since)?;

    let mut longest_ms = 0.0_f64;
    for session in &sessions {
        ensure!(session.ended.is_none(), "{} lost its daemon: {:?}", session.me, session.ended);
        let at = first_arrival_after(session, resumed_ns)
            .with_context(|| format!("nothing came to {}", session.me))?;
        longest_ms = longest_ms.max(ms_between(resumed_ns, at));
    }
    let what = format!("{who} stopped for half a token: messages flow again after");
    Ok(vec![Figure::amount(what, longest_ms, "ms", RESUMED_MS)])
}

/// Returns when `session` received the first message that was sent at `moment` or later.
fn first_arrival_after(session: &Session, moment: u64) -> Option<u64> {
    session.received().find(|(_, received)| received.sent_at >= moment).map(|(at, _)| at)
}
