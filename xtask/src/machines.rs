//! `cargo xtask machines` boots Debian machines with systemd and the package of this checkout, for
//! tests and for trying things by hand.
//!
//! The *machines* are containers, which boot in seconds. A *lab* is a set of machines on a network
//! of their own, and it exists until `cargo xtask machines down`. All machines start from the same
//! root file system, the *base*. [`cman_e2e::machines`] runs them.

use crate::{
    dist::{self, Format, PackageSet, fresh},
    packages, releases, repository,
    runner::in_terminal,
    stages::nextest,
};
use anyhow::{Context, Result, bail, ensure};
use cman_e2e::{
    lab::Lab,
    machines::{BASE, INSTALLED, Machines, PACKAGE, RELEASE, RPM, TARBALL, debian::Debian, image},
};
use std::{
    path::{Path, PathBuf},
    process::Command,
};

/// The programs that the host needs to run machines, each with its Debian package.
pub(crate) const NEEDS: &[packages::Need] = &[
    ("ip", "iproute2"),
    ("nft", "nftables"),
    ("mmdebstrap", "mmdebstrap"),
    ("systemd-nspawn", "systemd-container"),
    ("losetup", "mount"),
    ("mkfs.ext4", "e2fsprogs"),
    ("mkfs.xfs", "xfsprogs"),
    ("nsenter", "util-linux"),
];

/// Tests on machines mostly wait, so more of them run at once than there are processors. An idle
/// machine still uses some processor time, so on two processors ten at once would be slower.
pub(crate) const TESTS_AT_ONCE: &str = "6";

/// The Debian packages in the base, besides the essential ones.
///
/// - cman has to coexist with corosync and needrestart, which also start and stop services, and
///   with pcs, which manages clusters.
/// - The quorum device of corosync is set up through `ssh`.
/// - `rpm` installs cman's package for other distributions.
/// - The tests run nginx, HAProxy and the databases as services of the cluster.
const PACKAGES: &[&str] = &[
    "apache2",
    "apt",
    "btrfs-progs",
    "corosync",
    "corosync-qdevice",
    "corosync-qnetd",
    "cron",
    "curl",
    "dbus",
    "e2fsprogs",
    "haproxy",
    "iproute2",
    "iputils-ping",
    "locales",
    "mariadb-server",
    "needrestart",
    "nftables",
    "nginx",
    "openssh-server",
    "pacemaker",
    "pacemaker-cli-utils",
    "passwd",
    "pcs",
    "postgresql",
    "procps",
    "redis-server",
    "resource-agents",
    "rpm",
    "strace",
    "systemd-sysv",
    "tgt",
    "xfsprogs",
];

/// Options for `mmdebstrap`. The machines cannot reach package servers, so the packages that tests
/// reinstall are downloaded into `/root`.
const OPTIONS: &[&str] = &[
    "--dpkgopt=force-unsafe-io",
    // German is the only translation. It shows that the health checks work in any language.
    "--dpkgopt=path-exclude=/usr/share/locale/*",
    "--dpkgopt=path-include=/usr/share/locale/de/*",
    "--dpkgopt=path-include=/usr/share/locale/locale.alias",
    "--customize-hook=chroot \"$1\" localedef -i de_DE -f UTF-8 de_DE.UTF-8",
    "--customize-hook=cd \"$1/root\" && \
     APT_CONFIG=$MMDEBSTRAP_APT_CONFIG apt-get download \
     corosync redis-server postgresql-$(ls \"$1/etc/postgresql\")",
    // Only the tests of pcs and of the quorum device start these.
    "--customize-hook=systemctl --root=\"$1\" mask \
     corosync-qnetd pacemaker pcsd pcsd-ruby ssh",
    // These use much processor time, so they are disabled until a test needs them. That takes a
    // preset too, because the first boot enables all units that no preset disables. The `*` covers
    // sockets and `corosync-qdevice`. rsync is installed as a dependency of MariaDB.
    "--customize-hook=mkdir -p \"$1/etc/systemd/system-preset\" && \
     for name in apache2 corosync haproxy mariadb nginx postgresql redis-server rsync tgt; do \
     systemctl --root=\"$1\" disable $name && \
     echo \"disable $name*\" >>\"$1/etc/systemd/system-preset/50-tests.preset\"; done",
    // With its example configuration, corosync spins for up to 2 s after its start. At
    // real-time priority, that would pause the daemons of all other tests.
    "--customize-hook=printf 'system {\\n\\tsched_rr: no\\n}\\n' \
     >>\"$1/etc/corosync/corosync.conf\"",
    "--customize-hook=rm -f \"$1/etc/apt/sources.list\" \"$1/etc/resolv.conf\"",
];

/// Options of `cargo xtask machines`.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    #[command(subcommand)]
    action: Action,
    /// The name of the laboratory. Machines of different ones do not reach each other
    #[arg(long, global = true, default_value = "own", value_parser = parse_name)]
    lab: String,
}

#[derive(Debug, clap::Subcommand)]
enum Action {
    /// Boot new machines n1, n2, ... with the package of this checkout
    Up {
        #[arg(default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..=250))]
        count: u16,
        /// Leave out the package of this checkout
        #[arg(long)]
        plain: bool,
        /// Add these packages of Debian
        #[arg(long, value_delimiter = ',')]
        include: Vec<String>,
    },
    /// Run a command of the shell on a machine, or `sh`
    Run {
        #[arg(value_parser = parse_machine)]
        machine: usize,
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        command: Vec<String>,
    },
    /// Copy a file to /root on a machine
    Copy {
        #[arg(value_parser = parse_machine)]
        machine: usize,
        file: PathBuf,
    },
    /// Cut the power of a machine
    Kill {
        #[arg(value_parser = parse_machine)]
        machine: usize,
    },
    /// Shut a machine down
    Shutdown {
        #[arg(value_parser = parse_machine)]
        machine: usize,
    },
    /// Boot a machine again, with its own disk
    Boot {
        #[arg(value_parser = parse_machine)]
        machine: usize,
    },
    /// End all machines, and delete their disks
    Down,
    /// Run the tests of the installed package whose names contain one of these words, or all
    Test {
        words: Vec<String>,
        /// Run only the tests that take too long for CI
        #[arg(long)]
        long: bool,
    },
    /// Upgrade clusters from the last release, which is built first
    Upgrade,
    /// Compare what scripts read from the last release and from this checkout
    Compatibility,
    /// Install what the tests on machines need, and make the file system with which they begin
    #[command(hide = true)]
    Prepare,
}

/// Parses the name of a lab. It becomes part of the names of network namespaces, which are files.
fn parse_name(text: &str) -> Result<String, String> {
    if (1..=20).contains(&text.len()) && text.chars().all(|c| c.is_ascii_alphanumeric()) {
        Ok(text.to_owned())
    } else {
        Err("expected 1 to 20 letters and digits".to_owned())
    }
}

/// Parses the number of a machine, from `n2` or `2`.
fn parse_machine(text: &str) -> Result<usize, String> {
    let number = text.strip_prefix('n').unwrap_or(text).parse().ok().filter(|number| *number > 0);
    number.ok_or_else(|| "expected a machine such as n2".to_owned())
}

/// Fails if this process cannot run machines.
pub(crate) fn ensure() -> Result<()> {
    packages::ensure_root("a test on machines", "run it with sudo")?;
    packages::ensure(NEEDS)
}

pub(crate) fn run(options: &Options) -> Result<()> {
    ensure()?;
    let prefix = format!("cman-machines-{}", options.lab);
    match &options.action {
        Action::Up { count, plain, include } => up(&prefix, usize::from(*count), *plain, include),
        Action::Test { words, long } => test(words, *long),
        Action::Upgrade => upgrade(),
        Action::Compatibility => compatibility(),
        Action::Prepare => {
            packages::ensure(packages::OTHER_PROGRAMS)?;
            base(&[]).map(drop)
        }
        Action::Down => {
            // Dropping the machines ends them, unless `keep` is called.
            drop(find(&prefix)?);
            Ok(())
        }
        other => {
            let machines = find(&prefix)?;
            let outcome = act_on_one_machine(&machines, other);
            machines.keep();
            outcome
        }
    }
}

fn find(prefix: &str) -> Result<Machines> {
    let lab = Lab::find(prefix).context("there are no machines: `cargo xtask machines up`")?;
    // `up` has left a link to the base from which it made the machines.
    let base = std::fs::read_link(lab.directory().join("base"))?;
    Ok(Machines::new(lab, &base))
}

fn act_on_one_machine(machines: &Machines, action: &Action) -> Result<()> {
    match action {
        Action::Run { machine, command } => {
            let script = if command.is_empty() { "sh".to_owned() } else { command.join(" ") };
            // A person expects an ordinary shell, which goes on after a failure.
            let status = machines.command(*machine, &format!("set +e\n{script}"))?.status()?;
            ensure!(status.success(), "n{machine}: {status}");
            Ok(())
        }
        Action::Copy { machine, file } => machines.copy(*machine, file, "root"),
        Action::Kill { machine } => machines.cut_power(*machine),
        Action::Shutdown { machine } => machines.shut_down(*machine),
        Action::Boot { machine } => machines.boot(&[*machine]),
        _ => bail!("this is not for one machine"),
    }
}

fn up(prefix: &str, count: usize, plain: bool, include: &[String]) -> Result<()> {
    ensure!(Lab::find(prefix).is_none(), "there are machines already: `down` ends them");
    let package = if plain { None } else { Some(dist::deb(&dist::TESTED)?) };
    let base = base(include)?;

    let lab = Lab::named(prefix, count, || Ok(()))?;
    std::os::unix::fs::symlink(&base, lab.directory().join("base"))?;
    let machines = Machines::new(lab, &base);
    machines.boot(&machines.all())?;
    if let Some(package) = package {
        machines.install(&machines.all(), &package)?;
    }

    machines.keep();
    println!("n1 to n{count} are up: `cargo xtask machines run n1 COMMAND`, and `down` at the end");
    Ok(())
}

/// Returns the directory of the base with these additional packages, and builds it if necessary.
pub(crate) fn base(include: &[String]) -> Result<PathBuf> {
    let more = include.iter().map(String::as_str);
    let packages: Vec<_> = PACKAGES.iter().copied().chain(more).collect();
    let debian = Debian::chosen()?;
    let name = ["machines", debian.suite()].into_iter().chain(include.iter().map(String::as_str));
    let name = name.collect::<Vec<_>>().join("-");
    fresh::kept(&repository::target().join(name), debian, &packages, OPTIONS)
}

/// Returns the command that installs what the tests need and builds the base, so that the caller
/// can run it in the background.
pub(crate) fn prepare() -> Command {
    // `current_exe` would not do, because building the tests has replaced that file.
    let mut command = Command::new(repository::output(repository::PROFILE).join("xtask"));
    command.args(["machines", "prepare"]);
    command
}

/// Returns the package that the variable [`PACKAGE`] names, or else builds one from this checkout.
pub(crate) fn package(how: &dist::Build) -> Result<PathBuf> {
    std::env::var_os(PACKAGE).map_or_else(|| dist::deb(how), |file| Ok(file.into()))
}

/// Returns the environment variables that tell the tests where to find the base, a copy of it in
/// which `package` is installed, and the package itself.
pub(crate) fn environment(package: &Path) -> Result<[(&'static str, PathBuf); 3]> {
    let base = base(&[])?;
    let installed = image::with_package(&base, package, &base.with_file_name("installed"))?;
    Ok([(BASE, base), (INSTALLED, installed), (PACKAGE, package.to_owned())])
}

/// Runs the tests on machines, except those that need other releases or further builds.
fn test(words: &[String], long: bool) -> Result<()> {
    let mut tests =
        tests("not test(/^(upgrade::from_|portable::|from_source::|compatibility::)/)")?;
    if long {
        packages::ensure(&[("ansible-playbook", "ansible-core"), ("ssh", "openssh-client")])?;
        tests.args(["--run-ignored", "only", "--success-output", "final"]);
    }
    in_terminal(tests.args(words))
}

/// Runs the upgrade tests from the last release, and shows the outages that they print.
fn upgrade() -> Result<()> {
    let release = releases::last()?;
    let filter = if release.wire_version == releases::wire_version()? {
        "test(/^upgrade::from_the_last_/)"
    } else {
        "test(/^upgrade::from_/)"
    };
    let package = release.package()?;
    in_terminal(tests(filter)?.args(["--success-output", "final"]).env(RELEASE, package))
}

fn compatibility() -> Result<()> {
    let release = releases::last()?.package()?;
    in_terminal(tests("test(/^compatibility::/)")?.env(RELEASE, release))
}

/// Returns the command that runs the tests on machines that match a filter. It gives them no
/// package.
pub(crate) fn plain_tests(filter: &str) -> Result<Command> {
    nextest::ensure()?;
    let mut tests = nextest::command(&[]);
    tests.args(["--filterset", &format!("binary(machines) & ({filter})")]);
    tests.args(["--test-threads", TESTS_AT_ONCE]);
    tests.env(BASE, base(&[])?);
    Ok(tests)
}

/// Like [`plain_tests`], but builds the packages of this checkout and gives them to the tests.
fn tests(filter: &str) -> Result<Command> {
    let mut tests = plain_tests(filter)?;
    let [deb, rpm, tarball] = &PackageSet::for_host(&Format::ALL).build(&dist::TESTED)?[..] else {
        bail!("expected one package of each format");
    };
    tests.envs(environment(deb)?).envs([(RPM, rpm), (TARBALL, tarball)]);
    Ok(tests)
}
