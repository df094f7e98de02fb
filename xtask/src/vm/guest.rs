//! Starts and controls one virtual machine, a *guest*, in QEMU.
//!
//! QEMU runs in a network namespace of the *lab*, which connects the guests. Faults of the hardware
//! are injected through QEMU's monitor. The guest talks to the host over virtual serial ports,
//! which do not depend on its network: see [`PORTS`].

use super::{
    agent::{Agent, connect},
    cluster::COMMAND_MAX,
    image::{Image, Storage},
    power::Power,
};
use anyhow::{Context, Result, bail};
use cman_e2e::{command::run, lab::Lab};
use std::{
    fs,
    io::{BufRead, BufReader, Read, Write},
    path::{Path, PathBuf},
    process::Stdio,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    thread,
    time::{Duration, Instant},
};

/// These turn off self-tests, probing of hardware and mitigations, which cost minutes on an
/// emulated processor. With address randomization, QEMU would translate a program anew at each run.
const KERNEL_PARAMETERS: &str = "root=/dev/vda rw console=ttyS0 quiet panic=1 net.ifnames=0 \
    mitigations=off cryptomgr.notests random.trust_cpu=on no_timer_check tsc=reliable \
    nowatchdog nosoftlockup rcupdate.rcu_cpu_stall_suppress=1 systemd.show_status=0 \
    norandmaps modprobe.blacklist=floppy";

/// The emulated processor. With `erms`, programs would copy memory by an instruction that QEMU
/// carries out byte by byte.
const PROCESSOR: &str = "max,la57=off,svm=off,erms=off";

/// How many networks connect the guests.
pub(super) const NETWORKS: usize = 2;

const MEMORY_MB: &str = "1024";

/// The size of a local disk. An emulated processor needs seconds to mirror even this much.
const LOCAL_BYTES: u64 = 256 << 20;
/// The device of that disk, with the names by which the monitor knows the device and its drive.
const LOCAL_DEVICE: &str = "virtio-blk-pci,id=local-device,drive=local";

/// The virtual serial ports of a guest: the name of the socket on the host, and the name of the
/// port in the guest. They carry commands for the guest, its requests to fence other guests, and
/// the numbers that its workload has written.
const PORTS: [(&str, &str); 3] = [
    ("agent", "org.qemu.guest_agent.0"),
    ("power", "org.cman.power"),
    ("reports", "org.cman.reports"),
];

/// Whether a network interface sees a plugged-in cable.
#[derive(Clone, Copy, Debug)]
pub(super) enum Carrier {
    On,
    Off,
}

/// A number that the workload of a guest has written to disk, and when the host learned of it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Report {
    pub(super) at: Instant,
    pub(super) value: u64,
}

/// A virtual machine. It exists also while it is switched off.
#[derive(Debug)]
pub(super) struct Guest {
    number: usize,
    directory: PathBuf,
    power: Power,
    agent: Option<Agent>,
    reports: Arc<Mutex<Vec<Report>>>,
}

impl Guest {
    /// Makes its disks, and connects its network with its node of the lab.
    pub(super) fn new(number: usize, lab: &Lab, image: &Image, power: &Power) -> Result<Self> {
        let directory = lab.directory().join(Lab::name(number));
        fs::create_dir_all(&directory)?;

        // The guest takes over the addresses of the lab's namespace, which from now on only bridges
        // between the guest's tap devices and the lab's networks.
        for network in 0..NETWORKS {
            for command in [
                format!("addr flush dev eth{network}"),
                format!("link add br{network} type bridge mcast_snooping 0"),
                format!("link set eth{network} master br{network}"),
                format!("tuntap add tap{network} mode tap"),
                format!("link set tap{network} master br{network} up"),
                format!("link set br{network} up"),
            ] {
                lab.ip(number, &command.split(' ').collect::<Vec<_>>())?;
            }
        }

        // The namespace gets another address, from which clients and ssh can reach the guests.
        lab.ip(number, &["addr", "add", &format!("10.77.0.{}/24", 100 + number), "dev", "br0"])?;

        let power = power.clone();
        let reports = Arc::default();
        let guest = Self { number, directory, power, agent: None, reports };
        guest.renew_disks(image)?;
        Ok(guest)
    }

    /// Gives it the disks of a machine that has never run. It must be off.
    pub(super) fn renew_disks(&self, image: &Image) -> Result<()> {
        let disk = text(&self.directory.join("disk"))?;
        let base = text(&image.disk)?;
        run("qemu-img", &["create", "-q", "-f", "qcow2", "-F", "raw", "-b", &base, &disk])?;
        if image.storage == Storage::Local {
            self.renew_local_disk()?;
        }
        Ok(())
    }

    /// Replaces its local disk by an empty one. The disk must not be in use.
    pub(super) fn renew_local_disk(&self) -> Result<()> {
        Ok(fs::File::create(self.directory.join("local"))?.set_len(LOCAL_BYTES)?)
    }

    /// Gives its local disk another size. The disk must not be in use.
    pub(super) fn resize_local_disk(&self, bytes: u64) -> Result<()> {
        Ok(fs::File::options().write(true).open(self.directory.join("local"))?.set_len(bytes)?)
    }

    fn local_drive(&self) -> Result<String> {
        let file = text(&self.directory.join("local"))?;
        Ok(format!("file={file},id=local,if=none,format=raw,cache=unsafe"))
    }

    /// From now on, each read and write of its local disk fails.
    pub(super) fn break_local_disk(&self) -> Result<()> {
        self.tell_monitor(&["drive_del local".to_owned()])
    }

    /// Asks the running guest to let go of its broken disk. That takes a moment.
    pub(super) fn unplug_local_disk(&self) -> Result<()> {
        self.tell_monitor(&["device_del local-device".to_owned()])
    }

    /// Whether QEMU still has the local disk. It keeps an unplugged disk a moment longer than the
    /// guest does, and accepts no new one until then.
    pub(super) fn has_local_disk(&self) -> Result<bool> {
        Ok(self.ask_monitor(&["info pci".to_owned()])?.contains("local-device"))
    }

    /// Gives the running guest an empty disk in place of the one that was unplugged.
    pub(super) fn plug_in_new_disk(&self) -> Result<()> {
        self.renew_local_disk()?;
        let drive = self.local_drive()?;
        self.tell_monitor(&[format!("drive_add 0 {drive}"), format!("device_add {LOCAL_DEVICE}")])
    }

    /// Switches it on. It needs a while to boot.
    pub(super) fn start(&mut self, lab: &Lab, image: &Image) -> Result<()> {
        let number = self.number;
        let file = |name: &str| text(&self.directory.join(name));

        let mut qemu = lab.command(number, "qemu-system-x86_64");
        let name = Lab::name(number);
        qemu.args(["-name", &name, "-nodefaults", "-display", "none", "-no-reboot"]);
        qemu.args(["-accel", "tcg,thread=multi", "-cpu", PROCESSOR, "-m", MEMORY_MB]);
        qemu.args(["-kernel", &text(&image.kernel)?, "-initrd", &text(&image.initrd)?]);
        qemu.args(["-append", &format!("{KERNEL_PARAMETERS} systemd.hostname={name}")]);
        qemu.args(["-serial", &format!("file:{}", file("console")?)]);
        qemu.args(["-device", "virtio-rng-pci", "-device", "virtio-serial-pci"]);
        qemu.args(["-device", "i6300esb", "-action", "watchdog=reset"]);

        // All guests use the host's page cache, so each sees the others' writes to a shared disk.
        let shared = image.shared.iter().map(|disk| (disk.clone(), "raw,cache=unsafe"));
        let own = (self.directory.join("disk"), "qcow2,cache=writeback");
        for (index, (disk, format)) in std::iter::once(own).chain(shared).enumerate() {
            let disk = text(&disk)?;
            let id = format!("disk{index}");
            let drive = format!("file={disk},id={id},if=none,file.locking=off,format={format}");
            let device = format!("virtio-blk-pci,share-rw=on,drive={id}");
            qemu.args(["-drive", &drive, "-device", &device]);
        }
        if image.storage == Storage::Local {
            qemu.args(["-drive", &self.local_drive()?, "-device", LOCAL_DEVICE]);
        }

        for network in 0..NETWORKS {
            let tap = format!("tap,id=lan{network},ifname=tap{network},script=no,downscript=no");
            let mac = format!("52:54:00:77:0{network}:0{number}");
            let hardware = format!("virtio-net-pci,romfile=,netdev=lan{network},mac={mac}");
            qemu.args(["-netdev", &tap, "-device", &hardware]);
        }

        for (port, name) in PORTS {
            let socket = file(port)?;
            let _ = fs::remove_file(&socket);
            qemu.args(["-chardev", &format!("socket,id={port},path={socket},server=on,wait=off")]);
            qemu.args(["-device", &format!("virtserialport,chardev={port},name={name}")]);
        }
        qemu.args(["-monitor", &format!("unix:{},server=on,wait=off", file("monitor")?)]);

        qemu.stdin(Stdio::null()).stdout(Stdio::null());
        qemu.stderr(fs::File::create(self.directory.join("errors"))?);
        self.power.on(number, &mut qemu)?;
        self.agent = Some(Agent::connect(&self.directory.join("agent"))?);
        self.power.serve(connect(&self.directory.join("power"))?);
        self.collect_reports(&self.directory.join("reports"))
    }

    /// Sets the carrier of all its interfaces.
    pub(super) fn set_carrier(&self, carrier: Carrier) -> Result<()> {
        for network in 0..NETWORKS {
            self.set_carrier_of(network, carrier)?;
        }
        Ok(())
    }

    /// Sets the carrier of its interface in one network.
    pub(super) fn set_carrier_of(&self, network: usize, carrier: Carrier) -> Result<()> {
        let state = match carrier {
            Carrier::On => "on",
            Carrier::Off => "off",
        };
        self.tell_monitor(&[format!("set_link lan{network} {state}")])
    }

    /// Limits the throughput of its first shared disk. 0 means no limit.
    pub(super) fn limit_shared_disk(&self, bytes_per_second: u64) -> Result<()> {
        self.tell_monitor(&[format!("block_set_io_throttle disk1 {bytes_per_second} 0 0 0 0 0")])
    }

    /// The same for its local disk.
    pub(super) fn limit_local_disk(&self, bytes_per_second: u64) -> Result<()> {
        self.tell_monitor(&[format!("block_set_io_throttle local {bytes_per_second} 0 0 0 0 0")])
    }

    /// Pauses the guest as a hypervisor does. Unlike SIGSTOP for QEMU, this also stops its clock
    /// and its watchdog.
    pub(super) fn pause(&self) -> Result<()> {
        self.power.note_paused(self.number);
        self.tell_monitor(&["stop".to_owned()])
    }

    pub(super) fn resume(&self) -> Result<()> {
        self.power.note_resumed(self.number);
        self.tell_monitor(&["cont".to_owned()])
    }

    /// Until its next start, the watchdog halts it instead of resetting it. QEMU ends at any reset,
    /// so the watchdog could otherwise not be told from a reboot or a panic.
    pub(super) fn halt_when_watchdog_fires(&self) -> Result<()> {
        self.tell_monitor(&["watchdog_action pause".to_owned()])
    }

    /// Whether the watchdog has halted it in that way.
    pub(super) fn has_watchdog_fired(&self) -> Result<bool> {
        Ok(self.ask_monitor(&["info status".to_owned()])?.contains("(watchdog)"))
    }

    /// What it has written to its serial console since its last start.
    pub(super) fn console(&self) -> Result<String> {
        Ok(String::from_utf8_lossy(&fs::read(self.directory.join("console"))?).into_owned())
    }

    /// Sends commands to QEMU's monitor, and fails if it answers with an error.
    fn tell_monitor(&self, commands: &[String]) -> Result<()> {
        let answers = self.ask_monitor(commands)?;
        let error = answers.lines().find(|line| line.starts_with("Error"));
        error.map_or(Ok(()), |error| bail!("QEMU refuses {commands:?}: {error}"))
    }

    /// Sends commands to QEMU's monitor, and returns its answers. It waits for each answer, because
    /// QEMU drops unread commands when the connection closes.
    fn ask_monitor(&self, commands: &[String]) -> Result<String> {
        let mut monitor = connect(&self.directory.join("monitor"))?;
        monitor.set_read_timeout(Some(COMMAND_MAX))?;
        read_prompt(&mut monitor)?;
        let mut answers = String::new();
        for command in commands {
            writeln!(monitor, "{command}")?;
            answers += &read_prompt(&mut monitor)?;
        }
        Ok(answers)
    }

    /// Stores the numbers that the guest reports, with the time of their arrival.
    fn collect_reports(&self, socket: &Path) -> Result<()> {
        let stream = connect(socket)?;
        let reports = Arc::clone(&self.reports);
        thread::spawn(move || {
            for line in BufReader::new(stream).lines().map_while(Result::ok) {
                if let Ok(value) = line.trim().parse() {
                    let mut reports = reports.lock().unwrap_or_else(PoisonError::into_inner);
                    reports.push(Report { at: Instant::now(), value });
                }
            }
        });
        Ok(())
    }

    /// The numbers reported so far.
    pub(super) fn reports(&self) -> MutexGuard<'_, Vec<Report>> {
        self.reports.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The connection for commands.
    pub(super) fn agent(&mut self) -> Result<&mut Agent> {
        self.agent.as_mut().context("the guest was never started")
    }

    /// Whether it has booted, or an error if it has ended.
    pub(super) fn has_booted(&mut self) -> Result<bool> {
        if self.power.process(self.number).is_none() {
            let errors = fs::read_to_string(self.directory.join("errors")).unwrap_or_default();
            bail!("{} has ended by itself: {errors}", Lab::name(self.number));
        }
        Ok(self.agent()?.answers(Duration::from_secs(1)))
    }
}

/// Reads until the monitor is ready for the next command.
fn read_prompt(monitor: &mut impl Read) -> Result<String> {
    let mut answer = Vec::new();
    let mut byte = [0];
    while !answer.ends_with(b"\n(qemu) ") {
        monitor.read_exact(&mut byte).context("the monitor of QEMU does not answer")?;
        answer.extend(byte);
    }
    Ok(String::from_utf8_lossy(&answer).into_owned())
}

/// Returns a path as a string, for a command line.
pub(super) fn text(path: &Path) -> Result<String> {
    path.to_str().map(str::to_owned).with_context(|| format!("{} is not UTF-8", path.display()))
}
