//! Repeats this node's requests to the coordinator until they have an outcome.
//!
//! Only the coordinator of a view starts planned changes, so a node has to ask it for a departure,
//! a change of votes, or a new configuration. The coordinator keeps no queue, and drops a request
//! that it cannot act on at once. So the node keeps asking, even across view changes, until the
//! request is *settled*: it has succeeded, failed or timed out.

use cman_types::{Instant, MemberId};

use crate::{
    engine::Engine,
    state::requests::{Departure, Request, Wanted},
};

impl Engine {
    /// Adds a request that times out at `until`. It is first sent when timers are next handled.
    pub(crate) fn request(&mut self, now: Instant, wanted: Wanted, until: Instant) {
        self.requests.push(Request { wanted, resend_at: now, until });
    }

    /// The departure of a member, if this node requests it.
    pub(crate) fn departure_mut(&mut self, member: MemberId) -> Option<&mut Departure> {
        self.requests.iter_mut().find_map(|request| match &mut request.wanted {
            Wanted::Departure(departure) if departure.member == member => Some(departure),
            _ => None,
        })
    }

    /// Removes the matching requests, without reporting an outcome. Returns whether there were any.
    pub(crate) fn withdraw(&mut self, matches: impl Fn(&Wanted) -> bool) -> bool {
        self.requests.extract_if(.., |request| matches(&request.wanted)).count() > 0
    }

    /// Removes the requests that are settled, and sends the others if they are due.
    pub(crate) fn tick_requests(&mut self, now: Instant) {
        // The list is cloned because a request can start a view change on this very node, and that
        // changes the list.
        for Request { wanted, resend_at, until } in self.requests.clone() {
            if self.has_ended() {
                return;
            }
            let has_timed_out = now >= until;
            if self.settle(now, &wanted, has_timed_out) {
                self.withdraw(|other| *other == wanted);
            } else if now >= resend_at {
                self.send_request(now, wanted);
            }
        }
    }

    /// Reports the outcome of a request if it has one. Returns whether the request is over.
    fn settle(&mut self, now: Instant, wanted: &Wanted, has_timed_out: bool) -> bool {
        match wanted {
            Wanted::Departure(departure) => self.settle_departure(now, departure, has_timed_out),
            Wanted::Votes(votes) => self.settle_vote_change(now, votes, has_timed_out),
            Wanted::Configuration(config) => {
                self.settle_config_request(config.file.id, has_timed_out)
            }
        }
    }

    fn send_request(&mut self, now: Instant, wanted: Wanted) {
        let pause = match wanted {
            // A configuration may fill hundreds of datagrams, so it is repeated less often.
            Wanted::Configuration(_) => self.cfg.timing.config_resend(),
            Wanted::Departure(_) | Wanted::Votes(_) => self.resend_after(),
        };
        for request in self.requests.iter_mut().filter(|request| request.wanted == wanted) {
            request.resend_at = now + pause;
            // `resend_at` is the request's only timer, so it must also fire at the timeout.
            if now < request.until {
                request.resend_at = request.resend_at.min(request.until);
            }
        }

        // There is no coordinator to ask during a view change, or without a view.
        if !self.is_working() {
            return;
        }
        let Some(view) = self.view.as_ref().map(|view| view.id) else { return };
        match wanted {
            Wanted::Departure(departure) => self.send_leave(now, view, departure),
            Wanted::Votes(votes) => self.send_vote_change(now, view, votes.change),
            Wanted::Configuration(config) => self.send_config_request(now, view, config),
        }
    }

    /// Makes all requests due, so that the coordinator of a newly installed view gets them at once.
    pub(crate) fn repeat_requests(&mut self, now: Instant) {
        for request in &mut self.requests {
            request.resend_at = now;
        }
    }

    /// When [`Self::tick_requests`] must next be called.
    pub(crate) fn requests_due(&self) -> Instant {
        if self.has_ended() {
            return Instant::FAR;
        }
        self.requests.iter().map(|request| request.resend_at).min().unwrap_or(Instant::FAR)
    }
}
