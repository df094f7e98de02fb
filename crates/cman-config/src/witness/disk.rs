//! The checks for a witness on a shared disk (DW-09).
//!
//! A witness is a log on shared storage that gives the deciding vote to one half of a split
//! cluster. Each node writes to its own *slot* on the disk. A slot never passes to another node,
//! because two machines could then write to it. The disk must also be out of reach of storage
//! fencing, which takes a node's access to disks away, or a fenced node could never get the
//! witness's vote again.

use super::{StoreKind, WitnessConfig};
use crate::{
    code::Code,
    config::Config,
    diagnostic::Findings,
    fencing::{FenceDevice, Fencing},
    text::shown,
    value::tag_span,
};
use cman_types::NodeId;
use roxmltree::Node;

/// The number of slots on the disk. The slots of former nodes count too.
pub const DISK_SLOTS_MAX: usize = 16;

/// Returns the paths in the option `devices` of a fence device that uses SCSI reservations.
fn named_disks(device: &FenceDevice) -> impl Iterator<Item = &str> {
    let lists = device.options().filter(|option| option.name == "devices");
    lists.flat_map(|list| list.value.split([',', ' '])).filter(|path| !path.is_empty())
}

impl Fencing {
    /// Returns the disks from which fencing cuts a node off, sorted and without duplicates.
    pub(super) fn fenced_disks(&self) -> Vec<String> {
        let mut disks: Vec<_> =
            self.storage_devices().flat_map(named_disks).map(str::to_owned).collect();
        disks.sort_unstable();
        disks.dedup();
        disks
    }
}

impl WitnessConfig {
    /// If this new witness is on a disk, gives each node a slot, and records the fenced disks.
    pub fn assign_disk(&mut self, config: &Config, fencing: &Fencing) {
        if self.location.kind == StoreKind::Disk {
            self.slots = config.nodes.iter().map(|node| node.id).collect();
            self.fenced_disks = fencing.fenced_disks();
        }
    }
}

/// Checks the slots and the fencing of a witness on a disk.
pub(super) fn check(
    element: Node<'_, '_>,
    witness: &WitnessConfig,
    config: &Config,
    fencing: &Fencing,
    findings: &mut Findings<'_>,
) {
    if witness.location.kind != StoreKind::Disk {
        return;
    }
    check_slots(element, &witness.slots, config, findings);

    // A fence device that names no disks may act on all of them.
    let own = witness.location.local_path();
    let is_cut_off = |device: &&FenceDevice| {
        named_disks(device).next().is_none() || named_disks(device).any(|disk| disk == own)
    };
    if let Some(device) = fencing.storage_devices().find(is_cut_off) {
        let message = format!(
            "the fence device `{}` may take the disk of the witness from a node, which then could \
             not get the vote",
            shown(device.name())
        );
        let help = "name the disks of that device with devices=\"PATH,...\", and give the witness \
                    a LUN of its own; or use another kind of fencing or witness";
        findings.report(Code::OptionsExclude, tag_span(element), message, help);
    }
}

fn check_slots(
    element: Node<'_, '_>,
    slots: &[NodeId],
    config: &Config,
    findings: &mut Findings<'_>,
) {
    let mut complete = slots.to_vec();
    complete.extend(config.nodes.iter().map(|node| node.id).filter(|id| !slots.contains(id)));
    let (message, help) = if complete.len() > DISK_SLOTS_MAX {
        (
            format!(
                "the disk of the witness has slots for {DISK_SLOTS_MAX} nodes, and those of former \
                 nodes stay occupied"
            ),
            "`cman witness remove` and `cman witness add` free those of former nodes".to_owned(),
        )
    } else if complete != slots {
        let ids: Vec<_> = complete.iter().map(|id| id.get().to_string()).collect();
        (
            "a node has no slot on the disk of the witness".to_owned(),
            format!("write slots=\"{}\"", ids.join(" ")),
        )
    } else {
        return;
    };
    findings.report(Code::BadWitness, tag_span(element), message, help);
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The slot with the id 7 belongs to a former node.
    const DISK: &str = r#"<witness url="disk:///dev/w" id="a1" slots="1 7 2"/>"#;

    /// Parses a cluster of the nodes 1 and 2. `agent` has the attributes of their fence device.
    fn read(witness: &str, agent: &str) -> Result<Config, String> {
        let node = |id| {
            format!(
                r#"<clusternode name="n{id}" nodeid="{id}">
                   <fence><method name="m"><device name="d"/></method></fence></clusternode>"#
            )
        };
        let text = format!(
            r#"<cluster name="a" config_version="1">{witness}
               <clusternodes>{}{}</clusternodes>
               <fencedevices><fencedevice name="d" {agent}/></fencedevices></cluster>"#,
            node(1),
            node(2)
        );
        let parsed = crate::parse("cluster.conf", text.as_bytes());
        parsed.map(|parsed| parsed.config).map_err(|problems| problems.to_string())
    }

    fn with_slots(slots: &str) -> Result<Config, String> {
        read(&DISK.replace("1 7 2", slots), r#"agent="fence_apc""#)
    }

    /// Checks the slots of one file, and then which changes of the slots are allowed (DW-09).
    #[test]
    fn each_node_has_a_slot_that_never_passes_to_another_one() {
        assert!(with_slots("1 7").unwrap_err().contains(r#"write slots="1 7 2""#));
        assert!(with_slots("1 2 1").unwrap_err().contains("distinct node ids"));
        // These 16 slots leave none for node 1.
        let full: Vec<_> = (2..=17).map(|id| id.to_string()).collect();
        assert!(with_slots(&full.join(" ")).unwrap_err().contains("16 nodes"));

        let may =
            |next| with_slots("1 7 2").unwrap().check_next_witness(&with_slots(next).unwrap());
        assert_eq!(may("1 7 2 8"), Ok(()));
        // A slot is removed, two slots are swapped, or a slot gets another owner.
        for next in ["1 2", "2 7 1", "1 8 2"] {
            assert!(may(next).is_err(), "{next}");
        }

        // Node 2 may be removed while its slot stays, but no node with that id may be added again.
        let both = with_slots("1 2").unwrap();
        let mut only_first = both.clone();
        only_first.nodes.truncate(1);
        assert_eq!(both.check_next_witness(&only_first), Ok(()));
        assert!(only_first.check_next_witness(&both).is_err(), "an id returns to its slot");
    }

    /// A fenced node must keep its access to the witness (DW-09).
    #[test]
    fn fencing_at_the_storage_must_name_other_disks() {
        let scsi = |devices| read(DISK, &format!(r#"agent="/usr/sbin/fence_scsi" {devices}"#));
        for devices in ["", r#"devices="""#, r#"devices="/dev/a, /dev/w""#] {
            assert!(scsi(devices).unwrap_err().contains("`d` may take the disk"), "{devices}");
        }
        let witness = scsi(r#"devices="/dev/b,/dev/a""#).unwrap().witness.unwrap();
        assert_eq!(witness.fenced_disks, ["/dev/a", "/dev/b"]);
    }
}
