//! Handles the events that nodes report, and passes them to the checkers.
//!
//! Some events ask for work, such as a disk write, which the world then simulates. Others report a
//! new view, a delivery, or a change of quorum, and are checked. This file also copies each node's
//! lease to the *lease page* of its host, where clients would read it, and checks that lease.
//!
//! `index` is always the index of a host. Most checks apply only to *observed* hosts, which are
//! those of the cluster under test. While `rules_vary` is set, the nodes may count votes or time
//! differently, and the checks that assume one set of rules are skipped.

use cman_node::{Event, Rejection, Status, ViewEvent};
use cman_types::{MemberId, NodeId, ViewId};
use cman_wire::frame::{MembershipReason, RejectReason};
use std::{collections::VecDeque, rc::Rc};

use super::World;
use crate::{
    checkers::{
        agreement, confirmed, connected_majority, decided, freshness, incarnations, lease, lineage,
        memory, messages::Phase, nonces, protection, quorum_exclusion, votes::VoteCount,
    },
    clock::nanos,
    cluster::Cluster,
    coverage::CoveragePoint,
    host::{LeasePage, StopReason},
    violation::{Check, Violation},
    witness,
};

impl World {
    /// Handles all events that the node of a host has queued.
    pub(super) fn handle_node_events(&mut self, index: usize) {
        let mut batch = VecDeque::new();
        // When a view ends, a node reports some last deliveries, a `Transitional` event, further
        // deliveries, and then the next view. The checkers need to know in which of these phases a
        // delivery is. So all events are fetched first, to see whether a `Transitional` is coming.
        let mut is_after_transitional = false;
        let mut had_events = false;
        while let Some(running) = &mut self.hosts[index].running {
            batch.extend(core::iter::from_fn(|| running.node.poll_event()));
            let is_view_ending = batch.iter().any(|event| matches!(event, Event::Transitional(_)));
            let Some(event) = batch.pop_front() else { break };
            had_events = true;
            self.digest.event(self.now, index, &event);
            match event {
                Event::Deliver(deliver) => {
                    let phase = if is_after_transitional {
                        Phase::Transitional
                    } else if is_view_ending {
                        Phase::Closing
                    } else {
                        Phase::Working
                    };
                    let check = self.handle_delivery(index, &deliver, phase);
                    self.note_check(check);
                }
                Event::Transitional(_) => is_after_transitional = true,
                Event::Job(_) => {}
                Event::LockConflict(_) => self.lock_conflicts += 1,
                Event::Returned(news) => {
                    self.lock_conflicts += news.conflicts.len();
                    if let Some(returns) = &mut self.returns {
                        returns.push((index, news));
                    }
                }
                // No simulated client waits for these events.
                Event::QueueReady | Event::Announced { .. } => {}
                Event::ConfigReceived { .. }
                | Event::ConfigSwitched { .. }
                | Event::ConfigRefused { .. } => self.handle_config_event(index, event),
                Event::Client { session, event } => {
                    let check = self.handle_client_event(index, session, event);
                    self.note_check(check);
                }
                Event::Group { listeners, event } => {
                    self.handle_group_event(index, &listeners, &event)
                }
                Event::View(event) => {
                    is_after_transitional = false;
                    let check = self.handle_view(index, &event);
                    self.note_check(check);
                }
                Event::Quorum { quorate, votes, needed, text, .. } => {
                    self.handle_quorum(index, quorate);
                    self.log(index, || {
                        let word = if quorate { "quorate" } else { "inquorate" };
                        format!("{word}, {votes} of {needed}: {text}")
                    });
                }
                Event::VoteChangeDone { ticket, result } => {
                    self.changing_votes.remove(&index);
                    if result.is_ok() {
                        self.coverage.count_one(CoveragePoint::VoteChanges);
                    }
                    self.log(index, || format!("answers vote change {ticket}: {result:?}"));
                }
                Event::Device { text, .. } => self.handle_device(index, &text),
                Event::DeviceAsked { ballot, .. } => self.ask_device(index, ballot),
                Event::Store(store) => self.write(index, store),
                Event::Remember { number, memory } => {
                    self.hosts[index].disk.unwritten_memory = Some((number, memory.into()));
                    self.write_memory(index);
                }
                Event::LastWill(will) => self.hosts[index].last_will = Some(will),
                Event::Notice { warning, text, .. } => self
                    .log(index, || format!("{}: {text}", if warning { "warns" } else { "notes" })),
                Event::NearMiss(near_miss) => self.log(index, || format!("notes {near_miss:?}")),
                Event::Left => self.handle_stop(index, StopReason::Left, "left"),
                Event::Fatal { text, rejection } => self.handle_fatal(index, &text, rejection),
            }
        }

        if had_events {
            self.has_waited |= self.hosts[index].has_waited();
            self.check_services(index);
        }
    }

    fn handle_fatal(&mut self, index: usize, text: &str, rejection: Option<Rejection>) {
        if let Some(rejection) = &rejection
            && rejection.reason == RejectReason::Disallowed
        {
            self.handle_disallowed(index, rejection.by);
        }
        let reason = rejection.map(|rejection| rejection.reason);
        self.handle_stop(index, StopReason::Fatal(reason), text);
    }

    /// Tells the witness and the quorum device of a host for which members they are to vote. A
    /// *ring* is a series of views with the same members. If two hosts run with the same node id,
    /// only the first has a quorum device.
    fn report_ring(&mut self, index: usize, ring: ViewId) {
        witness::wake(self, index, self.now + nanos(witness::REACTION));
        let node = self.hosts[index].node;
        let is_first_host = self.hosts.iter().position(|host| host.node == node) == Some(index);
        if is_first_host && let Some(device) = &mut self.quorum_device {
            device.report(node, ring);
            // The report may come from a newly started program, which a broken cable cuts off too.
            self.disconnect_device_if_cut_off(index);
        }
    }

    /// A node asks its quorum device to vote for a proposed view.
    fn ask_device(&mut self, index: usize, ballot: ViewId) {
        if let Some(running) = &mut self.hosts[index].running {
            running.device_asked_at.get_or_insert(self.now);
        }
        self.report_ring(index, ballot);
    }

    /// The quorum device of a host became available or unavailable.
    fn handle_device(&mut self, index: usize, text: &str) {
        self.log(index, || format!("notes: {text}"));
        let host = &self.hosts[index];
        let status =
            host.running.as_ref().map(|running| running.node.status(host.clock.local(self.now)));
        let alive = status.and_then(|status| status.device).filter(|device| device.alive);
        match alive {
            Some(device) => self.votes.devices.insert(host.node, device.votes),
            None => self.votes.devices.remove(&host.node),
        };
    }

    /// The node of a host has installed a view.
    fn handle_view(&mut self, index: usize, event: &ViewEvent) -> Check {
        let view = &event.view;
        self.report_ring(index, event.ring);

        let host = &mut self.hosts[index];
        let Some(running) = &mut host.running else { return Ok(()) };
        running.config_of_view = Some(running.node.config_id());
        running.device_asked_at = None;
        if !host.observed {
            running.view = Some(Rc::new(view.clone()));
            return Ok(());
        }
        let me = running.me;

        let nodes: Vec<u32> = view.nodes().map(NodeId::get).collect();
        self.log(index, || {
            format!("installs e{} {nodes:?}: {}", view.id.epoch, event.text.replace('\n', " "))
        });
        self.check_view(index, me, event)?;
        self.count_view(me, event);

        if let Some(running) = &mut self.hosts[index].running {
            let left = event.reasons.iter().filter(|change| event.left.contains(&change.node));
            running.left.extend(left.map(|change| (change.node, change.reason)));
            let earlier = running.view.replace(Rc::new(view.clone()));
            running.earlier_view = earlier.map(|view| (self.now, view));
            // A view that only switches the configuration does not count as a change in the status.
            running.views += u32::from(!event.is_switch());
        }
        self.installed.push((self.now, index));
        Ok(())
    }

    /// Runs all checkers of views, and adds the view to the history.
    fn check_view(&mut self, index: usize, me: MemberId, event: &ViewEvent) -> Check {
        let view = &event.view;
        let cluster = Rc::clone(&self.hosts[index].cluster);
        let previous = self.hosts[index].view().map(|view| view.id);

        // These checkers need the history as it was before this view.
        agreement::check(&self.history, &me, view)?;
        agreement::check_ring(&mut self.history, &me, view.id, event.ring)?;
        confirmed::check(&self.history, &me, view)?;
        decided::check(&self.history, &me, previous, view)?;
        if !self.rules_vary {
            // The token timeout is the time for which a member may be silent.
            let token = nanos(cluster.silence_limit());
            let heartbeat = nanos(cluster.heartbeat_interval());
            incarnations::check(&self.history, self.now, token, &me, previous, event)?;
            self.stalled_nodes.check(self.now, heartbeat, index, &me, event)?;
        }
        self.epochs.check(index, &me, view.id)?;

        let previous = self.history.install(self.now, me, view.id, view.ids());
        lineage::check(&self.history, &me, previous, event)?;
        protection::merged(&self.history, &me, previous, view.id)?;
        self.messages.install(me, previous, view.id)?;
        self.groups.install(me, previous, view.id)?;
        self.ports.install(me, previous, view.id, &event.transitional)?;
        self.votes.install(&cluster, me, view);
        Ok(())
    }

    /// Counts a view in the coverage table. Its reasons count only once, on the coordinator.
    fn count_view(&mut self, me: MemberId, event: &ViewEvent) {
        self.coverage.count_one(CoveragePoint::Views);
        if event.view.id.coordinator != me {
            return;
        }

        let has_reason = |reason| event.reasons.iter().any(|change| change.reason == reason);
        if has_reason(MembershipReason::Lagging) {
            self.coverage.count_one(CoveragePoint::Laggards);
        }
        if has_reason(MembershipReason::Merged) {
            self.coverage.count_one(CoveragePoint::Merges);
        }
    }

    /// A node can crash after it has installed a view, but before it has reported that. It may
    /// already have told other nodes what it learned in that view, so the checker of votes must
    /// know of the view.
    pub(super) fn drain_events_of_crashed(&mut self, index: usize) {
        let host = &mut self.hosts[index];
        if !host.observed {
            return;
        }
        let Some(running) = &mut host.running else { return };
        let me = running.me;
        let cluster = Rc::clone(&host.cluster);
        while let Some(event) = running.node.poll_event() {
            let Event::View(event) = event else { continue };
            self.votes.install(&cluster, me, &event.view);
        }
    }

    fn handle_quorum(&mut self, index: usize, quorate: bool) {
        let host = &mut self.hosts[index];
        // A configuration counts as agreed once the node has had quorum with it.
        match &mut host.unwritten_config {
            Some(config) => config.agreed |= quorate,
            None => host.config_agreed |= quorate,
        }

        let Some(running) = &mut self.hosts[index].running else {
            return;
        };
        if running.reported_quorate && !quorate {
            running.reported_quorate = false;
            self.lost_quorum.push((self.now, index));
            self.coverage.count_one(CoveragePoint::LeaseExpiries);
            let check = self.check_connected_majority(index);
            self.note_check(check);
            return;
        }
        running.reported_quorate = quorate;
        if quorate {
            self.propose_file(index);
        }
    }

    /// A host has lost quorum. That is an error if it belongs to a majority whose members could all
    /// reach each other.
    fn check_connected_majority(&self, index: usize) -> Check {
        if self.votes.may_split_brain {
            return Ok(());
        }
        let cluster = self.hosts[index].in_force();
        // The checker also gets the hosts that have lost quorum at about the same time.
        let recent = self.now.saturating_sub(2 * nanos(cluster.heartbeat_interval()));
        let lost = self.lost_quorum.iter().rev().take_while(|(at, _)| *at >= recent);
        let lost: Vec<usize> = lost.map(|&(_, host)| host).collect();
        let suffice = |members: &[_]| self.is_majority(cluster, members);
        connected_majority::check(self.now, &self.hosts, &self.losses, index, &lost, suffice)
    }

    /// Whether these running nodes are a majority for certain.
    #[must_use]
    pub fn is_majority(&self, cluster: &Cluster, members: &[MemberId]) -> bool {
        let voting: Vec<_> = members.iter().copied().filter(|id| !self.abstains(id.node)).collect();
        self.votes.suffice(cluster, &voting, |member| {
            let host = self.hosts.iter().find(|host| host.me() == Some(*member))?;
            VoteCount::of(host.running.as_ref()?.node.status(host.clock.local(self.now)))
        })
    }

    /// The node `by` has rejected the node of a host, because that node carries state from another
    /// partition. The rejected node stops.
    fn handle_disallowed(&mut self, index: usize, by: NodeId) {
        let check = protection::ended(&self.hosts, index, by);
        self.note_check(check);
        self.coverage.count_one(CoveragePoint::Disallowed);
        let host = &mut self.hosts[index];
        host.disallowed = true;
        if let Some(running) = &mut host.running {
            running.stop_expected = true;
        }
    }

    /// The node of a host stops by itself. That fails the run, unless the node was told to stop, or
    /// a configuration may have removed it.
    pub(super) fn handle_stop(&mut self, index: usize, end: StopReason, text: &str) {
        let host = &self.hosts[index];
        let expected =
            host.running.as_ref().is_none_or(|running| running.stop_expected) || !host.observed;
        // The simulator does not track which configuration the cluster has agreed on. So it excuses
        // the stop if any configuration of the run omits the node.
        let is_removed = self.rules_vary
            && self.config_files.iter().any(|config| config.position(host.node).is_none());
        if !expected && !is_removed {
            let what = format!("stops without a request: {text}");
            self.fail(Violation::new("unexpected stop", &[host.node], what));
        }
        self.log(index, || format!("stops: {text}"));
        self.end(index, end);
    }

    /// Copies the lease deadline of a node to the published page of its host.
    pub(super) fn publish(&mut self, index: usize) {
        if self.configurations_change {
            quorum_exclusion::forget_ended_pairs(self.now, &mut self.hosts);
        }
        let host = &mut self.hosts[index];
        let Some(running) = &host.running else {
            return;
        };

        let deadline = running.node.lease_deadline();
        let until = host.lease_end();
        let has_new_view = match (&running.view, &host.lease_page.view) {
            (Some(new), Some(old)) => !Rc::ptr_eq(new, old),
            (new, old) => new.is_some() != old.is_some(),
        };
        let is_extended = until > host.lease_page.until;
        if is_extended || has_new_view || until != host.lease_page.until {
            host.lease_page =
                LeasePage { until, deadline, view: running.view.clone(), me: Some(running.me) };
        }

        let check = self.check_lease(index, is_extended, has_new_view);
        self.note_check(check);
    }

    /// Checks the lease page of a host. Most checks are needed only if the lease has been extended,
    /// or has moved to a new view.
    fn check_lease(&mut self, index: usize, is_extended: bool, has_new_view: bool) -> Check {
        // `configurations_change` adds checks. In a run that changes configurations, even hosts
        // that are not observed must not have quorum apart from each other.
        if self.configurations_change && (is_extended || has_new_view) {
            lease::has_its_configuration(self.now, &self.hosts[index])?;
            quorum_exclusion::check_all(self.now, &self.hosts, index)?;
            let others = quorum_exclusion::other_clusters(self.now, &self.hosts, index);
            self.hosts[index].other_clusters.extend(others);
        }
        let host = &self.hosts[index];
        if !host.observed {
            return Ok(());
        }
        lease::reported_correctly(self.now, host)?;
        if !(is_extended || has_new_view) || !host.claims_quorum(self.now) {
            return Ok(());
        }

        if !self.votes.may_split_brain {
            quorum_exclusion::check(self.now, &self.hosts, index)?;
        }
        // `rules_vary` removes checks: those below assume that all nodes count votes alike.
        if self.rules_vary {
            return lease::has_its_configuration(self.now, host);
        }

        let (Some(me), Some(view)) = (host.lease_page.me, host.lease_page.view.clone()) else {
            return Ok(());
        };
        // An extended lease must rest on the grants, which are promises of support, of enough
        // nodes. A quorum device sends no grants, so its votes are taken off. The check needs the
        // configured votes to be the real ones.
        if is_extended && !self.votes.may_differ(&host.cluster) {
            let needed = self.votes.needed(&host.cluster);
            let needed = needed.saturating_sub(host.cluster.device_votes);
            let votes_of = |node| host.cluster.votes_of(node);
            lease::rests_on_grants(&self.history, host, needed, votes_of)?;
        }
        let cluster = Rc::clone(&host.cluster);
        self.votes.check(&cluster, &me, &view)
    }

    /// Compares the status of a node with its events and with the real state.
    pub(super) fn check_state(&mut self, index: usize) {
        let stalled = self.is_stalled(index);
        let host = &self.hosts[index];
        if stalled || !host.observed {
            return;
        }
        let Some(running) = &host.running else { return };

        let status = running.node.status(host.clock.local(self.now));
        let check = freshness::check(host, &status)
            .and_then(|()| self.check_status(index, &status))
            .and_then(|()| {
                running.node.stream_stats().map_or(Ok(()), |stats| memory::check(host.node, &stats))
            })
            .and_then(|()| nonces::check(&self.ledger));
        self.note_check(check);
    }

    /// Checks that the status, which tools show, agrees with the node's events and its lease page.
    fn check_status(&self, index: usize, status: &Status) -> Check {
        let host = &self.hosts[index];
        let Some(running) = &host.running else {
            return Ok(());
        };
        let fail = |what: String| Err(Violation::new("status is correct", &[host.node], what));

        if status.view.as_ref().map(|view| view.id) != running.view.as_ref().map(|view| view.id) {
            return fail(format!("shows {:?}, installed {:?}", status.view, running.view));
        }
        if status.quorate != host.claims_quorum(self.now) {
            return fail(format!(
                "shows quorate = {}, the page ends at {:?}",
                status.quorate, host.lease_page.deadline
            ));
        }
        if status.changes != u64::from(running.views) {
            return fail(format!("counts {} views, installed {}", status.changes, running.views));
        }
        if status.quorate && status.votes < status.needed {
            return fail(format!("quorate with {} of {} votes", status.votes, status.needed));
        }
        Ok(())
    }
}
