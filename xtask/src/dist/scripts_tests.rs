//! Tests the shell scripts that the package installs, and the stop commands of `cman.service`.
//!
//! The scripts run against a temporary root directory (`DPKG_ROOT`), in which systemd's programs
//! are replaced by stubs that only record their arguments.
//!
//! Several scripts let cman stand in for corosync. `cman-libraries enable` makes all programs load
//! cman's libraries instead of corosync's, and gives the name `corosync.service` to a unit of cman.

use crate::repository;
use cman_e2e::command::run as run_command;
use std::{
    fs,
    os::unix::fs::{PermissionsExt, symlink},
    path::PathBuf,
    process::{Command, Output},
};

/// Programs of systemd that the scripts call.
const RECORDED: [&str; 5] = [
    "deb-systemd-helper",
    "deb-systemd-invoke",
    "systemctl",
    "systemd-sysusers",
    "systemd-tmpfiles",
];

/// The exit status by which `policy-rc.d` forbids an action on a service.
const FORBIDDEN: i32 = 101;

/// A temporary root directory with the stubs.
struct System {
    root: PathBuf,
}

impl System {
    fn new(name: &str) -> Self {
        let root = std::env::temp_dir().join(format!("cman-dist-{name}-{}", std::process::id()));
        for directory in ["bin", "run/systemd/system", "usr/lib/cman", "usr/sbin", "var/lib/cman"] {
            fs::create_dir_all(root.join(directory)).unwrap();
        }
        for program in RECORDED {
            let file = root.join("bin").join(program);
            fs::write(&file, "#!/bin/sh\necho \"${0##*/} $*\" >>\"$DPKG_ROOT/calls\"\n").unwrap();
            fs::set_permissions(&file, fs::Permissions::from_mode(0o755)).unwrap();
        }
        for file in ["package-steps", "policy-rc.d"] {
            let from = repository::root().join("packaging").join(file);
            fs::copy(from, root.join("usr/lib/cman").join(file)).unwrap();
        }
        Self { root }
    }

    /// Runs a script of the package as the package manager does; returns the programs it called.
    fn script(&self, name: &str, arguments: &[&str]) -> String {
        let calls = self.root.join("calls");
        fs::write(&calls, "").unwrap();
        let output = self.run(&format!("packaging/debian/{name}"), arguments);
        assert!(output.status.success(), "{name} {arguments:?}: {output:?}");
        fs::read_to_string(&calls).unwrap()
    }

    /// Runs a script of the repository.
    fn run(&self, script: &str, arguments: &[&str]) -> Output {
        let path = format!("{}:/usr/bin:/bin:/usr/sbin:/sbin", self.root.join("bin").display());
        let mut command = Command::new("sh");
        command.arg(repository::root().join(script)).args(arguments);
        command.env("DPKG_ROOT", &self.root).env("PATH", path).output().unwrap()
    }
}

impl Drop for System {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.root);
    }
}

#[test]
fn an_installation_starts_the_service_and_an_upgrade_does_not() {
    const START: &str = "deb-systemd-invoke start cman.service";
    let system = System::new("scripts");

    // The first installation.
    system.script("preinst", &["install"]);
    assert!(system.script("postinst", &["configure"]).contains(START), "installed");

    // An upgrade from version 1 to version 2.
    system.script("prerm", &["upgrade", "2"]);
    system.script("preinst", &["upgrade", "1", "2"]);
    system.script("postrm", &["upgrade", "2"]);
    assert!(!system.script("postinst", &["configure", "1"]).contains(START), "upgraded");

    // A removal, and a new installation.
    system.script("prerm", &["remove"]);
    system.script("postrm", &["remove"]);
    // The package manager remembers the version that was configured last.
    system.script("preinst", &["install", "2", "2"]);
    assert!(system.script("postinst", &["configure", "2"]).contains(START), "installed again");

    // A purge leaves nothing behind.
    system.script("prerm", &["remove"]);
    system.script("postrm", &["remove"]);
    system.script("postrm", &["purge"]);
    assert!(!system.root.join("var/lib/cman").exists());
    assert_eq!(fs::read_dir(system.root.join("run")).unwrap().count(), 1, "only systemd's");
}

/// Returns the path of the library that the loader would choose for this name.
fn first_library(system: &System, name: &str) -> Option<String> {
    let root = system.root.to_str().unwrap();
    let listed = run_command("ldconfig", &["-r", root, "-p"]).unwrap();
    let found = listed.lines().find(|line| line.trim_start().starts_with(name));
    found.and_then(|line| line.rsplit_once(" => ")).map(|(_, path)| path.to_owned())
}

/// Makes a shared library that has nothing but its name.
fn placeholder(system: &System, directory: &str, name: &str) {
    let directory = system.root.join(directory);
    fs::create_dir_all(&directory).unwrap();
    let file = directory.join(name);
    let soname = format!("-Wl,-soname,{name}");
    let arguments = ["-shared", "-nostdlib", &soname, "-x", "c", "/dev/null"];
    run_command("cc", &[&arguments[..], &["-o", file.to_str().unwrap()]].concat()).unwrap();
}

#[test]
#[ignore = "needs root"]
fn one_file_decides_whose_libraries_programs_get() {
    // The system has both cman's and corosync's version of a library. `ldconfig` needs root to work
    // in another root directory.
    let system = System::new("libraries");
    let ours = "/usr/lib/cman/lib/libcpg.so.4";
    let others = "/usr/lib/libcpg.so.4";
    for library in [ours, others] {
        let (directory, name) = library.trim_start_matches('/').rsplit_once('/').unwrap();
        placeholder(&system, directory, name);
    }
    fs::create_dir_all(system.root.join("etc/ld.so.conf.d")).unwrap();
    fs::write(system.root.join("etc/ld.so.conf"), "include /etc/ld.so.conf.d/*.conf\n").unwrap();
    let switch = system.root.join("etc/ld.so.conf.d/00-cman.conf");
    let script = |arguments: &[&str]| system.run("packaging/cman-libraries", arguments);
    let library = || first_library(&system, "libcpg.so.4");

    // `enable` selects cman's library and installs its policy. It can be repeated.
    let policy = system.root.join("usr/sbin/policy-rc.d");
    for _again in 0..2 {
        assert!(script(&["enable"]).status.success());
        assert_eq!(fs::read_link(&policy).unwrap(), PathBuf::from("/usr/lib/cman/policy-rc.d"));
        assert_eq!(library().as_deref(), Some(ours));
    }

    // Meanwhile `systemctl enable corosync` has made links to cman's unit. `disable` must select
    // corosync's library again, and give corosync its unit back.
    let units = system.root.join("etc/systemd/system");
    let links = ["corosync.service", "multi-user.target.wants/corosync.service"];
    let links = links.map(|link| units.join(link));
    fs::create_dir_all(links[1].parent().unwrap()).unwrap();
    for link in &links {
        symlink("/usr/lib/cman/corosync.service", link).unwrap();
    }
    fs::create_dir_all(system.root.join("lib/systemd/system")).unwrap();
    fs::write(system.root.join("lib/systemd/system/corosync.service"), "").unwrap();
    for _again in 0..2 {
        assert!(script(&["disable"]).status.success());
        assert_eq!(library().as_deref(), Some(others));
        let unit = PathBuf::from("/lib/systemd/system/corosync.service");
        let leads_to = links.each_ref().map(|link| fs::read_link(link).ok());
        assert_eq!(leads_to, [None, Some(unit)], "corosync has its unit back");
    }
    assert!(!policy.is_symlink());

    // The administrator writes a policy of their own, which must survive all that follows.
    fs::write(&policy, "of the administrator").unwrap();

    // An `enable` was interrupted before it ran `ldconfig`. `status` notices, and `enable` repairs
    // it.
    fs::write(&switch, "/usr/lib/cman/lib\n").unwrap();
    let status = script(&["status"]);
    assert!(!status.status.success(), "{status:?}");
    assert!(script(&["enable"]).status.success());
    assert_eq!(script(&["status"]).stdout, b"enabled\n");

    // `enable` also works if corosync's libraries are not installed.
    fs::remove_file(system.root.join("usr/lib/libcpg.so.4")).unwrap();
    assert!(script(&["enable"]).status.success());

    // The removal of the package gives the system its libraries back.
    let program = system.root.join("usr/sbin/cman-libraries");
    fs::copy(repository::root().join("packaging/cman-libraries"), program).unwrap();
    system.script("prerm", &["upgrade", "2"]);
    assert!(switch.exists());
    system.script("prerm", &["remove"]);
    assert!(!switch.exists());
    assert_eq!(fs::read(&policy).unwrap(), b"of the administrator");
}

#[test]
#[ignore = "needs root"]
fn the_libraries_cannot_be_enabled_beside_corosync_2() {
    let system = System::new("corosync2");
    placeholder(&system, "usr/lib", "libcfg.so.6");
    fs::create_dir_all(system.root.join("etc")).unwrap();
    run_command("ldconfig", &["-r", system.root.to_str().unwrap()]).unwrap();

    let refused = system.run("packaging/cman-libraries", &["enable"]);
    assert!(String::from_utf8_lossy(&refused.stderr).contains("corosync 2"), "{refused:?}");
    assert!(!refused.status.success() && !system.root.join("etc/ld.so.conf.d").exists());
}

#[test]
fn the_policy_only_forbids_what_concerns_corosync_or_disabled_services() {
    let system = System::new("policy");
    for (question, status) in [
        ("corosync.service restart", FORBIDDEN),
        ("--quiet corosync stop 5", FORBIDDEN),
        ("ssh (start) 5", FORBIDDEN),
        ("corosync-qdevice.service restart", 0),
        ("--quiet ssh start 5", 0),
    ] {
        let answer = system.run("packaging/policy-rc.d", &Vec::from_iter(question.split(' ')));
        assert_eq!(answer.status.code(), Some(status), "{question}");
    }
}

#[test]
fn corosync_keeps_its_unit_until_cman_replaces_it() {
    let system = System::new("generator");
    // systemd gives a generator three directories. A unit in "early" overrides the installed units,
    // and one in "late" is overridden by them.
    let directories = ["normal", "early", "late"].map(|name| system.root.join(name));
    let generate = || {
        for directory in &directories {
            let _none = fs::remove_dir_all(directory);
            fs::create_dir_all(directory).unwrap();
        }
        let arguments = directories.each_ref().map(|directory| directory.to_str().unwrap());
        assert!(system.run("packaging/corosync-generator", &arguments).status.success());
        let unit = |directory: &PathBuf| fs::read_link(directory.join("corosync.service")).ok();
        directories.each_ref().map(unit)
    };
    let cman = Some(PathBuf::from("/usr/lib/cman/corosync.service"));

    assert_eq!(generate(), [None, None, cman.clone()], "behind that of corosync");

    // `cman-libraries enable` creates this file.
    fs::create_dir_all(system.root.join("etc/ld.so.conf.d")).unwrap();
    fs::write(system.root.join("etc/ld.so.conf.d/00-cman.conf"), "").unwrap();
    assert_eq!(generate(), [None, cman, None], "before that of corosync");
}

#[test]
fn a_program_runs_with_the_private_libraries() {
    assert_runs("packaging/cman-libraries", &["run"]);
    assert_runs("packaging/cman-run", &[]);
}

/// Checks that a wrapper puts cman's libraries first in `LD_LIBRARY_PATH`, and passes on the
/// program's arguments and exit status.
fn assert_runs(script: &str, subcommand: &[&str]) {
    let run = |arguments: &[&str], path: Option<&str>| {
        let mut command = Command::new(repository::root().join(script));
        command.args(subcommand).args(arguments).env_remove("LD_LIBRARY_PATH");
        if let Some(path) = path {
            command.env("LD_LIBRARY_PATH", path);
        }
        command.output().unwrap()
    };

    let print = ["sh", "-c", "echo \"$LD_LIBRARY_PATH $1\"; exit 7", "sh", "a  b"];
    let output = run(&print, None);
    assert_eq!(
        (output.stdout.as_slice(), output.status.code()),
        (&b"/usr/lib/cman/lib a  b\n"[..], Some(7))
    );
    assert!(run(&print, Some("/x")).stdout.starts_with(b"/usr/lib/cman/lib:/x "));
    assert_eq!(run(&[], None).status.code(), Some(1));
}

/// Runs the three `ExecStop` commands of `cman.service`. The first asks the daemon to leave the
/// cluster, the second waits for it, and the third sends it SIGTERM. `pid` is the daemon's process,
/// if it is running.
fn stop(pid: Option<u32>) -> [Output; 3] {
    let unit = repository::root().join("packaging/cman.service");
    // Join continued lines and unescape `$$`, as systemd does.
    let unit = fs::read_to_string(unit).unwrap().replace("\\\n", " ").replace("$$", "$");
    let lines = unit.lines().filter_map(|line| line.strip_prefix("ExecStop=-/bin/sh -c '"));
    let outputs: Vec<_> = lines
        .map(|line| {
            let mut shell = Command::new("/bin/sh");
            shell.args(["-c", line.strip_suffix('\'').unwrap()]).env_remove("MAINPID");
            // The commands must not reach a real daemon on this machine.
            shell.env("CMAN_RUN_DIR", "/nonexistent");
            if let Some(pid) = pid {
                shell.env("MAINPID", pid.to_string());
            }
            shell.output().unwrap()
        })
        .collect();
    outputs.try_into().unwrap()
}

#[test]
fn a_stop_is_silent_after_the_daemon_has_ended() {
    for output in stop(None) {
        let printed = [output.stdout, output.stderr].concat();
        assert!(output.status.success() && printed.is_empty(), "{printed:?}");
    }
}

#[test]
fn a_stop_terminates_a_daemon_that_does_not_leave() {
    let mut daemon = Command::new("sleep").arg("60").spawn().unwrap();
    let [.., terminated] = stop(Some(daemon.id()));
    let ended = daemon.try_wait().unwrap();
    daemon.kill().unwrap();
    assert!(terminated.status.success() && ended.is_some(), "{terminated:?}");
}
