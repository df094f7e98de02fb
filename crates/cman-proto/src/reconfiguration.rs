//! How a configuration reaches all nodes, and comes into force (`docs/spec/configuration.md`).
//!
//! The configuration determines how votes are counted, so all members of a view must use the same
//! one. A node gets a new one in either of two ways:
//!
//! - **Proposal.** An administrator changes the configuration on n2, and n2 sends it to the
//!   coordinator n1. n1 sends it to all members, and each stores it and replies. When all have, n1
//!   starts a view change, with which they switch together. A single refusal ends the proposal.
//! - **Adoption.** n3 was down during that switch. When it returns, its announcements (*hellos*)
//!   show the old version, and n1 offers it the new one. Having no quorum, n3 switches by itself,
//!   and can then join.
//!
//! A configuration is *agreed* once a cluster has switched to it or has had quorum with it. Agreed
//! configurations rank above others, and after that the newer one ranks higher.
//!
//! The engine cannot parse or store a configuration. It emits [`Event::ConfigReceived`], and its
//! caller answers with [`Engine::config_stored`] or [`Engine::config_refused`]. The caller gets the
//! next configuration only after that answer.

use bytes::Bytes;
use cman_quorum::{ClusterConfig, VoteChangeError};
use cman_types::{ConfigId, Instant, MemberId, NodeId, ViewId};
use cman_wire::{
    Frame,
    frame::{ConfigFile, Configuration, ConfigurationReply, Hello},
};
use core::time::Duration;
use tracing::debug;

use crate::{
    engine::Engine,
    event::Event,
    state::{
        ballots::ProposalDraft,
        config_conflicts::{ConfigRank, WINDOWS_MAX},
        config_update::{
            ConfigProposal, Purpose, ReceivedConfig, RefusedProposal, StoreRequest, StoredConfig,
        },
        requests::Wanted,
    },
};

/// The reason that a request gets if the cluster has reached its version by another change.
const OVERTAKEN: &str = "another change came into force first; make this one again on top of it";

/// The members get at least this long to store a configuration and begin the switch.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(20);

impl Engine {
    /// Marks the configuration in force as agreed, once this node has had quorum with it (CF-07).
    pub const fn set_config_agreed(&mut self) {
        self.cfg.agreed = true;
    }

    /// Whether a cluster has switched to the configuration in force, or has had quorum with it.
    #[must_use]
    pub const fn is_config_agreed(&self) -> bool {
        self.cfg.agreed
    }

    /// The configuration in force.
    #[must_use]
    pub const fn config(&self) -> &ClusterConfig {
        &self.cfg.cluster
    }

    /// Replaces the encrypted form of the configuration in force, which is sent to other nodes.
    pub fn set_config_content(&mut self, content: Bytes) {
        self.cfg.content = content;
    }

    /// Requests that the cluster switches to a configuration. [`Event::View`] reports success,
    /// and [`Event::ConfigRefused`] failure.
    ///
    /// # Errors
    /// Fails if the version is not new, or if this node has no quorum. The error is worded to be
    /// part of a sentence for the operator.
    pub fn request_config(&mut self, now: Instant, file: ConfigFile) -> Result<(), String> {
        let version = self.cfg.id.version;
        if file.id.version <= version {
            return Err(format!("version {version} is in force already"));
        }
        if !self.is_quorate(now) {
            return Err("the configuration changes only with quorum".to_owned());
        }

        self.config_updates.requests += 1;
        let attempt = self.config_updates.requests;
        let configuration = Configuration { file, attempt, ..Configuration::default() };
        self.withdraw(|wanted| matches!(wanted, Wanted::Configuration(_)));

        // The request times out later than the proposal, so that the coordinator's answer arrives
        // first. Only that answer names the cause of a failure.
        let until = now + self.config_change_timeout() + self.cfg.timing.config_request_margin();
        self.request(now, Wanted::Configuration(configuration), until);
        self.handle_timeout(now);
        Ok(())
    }

    /// Reports that the caller has checked and stored a configuration. Returns whether this node
    /// still wants it.
    pub fn config_stored(&mut self, now: Instant, cluster: ClusterConfig) -> bool {
        let Some(received) = self.take_received(cluster.id) else { return false };
        let Configuration { file, agreed, attempt, abstains, .. } = received.configuration;
        self.config_updates.stored = Some(StoredConfig { cluster, content: file.content, agreed });
        match received.purpose {
            Purpose::Adoption => self.adopt_config(now, abstains),
            Purpose::Proposal => self.reply_to_proposal(now, file.id, attempt, None),
        }
        true
    }

    /// Whether this node has stored the configuration, and may still switch to it.
    #[must_use]
    pub fn may_switch_to(&self, id: ConfigId) -> bool {
        self.config_updates.stored(id).is_some()
    }

    /// Reports that the caller cannot use or store a configuration. `reason` becomes part of a
    /// sentence for the operator.
    pub fn config_refused(&mut self, now: Instant, id: ConfigId, reason: &str) {
        let Some(received) = self.take_received(id) else { return };
        match received.purpose {
            Purpose::Adoption => self.config_updates.note_unusable(id),
            Purpose::Proposal => {
                let refusal = Some(Bytes::copy_from_slice(reason.as_bytes()));
                self.reply_to_proposal(now, id, received.configuration.attempt, refusal);
            }
        }
    }

    /// Returns the configuration to which the caller's answer applies.
    ///
    /// While the caller was working, another configuration may have arrived, or the same one for
    /// the other purpose. The answer is then discarded and the caller is asked again, because the
    /// checks differ: a full disk prevents a proposal, but not an adoption (CF-03, CF-06).
    fn take_received(&mut self, id: ConfigId) -> Option<ReceivedConfig> {
        let answered = self.config_updates.requested.take_if(|request| request.id == id)?;
        let received = self.config_updates.received.take()?;
        if self.store_request(&received) == answered {
            return Some(received);
        }
        self.receive_config(received.configuration, received.purpose);
        None
    }

    /// Has the caller store a proposed configuration, or replies at once if it is stored already.
    fn store_proposed_config(&mut self, now: Instant, configuration: Configuration) {
        let id = configuration.file.id;
        if self.config_updates.stored(id).is_some() {
            self.reply_to_proposal(now, id, configuration.attempt, None);
        } else {
            self.receive_config(configuration, Purpose::Proposal);
        }
    }

    fn reply_to_proposal(
        &mut self,
        now: Instant,
        id: ConfigId,
        attempt: u64,
        refusal: Option<Bytes>,
    ) {
        // This node must keep the configuration for as long as a switch is possible. The proposal
        // lasts for one timeout, and the view change takes less than another one, unless it has to
        // wait out a long network outage.
        let timeout = self.config_change_timeout();
        self.config_updates.stored_until = now + timeout + timeout.max(self.cfg.timing.token);

        // During a view change no reply is needed, as the next coordinator will ask again.
        if self.is_working()
            && let Some(coordinator) = self.coordinator()
        {
            let reply = ConfigurationReply { id, attempt, by: self.me().node, refusal };
            self.send_config_reply(now, coordinator, reply);
        }
        self.handle_timeout(now);
    }

    fn send_config_reply(&mut self, now: Instant, to: MemberId, reply: ConfigurationReply) {
        if to == self.me() {
            self.on_configuration_reply(now, to, reply);
        } else {
            self.send(to, Frame::ConfigurationReply(reply));
        }
    }

    fn config_change_timeout(&self) -> Duration {
        self.cfg.timing.config_timeout().max(CHANGE_TIMEOUT)
    }

    /// Handles a configuration from another node. It is a proposal if it comes from this node's
    /// coordinator, and is not marked as agreed. Otherwise a node without quorum considers adopting
    /// it (CF-06), and a coordinator with quorum proposes it (CF-02).
    pub(crate) fn on_configuration(
        &mut self,
        now: Instant,
        from: MemberId,
        configuration: Configuration,
    ) {
        if configuration.file.id == self.cfg.id {
            return;
        }

        let is_from_coordinator = self.is_working() && self.coordinator() == Some(from);
        if is_from_coordinator && !configuration.agreed {
            self.store_proposed_config(now, configuration);
        } else if !self.is_quorate(now) {
            self.consider_adopting(now, from.node, configuration);
        } else if self.coordinates() {
            self.propose_config(now, from, configuration);
        }
    }

    fn consider_adopting(&mut self, now: Instant, from: NodeId, configuration: Configuration) {
        let offered = ConfigRank::of(&configuration);
        let version = offered.id.version;
        let sender_has_quorum =
            self.admission.config_conflicts.has_quorum(now, from, self.hello_window());
        if !self.should_adopt(now, offered, sender_has_quorum)
            || !self.config_updates.may_adopt(offered)
        {
            return debug!(
                "does not take over version {version}: it is not preferred, or unusable"
            );
        }

        // Other nodes may still hold leases (permissions to act) that this node has promised to
        // respect, and the offered configuration may not list those nodes. A view of all listed
        // nodes would then wrongly assume that there are no leases to wait for. So unless
        // the sender has quorum, this node makes no new promises, and accepts a repeated offer once
        // the old promises have ended.
        if !sender_has_quorum {
            self.config_updates.adopting_until = now + self.cfg.timing.adoption_pause();
            if now < self.promised_until() {
                // A node exits if others keep rejecting its configuration for too long. This wait
                // must not use up that time, so the time starts anew.
                self.admission.config_rejected = None;
                return debug!("takes over version {version} when its promises have ended");
            }
        }

        // Votes may have been changed in ways that the configuration does not show. The vote state
        // records those changes, and goes to the disk first.
        self.learn_vote_state(&configuration.vote_state);
        self.set_abstains(self.durable.abstains || configuration.abstains);
        self.receive_config(configuration, Purpose::Adoption);
    }

    /// Asks the caller to check and store a configuration. If the caller is still busy with another
    /// one, it is asked when it has answered.
    fn receive_config(&mut self, configuration: Configuration, purpose: Purpose) {
        let received = ReceivedConfig { configuration, purpose };
        if self.config_updates.requested.is_none() {
            let request = self.store_request(&received);
            self.config_updates.requested = Some(request);
            self.config_updates.stored = None;
            self.emit(Event::ConfigReceived {
                file: received.configuration.file.clone(),
                adopts: purpose == Purpose::Adoption,
                is_voter: request.is_voter,
            });
        }
        self.config_updates.received = Some(received);
    }

    fn store_request(&self, received: &ReceivedConfig) -> StoreRequest {
        let is_voter = self.durable.vote_state.voters().any(|voter| voter == self.me().node);
        StoreRequest { id: received.configuration.file.id, purpose: received.purpose, is_voter }
    }

    /// Whether this node, which has no quorum, prefers an offered configuration to its own (CF-06).
    fn should_adopt(&self, now: Instant, offered: ConfigRank, sender_has_quorum: bool) -> bool {
        let own = self.config_rank();
        if sender_has_quorum {
            return offered > own || offered.ties_with(own) || self.yields_to(now, offered.id);
        }

        // A node that has lost its stored state *abstains*: its vote does not count until it is in
        // a view of all configured nodes. An older version may lack nodes that were added since,
        // and would give the vote back too early.
        let abstains_and_goes_back = self.durable.abstains && offered.id.version < own.id.version;
        // A stray node must not draw this one away from a cluster that works.
        offered > own && !abstains_and_goes_back && !self.others_have_quorum_with_own_config(now)
    }

    /// Whether other nodes have quorum with the configuration `id`, and have refused to switch to
    /// this node's. This node can then join them only by giving up its own (CF-14).
    fn yields_to(&self, now: Instant, id: ConfigId) -> bool {
        // Coordinators send hellos less often than other nodes, so twice the usual time is allowed.
        let cutoff = now.before(self.hello_window() * 2);
        self.config_updates.declined.is_some_and(|(own, at)| own == self.cfg.id && at >= cutoff)
            && self.admission.config_conflicts.had_quorum_with(id, cutoff)
    }

    fn others_have_quorum_with_own_config(&self, now: Instant) -> bool {
        let id = self.cfg.id;
        // This is the longest time for which any hello has an effect.
        let cutoff = now.before(self.hello_window() * WINDOWS_MAX);
        let mut hellos = self.admission.hellos_since(cutoff);
        // A hello from before this node adopted the configuration was recorded as a conflict.
        hellos.any(|received| received.hello.quorate && received.hello.config == id)
            || self.admission.config_conflicts.had_quorum_with(id, cutoff)
    }

    /// Adopts the stored configuration, and gives up any view for it. If its sender may have lost
    /// a change of the votes, and so abstains from voting, this node has to do the same.
    fn adopt_config(&mut self, now: Instant, sender_abstains: bool) {
        let Some(stored) = &self.config_updates.stored else { return };
        let next = ConfigRank { agreed: stored.agreed, id: stored.cluster.id };

        // The situation may have changed while the caller was storing the configuration.
        let own = self.config_rank();
        let is_outdated = next < own && !next.ties_with(own) && !self.yields_to(now, next.id);
        if self.is_quorate(now) || self.has_ended() || is_outdated {
            return;
        }

        self.install_config(next.id);
        // The last view was formed under the old configuration, and must never regain quorum.
        self.give_up_lease();
        self.votes.grants.forget_grants(now);
        self.cfg.agreed = next.agreed;
        self.set_abstains(self.durable.abstains || sender_abstains);
        self.config_updates.adopting_until = now;
        self.admission.forget_rejections();

        // Nodes with the old configuration count this node as one of theirs until its last hello
        // expires, and may gain quorum meanwhile. It listens until their next hello would show that
        //
        let next_hello = self.cfg.timing.listen_after_adoption();
        self.admission.listens_until = now + self.hello_window() + next_hello;

        self.leave_if_removed(now, &self.durable.vote_state.clone());
        if !self.is_candidate() {
            let why = "it took over the configuration of other nodes";
            self.become_candidate(now, self.cfg.timing.listen_after_giving_up(), why);
        }
        self.emit(Event::ConfigAdopted(next.id));
        self.handle_timeout(now);
    }

    /// As coordinator, proposes a configuration to all members, unless another proposal is in
    /// progress (CF-02).
    fn propose_config(&mut self, now: Instant, requester: MemberId, configuration: Configuration) {
        let id = configuration.file.id;

        // A request that is repeated after it has failed gets the same answer again.
        if let Some(refused) = &self.config_updates.refusal
            && now < refused.until
            && refused.requester == requester
            && refused.reply.id == id
            && refused.reply.attempt == configuration.attempt
        {
            let reply = refused.reply.clone();
            return self.send_config_reply(now, requester, reply);
        }

        if self.config_updates.proposal.is_none() && id.version > self.cfg.id.version {
            // Members recognize a proposal by the fact that it is not marked as agreed.
            let configuration = Configuration { agreed: false, ..configuration };
            self.config_updates.proposal = Some(ConfigProposal {
                configuration: configuration.clone(),
                requester,
                stored_by: Default::default(),
                until: now + self.config_change_timeout(),
            });
            self.store_proposed_config(now, configuration);
            self.tick_config_proposal(now);
        }
    }

    /// Handles a member's answer to this node's proposal, or a coordinator's report that a
    /// configuration from this node was refused (CF-03).
    pub(crate) fn on_configuration_reply(
        &mut self,
        now: Instant,
        from: MemberId,
        reply: ConfigurationReply,
    ) {
        let ConfigurationReply { id, attempt, by, refusal } = reply;

        if let Some(proposal) = &mut self.config_updates.proposal
            && proposal.configuration.file.id == id
        {
            let is_present_attempt = proposal.configuration.attempt == attempt;
            // A member that has stored the configuration counts, whichever attempt it answers. A
            // refusal counts only for the present attempt, because its cause may have gone since.
            match refusal {
                None => {
                    proposal.stored_by.insert(from);
                    self.tick_config_proposal(now);
                }
                Some(reason) if is_present_attempt => self.refuse_proposal(now, by, reason),
                Some(_) => {}
            }
            return;
        }

        let Some(reason) = refusal else { return };
        // If the refused configuration is in force here, this node had offered it to another view.
        if id == self.cfg.id {
            self.config_updates.declined = Some((id, now));
        }
        let is_refused_request = |wanted: &Wanted| {
            matches!(wanted, Wanted::Configuration(wanted)
                if wanted.file.id == id && wanted.attempt == attempt)
        };
        if self.withdraw(is_refused_request) {
            let reason = String::from_utf8_lossy(&reason).into_owned();
            self.emit(Event::ConfigRefused { id, by, reason });
        }
    }

    /// Ends the proposal, and tells the requester that the node `by` has prevented it.
    fn refuse_proposal(&mut self, now: Instant, by: NodeId, reason: Bytes) {
        let Some(proposal) = self.config_updates.proposal.take() else { return };
        let Configuration { file, attempt, .. } = proposal.configuration;
        let reply = ConfigurationReply { id: file.id, attempt, by, refusal: Some(reason) };
        self.config_updates.refusal = Some(RefusedProposal {
            requester: proposal.requester,
            reply: reply.clone(),
            until: now + self.config_change_timeout() * 2,
        });
        self.send_config_reply(now, proposal.requester, reply);
    }

    pub(crate) fn tick_config_changes(&mut self, now: Instant) {
        // A view without quorum dissolves if it is outranked, so that each of its members sends
        // hellos again and is offered the better configuration.
        if self.coordinates() && !self.is_quorate(now) && self.is_overruled(now) {
            let why = "another node has a preferred configuration";
            return self.become_candidate(now, self.cfg.timing.listen_after_giving_up(), why);
        }

        self.tick_config_proposal(now);

        // Members are not told when a proposal fails, so they forget it after a timeout.
        if now >= self.config_updates.stored_until && self.is_working() {
            self.config_updates.stored = None;
        }
    }

    /// Returns whether this node's request for a configuration is over, and reports a failure.
    pub(crate) fn settle_config_request(&mut self, id: ConfigId, has_timed_out: bool) -> bool {
        // Success has been reported with the new view.
        if id == self.cfg.id {
            return true;
        }

        let reason = if id.version <= self.cfg.id.version {
            OVERTAKEN
        } else if has_timed_out {
            "the members did not agree in time"
        } else {
            return false;
        };
        self.emit(Event::ConfigRefused { id, by: self.me().node, reason: reason.to_owned() });
        true
    }

    pub(crate) fn send_config_request(
        &mut self,
        now: Instant,
        view: ViewId,
        configuration: Configuration,
    ) {
        if self.coordinates() {
            if self.is_quorate(now) {
                self.propose_config(now, self.me(), configuration);
            }
        } else {
            self.send(view.coordinator, Frame::Configuration(configuration));
        }
    }

    /// Sends the proposal to the members that have not stored it, and starts the switch when all
    /// have. Ends the proposal if the switch is not allowed or takes too long (CF-02, CF-03).
    fn tick_config_proposal(&mut self, now: Instant) {
        if !self.coordinates() {
            // The proposal survives a view change. It is dropped if this node is no longer the
            // coordinator afterwards, and the requester then asks the new one.
            if self.is_working() || self.is_candidate() {
                self.config_updates.proposal = None;
            }
            return;
        }
        let Some(proposal) = &self.config_updates.proposal else { return };
        let id = proposal.configuration.file.id;
        let has_timed_out = now >= proposal.until;

        // The content is known only after the caller has stored it on this node.
        if let Some(next) = self.config_updates.stored(id)
            && let Err(error) = self.check_config_switch(now, next)
        {
            return self.refuse_proposal(now, self.me().node, error.to_string().into());
        }

        let members = self.view.iter().flat_map(|view| view.ids());
        let missing: Vec<MemberId> =
            members.filter(|member| !proposal.stored_by.contains(member)).collect();
        if has_timed_out {
            self.time_out_proposal(now, &missing);
        } else if missing.is_empty() {
            // If the view change cannot start now, the next tick tries again.
            let switch = ProposalDraft { configuration: Some(id), ..ProposalDraft::default() };
            self.change_votes(now, switch);
        } else {
            let configuration = proposal.configuration.clone();
            let pause = self.cfg.timing.config_resend();
            for to in missing {
                if to != self.me() && self.config_updates.sent.allows(now, (to.node, id), pause) {
                    self.send(to, Frame::Configuration(configuration.clone()));
                }
            }
        }
    }

    /// Ends the proposal, and blames the first member that has not stored it, if there is one.
    fn time_out_proposal(&mut self, now: Instant, missing: &[MemberId]) {
        let seconds = self.config_change_timeout().as_secs();
        let (by, reason) = match missing.first() {
            Some(member) => (member.node, format!("it has not stored it within {seconds} s")),
            None => (self.me().node, VoteChangeError::NotInTime.to_string()),
        };
        self.refuse_proposal(now, by, reason.into());
    }

    /// Checks that the present members can switch to `next` without endangering quorum.
    fn check_config_switch(
        &self,
        now: Instant,
        next: &ClusterConfig,
    ) -> Result<(), VoteChangeError> {
        let agreement = self.current_agreement().ok_or(VoteChangeError::NoView)?;
        self.check_none_disallowed(now)?;

        // A quorum device is an extra voter, and the witness is cman's own. Any other device knows
        // nothing of the timeouts. So if there is such a *foreign* device, the token timeout must
        // not be lengthened for maintenance work. The file does not always show the device, as a
        // program can register one at run time (CF-16).
        let extends_token = next.timing.is_extended() && next.timing.token > self.cfg.timing.token;
        if extends_token && self.has_foreign_device() {
            return Err(VoteChangeError::LongTokenWithDevice);
        }

        // A switch that leaves the votes alone is allowed with any quorum, even one that depends on
        // the witness. In that case it must not change the witness's timeouts, because that would
        // interrupt the witness's vote.
        if self.votes.count.eligible && self.keeps_vote_state(next) {
            if self.rests_on_witness() && next.witness_times() != self.cfg.witness_times() {
                return Err(VoteChangeError::WitnessTimes);
            }
            return Ok(());
        }

        self.check_own_votes(agreement)?;
        self.cfg.rules.check_switch(&next.rules, agreement)
    }

    /// Puts the stored configuration into force on this node, if it has this id.
    pub(crate) fn install_config(&mut self, id: ConfigId) {
        let stored = self.config_updates.stored.take_if(|stored| stored.cluster.id == id);
        let Some(stored) = stored else { return };

        // Nodes that miss this switch could get the vote of the quorum device, and would not wait
        // for the longer leases of the new configuration. So the device's present vote must not
        // support such leases. The witness needs no such care, as it votes only after it
        // has recorded the new times (W-14).
        if stored.cluster.timing.lease > self.cfg.timing.lease && self.votes.device.is_foreign {
            self.votes.device.forget_ring_vote();
        }

        self.votes.rules = stored.cluster.rules.clone();
        self.cfg.cluster = stored.cluster;
        self.cfg.content = stored.content;
        self.cfg.agreed = true;
        self.config_updates.proposal = None;
    }

    /// Sends this node's configuration to the sender of a hello, if the sender has another one and
    /// may want to switch (CF-06). Ordinary members leave that to their coordinator.
    pub(crate) fn offer_config(&mut self, now: Instant, from: MemberId, hello: &Hello) {
        let is_responsible = self.is_candidate() || self.coordinates();
        if !is_responsible || !self.conflicts_with(hello) || !self.shares_wire_version(hello) {
            return;
        }

        let own = self.config_rank();
        let theirs = ConfigRank::of_sender(hello);
        // A higher version is of interest even if it is not agreed, as a quorum would propose it.
        let is_better = own > theirs || own.id.version > theirs.id.version;
        // A quorum also prevails in a tie, and if its members have refused the other one (CF-14).
        let refusal = self.config_updates.refusal.as_ref();
        let is_refused = refusal.is_some_and(|refused| refused.reply.id == theirs.id);
        let prevails_by_quorum = self.is_quorate(now) && (own.ties_with(theirs) || is_refused);
        if !is_better && !prevails_by_quorum {
            return;
        }

        let pause = self.cfg.timing.config_offer_pause();
        if self.config_updates.sent.allows(now, (from.node, own.id), pause) {
            let configuration = Configuration {
                file: ConfigFile { id: own.id, content: self.cfg.content.clone() },
                agreed: own.agreed,
                attempt: 0,
                vote_state: self.durable.vote_state.clone(),
                abstains: self.durable.abstains,
            };
            self.send(from, Frame::Configuration(configuration));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{
        Purpose::{Adoption, Proposal},
        *,
    };
    use crate::test_engine::{TOKEN, in_view, started};
    use cman_quorum::Timing;
    use cman_types::timeouts::Timeouts;

    fn id(version: u64) -> ConfigId {
        ConfigId { version, hash: 0 }
    }

    fn receive(engine: &mut Engine, (version, purpose): (u64, Purpose)) {
        let file = ConfigFile { id: id(version), content: Bytes::new() };
        let agreed = purpose == Adoption;
        engine.receive_config(Configuration { file, agreed, ..Configuration::default() }, purpose);
    }

    /// Returns the versions that the engine has asked its caller to store, and for what purpose.
    fn requests(engine: &mut Engine) -> Vec<(u64, Purpose)> {
        let mut requests = Vec::new();
        while let Some(event) = engine.poll_event() {
            if let Event::ConfigReceived { file, adopts, .. } = event {
                requests.push((file.id.version, if adopts { Adoption } else { Proposal }));
            }
        }
        requests
    }

    /// An adoption succeeds even if the disk is full, so its answer must not count for a proposal
    /// (CF-03, CF-06).
    #[test]
    fn an_answer_counts_only_for_what_was_requested() {
        let now = Instant::default();
        let stored = ClusterConfig { id: id(2), ..ClusterConfig::plain(3, TOKEN) };

        // Each case lists what arrives first, what arrives while the caller is storing that, and
        // what the caller is asked to store after its answer.
        for (first, later, again) in [
            // The same request again: the answer applies.
            ((2, Adoption), vec![(2, Adoption)], vec![]),
            // The same version for the other purpose.
            ((2, Adoption), vec![(2, Proposal)], vec![(2, Proposal)]),
            ((2, Proposal), vec![(2, Adoption)], vec![(2, Adoption)]),
            // Another version.
            ((2, Adoption), vec![(3, Adoption)], vec![(3, Adoption)]),
            // Of several arrivals, the last one counts.
            ((2, Adoption), vec![(3, Adoption), (2, Proposal)], vec![(2, Proposal)]),
        ] {
            let mut engine = started(now, 1, 3);
            receive(&mut engine, first);
            for &arrival in &later {
                receive(&mut engine, arrival);
            }
            assert_eq!(requests(&mut engine), [first], "{later:?}");

            let is_still_wanted = engine.config_stored(now, stored.clone());
            assert_eq!(is_still_wanted, again.is_empty(), "{later:?}");
            assert_eq!(requests(&mut engine), again, "{later:?}");
        }
    }

    /// If more votes are expected than the nodes have, a quorum device may register later (CF-16).
    #[test]
    fn an_expected_device_without_a_program_prevents_a_long_token() {
        let now = Instant::ZERO + TOKEN;
        let mut engine = in_view(now, 1, 2, 2);
        let mut next = engine.cfg.cluster.clone();
        let timeouts =
            Timeouts { token: TOKEN, maintenance_token: TOKEN * 10, ..Timeouts::default() };
        next.timing = Timing::of(timeouts);
        let refusal = Err(VoteChangeError::LongTokenWithDevice);
        assert_ne!(engine.check_config_switch(now, &next), refusal);

        // The two nodes have only two votes.
        engine.votes.count.expected = 3;
        assert_eq!(engine.check_config_switch(now, &next), refusal);
    }
}
