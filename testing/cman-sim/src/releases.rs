//! Simulates rolling upgrades, in which the hosts run different releases of cman.
//!
//! All simulated nodes run the same code, but each is told to support only the wire versions
//! (formats of datagrams) of its release. In a datagram of any other version, it reads only the
//! frames by which nodes greet each other.

use cman_node::{Status, WIRE_VERSIONS};
use cman_types::{MemberId, NodeId, Prng};
use std::collections::BTreeMap;

use crate::violation::{Check, Violation};

/// What is installed on a host.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Release {
    /// It has no wire version in common with the others.
    Unsupported,
    /// The release that is built from this source tree.
    #[default]
    Present,
    /// It supports the next wire version as well.
    Next,
}

impl Release {
    /// Its lowest and highest wire version.
    #[must_use]
    pub const fn wire_versions(self) -> (u8, u8) {
        let (lowest, highest) = WIRE_VERSIONS;
        match self {
            Self::Unsupported => (lowest - 1, lowest - 1),
            Self::Present => (lowest, highest),
            Self::Next => (lowest, highest + 1),
        }
    }
}

/// The releases of all hosts and incarnations.
#[derive(Debug, Default)]
pub struct Releases {
    /// The release on each host.
    installed: BTreeMap<usize, Release>,
    /// If this is set, the release of a host is drawn anew at each start of its daemon.
    upgrade_prng: Option<Prng>,
    /// The highest wire version of each incarnation (one run of a daemon).
    started: BTreeMap<MemberId, u8>,
}

impl Releases {
    /// In one run of four, each start may upgrade or downgrade a host. The random numbers come from
    /// a separate generator, so that they do not change the faults that a seed draws.
    #[must_use]
    pub fn draw(seed: u64) -> Self {
        // The constant spells "releases".
        let mut prng = Prng::new(seed ^ 0x7265_6c65_6173_6573);
        let has_upgrades = prng.below(4) == 0;
        Self { upgrade_prng: if has_upgrades { Some(prng) } else { None }, ..Self::default() }
    }

    /// The host runs this release from its next start on.
    pub fn install(&mut self, host: usize, release: Release) {
        self.installed.insert(host, release);
    }

    /// Records that a daemon starts on a host. Returns its release, and whether that differs from
    /// the release that was installed before.
    pub(crate) fn start(&mut self, host: usize, me: MemberId) -> (Release, bool) {
        // One older member holds back the version of its whole view. So older nodes must be rare,
        // for that version to change often.
        let draw =
            |prng: &mut Prng| if prng.below(4) == 0 { Release::Present } else { Release::Next };
        let before = self.installed.get(&host).copied();
        // In a run without upgrades, the host keeps what is installed.
        let release = self.upgrade_prng.as_mut().map(draw).or(before).unwrap_or_default();

        self.install(host, release);
        self.started.insert(me, release.wire_versions().1);
        (release, before.is_some_and(|before| before != release))
    }

    /// Requires the view in a node's status to use the highest wire version that all its members
    /// support.
    pub fn check(&self, node: NodeId, status: &Status) -> Check {
        let members = status.view.iter().flat_map(|view| view.ids());
        match members.filter_map(|id| self.started.get(&id)).min() {
            Some(&common) if common != status.wire_version => {
                let what =
                    format!("its view has {}, all members support {common}", status.wire_version);
                Err(Violation::new("highest common wire version", &[node], what))
            }
            _ => Ok(()),
        }
    }
}
