//! A pair with a witness on a disk that hangs. `cargo xtask vm --disk` follows the whole guide.

use crate::{
    SOON,
    handbook::{FAKE_WATCHDOG, Reader, steps},
    installed,
};
use anyhow::{Context, Result, ensure};
use cman_e2e::{
    lab::Lab,
    loop_device::LoopDevice,
    machines::Machines,
    witness::{COUNT_LOSSES, Process},
};
use rustix::process::Signal;
use std::{
    fs,
    path::PathBuf,
    thread::sleep,
    time::{Duration, Instant},
};

const PAIR: [usize; 2] = [1, 2];

const DATABASE: &str = r"set -e
printf '[Service]\nExecStart=sleep infinity\n' >/etc/systemd/system/database.service
systemctl daemon-reload";
const PROCESS: &str = "systemctl is-active database && systemctl show --property=MainPID database";

/// A file behind FUSE, whose server can be stopped. Each machine has a loop device on it.
struct Storage {
    server: Process,
    _devices: Vec<LoopDevice>,
}

impl Storage {
    fn attach(machines: &mut Machines) -> Result<Self> {
        let lab = machines.lab_mut();
        let [real, served] = ["real", "served"].map(|name| lab.directory().join(name));
        [&real, &served].into_iter().try_for_each(fs::create_dir)?;
        fs::File::create(real.join("disk"))?.set_len(1 << 20)?;
        // The mount ends with its namespace, and the server with the lab.
        let mut command = lab.command(1, "unshare");
        command.args(["--mount", "bindfs", "-f"]).args([&real, &served]);
        let server = Process::start(lab, "bindfs.log", &mut command)?;
        let file = PathBuf::from(format!("/proc/{}/root{}/disk", server.id(), served.display()));
        machines.wait("the file is served", SOON, || Ok(file.exists()))?;
        let attach = |machine| {
            let device = LoopDevice::attach(&file, &["--direct-io=on"])?;
            machines.run(machine, &device.script_for_machine("disk/by-partlabel/witness")?)?;
            Ok(device)
        };
        Ok(Self { server, _devices: PAIR.map(attach).into_iter().collect::<Result<_>>()? })
    }

    /// The disk hangs for `STALL` seconds, and only an alarm follows.
    fn stall(&self, machines: &Machines, nodes: &[usize], holder: usize) -> Result<()> {
        let seconds = std::env::var("STALL").map_or(Ok(10), |seconds| seconds.parse())?;
        let state =
            || anyhow::Ok((machines.run(holder, PROCESS)?, machines.run_on(nodes, COUNT_LOSSES)?));
        let before = state()?;
        self.server.signal(Signal::STOP)?;
        sleep(Duration::from_secs(seconds));
        machines.repeat(holder, "cman status | grep 'witness.*does not answer'", SOON)?;
        self.server.signal(Signal::CONT)?;
        machines.repeat(holder, "cman witness status", SOON)?;
        ensure!(state()? == before, "the service has stopped, or quorum was lost");
        Ok(())
    }
}

/// DW-01, W-11. `STALL=60` lets the disk hang for a minute.
#[test]
fn a_disk_that_hangs_is_only_an_alarm_and_delays_no_shutdown() -> Result<()> {
    let mut machines = installed(PAIR.len())?;
    let storage = Storage::attach(&mut machines)?;
    machines.run_on(&PAIR, &format!("{DATABASE}\n{FAKE_WATCHDOG}"))?;
    let mut reader = Reader::new(machines, PAIR.len());
    let mut steps = steps("shared-disk")?;
    steps.retain(|step| step.section.title.starts_with(['3', '4']));
    steps.iter().try_for_each(|step| reader.follow(step))?;
    let machines = &reader.machines;
    let report = || machines.run(2, "cman status; journalctl -b -n 60").unwrap_or_default();
    hang_and_fail(machines, &storage).with_context(report)
}

fn hang_and_fail(machines: &Machines, storage: &Storage) -> Result<()> {
    machines.run(1, "cman service add db --unit database --nodes n1,n2")?;
    machines.repeat(1, "cman service move db n1", SOON)?;
    storage.stall(machines, &PAIR, 1)?;

    machines.repeat(2, "cman check", SOON)?;
    machines.cut_power(1)?;
    machines.repeat(2, PROCESS, SOON)?;
    machines.repeat(2, "cman witness status | grep 'without the store'", SOON)?;
    storage.stall(machines, &[2], 2)?;

    storage.server.signal(Signal::STOP)?;
    machines.repeat(2, "! cman witness status", SOON)?;
    let began = Instant::now();
    machines.shut_down(2)?;
    println!("{} has shut down in {:.1?}", Lab::name(2), began.elapsed());
    Ok(())
}
