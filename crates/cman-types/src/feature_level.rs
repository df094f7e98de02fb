//! The feature level of a configuration (CF-10).

use core::fmt;

/// Which features a cluster may use. Each level includes those below it. A release that adds a
/// feature which earlier releases must not ignore adds a level.
///
/// Each constant is the lowest level that has the feature in its name. One level usually adds
/// several features, so several constants have the same number.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct FeatureLevel(pub u16);

impl FeatureLevel {
    /// The level of release 0.2.0, and of a configuration that states no level.
    pub const BASE: Self = Self(1);

    /// Cluster-wide locks, and the exchange of view histories that their waiting times depend on.
    pub const LOCKS: Self = Self(2);

    /// Services with one address and one unit, and the draining of nodes.
    pub const SERVICES: Self = Self(2);

    /// A witness, which gives a deciding vote to one half of a split cluster.
    pub const WITNESS: Self = Self(2);

    /// Services that have a list of steps or several addresses, and `address_last`.
    pub const SERVICE_STEPS: Self = Self(3);

    /// The settings that tell when a service is ready: `ready` with its options, and `check_grace`.
    pub const READINESS: Self = Self(3);

    /// The setting `stop_time` of a service.
    pub const STOP_TIME: Self = Self(3);

    /// A maintenance of the cluster.
    pub const MAINTENANCE: Self = Self(3);

    /// A witness on a shared disk.
    pub const DISK_WITNESS: Self = Self(3);

    /// A sole survivor keeps the witness's vote while the witness's store is unreachable.
    pub const SOLE_VOTE: Self = Self(3);

    /// The members store which node may be writing to shared storage, and which nodes were fenced.
    pub const STORED_FENCING: Self = Self(3);

    /// A configuration is sent together with the list of the versions that it descends from.
    pub const LINEAGE: Self = Self(3);

    /// The setting `options_file` of a fence device.
    pub const FENCE_OPTIONS_FILE: Self = Self(3);

    /// The settings `address_source`, `check_port`, `spread_order`, `storage_timeout` and
    /// `stop_timeout` of a service.
    pub const SERVICE_TUNING: Self = Self(4);

    /// For resource agents: `cman_name`, `cman_secret`, `cman_env_*`, tracing, and further types of
    /// file systems that have no disk.
    pub const AGENT_EXTENSIONS: Self = Self(4);

    /// Services whose data is mirrored by DRBD.
    pub const DRBD: Self = Self(4);

    /// The setting `ping` of the witness.
    pub const WITNESS_PING: Self = Self(4);

    /// Alerts, which the cluster sends by running a command.
    pub const ALERTS: Self = Self(4);

    /// The setting `tolerance` of the cluster and of a maintenance.
    pub const TOLERANCE: Self = Self(5);

    /// The highest level that this release supports.
    pub const HIGHEST: Self = Self(5);
}

// Earlier releases of this crate have published these names, so other programs may use them.
#[doc(hidden)]
impl FeatureLevel {
    pub const FIRST: Self = Self(1);
    pub const SECOND: Self = Self(2);
    pub const THIRD: Self = Self(3);
    pub const FOURTH: Self = Self(4);
    pub const FIFTH: Self = Self(5);
}

impl fmt::Display for FeatureLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
