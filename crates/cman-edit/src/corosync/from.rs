//! From `corosync.conf` to `cluster.conf`.

use super::{
    Converted, NotConverted, TOKEN_COEFFICIENT_MS, TOKEN_MS, device, from_nodes,
    settings::{QUORUM_OPTIONS, list_unknown, path_of},
};
use crate::{element::Element, error::EditError};
use cman_config::{EditableFile, LEVEL_ATTRIBUTE, TOKEN_DEFAULT, TOLERANCES, shown};
use cman_types::FeatureLevel;
use core::time::Duration;
use std::collections::BTreeSet;

/// The key of corosync, where the file names no other.
const KEY_FILE: &str = "/etc/corosync/authkey";
/// The name of a cluster that has none. Clusters of corosync 1 had none.
const UNNAMED: &str = "cluster";
/// The token time of corosync 1 and 2, in milliseconds.
const TOKEN_BEFORE_3_MS: u64 = 1000;
/// About this long before corosync would give a node up, an interruption has to end for the nodes
/// to find each other again in time.
pub(super) const REUNION_MS: u64 = 1000;
/// Only files that are older than corosync 3 have these. It neither authenticates nor sends
/// multicasts unless its file says so, and versions 1 and 2 do both.
const BEFORE_3: [&str; 6] =
    ["aisexec", "amf", "compatibility", "service", "totem.interface.member", "totem.vsftype"];
/// The notes for a file without a setting about encryption.
const DEFAULT_BEFORE_3: &str = "is not given: datagrams are authenticated, as by corosync 1 and 2";
const DEFAULT_OF_3: &str = "is not given: datagrams are NOT encrypted, as by corosync up to \
                            3.1.10; later releases encrypt, so set it to `on` or `off`";

/// Converts a `corosync.conf` into a `cluster.conf`. The result may lack what a cluster needs, such
/// as nodes: [`cman_config::parse`] checks it.
///
/// # Errors
/// The file is no `corosync.conf`.
pub fn from_corosync(file: &EditableFile) -> Result<Converted, EditError> {
    let (cluster, not_converted) = cluster(file)?;
    Ok(Converted { text: text_of(&cluster), not_converted })
}

/// Converts like [`from_corosync`], but keeps the tolerance of the cluster instead of its token
/// timeout, which tolerates much less in cman. The result needs feature level 5.
///
/// The daemon must not use this for the files of pcs, of which all releases make the same text.
///
/// # Errors
/// The file is no `corosync.conf`.
pub fn import_corosync(file: &EditableFile) -> Result<Converted, EditError> {
    let (mut cluster, mut not_converted) = cluster(file)?;
    if let Some(tolerance_ms) = Source::of(&Element::parse(file)?).tolerance_ms() {
        not_converted.retain(|it| !["totem.token", "totem.consensus"].contains(&&*it.setting));
        cluster.children.retain(|child| child.name != "totem");
        cluster =
            cluster.with(LEVEL_ATTRIBUTE, FeatureLevel::TOLERANCE).with("tolerance", tolerance_ms);
    }
    Ok(Converted { text: text_of(&cluster), not_converted })
}

/// The text of a file with this root.
pub(super) fn text_of(cluster: &Element) -> String {
    format!("<?xml version=\"1.0\"?>{}\n", cluster.text("\n", "  "))
}

/// The root of the `cluster.conf`, and what it lacks.
pub(super) fn cluster(file: &EditableFile) -> Result<(Element, Vec<NotConverted>), EditError> {
    let root = Element::parse(file)?;
    let mut not_converted = Vec::new();
    list_unknown(&root, "", &mut not_converted);
    let source = Source::of(&root);
    let device = device::from_corosync(&source.quorum, &mut not_converted);
    let cman = cman(&source, device.as_ref(), &mut not_converted);
    let token = token(&source, &mut not_converted);
    let version = source.totem.value("config_version").filter(|&version| version != "0");
    let mut cluster = Element::new("cluster")
        .with("name", cluster_name(&source.totem, &mut not_converted))
        .with("config_version", version.unwrap_or("1"));
    let totem = Element::new("totem").with_some("token", token);
    for element in [Some(cman), device, Some(totem)].into_iter().flatten() {
        if !element.is_empty() {
            cluster = cluster.containing(element);
        }
    }
    let nodes = from_nodes::cluster_nodes(&source.totem, &source.nodes, &mut not_converted);
    let mut listed = BTreeSet::new();
    not_converted.retain(|it| listed.insert((it.setting.clone(), it.reason.clone())));
    Ok((cluster.containing(nodes), not_converted))
}

/// What a file contains.
struct Source {
    totem: Element,
    quorum: Element,
    nodes: Vec<Element>,
    is_before_3: bool,
}

impl Source {
    fn of(root: &Element) -> Self {
        Self {
            totem: root.merged("totem"),
            quorum: root.merged("quorum"),
            nodes: from_nodes::nodes(root),
            is_before_3: BEFORE_3.iter().any(|path| has(root, path)),
        }
    }

    /// A setting of `totem`, or its default. `None` if it is not a number.
    fn number(&self, key: &str, default: u64) -> Option<u64> {
        self.totem.value(key).map_or(Some(default), |value| value.parse().ok())
    }

    /// The token timeout that corosync uses, with what it adds for each node.
    fn token_ms(&self) -> Option<u64> {
        let default = if self.is_before_3 { TOKEN_BEFORE_3_MS } else { TOKEN_MS };
        let more_nodes = u64::try_from(self.nodes.len().saturating_sub(2)).unwrap_or(0);
        let coefficient = self.number("token_coefficient", TOKEN_COEFFICIENT_MS);
        let added = coefficient.unwrap_or(TOKEN_COEFFICIENT_MS).saturating_mul(more_nodes);
        Some(self.number("token", default)?.saturating_add(added))
    }

    /// The longest interruption that corosync survives, if cman can be set to it. corosync gives a
    /// node up only when the token timeout and then `consensus` have expired.
    fn tolerance_ms(&self) -> Option<u64> {
        let token = self.token_ms()?;
        let consensus = self.number("consensus", token.saturating_mul(6) / 5)?;
        let tolerance = token.saturating_add(consensus).saturating_sub(REUNION_MS);
        TOLERANCES.contains(&Duration::from_millis(tolerance)).then_some(tolerance)
    }
}

/// Whether a setting or section with this path is given.
fn has(section: &Element, path: &str) -> bool {
    match path.split_once('.') {
        Some((outer, rest)) => section.all(outer).any(|section| has(section, rest)),
        None => section.value(path).is_some() || section.all(path).next().is_some(),
    }
}

fn is_on(value: &str) -> bool {
    !["0", "no", "off", "none"].iter().any(|off| value.eq_ignore_ascii_case(off))
}

fn cluster_name<'a>(totem: &'a Element, not_converted: &mut Vec<NotConverted>) -> &'a str {
    totem.value("cluster_name").filter(|name| !name.is_empty()).unwrap_or_else(|| {
        let reason = format!(
            "is missing: the cluster is called {UNNAMED}; choose another name if there are several"
        );
        not_converted.push(NotConverted::new("totem.cluster_name", reason));
        UNNAMED
    })
}

/// Transport, ports, encryption and votes.
fn cman(
    source: &Source,
    device: Option<&Element>,
    not_converted: &mut Vec<NotConverted>,
) -> Element {
    let Source { totem, quorum, .. } = source;
    let is_multicast = is_multicast(source, not_converted);
    let is_two_node = is_two_node(source, device.is_some(), not_converted);
    let interface = from_nodes::interface(totem, 0);
    let interface = |key| interface.and_then(|interface| interface.value(key));
    let expected = if is_two_node { Some("1".to_owned()) } else { expected_votes(source, device) };
    let mut cman = Element::new("cman")
        .with_some("two_node", is_two_node.then_some(1))
        .with_some("expected_votes", expected);
    for key in QUORUM_OPTIONS {
        cman = cman.with_some(key, quorum.value(key));
    }
    cman = cman
        .with_some("port", interface("mcastport"))
        .with_some("transport", (!is_multicast).then_some("udpu"))
        .with_some("link_mode", link_mode(totem, not_converted))
        .with_some("ip_dscp", totem.value("ip_dscp").map(dscp));
    cman = if is_authenticated(source, not_converted) {
        cman.with("keyfile", totem.value("keyfile").unwrap_or(KEY_FILE))
    } else {
        cman.with("encryption", "off")
    };
    let multicast = Element::new("multicast")
        .with_some("addr", interface("mcastaddr"))
        .with_some("ttl", interface("ttl"));
    if is_multicast && !multicast.is_empty() { cman.containing(multicast) } else { cman }
}

fn is_multicast(source: &Source, not_converted: &mut Vec<NotConverted>) -> bool {
    let interfaces = || source.totem.all("interface");
    if interfaces().any(|interface| interface.value("broadcast").is_some_and(is_on)) {
        let reason = "is replaced: what concerns all nodes is sent to each node's own address";
        not_converted.push(NotConverted::new("totem.interface.broadcast", reason));
        return false;
    }
    match source.totem.value("transport") {
        Some("udp") => true,
        Some("udpu" | "knet") => false,
        Some(other) => {
            let reason = format!("{} is replaced by UDP", shown(other));
            not_converted.push(NotConverted::new("totem.transport", reason));
            true
        }
        None => source.is_before_3 || interfaces().any(|it| it.value("mcastaddr").is_some()),
    }
}

/// A hash alone authenticates the datagrams, and a cipher implies that.
fn is_authenticated(source: &Source, not_converted: &mut Vec<NotConverted>) -> bool {
    let Source { totem, .. } = source;
    let given = totem.value("secauth");
    let default = given.map_or(source.is_before_3, is_on);
    let uses = |key| totem.value(key).map(is_on);
    let uses = [uses("crypto_hash"), uses("crypto_cipher")];
    if given.is_none() && uses == [None, None] {
        // The default depends on the release of corosync. Since version 3, only knet encrypts.
        let is_knet = totem.value("transport").is_none_or(|transport| transport == "knet");
        let reason = if default { Some(DEFAULT_BEFORE_3) } else { is_knet.then_some(DEFAULT_OF_3) };
        not_converted.extend(reason.map(|reason| NotConverted::new("totem.secauth", reason)));
    }
    let is_authenticated = uses.iter().any(|uses| uses.unwrap_or(default));
    if is_authenticated && totem.value("keyfile").is_none() && totem.value("key").is_some() {
        let reason =
            format!("is not used: write it to a file, and name that instead of {KEY_FILE}");
        not_converted.push(NotConverted::new("totem.key", reason));
    }
    is_authenticated
}

/// The number of a class of service, which corosync also accepts by its name (RFC 2474, 2597 and
/// 3246). Other values stay as they are, for the message of the check.
fn dscp(value: &str) -> String {
    let number = match *value.as_bytes() {
        [b'c', b's', class @ b'0'..=b'7'] => 8 * (class - b'0'),
        [b'a', b'f', class @ b'1'..=b'4', drop @ b'1'..=b'3'] => {
            8 * (class - b'0') + 2 * (drop - b'0')
        }
        [b'e', b'f'] => 46,
        _ => return value.to_owned(),
    };
    number.to_string()
}

/// How messages travel if there are several networks.
fn link_mode<'a>(totem: &'a Element, not_converted: &mut Vec<NotConverted>) -> Option<&'a str> {
    let key = if totem.value("link_mode").is_some() { "link_mode" } else { "rrp_mode" };
    let mode = totem.value(key).filter(|&mode| is_on(mode))?;
    if matches!(mode, "active" | "passive") {
        return Some(mode);
    }
    let reason = format!("{} is replaced: messages travel on all networks", shown(mode));
    not_converted.push(NotConverted::new(path_of("totem", key), reason));
    None
}

/// corosync ignores the special mode of two nodes where there are more, or a quorum device.
fn is_two_node(source: &Source, has_device: bool, not_converted: &mut Vec<NotConverted>) -> bool {
    let nodes = source.nodes.len();
    if !source.quorum.value("two_node").is_some_and(is_on) {
        return false;
    }
    let reason = match nodes {
        0..=2 if has_device => {
            "is left out: the quorum device decides between two nodes".to_owned()
        }
        0..=2 => return true,
        _ => format!("is left out: there are {nodes} nodes"),
    };
    not_converted.push(NotConverted::new("quorum.two_node", reason));
    false
}

/// The expected votes. Here they include those of the quorum device.
fn expected_votes(source: &Source, device: Option<&Element>) -> Option<String> {
    let given = source.quorum.value("expected_votes")?;
    let (Some(device), Ok(expected)) = (device, given.parse::<u64>()) else {
        return Some(given.to_owned());
    };
    let nodes = u64::try_from(source.nodes.len()).unwrap_or(0);
    let votes = device.value("votes").and_then(|votes| votes.parse().ok());
    let votes = votes.unwrap_or_else(|| nodes.saturating_sub(1));
    Some(expected.saturating_add(votes).to_string())
}

/// The token time with what corosync adds for each node.
fn token(source: &Source, not_converted: &mut Vec<NotConverted>) -> Option<String> {
    let Some(given) = source.totem.value("token") else {
        let (here, there) = (TOKEN_DEFAULT.as_millis(), source.token_ms()?);
        let reason = format!("is not given: cman waits {here} ms, corosync waited {there} ms");
        not_converted.push(NotConverted::new("totem.token", reason));
        return None;
    };
    // What is no number stays as it is, for the message of the check.
    Some(source.token_ms().map_or_else(|| given.to_owned(), |token| token.to_string()))
}
