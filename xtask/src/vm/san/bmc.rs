//! Management controllers that speak IPMI over the network: OpenIPMI's `ipmi_sim`.

use super::site::ARRAY;
use crate::vm::guest::text;
use anyhow::Result;
use cman_e2e::{lab::Lab, witness::Process};
use std::{fs, path::PathBuf};

/// One management controller with nothing but chassis control.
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
        // The simulator does not list its cipher suites, and ipmitool would wait 10 s for them. An
        // emulated ipmitool needs the 6 s that the manual recommends just to start.
        format!("lanplus=1 cipher=3 ip={address} username=root password=secret power_timeout=20")
    }

    /// Starts a BMC. It runs on this machine, in the namespace that connects the array.
    pub(super) fn start(lab: &Lab, number: usize) -> Result<Self> {
        let (address, directory) = (address(number), lab.directory().join(format!("bmc{number}")));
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

    /// Lets it switch off the guest that has this process.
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
