//! Converts a `corosync.conf` into a `cluster.conf`.
//!
//! Most functions here derive one setting of the result. When a setting is dropped or changes its
//! meaning, they add a note for the operator to `not_converted`. A malformed value is copied as it
//! is, so that the later validation of the result can report it.
//!
//! The *token timeout* is how long a node may be silent before it is suspected. The *tolerance* is
//! the longest network outage that a cluster survives without losing a node.

use super::{
    Converted, NotConverted, TOKEN_COEFFICIENT_MS, TOKEN_MS, device, from_nodes,
    settings::{QUORUM_OPTIONS, list_unconverted, path_of},
};
use crate::{element::Element, error::EditError};
use cman_config::{EditableFile, TOKEN_DEFAULT, TOLERANCES, shown};
use core::time::Duration;
use std::collections::BTreeSet;

/// The default path of corosync's key.
const KEY_FILE: &str = "/etc/corosync/authkey";
/// The name for a cluster whose file gives none, as was usual with corosync 1.
const UNNAMED: &str = "cluster";
/// The default token timeout of corosync 1 and 2.
const TOKEN_BEFORE_V3_MS: u64 = 1000;
/// Roughly how long corosync's nodes need to find each other again after an outage.
pub(super) const RECONNECT_MS: u64 = 1000;
/// A file with any of these settings or sections was written for corosync 1 or 2. That matters
/// because those versions authenticate and use multicast by default, while version 3 does neither.
const PATHS_BEFORE_V3: [&str; 6] =
    ["aisexec", "amf", "compatibility", "service", "totem.interface.member", "totem.vsftype"];
/// The notes for a file that says nothing about encryption.
const ENCRYPTION_NOTE_BEFORE_V3: &str =
    "is not given: datagrams are authenticated, as by corosync 1 and 2";
const ENCRYPTION_NOTE_V3: &str = "is not given: datagrams are NOT encrypted, as by corosync up to \
                            3.1.10; later releases encrypt, so set it to `on` or `off`";

const ENCRYPTION_NOTE_IMPORT: &str = "is off, but cman encrypts: run `cman key create` on one \
                                      node, and copy the key to the others";

/// Converts a `corosync.conf` into a `cluster.conf`. The result is not validated, and may for
/// example have no nodes. Use [`cman_config::parse`] to check it.
pub fn from_corosync(file: &EditableFile) -> Result<Converted, EditError> {
    let (cluster, not_converted) = convert(file)?;
    Ok(Converted { text: text_of(&cluster), not_converted })
}

/// Converts like [`from_corosync`], but keeps the cluster's tolerance instead of its token timeout.
/// With the same token timeout, cman would tolerate much shorter outages than corosync.
///
/// This function is for an operator's import. When a tool such as pcs has written the file, the
/// daemon of each node converts it by itself, and keeps the times that the tool has asked for. So
/// the daemon must use [`from_corosync`].
pub fn import_corosync(file: &EditableFile) -> Result<Converted, EditError> {
    let (mut cluster, mut not_converted) = convert(file)?;
    if let Some(tolerance_ms) = Source::of(&Element::parse(file)?).tolerance_ms() {
        // The tolerance replaces `<totem>`, whose only setting is the token timeout.
        let replaced_settings = ["totem.token", "totem.consensus"];
        not_converted.retain(|note| !replaced_settings.contains(&note.setting.as_str()));
        cluster.children.retain(|child| child.name != "totem");
        cluster = cluster.with("tolerance", tolerance_ms);
    }

    // Unlike the daemon, an operator can give the nodes a key. So an import always encrypts.
    for cman in cluster.children.iter_mut().filter(|child| child.value("encryption").is_some()) {
        *cman = cman.clone().lacking("encryption");
        not_converted.retain(|note| note.setting != "totem.secauth");
        not_converted.push(NotConverted::new("totem.crypto_cipher", ENCRYPTION_NOTE_IMPORT));
    }
    Ok(Converted { text: text_of(&cluster), not_converted })
}

/// The text of a `cluster.conf` with this root element.
pub(super) fn text_of(cluster: &Element) -> String {
    format!("<?xml version=\"1.0\"?>{}\n", cluster.text("\n", "  "))
}

/// Returns the root element of the `cluster.conf`, and the notes about what was not converted.
pub(super) fn convert(file: &EditableFile) -> Result<(Element, Vec<NotConverted>), EditError> {
    let root = Element::parse(file)?;
    let mut not_converted = Vec::new();
    list_unconverted(&root, "", &mut not_converted);

    let source = Source::of(&root);
    let device = device::from_corosync(&source.quorum, &mut not_converted);
    let cman = cman_element(&source, device.as_ref(), &mut not_converted);
    let token = token(&source, &mut not_converted);

    // In corosync, version 0 means that the file has no version.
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

    // A setting that several sections have is reported only once.
    let mut seen = BTreeSet::new();
    not_converted.retain(|note| seen.insert((note.setting.clone(), note.reason.clone())));
    Ok((cluster.containing(nodes), not_converted))
}

/// The sections of a `corosync.conf` that are converted.
struct Source {
    totem: Element,
    quorum: Element,
    nodes: Vec<Element>,
    is_before_v3: bool,
}

impl Source {
    fn of(root: &Element) -> Self {
        Self {
            totem: root.merged("totem"),
            quorum: root.merged("quorum"),
            nodes: from_nodes::nodes(root),
            is_before_v3: PATHS_BEFORE_V3.iter().any(|path| has(root, path)),
        }
    }

    /// A numeric setting of `totem`, or `default` if it is missing. Returns `None` if it is
    /// malformed.
    fn number(&self, key: &str, default: u64) -> Option<u64> {
        self.totem.value(key).map_or(Some(default), |value| value.parse().ok())
    }

    /// The token timeout that corosync really uses. It adds `token_coefficient` for each node after
    /// the second.
    fn token_ms(&self) -> Option<u64> {
        let default = if self.is_before_v3 { TOKEN_BEFORE_V3_MS } else { TOKEN_MS };
        let more_nodes = u64::try_from(self.nodes.len().saturating_sub(2)).unwrap_or(0);
        let coefficient = self.number("token_coefficient", TOKEN_COEFFICIENT_MS);
        let added = coefficient.unwrap_or(TOKEN_COEFFICIENT_MS).saturating_mul(more_nodes);
        Some(self.number("token", default)?.saturating_add(added))
    }

    /// The longest outage that corosync survives, or `None` if that is outside the range that cman
    /// allows for a tolerance. corosync drops a node only after both the token timeout and then
    /// `consensus` have expired.
    fn tolerance_ms(&self) -> Option<u64> {
        let token = self.token_ms()?;
        // By default, `consensus` is 1.2 times the token timeout.
        let consensus = self.number("consensus", token.saturating_mul(6) / 5)?;
        let tolerance = token.saturating_add(consensus).saturating_sub(RECONNECT_MS);
        TOLERANCES.contains(&Duration::from_millis(tolerance)).then_some(tolerance)
    }
}

/// Whether `section` contains a setting or section with this dotted path.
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

/// Builds `<cman>`, which has the settings for votes, transport and encryption.
fn cman_element(
    source: &Source,
    device: Option<&Element>,
    not_converted: &mut Vec<NotConverted>,
) -> Element {
    let Source { totem, quorum, .. } = source;
    let is_multicast = is_multicast(source, not_converted);
    let is_two_node = is_two_node(source, device.is_some(), not_converted);
    let first_interface = from_nodes::interface(totem, 0);
    let interface = |key| first_interface.and_then(|interface| interface.value(key));

    // In both formats, the expected votes include those of the quorum device.
    let expected = if is_two_node { Some("1") } else { quorum.value("expected_votes") };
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
        None => {
            source.is_before_v3
                || interfaces().any(|interface| interface.value("mcastaddr").is_some())
        }
    }
}

/// Whether corosync authenticates its datagrams, in which case cman is to encrypt its own. corosync
/// does so if it uses a hash or a cipher. `secauth` sets the default for both.
fn is_authenticated(source: &Source, not_converted: &mut Vec<NotConverted>) -> bool {
    let Source { totem, .. } = source;
    let secauth = totem.value("secauth").map(is_on);
    let uses_hash = totem.value("crypto_hash").map(is_on);
    let uses_cipher = totem.value("crypto_cipher").map(is_on);

    // If the file says nothing, the answer depends on the release of corosync, so the operator is
    // told what was assumed. In version 3, only the transport knet can encrypt at all.
    if secauth.is_none() && uses_hash.is_none() && uses_cipher.is_none() {
        if source.is_before_v3 {
            not_converted.push(NotConverted::new("totem.secauth", ENCRYPTION_NOTE_BEFORE_V3));
        } else if totem.value("transport").is_none_or(|transport| transport == "knet") {
            not_converted.push(NotConverted::new("totem.secauth", ENCRYPTION_NOTE_V3));
        }
    }

    let default = secauth.unwrap_or(source.is_before_v3);
    let is_authenticated = uses_hash.unwrap_or(default) || uses_cipher.unwrap_or(default);
    if is_authenticated && totem.value("keyfile").is_none() && totem.value("key").is_some() {
        let reason =
            format!("is not used: write it to a file, and name that instead of {KEY_FILE}");
        not_converted.push(NotConverted::new("totem.key", reason));
    }
    is_authenticated
}

/// Translates the name of a DSCP class, such as `cs6`, `af11` or `ef`, into its number (RFC 2474,
/// 2597 and 3246). Any other value is returned unchanged.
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

/// Whether messages travel on all networks (`active`) or on one at a time (`passive`). Older files
/// call this setting `rrp_mode`.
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

/// Whether `two_node` is in effect. corosync ignores it if there are more than two nodes, or if
/// there is a quorum device.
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

/// The token timeout for `cluster.conf`, or `None` if the file leaves it at the default.
fn token(source: &Source, not_converted: &mut Vec<NotConverted>) -> Option<String> {
    let Some(given) = source.totem.value("token") else {
        let cman_ms = TOKEN_DEFAULT.as_millis();
        let corosync_ms = source.token_ms()?;
        let reason =
            format!("is not given: cman waits {cman_ms} ms, corosync waited {corosync_ms} ms");
        not_converted.push(NotConverted::new("totem.token", reason));
        return None;
    };
    Some(source.token_ms().map_or_else(|| given.to_owned(), |token| token.to_string()))
}
