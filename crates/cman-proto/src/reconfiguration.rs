//! How a configuration reaches all nodes, and comes into force (`docs/spec/configuration.md`).
//!
//! The engine cannot read configurations, so its caller checks and stores each one:
//! [`Event::ConfigReceived`], then [`Engine::config_stored`] or [`Engine::config_refused`]. It gets
//! the next one only after that answer.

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
        config_conflicts::{WINDOWS_MAX, rank_of},
        config_update::{ConfigProposal, ReceivedConfig, StoreRequest, StoredConfig},
        requests::Wanted,
    },
};

/// Why a configuration is refused whose version is not above that in force.
const OVERTAKEN: &str = "another change came into force first; make this one again on top of it";

/// How long all members have to store a configuration and to switch to it.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(20);

impl Engine {
    /// This node has quorum with the configuration in force (CF-07).
    pub const fn set_config_agreed(&mut self) {
        self.cfg.agreed = true;
    }

    /// Whether a cluster agreed on the configuration in force.
    #[must_use]
    pub const fn is_config_agreed(&self) -> bool {
        self.cfg.agreed
    }

    /// The configuration in force.
    #[must_use]
    pub const fn config(&self) -> &ClusterConfig {
        &self.cfg.cluster
    }

    /// The content of the configuration in force was sealed again.
    pub fn set_config_content(&mut self, content: Bytes) {
        self.cfg.content = content;
    }

    /// Requests that the cluster switches to a configuration. [`Event::View`] reports the switch,
    /// or [`Event::ConfigRefused`] the reason against it.
    ///
    /// # Errors
    /// It cannot come into force now. The error is a clause.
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
        let until = now + self.config_change_timeout() + self.cfg.timing.config_request_margin();
        self.request(now, Wanted::Configuration(configuration), until);
        self.handle_timeout(now);
        Ok(())
    }

    /// The configuration is on the disk of this node, which may switch to it from now on. Returns
    /// whether it is still wanted.
    pub fn config_stored(&mut self, now: Instant, cluster: ClusterConfig) -> bool {
        let Some(received) = self.take_received(cluster.id) else { return false };
        let ReceivedConfig { configuration, adopts } = received;
        let Configuration { file, agreed, attempt, abstains, .. } = configuration;
        self.config_updates.stored = Some(StoredConfig { cluster, content: file.content, agreed });
        if adopts {
            self.adopt_config(now, abstains);
        } else {
            self.reply_to_proposal(now, file.id, attempt, None);
        }
        true
    }

    /// Whether this node has stored the configuration, and may still switch to it.
    #[must_use]
    pub fn may_switch_to(&self, id: ConfigId) -> bool {
        self.config_updates.stored(id).is_some()
    }

    /// This node cannot use or store the configuration. `reason` is a clause.
    pub fn config_refused(&mut self, now: Instant, id: ConfigId, reason: &str) {
        let Some(ReceivedConfig { configuration, adopts }) = self.take_received(id) else { return };
        if adopts {
            self.config_updates.note_unusable(id);
        } else {
            let refusal = Some(Bytes::copy_from_slice(reason.as_bytes()));
            self.reply_to_proposal(now, id, configuration.attempt, refusal);
        }
    }

    /// The configuration for which the caller's answer counts. If this node needs something else by
    /// now, it asks again: a full disk is a reason against a proposal, but none against taking over
    /// the same configuration (CF-03, CF-06).
    fn take_received(&mut self, id: ConfigId) -> Option<ReceivedConfig> {
        let answered = self.config_updates.requested.take_if(|request| request.id == id)?;
        let received = self.config_updates.received.take()?;
        if self.store_request(&received) == answered {
            return Some(received);
        }
        self.receive_config(received.configuration, received.adopts);
        None
    }

    fn reply_to_proposal(
        &mut self,
        now: Instant,
        id: ConfigId,
        attempt: u64,
        refusal: Option<Bytes>,
    ) {
        let by = self.me().node;
        // The proposal lasts for one such time, and its ballot for less than another one, unless
        // it has to bear an outage.
        let timeout = self.config_change_timeout();
        self.config_updates.stored_until = now + timeout + timeout.max(self.cfg.timing.token);
        // Another coordinator asks again.
        if let Some(to) = self.coordinator().filter(|_| self.is_working()) {
            self.send_config_reply(now, to, ConfigurationReply { id, attempt, by, refusal });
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

    /// Another node sent its configuration, or proposes one (CF-02, CF-06).
    pub(crate) fn on_configuration(
        &mut self,
        now: Instant,
        from: MemberId,
        configuration: Configuration,
    ) {
        let Configuration { ref file, agreed, attempt, ref vote_state, abstains } = configuration;
        let id = file.id;
        if id == self.cfg.id {
            return;
        }
        if self.is_working() && self.coordinator() == Some(from) && !agreed {
            if self.config_updates.stored(id).is_some() {
                self.reply_to_proposal(now, id, attempt, None);
            } else {
                self.receive_config(configuration, false);
            }
        } else if self.is_quorate(now) {
            if self.coordinates() {
                self.propose_config(now, from, configuration);
            }
        } else if self.is_preferred(now, from.node, agreed, id)
            && self.config_updates.may_adopt(agreed, id)
        {
            if self.keeps_promises(now, from.node) {
                // This wait is no failure to use the configuration, so it must not end the node.
                self.admission.config_rejected = None;
                return debug!("takes over version {} when its promises have ended", id.version);
            }
            // Others may act by votes that the configuration alone does not show. This is on its
            // way to the disk before the configuration.
            self.learn_vote_state(vote_state);
            self.set_abstains(self.durable.abstains || abstains);
            self.receive_config(configuration, true);
        } else {
            debug!("does not take over version {}: it is not preferred, or unusable", id.version);
        }
    }

    /// Passes a configuration to the caller, which prepares for one at a time.
    fn receive_config(&mut self, configuration: Configuration, adopts: bool) {
        let received = ReceivedConfig { configuration, adopts };
        if self.config_updates.requested.is_none() {
            let request = self.store_request(&received);
            self.config_updates.requested = Some(request);
            self.config_updates.stored = None;
            let file = received.configuration.file.clone();
            self.emit(Event::ConfigReceived { file, adopts, is_voter: request.is_voter });
        }
        self.config_updates.received = Some(received);
    }

    fn store_request(&self, received: &ReceivedConfig) -> StoreRequest {
        let is_voter = self.durable.vote_state.voters().any(|voter| voter == self.me().node);
        StoreRequest { id: received.configuration.file.id, adopts: received.adopts, is_voter }
    }

    /// Whether this node, which has no quorum, takes over the configuration of another (CF-06).
    /// While others have quorum with its own, only a node with quorum takes it away from them. Nor
    /// does a node that abstains go back without one: all nodes of the older version could admit it
    /// beside those that were added since.
    fn is_preferred(&self, now: Instant, of: NodeId, agreed: bool, id: ConfigId) -> bool {
        let own = self.config_rank();
        let is_same_version = (agreed, id.version) == (own.0, own.1.version);
        if self.admission.config_conflicts.has_quorum(now, of, self.hello_window()) {
            (agreed, id) > own || is_same_version || self.yields_to(now, id)
        } else {
            let goes_back = self.durable.abstains && id.version < own.1.version;
            (agreed, id) > own && !goes_back && !self.is_config_of_quorum(now)
        }
    }

    /// Whether nodes have quorum with this configuration, and have refused to switch to that of
    /// this node (CF-14).
    fn yields_to(&self, now: Instant, id: ConfigId) -> bool {
        let limit = now.before(self.hello_window() * 2);
        self.config_updates.declined.is_some_and(|(own, at)| own == self.cfg.id && at >= limit)
            && self.admission.config_conflicts.had_quorum_with(id, limit)
    }

    /// Whether a node reported quorum with the configuration of this one lately, also before this
    /// one took it over.
    fn is_config_of_quorum(&self, now: Instant) -> bool {
        let (id, limit) = (self.cfg.id, now.before(self.hello_window() * WINDOWS_MAX));
        let mut hellos = self.admission.hellos.values().filter(|it| it.at >= limit);
        hellos.any(|it| it.hello.quorate && it.hello.config == id)
            || self.admission.config_conflicts.had_quorum_with(id, limit)
    }

    /// Whether this node has to wait before it takes over the configuration of a node without
    /// quorum. That may not name a node that has a lease by a promise of this one, and a view of
    /// all its nodes would end the wait of R-86. No new promise is made while the offers go on.
    fn keeps_promises(&mut self, now: Instant, offered_by: NodeId) -> bool {
        if self.admission.config_conflicts.has_quorum(now, offered_by, self.hello_window()) {
            return false;
        }
        self.config_updates.adopting_until = now + self.cfg.timing.adoption_pause();
        now < self.promised_until()
    }

    /// Switches to the stored configuration of other nodes. This node gives up a view without
    /// quorum for it. `abstains`: the sender could not tell how votes count by it.
    fn adopt_config(&mut self, now: Instant, abstains: bool) {
        let Some(stored) = &self.config_updates.stored else { return };
        let (own, next) = (&self.cfg, (stored.agreed, stored.cluster.id.version));
        let is_outdated =
            next < (own.agreed, own.id.version) && !self.yields_to(now, stored.cluster.id);
        if self.is_quorate(now) || self.has_ended() || is_outdated {
            return;
        }
        let (id, agreed) = (stored.cluster.id, stored.agreed);
        self.install_config(id);
        // Its last view counts by the earlier configuration, and must not get quorum again.
        self.give_up_lease();
        self.votes.grants.forget_grants(now);
        self.cfg.agreed = agreed;
        self.set_abstains(self.durable.abstains || abstains);
        self.config_updates.adopting_until = now;
        self.admission.forget_rejections();
        // Nodes with the earlier configuration take this one for theirs while its last hello
        // counts, and may gain quorum meanwhile. Their next hello shows that.
        let next_hello = self.cfg.timing.listen_after_adoption();
        self.admission.listens_until = now + self.hello_window() + next_hello;
        self.leave_if_removed(now, &self.durable.vote_state.clone());
        if !self.is_candidate() {
            let why = "it took over the configuration of other nodes";
            self.become_candidate(now, self.cfg.timing.listen_after_giving_up(), why);
        }
        self.emit(Event::ConfigAdopted(id));
        self.handle_timeout(now);
    }

    /// This coordinator proposes a configuration to all members, one at a time (CF-02).
    fn propose_config(&mut self, now: Instant, by: MemberId, configuration: Configuration) {
        let (id, attempt) = (configuration.file.id, configuration.attempt);
        if let Some((to, reply, until)) = &self.config_updates.refusal
            && now < *until
            && (*to, reply.id, reply.attempt) == (by, id, attempt)
        {
            let reply = reply.clone();
            return self.send_config_reply(now, by, reply);
        }
        if self.config_updates.proposal.is_none() && id.version > self.cfg.id.version {
            let configuration = Configuration { agreed: false, ..configuration };
            self.config_updates.proposal = Some(ConfigProposal {
                configuration: configuration.clone(),
                by,
                stored_by: Default::default(),
                until: now + self.config_change_timeout(),
            });
            if self.config_updates.stored(id).is_some() {
                self.reply_to_proposal(now, id, attempt, None);
            } else {
                self.receive_config(configuration, false);
            }
            self.tick_config_proposal(now);
        }
    }

    /// A member has stored the proposed configuration, or refused it; or the coordinator reports
    /// that the members do not switch (CF-03).
    pub(crate) fn on_configuration_reply(
        &mut self,
        now: Instant,
        from: MemberId,
        reply: ConfigurationReply,
    ) {
        let ConfigurationReply { id, attempt, by, refusal } = reply;
        let proposal = self.config_updates.proposal.as_mut();
        if let Some(proposal) = proposal.filter(|proposal| proposal.configuration.file.id == id) {
            let is_present = proposal.configuration.attempt == attempt;
            match refusal {
                None => {
                    proposal.stored_by.insert(from);
                    self.tick_config_proposal(now);
                }
                Some(reason) if is_present => self.refuse_proposal(now, by, reason),
                Some(_) => {}
            }
            return;
        }
        if id == self.cfg.id && refusal.is_some() {
            self.config_updates.declined = Some((id, now));
        }
        let is_it = |wanted: &Wanted| {
            matches!(wanted, Wanted::Configuration(wanted)
                if (wanted.file.id, wanted.attempt) == (id, attempt))
        };
        if let Some(reason) = refusal
            && self.withdraw(is_it)
        {
            let reason = String::from_utf8_lossy(&reason).into_owned();
            self.emit(Event::ConfigRefused { id, by, reason });
        }
    }

    fn refuse_proposal(&mut self, now: Instant, by: NodeId, reason: Bytes) {
        let Some(proposal) = self.config_updates.proposal.take() else { return };
        let Configuration { file, attempt, .. } = proposal.configuration;
        let refusal = Some(reason);
        let reply = ConfigurationReply { id: file.id, attempt, by, refusal };
        let until = now + self.config_change_timeout() * 2;
        self.config_updates.refusal = Some((proposal.by, reply.clone(), until));
        self.send_config_reply(now, proposal.by, reply);
    }

    /// A coordinator gives way to a preferred configuration, or continues its proposal. A member
    /// forgets a configuration whose proposal has ended.
    pub(crate) fn tick_config_changes(&mut self, now: Instant) {
        if self.coordinates() && !self.is_quorate(now) && self.is_overruled(now) {
            let why = "another node has a preferred configuration";
            return self.become_candidate(now, self.cfg.timing.listen_after_giving_up(), why);
        }
        self.tick_config_proposal(now);
        // Members are not told of a refusal.
        if now >= self.config_updates.stored_until && self.is_working() {
            self.config_updates.stored = None;
        }
    }

    /// Whether the request for a configuration is over. A view reports its success.
    pub(crate) fn settle_config_request(&mut self, id: ConfigId, is_late: bool) -> bool {
        let refusal = if id.version <= self.cfg.id.version {
            OVERTAKEN
        } else if is_late {
            "the members did not agree in time"
        } else {
            return false;
        };
        if id != self.cfg.id {
            self.emit(Event::ConfigRefused { id, by: self.me().node, reason: refusal.to_owned() });
        }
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

    /// Sends the proposal to members that have not stored it, and starts the switch when all have
    /// (CF-02, CF-03, CF-11).
    fn tick_config_proposal(&mut self, now: Instant) {
        if !self.coordinates() {
            // During a view change it waits. Another coordinator receives the request again.
            if self.is_working() || self.is_candidate() {
                self.config_updates.proposal = None;
            }
            return;
        }
        let Some(proposal) = &self.config_updates.proposal else { return };
        let (id, until) = (proposal.configuration.file.id, proposal.until);
        let next = self.config_updates.stored(id);
        if let Some(Err(error)) = next.map(|next| self.check_config_switch(now, next)) {
            return self.refuse_proposal(now, self.me().node, error.to_string().into());
        }
        let nodes = self.view.iter().flat_map(|view| view.nodes()).collect();
        if let Some(Err((by, reason))) = next.map(|next| self.cfg.check_level(next, &nodes)) {
            return self.refuse_proposal(now, by.unwrap_or(self.me().node), reason.into());
        }
        let configuration = proposal.configuration.clone();
        let members = self.view.iter().flat_map(|view| view.ids());
        let missing: Vec<MemberId> =
            members.filter(|member| !proposal.stored_by.contains(member)).collect();
        let switch = ProposalDraft { configuration: Some(id), ..ProposalDraft::default() };
        if missing.is_empty() && now < until && self.change_votes(now, switch) {
            return;
        }
        if now >= until {
            let by = missing.first().map_or(self.me().node, |member| member.node);
            let reason = if missing.is_empty() {
                VoteChangeError::NotInTime.to_string()
            } else {
                format!("it has not stored it within {} s", self.config_change_timeout().as_secs())
            };
            self.refuse_proposal(now, by, reason.into());
        } else {
            let pause = self.cfg.timing.config_resend();
            for to in missing {
                if to != self.me() && self.config_updates.sent.allows(now, (to.node, id), pause) {
                    self.send(to, Frame::Configuration(configuration.clone()));
                }
            }
        }
    }

    fn check_config_switch(
        &self,
        now: Instant,
        next: &ClusterConfig,
    ) -> Result<(), VoteChangeError> {
        let agreement = self.current_agreement().ok_or(VoteChangeError::NoView)?;
        self.check_none_disallowed(now)?;
        // CF-16: a program may register a device that the configuration does not name.
        let extends = next.timing.is_extended() && next.timing.token > self.cfg.timing.token;
        if extends && self.has_foreign_device() {
            return Err(VoteChangeError::LongTokenWithDevice);
        }
        if self.votes.count.eligible && self.keeps_vote_state(next) {
            let pauses =
                self.rests_on_witness() && next.witness_times() != self.cfg.witness_times();
            return if pauses { Err(VoteChangeError::WitnessTimes) } else { Ok(()) };
        }
        self.check_own_votes(agreement)?;
        self.cfg.rules.check_switch(&next.rules, agreement)
    }

    /// The stored configuration comes into force here.
    pub(crate) fn install_config(&mut self, id: ConfigId) {
        let is_it = |stored: &mut StoredConfig| stored.cluster.id == id;
        if let Some(stored) = self.config_updates.stored.take_if(is_it) {
            // A part that misses this switch would not wait for the longer leases. The
            // witness gives none before its log covers them (W-14).
            if stored.cluster.timing.lease > self.cfg.timing.lease && self.votes.device.is_foreign {
                self.votes.device.forget_ring_vote();
            }
            self.votes.rules = stored.cluster.rules.clone();
            self.cfg.cluster = stored.cluster;
            self.cfg.content = stored.content;
            self.cfg.agreed = true;
            self.config_updates.proposal = None;
        }
    }

    /// The sender of a hello runs on another configuration. It gets this node's if that is newer or
    /// preferred (CF-06), or if the members have refused its own (CF-14).
    pub(crate) fn offer_config(&mut self, now: Instant, from: MemberId, hello: &Hello) {
        let (own, theirs) = (self.config_rank(), rank_of(hello));
        let is_same_version = (own.0, own.1.version) == (theirs.0, theirs.1.version);
        let refusal = self.config_updates.refusal.as_ref();
        let is_declined = refusal.is_some_and(|(_, reply, _)| reply.id == hello.config);
        let is_useful = own > theirs
            || own.1.version > theirs.1.version
            || (is_same_version || is_declined) && self.is_quorate(now);
        let answers = self.is_candidate() || self.coordinates();
        let pause = self.cfg.timing.config_offer_pause();
        if self.conflicts_with(hello)
            && is_useful
            && answers
            && self.shares_wire_version(hello)
            && self.config_updates.sent.allows(now, (from.node, own.1), pause)
        {
            let file = ConfigFile { id: own.1, content: self.cfg.content.clone() };
            let (vote_state, abstains) = (self.durable.vote_state.clone(), self.durable.abstains);
            let configuration =
                Configuration { file, agreed: own.0, attempt: 0, vote_state, abstains };
            self.send(from, Frame::Configuration(configuration));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_engine::{TOKEN, in_view, started};
    use cman_quorum::Timing;
    use cman_types::timeouts::Timeouts;

    /// A version, and whether the node takes it over.
    type Need = (u64, bool);

    fn id(version: u64) -> ConfigId {
        ConfigId { version, hash: 0 }
    }

    fn receive(engine: &mut Engine, (version, adopts): Need) {
        let file = ConfigFile { id: id(version), content: Bytes::new() };
        let configuration = Configuration { file, agreed: adopts, ..Configuration::default() };
        engine.receive_config(configuration, adopts);
    }

    fn requests(engine: &mut Engine) -> Vec<Need> {
        let need = |event| match event {
            Event::ConfigReceived { file, adopts, .. } => Some((file.id.version, adopts)),
            _ => None,
        };
        core::iter::from_fn(|| engine.poll_event()).filter_map(need).collect()
    }

    /// CF-03, CF-06: what is stored for taking it over need not be on the disk.
    #[test]
    fn an_answer_counts_only_for_what_was_requested() {
        let now = Instant::default();
        let stored = ClusterConfig { id: id(2), ..ClusterConfig::plain(3, TOKEN) };
        for (first, later, again) in [
            ((2, true), vec![(2, true)], vec![]),
            ((2, true), vec![(2, false)], vec![(2, false)]),
            ((2, false), vec![(2, true)], vec![(2, true)]),
            ((2, true), vec![(3, true)], vec![(3, true)]),
            ((2, true), vec![(3, true), (2, false)], vec![(2, false)]),
        ] {
            let mut engine = started(now, 1, 3);
            receive(&mut engine, first);
            later.iter().for_each(|&need| receive(&mut engine, need));
            assert_eq!(requests(&mut engine), [first], "{later:?}");
            assert_eq!(engine.config_stored(now, stored.clone()), again.is_empty(), "{later:?}");
            assert_eq!(requests(&mut engine), again, "{later:?}");
        }
    }

    /// CF-16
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
        engine.votes.count.expected = 3;
        assert_eq!(engine.check_config_switch(now, &next), refusal);
    }
}
