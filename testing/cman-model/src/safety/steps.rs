//! What can happen in the model of safety. "Step 1" and so on refer to the proof in
//! `docs/safety.md`.
//!
//! A *lease* is a node's permission to act. A member *grants* by promising not to leave the *hub*,
//! the node that hands out leases, for a while. The *tolerance* sets the length of a lease. A pair
//! of nodes has a *witness*, a log whose last *record* names the nodes that have its vote. A
//! record's *hold* is how long they may act after the next record was written. A machine's *guard*
//! lets the watchdog reset it if it writes without quorum.
//!
//! Each function changes the cluster, or returns `None` if its step is not allowed now. The times
//! are small, to keep the states few. No wait has a tick to spare, apart from its margin for drift,
//! so that no rule can hide the absence of another one.

use super::{
    Focus, Rule, Safety,
    state::{Cluster, NODES_MAX, Node, Nodes, Record, Tolerance, VICTIM},
};

/// The ticks for which all clocks agree after one of them has missed a tick. No lease or hold is
/// longer, so a margin of one tick covers the drift during any of them.
const DRIFT_INTERVAL: u8 = VOTE + LONG_LEASE;
/// A lease without a tolerance.
const BASE_LEASE: u8 = 1;
/// A lease with a tolerance.
const LONG_LEASE: u8 = 3;
/// How long a vote of the witness lasts after a read of the log.
const VOTE: u8 = 1;
/// The time from the end of a lease to the reset by the watchdog.
const RESET: u8 = 1;

/// One event. Its numbers are nodes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Step {
    /// A member grants, and the hub and the member both get a lease.
    Renew {
        /// The node that counts the grants.
        hub: usize,
        /// The node that grants. If it is the hub itself, no other node has granted.
        member: usize,
    },
    /// The same, but the member does not read the heartbeat with its lease yet.
    RenewLate {
        /// The node that counts the grants.
        hub: usize,
        /// The node whose daemon is paused, or whose network is slow.
        member: usize,
    },
    /// The member reads that heartbeat.
    ReadLate(usize),
    /// A member grants, but the hub does not read that yet.
    GrantLate {
        /// The node whose daemon is paused, or whose network is slow.
        hub: usize,
        /// The node that grants.
        member: usize,
    },
    /// The hub reads that grant.
    ReadGrant(usize),
    /// These nodes install a view, with this tolerance.
    Install(Nodes, Tolerance),
    /// One node of a pair proposes a view without its partner, and creates a record for it.
    ProposeAlone(usize),
    /// A node creates the next record of the witness.
    WriteLog(usize),
    /// A node reads the last record, which may renew its vote and its lease.
    ReadLog(usize),
    /// The only node that the last record names renews its lease without reading the log.
    RenewSoleVote(usize),
    /// This node switches the first one off with a fence agent, and tells the members of its view.
    RunAgent(usize),
    /// A machine crashes, and boots.
    Reboot(usize),
    /// One tick passes.
    Tick,
    /// One tick passes, but the clock and the watchdog of this machine miss it.
    TickWithout(usize),
    /// A node takes the lock. With [`Focus::Times`], it starts to write at once.
    TakeLock(usize),
    /// The keeper of a node starts to write, any time after it has got the lock.
    StartWriting(usize),
    /// A node stops writing, and releases the lock.
    StopWriting(usize),
    /// The same, but another member gets the lock without waiting for absent nodes.
    HandOver {
        /// The holder.
        from: usize,
        /// Its heir.
        to: usize,
    },
}

impl Safety {
    /// A cluster that has just installed its first view.
    pub(super) fn new_cluster(&self) -> Cluster {
        let view = self.all_nodes();
        let mut nodes = [Node::default(); NODES_MAX];
        nodes[..self.size].fill(Node { view, ..self.blank_node() });
        let record = Record { members: view, hold: VOTE + BASE_LEASE, earlier: VOTE + BASE_LEASE };
        Cluster { nodes, record, next_drift: 0, better_informed: None }
    }

    /// Carries out one step.
    pub(super) fn take(&self, step: Step, cluster: &mut Cluster) -> Option<()> {
        match step {
            Step::Renew { hub, member } => {
                let lease = self.renew(cluster, hub, member)?;
                extend(&mut cluster.nodes[member].lease, lease);
            }
            Step::RenewLate { hub, member } => {
                // One late heartbeat at a time keeps the number of states small.
                require(cluster.nodes.iter().all(|node| node.unread_lease == 0))?;
                cluster.nodes[member].unread_lease = self.renew(cluster, hub, member)?;
            }
            Step::ReadLate(node) => {
                let node = &mut cluster.nodes[node];
                extend(&mut node.lease, core::mem::take(&mut node.unread_lease));
            }
            Step::GrantLate { hub, member } => {
                require(hub != member && cluster.nodes.iter().all(|node| node.unread_grant == 0))?;
                let lease_before = cluster.nodes[hub].lease;
                cluster.nodes[hub].unread_grant = self.renew(cluster, hub, member)?;
                cluster.nodes[hub].lease = lease_before;
            }
            Step::ReadGrant(node) => {
                let node = &mut cluster.nodes[node];
                extend(&mut node.lease, core::mem::take(&mut node.unread_grant));
            }
            Step::Install(members, tolerance) => self.install(cluster, members, tolerance)?,
            Step::ProposeAlone(node) => {
                require(cluster.nodes[node].view == self.all_nodes())?;
                cluster.nodes[node].is_proposing = true;
                self.write_log(cluster, node)?;
            }
            Step::WriteLog(node) => self.write_log(cluster, node)?,
            Step::ReadLog(node) => self.read_log(cluster, node)?,
            Step::RenewSoleVote(node) => {
                let node = &mut cluster.nodes[node];
                // A view without the partner gets even this vote only after the usual wait.
                let counts = node.view == self.all_nodes() || node.witness_wait == Some(0);
                require(node.has_sole_vote && counts)?;
                extend(&mut node.lease, VOTE + lease_for(node.tolerance));
            }
            Step::RunAgent(node) => {
                require(node != VICTIM && !cluster.nodes[node].view.has(VICTIM))?;
                require(cluster.nodes[node].view.has(node))?;
                self.reboot(cluster, VICTIM);
                for member in cluster.in_view_of(node) {
                    member.has_fencing_report = true;
                }
            }
            Step::Reboot(node) => self.reboot(cluster, node),
            Step::Tick => {
                count_down(&mut cluster.next_drift);
                self.tick(cluster, self.all_nodes());
            }
            Step::TickWithout(node) => {
                require(cluster.next_drift == 0)?;
                if self.obeys(Rule::ClocksRun) {
                    cluster.next_drift = DRIFT_INTERVAL;
                }
                self.tick(cluster, self.all_nodes().without(Nodes::only(node)));
            }
            Step::TakeLock(node) => self.take_lock(cluster, node)?,
            Step::StartWriting(node) => self.start_writing(&mut cluster.nodes[node])?,
            Step::StopWriting(node) => stop_writing(cluster, node)?,
            Step::HandOver { from, to } => self.hand_over(cluster, from, to)?,
        }

        // Any interruption of quorum ends the locks of a node for good (LK-03). That matters only
        // if a start can be late.
        if self.focus == Focus::Locks {
            for node in &mut cluster.nodes {
                node.has_lost_lock = node.holds_lock() && (node.has_lost_lock || node.lease == 0);
            }
        }
        Some(())
    }

    /// How long one node has to wait for a time that another node measures.
    fn with_margin(&self, ticks: u8) -> u8 {
        if self.obeys(Rule::MarginForDrift) { ticks + 1 } else { ticks }
    }

    /// Steps 1 and 2: a lease ends before the promises behind it, and needs a majority. Returns
    /// the lease that the hub's next heartbeat carries.
    fn renew(&self, cluster: &mut Cluster, hub: usize, member: usize) -> Option<u8> {
        // The hub and one other member are a majority, both of two nodes and of three.
        require(hub != member || !self.obeys(Rule::Majority))?;
        let Node { view, tolerance, .. } = cluster.nodes[hub];
        require(view.has(member) && cluster.nodes[member].view == view)?;
        require(!cluster.nodes[hub].is_proposing && !cluster.nodes[member].is_proposing)?;

        // The member promises, and the hub notes the lease that it gives.
        let lease = lease_for(tolerance);
        extend(&mut cluster.nodes[member].promises[hub], self.with_margin(lease));
        extend(&mut cluster.nodes[hub].promises[member], self.with_margin(lease));
        extend(&mut cluster.nodes[hub].lease, lease);
        Some(lease)
    }

    /// Step 3: a view waits for the leases that it leaves out.
    fn install(&self, cluster: &mut Cluster, members: Nodes, tolerance: Tolerance) -> Option<()> {
        let absent = self.all_nodes().without(members);
        for member in members.iter() {
            let has_promise = absent.iter().any(|node| cluster.nodes[member].promises[node] > 0);
            require(!has_promise || !self.obeys(Rule::WaitForPromises))?;
        }

        // The new lock table consists of what the members report about themselves (step 8).
        let is_holder = |member: &usize| {
            let member = &cluster.nodes[*member];
            member.holds_lock() && (member.lease > 0 || self.obeys(Rule::HeldUntilStopped))
        };
        let holders = members.iter().filter(is_holder).fold(Nodes::default(), Nodes::with);
        if self.has_agent() {
            self.merge_fencing_reports(cluster, members);
        }

        for member in members.iter() {
            // A lease runs on only in a view that can have quorum.
            let keeps_lease = members.count() > 1 || self.has_vote_alone(cluster, member);
            let node = &mut cluster.nodes[member];
            if !keeps_lease {
                node.lease = 0;
            }

            // The wait for the guards starts over when a member is lost, and is not running while
            // no node is absent (step 7).
            if node.view.without(members).count() > 0 || absent.count() == 0 {
                node.guard_wait = self.with_margin(RESET);
            }

            node.view = members;
            node.holders = holders;
            node.is_proposing = false;
            node.unread_lease = 0;
            node.unread_grant = 0;
            self.set_tolerance(node, tolerance);
        }
        Some(())
    }

    /// Step 7: a fencing counts for one loss only, and the later loss wins when nodes meet.
    fn merge_fencing_reports(&self, cluster: &mut Cluster, members: Nodes) {
        let others = members.without(Nodes::only(VICTIM));
        let is_fenced = if members.has(VICTIM) {
            // A new period begins, of which only these members know.
            match others.count() {
                0 => {}
                1 => cluster.better_informed = others.iter().next().and_then(|n| n.try_into().ok()),
                _ => cluster.better_informed = None,
            }
            if !self.obeys(Rule::FencingEndsWithReturn) {
                return;
            }
            false
        } else if others.count() > 1 {
            match cluster.better_informed.take() {
                Some(node) if self.obeys(Rule::LaterReportWins) => {
                    cluster.nodes[usize::from(node)].has_fencing_report
                }
                _ => others.iter().any(|node| cluster.nodes[node].has_fencing_report),
            }
        } else {
            return;
        };

        for node in others.iter() {
            cluster.nodes[node].has_fencing_report = is_fenced;
        }
    }

    /// Step 4: the witness moves its vote only after the loser's leases have ended.
    fn write_log(&self, cluster: &mut Cluster, writer: usize) -> Option<()> {
        let (members, hold) = self.question(cluster, writer);
        let last = cluster.record;
        // The writer must have read the last record, and must want something else than it says.
        let wait_left = cluster.nodes[writer].witness_wait?;
        require(members.has(writer) && (last.members, last.hold) != (members, hold))?;

        // A new vote has to wait for the last record's hold, and for what remains of earlier ones.
        let earlier = self.with_margin(last.hold).max(wait_left);
        cluster.record = Record { members, hold, earlier };
        if self.obeys(Rule::SoleVoteEndsFirst) {
            cluster.nodes[writer].has_sole_vote = false;
        }
        for node in &mut cluster.nodes {
            node.witness_wait = None;
        }
        self.read_log(cluster, writer)
    }

    /// A node learns of the last record, and renews its vote if that record has the members and the
    /// hold that the node wants.
    fn read_log(&self, cluster: &mut Cluster, reader: usize) -> Option<()> {
        // A node that the record leaves out gets no vote from it, and must not write the next one.
        let record = cluster.record;
        require(record.members.has(reader) || !self.obeys(Rule::OnlyNamedNodesWrite))?;

        let wait = match self.removed {
            Some(Rule::WaitForWitness) => 0,
            Some(Rule::WaitForEarlierHolds) => self.with_margin(VOTE + BASE_LEASE),
            _ => record.earlier,
        };
        cluster.nodes[reader].witness_wait.get_or_insert(wait);

        // A node that still has the view of the whole pair, and that the record still names, has
        // never lost the vote. So its vote counts without a wait, although the real daemon
        // sometimes waits. That it is still named is certain only if the check above applies.
        let is_whole_pair = cluster.nodes[reader].view == self.all_nodes();
        let has_kept_vote = is_whole_pair && self.obeys(Rule::OnlyNamedNodesWrite);
        let vote_counts = has_kept_vote || cluster.nodes[reader].witness_wait == Some(0);

        // The node gets at once the longest lease that this renewal of its vote could support.
        if vote_counts && self.question(cluster, reader) == (record.members, record.hold) {
            let node = &mut cluster.nodes[reader];
            let unlimited = VOTE + lease_for(node.tolerance);
            let lease = if self.obeys(Rule::LeaseWithinHold) { record.hold } else { unlimited };
            extend(&mut node.lease, lease);
            node.has_sole_vote |= self.focus == Focus::Locks && record.members.count() == 1;
        }
        Some(())
    }

    /// The members and the hold for which a node wants a vote. A whole pair gets its long leases
    /// from each other, so its record has a short hold (W-21).
    fn question(&self, cluster: &Cluster, asker: usize) -> (Nodes, u8) {
        let node = &cluster.nodes[asker];
        let members = if node.is_proposing { Nodes::only(asker) } else { node.view };
        let tolerance = if members == self.all_nodes() { Tolerance::Low } else { node.tolerance };
        (members, VOTE + lease_for(tolerance))
    }

    /// Whether the witness votes for a view of only this node, and that vote counts.
    fn has_vote_alone(&self, cluster: &Cluster, node: usize) -> bool {
        cluster.record.members == Nodes::only(node) && cluster.nodes[node].witness_wait == Some(0)
    }

    /// Step 5: a node that has forgotten its promises assumes the worst.
    fn reboot(&self, cluster: &mut Cluster, node: usize) {
        let Node { tolerance, promises, has_fencing_report, .. } = cluster.nodes[node];

        // The disk keeps the long length until all promises fit into the short one (step 6).
        let has_long_promise = promises.iter().any(|&left| left > self.with_margin(BASE_LEASE));
        let is_long_stored = has_long_promise && self.obeys(Rule::StoredPromiseLength);
        let stored_lease = if is_long_stored { LONG_LEASE } else { lease_for(tolerance) };

        let mut booted = Node { tolerance, has_fencing_report, ..self.blank_node() };
        if self.obeys(Rule::WaitAfterBoot) {
            for other in self.all_nodes().without(Nodes::only(node)).iter() {
                booted.promises[other] = self.with_margin(stored_lease);
            }
        }
        cluster.nodes[node] = booted;
    }

    fn blank_node(&self) -> Node {
        Node { guard_wait: self.with_margin(RESET), ..Node::default() }
    }

    /// Step 6: a change of the tolerance shortens no wait.
    fn set_tolerance(&self, node: &mut Node, tolerance: Tolerance) {
        node.tolerance = tolerance;
        if !self.obeys(Rule::PromisesKeepTheirLength) {
            let longest = self.with_margin(lease_for(tolerance));
            node.promises = node.promises.map(|left| left.min(longest));
        }
    }

    /// Step 7: a node without quorum is fenced. One tick passes on the `running` clocks.
    fn tick(&self, cluster: &mut Cluster, running: Nodes) {
        for index in running.iter() {
            let node = &mut cluster.nodes[index];
            let has_quorum = node.lease > 0;

            // The wait for the guards of absent nodes starts over without quorum.
            let counts = has_quorum || !self.obeys(Rule::GuardWaitNeedsQuorum);
            if counts && node.view != self.all_nodes() {
                count_down(&mut node.guard_wait);
            } else {
                node.guard_wait = self.with_margin(RESET);
            }

            count_down(&mut node.lease);
            if self.obeys(Rule::LeaseCountsFromSending) {
                count_down(&mut node.unread_lease);
            }
            if self.obeys(Rule::HubLeaseCountsFromSending) {
                count_down(&mut node.unread_grant);
            }
            for timer in node.promises.iter_mut().chain(&mut node.witness_wait) {
                count_down(timer);
            }

            // The guard renews the watchdog of a writer only while it has quorum.
            if node.is_writing && self.obeys(Rule::Watchdog) {
                node.watchdog = if has_quorum { RESET } else { node.watchdog - 1 };
                if node.watchdog == 0 {
                    self.reboot(cluster, index);
                }
            }
        }
    }

    /// Step 8: the lock waits for members and for absent nodes.
    fn take_lock(&self, cluster: &mut Cluster, taker: usize) -> Option<()> {
        let node = &mut cluster.nodes[taker];
        let view_and_fenced =
            if node.has_fencing_report { node.view.with(VICTIM) } else { node.view };
        let are_absent_fenced = view_and_fenced == self.all_nodes() || node.guard_wait == 0;
        require(node.lease > 0 || !self.obeys(Rule::LockNeedsQuorum))?;
        require(node.holders.count() == 0 || !self.obeys(Rule::OneHolderInTable))?;
        require(are_absent_fenced || !self.obeys(Rule::WaitForFencing))?;

        grant(cluster, taker)?;
        match self.focus {
            Focus::Times => self.start_writing(&mut cluster.nodes[taker]),
            Focus::Locks => Some(()),
        }
    }

    /// Step 8: a keeper checks its lock for the last time, and starts.
    fn start_writing(&self, node: &mut Node) -> Option<()> {
        require(node.has_grant && (node.lease > 0 || !self.obeys(Rule::LockNeedsQuorum)))?;
        require(!node.has_lost_lock || !self.obeys(Rule::GrantEndsWithTenure))?;

        node.has_grant = false;
        node.is_writing = true;
        node.watchdog = RESET;
        Some(())
    }

    /// Step 8: an heir need not wait for absent nodes, because its predecessor has.
    fn hand_over(&self, cluster: &mut Cluster, from: usize, to: usize) -> Option<()> {
        let holder = cluster.nodes[from];
        let heir = cluster.nodes[to];
        require(from != to && heir.view == holder.view && holder.view.has(to) && heir.lease > 0)?;
        require(heir.holders == Nodes::only(from))?;
        require(!holder.has_lost_lock || !self.obeys(Rule::HandoverNeedsTenure))?;

        stop_writing(cluster, from)?;
        grant(cluster, to)
    }
}

fn grant(cluster: &mut Cluster, taker: usize) -> Option<()> {
    require(!cluster.nodes[taker].holds_lock())?;
    cluster.nodes[taker].has_grant = true;
    for member in cluster.in_view_of(taker) {
        member.holders = member.holders.with(taker);
    }
    Some(())
}

/// A writer may stop at any time, but never has to: its unmount may hang for ever.
fn stop_writing(cluster: &mut Cluster, writer: usize) -> Option<()> {
    let node = &mut cluster.nodes[writer];
    require(node.holds_lock())?;

    node.has_grant = false;
    node.is_writing = false;
    node.watchdog = 0;
    for member in cluster.in_view_of(writer) {
        member.holders = member.holders.without(Nodes::only(writer));
    }
    Some(())
}

const fn lease_for(tolerance: Tolerance) -> u8 {
    match tolerance {
        Tolerance::Low => BASE_LEASE,
        Tolerance::High => LONG_LEASE,
    }
}

fn require(condition: bool) -> Option<()> {
    condition.then_some(())
}

fn extend(timer: &mut u8, ticks: u8) {
    *timer = ticks.max(*timer);
}

const fn count_down(timer: &mut u8) {
    *timer = timer.saturating_sub(1);
}
