//! Runs the scripts of the package and the commands of its unit with a root directory of their own
//! (`DPKG_ROOT`), and with programs that only record their arguments.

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
    system.script("preinst", &["install"]);
    assert!(system.script("postinst", &["configure"]).contains(START), "installed");
    system.script("prerm", &["upgrade", "2"]);
    system.script("preinst", &["upgrade", "1", "2"]);
    system.script("postrm", &["upgrade", "2"]);
    assert!(!system.script("postinst", &["configure", "1"]).contains(START), "upgraded");
    system.script("prerm", &["remove"]);
    system.script("postrm", &["remove"]);
    // The package manager remembers the version that was configured last.
    system.script("preinst", &["install", "2", "2"]);
    assert!(system.script("postinst", &["configure", "2"]).contains(START), "installed again");
    system.script("prerm", &["remove"]);
    system.script("postrm", &["remove"]);
    system.script("postrm", &["purge"]);
    assert!(!system.root.join("var/lib/cman").exists());
    assert_eq!(fs::read_dir(system.root.join("run")).unwrap().count(), 1, "only systemd's");
}

#[test]
fn a_release_without_blocks_starts_no_unit_of_a_service_at_boot() {
    let system = System::new("downgrade");
    let file = |name: &str| system.root.join("etc").join(name);
    let (list, boot) =
        (file("cluster/blocked-units"), file("systemd/system/multi-user.target.wants"));
    let links = [
        boot.join("app.service"),
        boot.join("other.service"),
        file("systemd/system/app.target.wants/app.service"),
    ];
    for link in &links {
        fs::create_dir_all(link.parent().unwrap()).unwrap();
        symlink("/unit", link).unwrap();
    }
    fs::create_dir(file("cluster")).unwrap();
    fs::write(&list, "# units\napp.service web\n").unwrap();
    let remain = || (links.each_ref().map(|link| link.is_symlink()), list.exists());
    system.script("prerm", &["upgrade", "0.4.0+1"]);
    assert_eq!(remain(), ([true; 3], true));
    system.script("prerm", &["upgrade", "0.3.0+1"]);
    assert_eq!(remain(), ([false, true, true], false));
}

/// The library that a program of this system gets under this name.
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
    let (file, soname) = (directory.join(name), format!("-Wl,-soname,{name}"));
    let arguments = ["-shared", "-nostdlib", &soname, "-x", "c", "/dev/null"];
    run_command("cc", &[&arguments[..], &["-o", file.to_str().unwrap()]].concat()).unwrap();
}

#[test]
#[ignore = "needs root"]
fn one_file_decides_whose_libraries_programs_get() {
    // The loader's configuration is read in another root directory.
    let system = System::new("libraries");
    let (ours, others) = ("/usr/lib/cman/lib/libcpg.so.4", "/usr/lib/libcpg.so.4");
    for library in [ours, others] {
        let (directory, name) = library.trim_start_matches('/').rsplit_once('/').unwrap();
        placeholder(&system, directory, name);
    }
    fs::create_dir_all(system.root.join("etc/ld.so.conf.d")).unwrap();
    fs::write(system.root.join("etc/ld.so.conf"), "include /etc/ld.so.conf.d/*.conf\n").unwrap();
    let switch = system.root.join("etc/ld.so.conf.d/00-cman.conf");
    let script = |arguments: &[&str]| system.run("packaging/cman-libraries", arguments);
    let library = || first_library(&system, "libcpg.so.4");

    let policy = system.root.join("usr/sbin/policy-rc.d");
    for _again in 0..2 {
        assert!(script(&["enable"]).status.success());
        assert_eq!(fs::read_link(&policy).unwrap(), PathBuf::from("/usr/lib/cman/policy-rc.d"));
        assert_eq!(library().as_deref(), Some(ours));
    }
    // What `systemctl enable corosync` does.
    let units = system.root.join("etc/systemd/system");
    let links = ["corosync.service", "multi-user.target.wants/corosync.service"];
    let links = links.map(|link| units.join(link));
    fs::create_dir_all(links[1].parent().unwrap()).unwrap();
    links.iter().for_each(|link| symlink("/usr/lib/cman/corosync.service", link).unwrap());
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
    fs::write(&policy, "of the administrator").unwrap();
    // Interrupted before the loader's list was recreated.
    fs::write(&switch, "/usr/lib/cman/lib\n").unwrap();
    let status = script(&["status"]);
    assert!(!status.status.success(), "{status:?}");
    assert!(script(&["enable"]).status.success());
    assert_eq!(script(&["status"]).stdout, b"enabled\n");
    // Without corosync's own libraries.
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
fn one_file_decides_whose_libraries_are_used_only_beside_corosync_3() {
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
        ("corosync.service restart", 101),
        ("--quiet corosync stop 5", 101),
        ("ssh (start) 5", 101),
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
    fs::create_dir_all(system.root.join("etc/ld.so.conf.d")).unwrap();
    fs::write(system.root.join("etc/ld.so.conf.d/00-cman.conf"), "").unwrap();
    assert_eq!(generate(), [None, cman, None], "before that of corosync");
}

#[test]
fn a_program_runs_with_the_private_libraries() {
    assert_runs("packaging/cman-libraries", &["run"]);
    assert_runs("packaging/cman-run", &[]);
}

fn assert_runs(script: &str, words: &[&str]) {
    let run = |arguments: &[&str], path: Option<&str>| {
        let mut command = Command::new(repository::root().join(script));
        command.args(words).args(arguments).env_remove("LD_LIBRARY_PATH");
        command.envs(path.map(|path| ("LD_LIBRARY_PATH", path)));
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

/// Runs the commands of the unit that stop the daemon: the one that asks, and the one that insists.
/// `MAINPID` is the process of the daemon, if it runs.
fn stop(pid: Option<u32>) -> [Output; 3] {
    let unit = repository::root().join("packaging/cman.service");
    // As systemd reads it.
    let unit = fs::read_to_string(unit).unwrap().replace("\\\n", " ").replace("$$", "$");
    let lines = unit.lines().filter_map(|line| line.strip_prefix("ExecStop=-/bin/sh -c '"));
    let outputs: Vec<_> = lines
        .map(|line| {
            let mut shell = Command::new("/bin/sh");
            shell.args(["-c", line.strip_suffix('\'').unwrap()]).env_remove("MAINPID");
            // Without a cluster, even if this machine has one.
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
fn a_stop_insists_while_there_is_a_daemon() {
    let mut daemon = Command::new("sleep").arg("60").spawn().unwrap();
    let [.., insisted] = stop(Some(daemon.id()));
    let ended = daemon.try_wait().unwrap();
    daemon.kill().unwrap();
    assert!(insisted.status.success() && ended.is_some(), "{insisted:?}");
}
