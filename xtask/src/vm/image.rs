//! Builds the disk image from which the virtual machines, the *guests*, boot: a minimal Debian
//! system with the packages that the guides of the manual install.
//!
//! The base system without those packages is cached in `target/vm`, and is built again when its
//! recipe changes. The guests have emulated processors, so the image omits all that would slow
//! their boot.

use super::guest::text;
use crate::{dist::fresh, repository, runner::in_terminal};
use anyhow::{Context, Result};
use cman_e2e::{command::run, lab::Lab, machines::debian::Debian, page::Section};
use std::{
    fs,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
};

/// The packages of the base system, which the guides take for granted.
const PACKAGES: &[&str] = &[
    "apt",
    "e2fsprogs",
    "iproute2",
    "linux-image-amd64",
    "openssh-client",
    "openssh-server",
    "procps",
    "qemu-guest-agent",
    "systemd-sysv",
    "thin-provisioning-tools",
    "udev",
];

/// Rules by which dpkg omits files. An emulated processor takes seconds to load a driver, so only
/// those for the emulated devices are kept. The initramfs needs no persistent device names, and so
/// does without udev.
const LEFT_OUT: &[&str] = &[
    "path-exclude=/usr/share/man/*",
    "path-exclude=/usr/share/locale/*",
    "path-exclude=/usr/share/initramfs-tools/*/udev",
    "path-exclude=/usr/share/initramfs-tools/*/iscsi",
    "path-exclude=/usr/share/initramfs-tools/*/sg3-utils",
    "path-exclude=*/lib/modules/*/kernel/arch/*",
    "path-exclude=*/lib/modules/*/kernel/sound/*",
    "path-exclude=*/lib/modules/*/kernel/drivers/*",
    "path-include=*/lib/modules/*/kernel/drivers/block/*",
    "path-include=*/lib/modules/*/kernel/drivers/char/*",
    "path-include=*/lib/modules/*/kernel/drivers/md/*",
    "path-include=*/lib/modules/*/kernel/drivers/net/*failover.ko*",
    "path-include=*/lib/modules/*/kernel/drivers/net/virtio_net.ko*",
    "path-include=*/lib/modules/*/kernel/drivers/scsi/*iscsi*.ko*",
    "path-include=*/lib/modules/*/kernel/drivers/scsi/device_handler/*",
    "path-include=*/lib/modules/*/kernel/drivers/scsi/s[cdg]*.ko*",
    "path-include=*/lib/modules/*/kernel/drivers/target/*",
    "path-include=*/lib/modules/*/kernel/drivers/virtio/*",
    "path-include=*/lib/modules/*/kernel/drivers/watchdog/i6300esb.ko*",
    "path-include=*/lib/modules/*/kernel/drivers/watchdog/watchdog.ko*",
    "path-exclude=*/lib/modules/*/kernel/drivers/char/tpm/*",
    "path-exclude=*/lib/modules/*/kernel/drivers/char/ipmi/*",
];

/// The drivers that the initramfs loads. `lan.service` relies on the network driver being among
/// them.
const DRIVERS: &str = "virtio_pci virtio_blk virtio_net ext4";

/// Units that a guest can do without.
const MASKED: &[&str] = &[
    "apt-daily-upgrade.timer",
    "apt-daily.timer",
    "dev-hugepages.mount",
    "dev-mqueue.mount",
    "dpkg-db-backup.timer",
    "e2scrub_all.timer",
    "e2scrub_reap.service",
    "fstrim.timer",
    "getty-static.service",
    "getty@tty1.service",
    "modprobe@dm_mod.service",
    "modprobe@efi_pstore.service",
    "modprobe@fuse.service",
    "modprobe@loop.service",
    "proc-sys-fs-binfmt_misc.automount",
    "serial-getty@ttyS0.service",
    "sys-fs-fuse-connections.mount",
    "sys-kernel-debug.mount",
    "sys-kernel-tracing.mount",
    "sysstat-collect.timer",
    "sysstat-summary.timer",
    "sysstat.service",
    "systemd-binfmt.service",
    "systemd-random-seed.service",
    "systemd-update-utmp.service",
];

/// Files of the guests: the path, the mode and the content.
const FILES: &[(&str, u32, &str)] = &[
    ("etc/systemd/system/lan.service", 0o644, include_str!("guest/lan.service")),
    ("usr/sbin/timed-ipmilan", 0o755, include_str!("guest/timed-ipmilan")),
    ("etc/apt/apt.conf.d/vm", 0o644, "APT::Get::Assume-Yes \"1\";\nDpkg::Use-Pty \"0\";\n"),
    // Packages must not start services while they are installed from outside.
    ("usr/sbin/policy-rc.d", 0o755, "#!/bin/sh\nexit 101\n"),
];

/// The size of the disk of a guest.
const DISK_SIZE: &str = "3G";

/// The size of each disk that the guests share.
const SHARED_SIZE: &str = "1G";

/// Which program the guests have as `fence_ipmilan`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum IpmiAgent {
    Real,
    /// A script that asks the host to switch a guest off.
    Mock,
}

/// The disks that guests have besides their system, as `vdb` and following.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Storage {
    /// Several, which all guests see.
    Shared,
    /// One of its own for each guest.
    Local,
}

/// The files from which guests boot.
#[derive(Debug)]
pub(super) struct Image {
    pub(super) kernel: PathBuf,
    pub(super) initrd: PathBuf,
    pub(super) disk: PathBuf,
    /// The secret key with which root can log in to all of them.
    pub(super) key: PathBuf,
    pub(super) storage: Storage,
    /// Disks that all guests see, if their storage is shared.
    pub(super) shared: Vec<PathBuf>,
}

/// Creates all disks below `directory`. `package` is cman's Debian package, and `sections` are the
/// blocks of commands from the guides that install it and other packages.
pub(super) fn build(
    directory: &Path,
    package: &Path,
    sections: &[Section],
    storage: Storage,
    ipmi_agent: IpmiAgent,
) -> Result<Image> {
    let base = base()?;
    let root = directory.join("root");
    run("cp", &["--archive", "--reflink=auto", &text(&base)?, &text(&root)?])?;
    configure(&root)?;

    fs::copy(package, root.join("root/cmand_tested.deb"))
        .with_context(|| format!("cannot copy {}", package.display()))?;
    for section in sections {
        println!("installing: {}", section.title);
        in_root(&root, &format!("cd /root\n{}", section.script))?;
    }
    install_tools(&root, ipmi_agent)?;

    let disk = directory.join("system");
    run("mkfs.ext4", &["-q", "-d", &text(&root)?, &text(&disk)?, DISK_SIZE])?;

    // QEMU boots the kernel directly, and ssh on the host needs the key.
    let copy_out = |from: &str, name: &str| -> Result<PathBuf> {
        let to = directory.join(name);
        fs::copy(root.join(from), &to).with_context(|| format!("the system has no {from}"))?;
        Ok(to)
    };
    let kernel = copy_out("vmlinuz", "kernel")?;
    let initrd = copy_out("initrd.img", "initrd")?;
    let key = copy_out("root/.ssh/id_ed25519", "key")?;
    fs::remove_dir_all(&root)?;

    let shared = match storage {
        Storage::Shared => {
            ["vdb", "vdc", "vdd", "vde", "vdf", "vdg"].map(|name| directory.join(name)).to_vec()
        }
        Storage::Local => Vec::new(),
    };
    for disk in &shared {
        run("truncate", &["--size", SHARED_SIZE, &text(disk)?])?;
    }
    Ok(Image { kernel, initrd, disk, key, storage, shared })
}

/// Returns the directory of the base system, and builds it unless it is cached.
pub(super) fn base() -> Result<PathBuf> {
    // Put only these drivers into the initramfs.
    let drivers = format!(
        "mkdir -p \"$1/usr/share/initramfs-tools/modules.d\" \"$1/etc/initramfs-tools/conf.d\"
         echo MODULES=list >\"$1/etc/initramfs-tools/conf.d/vm\"
         echo {DRIVERS} | tr ' ' '\\n' >\"$1/usr/share/initramfs-tools/modules.d/vm\""
    );
    let mut options = vec![format!("--essential-hook={drivers}")];
    options.extend(LEFT_OUT.iter().map(|rule| format!("--dpkgopt={rule}")));
    let options: Vec<_> = options.iter().map(String::as_str).collect();
    fresh::kept(&repository::target().join("vm"), Debian::chosen()?, PACKAGES, &options)
}

/// Gives the guests their names, addresses, units and keys.
fn configure(root: &Path) -> Result<()> {
    for &(path, mode, content) in FILES {
        let file = root.join(path);
        fs::create_dir_all(file.parent().unwrap_or(root))?;
        fs::write(&file, content)?;
        fs::set_permissions(&file, fs::Permissions::from_mode(mode))?;
    }

    let node = |n| format!("{} {}\n", Lab::address(n), Lab::name(n));
    let hosts = format!("127.0.0.1 localhost\n{}{}{}", node(1), node(2), node(3));
    fs::write(root.join("etc/hosts"), hosts)?;
    fs::copy("/etc/resolv.conf", root.join("etc/resolv.conf"))?;
    let journal = root.join("var/log/journal");
    if journal.exists() {
        fs::remove_dir_all(journal)?;
    }

    let script = format!(
        "systemctl mask {}
         systemctl disable ssh.service
         systemctl enable lan ssh.socket
         systemctl set-default multi-user.target
         mkdir -p -m 700 /root/.ssh
         ssh-keygen -q -t ed25519 -N '' -f /root/.ssh/id_ed25519
         cp /root/.ssh/id_ed25519.pub /root/.ssh/authorized_keys
         rm -f /etc/hostname",
        MASKED.join(" ")
    );
    in_root(root, &script)
}

/// Runs a script in a chroot of the system, where systemd is not running.
fn in_root(root: &Path, script: &str) -> Result<()> {
    let enter = "mount -t proc proc \"$1/proc\" && mount --bind /dev \"$1/dev\" && \
                 SYSTEMD_OFFLINE=1 exec chroot \"$1\" sh -euc \"$2\"";
    let root = text(root)?;
    // The mounts disappear with the private mount namespace when the script ends.
    let arguments = ["--mount", "--propagation", "private", "sh", "-euc", enter, "sh"];
    run("unshare", &[&arguments[..], &[root.as_str(), script]].concat()).map(drop)
}

/// Adds the programs that only the tests need, and allows services to start again.
fn install_tools(root: &Path, ipmi_agent: IpmiAgent) -> Result<()> {
    in_terminal(repository::build(&["--bin", "shared_counter"]).arg("--quiet"))?;
    let counter = repository::output(repository::PROFILE).join("shared_counter");
    fs::copy(&counter, root.join("usr/bin/shared_counter"))
        .with_context(|| format!("no {}", counter.display()))?;

    fs::remove_file(root.join("usr/sbin/policy-rc.d"))?;
    if ipmi_agent == IpmiAgent::Mock {
        let agent = root.join("usr/sbin/fence_ipmilan");
        fs::write(&agent, include_str!("guest/fence_ipmilan"))?;
        fs::set_permissions(&agent, fs::Permissions::from_mode(0o755))?;
    }
    Ok(())
}
