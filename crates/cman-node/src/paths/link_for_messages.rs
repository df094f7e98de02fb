//! Chooses the link (network) on which the messages for a node travel.
//!
//! In *passive* mode, messages use a single *good* path to each node: one whose probes show that it
//! works, loses little, and carries datagrams of full size. Links with lower numbers are preferred.
//! In active mode, and whenever there is doubt, messages travel on all links.

use super::{Paths, PeerPaths, path::Path};
use crate::link_set::LinkSet;
use cman_types::{Instant, NodeId};
use core::time::Duration;

/// Messages return to a preferred link only after it has lost hardly anything for this long.
/// Otherwise a link that comes and goes would lose messages each time.
const SETTLING_TIME: Duration = Duration::from_secs(3);

impl Paths {
    /// The links on which to send a message for `node`, or for all members if that is `None`
    ///
    pub(crate) fn for_messages(&self, node: Option<NodeId>) -> LinkSet {
        if !self.links.passive {
            return LinkSet::ALL;
        }

        let links = match node {
            Some(node) => self.peers.get(&node).map(PeerPaths::for_messages),
            None => {
                let members = self.peers.values().filter(|peer| peer.is_member);
                members.map(PeerPaths::for_messages).reduce(LinkSet::or)
            }
        };
        // Nothing is known about a node that has not been probed.
        links.unwrap_or(LinkSet::ALL)
    }
}

impl PeerPaths {
    fn for_messages(&self) -> LinkSet {
        let Some(link) = self.chosen else { return LinkSet::ALL };
        let Some(path) = self.paths.get(&link) else { return LinkSet::ALL };

        // Do not wait until a failure of the path is certain, because messages are lost meanwhile.
        if path.is_suspect() { LinkSet::ALL } else { LinkSet::only(link) }
    }

    /// Updates the choice of the link for messages.
    pub(super) fn choose(&mut self, now: Instant, passive: bool) {
        if !passive {
            self.chosen = None;
            return;
        }

        let still_good = self.chosen.filter(|link| self.paths.get(link).is_some_and(Path::is_good));
        let Some(current) = still_good else {
            self.chosen = self.lowest_link(Path::is_good);
            return;
        };

        let settled = self.lowest_link(|path| path.is_clean_for(now, SETTLING_TIME));
        if let Some(link) = settled
            && link < current
        {
            self.chosen = Some(link);
        }
    }

    fn lowest_link(&self, is_usable: impl Fn(&Path) -> bool) -> Option<u8> {
        self.paths.iter().find(|(_, path)| is_usable(path)).map(|(&link, _)| link)
    }
}
