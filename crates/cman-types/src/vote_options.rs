//! The options in `cluster.conf` that let a cluster continue without a strict majority.

use crate::node::NodeId;
use core::time::Duration;

/// Options that change when a view has quorum. By default, all are off.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct VoteOptions {
    /// With `auto_tie_breaker`, exactly half of the votes is enough for the side that has a certain
    /// node. These are the candidates for that role, in order of preference.
    pub tie_breakers: Vec<NodeId>,
    /// With `last_man_standing`, the cluster stops expecting the votes of absent nodes once its
    /// members have stayed the same for this long. It can thus shrink step by step.
    pub last_man_standing: Option<Duration>,
}

impl VoteOptions {
    /// Whether these options rule out a quorum device, which is an outside voter such as a shared
    /// disk. The device could vote for one side while an option gives quorum to the other.
    #[must_use]
    pub const fn exclude_devices(&self) -> bool {
        !self.tie_breakers.is_empty() || self.last_man_standing.is_some()
    }
}
