//! Virtual machines, or *guests*, for the trial.
//!
//! This module only plays the owner of the hardware. It boots two bare guests with their disks,
//! writes the file that describes them, and then runs `cargo xtask trial --machines FILE` in their
//! network. So the trial takes exactly the path that it takes on real servers. The file for fencing
//! through the hypervisor is the example in the manual.
//!
//! A third guest is their host: it has a script in place of `virsh`, whose requests [`hypervisor`]
//! carries out. With a SAN, it is also the disk array. Guests without a shared disk get a
//! [`bucket`] for their witness.

mod bucket;
mod hypervisor;

pub(super) use hypervisor::install_virsh;

use super::{
    cluster::{ALL, Cluster, PAIR},
    database::DATABASE_PAGE,
    ensure_tools,
    guest::{self, text},
    guides::is_for_hypervisor,
    image::{self, IpmiAgent, Storage},
};
use crate::{interrupt::Interrupt, repository, trial::Control};
use anyhow::{Context, Result, ensure};
use bucket::Bucket;
use cman_e2e::{
    lab::Lab,
    machines::debian::Debian,
    page::{self, Place, Section},
    trial::{COPY_DISK_BYTES, Commits, Trial},
};
use rustix::process::{Pid, Signal, kill_process};
use std::{fs, os::unix::process::CommandExt, path::Path, process};

const PAGE: &str = "docs/manual/own-hardware.md";
const SAN_PAGE: &str = "docs/manual/san.md";

/// The guest that is the host and the array. The trial runs in its network namespace.
const HOST: usize = 3;

/// Emulated processors need longer times than the manual's example has.
const SLOW_MACHINES: &str = r#"tolerance_s = 15
witness_poll_s = 5
allowance_s = 90
service_options = "--check-interval 20s --check-timeout 30s --check-grace 5m"
"#;

/// The guests have no way to a package server, so the image has what the guide installs from there.
const PACKAGES: &str = "id postgres || useradd --system --uid 926 --user-group \
    --home-dir /var/lib/postgresql --shell /bin/bash postgres
apt update
apt install fdisk nftables postgresql";
/// Afterwards the guests look like machines that have never seen cman.
const CLEAN_UP: &str = "rm -rf cmand_*.deb /etc/apt/sources.list /var/lib/apt/lists/*
mkdir -p /var/log/journal";

/// The beginning of the file for guests with disks of their own.
const OWN_DISKS: &str = r#"storage = "copies"
disk = "/dev/vdb"
address = "10.77.0.50"
"#;
/// The further commands for such guests.
const WITNESS_FAULTS: &str = r#"hang_witness = "ssh root@$CONTROLLER virsh witness $NAME hangs"
repair_witness = "ssh root@$CONTROLLER virsh witness $NAME works"
"#;

/// The disks of the guests, and how they are fenced.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Equipment {
    /// The hypervisor gives them a shared disk, and fences them.
    SharedDisk,
    /// They reach an array by iSCSI, and are fenced by its reservations.
    San,
    /// Each has a disk of its own, and nothing fences them.
    OwnDisks,
}

/// Installs the tools, and makes the system that all guests begin with.
pub(crate) fn prepare() -> Result<()> {
    ensure_tools()?;
    image::base().map(drop)
}

/// Boots the guests, and runs the trial on them. With `is_bare`, the user runs it instead.
pub(crate) fn run(
    trial: &Trial<'_>,
    equipment: Equipment,
    control: Option<Control>,
    is_bare: bool,
    interrupt: &Interrupt,
) -> Result<()> {
    let mut cluster = boot(trial, equipment, interrupt)?;
    provision(&mut cluster, equipment)?;
    let _bucket =
        (equipment == Equipment::OwnDisks).then(|| Bucket::start(&mut cluster)).transpose()?;
    if control == Some(Control::NoFsync) {
        cluster
            .run(&PAIR, "cd /etc/postgresql/*/main; echo fsync=off >conf.d/control.conf; sync")?;
    }

    let file = cluster.lab.directory().join(format!("{}.toml", trial.title));
    fs::write(&file, machines_file(equipment, control)?)?;
    let requests = cluster.power.forward_other_requests();
    if is_bare {
        println!("The guests are described in {}. Ctrl-C ends them.", file.display());
        println!(
            "For a shell in their network: ip netns exec {} bash",
            cluster.lab.namespace(HOST)
        );
        return hypervisor::serve(&mut cluster, equipment, &requests, || Ok(interrupt.raised()));
    }

    let mut child = trial_command(&cluster.lab, trial, &file)?.spawn()?;
    let mut was_told = false;
    hypervisor::serve(&mut cluster, equipment, &requests, || {
        // The trial still needs the hypervisor for its repairs, so this waits for its end.
        if interrupt.raised() && !was_told {
            was_told = kill_process(Pid::from_child(&child), Signal::INT).is_ok();
        }
        Ok(child.try_wait()?.is_some())
    })?;
    ensure!(child.wait()?.success(), "see {}", trial.output.display());
    Ok(())
}

fn boot<'a>(
    trial: &Trial<'_>,
    equipment: Equipment,
    interrupt: &'a Interrupt,
) -> Result<Cluster<'a>> {
    let prefix = format!("cman-lab-{}-{}", process::id(), trial.title);
    let mut lab = Lab::named(&prefix, bucket::SERVER, || interrupt.check())?;
    lab.add_networks(guest::NETWORKS)?;

    let (more_packages, storage) = match equipment {
        Equipment::SharedDisk => ("fence-agents-virsh", Storage::Shared),
        Equipment::San => ("open-iscsi multipath-tools fence-agents-mpath", Storage::Local),
        Equipment::OwnDisks => ("", Storage::Local),
    };
    let script = Debian::chosen()?.adapt(&format!("{PACKAGES} {more_packages}\n{CLEAN_UP}"));
    let installation =
        Section { title: "the packages of the guide".to_owned(), place: Place::Every, script };
    let image =
        image::build(lab.directory(), trial.package, &[installation], storage, IpmiAgent::Real)?;
    let_namespace_log_in(&lab, &image.key)?;

    let mut cluster = Cluster::new(lab, image, interrupt, true)?;
    cluster.members = &PAIR;
    if equipment == Equipment::OwnDisks {
        for guest in PAIR {
            cluster.guest(guest)?.resize_local_disk(COPY_DISK_BYTES)?;
        }
    }
    println!("{}: booting the guests", trial.title);
    cluster.boot(&ALL)?;
    Ok(cluster)
}

/// Gives the network namespace of the trial the names of the guests, and root's key for them.
fn let_namespace_log_in(lab: &Lab, key: &Path) -> Result<()> {
    lab.write_hosts(HOST, &format!("{}{} host1 host2\n", lab.hosts(), Lab::address(HOST)))?;
    // `ip netns exec` puts this directory in the place of `/etc/ssh`.
    let directory = Path::new("/etc/netns").join(lab.namespace(HOST)).join("ssh");
    fs::create_dir_all(&directory)?;
    let known_hosts = lab.directory().join("known_hosts");
    let options = format!(
        "IdentityFile {}\nUserKnownHostsFile {}\nStrictHostKeyChecking accept-new\n\
         LogLevel ERROR\n",
        text(key)?,
        text(&known_hosts)?
    );
    Ok(fs::write(directory.join("ssh_config"), options)?)
}

/// Does what the manual asks of the owner before the trial: the guests can reach their hypervisor,
/// or are logged in to their array.
fn provision(cluster: &mut Cluster<'_>, equipment: Equipment) -> Result<()> {
    cluster
        .run_on(HOST, &format!("{}\nsystemctl stop postgresql 'postgresql@*'", install_virsh()))?;
    let steps = match equipment {
        Equipment::SharedDisk => {
            let address = Lab::address(HOST);
            let script = format!(
                "echo {address} host1 host2 >>/etc/hosts
                echo StrictHostKeyChecking accept-new >/root/.ssh/config"
            );
            cluster.run(&PAIR, &script)?;
            let mut steps = page::read(DATABASE_PAGE)?;
            steps.retain(|step| is_for_hypervisor(step) && step.script.starts_with("ssh-keygen"));
            steps
        }
        Equipment::San => {
            cluster.run_on(HOST, include_str!("../guest/iscsi-target"))?;
            let mut steps = page::read(SAN_PAGE)?;
            steps.retain(|step| step.title.starts_with(['2', '3']));
            steps
        }
        Equipment::OwnDisks => Vec::new(),
    };
    for step in &steps {
        cluster.follow(step)?;
    }
    cluster.run(&ALL, "sync").map(drop)
}

/// The file that describes the guests, made from the examples in the manual.
fn machines_file(equipment: Equipment, control: Option<Control>) -> Result<String> {
    let page = fs::read_to_string(repository::root().join(PAGE))?;
    let mut examples = page.split("```toml\n").skip(1).filter_map(|rest| rest.split("```").next());
    let (settings, machines) = examples
        .next()
        .and_then(|file| file.split_once("[[machine]]"))
        .context("the manual has no example of a file")?;
    let san_settings = examples.next().context("the manual has no example for a SAN")?;

    let settings = match (equipment, control) {
        (Equipment::San, _) => san_settings.to_owned(),
        (Equipment::SharedDisk, Some(Control::SlowFencing)) => {
            settings.replace(" plug=", " delay=60 plug=")
        }
        (Equipment::SharedDisk, _) => settings.to_owned(),
        (Equipment::OwnDisks, _) => format!("{OWN_DISKS}witness = {:?}\n", bucket::WITNESS),
    };
    let more_commands = if equipment == Equipment::OwnDisks { WITNESS_FAULTS } else { "" };
    Ok(format!("{SLOW_MACHINES}{settings}[[machine]]{machines}{more_commands}"))
}

fn trial_command(lab: &Lab, trial: &Trial<'_>, file: &Path) -> Result<process::Command> {
    let mut command = lab.command(HOST, std::env::current_exe()?);
    command.args(["trial", "--yes", "--machines"]).arg(file);
    command.args([
        "--minutes",
        &(trial.length.as_secs() / 60).to_string(),
        "--seed",
        &trial.seed.to_string(),
    ]);
    command.arg("--package").arg(trial.package).arg("--output").arg(trial.output);
    for name in trial.only {
        command.args(["--only", name]);
    }
    if trial.commits == Commits::Asynchronous {
        command.args(["--control", "asynchronous"]);
    }
    command.process_group(0);
    Ok(command)
}

#[cfg(test)]
mod tests {
    use super::*;
    use cman_e2e::trial::{SshMachines, Testbed};

    #[test]
    fn the_examples_of_the_manual_are_valid_files() {
        for (equipment, control) in [
            (Equipment::SharedDisk, None),
            (Equipment::SharedDisk, Some(Control::SlowFencing)),
            (Equipment::San, None),
            (Equipment::OwnDisks, None),
        ] {
            let file = tempfile::NamedTempFile::new().unwrap();
            fs::write(&file, machines_file(equipment, control).unwrap()).unwrap();

            let machines = SshMachines::read(file.path()).unwrap();
            assert_eq!(machines.settings().fencing.is_none(), equipment == Equipment::OwnDisks);
        }
    }
}
