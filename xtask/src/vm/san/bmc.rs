//! Simulates the baseboard management controllers (BMCs) of the virtual machines, so that the real
//! `fence_ipmilan` can switch them off.
//!
//! The simulator is OpenIPMI's `ipmi_sim`. It calls the script `chassis-control`, which kills the
//! process of the virtual machine.

use super::pair::ARRAY;
use crate::vm::guest::text;
use anyhow::Result;
use cman_e2e::{lab::Lab, witness::Process};
use std::{fs, path::PathBuf};

/// The commands with which `ipmi_sim` creates one controller.
const HARDWARE: &str = "mc_setbmc 0x20
mc_add 0x20 0 no-device-sdrs 0x23 9 8 0x9f 0x1291 0xf02 persist_sdr
mc_enable 0x20
";

/// A BMC that answers until it is dropped.
#[derive(Debug)]
pub(super) struct Bmc {
    directory: PathBuf,
    _simulator: Process,
}

impl Bmc {
    /// The options of `fence_ipmilan` for the BMC with this number.
    pub(super) fn options(number: usize) -> String {
        let address = address(number);
        // Without `cipher`, ipmitool would wait 10 s for a list of cipher suites that the simulator
        // never sends. `power_timeout` is longer than the 6 s that the manual recommends, because
        // ipmitool needs that long just to start on an emulated processor.
        format!("lanplus=1 cipher=3 ip={address} username=root password=secret power_timeout=20")
    }

    /// Starts the BMC of a virtual machine. It runs on the host, in the network namespace of the
    /// storage array.
    pub(super) fn start(lab: &Lab, number: usize) -> Result<Self> {
        let address = address(number);
        let directory = lab.directory().join(format!("bmc{number}"));
        lab.ip(ARRAY, &["address", "replace", &format!("{address}/24"), "dev", "br0"])?;

        fs::create_dir_all(&directory)?;
        let settings = format!(
            r#"name "bmc"
            set_working_mc 0x20
            startlan 1
              addr {address} 623
              priv_limit admin
              allowed_auths_admin md5
              guid 0000000000000000000000000000000{number}
            endlan
            chassis_control "sh chassis-control"
            user 2 true "root" "secret" admin 10 md5
            "#
        );
        fs::write(directory.join("lan.conf"), settings)?;
        fs::write(directory.join("hardware"), HARDWARE)?;
        fs::write(directory.join("chassis-control"), include_str!("chassis-control"))?;
        fs::write(directory.join("power"), "1")?;

        let mut command = lab.command(ARRAY, "ipmi_sim");
        command.args(["-n", "-c", "lan.conf", "-f", "hardware", "-s", &text(&directory)?]);
        let simulator = Process::start(lab, "bmc.log", command.current_dir(&directory))?;
        Ok(Self { directory, _simulator: simulator })
    }

    /// Tells the BMC which process to kill when it is asked to switch the machine off.
    pub(super) fn connect(&self, process: u32) -> Result<()> {
        Ok(fs::write(self.directory.join("pid"), process.to_string())?)
    }

    pub(super) fn has_switched_off(&self) -> bool {
        self.directory.join("switched-off").exists()
    }

    /// Cuts its power. Nothing answers at its address afterwards, not even with a refusal.
    pub(super) fn unplug(self, lab: &Lab, number: usize) -> Result<()> {
        lab.ip(ARRAY, &["address", "delete", &format!("{}/24", address(number)), "dev", "br0"])
    }
}

fn address(number: usize) -> String {
    format!("10.77.0.{}", 200 + number)
}
