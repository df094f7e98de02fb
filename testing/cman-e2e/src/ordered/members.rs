//! Runs a test client on each node of a cluster. All of them are members of one process group, and
//! send messages to it. Each records what it sends and receives, in one *session* per connection to
//! its daemon.

use super::{
    member::{Load, Member},
    session::Session,
};
use crate::cluster::Cluster;
use anyhow::{Context, Result};
use std::time::Duration;

/// The members, in the order of their nodes.
#[derive(Debug)]
pub struct Members(Vec<Member>);

impl Members {
    /// Starts a sending member on each node, and waits up to `bound` until all are in the group.
    pub fn start(cluster: &Cluster, load: Load, seed: u64, bound: Duration) -> Result<Self> {
        let start = |(node, number)| Member::start(node, "ordered", load, seed ^ number);
        let all = cluster.nodes().zip(1..).map(start).collect::<Result<_>>()?;
        let members = Self(all);
        members.wait_together(cluster, bound)?;
        Ok(members)
    }

    /// Returns the member on a node. Nodes are numbered from 1.
    pub fn on(&self, node: usize) -> Result<&Member> {
        let member = node.checked_sub(1).and_then(|index| self.0.get(index));
        member.with_context(|| format!("nobody is on node {node}"))
    }

    /// Tells all members to start or to stop sending.
    pub fn send(&self, sending: bool) {
        for member in &self.0 {
            member.send(sending);
        }
    }

    /// Waits until each member sees a group of the full size. Returns how long that took.
    pub fn wait_together(&self, cluster: &Cluster, bound: Duration) -> Result<Duration> {
        self.wait(cluster, "a group of all", bound, |member| member.group_size() == self.0.len())
    }

    /// Waits until `condition` holds for each member. Returns how long that took.
    pub fn wait(
        &self,
        cluster: &Cluster,
        what: &str,
        bound: Duration,
        condition: impl Fn(&Member) -> bool,
    ) -> Result<Duration> {
        cluster.wait_until(what, bound, |_| Ok(self.0.iter().all(&condition)))
    }

    /// Stops sending, and waits until each member has received its own messages and no more events
    /// arrive. Then stops the members, and returns all their sessions.
    pub fn settle(self, cluster: &Cluster, bound: Duration) -> Result<Vec<Session>> {
        self.send(false);
        let all_confirmed = |_: &Cluster| Ok(self.0.iter().all(Member::is_quiet));
        let confirmed = cluster.wait_until("everything sent come back", bound, all_confirmed);

        // Other members may receive a message later than its sender, so wait for a second in which
        // no member gets an event.
        let mut before = Vec::new();
        let silent = cluster.wait_until("silent", bound, |_| {
            std::thread::sleep(Duration::from_secs(1));
            let now: Vec<_> = self.0.iter().map(Member::seen).collect();
            Ok(std::mem::replace(&mut before, now.clone()) == now)
        });

        let sessions = self.finish()?;
        confirmed.with_context(|| {
            let counts = sessions.iter().filter(|session| session.ended.is_none()).map(|session| {
                let own = session
                    .received()
                    .filter(|(_, received)| received.session == session.number)
                    .count();
                format!("{}: {} of {} came back\n", session.me, own, session.sent.len())
            });
            counts.collect::<String>()
        })?;
        silent?;
        Ok(sessions)
    }

    /// Stops all members and returns their sessions. The connections stay open until all have
    /// stopped, so that none records the departure of another.
    fn finish(self) -> Result<Vec<Session>> {
        for member in &self.0 {
            member.end();
        }
        let histories: Result<Vec<_>> = self.0.into_iter().map(Member::finish).collect();
        let (sessions, _connections): (Vec<_>, Vec<_>) = histories?.into_iter().unzip();
        Ok(sessions.into_iter().flatten().collect())
    }
}
