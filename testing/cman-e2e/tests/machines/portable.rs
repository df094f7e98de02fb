//! Tests that the build for aarch64, which runs in an emulator, works in one cluster with the build
//! for x86-64. `cargo xtask dist-check packages` runs this.

use crate::{installed, wait_for_members};
use anyhow::{Result, ensure};
use cman_e2e::{
    command::run,
    conf::Conf,
    machines::{ARM_EMULATOR, ARM_TARBALL, from_environment},
    timeout::TIMEOUT,
};
use serde_json::Value;

/// Put before the name of a program, this runs its build for aarch64 with the oldest supported
/// glibc.
const EMULATED: &str =
    "/root/qemu/bin/qemu-execve-aarch64 -L /root/qemu/sysroot /root/arm/files/usr/sbin/";

#[test]
fn a_daemon_for_aarch64_exchanges_messages_with_two_for_x86_64() -> Result<()> {
    let machines = installed(3)?;
    // The emulator is slow, so a node may be silent for 5000 ms before it counts as dead.
    machines.configure(&Conf::new(3).token(5000))?;
    // n3 gets the build for aarch64, and the emulator.
    machines.copy(3, &from_environment(ARM_TARBALL)?, "root")?;
    let from = from_environment(ARM_EMULATOR)?;
    let to = machines.path(3, "root/qemu")?;
    run("cp", &["-a", &from.to_string_lossy(), &to.to_string_lossy()])?;
    machines.run(3, "mkdir arm && tar xf cmand-*.tar.gz --strip-components=1 -C arm")?;
    // The installer refuses a machine with another processor.
    machines.run(3, "! arm/install")?;

    machines.run_on(&[1, 2], "systemctl start cman")?;
    machines.run(3, &format!("systemd-run --unit=arm {EMULATED}cmand --foreground"))?;
    let answers = || Ok(machines.run(3, "cman_tool status").is_ok());
    let started = machines.wait("the emulated daemon answers", TIMEOUT, answers);
    let formed = started.and_then(|()| wait_for_members(&machines, 3));
    formed.inspect_err(|_| println!("{:?}", machines.run(3, "journalctl --unit=arm")))?;
    machines.run(3, &format!("{EMULATED}cman wait --quorum --timeout 60"))?;

    // Each node sends 200 messages, and all must receive all 600 in the same order.
    let send = format!(
        "if test -d arm; then emulated='{EMULATED}'; fi
        ${{emulated}}cman_bench send --group g --members 3 --size 5000 --count 200 --stay 10"
    );
    let reports = machines.run_on(&machines.all(), &send)?;
    let reports = reports.iter().map(|report| serde_json::from_str(report));
    let reports: Vec<Value> = reports.collect::<Result<_, _>>()?;
    let has_all_in_order = |report: &Value| {
        report["delivered"] == 600 && report["order_hash"] == reports[0]["order_hash"]
    };
    ensure!(reports.iter().all(has_all_in_order), "{reports:?}");
    Ok(())
}
