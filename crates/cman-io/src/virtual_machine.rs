//! Finds out whether this program runs in a virtual machine.

use crate::child::{self, Capture, Group};
use std::{
    fs,
    process::{Command, Stdio},
    time::Duration,
};

/// `systemd-detect-virt` only reads a few files, so it normally answers at once.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

/// Whether a hypervisor runs this kernel. A container is judged by the machine that it runs on,
/// because it is paused together with that machine.
#[must_use]
pub fn is_detected() -> bool {
    ask_systemd().unwrap_or_else(|| {
        fs::read_to_string("/proc/cpuinfo").is_ok_and(|text| has_hypervisor_flag(&text))
    })
}

/// Returns `None` if the tool is not installed, or gives no answer.
fn ask_systemd() -> Option<bool> {
    let mut command = Command::new("systemd-detect-virt");
    command.args(["--vm", "--quiet"]);
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());

    let finished = child::run(&mut command, Group::Own, Capture::Nothing, ANSWER_TIMEOUT).ok()?;
    finished.status?.code().map(|code| code == 0)
}

/// Hypervisors announce themselves by a flag of the processor, but only on x86.
fn has_hypervisor_flag(cpuinfo: &str) -> bool {
    let flags = cpuinfo.lines().find(|line| line.starts_with("flags"));
    flags.is_some_and(|line| line.split_whitespace().any(|flag| flag == "hypervisor"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_flag_of_the_processor_shows_a_hypervisor() {
        assert!(has_hypervisor_flag("processor\t: 0\nflags\t\t: fpu hypervisor lahf_lm\n"));
        assert!(!has_hypervisor_flag("model name\t: hypervisor\nflags\t\t: fpu vmx\n"));
        assert!(!has_hypervisor_flag("processor\t: 0\nFeatures\t: fp asimd\n"));
    }
}
