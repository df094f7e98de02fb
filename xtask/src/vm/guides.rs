//! Prepares the guides of the manual for running in virtual machines.
//!
//! The suites set their guests up with the very commands that a guide prints, which proves that the
//! guide works. A [`Section`] is one block of commands, with its heading and the machines on which
//! it runs. The guests have emulated processors, so they need longer timeouts than the guides set.

use anyhow::Result;
use cman_e2e::{machines::debian::Debian, page::Section};
use std::time::Duration;

/// A shell function that goes before the commands of a guide. It answers each question of `cman`
/// with yes, and waits longer for a new service: on emulated processors, adding PostgreSQL can take
/// longer than the default limit of two minutes.
pub(super) const PATIENT_READER: &str = r#"cman() {
    case "$*" in "service add "*) set -- "$@" --timeout 5m ;; esac
    command cman --yes "$@"
}"#;

/// Raises the token timeout, which is how long a node may be silent before it counts as dead. An
/// emulated processor is slow, and other programs of the host can stall it for seconds.
pub(super) const LONG_TOKEN: &str =
    r#"EDITOR="sed -i 's|  <clusternodes>|<totem token=\"6000\"/>&|'" cman config edit"#;

/// Makes a guest count as a physical server, whose watchdog is good for fencing.
pub(super) const APPEAR_PHYSICAL: &str = "ln -sf /bin/false /usr/local/bin/systemd-detect-virt";

/// Returns the command that changes how often the nodes poll the witness, which is a tie-breaker on
/// shared storage.
pub(super) fn set_poll(period: Duration) -> String {
    let period = period.as_millis();
    format!(r#"EDITOR="sed -i 's|poll=.[0-9]*.|poll=\"{period}\"|'" cman config edit"#)
}

/// Whether a block is only for readers with virtual machines. Only the suite `pause` runs these
/// blocks. The others treat their guests as physical servers.
pub(super) fn is_for_hypervisor(section: &Section) -> bool {
    section.title.ends_with("Fence through the hypervisor")
}

/// Whether a block lets the watchdog reset its machine.
pub(super) fn tests_watchdog(section: &Section) -> bool {
    section.script.contains("fence watchdog --test")
}

/// Adapts the blocks to the chosen release of Debian, and puts [`PATIENT_READER`] before each.
/// Returns the blocks that install packages, which run while the image is built, and the others.
pub(super) fn adapt_and_split(mut sections: Vec<Section>) -> Result<(Vec<Section>, Vec<Section>)> {
    for section in &mut sections {
        section.script = format!("{PATIENT_READER}\n{}", Debian::chosen()?.adapt(&section.script));
    }
    let installs = |section: &Section| section.script.lines().any(|line| line.starts_with("apt"));
    Ok(sections.into_iter().partition(installs))
}
