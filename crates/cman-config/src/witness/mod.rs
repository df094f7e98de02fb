//! Reads and checks the element `witness` of `cluster.conf`.
//!
//! A witness is a tie-breaker that needs no server of its own. It is a log on storage that all
//! nodes can reach: a directory, a disk or a bucket. Its last record says which nodes have its
//! vote.

mod disk;

pub use disk::DISK_SLOTS_MAX;

use crate::{
    cluster_settings::WITNESS_POLL,
    code::Code,
    config::Config,
    diagnostic::Findings,
    fencing::Fencing,
    value::{self, child, span_of, tag_span},
};
use cman_types::{NodeId, NodeSet, secret::HIDDEN};
use core::{fmt, net::IpAddr, time::Duration};
use roxmltree::Node;

const POLL_DEFAULT_MS: u64 = 1000;
const ID_BYTES_MAX: usize = 64;

/// A witness: see `cman-witness(8)`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WitnessConfig {
    /// Where its log is.
    pub location: Location,
    /// The server of a bucket, if it is not the cloud provider's default.
    pub endpoint: Option<String>,
    /// Distinguishes its log from all others, and is the name of its directory.
    pub id: String,
    /// The keys of a bucket.
    pub credentials: Option<Credentials>,
    /// How often the nodes read the log.
    pub poll: Duration,
    /// An address that a node with a working network can ping, such as the gateway (W-17).
    pub ping: Option<IpAddr>,
    /// A new witness is on trial until these nodes have tested the storage. It has no vote during
    /// that time.
    pub trial: Option<NodeSet>,
    /// For a disk: the node that owns each slot, including former nodes (DW-09).
    pub slots: Vec<NodeId>,
    /// For a disk: the disks that fencing takes from a node. They come from the fence devices.
    pub fenced_disks: Vec<String>,
}

impl WitnessConfig {
    /// A witness with the default of each other setting.
    #[must_use]
    pub const fn new(location: Location, id: String) -> Self {
        Self {
            location,
            endpoint: None,
            id,
            credentials: None,
            poll: Duration::from_millis(POLL_DEFAULT_MS),
            ping: None,
            trial: None,
            slots: Vec::new(),
            fenced_disks: Vec::new(),
        }
    }

    /// Reads the address to ping.
    ///
    /// # Errors
    /// A clause that says what is wrong with it.
    pub fn parse_ping(text: &str) -> Result<IpAddr, &'static str> {
        // A name would need the DNS at the very moment when the network fails.
        let address: IpAddr = text.parse().map_err(|_| "it is not an IPv4 or IPv6 address")?;
        let address = address.to_canonical();
        let is_broadcast = matches!(address, IpAddr::V4(address) if address.is_broadcast());
        if address.is_loopback() || address.is_unspecified() {
            Err("each node would ping itself")
        } else if address.is_multicast() || is_broadcast {
            Err("it is not the address of a single machine")
        } else {
            Ok(address)
        }
    }
}

/// The keys of a bucket, in the encoding of `cman-witness`.
#[derive(Clone, PartialEq, Eq)]
pub struct Credentials(pub String);

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(HIDDEN)
    }
}

/// A kind of storage.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StoreKind {
    /// `file://`: a directory that each node has mounted.
    Directory,
    /// `disk://`: a block device that all nodes share.
    Disk,
    /// `s3://`: Amazon S3, or a server with its protocol.
    S3,
    /// `az://`: Azure Blob Storage.
    Azure,
    /// `gs://`: Google Cloud Storage.
    Google,
}

impl StoreKind {
    /// Whether it has a server and keys.
    #[must_use]
    pub const fn is_bucket(self) -> bool {
        !matches!(self, Self::Directory | Self::Disk)
    }
}

const SCHEMES: [(&str, StoreKind); 5] = [
    ("file://", StoreKind::Directory),
    ("disk://", StoreKind::Disk),
    ("s3://", StoreKind::S3),
    ("az://", StoreKind::Azure),
    ("gs://", StoreKind::Google),
];

/// The URL of a witness.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Location {
    /// The kind of storage.
    pub kind: StoreKind,
    /// The bucket or the container; empty for a directory or a disk.
    pub bucket: String,
    /// The path, without `/` at its ends. It is empty for the top of a bucket.
    pub path: String,
}

impl Location {
    /// Reads a URL.
    ///
    /// # Errors
    /// A clause that says what is wrong with it. It does not repeat the URL, which may contain a
    /// key.
    pub fn parse(url: &str) -> Result<Self, &'static str> {
        let of_scheme = |&(scheme, kind): &(&str, _)| Some((kind, url.strip_prefix(scheme)?));
        let (kind, rest) = SCHEMES
            .iter()
            .find_map(of_scheme)
            .ok_or("it does not begin with s3://, az://, gs://, file:// or disk://")?;
        let (bucket, path) = rest.split_once('/').unwrap_or((rest, ""));
        let path = path.trim_end_matches('/');
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
        let is_absolute = bucket.is_empty() && !path.is_empty();
        if kind == StoreKind::Directory && !is_absolute {
            Err("it must name an absolute directory, as in file:///mnt/nas/alpha")
        } else if kind == StoreKind::Disk && !is_absolute {
            Err("it must name an absolute path, as in disk:///dev/disk/by-partlabel/witness")
        } else if kind.is_bucket() && (bucket.is_empty() || !bucket.chars().all(is_plain)) {
            Err("the name of its bucket must consist of letters, digits, `-`, `_` and `.`")
        } else if path.contains(|c: char| c.is_control() || "?#".contains(c)) {
            Err("its path contains `?`, `#` or a control character")
        } else if !path.is_empty() && path.split('/').any(|part| ["", ".", ".."].contains(&part)) {
            Err("its path contains `//`, `.` or `..`")
        } else {
            Ok(Self { kind, bucket: bucket.to_owned(), path: path.to_owned() })
        }
    }

    /// The path of a directory or a disk.
    #[must_use]
    pub fn local_path(&self) -> String {
        format!("/{}", self.path)
    }

    /// Checks the server of a bucket.
    ///
    /// # Errors
    /// A clause that says what is wrong with it.
    pub fn check_endpoint(&self, endpoint: &str) -> Result<(), &'static str> {
        let rest = endpoint.strip_prefix("https://").or_else(|| endpoint.strip_prefix("http://"));
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_.:/[]".contains(c);
        match rest {
            _ if !self.kind.is_bucket() => Err("only a bucket has one"),
            None => Err("it does not begin with https:// or http://"),
            Some(rest) if rest.starts_with(['/', ':']) || rest.is_empty() => Err("it has no host"),
            Some(rest) if rest.chars().all(is_plain) => Ok(()),
            Some(_) => Err("it has more than a host, a port and a path"),
        }
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme =
            SCHEMES.iter().find(|(_, kind)| *kind == self.kind).map_or("", |entry| entry.0);
        let separator = if self.path.is_empty() { "" } else { "/" };
        write!(f, "{scheme}{}{separator}{}", self.bucket, self.path)
    }
}

impl Config {
    /// The witness, unless it is still on trial.
    #[must_use]
    pub fn voting_witness(&self) -> Option<&WitnessConfig> {
        self.witness.as_ref().filter(|witness| witness.trial.is_none())
    }

    /// Whether the cluster may go from this configuration to `next` in one change (W-10). Such a
    /// change may add or remove a *voter*, which is a witness or a `<quorumd>`, but not replace it:
    /// a node that misses the change would ask the old voter, and both halves could get quorum.
    ///
    /// # Errors
    /// The reason against it, as a clause.
    pub fn check_next_witness(&self, next: &Self) -> Result<(), &'static str> {
        // The location is a part of the identity, because a copy of the log can vote differently.
        let identity = |config: &Self| {
            let witness = config.voting_witness()?.clone();
            Some((witness.id, witness.location, witness.endpoint))
        };
        let has_voter = |config: &Self| identity(config).is_some() || config.has_quorumd;
        if identity(self) != identity(next) && has_voter(self) && has_voter(next) {
            return Err("it replaces one deciding vote with another, so a node that misses the \
                        change could act by the old one; remove that in a change of its own");
        }

        // On a disk, each node writes to a slot of its own, and a removed machine might still do
        // so. So slots may only be appended, and the id of a removed node may not return (DW-09).
        let both = self.voting_witness().zip(next.voting_witness());
        let returns = |id: &NodeId| self.node(*id).is_none() && next.node(*id).is_some();
        if both.is_some_and(|(present, next)| {
            !next.slots.starts_with(&present.slots) || present.slots.iter().any(returns)
        }) {
            return Err("it gives a slot on the disk of the witness to another machine, so two \
                        could write it; only append to `slots`, and give a new node a new id");
        }
        Ok(())
    }
}

const ADD_HELP: &str = "let `cman witness add` write this element";

/// Reads the element `witness`, if the file has one.
pub(crate) fn read(
    root: Node<'_, '_>,
    fencing: &Fencing,
    findings: &mut Findings<'_>,
) -> Option<WitnessConfig> {
    let element = child(root, "witness")?;
    let url = value::required(element, "url", "url=\"s3://BUCKET/NAME\"", findings);
    let id = value::required(element, "id", "it with `cman witness add`", findings);
    let poll = WITNESS_POLL.read(element, findings).unwrap_or(POLL_DEFAULT_MS);

    let text = |name| value::attribute(element, name).map(|found| found.value().trim().to_owned());
    let mut refuse = |name, why: &str| {
        let message = format!("`{name}` of the witness cannot be used: {why}");
        findings.report(Code::BadWitness, span_of(element, name), message, ADD_HELP);
    };
    let location = Location::parse(url?.value().trim()).map_err(|why| refuse("url", why)).ok()?;
    let id = id?.value().trim().to_owned();
    if !(1..=ID_BYTES_MAX).contains(&id.len())
        || !id.bytes().all(|byte| byte.is_ascii_alphanumeric())
    {
        refuse("id", "it must consist of 1 to 64 letters and digits");
    }

    let endpoint = text("endpoint");
    if let Some(Err(why)) = endpoint.as_ref().map(|endpoint| location.check_endpoint(endpoint)) {
        refuse("endpoint", why);
    }
    let credentials = text("credentials").map(Credentials);
    match (location.kind.is_bucket(), &credentials) {
        (false, Some(_)) => refuse("credentials", "only a bucket has them"),
        (true, None) => refuse("credentials", "a bucket needs them"),
        _ => {}
    }

    let ping = text("ping").and_then(|address| {
        WitnessConfig::parse_ping(&address).map_err(|why| refuse("ping", why)).ok()
    });
    let trial = text("trial").and_then(|ids| {
        let nodes = node_ids(&ids).map(NodeSet::from_iter);
        nodes.ok_or_else(|| refuse("trial", "it is not a list of node ids")).ok()
    });

    let is_disk = location.kind == StoreKind::Disk;
    let slots = if is_disk { text("slots") } else { None };
    let slots = slots.and_then(|ids| {
        let is_unique = |ids: &Vec<NodeId>| NodeSet::from_iter(ids.clone()).len() == ids.len();
        let owners = node_ids(&ids).filter(is_unique);
        owners.ok_or_else(|| refuse("slots", "it is not a list of distinct node ids")).ok()
    });
    let fenced_disks = if is_disk { fencing.fenced_disks() } else { Vec::new() };

    Some(WitnessConfig {
        location,
        endpoint,
        id,
        credentials,
        poll: Duration::from_millis(poll),
        ping,
        trial,
        slots: slots.unwrap_or_default(),
        fenced_disks,
    })
}

/// Parses a list of one or more node ids, separated by spaces.
fn node_ids(text: &str) -> Option<Vec<NodeId>> {
    let ids = text.split_whitespace().map(|id| NodeId::new(id.parse().ok()?));
    ids.collect::<Option<Vec<_>>>().filter(|ids| !ids.is_empty())
}

/// Reports the settings that cannot be combined with the witness.
pub(crate) fn check(
    root: Node<'_, '_>,
    config: &Config,
    fencing: &Fencing,
    findings: &mut Findings<'_>,
) {
    let (Some(element), Some(witness)) = (child(root, "witness"), &config.witness) else { return };
    disk::check(element, witness, config, fencing, findings);

    // `two_node` may stay while the witness is on trial, because the witness has no vote yet.
    let others = [
        ("`two_node`", config.two_node && witness.trial.is_none()),
        ("`<quorumd>`", config.has_quorumd),
        ("`auto_tie_breaker`", config.auto_tie_breaker.is_some()),
        ("`last_man_standing`", config.last_man_standing.is_some()),
    ];
    for (other, _) in others.into_iter().filter(|(_, is_set)| *is_set) {
        let message =
            format!("a witness cannot be combined with {other}: only one of them can decide");
        let help = format!("remove {other}, or the witness");
        findings.report(Code::OptionsExclude, tag_span(element), message, help);
    }

    if witness.credentials.is_some() && !config.encryption {
        let message = "without encryption, the credentials would travel to the nodes as plain text";
        let help = "remove encryption=\"off\", or use a directory as the witness";
        findings.report(Code::BadWitness, tag_span(element), message, help);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DIRECTORY: &str = "<witness url=\"file:///mnt/a\" id=\"a1\"/>";

    fn read(inside: &str) -> Result<Config, Vec<Code>> {
        let text = format!(
            "<cluster name=\"a\" config_version=\"1\">{inside}<clusternodes>\
             <clusternode name=\"n1\" nodeid=\"1\"/><clusternode name=\"n2\" nodeid=\"2\"/>\
             </clusternodes></cluster>"
        );
        let parsed = crate::parse("cluster.conf", text.as_bytes());
        parsed
            .map(|parsed| parsed.config)
            .map_err(|found| found.iter().map(|problem| problem.code).collect())
    }

    /// The vote of the witness is not among the expected votes of the file (W-02).
    #[test]
    fn a_witness_sets_the_period_and_leaves_the_votes() {
        let config = read(DIRECTORY).unwrap();
        assert_eq!((config.expected_votes, config.device_poll.as_millis()), (2, 1000));
        let bucket = "<witness url=\"s3://b/x/\" id=\"a1\" poll=\"1500\" credentials=\"hush\"/>";
        let config = read(bucket).unwrap();
        assert_eq!(config.device_poll.as_millis(), 1500);
        assert!(!format!("{config:?}").contains("hush"));
        assert_eq!(config.witness.unwrap().location.to_string(), "s3://b/x");
    }

    #[test]
    fn urls_are_checked() {
        for good in ["file:///a b/ü", "disk:///dev/a:0", "s3://b", "az://c/x/y", "gs://b.example/x"]
        {
            assert_eq!(Location::parse(good).unwrap().to_string(), good);
        }
        let bad = ["", "/a", "file://a/b", "file:///", "s3://", "s3://k:s@b", "az://c/x?sig=1"];
        for bad in bad.into_iter().chain(["disk://sda", "s3://b/../x", "s3://b//x", "file:///a\n"])
        {
            assert!(Location::parse(bad).is_err(), "{bad}");
        }
        let bucket = Location::parse("s3://b").unwrap();
        assert_eq!(bucket.check_endpoint("http://[::1]:9000/account"), Ok(()));
        for bad in ["host", "http://", "https://key:secret@host", "http://host/?sig=1"] {
            assert!(bucket.check_endpoint(bad).is_err(), "{bad}");
        }
    }

    /// A node pings this address to find out whether its own network works (W-17).
    #[test]
    fn only_the_address_of_another_machine_can_be_pinged() {
        for good in ["10.0.0.1", "2001:db8::1", "fe80::1"] {
            assert_eq!(WitnessConfig::parse_ping(good).unwrap().to_string(), good);
        }
        for bad in ["", "gateway", "127.0.0.1", "::", "::ffff:127.0.0.1", "ff02::1", "10.0.0.1/8"] {
            assert!(WitnessConfig::parse_ping(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn wrong_settings_are_errors() {
        for bad in [
            // The bucket has no credentials.
            "url=\"s3://b\" id=\"a\"",
            // The nodes have no slots on the disk.
            "url=\"disk:///dev/a\" id=\"a\"",
            // The id has other characters than letters and digits.
            "url=\"file:///a\" id=\"../a\"",
            // `trial` has a name in place of an id.
            "url=\"file:///a\" id=\"a\" trial=\"n1\"",
            // Only a bucket has an endpoint.
            "url=\"file:///a\" id=\"a\" endpoint=\"http://h\"",
        ] {
            assert_eq!(read(&format!("<witness {bad}/>")), Err(vec![Code::BadWitness]), "{bad}");
        }
        // Credentials need encryption.
        let plain =
            "<cman encryption=\"off\"/><witness url=\"s3://b\" id=\"a\" credentials=\"x\"/>";
        assert_eq!(read(plain), Err(vec![Code::BadWitness]));
    }

    /// Two tie-breakers could give quorum to different halves (W-10).
    #[test]
    fn a_witness_excludes_other_tie_breakers() {
        let two_node = "<cman two_node=\"1\"/>";
        let device = "<quorumd model=\"net\" host=\"q\"/>";
        for other in [two_node, device, "<cman auto_tie_breaker=\"1\"/>"] {
            assert_eq!(read(&format!("{other}{DIRECTORY}")), Err(vec![Code::OptionsExclude]));
        }
        let on_trial = DIRECTORY.replace("/>", " trial=\"1 2\"/>");
        assert!(read(&format!("{two_node}{on_trial}")).is_ok());
    }

    /// A node that misses the change would still use the old tie-breaker (W-10).
    #[test]
    fn one_change_cannot_replace_a_tie_breaker_with_another() {
        let device = "<quorumd model=\"net\" host=\"q\"/>";
        let may = |from: &str, to: &str| read(from).unwrap().check_next_witness(&read(to).unwrap());
        let moved = DIRECTORY.replace("/mnt", "/srv");
        for (from, to) in [("", DIRECTORY), (DIRECTORY, ""), (device, device)] {
            assert_eq!(may(from, to), Ok(()), "{from} {to}");
        }

        let other = DIRECTORY.replace("a1", "a2");
        for (from, to) in
            [(DIRECTORY, &*other), (DIRECTORY, &moved), (DIRECTORY, device), (device, DIRECTORY)]
        {
            assert!(may(from, to).is_err(), "{from} {to}");
        }
    }
}
