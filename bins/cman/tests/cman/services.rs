//! Tests how `cman service` and related commands change the services in the configuration.
//!
//! A `Machine` is a temporary directory in which `cman` runs. Without a daemon, the commands work
//! on its file `cluster.conf`. The word `hush` stands for a secret.

use crate::support::Machine;

/// Returns a machine whose configuration has three nodes and the service `web`.
fn machine() -> Machine {
    let machine = Machine::new().configured();
    let added = machine.cman("service add web --address 10.0.0.9");
    assert_eq!(added.code, Some(0), "{}", added.err);
    machine
}

#[test]
fn an_error_names_the_wrong_option_and_shows_no_xml() {
    let machine = machine();
    assert_eq!(machine.cman("service add ip --address 10.0.0.7").code, Some(0));
    let before = machine.config();

    for (line, words) in [
        ("service set web", "No setting was given"),
        ("service set web --address 10.0.0.7", "belongs to the service ip"),
        ("service set web --check=", "`--unset check`"),
        ("service set web --nodes=", "`--unset nodes`"),
        ("service set wbe --failback", "There is no service wbe"),
        ("service set web --failback", "without `--nodes`"),
        ("service set web --check a --unset check", "both given and unset"),
        ("service set web --unset address", "neither"),
        ("service set web --check a --check-interval 2h", "--check-interval: error"),
        ("service set web --unit cman-test --stop-time 9", "--fencing off"),
        ("service add b --address 10.0.0.8 --check-grace 9", "without `--check`"),
        ("service add b --address 10.0.0.8/33", "--address: error"),
        ("service add b --address 10.0.0.8 --address 10.0.0.8/24", "given twice"),
        ("service add b --address 10.0.0.8 --if-none-ready stop", "without `--ready`"),
        ("service add b --mount /dev/sdb", "expected DEVICE:DIRECTORY"),
        ("service add b --mount /dev/sdb:/var", "--mount: error"),
        ("service add b --mount /dev/sdb:/srv --fencing off", "only fencing ends"),
        ("node add n4 --votes 70000", "--votes"),
    ] {
        let printed = machine.cman(line).failed(1);
        assert!(printed.contains(words) && !printed.contains("/>"), "{line}: {printed}");
        assert_eq!(machine.config(), before, "{line}");
    }
}

/// A node is drained and a service is stopped. A file that does not mention these states must not
/// undo them.
#[test]
fn a_file_ends_a_maintenance_only_if_it_says_so() {
    let machine = machine();
    let plain = machine.config();
    let with_attributes = |node: &str, service: &str| {
        plain
            .replace("\"n2\"", &format!("\"n2\" {node}"))
            .replace("address=", &format!("{service} address="))
    };
    machine.write("cluster.conf", &with_attributes("drained='1'", "enabled='0'"));
    let apply = |text: &str| {
        machine.write("wanted", text);
        machine.cman("config apply wanted")
    };

    let same = apply(&plain).err;
    assert!(same.contains("Nothing was changed") && same.contains("n2 stays drained"), "{same}");

    let other = apply(&with_attributes("", "check='mysql -phush'")).out;
    assert_eq!(other, "+ /cluster/services/service[@name=\"web\"]/@check \"***\"\n");
    assert!(machine.config().contains("enabled=\"0\""));

    // A file that sets the attributes explicitly does undo them.
    assert!(apply(&with_attributes("drained='0'", "")).out.contains("@drained \"1\" -> \"0\""));
    assert!(apply(&with_attributes("", "enabled='1'")).out.contains("@enabled \"0\" -> \"1\""));
}

#[test]
fn a_script_removes_a_service_with_an_edit_and_needs_no_yes() {
    let machine = machine();
    let mut command = machine.cman_command("config edit");
    command.env("VISUAL", "sed -i 's|<service [^>]*>||'").env("TMPDIR", machine.dir.path());
    let output = command.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    assert!(!machine.config().contains("10.0.0.9"));
}

/// The edit inserts an empty `<services/>` before the real one, which is then ignored.
#[test]
fn an_edit_that_hides_a_service_needs_a_yes() {
    let machine = machine();
    let before = machine.config();
    let edit = |line| {
        let mut command = machine.cman_command(line);
        command.env("VISUAL", "sed -i 's|<services>|<services/>&|'");
        command.env("TMPDIR", machine.dir.path()).output().unwrap()
    };

    let refused = String::from_utf8(edit("config edit").stderr).unwrap();
    assert!(refused.contains("stops these services: web") && refused.contains("Your text is in"));
    assert_eq!(machine.config(), before);

    assert!(edit("config edit --yes").status.success());
}

#[test]
fn the_values_of_options_ignore_case() {
    let machine = machine();
    let ran = machine.cman("service set web --unit cman-test --fencing OFF --unset ADDRESS");
    assert!(ran.code == Some(0) && !machine.config().contains("address"), "{}", ran.err);
}

#[test]
fn the_names_of_nodes_ignore_case() {
    let mut machine = Machine::new();
    machine.start_daemon(crate::replies::daemon(crate::replies::healthy()));
    assert_eq!(machine.cman("why N2").done(), machine.cman("why n2").done());
}

/// Output shows a secret as `***`. Someone who applies a copy of that output must not overwrite the
/// secret with the mask.
#[test]
fn the_mask_of_a_secret_is_refused_as_a_new_value() {
    let machine = machine();
    assert_eq!(machine.cman("service set web --check hush").code, Some(0));
    let before = machine.config();
    let masked = before.replace("hush", "***");
    machine.write("copy", &masked);

    for line in
        ["config apply copy --yes", "config apply copy --dry-run", "service set web --check ***"]
    {
        assert!(machine.cman(line).failed(1).contains("`check` of `<service>`"), "{line}");
        assert_eq!(machine.config(), before);
    }

    // A mask that the configuration already has does not block another change.
    machine.write("cluster.conf", &masked);
    assert_eq!(machine.cman("service set web --nodes n1").code, Some(0));
}

#[test]
fn an_edit_loses_no_setting_by_a_typo_or_by_another_change() {
    let machine = machine();
    assert_eq!(machine.cman("service set web --check true").code, Some(0));
    let before = machine.config();
    let edit = |editor| {
        let mut command = machine.cman_command("config edit");
        let ran = command.env("VISUAL", editor).env("TMPDIR", machine.dir.path()).output().unwrap();
        String::from_utf8(ran.stderr).unwrap()
    };

    assert!(edit("sed -i s/check=/chek=/").contains("chek"));
    assert_eq!(machine.config(), before);

    // The editor replaces `cluster.conf`, as if someone else had changed it during the edit.
    let late = edit("cp \"$1\" cluster.conf; sed -i s/true/false/");
    assert!(late.contains("It lacks a change") && !late.contains("config apply"), "{late}");
}

#[test]
fn adding_the_same_thing_again_changes_nothing() {
    let machine = machine();
    let script = [
        "node add n4 --votes 2 --altname n4-b",
        "service add app --unit cman-test --fencing off --check true",
        "service add ip --address 10.0.0.7/24 --address fd77::7 --nodes 2,n1",
    ];
    for line in script {
        let ran = machine.cman(line);
        assert_eq!(ran.code, Some(0), "{line}: {}", ran.err);
    }

    let stopped = machine.config().replace("name=\"app\"", "name=\"app\" enabled=\"0\"");
    machine.write("cluster.conf", &stopped);

    // Neither a stopped service, nor another spelling or an explicit default, is a difference.
    let respelled = "service add app --unit cman-test.service --fencing off --check true \
                     --check-interval 2s";
    for line in script.into_iter().chain([respelled]) {
        assert_eq!(machine.cman(&format!("{line} --json")).json()["changed"], false, "{line}");
    }

    // With other settings, the same name is refused.
    for line in ["node add n4", "service add app --unit cman-test --fencing off"] {
        assert!(machine.cman(line).failed(1).contains("already exists"), "{line}");
    }
    assert_eq!(machine.config(), stopped);
}

/// With `two_node`, both nodes keep quorum in a split. Fencing through the disk leaves the loser
/// running, so it would keep the address.
#[test]
fn two_node_with_only_storage_fencing_is_refused() {
    for (agent, is_refused) in [("fence_scsi", true), ("fence_ipmilan", false)] {
        let fence = "<fence><method name='m'><device name='d'/></method></fence>";
        let wanted = format!(
            "<cluster name='a'><cman two_node='1' expected_votes='1'/><fence_daemon automatic='1'/>\
             <clusternodes><clusternode name='n1'>{fence}</clusternode>\
             <clusternode name='n2'>{fence}</clusternode></clusternodes>\
             <fencedevices><fencedevice name='d' agent='{agent}'/></fencedevices></cluster>"
        );
        let machine = Machine::new();
        machine.write("wanted", &wanted);
        let applied = machine.cman("config apply wanted");
        assert_eq!(applied.code, Some(i32::from(is_refused)), "{}", applied.err);
        assert_eq!(applied.err.contains("both keep running after a split"), is_refused);
    }
}

#[test]
fn the_question_before_removing_the_witness_fits_the_number_of_nodes() {
    let witness = "><witness url='file:///mnt/a' id='a1'/>";
    let three = crate::three_nodes().replacen('>', &format!(" {witness}"), 1);
    let two = three.replace("<clusternode name=\"n3\" nodeid=\"3\"/>", "");
    for (text, words) in [(three, "odd number of votes"), (two, "one of the two nodes")] {
        let machine = Machine::new();
        machine.write("cluster.conf", &text);
        assert!(machine.cman("witness remove").failed(1).contains(words), "{text}");
    }
}

#[test]
fn a_script_from_standard_input_is_stored_whole_or_refused() {
    let machine = machine();
    let set = |options: &str, input: &str| {
        machine.write("input", input);
        let input = std::fs::File::open(crate::support::file(&machine, "input")).unwrap();
        let mut command = machine.cman_command(&format!("service set web {options}"));
        command.stdin(input).output().unwrap().status.success()
    };

    let script = "#!/bin/sh\n# a comment\nif true; then\n\tfalse\nfi";
    assert!(set("--check -", script));
    let stored = machine.config();
    let service = cman_config::parse("", stored.as_bytes()).unwrap().config.services.remove(0);
    assert_eq!(service.check.unwrap().command.unwrap(), script);

    assert!(!set("--check - --ready -", script) && !set("--check -", "#!/bin/sh\n"));
    assert_eq!(machine.config(), stored);
}
