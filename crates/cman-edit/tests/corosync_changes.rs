//! Tests of `apply_corosync`. cman exports a `corosync.conf` for tools such as pcs, and carries
//! their edits over to the `cluster.conf`.
//!
//! Each test exports a `cluster.conf`, edits the export as a tool would, and checks the resulting
//! `cluster.conf`.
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

/// Like [`edit_export`], but returns only the new text or the error message. It asserts that all
/// edits had an equivalent in cman.
fn text_after(cluster: &str, replacements: &[(&str, &str)]) -> Result<String, String> {
    let edited = edit_export(cluster, replacements).map_err(|error| error.to_string())?;
    assert_eq!(edited.notes, [""; 0]);
    Ok(String::from_utf8(edited.bytes).unwrap())
}

/// Exports `cluster`, makes each (old, new) replacement once in the export, and applies the result
/// to `cluster`.
fn edit_export(cluster: &str, replacements: &[(&str, &str)]) -> Result<Edited, EditError> {
    let written = to_corosync(&file(cluster)).unwrap().text;
    let mut edited = written.clone();
    for (old, new) in replacements {
        assert!(edited.contains(old), "{old}: {edited}");
        edited = edited.replacen(old, new, 1);
    }
    apply_corosync(&file(cluster), &file(&written), &file(&edited))
}

/// The lines of `new` that `old` does not have.
fn new_lines<'a>(old: &str, new: &'a str) -> Vec<&'a str> {
    new.lines()
        .filter(|line| !old.lines().any(|old_line| old_line == *line))
        .map(str::trim)
        .collect()
}

#[test]
fn only_the_edited_settings_and_the_version_change() {
    assert_eq!(text_after(PAIR, &[]).unwrap(), PAIR);

    // A third node is added at the end of `nodelist`, which ends the mode `two_node`.
    let node =
        "    node {\n        ring0_addr: 10.0.0.3\n        name: n3\n        nodeid: 3\n    }\n";
    let with_node = format!("{node}}}\n\nquorum");
    let added =
        text_after(PAIR, &[("}\n\nquorum", &with_node), ("    two_node: 1\n", "")]).unwrap();
    let lines = [
        "<cluster name=\"lab\" config_version=\"9\">",
        "<cman shutdown_timeout=\"900\"/>",
        "<clusternode name=\"n3\" nodeid=\"3\" address=\"10.0.0.3\"/>",
    ];
    assert_eq!(new_lines(PAIR, &added), lines);

    let removed = text_after(&added, &[(node, "")]).unwrap();
    let lines =
        ["<cluster name=\"lab\" config_version=\"10\">", "<clusternodes highest_nodeid=\"3\">"];
    assert_eq!(new_lines(&added, &removed), lines);

    let token = text_after(PAIR, &[("token: 1800", "token: 5000")]).unwrap();
    let lines = ["<cluster name=\"lab\" config_version=\"9\">", "<totem token=\"5000\"/>"];
    assert_eq!(new_lines(PAIR, &token), lines);
}

#[test]
fn networks_are_added_and_removed() {
    let address = |id: u32| format!("ring0_addr: n{id}\n");
    let addresses = |id: u32| {
        format!("{}        ring1_addr: 10.1.0.{id}\n        ring2_addr: 10.2.0.{id}\n", address(id))
    };
    let one_network = [address(1), address(2)];
    let three_networks = [addresses(1), addresses(2)];
    let replace_addresses = |cluster: &str, old: &[String; 2], new: &[String; 2]| {
        text_after(cluster, &[(&old[0], &new[0]), (&old[1], &new[1])]).unwrap()
    };

    let with_networks = replace_addresses(PAIR, &one_network, &three_networks);
    let names = &config(&with_networks).nodes[1].further_names;
    assert_eq!(*names, [Some("10.1.0.2".to_owned()), Some("10.2.0.2".to_owned())]);

    let without = replace_addresses(&with_networks, &three_networks, &one_network);
    // Only the version differs, which each of the two edits has raised.
    assert_eq!(config(&without), Config { config_version: 10, ..config(PAIR) });
}

#[test]
fn a_quorum_device_is_added_and_removed() {
    let device = "
    device {
        model: net
        votes: 1

        net {
            host: q
        }
    }
";
    let with_device = text_after(PAIR, &[("    two_node: 1\n", device)]).unwrap();
    let quorumd = "<quorumd model=\"net\" votes=\"1\" host=\"q\"/>";
    assert!(with_device.contains(quorumd), "{with_device}");

    let without = text_after(&with_device, &[(device, "    two_node: 1\n")]).unwrap();
    assert_eq!(config(&without), Config { config_version: 10, ..config(PAIR) });
}

#[test]
fn a_change_without_an_equivalent_is_listed() {
    let replacements = [("token: 1800\n", "token: 900\nconsensus: 4000\n")];
    let Edited { notes, bytes, .. } = edit_export(PAIR, &replacements).unwrap();
    assert_eq!(notes, ["totem.consensus is not needed: it follows from the token"]);
    assert!(String::from_utf8(bytes).unwrap().contains("<totem token=\"900\"/>"));
}

#[test]
fn an_invalid_or_overridden_change_is_refused() {
    let passive = PAIR
        .replace("  <clusternodes>", "  <totem rrp_mode=\"passive\"/>\n  <clusternodes>")
        .replace("<fence>", "<altname name=\"a\"/><fence>")
        .replace("nodeid=\"2\"/>", "nodeid=\"2\"><altname name=\"b\"/></clusternode>");
    for (cluster, old, new, reason) in [
        // These two settings exclude each other.
        (PAIR, "two_node: 1\n", "two_node: 1\nauto_tie_breaker: 1\n", "CM0316"),
        // Two nodes have the same id.
        (PAIR, "nodeid: 2\n", "nodeid: 1\n", "CM0301"),
        // The mode would stay passive, because `cluster.conf` sets it with `rrp_mode`.
        (&passive, "    link_mode: passive\n", "", "has other settings that contradict the change"),
    ] {
        let refused = text_after(cluster, &[(old, new)]).unwrap_err();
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
        assert!(converted.not_converted.iter().any(|note| note.setting == "totem.cluster_name"));

        let changed = config(&text_after(&cluster, &[("token: 1800", "token: 5000")]).unwrap());
        assert_eq!((changed.cluster_name.as_str(), changed.token.as_millis()), (name, 5000));
    }

    // A `#` or `:` within a value is harmless, and other settings than the name are repaired too.
    let cluster = PAIR.replace("\"lab\"", "\"a#b: c\"").replace("<cman ", "<cman keyfile='/k{' ");
    let text = to_corosync(&file(&cluster)).unwrap().text;
    assert!(text.contains(" cluster_name: a#b: c\n") && text.contains(" keyfile: /k_\n"), "{text}");
}
