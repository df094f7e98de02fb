//! The settings of a simulated world that are not part of the cluster's configuration.

use core::time::Duration;

use super::MessageLoad;
use crate::network::Quality;

/// How a world is set up.
#[derive(Clone, Debug)]
pub struct Options {
    /// The number from which all random choices of a run are derived.
    pub seed: u64,
    /// The network when no fault disturbs it.
    pub quality: Quality,
    /// Whether clocks run at different rates.
    pub drift: bool,
    /// The longest time by which a timer may fire late.
    pub timer_lateness: Duration,
    /// Whether a host receives its own multicasts.
    pub loopback: bool,
    /// Whether the status of nodes is checked regularly.
    pub check_states: bool,
    /// Whether every event is written to the log, which has a column for each host.
    pub log: bool,
    /// Whether that log is printed while the run is in progress.
    pub live: bool,
    /// Whether the log includes all frames, also heartbeats.
    pub frames: bool,
    /// The messages that nodes send, if any.
    pub load: Option<MessageLoad>,
    /// The nodes that do not wait for silent members.
    pub quick_views: QuickViews,
}

impl Options {
    /// The options for a world with perfect clocks, an undisturbed network and no messages.
    #[must_use]
    pub const fn quiet(seed: u64) -> Self {
        Self {
            seed,
            quality: Quality::QUIET,
            drift: false,
            timer_lateness: Duration::from_micros(50),
            loopback: false,
            check_states: true,
            log: false,
            live: false,
            frames: false,
            load: None,
            quick_views: QuickViews::Nowhere,
        }
    }
}

/// The hosts that use *quick views*. Normally a side without quorum keeps silent members in its
/// view for a while, in case they return. With quick views it removes them at once, as it does with
/// Pacemaker.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum QuickViews {
    /// The simulator turns them on for no host. A configuration can still ask for them.
    #[default]
    Nowhere,
    /// On every other host, as when Pacemaker runs on only some.
    Mixed,
    /// On all hosts.
    Everywhere,
}

impl QuickViews {
    /// Chooses the setting for a random run. Quick views cause more merges, which need the most
    /// testing, so three runs in five have them.
    pub(crate) const fn of_seed(seed: u64) -> Self {
        match seed % 5 {
            0 | 1 => Self::Nowhere,
            2 => Self::Mixed,
            _ => Self::Everywhere,
        }
    }

    pub(crate) const fn includes(self, host: usize) -> bool {
        match self {
            Self::Nowhere => false,
            Self::Mixed => host % 2 == 1,
            Self::Everywhere => true,
        }
    }
}
