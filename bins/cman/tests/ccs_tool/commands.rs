//! Tests the commands of `ccs_tool` that change and show a configuration.
//!
//! `ccs_tool` imitates the tool of that name from 2009. Without a daemon, it works on the file
//! `cluster.conf`. With a daemon, it starts from the configuration *in force*, which is the one
//! that the cluster is running with, and asks the daemon to accept the new version. Codes such as
//! CM0205 identify errors in a configuration.

use cman_client::{
    fake_daemon::FakeDaemon,
    ipc::{ClassicRequest, ErrorCode, ErrorReply, Message, Reply, Request, reply::FileChunk},
};
use serde_json::{Value, json};
use std::{
    fs,
    path::Path,
    process::{Command, Output, Stdio},
    sync::Mutex,
};
use tempfile::TempDir;

/// A temporary directory in which the tool runs. It holds `cluster.conf`, and is also the *run
/// directory*, where the tool looks for the sockets of a daemon.
struct Lab(TempDir);

/// The exit status and the output of one run of the tool.
struct Ran {
    status: i32,
    out: String,
    err: String,
}

impl Lab {
    fn empty() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    /// Creates the configuration of a cluster `lab` with the nodes n1, n2 and n3.
    fn new() -> Self {
        let lab = Self::empty();
        lab.done(&["create", "lab", "n1", "n2", "n3"]);
        lab
    }

    fn path(&self) -> &Path {
        self.0.path()
    }

    fn config(&self) -> String {
        fs::read_to_string(self.path().join("cluster.conf")).unwrap()
    }

    /// Counts the files in the directory, so that a test can notice leftovers.
    fn file_count(&self) -> usize {
        let names = fs::read_dir(self.path()).unwrap().map(|entry| entry.unwrap().file_name());
        // The lock file is expected to stay in the run directory.
        names.filter(|name| name != "submit.lock").count()
    }

    fn run_with_editor(&self, args: &[&str], editor: &str) -> Ran {
        let mut command = Command::new(env!("CARGO_BIN_EXE_ccs_tool"));
        command.args(args).current_dir(self.path()).stdin(Stdio::null());
        command.env("CMAN_CONFIG", "cluster.conf").env("CMAN_RUN_DIR", self.path());
        command.env("EDITOR", editor).env_remove("VISUAL").env("TMPDIR", self.path());
        let Output { status, stdout, stderr } = command.output().unwrap();
        let text = |bytes| String::from_utf8(bytes).unwrap();
        Ran { status: status.code().unwrap(), out: text(stdout), err: text(stderr) }
    }

    fn run(&self, args: &[&str]) -> Ran {
        self.run_with_editor(args, "false")
    }

    /// Runs a command that must succeed, and returns its output.
    fn done(&self, args: &[&str]) -> String {
        let Ran { status, out, err } = self.run(args);
        assert_eq!(status, 0, "{args:?}: {err}");
        out
    }

    fn json(&self, args: &[&str]) -> Value {
        serde_json::from_str(&self.run(&[args, &["--json"]].concat()).out).unwrap()
    }
}

#[test]
fn a_cluster_is_built_with_the_commands_of_2009() {
    let lab = Lab::empty();
    let created = lab.run(&["create", "MyCluster"]);
    assert!(created.err.contains("has no nodes yet"), "{}", created.err);

    lab.done(&["addfence", "apc", "fence_apc", "ipaddr=apc.example", "passwd=secret"]);
    lab.done(&["addnode", "node1", "-n", "1", "-f", "apc", "port=1"]);
    lab.done(&["addnode", "-n", "2", "-v", "3", "-f", "apc", "node2", "port=2"]);

    let expected = "
Cluster name: MyCluster, config_version: 4

Nodename                        Votes Nodeid Fencetype
node1                              1    1    apc
  Fence properties:  port=1
node2                              3    2    apc
  Fence properties:  port=2
";
    assert_eq!(lab.done(&["lsnode", "-v"]), expected);

    let expected = "\
Name             Agent
apc              fence_apc
  Properties:  ipaddr=apc.example passwd=***
";
    assert_eq!(lab.done(&["lsfence", "-v"]), expected);

    assert_eq!(lab.run(&["create", "other"]).status, 1, "it exists");
    lab.done(&["check"]);
}

#[test]
fn a_refused_change_leaves_the_file_as_it_was() {
    let lab = Lab::new();
    let before = lab.config();
    for (args, reason) in [
        (&["addnode", "bad name"][..], "CM0205"),
        (&["addnode", "n2"], "already exists"),
        (&["delnode", "n9"], "there are n1, n2, n3"),
        (&["addnode", "n4", "-f", "apc"], "fence device apc does not exist"),
        (&["addnode", "n4", "port=1"], "--fence_type"),
    ] {
        let ran = lab.run(args);
        assert_eq!((ran.status, ran.out.as_str()), (1, ""), "{args:?}");
        assert!(ran.err.contains(reason), "{}", ran.err);
    }

    // All nodes can be deleted except the last one.
    lab.done(&["delnode", "n1"]);
    lab.done(&["delnode", "n2"]);
    assert!(lab.run(&["delnode", "n3"]).err.contains("CM0103"), "the last node");
    assert_ne!(lab.config(), before);
    assert_eq!(lab.file_count(), 1);
}

#[test]
fn options_select_another_input_or_output_file() {
    let lab = Lab::new();
    let before = lab.config();

    let printed = lab.done(&["addnode", "n4", "-o", "-"]);
    assert!(printed.starts_with("<?xml") && printed.contains("name=\"n4\" nodeid=\"4\""));
    lab.done(&["addnode", "n4", "-o", "new.conf"]);
    assert_eq!(fs::read_to_string(lab.path().join("new.conf")).unwrap(), printed);
    assert_eq!(lab.config(), before);

    let report = lab.json(&["delnode", "n4", "-c", "new.conf"]);
    assert_eq!(
        (&report["file"], &report["config_version"], &report["in_force"]),
        (&json!("new.conf"), &json!(3), &Value::Null)
    );

    let report = lab.json(&["addnode", "n4"]);
    assert_eq!(
        (&report["in_force"], &report["nodes"]),
        (&json!(false), &json!([{"id": 4, "name": "n4"}]))
    );
}

#[test]
fn an_editor_changes_the_configuration() {
    let lab = Lab::new();
    let unchanged = lab.run_with_editor(&["edit"], "true");
    assert_eq!((unchanged.status, unchanged.err.trim()), (0, "Nothing was changed."));

    let changed = lab.run_with_editor(&["edit"], "sed -i s/n3/n5/");
    assert_eq!(changed.status, 0, "{}", changed.err);
    assert!(lab.config().contains("config_version=\"2\"") && lab.config().contains("n5"));

    // An editor that fails leaves no draft behind.
    let before = lab.config();
    assert!(lab.run_with_editor(&["edit"], "false").err.contains("editor `false` failed"));
    assert_eq!(lab.file_count(), 1);

    // An invalid result is refused, and kept as a draft.
    let refused = lab.run_with_editor(&["edit"], "sed -i s/nodeid=.2./nodeid=\\\"1\\\"/");
    assert!(refused.err.contains("CM0301") && refused.err.contains("draft"), "{}", refused.err);
    assert_eq!((refused.status, lab.config(), lab.file_count()), (1, before.clone(), 2));

    // Once the draft is corrected, the command in the advice works as it is printed.
    let advice = refused.err.split('`').nth(1).unwrap();
    let (update, draft) = advice.rsplit_once(' ').unwrap();
    assert_eq!(update, "ccs_tool update");
    let text = fs::read_to_string(draft).unwrap();
    fs::write(draft, text.replacen("nodeid=\"1\"", "nodeid=\"7\"", 1)).unwrap();
    lab.done(&["update", draft]);
    assert!(lab.config().contains("config_version=\"3\"") && lab.config().contains("\"7\""));

    // The editor puts an older version in place of the draft, which is refused.
    fs::write(lab.path().join("old.conf"), before).unwrap();
    let old = lab.run_with_editor(&["edit"], "cp old.conf");
    assert!(old.err.contains("has version 2, and the present"), "{}", old.err);
}

#[test]
fn the_id_of_a_node_removed_in_an_editor_is_not_reused() {
    let lab = Lab::new();
    assert_eq!(lab.run_with_editor(&["edit"], "sed -i /n3/d").status, 0);
    lab.done(&["addnode", "n4"]);
    assert!(lab.config().contains("name=\"n4\" nodeid=\"4\""), "{}", lab.config());
    assert!(lab.config().contains("config_version=\"3\""), "{}", lab.config());
}

#[test]
fn a_change_without_effect_raises_no_version() {
    let lab = Lab::new();
    let before = lab.config();
    let nothing = lab.run(&["addnodeids"]);
    assert_eq!((nothing.status, nothing.err.trim()), (0, "Nothing was changed."));
    assert_eq!(lab.json(&["addnodeids"])["changed"], json!(false));
    assert_eq!(lab.config(), before);

    lab.done(&["addnodeids", "-m", "239.192.7.7"]);
    assert!(lab.config().contains("config_version=\"2\""));
    assert_eq!(lab.run(&["addnodeids", "-m", "239.192.7.7"]).err.trim(), "Nothing was changed.");
}

#[test]
fn a_name_that_is_too_long_is_reported_at_once() {
    let lab = Lab::empty();
    let created = lab.run(&["create", "a-name-with-31-characters-in-it", "n1"]);
    assert_eq!(created.status, 0);
    assert!(created.err.contains("warning[") && created.err.contains("16"), "{}", created.err);
}

/// How the fake daemon answers a request to switch to a new version.
#[derive(Clone, Copy, PartialEq, Eq)]
enum NewVersions {
    Accept,
    Refuse,
}

/// Starts a fake daemon. At first, the configuration in force is what `cluster.conf` has now.
fn daemon(lab: &Lab, new_versions: NewVersions) -> FakeDaemon {
    let accepts = new_versions == NewVersions::Accept;
    let in_force = Mutex::new(lab.config());
    let file = lab.path().join("cluster.conf");
    let answer = move |request| {
        vec![Message::Reply(match request {
            Request::Configuration => {
                let bytes = in_force.lock().unwrap().clone().into_bytes();
                Reply::Configuration(FileChunk { bytes, last: true })
            }
            Request::Classic(ClassicRequest::ProposeConfig { content, .. }) if accepts => {
                let mut in_force = in_force.lock().unwrap();
                if fs::read_to_string(&file).unwrap() != *in_force {
                    fs::rename(&file, file.with_extension("conf.old")).unwrap();
                }
                *in_force = String::from_utf8(content.to_vec()).unwrap();
                fs::write(&file, &*in_force).unwrap();
                Reply::Done
            }
            Request::Classic(ClassicRequest::ProposeConfig { .. }) => {
                let text = "node n2 has no space left".to_owned();
                let advice = String::new();
                Reply::Error(ErrorReply { code: ErrorCode::Invalid, text, advice })
            }
            _ => Reply::Done,
        })]
    };
    FakeDaemon::start(lab.path(), answer).unwrap()
}

/// The local file may have been edited by hand, or restored from an old backup. Commands must
/// neither show nor spread its content.
#[test]
fn commands_begin_with_the_configuration_in_force() {
    let lab = Lab::new();
    let old = lab.config();
    let refusing = daemon(&lab, NewVersions::Refuse);
    let local = old.replace("config_version=\"1\"", "config_version=\"9\"").replace("n3", "n7");
    fs::write(lab.path().join("cluster.conf"), &local).unwrap();

    // The daemon refuses a change, so the local file stays as it was.
    let refused = lab.run(&["addnode", "n4"]);
    assert!(refused.err.contains("no space left"), "{}", refused.err);
    assert_eq!((lab.config(), lab.file_count()), (local.clone(), 3), "with two sockets");

    // Start again in the same situation, with a daemon that accepts changes.
    drop(refusing);
    fs::write(lab.path().join("cluster.conf"), &old).unwrap();
    let _accepting = daemon(&lab, NewVersions::Accept);
    fs::write(lab.path().join("cluster.conf"), &local).unwrap();

    // Commands show the configuration in force, and warn that the file differs.
    for args in [&["lsnode"][..], &["query", "//clusternode/@name"], &["explain"]] {
        let shown = lab.run(args);
        let ignores_file = !shown.out.contains("n7") && !shown.out.contains("version 9");
        assert!(
            ignores_file && shown.err.contains("not the configuration in force"),
            "{}",
            shown.out
        );
    }
    let differ = lab.run(&["diff", "cluster.conf"]).out;
    assert!(differ.contains("config_version \"1\" -> \"9\""), "{differ}");

    // A change starts from the configuration in force, and sets the local file aside.
    let added = lab.run(&["addnode", "n4"]);
    assert!(added.err.contains("is kept as cluster.conf.old"), "{}", added.err);
    assert_eq!(lab.done(&["query", "//@config_version", "//@name"]), "2\nlab\nn1\nn2\nn3\nn4\n");
    assert_eq!(fs::read_to_string(lab.path().join("cluster.conf.old")).unwrap(), local);
    assert_eq!(lab.run(&["lsnode"]).err, "");
    assert_eq!(lab.run(&["delnode", "n4"]).err, "Configuration version 3 is in force.\n");
}

#[test]
fn an_update_does_not_remove_what_classic_files_cannot_have() {
    let lab = Lab::new();
    let classic = lab.config();
    let update = |text: &str, version: u32| {
        let text = text.replace("config_version=\"1\"", &format!("config_version=\"{version}\""));
        fs::write(lab.path().join("new.conf"), text).unwrap();
        lab.run(&["update", "new.conf"])
    };
    let web = "<service name='web' unit='web' fencing='off'/>";
    let db = "<service name='db' unit='db' fencing='off'/>";
    let further = format!("<alert command='true'/><services>{web}{db}</services></cluster>");
    let complete = classic.replace("</cluster>", &further);
    assert_eq!(update(&complete, 2).status, 0);

    let before = lab.config();
    let refused = update(&classic, 3);
    assert_eq!((refused.status, lab.config()), (1, before));
    assert!(refused.err.contains("remove the services, the alert command."), "{}", refused.err);

    // A file that knows of services may remove one.
    assert_eq!(update(&complete.replace(db, ""), 3).status, 0);
}

#[test]
fn the_cluster_accepts_or_refuses_a_new_version() {
    let lab = Lab::new();

    // A file with the present version is accepted only if its content is the same too.
    fs::write(lab.path().join("new.conf"), lab.config()).unwrap();
    lab.done(&["update", "new.conf"]);
    fs::write(lab.path().join("new.conf"), lab.config().replace("n3", "n7")).unwrap();
    let changed = lab.run(&["update", "new.conf"]);
    assert_eq!(changed.status, 1);
    assert!(changed.err.contains("write config_version=\"2\""), "{}", changed.err);

    // If the daemon refuses a new version, the file stays as it was.
    let newer = lab.config().replace("config_version=\"1\"", "config_version=\"7\"");
    fs::write(lab.path().join("new.conf"), &newer).unwrap();
    let refusing = daemon(&lab, NewVersions::Refuse);
    let before = lab.config();
    for args in [&["update", "new.conf"][..], &["addnode", "n4"]] {
        let refused = lab.run(args);
        assert_eq!((refused.status, lab.config()), (1, before.clone()), "{args:?}");
        assert!(refused.err.contains("no space left"));
    }

    // If it accepts, the file is replaced.
    drop(refusing);
    let _accepting = daemon(&lab, NewVersions::Accept);
    assert_eq!(lab.json(&["update", "new.conf"])["in_force"], json!(true));
    assert_eq!(lab.config(), newer);

    // A file with a lower version is refused, and the error names the next version.
    let older = lab.config().replace("config_version=\"7\"", "config_version=\"6\"");
    fs::write(lab.path().join("new.conf"), older).unwrap();
    assert!(lab.run(&["update", "new.conf"]).err.contains("write config_version=\"8\""));
}

/// The attribute has no effect, so a file may lower it or leave it out.
#[test]
fn an_update_may_have_any_feature_level() {
    let lab = Lab::new();
    let _accepting = daemon(&lab, NewVersions::Accept);
    let original = lab.config();
    for (version, level) in [(2, " feature_level=\"3\""), (3, ""), (4, " feature_level=\"2\"")] {
        let version = format!("config_version=\"{version}\"");
        let text = original.replace("config_version=\"1\"", &format!("{version}{level}"));
        fs::write(lab.path().join("new.conf"), &text).unwrap();
        // Repeating an update is not an error.
        for _ in 0..2 {
            lab.done(&["update", "new.conf"]);
            assert_eq!(lab.config(), text);
        }
    }
}

#[test]
fn diff_prints_the_changed_attributes() {
    let lab = Lab::new();
    fs::write(lab.path().join("old.conf"), lab.config()).unwrap();
    assert_eq!(lab.done(&["diff", "old.conf", "cluster.conf"]), "");

    lab.done(&["delnode", "n3"]);
    let differ = lab.run(&["diff", "old.conf", "cluster.conf"]);
    let node = "/cluster/clusternodes/clusternode[@name=\"n3\"]";
    let expected = format!(
        "~ /cluster/@config_version \"1\" -> \"2\"\n\
         - {node}/@name \"n3\"\n- {node}/@nodeid \"3\"\n\
         + /cluster/clusternodes/@highest_nodeid \"3\"\n"
    );
    assert_eq!((differ.status, differ.out), (1, expected));
    assert_eq!(lab.json(&["diff", "old.conf"])["same"], json!(false));
}

#[test]
fn query_prints_what_an_xpath_expression_selects() {
    let lab = Lab::new();
    lab.done(&["delnode", "n3"]);

    for (expression, value) in [
        ("/cluster/@config_version", "2\n"),
        ("//clusternode/@name", "n1\nn2\n"),
        ("//clusternode[@nodeid=1]/@*", "name=n1\nnodeid=1\n"),
        ("//clusternode[2]", "<clusternode name=\"n2\" nodeid=\"2\"/>\n"),
        ("count(//clusternode)", "2\n"),
    ] {
        assert_eq!(lab.done(&["query", expression]), value, "{expression}");
    }

    // Deep nesting works, and a wrong expression is reported.
    let nested = format!("{}1{}", "(".repeat(490), ")".repeat(490));
    assert_eq!(lab.done(&["query", &nested]), "1\n");
    for wrong in ["//nothing", "//[", "", &"(".repeat(999)] {
        let ran = lab.run(&["query", wrong]);
        assert!(ran.status == 1 && ran.err.contains("XPath expression"), "{wrong}: {}", ran.err);
    }
}

#[test]
fn losses_and_partitions_are_explained() {
    let lab = Lab::new();
    let text = lab.done(&["explain"]);
    assert!(text.contains("any 1 node may fail") && text.contains("removed after 1.8 s"), "{text}");

    let answer = |args: &[&str]| {
        let ran = lab.run(&[&["explain"], args].concat());
        (ran.status, ran.out.lines().next().unwrap_or_default().to_owned())
    };
    assert_eq!(answer(&["--without", "n2"]), (0, "lab survives the loss of n2.".into()));
    assert_eq!(
        answer(&["--without", "n2,3"]),
        (1, "lab does not survive the loss of n2, n3.".into())
    );
    assert_eq!(answer(&["--split", "n1,n2/n3"]).0, 0);
    assert_eq!(answer(&["--split", "n1/n2"]).0, 1);
    assert!(lab.run(&["explain", "--without", "n7"]).err.contains("nodes are n1, n2, n3"));

    let report = lab.json(&["explain", "--split", "n3"]);
    assert_eq!((&report["losses_survived"], &report["survives"]), (&json!(1), &json!(true)));
    assert_eq!(report["parts"][1]["members"], json!([1, 2]));
}

#[test]
fn explain_says_that_one_of_two_nodes_continues_alone() {
    let pair = Lab::empty();
    pair.done(&["create", "-2", "pair", "n1", "n2"]);
    let text = pair.done(&["explain"]);
    assert!(text.contains("continues alone") && !text.contains("cut off stops"), "{text}");
}

#[test]
fn corosync_conf_is_converted_in_both_directions() {
    let lab = Lab::new();
    let there = lab.run(&["convert", "-o", "corosync.conf"]);
    assert_eq!((there.status, there.out.as_str()), (0, ""));
    assert!(there.err.contains("transport=\"udp\" is replaced by knet"), "{}", there.err);

    let back = lab.done(&["convert", "corosync.conf"]);
    assert!(back.contains("<clusternode name=\"n3\" nodeid=\"3\"/>"), "{back}");

    fs::write(lab.path().join("half.conf"), "totem {\n  cluster_name: x\n}\n").unwrap();
    let half = lab.run(&["convert", "half.conf"]);
    assert!(half.status == 0 && half.err.contains("cannot be used yet"), "{}", half.err);
}

#[test]
fn a_file_that_receives_a_password_is_hidden_from_other_users() {
    use std::os::unix::fs::{MetadataExt, PermissionsExt};
    let lab = Lab::new();
    let file = lab.path().join("cluster.conf");
    fs::set_permissions(&file, fs::Permissions::from_mode(0o644)).unwrap();
    lab.done(&["addfence", "-c", "cluster.conf", "pdu", "fence_apc", "passwd=secret"]);

    let metadata = file.metadata().unwrap();
    let has_group_root = metadata.gid() == 0;
    assert_eq!(metadata.mode() & 0o777, if has_group_root { 0o600 } else { 0o640 });
}
