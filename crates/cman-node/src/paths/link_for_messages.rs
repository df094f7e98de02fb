//! Which link carries the messages for a node.

use super::{Paths, PeerPaths, path::Path};
use crate::link_set::LinkSet;
use cman_types::{Instant, NodeId};
use core::time::Duration;

/// An earlier link must have lost hardly anything for this time before messages return.
const SETTLING_TIME: Duration = Duration::from_secs(3);

impl Paths {
    /// The links on which messages for a node travel; for all members if it is `None`. R-203.
    pub(crate) fn for_messages(&self, node: Option<NodeId>) -> LinkSet {
        let of = PeerPaths::for_messages;
        let links = match node {
            _ if !self.links.passive => None,
            Some(node) => self.nodes.get(&node).map(of),
            None => self.nodes.values().filter(|node| node.is_member).map(of).reduce(LinkSet::or),
        };
        links.unwrap_or(LinkSet::ALL)
    }
}

impl PeerPaths {
    /// All links, while it is open whether the chosen path still works.
    fn for_messages(&self) -> LinkSet {
        let chosen = self.chosen.and_then(|link| Some((link, self.paths.get(&link)?)));
        chosen
            .filter(|(_, path)| !path.is_late())
            .map_or(LinkSet::ALL, |(link, _)| LinkSet::only(link))
    }

    /// Chooses the path for messages; none if all of them have to be used. R-202.
    pub(super) fn choose(&mut self, now: Instant, passive: bool) {
        if !passive {
            self.chosen = None;
            return;
        }
        let first = |is_usable: &dyn Fn(&Path) -> bool| {
            self.paths.iter().find(|(_, path)| is_usable(path)).map(|(&link, _)| link)
        };
        let present = self.chosen.filter(|link| self.paths.get(link).is_some_and(Path::is_good));
        self.chosen = match present {
            Some(present) => first(&|path| path.is_clean_for(now, SETTLING_TIME))
                .filter(|better| *better < present)
                .or(Some(present)),
            None => first(&Path::is_good),
        };
    }
}
