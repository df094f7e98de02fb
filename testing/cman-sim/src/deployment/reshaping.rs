//! Rounds in which the cluster gets a further node, or gains or loses its *witness*, a tie-breaker
//! with a log on shared storage.
//!
//! These changes alter who votes, so they are dangerous if only some nodes know of them. Random
//! faults therefore follow each change at once, and the other nodes may miss it. `switch_alone`
//! tries to keep a change from reaching them, and `disturb` causes the faults. `on` is the host on
//! which the operator gives the command.

use cman_config::combinations::Arbiter;
use cman_edit::{EditableFile, NewNode};

use super::{Deployment, layout::node_name};
use crate::{conf::FILE_NAME, coverage::CoveragePoint, violation::Check, witness};

impl Deployment<'_> {
    pub(super) fn reshape(&mut self, victim: usize) -> Check {
        let on = self.draw_host();
        let adds_node = self.once_in(2);
        match self.layout.arbiter {
            Arbiter::Majority | Arbiter::Witness if adds_node => {
                return self.add_node(on, victim);
            }
            // The simulator has storage for only one log, and a new witness must not get the log of
            // a removed one. So only a cluster that never had a witness gets one.
            Arbiter::Majority if self.world.witness.is_none() => self.add_witness(on)?,
            Arbiter::Witness => self.switch_alone(on, |this| {
                this.edit(on, "witness remove", cman_edit::remove_witness)
            })?,
            _ => {}
        }

        // With another tie-breaker, the nodes may no longer trust their stored knowledge of who is
        // off. So a further fencing of those hosts must not count as a violation.
        self.keepers.machines.known_off.clear();
        self.disturb(victim)
    }

    /// Updates the layout when a witness has been added or removed, once all nodes share a view.
    pub(super) fn follow_arbiter(&mut self) {
        let Some(conf) = self.common_member().and_then(|on| self.conf(on)) else { return };
        let has_witness = conf.parsed.config.witness.is_some();
        if has_witness != (self.layout.arbiter == Arbiter::Witness) {
            self.layout.arbiter = if has_witness { Arbiter::Witness } else { Arbiter::Majority };
            self.world.coverage.count_one(CoveragePoint::WitnessChanges);
        }
    }

    /// Creates the simulated store of a witness, and adds the witness to the configuration.
    fn add_witness(&mut self, on: usize) -> Check {
        witness::add(self.world);
        // Start the programs with which the hosts poll the witness.
        for host in self.living_hosts() {
            witness::wake(self.world, host, self.world.now);
        }
        let with_witness = r#"<witness url="file:///w" id="sim" poll="1000"/><clusternodes"#;
        self.switch_alone(on, |this| this.replace(on, "<clusternodes", with_witness))
    }

    /// `cman node add` for the spare host, if it is still unused. The new machine stays off during
    /// the faults, and joins afterwards if the change has survived them.
    fn add_node(&mut self, on: usize, victim: usize) -> Check {
        let spare = self.layout.nodes;
        let Some(id) = self.world.hosts.get(spare).map(|host| host.node.get()) else {
            return self.disturb(victim);
        };

        let name = node_name(spare);
        let node = NewNode {
            name: &name,
            address: None,
            id: Some(id),
            votes: None,
            votes_only: false,
            altname: None,
            fence: None,
        };

        // The new node gets its fence methods in the same change, like those of the other nodes.
        let bare = format!(r#"<clusternode name="{name}" nodeid="{id}"/>"#);
        let with_fencing = self.layout.node(spare, &mut self.prng);
        self.edit(on, &format!("node add {name}"), |file| {
            let added = cman_edit::add_node(file, &node)?;
            let text = String::from_utf8_lossy(&added.bytes).replace(&bare, &with_fencing);
            cman_edit::raise_version(&EditableFile::read(FILE_NAME, text.as_bytes())?)
        })?;

        // The spare now counts as a node, but as a dead one until it is invited below.
        self.layout.nodes += 1;
        self.kill_machine(spare);
        self.disturb(victim)?;
        self.recover()?;

        if let Some(member) = self.common_member()
            && self.is_configured(spare)
        {
            self.world.coverage.count_one(CoveragePoint::AddedNodes);
            self.invite(member, spare);
        }
        Ok(())
    }
}
