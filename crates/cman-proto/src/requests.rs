//! What this node asks of the coordinator: a departure, other votes, or another configuration
//!
//!
//! The coordinator keeps no queue: it drops a request that it cannot follow at once. So the node
//! repeats each one until it is settled, also over view changes.

use cman_types::{Instant, MemberId};

use crate::{
    engine::Engine,
    state::requests::{Departure, Request, Wanted},
};

impl Engine {
    /// Adds a request, which the next timeout sends.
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

    /// Ends requests without an outcome. Returns whether there were any.
    pub(crate) fn withdraw(&mut self, is_it: impl Fn(&Wanted) -> bool) -> bool {
        self.requests.extract_if(.., |request| is_it(&request.wanted)).count() > 0
    }

    /// Ends the requests that are settled, and sends those of the others that are due.
    pub(crate) fn tick_requests(&mut self, now: Instant) {
        // A request can start a ballot at this node, which reads and changes the list.
        for Request { wanted, resend_at, until } in self.requests.clone() {
            if self.has_ended() {
                return;
            }
            if self.settle(now, &wanted, now >= until) {
                self.withdraw(|other| *other == wanted);
            } else if now >= resend_at {
                self.send_request(now, wanted);
            }
        }
    }

    /// Reports the outcome of a request if it has one. Returns whether the request is over.
    fn settle(&mut self, now: Instant, wanted: &Wanted, is_late: bool) -> bool {
        match wanted {
            Wanted::Departure(departure) => self.settle_departure(now, departure, is_late),
            Wanted::Votes(votes) => self.settle_vote_change(now, votes, is_late),
            Wanted::Configuration(config) => self.settle_config_request(config.file.id, is_late),
        }
    }

    fn send_request(&mut self, now: Instant, wanted: Wanted) {
        let pause = match wanted {
            // It may fill hundreds of datagrams.
            Wanted::Configuration(_) => self.cfg.timing.config_resend(),
            Wanted::Departure(_) | Wanted::Votes(_) => self.resend_after(),
        };
        for request in self.requests.iter_mut().filter(|request| request.wanted == wanted) {
            let again = now + pause;
            request.resend_at = if now < request.until { again.min(request.until) } else { again };
        }
        let Some(view) = self.view.as_ref().filter(|_| self.is_working()).map(|view| view.id)
        else {
            return;
        };
        match wanted {
            Wanted::Departure(departure) => self.send_leave(now, view, departure),
            Wanted::Votes(votes) => self.send_vote_change(now, view, votes.change),
            Wanted::Configuration(config) => self.send_config_request(now, view, config),
        }
    }

    /// A view is installed, so open requests go to its coordinator.
    pub(crate) fn repeat_requests(&mut self, now: Instant) {
        self.requests.iter_mut().for_each(|request| request.resend_at = now);
    }

    /// When the engine must act on a request.
    pub(crate) fn requests_due(&self) -> Instant {
        let due = self.requests.iter().map(|request| request.resend_at).min();
        due.filter(|_| !self.has_ended()).unwrap_or(Instant::FAR)
    }
}
