//! The feature level of a configuration (CF-10).

use core::fmt;

/// Which features a cluster may use. Each level includes those below it. A release that adds a
/// feature which earlier releases must not ignore adds a level.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct FeatureLevel(pub u16);

impl FeatureLevel {
    /// The level of release 0.2.0, and of a configuration that names none.
    pub const FIRST: Self = Self(1);

    /// The level that adds locks, services and the witness.
    pub const SECOND: Self = Self(2);

    /// The level that adds the stop time and the grace time of services.
    pub const THIRD: Self = Self(3);

    /// The level that adds the settings for machines that fail only in part.
    pub const FOURTH: Self = Self(4);

    /// The level that adds the tolerance for interruptions.
    pub const FIFTH: Self = Self(5);

    /// The highest level that this release supports.
    pub const HIGHEST: Self = Self::FIFTH;
}

impl fmt::Display for FeatureLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
