//! Simulates the two ways in which a service can meet the wrong data although its lock is safe
//! (INV-DATA): a machine sees another disk under the usual name (KP-48), or a boot starts an
//! enabled unit (KP-50). The product's [`Book`], [`Start`] and [`BlockList`] make the decisions.

use cman_service::{
    Work,
    generation::{Book, Generation, Mark, Start},
    units::{Block, BlockList},
};
use std::collections::{BTreeMap, BTreeSet};

use super::system::RESOURCES;
use crate::{violation::Violation, world::World};

const DIRECTORY: &str = "/data";

/// What outlasts a reboot of one machine.
#[derive(Default)]
struct Stored {
    book: Book,
    blocks: BlockList,
    /// The units that a boot would start. The operator enables each one that the node may run.
    enabled_units: BTreeSet<String>,
    /// The marks on the disks that this machine sees instead of the right ones.
    wrong_disks: BTreeMap<usize, Option<Mark>>,
}

pub(crate) struct Data {
    hosts: Vec<Stored>,
    /// The mark on the right disk of each service.
    marks: [Option<Mark>; RESOURCES],
    /// How often a node has refused a disk.
    pub(crate) refusals: u32,
}

impl Data {
    pub(super) fn new(world: &World) -> Self {
        let hosts = world.hosts.iter().map(|_| Stored::default()).collect();
        Self { hosts, marks: [None; RESOURCES], refusals: 0 }
    }

    /// The mark on the right disk of a service.
    pub(crate) const fn mark(&self, index: usize) -> Option<Mark> {
        self.marks[index]
    }

    /// From now on, a host sees a disk with this mark instead of the right one.
    pub(crate) fn swap_disk(&mut self, host: usize, index: usize, mark: Option<Mark>) {
        self.hosts[host].wrong_disks.insert(index, mark);
    }

    pub(crate) fn restore_disks(&mut self, host: usize) {
        self.hosts[host].wrong_disks.clear();
    }

    /// A holder checks and marks the disk before a start. Returns whether it may go on.
    pub(super) fn admit(
        &mut self,
        world: &mut World,
        host: usize,
        (work, index): (&Work, usize),
        token: u64,
    ) -> bool {
        let stored = &self.hosts[host];
        let wrong_disk = stored.wrong_disks.get(&index).copied();
        let found = wrong_disk.unwrap_or(self.marks[index]);
        let start = Start {
            known: stored.book.expected(&work.name, DIRECTORY, found),
            found,
            is_accepted: false,
            token,
            new_identity: token,
        };

        let next = start.next_mark();
        if next.is_ok() == wrong_disk.is_some() {
            let what = format!("{start:?} gives {next:?}");
            world.fail(Violation::new(
                "a service starts on its data",
                &[world.hosts[host].node],
                what,
            ));
        }
        let Ok(mark) = next else {
            self.refusals += 1;
            return false;
        };

        self.marks[index] = Some(mark);
        for (member, stored) in self.hosts.iter_mut().enumerate() {
            if world.share_view(host, member) {
                stored.book.note(&work.name, DIRECTORY, &Generation { mark, uuid: None });
            }
        }
        true
    }

    /// The keeper of a host has read a configuration in which it may run these units.
    pub(super) fn block(&mut self, host: usize, units: impl Iterator<Item = String>) {
        let stored = &mut self.hosts[host];
        let mut blocks = BlockList::default();
        blocks.current.extend(units.map(|unit| Block { owner: unit.clone(), unit }));
        stored.enabled_units.extend(blocks.units().map(str::to_owned));
        stored.blocks = blocks.after(&stored.blocks);
    }

    /// Fails the run if the next boot of a host would start a unit.
    pub(super) fn check_boot(&self, world: &mut World, host: usize) {
        let Stored { blocks, enabled_units, .. } = &self.hosts[host];
        if let Some(unit) = enabled_units.iter().find(|unit| !blocks.blocks(unit)) {
            let what = format!("its boot starts {unit}");
            world.fail(Violation::new("no unit starts by itself", &[world.hosts[host].node], what));
        }
    }
}
