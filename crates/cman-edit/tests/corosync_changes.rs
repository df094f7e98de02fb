//! Changes of a `corosync.conf`, taken over into its `cluster.conf`.
#![expect(clippy::unwrap_used, reason = "a file that cannot be read is a failed test")]

use cman_config::{Config, parse};
use cman_edit::{EditError, EditableFile, Edited, apply_corosync, to_corosync};

const PAIR: &str = "\
<?xml version=\"1.0\"?>
<cluster name=\"lab\" config_version=\"8\">
  <cman two_node=\"1\" expected_votes=\"1\" shutdown_timeout=\"900\"/>
  <clusternodes>
    <clusternode name=\"n1\" nodeid=\"1\">
      <fence><method name=\"1\"><device name=\"f\" port=\"1\"/></method></fence>
    </clusternode>
    <clusternode name=\"n2\" nodeid=\"2\"/> <!-- rack 2 -->
  </clusternodes>
  <fencedevices><fencedevice name=\"f\" agent=\"fence_x\" passwd=\"secret\"/></fencedevices>
</cluster>
";

fn file(text: &str) -> EditableFile {
    EditableFile::read("cluster.conf", text.as_bytes()).unwrap()
}

fn config(text: &str) -> Config {
    parse("cluster.conf", text.as_bytes()).unwrap().config
}

/// What becomes of a `cluster.conf` if these pieces of its `corosync.conf` are replaced.
fn edited(cluster: &str, pieces: &[(&str, &str)]) -> Result<String, String> {
    let edited = taken_over(cluster, pieces).map_err(|error| error.to_string())?;
    assert_eq!(edited.notes, [""; 0]);
    Ok(String::from_utf8(edited.bytes).unwrap())
}

fn taken_over(cluster: &str, pieces: &[(&str, &str)]) -> Result<Edited, EditError> {
    let written = to_corosync(&file(cluster)).unwrap().text;
    let mut edited = written.clone();
    for (old, new) in pieces {
        assert!(edited.contains(old), "{old}: {edited}");
        edited = edited.replacen(old, new, 1);
    }
    apply_corosync(&file(cluster), &file(&written), &file(&edited))
}

/// The lines of `new` that `old` does not have.
fn new_lines<'a>(old: &str, new: &'a str) -> Vec<&'a str> {
    new.lines().filter(|line| !old.lines().any(|it| it == *line)).map(str::trim).collect()
}

#[test]
fn nothing_else_changes() {
    assert_eq!(edited(PAIR, &[]).unwrap(), PAIR);
    let node =
        "    node {\n        ring0_addr: 10.0.0.3\n        name: n3\n        nodeid: 3\n    }\n";
    let with_node = format!("{node}}}\n\nquorum");
    let added = edited(PAIR, &[("}\n\nquorum", &with_node), ("    two_node: 1\n", "")]).unwrap();
    let lines = [
        "<cluster name=\"lab\" config_version=\"9\">",
        "<cman shutdown_timeout=\"900\"/>",
        "<clusternode name=\"n3\" nodeid=\"3\" address=\"10.0.0.3\"/>",
    ];
    assert_eq!(new_lines(PAIR, &added), lines);
    let removed = edited(&added, &[(node, "")]).unwrap();
    let lines =
        ["<cluster name=\"lab\" config_version=\"10\">", "<clusternodes highest_nodeid=\"3\">"];
    assert_eq!(new_lines(&added, &removed), lines);
    let token = edited(PAIR, &[("token: 1800", "token: 5000")]).unwrap();
    let lines = ["<cluster name=\"lab\" config_version=\"9\">", "<totem token=\"5000\"/>"];
    assert_eq!(new_lines(PAIR, &token), lines);
}

#[test]
fn networks_come_and_go() {
    let address = |id: u32| format!("ring0_addr: n{id}\n");
    let addresses = |id: u32| {
        format!("{}        ring1_addr: 10.1.0.{id}\n        ring2_addr: 10.2.0.{id}\n", address(id))
    };
    let (one, two) = ([address(1), address(2)], [addresses(1), addresses(2)]);
    let with_networks = edited(PAIR, &[(&one[0], &two[0]), (&one[1], &two[1])]).unwrap();
    let names = &config(&with_networks).nodes[1].further_names;
    assert_eq!(*names, [Some("10.1.0.2".to_owned()), Some("10.2.0.2".to_owned())]);
    let without = edited(&with_networks, &[(&two[0], &one[0]), (&two[1], &one[1])]).unwrap();
    assert_eq!(config(&without), Config { config_version: 10, ..config(PAIR) });
}

#[test]
fn a_quorum_device_comes_and_goes() {
    let device = "
    device {
        model: net
        votes: 1

        net {
            host: q
        }
    }
";
    let with_device = edited(PAIR, &[("    two_node: 1\n", device)]).unwrap();
    let quorumd = "<quorumd model=\"net\" votes=\"1\" host=\"q\"/>";
    assert!(with_device.contains(quorumd), "{with_device}");
    let without = edited(&with_device, &[(device, "    two_node: 1\n")]).unwrap();
    assert_eq!(config(&without), Config { config_version: 10, ..config(PAIR) });
}

#[test]
fn a_change_without_an_equivalent_is_listed() {
    let pieces = [("token: 1800\n", "token: 900\nconsensus: 4000\n")];
    let Edited { notes, bytes, .. } = taken_over(PAIR, &pieces).unwrap();
    assert_eq!(notes, ["totem.consensus is not needed: it follows from the token"]);
    assert!(String::from_utf8(bytes).unwrap().contains("<totem token=\"900\"/>"));
}

#[test]
fn a_change_that_cannot_be_used_is_refused() {
    let passive = PAIR
        .replace("  <clusternodes>", "  <totem rrp_mode=\"passive\"/>\n  <clusternodes>")
        .replace("<fence>", "<altname name=\"a\"/><fence>")
        .replace("nodeid=\"2\"/>", "nodeid=\"2\"><altname name=\"b\"/></clusternode>");
    for (cluster, old, new, reason) in [
        (PAIR, "two_node: 1\n", "two_node: 1\nauto_tie_breaker: 1\n", "CM0316"),
        (PAIR, "nodeid: 2\n", "nodeid: 1\n", "CM0301"),
        (&passive, "    link_mode: passive\n", "", "has other settings that contradict the change"),
    ] {
        let refused = edited(cluster, &[(old, new)]).unwrap_err();
        assert!(refused.contains(reason), "{refused}");
    }
}

#[test]
fn names_that_corosync_conf_cannot_express_survive_its_changes() {
    for (name, written) in
        [("lab{", "lab_"), ("}", "_"), ("lab #2", "lab _2"), ("#1", "_1"), (" a ", "_a_")]
    {
        let cluster = PAIR.replace("\"lab\"", &format!("\"{name}\""));
        let converted = to_corosync(&file(&cluster)).unwrap();
        assert!(converted.text.contains(&format!(" cluster_name: {written}\n")), "{name}");
        assert!(converted.not_converted.iter().any(|it| it.setting == "totem.cluster_name"));
        let changed = config(&edited(&cluster, &[("token: 1800", "token: 5000")]).unwrap());
        assert_eq!((changed.cluster_name.as_str(), changed.token.as_millis()), (name, 5000));
    }
    let cluster = PAIR.replace("\"lab\"", "\"a#b: c\"").replace("<cman ", "<cman keyfile='/k{' ");
    let text = to_corosync(&file(&cluster)).unwrap().text;
    assert!(text.contains(" cluster_name: a#b: c\n") && text.contains(" keyfile: /k_\n"), "{text}");
}
