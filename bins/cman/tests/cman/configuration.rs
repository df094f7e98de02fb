//! Tests `cman config`, and the commands of `cman node` that change the configuration.
//!
//! A `Machine` is a temporary directory in which `cman` runs. No daemon runs here, so the commands
//! work on its file `cluster.conf`. The file `wanted` is what the operator wants to apply.

use crate::{
    support::{Machine, file},
    three_nodes,
};

#[test]
fn a_mistyped_name_in_a_service_is_refused_unless_it_is_in_force_already() {
    let machine = Machine::new();
    let with = |further: &str| three_nodes().replace("</cluster>", &format!("{further}</cluster>"));
    let service = |inside: &str| {
        format!(
            "<services><service name='db' fencing='off'><unit name='db'/>{inside}</service>\
             </services>"
        )
    };
    let mistyped = service("<mout device='/dev/sdb' directory='/srv/db'/>");
    let apply = |text: &str| {
        machine.write("wanted", &with(text));
        machine.cman("config apply wanted --yes")
    };

    assert!(apply(&mistyped).failed(1).contains("mout"));
    assert!(!file(&machine, "cluster.conf").exists());
    // Unknown names elsewhere may belong to other programs.
    assert_eq!(apply(&format!("<backup at='3'/>{}", service(""))).code, Some(0));
    let before = machine.config();
    assert!(apply(&mistyped).failed(1).contains("mout"));
    assert_eq!(machine.config(), before);

    machine.write("cluster.conf", &with(&mistyped));
    assert_eq!(apply(&format!("<totem token='3000'/>{mistyped}")).code, Some(0));
}

#[test]
fn applying_a_file_again_changes_nothing() {
    let machine = Machine::new();
    machine.write("wanted", &three_nodes());
    let apply =
        |options: &str| machine.cman(&format!("config apply wanted --json {options}")).json();

    assert_eq!(
        (&apply("--dry-run")["changed"], file(&machine, "cluster.conf").exists()),
        (&true.into(), false)
    );
    assert_eq!(apply("")["changed"], true);

    // A higher version, a comment and another layout do not count as differences.
    let present = three_nodes().replace("=\"1\">", "=\"7\"><!-- a note -->").replace('\n', "");
    machine.write("cluster.conf", &present);
    assert_eq!((&apply("")["changed"], machine.config()), (&false.into(), present.clone()));

    // A new setting does, but only once.
    machine
        .write("wanted", &three_nodes().replace("</cluster>", "<totem token=\"3000\"/></cluster>"));
    let planned = machine.cman("config apply wanted --dry-run").done();
    assert_eq!(
        (planned.as_str(), machine.config()),
        ("+ /cluster/totem/@token \"3000\"\n", present)
    );

    let applied = apply("");
    assert_eq!((&applied["changed"], &applied["config_version"]), (&true.into(), &8.into()));
    assert_eq!(applied["differences"][0]["new"], "3000");
    assert_eq!(apply("")["changed"], false);
}

#[test]
fn a_file_that_removes_nodes_needs_a_yes_and_their_ids_stay_used() {
    let machine = Machine::new().configured();
    machine.write("wanted", &three_nodes().replace("<clusternode name=\"n3\" nodeid=\"3\"/>", ""));

    let printed = machine.cman("config apply wanted").failed(1);
    assert!(printed.contains("removes n3") && printed.contains("--yes"), "{printed}");
    assert_eq!(machine.config(), three_nodes());

    assert_eq!(machine.cman("config apply wanted --yes").code, Some(0));
    assert_eq!(machine.cman("config apply wanted").err, "Nothing was changed.\n");
    assert_eq!(machine.cman("node add n4 --json").json()["nodes"][0]["id"], 4);
}

#[test]
fn an_unusable_file_is_not_applied() {
    let machine = Machine::new().configured();
    for text in ["", "<cluster", "<other/>", &three_nodes().replace("nodeid=\"2\"", "nodeid=\"1\"")]
    {
        machine.write("wanted", text);
        assert!(machine.cman("config apply wanted --yes").failed(1).contains("wanted"), "{text}");
        assert_eq!(machine.config(), three_nodes());
    }
}

#[test]
fn a_node_is_added_and_removed() {
    let machine = Machine::new().configured();
    assert_eq!(machine.cman("node add n4 --id 9 --votes-only").code, Some(0));
    assert_eq!(machine.cman("config get //*[@votes_only]/@nodeid").done(), "9\n");
    assert!(machine.cman("config explain").out.contains("Votes only: n4\n"));

    assert!(machine.cman("node remove n7").failed(1).contains("there is no node n7"));
    assert!(machine.cman("node remove 9").failed(1).contains("removes n4"));
    assert_eq!(machine.cman("node remove 9 --yes --json").json()["changed"], true);
    assert_eq!(machine.cman("config show").done(), machine.config());
    assert!(!machine.config().contains("n4"));
    assert!(machine.cman("config check").out.contains("can be used"));
}

#[test]
fn a_cluster_moves_to_corosync_and_back() {
    let old = Machine::new().configured();
    let new = Machine::new();
    new.write("corosync.conf", &old.cman("config export").out);

    let imported = new.cman("config import corosync.conf");
    assert!(imported.code == Some(0) && imported.err.contains("5404"), "{imported:?}");
    assert_eq!(new.cman("config get //clusternode/@name").done(), "n1\nn2\nn3\n");
    assert!(new.cman("config import corosync.conf").failed(1).contains("will not be overwritten"));
}

#[test]
fn an_import_that_cannot_be_used_fails() {
    let machine = Machine::new();
    machine.write("half.conf", "totem {\n  cluster_name: x\n}\n");
    let printed = machine.cman("config import half.conf").failed(1);
    assert!(printed.contains("`cman node add`") && printed.contains("Nothing was written"));
    assert!(!file(&machine, "cluster.conf").exists());

    machine.cman("config import half.conf --output draft").failed(1);
    assert!(file(&machine, "draft").exists());
}

#[test]
fn an_old_file_gets_node_ids() {
    let machine = Machine::new();
    machine.write("old.conf", &three_nodes().replace(" nodeid=\"2\"", ""));
    assert_eq!(machine.cman("config import old.conf").code, Some(0));
    assert_eq!(machine.cman("config get //@nodeid").done(), "1\n2\n3\n");
}

#[test]
fn a_file_that_removes_fencing_needs_a_yes() {
    let machine = Machine::new().configured();
    let method = "nodeid=\"3\"><fence><method name=\"1\"><device name=\"pdu\"/></method></fence>\
                  </clusternode>";
    let device = "<fencedevices><fencedevice name=\"pdu\" agent=\"fence_apc\"/></fencedevices>";
    let fenced = three_nodes().replace("nodeid=\"3\"/>", method);
    machine.write("cluster.conf", &fenced.replace("</cluster>", &format!("{device}</cluster>")));
    machine.write("wanted", &three_nodes());

    let printed = machine.cman("config apply wanted").failed(1);
    assert!(
        printed.contains("removes all fencing of n3") && printed.contains("--yes"),
        "{printed}"
    );

    // The watchdog may not count, as in a virtual machine.
    let guard = device.replace("fence_apc", "fence_cman");
    let guarded = fenced.replace("</cluster>", &format!("<guard/>{guard}</cluster>"));
    machine.write("wanted", &guarded);
    let printed = machine.cman("config apply wanted").failed(1);
    assert!(printed.contains("only the watchdog as the fencing of n3"), "{printed}");

    // Another device needs no confirmation.
    let other = device.replace("fence_apc", "fence_ipmilan");
    machine.write("wanted", &fenced.replace("</cluster>", &format!("{other}</cluster>")));
    assert_eq!(machine.cman("config apply wanted").code, Some(0));
}

#[test]
fn a_stopped_member_warns_that_its_knowledge_may_be_out_of_date() {
    let machine = Machine::new();
    // The mark is a comment which shows that a running cluster has written the file.
    let marked = cman_config::mark::marked(three_nodes().as_bytes());
    machine.write("cluster.conf", str::from_utf8(&marked).unwrap());
    assert!(
        machine.cman("config explain --without n2").err.contains("assumes that all nodes are up")
    );

    machine
        .write("wanted", &three_nodes().replace("</cluster>", "<totem token=\"900\"/></cluster>"));
    assert!(machine.cman("config apply wanted").err.contains("since this node stopped"));
}

#[test]
fn init_does_not_continue_an_earlier_cluster_of_that_name() {
    let machine = Machine::new();
    std::fs::create_dir(file(&machine, "state")).unwrap();
    machine.write("state/cluster.conf", &three_nodes());
    let name = cman_config::parse("", three_nodes().as_bytes()).unwrap().config.cluster_name;

    // This machine is not among the nodes, so no daemon would start even without the refusal.
    let printed = machine.cman(&format!("init {name} n1 --name other --keyfile key")).failed(1);
    assert!(printed.contains("still has state from the cluster"), "{printed}");
}

#[test]
fn a_file_does_not_silently_turn_alerts_off() {
    let machine = Machine::new();
    machine.write("cluster.conf", &three_nodes().replacen('>', "><alert command='true'/>", 1));
    machine.write("wanted", &three_nodes());

    assert!(machine.cman("config apply wanted").failed(1).contains("removes the alert command"));
    assert!(machine.config().contains("<alert"));
}

#[test]
fn the_level_is_always_5_and_asking_for_one_changes_nothing() {
    let machine = Machine::new();
    let text = three_nodes().replacen('>', " feature_level='2'>", 1);
    machine.write("cluster.conf", &text);

    let shown = machine.cman("config level --json").json();
    assert_eq!([&shown["feature_level"], &shown["highest"]], [5, 5]);
    assert_eq!(machine.cman("config level").done(), "5\n");

    for level in 1..=5 {
        assert_eq!(machine.cman(&format!("config level {level} --json")).json()["changed"], false);
    }
    assert!(machine.cman("config level 6").failed(1).contains("6 is not in 1..=5"));
    assert_eq!(machine.config(), text);
}

/// Each of these shell commands has a mistake. `T0KEN` stands for a secret, which the error must
/// not repeat.
#[test]
fn only_new_mistakes_in_commands_are_refused() {
    let with = |elements: &str| three_nodes().replacen('>', &format!(">{elements}"), 1);
    for mistake in [
        "<alert command='curl https://h/?a&amp;b=T0KEN'/>",
        "<services><service name='ip' address='10.0.0.9' check='(T0KEN'/></services>",
        "<services><service name='ip' address='10.0.0.9' ready='# T0KEN'/></services>",
    ] {
        let machine = Machine::new().configured();
        machine.write("wanted", &with(mistake));
        for line in ["config apply wanted", "config apply wanted --dry-run"] {
            let printed = machine.cman(line).failed(1);
            assert!(printed.contains("Nothing was changed") && !printed.contains("T0KEN"));
        }

        // A mistake that the configuration already has does not block another change.
        machine.write("cluster.conf", &with(mistake));
        machine.write("wanted", &with(&format!("{mistake}<totem token='3000'/>")));
        assert_eq!(machine.cman("config apply wanted").code, Some(0));
    }
}

#[test]
fn only_a_file_from_which_the_daemon_can_start_passes_the_check() {
    let machine = Machine::new();
    // The file has no version and no node ids. `apply` fills those in, but the daemon would not.
    let short = "<cluster name='a'><clusternodes><clusternode name='n1'/></clusternodes></cluster>";
    machine.write("wanted", short);
    let checked = machine.cman("config check wanted");
    assert!(checked.code == Some(1) && checked.err.contains("--dry-run"), "{checked:?}");
    assert_eq!(machine.cman("config apply wanted --dry-run").code, Some(0));
}

/// If the configuration has no address for a node, its name must be resolved at boot, when the name
/// server may be down (CF-17).
#[test]
fn the_check_names_the_nodes_whose_boot_depends_on_a_name_server() {
    let machine = Machine::new();
    let with_address = |file: String, id: u32| {
        file.replace(&format!("\"n{id}\""), &format!("\"n{id}\" address=\"10.77.0.{id}\""))
    };
    machine.write("cluster.conf", &with_address(three_nodes(), 2));
    let checked = machine.cman("config check");
    assert!(
        checked.code == Some(0) && checked.err.contains("address for n1 and n3."),
        "{checked:?}"
    );

    machine.write("cluster.conf", &(1..=3).fold(three_nodes(), with_address));
    assert!(machine.cman("config check").done().contains("can be used"));
}

#[test]
fn too_many_nodes_are_refused_before_they_get_ids() {
    let machine = Machine::new().configured();
    let nodes = "<clusternode name='n'/>".repeat(30_000);
    machine.write(
        "wanted",
        &format!("<cluster name='alpha'><clusternodes>{nodes}</clusternodes></cluster>"),
    );
    assert!(machine.cman("config apply wanted").failed(1).contains("wanted has 30000 nodes"));
}
