//! Tests the output and the exit status of `ccs_tool check`, which validates a configuration file.
//! The same program imitates `ccs_config_validate` of the Red Hat Cluster Suite if it is started
//! under that name.

use std::{
    fs,
    io::Write,
    os::unix::{fs::symlink, process::CommandExt},
    path::{Path, PathBuf},
    process::{Command, Output, Stdio},
};
use tempfile::TempDir;

const GOOD: &str = "<cluster name=\"lab\" config_version=\"4\"><clusternodes>\
                    <clusternode name=\"n1\" nodeid=\"1\"/><clusternode name=\"n2\" nodeid=\"2\"/>\
                    <clusternode name=\"n3\" nodeid=\"3\"/></clusternodes></cluster>";

/// A directory with files: one that can be used, one with a warning, and one that cannot be used.
fn files() -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("good.conf"), GOOD).unwrap();
    let warned = GOOD.replace("<clusternodes>", "<cman expected_votes=\"1\"/><clusternodes>");
    fs::write(dir.path().join("warned.conf"), warned).unwrap();
    let bad = GOOD.replace("nodeid=\"2\"", "nodeid=\"1\"").replace("name=\"n3\"", "");
    fs::write(dir.path().join("bad.conf"), bad).unwrap();
    dir
}

fn tool(dir: &Path, args: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_ccs_tool"));
    command.args(args).current_dir(dir).env_remove("CMAN_CONFIG");
    command
}

/// Like [`tool`], but starts the program under the name `ccs_config_validate`.
fn validate(dir: &Path, args: &[&str]) -> Command {
    let mut command = tool(dir, args);
    command.arg0("/usr/sbin/ccs_config_validate");
    command
}

/// Runs a command, and returns its exit status, standard output and standard error.
fn run(mut command: Command) -> (i32, String, String) {
    let Output { status, stdout, stderr } = command.output().unwrap();
    (status.code().unwrap(), String::from_utf8(stdout).unwrap(), String::from_utf8(stderr).unwrap())
}

#[test]
fn a_valid_file_is_summarized() {
    let dir = files();
    let (status, out, err) = run(tool(dir.path(), &["check", "good.conf"]));
    let expected = "good.conf: can be used: cluster lab, version 4, 3 nodes, 3 votes expected\n";
    assert_eq!((status, out.as_str(), err.as_str()), (0, expected, ""));

    let (status, out, _) = run(tool(dir.path(), &["check", "warned.conf"]));
    assert_eq!(status, 0);
    assert!(out.contains("warning[CM0307]") && out.ends_with("(1 warning)\n"), "{out}");
}

#[test]
fn all_problems_of_a_file_are_printed() {
    let dir = files();
    let (status, out, err) = run(tool(dir.path(), &["check", "bad.conf"]));
    assert_eq!((status, err.as_str()), (1, ""));
    assert!(out.contains("error[CM0301]") && out.contains("error[CM0104]"), "{out}");
    assert!(out.ends_with("bad.conf: cannot be used (2 errors)\n"), "{out}");
}

#[test]
fn json_has_the_summary_and_the_position_of_each_problem() {
    let dir = files();
    let json = |file| {
        let (status, out, _) = run(tool(dir.path(), &["check", "--json", file]));
        (status, serde_json::from_str::<serde_json::Value>(&out).unwrap())
    };

    let (status, good) = json("good.conf");
    let expected = serde_json::json!({
        "schema": 1, "file": "good.conf", "valid": true, "cluster": "lab", "config_version": 4,
        "nodes": 3, "expected_votes": 3, "diagnostics": [], "omitted": 0
    });
    assert_eq!((status, good), (0, expected));

    let (status, bad) = json("bad.conf");
    assert_eq!(
        (status, &bad["valid"], &bad["cluster"]),
        (1, &false.into(), &serde_json::Value::Null)
    );
    let problem = &bad["diagnostics"][0];
    assert_eq!((&problem["code"], &problem["line"]), (&"CM0301".into(), &1.into()));
    assert_eq!((&problem["severity"], &problem["text"]), (&"error".into(), &"1".into()));

    let (status, missing) = json("missing.conf");
    assert_eq!(status, 1);
    assert!(missing["error"].as_str().unwrap().contains("missing.conf"), "{missing}");
}

#[test]
fn the_file_comes_from_the_command_line_the_environment_or_standard_input() {
    let dir = files();
    let mut command = tool(dir.path(), &["check"]);
    command.env("CMAN_CONFIG", "good.conf");
    assert_eq!(run(command).0, 0);

    let mut command = tool(dir.path(), &["check", "-"]);
    command.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = command.spawn().unwrap();
    child.stdin.take().unwrap().write_all(GOOD.as_bytes()).unwrap();
    let out = String::from_utf8(child.wait_with_output().unwrap().stdout).unwrap();
    assert!(out.starts_with("standard input: can be used"), "{out}");
}

#[test]
fn unreadable_files_and_wrong_usage_are_explained() {
    let dir = files();
    for (args, reason) in [
        (&["check", "."][..], "it is a directory, not a file"),
        (&["check", "missing.conf"], "cannot read missing.conf"),
        (&["chekc"], "unrecognized subcommand"),
        (&["check", "a", "b"], "unexpected argument"),
        (&[], "Usage: ccs_tool"),
    ] {
        let (status, out, err) = run(tool(dir.path(), args));
        assert_eq!((status, out.as_str()), (1, ""), "{args:?}");
        assert!(err.starts_with("ccs_tool: ") && err.contains(reason), "{err}");
    }
}

#[test]
fn it_is_ccs_config_validate_under_that_name() {
    let dir = files();
    let link: PathBuf = dir.path().join("ccs_config_validate");
    symlink(env!("CARGO_BIN_EXE_ccs_tool"), &link).unwrap();
    let mut command = Command::new(&link);
    command.arg("good.conf").current_dir(dir.path());
    assert_eq!(run(command), (0, "Configuration validates\n".into(), String::new()));

    for args in [&["-f", "bad.conf"][..], &["-l", "bad.conf"], &["-q", "-f", "bad.conf"]] {
        let (status, out, _) = run(validate(dir.path(), args));
        assert_eq!(status, 1);
        assert!(out.contains("CM0301") && out.ends_with("Configuration fails to validate\n"));
    }
}

#[test]
fn the_options_of_the_original_ccs_config_validate_are_accepted() {
    let dir = files();
    let run = |args: &[&str]| {
        let mut command = validate(dir.path(), args);
        command.env("CMAN_CONFIG", "good.conf");
        run(command)
    };

    assert_eq!(run(&["-q"]), (0, String::new(), String::new()));

    // `-R` names the running version. The file, which has version 4, must be newer. 0 turns that
    // check off.
    assert_eq!(run(&["-q", "-R", "3"]).0, 0);
    assert_eq!(run(&["-R", "4"]).0, 254);
    assert_eq!(run(&["-R", "0"]).0, 0);

    assert_eq!(run(&["-v", "-u", "-r", "-n", "-o", "-t", "x", "-C", "xmlconfig"]).0, 0);
    assert!(run(&["-V"]).1.starts_with("ccs_config_validate version "));
    assert!(run(&["-h"]).1.contains("Usage"));
    assert_eq!(run(&["-x"]).0, 255);
}

#[test]
fn the_example_in_the_manual_matches_the_output() {
    let dir = tempfile::tempdir().unwrap();
    let text = GOOD.replace("<clusternodes>", "\n  <cman expected_votes=\"1\"/>\n<clusternodes>");
    fs::write(dir.path().join("cluster.conf"), text).unwrap();
    let (_, out, _) = run(tool(dir.path(), &["check", "cluster.conf"]));

    let manual = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/manual/cman.8.md");
    assert!(fs::read_to_string(manual).unwrap().contains(&out), "{out}");
}
