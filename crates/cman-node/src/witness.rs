//! The daemon's side of the witness, which breaks the tie when a cluster splits into equal halves.
//!
//! The witness is a log on shared storage. Its last record names the nodes that have one extra
//! vote, and normally only those nodes may append the next record. Suppose that the record names n1
//! and n2, and that they lose contact. Each tries to append a record that names only itself. The
//! storage accepts one of the two, say that of n1, and so n1 wins.
//!
//! n2 may not learn that it has lost, and may act until its *lease* (its time-limited quorum)
//! expires. So each record states a *hold*: for how long its nodes may still act after the next
//! record is written. n1 waits for that time before it counts the vote (W-07).
//!
//! The daemon does not access the log. A separate *program* on each node, `cman-witness`, does
//! that. It fetches a [`Question`] from its node, which says for which members the node wants the
//! vote. It tries to make the last record match the question, and reports the vote each time it
//! finds that the record still matches. To the node, the witness is a quorum device, and each
//! report is a *poll* of that device. The vote expires when the polls stop (W-02, W-04).

use crate::{input::NodeConfig, node::Node};
use cman_quorum::DeviceError;
use cman_types::{
    Instant, NodeSet, View, ViewId,
    witness::{DEVICE_NAME, Question, ViewName},
};

/// The number of votes that the witness has.
pub(crate) const WITNESS_VOTES: u32 = 1;

/// A series of consecutive views (agreed lists of members) with the same members. The witness votes
/// for one ring at a time.
///
/// A *ballot* is a view that has been proposed but not installed yet. It counts as a ring of its
/// own, so that the witness can vote for it in advance.
struct Ring {
    /// The first view of the series, which identifies the ring.
    id: ViewId,
    newest_view: ViewId,
    members: NodeSet,
}

/// The vote of a node that is the only one named in the last record.
///
/// No other node may append to the log then, so there is no need to keep reading it. The node
/// renews the vote by itself, and keeps it even if the storage fails or the program exits (W-11).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct SoleVote {
    /// The ring for which the vote was last cast.
    ring: ViewId,
    /// Whether a program is registered at present.
    has_program: bool,
}

impl Node {
    /// Returns the members for which this node wants the witness's vote, and the timeouts with
    /// which it would use the vote. Returns `None` while the node has neither a view nor a ballot.
    #[must_use]
    pub fn witness_question(&self) -> Option<Question> {
        let Ring { id, newest_view, members } = self.ring_needing_vote()?;
        let config = self.engine.config();
        let votes = self.engine.votes();

        // The program tries to write a record only if the vote would give the members quorum. It
        // would not while the option `wait_for_all` still requires every node to be present.
        let would_have_quorum =
            votes.is_majority(&members, WITNESS_VOTES) && !votes.waiting_for_all;
        // A node that has lost its stored state abstains from voting. The log may still name it,
        // but it must not write (W-05).
        let suffices = would_have_quorum && !self.abstains();

        // The hold must outlast every lease that depends on the vote. If the members are a majority
        // without the witness, their long leases do not depend on it. The hold may then be shorter,
        // which speeds up a failover (W-21).
        let is_majority_alone = config.is_configured_majority(&members);

        Some(Question {
            ring: id.into(),
            newest: newest_view.into(),
            suffices,
            is_declared: self.are_absent_nodes_declared_off(&members),
            members,
            config: config.id,
            poll: config.device_poll,
            hold: config.timing.witness_hold(config.device_poll, is_majority_alone),
            wait: config.timing.witness_wait(config.device_poll),
        })
    }

    /// Returns the ring of the installed view, even while a ballot is in progress.
    #[must_use]
    pub fn installed_ring(&self) -> Option<ViewName> {
        self.ring.map(ViewName::from)
    }

    /// Whether an operator has declared that all nodes other than `members` are off. The program
    /// may then write a record although the last one does not name its node (W-08).
    ///
    /// Suppose that n1 and n2 are members when the operator declares that n3 and n4 are off. If n1
    /// and n2 then lose contact, neither may use the declaration, because the other one is still
    /// running. So it applies only while all `declarers` are present, which are the nodes that have
    /// been members since it was made.
    fn are_absent_nodes_declared_off(&self, members: &NodeSet) -> bool {
        self.declarers.as_ref().is_some_and(|declarers| declarers.without(members).is_empty())
    }

    /// Adds the members of a newly installed view to `declarers`.
    pub(crate) fn update_declarers(&mut self, view: &View) {
        let Some(declared_in) = self.engine.declared_in() else {
            self.declarers = None;
            return;
        };

        // Only the members of the view with the declaration start a list. A node that joins later
        // cannot know who has left in between.
        if declared_in == view.id.into() {
            self.declarers = Some(view.nodes().collect());
        } else if let Some(declarers) = &mut self.declarers {
            *declarers = declarers.iter().chain(view.nodes()).collect();
        }
    }

    /// Returns the ballot in progress if the engine has asked for a vote for it, and otherwise the
    /// ring of the installed view.
    fn ring_needing_vote(&self) -> Option<Ring> {
        if let Some((ballot, members)) = &self.asked_ballot {
            return Some(Ring { id: *ballot, newest_view: *ballot, members: members.clone() });
        }
        self.ring_of_view()
    }

    fn ring_of_view(&self) -> Option<Ring> {
        let view = self.engine.view()?;
        Some(Ring { id: self.ring?, newest_view: view.id, members: view.nodes().collect() })
    }

    /// Registers a program that has connected, and with it the witness as the quorum device.
    pub(crate) fn register_witness(&mut self, now: Instant) -> Result<(), DeviceError> {
        // If a sole vote has outlived the previous program, the device is still registered.
        if let Some(sole) = &mut self.sole_vote
            && !sole.has_program
        {
            sole.has_program = true;
            return Ok(());
        }
        // A second program is refused, as the two would not know of each other's votes (W-06).
        if self.device.device().is_some() {
            return Err(DeviceError::Exists);
        }

        self.register_device(now, DEVICE_NAME.to_vec(), WITNESS_VOTES)?;
        self.has_witness = true;
        // `has_witness` was not set yet, so `register_device` has told the engine that this is a
        // *foreign* device, meaning one that is not the witness. Correct that.
        self.engine.set_foreign_device(false);
        Ok(())
    }

    /// Handles the exit of the program. An ordinary vote ends with it, but a sole vote stays.
    pub(crate) fn detach_witness(&mut self, now: Instant) -> Result<(), DeviceError> {
        if let Some(sole) = &mut self.sole_vote {
            sole.has_program = false;
            return Ok(());
        }

        // A device cannot be unregistered while it votes, so the vote is withdrawn first.
        let is_available = false;
        self.poll_device(now, is_available, None)?;
        self.unregister_device()
    }

    /// Handles the program's report that the witness votes for `ring`.
    ///
    /// - `confirmed_at` is when the program last knew that there was no newer record. The vote's
    ///   lifetime runs from then.
    /// - `clear_at` is when the holds of all earlier records have passed. A new vote does not count
    ///   before then.
    /// - `is_sole` says that the vote is a [`SoleVote`].
    pub(crate) fn count_witness_vote(
        &mut self,
        now: Instant,
        ring: ViewName,
        confirmed_at: Instant,
        clear_at: Instant,
        is_sole: bool,
    ) -> Result<(), DeviceError> {
        if !self.has_witness {
            return Err(DeviceError::Missing);
        }
        // Suppose that the program fetches a question, and the node then switches to a
        // configuration with longer leases. The hold in the resulting record would be too short for
        // these, so a vote from before the switch is refused (W-07).
        if confirmed_at <= self.config_entered_at {
            return Err(DeviceError::Outdated);
        }

        // The program may delay its write for a ballot, to let a healthier half win. Meanwhile it
        // keeps renewing the vote for the installed view, so both rings are accepted (W-17).
        let mut accepted = self.ring_needing_vote().into_iter().chain(self.ring_of_view());
        let Some(voted) = accepted.find(|known| ViewName::from(known.id) == ring) else {
            return Err(DeviceError::Outdated);
        };
        self.witness_voted_for = Some(voted.id);

        // If another node writes the next record, it waits only for the hold of this one. Our lease
        // must have expired by then, so it is limited to the length from which `witness_question`
        // has computed that hold (W-14, W-21).
        let config = self.engine.config();
        let lease = config.timing.witness_lease(config.is_configured_majority(&voted.members));
        self.engine.cover_by_witness(confirmed_at.min(now), lease);

        // A sole vote needs no poll, because the node renews it by itself.
        if self.sole_vote.is_some() {
            return Ok(());
        }

        self.engine.set_witness_clear_at(clear_at);
        self.poll_device_dated(now, voted.id, confirmed_at)?;
        if is_sole {
            self.sole_vote = Some(SoleVote { ring: voted.id, has_program: true });
        }
        Ok(())
    }

    /// If this node has a sole vote, casts it for the present ballot or ring, unless that has the
    /// vote already. Returns whether a vote was cast.
    pub(crate) fn cast_sole_vote(&mut self, now: Instant) -> bool {
        let Some(sole) = self.sole_vote else { return false };
        let Some(ring) = self.ring_needing_vote() else { return false };
        if ring.id == sole.ring && self.engine.has_device_vote() {
            return false;
        }

        self.sole_vote = Some(SoleVote { ring: ring.id, ..sole });
        let confirmed_at = now;
        self.poll_device_dated(now, ring.id, confirmed_at).is_ok()
    }

    /// Turns a sole vote into an ordinary one, which expires unless the program renews it. If no
    /// program is registered, the vote is withdrawn and the device unregistered at once.
    pub(crate) fn end_sole_vote(&mut self, now: Instant) -> Result<(), DeviceError> {
        match self.sole_vote.take() {
            Some(sole) if !sole.has_program => self.detach_witness(now),
            _ => Ok(()),
        }
    }

    /// Ends a sole vote if the new configuration has another witness or other timeouts than
    /// `before`. Another log may not name this node, and the holds in the present log may be too
    /// short for the new timeouts (W-11, W-14).
    pub(crate) fn review_sole_vote(&mut self, now: Instant, before: &NodeConfig) {
        // `arbiter` is a hash of the settings that say what breaks a tie.
        let witness_and_timeouts = |NodeConfig { cluster, .. }: &NodeConfig| {
            (cluster.safeguards.arbiter, cluster.witness_times())
        };
        if witness_and_timeouts(&self.setup.config) != witness_and_timeouts(before) {
            // This cannot fail, because the device is registered as long as there is a sole vote.
            _ = self.end_sole_vote(now);
        }
    }
}
