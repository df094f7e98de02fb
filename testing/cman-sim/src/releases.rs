//! Hosts that run different releases. All nodes run the same code, but each supports only the wire
//! versions of its release, and skips other frames than greetings in any other version.

use cman_node::{Status, WIRE_VERSIONS};
use cman_types::{MemberId, NodeId, Prng};
use std::collections::BTreeMap;

use crate::violation::{Check, Violation};

/// What is installed on a host.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Release {
    /// It has no wire version in common with the others.
    Unsupported,
    /// These sources.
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
    installed: BTreeMap<usize, Release>,
    /// If there is one, it draws the release at each start.
    chance: Option<Prng>,
    /// The highest wire version of each incarnation.
    started: BTreeMap<MemberId, u8>,
}

impl Releases {
    /// In one run of four, each start may upgrade a host or step back. The numbers come from a
    /// generator of their own, so that the faults do not depend on them.
    #[must_use]
    pub fn draw(seed: u64) -> Self {
        let mut prng = Prng::new(seed ^ 0x7265_6c65_6173_6573);
        Self { chance: (prng.below(4) == 0).then_some(prng), ..Self::default() }
    }

    /// The host runs this release from its next start on.
    pub fn install(&mut self, host: usize, release: Release) {
        self.installed.insert(host, release);
    }

    /// An incarnation starts on a host. Returns its release, and whether the last one had another.
    pub(crate) fn start(&mut self, host: usize, me: MemberId) -> (Release, bool) {
        // Few older nodes, so that the version of the views changes often.
        let draw =
            |prng: &mut Prng| if prng.below(4) == 0 { Release::Present } else { Release::Next };
        let before = self.installed.get(&host).copied();
        let release = self.chance.as_mut().map(draw).or(before).unwrap_or_default();
        self.install(host, release);
        self.started.insert(me, release.wire_versions().1);
        (release, before.is_some_and(|before| before != release))
    }

    /// the version of a view is the highest that all its members support.
    ///
    /// # Errors
    /// The status of this node shows another one.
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
