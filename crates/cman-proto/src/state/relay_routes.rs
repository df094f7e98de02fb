//! Routes around broken network paths.
//!
//! If n1 and n2 cannot reach each other but both reach n3, then n3 forwards their frames as a
//! *relay*. A route is dropped unless it is confirmed regularly, for example by a frame that
//! arrives through it.

use cman_types::{Instant, MemberId};
use std::collections::BTreeMap;

/// How many relays a node uses for one target at a time.
pub(crate) const RELAYS_MAX: usize = 2;

/// The routes to members that may not receive this node's frames directly.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct RelayRoutes {
    by_target: BTreeMap<MemberId, Vec<Route>>,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Route {
    relay: MemberId,
    confirmed_at: Instant,
}

impl RelayRoutes {
    /// Adds or confirms the route to `target` through `relay`. If the target has too many routes
    /// then, the one that was confirmed least recently is dropped.
    pub(crate) fn add(&mut self, now: Instant, target: MemberId, relay: MemberId) {
        let routes = self.by_target.entry(target).or_default();
        let route = Route { relay, confirmed_at: now };
        if let Some(known) = routes.iter_mut().find(|known| known.relay == relay) {
            *known = route;
        } else if routes.len() < RELAYS_MAX {
            routes.push(route);
        } else if let Some(oldest) = routes.iter_mut().min_by_key(|known| known.confirmed_at) {
            *oldest = route;
        }
    }

    pub(crate) fn targets(&self) -> Vec<MemberId> {
        self.by_target.keys().copied().collect()
    }

    /// Returns the relays through which `target` is reached.
    pub(crate) fn to(&self, target: &MemberId) -> impl Iterator<Item = MemberId> + '_ {
        self.by_target.get(target).into_iter().flatten().map(|route| route.relay)
    }

    /// Removes the routes that have not been confirmed since `cutoff`.
    pub(crate) fn expire(&mut self, cutoff: Instant) {
        self.by_target.retain(|_, routes| {
            routes.retain(|route| route.confirmed_at >= cutoff);
            !routes.is_empty()
        });
    }

    /// Removes the routes to a member, because the direct path works or because they do not help.
    pub(crate) fn remove(&mut self, target: &MemberId) {
        self.by_target.remove(target);
    }
}
