//! Tests of the conversions between `corosync.conf` and `cluster.conf`.
//!
//! A conversion returns the new file, and *lists* each setting that it has dropped or changed in
//! `not_converted`.
#![expect(clippy::unwrap_used, reason = "a file that cannot be read is a failed test")]

use cman_config::{LinkMode, Parsed, parse};
use cman_edit::{Converted, EditableFile, from_corosync, import_corosync, to_corosync};

fn file(text: &str) -> EditableFile {
    EditableFile::read("cluster.conf", text.as_bytes()).unwrap()
}

const COROSYNC: &str = "\
totem {
    version: 2
    cluster_name: lab
    transport: knet
    token: 1000
    crypto_cipher: aes256
    crypto_hash: sha256
    netmtu: 1400
    interface {
        linknumber: 1
    }
}

# The nodes.
nodelist {
    node {
        ring0_addr: 10.0.0.1
        name: n1
        nodeid: 1
    }
    node {
        ring0_addr: 10.0.0.2
    }
    node {
        ring0_addr: n3
        nodeid: 3
        quorum_votes: 2
    }
}

logging {
    to_syslog: yes
}
";

/// The *tolerance* is the longest outage that a cluster survives. corosync has no such setting, so
/// the export advises the token timeout that has the same effect.
#[test]
fn an_export_names_the_token_timeout_for_the_tolerance() {
    let original = pair("", "").replace("token: 900", "token: 30000");
    let imported = import_corosync(&file(&original)).unwrap().text;
    let not_converted = to_corosync(&file(&imported)).unwrap().not_converted;
    assert!(
        not_converted.iter().any(|note| note.reason.contains("`token: 30000`")),
        "{not_converted:?}"
    );
}

/// corosync survives an outage that is one second shorter than its token timeout plus `consensus`.
/// By default, these are 3000 ms and 1.2 times the token timeout.
#[test]
fn an_import_keeps_the_tolerance_instead_of_the_token_timeout() {
    const CMAN_DEFAULT_TOKEN_MS: u128 = 1800;
    let tolerance_and_token = |text: &str| {
        let Converted { text, .. } = import_corosync(&file(text)).unwrap();
        let config = parse("", text.as_bytes()).unwrap().config;
        (config.tolerance.map(|time| time.as_millis()), config.token.as_millis())
    };

    // corosync adds 650 ms to the token timeout of 1000 ms, because of the third node. `consensus`
    // is then 1980 ms.
    assert_eq!(tolerance_and_token(COROSYNC), (Some(1650 + 1980 - 1000), CMAN_DEFAULT_TOKEN_MS));

    let pair_with = |totem| tolerance_and_token(&pair("", "").replace("token: 900", totem));
    assert_eq!(pair_with(""), (Some(3000 + 3600 - 1000), CMAN_DEFAULT_TOKEN_MS));
    assert_eq!(pair_with("consensus: 9000"), (Some(3000 + 9000 - 1000), CMAN_DEFAULT_TOKEN_MS));

    // cman allows no tolerance that is this short or this long, so the token timeout is kept.
    assert_eq!(pair_with("token: 500"), (None, 500));
    assert_eq!(pair_with("token: 200000"), (None, 200_000));
}

#[test]
fn corosync_conf_becomes_cluster_conf() {
    let converted = from_corosync(&file(COROSYNC)).unwrap();
    let expected = "\
<?xml version=\"1.0\"?>
<cluster name=\"lab\" config_version=\"1\">
  <cman transport=\"udpu\" keyfile=\"/etc/corosync/authkey\"/>
  <totem token=\"1650\"/>
  <clusternodes>
    <clusternode name=\"n1\" nodeid=\"1\" address=\"10.0.0.1\"/>
    <clusternode name=\"10.0.0.2\" nodeid=\"2\" address=\"10.0.0.2\"/>
    <clusternode name=\"n3\" nodeid=\"3\" votes=\"2\"/>
  </clusternodes>
</cluster>
";
    assert_eq!(converted.text, expected);

    let settings: Vec<&str> =
        converted.not_converted.iter().map(|note| note.setting.as_str()).collect();
    // The first two have no equivalent, and the second node had no id.
    assert_eq!(settings, ["totem.netmtu", "logging", "nodelist.node.nodeid"]);
}

/// The configuration that a `corosync.conf` becomes, and the settings that are listed.
fn convert(text: &str) -> (Parsed, Vec<String>) {
    let Converted { text, not_converted } = from_corosync(&file(text)).unwrap();
    let parsed = parse("cluster.conf", text.as_bytes()).unwrap();
    (parsed, not_converted.into_iter().map(|note| note.setting).collect())
}

/// A `corosync.conf` with two nodes and two networks. `totem` is added to the section of that name,
/// and `more` to the end of the file.
fn pair(totem: &str, more: &str) -> String {
    format!(
        "totem {{
             cluster_name: lab
             token: 900
             {totem}
         }}
         nodelist {{
             node {{
                 ring0_addr: a
                 ring1_addr: a-2
                 nodeid: 4
             }}
             node {{
                 ring0_addr: b
                 ring1_addr: b-2
                 nodeid: 7
             }}
         }}
         {more}
"
    )
}

#[test]
fn encryption_is_on_if_corosync_authenticates() {
    for (totem, is_on) in [
        ("crypto_hash: sha256", true),
        ("crypto_cipher: none\n crypto_hash: sha1", true),
        ("crypto_cipher: aes256\n crypto_hash: sha256", true),
        ("secauth: on", true),
        ("secauth: on\n crypto_cipher: none", true),
        ("secauth: on\n crypto_cipher: none\n crypto_hash: none", false),
        ("secauth: off\n transport: udpu", false),
        ("crypto_cipher: none\n crypto_hash: none", false),
        ("transport: knet", false),
        // Only corosync 1 and 2 have `vsftype`, and they authenticate by default.
        ("vsftype: none", true),
    ] {
        let (parsed, _) = convert(&pair(totem, ""));
        assert_eq!(parsed.config.encryption, is_on, "{totem}");
    }
}

#[test]
fn encryption_that_depends_on_the_release_is_listed() {
    for (totem, is_listed) in [
        ("", true),
        ("transport: knet", true),
        ("transport: udpu", false),
        ("secauth: off", false),
        ("crypto_cipher: none\n crypto_hash: none", false),
    ] {
        let listed = from_corosync(&file(&pair(totem, ""))).unwrap().not_converted;
        let is_note = |reason: &str| reason.contains("NOT encrypted");
        assert_eq!(listed.iter().any(|note| is_note(&note.reason)), is_listed, "{totem}");
    }
}

#[test]
fn dscp_names_and_numbers_are_converted() {
    for (value, number) in
        [("0", 0), ("40", 40), ("cs6", 48), ("af11", 10), ("af43", 38), ("ef", 46)]
    {
        let text = pair(&format!("secauth: on\n ip_dscp: {value}"), "");
        let (parsed, settings) = convert(&text);
        assert_eq!((parsed.config.dscp, settings.len()), (Some(number), 0), "{value}");
        let back = to_corosync(&file(&from_corosync(&file(&text)).unwrap().text)).unwrap();
        assert!(back.text.contains(&format!("    ip_dscp: {number}\n")), "{}", back.text);
        assert_eq!(back.not_converted, []);
    }

    let unknown = from_corosync(&file(&pair("ip_dscp: af51", ""))).unwrap().text;
    let error = parse("cluster.conf", unknown.as_bytes()).unwrap_err().to_string();
    assert!(error.contains("af51"), "{error}");
}

#[test]
fn the_link_mode_is_converted() {
    for (totem, mode, listed_count) in [
        ("link_mode: passive", LinkMode::Passive, 0),
        ("link_mode: active", LinkMode::Active, 0),
        ("rrp_mode: passive", LinkMode::Passive, 0),
        ("rrp_mode: none", LinkMode::Active, 0),
        // cman has no round-robin mode, so this setting is listed.
        ("link_mode: rr", LinkMode::Active, 1),
    ] {
        let (parsed, settings) = convert(&pair(&format!("secauth: on\n{totem}"), ""));
        assert_eq!((parsed.config.link_mode, settings.len()), (mode, listed_count), "{settings:?}");
    }
}

/// corosync 1.4 has no `nodelist`, but lists the members of each network. This file also has
/// comments after values, and its networks in reverse order.
#[test]
fn members_of_version_1_become_nodes() {
    let interface = |number: u32| {
        format!(
            "interface {{
                 ringnumber: {number} # {number}
                 member {{
                     memberaddr: 10.{number}.0.8 # first
                 }}
                 member {{
                     memberaddr: 10.{number}.0.9
                 }}
             }}
"
        )
    };
    let first = interface(0);
    let second = interface(1);
    let text = format!(
        "compatibility: whitetank
         totem{{ # all
             version: 2
             secauth: off
             transport: udpu
             {second}{first}
         }}
"
    );

    let (Parsed { config, .. }, settings) = convert(&text);
    assert_eq!((config.cluster_name.as_str(), config.encryption), ("cluster", false));
    let addresses = config.nodes.iter().map(|node| (node.host(), node.further_names[0].as_deref()));
    let wanted = [("10.0.0.8", Some("10.1.0.8")), ("10.0.0.9", Some("10.1.0.9"))];
    assert_eq!(addresses.collect::<Vec<_>>(), wanted);

    let listed = ["compatibility", "totem.token", "totem.cluster_name", "nodelist.node.nodeid"];
    assert_eq!(settings, listed);
}

/// corosync derives such an id from an IPv4 address.
#[test]
fn node_ids_that_are_too_large_are_replaced() {
    let text = pair("secauth: on", "").replace("nodeid: 4", "nodeid: 3232235521");
    let (Parsed { config, .. }, settings) = convert(&text);
    assert_eq!(config.nodes.iter().map(|node| node.id.get()).collect::<Vec<_>>(), [1, 7]);
    assert_eq!(settings, ["nodelist.node.nodeid"]);
}

#[test]
fn a_quorum_device_is_converted_without_its_heuristics() {
    let quorum = "quorum {
        provider: corosync_votequorum
        two_node: 1
        expected_votes: 3
        device {
            model: net
            votes: 1
            net {
                host: arbiter
                algorithm: ffsplit
            }
            heuristics {
                mode: on
            }
        }
    }";

    let converted = from_corosync(&file(&pair("", quorum))).unwrap();
    let quorumd = "<quorumd model=\"net\" votes=\"1\" host=\"arbiter\" algorithm=\"ffsplit\"/>";
    assert!(converted.text.contains(quorumd), "{}", converted.text);

    let (Parsed { config, disk_votes, .. }, settings) = convert(&pair("secauth: on", quorum));
    // The device replaces `two_node`, and its vote is one of the three that the file expects.
    assert_eq!((config.two_node, config.expected_votes, disk_votes), (false, 3, 1));
    assert_eq!(settings, ["quorum.device.heuristics", "quorum.two_node"]);

    let back = to_corosync(&file(&converted.text)).unwrap();
    assert_eq!(back.not_converted, []);
    assert!(back.text.contains("algorithm: ffsplit\n"), "{}", back.text);

    // A higher number is the same in both formats too.
    let higher = pair("", &quorum.replace("expected_votes: 3", "expected_votes: 5"));
    let converted = from_corosync(&file(&higher)).unwrap();
    assert!(converted.text.contains("expected_votes=\"5\""), "{}", converted.text);
    assert!(to_corosync(&file(&converted.text)).unwrap().text.contains("expected_votes: 5"));

    // With the algorithm `ffsplit`, the device has one vote by default.
    let without_votes = quorum.replace("votes: 1", "");
    assert_eq!(convert(&pair("", &without_votes)).0.disk_votes, 1);
}

/// A `cluster.conf` with two nodes in the mode `two_node`, and the default transport, multicast.
const PAIR: &str = include_str!("pair.conf");

#[test]
fn an_export_lists_what_corosync_conf_cannot_express() {
    let with_more = PAIR.replace(
        "  <fencedevices/>",
        "  <rm><vm name=\"a\"/></rm><dlm log_debug=\"1\"/><totem token=\"900\" join=\"3\"/>",
    );

    let converted = to_corosync(&file(&with_more)).unwrap();
    let settings: Vec<&str> =
        converted.not_converted.iter().map(|note| note.setting.as_str()).collect();
    // Multicast is listed too, because corosync cannot combine it with encryption.
    assert_eq!(
        settings,
        ["/cluster/rm", "/cluster/dlm", "/cluster/totem/@join", "transport=\"udp\""]
    );
    assert!(
        converted.text.contains("    token: 900\n") && converted.text.contains("two_node: 1\n")
    );
}

/// A node's address in a further network is `ring1_addr` in corosync, and `<altname>` in cman. Both
/// nodes here are in a second network, but only the first is in a third.
#[test]
fn further_networks_are_converted() {
    let of_node = |id: u32, more: &str| {
        format!(
            "<clusternode name=\"10.0.0.{id}\" nodeid=\"{id}\"><altname name=\"10.1.0.{id}\" \
             port=\"5411\"/>{more}</clusternode>"
        )
    };
    let text = format!(
        "<cluster name=\"alpha\" config_version=\"1\"><cman transport=\"udpu\"/><clusternodes>{}{}\
         </clusternodes></cluster>",
        of_node(1, "<altname name=\"10.2.0.1\"/>"),
        of_node(2, ""),
    );

    let converted = to_corosync(&file(&text)).unwrap();
    let words = ["link_mode: active", "ring1_addr: 10.1.0.2", "linknumber: 1", "mcastport: 5411"];
    for word in words {
        assert!(converted.text.contains(word), "{word}: {}", converted.text);
    }
    assert!(!converted.text.contains("10.2.0.1"), "corosync refuses a partial network");
    assert_eq!(converted.not_converted.len(), 1);
    assert_eq!(converted.not_converted[0].setting, "network 3");

    let back = from_corosync(&file(&converted.text)).unwrap();
    assert_eq!(back.not_converted, []);
    let names = |text: &str| {
        let config = parse("cluster.conf", text.as_bytes()).unwrap().config;
        let names: Vec<_> = config.nodes.iter().map(|node| node.further_names[0].clone()).collect();
        (names, config.further_links[0].clone())
    };
    assert_eq!(names(&back.text), names(&text));
}

/// The first node has an address in network 2, but none in network 1. `<altname>` cannot express
/// that.
#[test]
fn an_address_after_a_skipped_network_is_listed() {
    let gap = "nodelist {\n node {\n ring0_addr: a\n ring2_addr: c\n }\n node {\n ring0_addr: d\n \
               ring1_addr: e\n }\n}\n";
    let gap = from_corosync(&file(gap)).unwrap().not_converted;
    assert!(gap.iter().any(|note| note.setting == "nodelist.node.ring2_addr c"), "{gap:?}");
}

#[test]
fn syntax_errors_name_the_line_and_the_problem() {
    for (text, message) in [
        ("totem {\n  version\n}\n", "cluster.conf:2: `version`, expected `SECTION {`"),
        ("totem {\n", "the section `totem` does not end"),
        ("}\n", "cluster.conf:1: `}` without a section"),
        (
            "node { nodeid: 1\n}\n",
            "cluster.conf:1: `node { nodeid: 1`, expected a new line after `{`",
        ),
    ] {
        let error = from_corosync(&file(text)).unwrap_err().to_string();
        assert!(error.contains(message), "{error}");
    }
}
