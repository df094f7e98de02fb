//! Property tests of the edits of `cluster.conf`.
//!
//! An edit must leave the rest of the file untouched, whichever line ends, indentation, quotation
//! marks and encoding its author has used. The last test checks that a conversion to
//! `corosync.conf` and back keeps the meaning.
#![expect(clippy::unwrap_used, reason = "a file that cannot be read is a failed test")]

use cman_config::{Config, parse};
use cman_edit::{
    EditableFile, NewNode, add_fence_device, add_node, from_corosync, raise_version,
    remove_fence_device, remove_node, to_corosync,
};
use proptest::prelude::*;
use std::{fmt::Write, path::PathBuf};

/// The content and the formatting of a generated file.
#[derive(Clone, Debug)]
struct Written {
    /// The votes of each node. The nodes are called n1, n2 and so on.
    nodes: Vec<u32>,
    /// The attributes of `<cman>`.
    cman: &'static str,
    /// The number of fence devices.
    devices: usize,
    line_end: &'static str,
    indentation: &'static str,
    quote: char,
    comments: bool,
    encoding: Encoding,
}

#[derive(Clone, Copy, Debug)]
enum Encoding {
    Utf8,
    Utf8WithBom,
    Utf16,
    Latin1,
}

impl Written {
    fn bytes(&self) -> Vec<u8> {
        let Self { line_end, indentation, comments, .. } = self;
        let comment =
            |text: &str| if *comments { format!(" <!-- {text} für n -->") } else { String::new() };
        let mut text = match self.encoding {
            Encoding::Latin1 => "<?xml version=\"1.0\" encoding=\"ISO-8859-1\"?>".to_owned(),
            _ => "<?xml version=\"1.0\"?>".to_owned(),
        };
        let mut line = |depth: usize, content: &str| {
            let _ = write!(text, "{line_end}{}{content}", indentation.repeat(depth));
        };

        line(0, "<cluster config_version=\"7\"  name=\"alpha\" >");
        line(1, &format!("<cman {}/>{}", self.cman, comment("the cluster")));
        line(1, "<clusternodes>");
        for (id, votes) in (1..).zip(&self.nodes) {
            let node = format!("<clusternode votes=\"{votes}\" nodeid=\"{id}\"   name=\"n{id}\"/>");
            line(2, &(node + &comment("rack")));
        }
        line(1, &format!("</clusternodes>{}", comment("end")));
        if self.devices > 0 {
            line(1, "<fencedevices>");
            for number in 0..self.devices {
                line(
                    2,
                    &format!("<fencedevice name=\"f{number}\" agent=\"fence_apc\"></fencedevice>"),
                );
            }
            line(1, "</fencedevices>");
        }
        line(0, "</cluster>");
        text.push_str(line_end);

        let text = text.replace('"', &self.quote.to_string());
        match self.encoding {
            Encoding::Utf8 => text.into_bytes(),
            Encoding::Utf8WithBom => format!("\u{feff}{text}").into_bytes(),
            Encoding::Utf16 => {
                format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_be_bytes).collect()
            }
            Encoding::Latin1 => text.chars().map(|c| u8::try_from(u32::from(c)).unwrap()).collect(),
        }
    }
}

prop_compose! {
    fn written()(
        nodes in prop::collection::vec(1_u32..4, 1..6),
        cman in prop::sample::select(vec!["", "port=\"5407\"", "expected_votes=\"20\""]),
        devices in 0_usize..3,
        line_end in prop::sample::select(vec!["\n", "\r\n", "\r", ""]),
        indentation in prop::sample::select(vec!["  ", "\t", "", "        "]),
        quote in prop::sample::select(vec!['"', '\'']),
        comments in any::<bool>(),
        encoding in prop::sample::select(vec![
            Encoding::Utf8, Encoding::Utf8WithBom, Encoding::Utf16, Encoding::Latin1,
        ]),
    ) -> Written {
        Written { nodes, cman, devices, line_end, indentation, quote, comments, encoding }
    }
}

fn file(bytes: &[u8]) -> EditableFile {
    EditableFile::read("cluster.conf", bytes).unwrap()
}

/// The file with its version raised `times` times, and no other change. Each edit raises the
/// version once.
fn with_version_raised(bytes: &[u8], times: usize) -> Vec<u8> {
    (0..times).fold(bytes.to_vec(), |bytes, _| raise_version(&file(&bytes)).unwrap().bytes)
}

/// The text without the attribute `highest_nodeid`, in which an edit remembers the id of a removed
/// node.
fn without_highest_id(bytes: &[u8]) -> String {
    let text = file(bytes).text().to_owned();
    let Some((before, rest)) = text.split_once(" highest_nodeid=") else { return text };
    let quote = rest.chars().next().unwrap();
    format!("{before}{}", rest.splitn(3, quote).nth(2).unwrap())
}

/// Whether `long` is `short` with one contiguous piece inserted.
fn differs_by_one_insertion(long: &[u8], short: &[u8]) -> bool {
    let prefix = long.iter().zip(short).take_while(|(a, b)| a == b).count();
    let suffix = long.iter().rev().zip(short.iter().rev()).take_while(|(a, b)| a == b).count();
    long.len() > short.len() && prefix + suffix >= short.len()
}

proptest! {
    #[test]
    fn an_added_node_changes_nothing_else_and_can_be_removed(
        written in written(),
        votes in prop::option::of(1_u32..5),
    ) {
        let bytes = written.bytes();
        let node = NewNode { name: "new.example", votes, ..NewNode::default() };

        let added = add_node(&file(&bytes), &node).unwrap();
        let config = parse("added", &added.bytes).unwrap().config;
        prop_assert_eq!(config.nodes.len(), written.nodes.len() + 1);
        // The generated file has version 7.
        prop_assert_eq!(config.config_version, 8);
        // If the file has `expected_votes`, the edit changes that too.
        if !written.cman.contains("expected") {
            let before = with_version_raised(&bytes, 1);
            prop_assert!(differs_by_one_insertion(&added.bytes, &before));
        }

        let removed = remove_node(&file(&added.bytes), "NEW.example").unwrap();
        let before = file(&with_version_raised(&bytes, 2));
        prop_assert_eq!(without_highest_id(&removed.bytes), before.text());
    }

    #[test]
    fn a_removed_node_takes_nothing_else_along(
        written in written(),
        which in any::<prop::sample::Index>(),
    ) {
        let bytes = written.bytes();
        let name = format!("n{}", which.index(written.nodes.len()) + 1);
        let removed = remove_node(&file(&bytes), &name).unwrap();
        // If the file has `expected_votes`, the edit changes that too.
        if !written.cman.contains("expected") {
            let before = file(&with_version_raised(&bytes, 1));
            let after = without_highest_id(&removed.bytes);
            prop_assert!(differs_by_one_insertion(before.text().as_bytes(), after.as_bytes()));
        }

        let comments = |bytes: &[u8]| file(bytes).text().matches("<!--").count();
        prop_assert_eq!(comments(&removed.bytes), comments(&bytes));
        prop_assert!(!file(&removed.bytes).text().contains(&name));
    }

    #[test]
    fn an_added_fence_device_can_be_removed(written in written(), value in "\\PC{0,12}") {
        let bytes = written.bytes();
        let options = [format!("passwd={value}")];

        let added = add_fence_device(&file(&bytes), "new", "fence_x", &options).unwrap();
        let read = file(&added.bytes);
        let document = read.document().unwrap();
        let stored = document.descendants().find_map(|element| element.attribute("passwd"));
        prop_assert_eq!(stored, Some(value.as_str()));

        let removed = remove_fence_device(&read, "new").unwrap();
        if written.devices > 0 {
            prop_assert_eq!(removed.bytes, with_version_raised(&bytes, 2));
        } else {
            // The `<fencedevices>` list that was created for the device stays.
            let before = with_version_raised(&bytes, 2);
            prop_assert!(differs_by_one_insertion(&removed.bytes, &before));
        }
    }

    #[test]
    fn a_configuration_converted_to_corosync_and_back_means_the_same(config in convertible()) {
        let to = to_corosync(&file(config.as_bytes())).unwrap();
        let back = from_corosync(&file(to.text.as_bytes())).unwrap();
        prop_assert_eq!(&to.not_converted, &[]);
        prop_assert_eq!(&back.not_converted, &[]);

        let meaning = |text: &str| {
            let config = parse("cluster.conf", text.as_bytes()).unwrap().config;
            // The export spells out the default key file, and names none without encryption.
            let default_keyfile = PathBuf::from("/etc/cluster/cman.key");
            let keyfile = config.encryption.then(|| config.keyfile.unwrap_or(default_keyfile));
            Config { keyfile, ..config }
        };
        prop_assert_eq!(meaning(&back.text), meaning(&config));
    }
}

prop_compose! {
    /// Generates the text of a `cluster.conf` whose settings all have an equivalent in corosync.
    fn convertible()(
        votes in prop::collection::vec(0_u32..4, 1..6),
        token in prop::option::of(200_u32..300_000),
        port in prop::option::of(1024_u16..),
        transport in prop::sample::select(vec![
            "transport=\"udpu\"",
            "transport=\"udpu\" keyfile=\"/etc/other.key\"",
            "transport=\"udpu\" encryption=\"off\"",
            "transport=\"udpu\" link_mode=\"passive\"",
            "encryption=\"off\"",
        ]),
        wait_for_all in prop::option::of(0_u8..2),
        extra_expected_votes in prop::option::of(0_u32..3),
        two_node in any::<bool>(),
        networks in 0_usize..=7,
        has_addresses in any::<bool>(),
        device_votes in prop::option::of(0_u32..4),
        options in prop::sample::select(vec![
            "",
            " auto_tie_breaker=\"1\" expected_votes_tracking=\"1\"",
            " auto_tie_breaker=\"1\" auto_tie_breaker_node=\"highest\" last_man_standing=\"1\"",
            " auto_tie_breaker=\"1\" auto_tie_breaker_node=\"1\"",
            " last_man_standing=\"1\" last_man_standing_window=\"7000\"",
        ]),
    ) -> String {
        // `two_node`, the other quorum options and a quorum device exclude each other.
        let device_votes = if two_node || !options.is_empty() { None } else { device_votes };
        let options = if two_node { "" } else { options };
        // corosync supports multicast only if there are no further networks.
        let networks = if transport.contains("udpu") { networks } else { 0 };
        // `two_node` needs two nodes with one vote each, and any cluster needs at least one vote.
        let votes = if two_node { vec![1, 1] } else { votes };
        let votes = if votes.iter().sum::<u32>() == 0 { vec![1; votes.len()] } else { votes };

        let attribute = |name: &str, value: Option<String>| {
            value.map_or_else(String::new, |value| format!(" {name}=\"{value}\""))
        };
        let nodes: String = (1..).zip(&votes).map(|(id, votes)| {
            let further = (1..=networks).map(|at| format!("<altname name=\"n{id}-{at}\"/>"));
            let further: String = further.collect();
            let address = attribute("address", has_addresses.then(|| format!("10.0.0.{id}")));
            format!(
                "<clusternode name=\"n{id}\" nodeid=\"{id}\" votes=\"{votes}\"{address}>{further}\
                 </clusternode>"
            )
        }).collect();

        let sum = votes.iter().sum::<u32>() + device_votes.unwrap_or(0);
        let expected = if two_node { Some(1) } else { extra_expected_votes.map(|n| sum + n) };
        let device = device_votes.map_or_else(String::new, |votes| {
            format!("<quorumd model=\"net\" votes=\"{votes}\" host=\"q\" tls=\"off\"/>")
        });
        format!(
            "<cluster name=\"alpha\" config_version=\"3\"><cman {transport}{options}{}{}{}{}/>\
             {}{device}<clusternodes>{nodes}</clusternodes></cluster>",
            attribute("port", port.map(|port| port.to_string())),
            attribute("wait_for_all", wait_for_all.map(|value| value.to_string())),
            attribute("expected_votes", expected.map(|votes| votes.to_string())),
            attribute("two_node", two_node.then(|| "1".to_owned())),
            token.map_or_else(String::new, |token| format!("<totem token=\"{token}\"/>")),
        )
    }
}
