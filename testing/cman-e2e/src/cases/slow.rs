//! Daemons are stopped for half a token under load: no message is lost, and messages flow soon
//! after they resume.

use super::{Scale, WatchedCluster};
use crate::{
    cluster::now_ns,
    figure::Figure,
    ordered::{Load, Members, Session, check},
    watch::ms_between,
};
use anyhow::{Context, Result, ensure};
use std::{thread::sleep, time::Duration};

/// How many nodes are in it.
const NODES: usize = 5;
/// The load of each member.
const LOAD: Load = Load { rate: 100, size: Some(1024) };
/// Messages must flow everywhere within this time after the daemon resumes.
const RESUMED_MS: f64 = 100.0;
/// Bound for steps that take no time of their own.
const SETTLED_MAX: Duration = Duration::from_secs(60);
/// How long all is well before and behind.
const CALM: Duration = Duration::from_secs(2);

/// An ordinary member stopped for half a token.
pub fn member_stopped(scale: &Scale) -> Result<Vec<Figure>> {
    let watched = WatchedCluster::new(scale, NODES)?;
    let member = *watched.ordinary()?.last().context("no member")?;
    stopped(&watched, scale, member, "a member")
}

/// The coordinator stopped for half a token.
pub fn coordinator_stopped(scale: &Scale) -> Result<Vec<Figure>> {
    let watched = WatchedCluster::new(scale, NODES)?;
    let coordinator = watched.coordinator()?;
    stopped(&watched, scale, coordinator, "the coordinator")
}

fn stopped(
    watched: &WatchedCluster,
    scale: &Scale,
    target: usize,
    who: &str,
) -> Result<Vec<Figure>> {
    let members = Members::start(&watched.cluster, LOAD, 0, SETTLED_MAX)?;
    sleep(CALM);
    let since = now_ns();
    watched.cluster.node(target)?.pause()?;
    sleep(scale.tokens(0.5));
    watched.cluster.node(target)?.resume()?;
    let resumed_ns = now_ns();
    sleep(CALM);
    let sessions = members.settle(&watched.cluster, SETTLED_MAX)?;
    check(&sessions)?;
    watched.watch.expect_unchanged(&watched.all, since)?;
    let mut resumed = 0.0_f64;
    for session in &sessions {
        ensure!(session.ended.is_none(), "{} lost its daemon: {:?}", session.me, session.ended);
        let at = resumed_at(session, resumed_ns)
            .with_context(|| format!("nothing came to {}", session.me))?;
        resumed = resumed.max(ms_between(resumed_ns, at));
    }
    let what = format!("{who} stopped for half a token: messages flow again after");
    Ok(vec![Figure::amount(what, resumed, "ms", RESUMED_MS)])
}

/// The arrival of the first message that was sent after that moment.
fn resumed_at(session: &Session, moment: u64) -> Option<u64> {
    session.received().find(|(_, received)| received.sent_at >= moment).map(|(at, _)| at)
}
