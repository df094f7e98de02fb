//! Checks that a DRBD resource is configured so that a failover cannot lose acknowledged writes
//! (DR-02).
//!
//! The settings are checked twice: in the files, which apply from the next boot, and in the kernel,
//! which keeps its settings until `drbdadm adjust`.

use super::replica::CONNECTED_READINGS_MIN;
use cman_types::text::one_line;
use roxmltree::{Document, Node};

/// The command that DRBD must call when it loses its peer. It asks cman whether writes may go on.
const HANDLER: &str = "cman-services fence-peer";

/// A setting that has only one safe value.
struct Requirement {
    section: &'static str,
    name: &'static str,
    value: &'static str,
    /// Whether DRBD has that value if the files do not mention the setting.
    is_default: bool,
}

/// A setting that the files must contain, because its default is unsafe.
const fn required(section: &'static str, name: &'static str, value: &'static str) -> Requirement {
    Requirement { section, name, value, is_default: false }
}

/// A setting whose default is the safe value.
const fn unchanged(section: &'static str, name: &'static str, value: &'static str) -> Requirement {
    Requirement { section, name, value, is_default: true }
}

const REQUIREMENTS: [Requirement; 13] = [
    // A write is acknowledged only when it is on both disks.
    unchanged("net", "protocol", "C"),
    unchanged("net", "on-congestion", "block"),
    // Without its peer, the primary holds all writes back until cman agrees.
    required("disk", "fencing", "resource-and-stonith"),
    required("handlers", "fence-peer", HANDLER),
    // A disk that has lost a write no longer counts as a copy.
    unchanged("disk", "on-io-error", "detach"),
    // Otherwise DRBD acknowledges a write that is in progress when both the disk and the peer are
    // lost.
    required("options", "on-no-data-accessible", "suspend-io"),
    // Only cman makes a node primary. `auto-promote` exists only in DRBD 9, where the kernel
    // reports its unsafe default.
    unchanged("net", "allow-two-primaries", "no"),
    unchanged("options", "auto-promote", "no"),
    // Only an operator decides which data is thrown away after a split brain.
    unchanged("net", "after-sb-0pri", "disconnect"),
    unchanged("net", "after-sb-1pri", "disconnect"),
    unchanged("net", "after-sb-2pri", "disconnect"),
    unchanged("net", "always-asbp", "no"),
    unchanged("net", "rr-conflict", "disconnect"),
];

impl Requirement {
    fn accepts(&self, value: &str) -> bool {
        if self.value == HANDLER { is_own_handler(value) } else { value == self.value }
    }

    /// The setting as a line of DRBD's configuration.
    fn line(&self, value: &str) -> String {
        let quote = if value.contains(' ') { "\"" } else { "" };
        format!("`{} {quote}{}{quote};`", self.name, one_line(value))
    }
}

/// The handler may have a path and options. Anything that could change its exit status is refused.
fn is_own_handler(command: &str) -> bool {
    let mut words = command.split_whitespace();
    let program = words.next().and_then(|path| path.rsplit('/').next());
    program.zip(words.next_back()) == HANDLER.split_once(' ')
        && !command.contains([';', '|', '&', '\n'])
}

/// What the files of DRBD say about one resource.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConfiguredResource {
    /// What has to be changed, each as a clause with the line to write.
    pub problems: Vec<String>,
    /// The minor numbers of its device. The two nodes may use different ones.
    pub minors: Vec<u32>,
}

impl ConfiguredResource {
    /// Finds a resource in the output of `drbdadm dump-xml all`, and checks it. The output for a
    /// single resource would lack the settings that it inherits from the section `common`.
    pub fn parse(xml: &str, name: &str) -> Result<Self, String> {
        let document = Document::parse(xml)
            .map_err(|error| format!("cannot understand `drbdadm dump-xml`: {error}"))?;
        let root = document.root();
        let resource = elements(root, "resource")
            .find(|resource| resource.attribute("name") == Some(name))
            .ok_or_else(|| {
                format!("/etc/drbd.d does not define the resource {name} for this node")
            })?;
        // This attribute has the form `FILE:LINE`.
        let place = resource.attribute("conf-file-line").and_then(|place| place.rsplit_once(':'));
        let file = one_line(place.map_or("its file in /etc/drbd.d", |(file, _line)| file));

        let mut problems = Vec::new();
        for requirement in &REQUIREMENTS {
            let own_values = values(resource, requirement.name);
            let common =
                elements(root, "common").flat_map(|section| values(section, requirement.name));
            let inherited: Vec<_> = common.collect();
            let wanted = requirement.line(requirement.value);
            if let Some(found) = own_values.iter().find(|value| !requirement.accepts(value)) {
                problems.push(format!("change {} to {wanted} in {file}", requirement.line(found)));
                continue;
            }

            let is_safe_without_line = match inherited.last() {
                Some(value) => requirement.accepts(value),
                None => requirement.is_default,
            };
            if own_values.is_empty() && !is_safe_without_line {
                let section = requirement.section;
                problems.push(format!("add {wanted} to the section `{section}` in {file}"));
            }
        }

        if elements(resource, "host").any(|host| elements(host, "volume").count() != 1) {
            problems.push(format!("leave only one `volume` in {file}"));
        }
        if elements(resource, "host").count() != 2 {
            problems.push(format!("write exactly two `on` sections in {file}"));
        }

        let minors = elements(resource, "device").filter_map(|device| device.attribute("minor"));
        Ok(Self { problems, minors: minors.filter_map(|minor| minor.parse().ok()).collect() })
    }
}

fn elements<'a, 'input>(
    parent: Node<'a, 'input>,
    tag: &'static str,
) -> impl Iterator<Item = Node<'a, 'input>> {
    parent.descendants().filter(move |node| node.has_tag_name(tag))
}

/// The values of a setting anywhere below an element. A switch without a value is on.
fn values<'a>(parent: Node<'a, '_>, name: &str) -> Vec<&'a str> {
    let options =
        elements(parent, "option").filter(|option| option.attribute("name") == Some(name));
    options.map(|option| option.attribute("value").unwrap_or("yes")).collect()
}

/// The names and values in the output of `drbdsetup show --show-defaults`.
fn running_settings(output: &str) -> impl Iterator<Item = (&str, &str)> {
    output.lines().filter_map(|line| {
        let mut words = line.split_once(';')?.0.split_whitespace();
        Some((words.next()?, words.next().unwrap_or("yes")))
    })
}

/// Describes each unsafe setting in the output of `drbdsetup show --show-defaults`.
pub fn unsafe_running_settings(output: &str, resource: &str) -> Vec<String> {
    let problem = |(name, value)| {
        let requirement = REQUIREMENTS.iter().find(|requirement| requirement.name == name)?;
        (!requirement.accepts(value)).then(|| {
            format!(
                "DRBD is running with {} instead of {}; correct its file if necessary, and run \
                 `drbdadm adjust {resource}`",
                requirement.line(value),
                requirement.line(requirement.value)
            )
        })
    };
    running_settings(output).filter_map(problem).chain(slow_detection(output)).collect()
}

/// A standby may rely on a connection that it has seen in [`CONNECTED_READINGS_MIN`] readings, one
/// per second. So DRBD must notice a dead peer sooner.
fn slow_detection(output: &str) -> Option<String> {
    // `ping-timeout` is in tenths of a second.
    let timeout = running_number(output, "ping-timeout")?.div_ceil(10);
    let seconds = running_number(output, "ping-int")?.saturating_add(timeout);
    (seconds >= CONNECTED_READINGS_MIN).then(|| {
        format!(
            "DRBD needs {seconds} s to notice a dead peer, but cman relies on less than \
             {CONNECTED_READINGS_MIN} s; lower `ping-int` or `ping-timeout`, and run `drbdadm \
             adjust all`"
        )
    })
}

fn running_number(output: &str, wanted: &str) -> Option<u32> {
    let (_, value) = running_settings(output).find(|(name, _)| *name == wanted)?;
    value.parse().ok()
}

/// Describes the settings in the output of `drbdsetup show --show-defaults` that do harm only
/// together with a further fault. They cause mere warnings. An unsafe setting, in contrast, keeps
/// the node from taking the service over, which would be the greater risk here.
pub fn risky_running_settings(output: &str) -> Vec<String> {
    let mut warnings = Vec::new();
    if running_number(output, "ko-count") == Some(0) {
        let text = "with `ko-count 0;`, all writes wait for ever if the standby's disk hangs; \
                    remove that line from DRBD's files, and run `drbdadm adjust all`";
        warnings.push(text.to_owned());
    }
    warnings
}

/// Refuses a kernel driver that is newer than 8.4, given the output of `drbdadm --version`. DRBD 9
/// passes through other states when it loses its peer, so cman could not tell which copy is
/// current.
pub fn check_version(output: &str) -> Result<(), String> {
    // The code is 0x08040b for version 8.4.11, and 0 while no driver is loaded.
    let code = output.lines().find_map(|line| line.strip_prefix("DRBD_KERNEL_VERSION_CODE=0x"));
    match code.and_then(|code| u32::from_str_radix(code.trim(), 16).ok()).map(u32::to_be_bytes) {
        Some([_, major, minor, patch]) if major >= 9 => Err(format!(
            "the kernel has DRBD {major}.{minor}.{patch}, but cman supports only DRBD 8.4, which \
             comes with Linux; remove the package of the newer driver, such as drbd-dkms"
        )),
        _ => Ok(()),
    }
}
