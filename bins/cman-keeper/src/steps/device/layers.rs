//! Finds the layers below a block device that must not be active on several nodes at once (KP-32).
//!
//! A partition, a multipath map or a linear volume only translates block numbers, so it may stay
//! active on a standby node. An *exclusive* layer, such as an md array or a thin LVM volume, keeps
//! metadata in memory that changes with every write. If it stayed active on a standby, that node
//! would write with outdated metadata after a failover, and destroy the file system.

use cman_config::Agent;
use std::{fmt, fs, path::Path};

/// The numbers of the devices of DRBD begin with this.
const DRBD_MAJOR: &str = "147:";

/// The markers that LVM reserves for the names of its hidden volumes. sysfs does not show the type
/// of a mapping, but each of these kinds is built from such volumes.
const HIDDEN_VOLUMES: [(&str, &str); 10] = [
    ("_tdata", "a thin LVM volume"),
    ("_tmeta", "a thin LVM volume"),
    ("_corig", "a cached LVM volume"),
    ("_wcorig", "a cached LVM volume"),
    ("_cdata", "a cached LVM volume"),
    ("_rimage", "an LVM RAID volume"),
    ("_rmeta", "an LVM RAID volume"),
    ("_mimage", "a mirrored LVM volume"),
    ("_vdata", "an LVM VDO volume"),
    ("_imeta", "an LVM volume with integrity data"),
];

/// Other users of the device mapper, by the beginning of the UUID or name of their mappings.
const OTHER_MAPPINGS: [(&str, &str); 5] = [
    ("CRYPT-INTEGRITY-", "a dm-integrity device"),
    ("CRYPT-SUBDEV-", "a dm-integrity device"),
    ("DMRAID-", "a firmware RAID array"),
    ("VDO-", "a VDO volume"),
    ("stratis-", "a Stratis pool"),
];

/// A layer that may be active on only one node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(in crate::steps) enum Layer {
    Drbd {
        minor: u32,
    },
    Lvm {
        kind: &'static str,
        group: String,
    },
    Md {
        name: String,
    },
    /// A layer for which no OCF agent is known, with its description.
    Other(&'static str),
}

impl Layer {
    /// Advice for an operator: the step to add to the service, so that the layer is activated only
    /// on the node that runs it.
    pub(in crate::steps) fn activation(&self) -> String {
        match self {
            Self::Lvm { group, .. } => {
                format!("--agent 'LVM-activate vgname={group} vg_access_mode=system_id'")
            }
            Self::Md { name } => format!("--agent 'Raid1 raiddev=/dev/{name} raidconf=FILE'"),
            Self::Drbd { .. } | Self::Other(_) => "a unit or agent that activates it".to_owned(),
        }
    }

    /// Whether an agent activates this very layer, and not just another one of its kind.
    pub(in crate::steps) fn is_activated_by(&self, agent: &Agent) -> bool {
        let names_array = |parameter, array: &str| {
            let mut paths = agent.value(parameter).unwrap_or_default().split_whitespace();
            paths.any(|path| fs::canonicalize(path).is_ok_and(|real| real.ends_with(array)))
        };
        match (self, agent.name.as_str()) {
            (Self::Lvm { group, .. }, "LVM-activate") => agent.value("vgname") == Some(group),
            (Self::Lvm { group, .. }, "LVM") => agent.value("volgrpname") == Some(group),
            // `auto` stands for all arrays in the agent's configuration file.
            (Self::Md { name }, "Raid1") => {
                agent.value("raiddev") == Some("auto") || names_array("raiddev", name)
            }
            (Self::Md { name }, "mdraid") => names_array("md_dev", name),
            (Self::Md { .. }, "ManageRAID") => true,
            _ => false,
        }
    }
}

impl fmt::Display for Layer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Drbd { .. } => "DRBD",
            Self::Md { .. } => "an md array",
            Self::Lvm { kind, .. } | Self::Other(kind) => kind,
        })
    }
}

/// All exclusive layers of the device with this `MAJOR:MINOR`, the lowest one first.
pub(in crate::steps) fn exclusive_layers(sysfs: &Path, number: &str) -> Vec<Layer> {
    if let Some(minor) = number.strip_prefix(DRBD_MAJOR).and_then(|minor| minor.parse().ok()) {
        return vec![Layer::Drbd { minor }];
    }

    // The devices directly below are listed in `slaves`. A partition's disk is its parent
    // directory.
    let device = sysfs.join("dev/block").join(number);
    let mut lower: Vec<_> = fs::read_dir(device.join("slaves"))
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| entry.path())
        .collect();
    lower.sort();
    if device.join("partition").exists() {
        lower.push(device.join(".."));
    }

    let numbers = lower.iter().filter_map(|lower| attribute(lower, "dev"));
    let mut layers: Vec<_> = numbers.flat_map(|number| exclusive_layers(sysfs, &number)).collect();
    layers.extend(classify(&device));
    layers
}

fn attribute(device: &Path, name: &str) -> Option<String> {
    Some(fs::read_to_string(device.join(name)).ok()?.trim().to_owned())
}

/// The exclusive layer that the device with this directory in sysfs is itself, if any.
fn classify(device: &Path) -> Option<Layer> {
    let name = fs::canonicalize(device).ok()?.file_name()?.to_str()?.to_owned();
    if device.join("md").is_dir() {
        // A clustered array coordinates its nodes through the DLM.
        let is_clustered = attribute(device, "md/bitmap/metadata").as_deref() == Some("clustered");
        return if is_clustered { None } else { Some(Layer::Md { name }) };
    }
    if name.starts_with("bcache") {
        return Some(Layer::Other("a bcache device"));
    }

    let mapping = attribute(device, "dm/name")?;
    let uuid = attribute(device, "dm/uuid").unwrap_or_default();
    if uuid.starts_with("LVM-") {
        return classify_volume(&mapping);
    }
    let found = OTHER_MAPPINGS
        .iter()
        .find(|(prefix, _)| uuid.starts_with(prefix) || mapping.starts_with(prefix));
    found.map(|(_, kind)| Layer::Other(kind))
}

/// Classifies an LVM volume by the name of its mapping. That name is `GROUP-VOLUME[-LAYER]`, with
/// each dash within these parts doubled.
fn classify_volume(mapping: &str) -> Option<Layer> {
    // No name contains a slash, so it can stand in for the doubled dashes during the split.
    let separated = mapping.replace("--", "/");
    let mut parts = separated.split('-');
    let group = parts.next()?.replace('/', "-");
    let volume = parts.next()?;

    let hidden = HIDDEN_VOLUMES.iter().find(|(marker, _)| volume.contains(marker));
    let kind = match (hidden, parts.next()) {
        (Some((_, kind)), _) => kind,
        // LVM gives these LAYER names to the origin and to the changed blocks of a snapshot.
        (None, Some("real" | "cow")) => "an LVM volume with a snapshot",
        (None, _) => return None,
    };
    Some(Layer::Lvm { kind, group })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::symlink;

    /// Builds a tree like `/sys`. Each line has the path of a device, its number, the name and the
    /// UUID of its mapping, and the devices below it.
    fn sysfs(listing: &str) -> tempfile::TempDir {
        let root = tempfile::tempdir().unwrap();
        let devices = root.path().join("block");
        fs::create_dir_all(root.path().join("dev/block")).unwrap();
        for line in listing.lines().filter(|line| !line.starts_with('#')) {
            let [path, number, name, uuid, lower @ ..] = &Vec::from_iter(line.split(' '))[..]
            else {
                panic!("{line}");
            };

            let device = devices.join(path);
            let write = |file: &str, text: &str| {
                fs::create_dir_all(device.join(file).parent().unwrap()).unwrap();
                fs::write(device.join(file), format!("{text}\n")).unwrap();
            };
            write("dev", number);
            if path.contains('/') {
                write("partition", "1");
            } else if path.starts_with("md") {
                write("md/bitmap/metadata", name);
            } else if path.starts_with("dm-") {
                write("dm/name", name);
                write("dm/uuid", uuid);
            }

            fs::create_dir(device.join("slaves")).unwrap();
            for name in lower {
                symlink(devices.join(name), device.join("slaves").join(name)).unwrap();
            }
            symlink(&device, root.path().join("dev/block").join(number)).unwrap();
        }
        root
    }

    /// Each case has the number of a device in `layers.txt`, and its exclusive layers (KP-32).
    #[test]
    fn only_layers_with_changing_state_are_exclusive() {
        let tree = sysfs(include_str!("layers.txt"));
        let found = |number| {
            let mut layers = exclusive_layers(tree.path(), number);
            layers.dedup();
            Vec::from_iter(layers.iter().map(Layer::to_string)).join(", ")
        };
        for (number, expected) in [
            ("8:1", ""),   // a partition
            ("253:0", ""), // a multipath map
            ("253:1", ""), // a linear LVM volume
            ("253:2", ""), // LUKS on a linear volume
            ("253:3", ""), // a linear volume whose names only resemble markers
            ("253:13", "a thin LVM volume"),
            ("253:14", "a thin LVM volume"), // LUKS on a thin volume
            ("253:23", "a cached LVM volume"),
            ("253:34", "an LVM RAID volume"),
            ("253:42", "an LVM volume with a snapshot"), // the origin
            ("253:43", "an LVM volume with a snapshot"), // the snapshot
            ("253:50", "an md array"),                   // a linear volume on the array
            ("253:51", "DRBD"),                          // a linear volume on DRBD
            ("253:52", "a VDO volume"),
            ("9:0", "an md array"),
            ("259:0", "an md array"), // a partition of the array
            ("9:1", ""),              // a clustered array
            ("252:0", "a bcache device"),
        ] {
            assert_eq!(found(number), expected, "{number}");
        }
    }

    const THIN_VOLUME: &str = "253:13";
    const PARTITION_OF_ARRAY: &str = "259:0";

    fn lowest_layer(number: &str) -> Layer {
        let tree = sysfs(include_str!("layers.txt"));
        exclusive_layers(tree.path(), number).remove(0)
    }

    #[test]
    fn the_advice_names_the_volume_group_or_the_array() {
        assert!(lowest_layer(THIN_VOLUME).activation().contains("LVM-activate vgname=my-data "));
        assert!(lowest_layer(PARTITION_OF_ARRAY).activation().contains("Raid1 raiddev=/dev/md0 "));
    }

    #[test]
    fn an_agent_activates_only_the_volume_group_that_it_names() {
        let agent_for =
            |group: &str| Agent::new("LVM-activate", vec![("vgname".to_owned(), group.to_owned())]);
        let layer = lowest_layer(THIN_VOLUME);

        assert!(layer.is_activated_by(&agent_for("my-data")));
        assert!(!layer.is_activated_by(&agent_for("logs")));
    }
}
