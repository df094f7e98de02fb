//! Checks that this build can still talk to release 0.2.0, so that a cluster can be upgraded node
//! by node.
//!
//! `testing/releases/0.2.0` holds datagrams of that release for every kind of frame. This build
//! must decode them to the same values, and must produce the same bytes when it sends in that
//! release's wire version. A *frame* is one message of the protocol. The *session layer* packs
//! frames into datagrams and encrypts (*seals*) them, and *opens* them again at the receiver.
//!
//! `STORE_DATAGRAMS=1 cargo xtask test stored_datagrams` writes the files. It refuses to do so once
//! `releases.toml` lists the release.
#![cfg(test)]

// `samples` is a source file of the wire crate, so it refers to the frames as `crate::frame`.
use cman_wire::frame;

#[path = "../../cman-wire/src/tests/samples.rs"]
mod samples;

use cman_crypto::{Cipher, ClusterCipher, ClusterKey};
use cman_node::{
    Destination, Lane, Rejected, WIRE_VERSIONS,
    session_layer::{SessionLayer, SessionLayerConfig},
};
use cman_types::{Instant, Member, Prng};
use cman_wire::{Frame, HEADER_SIZE, Header, codec};
use core::time::Duration;
use data_encoding::HEXLOWER;
use frame::{
    Change, Configuration, DataProbe, Hello, HelloKind, MembershipReason, Nack, NackReason,
    Propose, Reject, RejectReason, Relay,
};
use std::{collections::BTreeMap, env, fs, path::PathBuf};

const RELEASE: &str = "0.2.0";
const WIRE_VERSION: u8 = 12;
const CLUSTER: &str = "alpha";
const KEY_ID: u8 = 7;
/// The name of the stored datagram that announces the end of a daemon. It contains no frames.
const LAST_WILL: &str = "LastWill";

/// The files, and the id of the key that sealed their datagrams.
const FILES: [(&str, Option<u8>); 2] =
    [("datagrams-encrypted.txt", Some(KEY_ID)), ("datagrams-plain.txt", None)];

type Datagrams = Vec<Vec<u8>>;

fn repository() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../..")
}

fn path_of(file: &str) -> PathBuf {
    repository().join("testing/releases").join(RELEASE).join(file)
}

fn cipher() -> ClusterCipher {
    ClusterCipher::new(CLUSTER, &[ClusterKey::from_random([0x5a; 32]).with_id(KEY_ID)])
}

/// Node 1 sends the datagrams, and node 2 receives them.
fn sender() -> Member {
    samples::members()[0]
}

fn session_layer(node: u32, key: Option<u8>, wire_versions: (u8, u8)) -> SessionLayer {
    let setup = SessionLayerConfig {
        me: samples::member_id(node),
        cluster_name: CLUSTER.to_owned(),
        peers: vec![samples::node(1), samples::node(2)],
        token: Duration::from_secs(2),
        keys: vec![key],
        wire_versions,
    };
    let mut layer = SessionLayer::new(setup, Box::new(cipher()), Prng::new(1));

    // Stored datagrams cannot answer a challenge, so their sender is trusted from the start.
    for member in &samples::members() {
        layer.mark_verified(Instant::ZERO, member);
    }
    layer
}

/// Returns the frame with each value of its enum field, so that the encoding of each is checked.
fn variants(frame: &Frame) -> Vec<Frame> {
    use MembershipReason::*;
    use NackReason::*;
    use RejectReason::*;
    match frame {
        Frame::Hello(hello) => [HelloKind::Candidate, HelloKind::Coordinator, HelloKind::Member]
            .map(|kind| Frame::Hello(Hello { kind, ..hello.clone() }))
            .into(),
        Frame::Nack(nack) => [Superseded, ProposerDelayed, NotAddressed, QuorumElsewhere]
            .map(|reason| Frame::Nack(Nack { reason, ..nack.clone() }))
            .into(),
        Frame::Reject(reject) => [DuplicateNode, NotConfigured, ConfigOlder, ConfigNewer]
            .into_iter()
            .chain([ConfigDiffers, WireVersion, RejoinDelayed, Disallowed, NoDataPath])
            .map(|reason| Frame::Reject(Reject { reason, ..reject.clone() }))
            .collect(),
        Frame::Propose(propose) => {
            let reasons = [Joined, Merged, Silent, Unresponsive, Left, Removed, Killed, Restarted];
            let reasons = reasons.into_iter().chain([Parted, Lagging, Ended]);
            let changes = reasons.map(|reason| Change { reason, ..propose.changes[0].clone() });
            vec![Frame::Propose(Propose { changes: changes.collect(), ..propose.clone() })]
        }
        _ => Vec::new(),
    }
}

/// Returns the frames of each test case. A case with a plain name, such as `Hello`, has one sample
/// of that kind. A case with a suffix, such as `Hello-variants`, has further forms of it.
fn cases() -> BTreeMap<String, Vec<Frame>> {
    let mut cases = BTreeMap::new();
    for frame in samples::all() {
        // The name of the enum's variant, such as `Hello`.
        let kind: String = format!("{frame:?}").chars().take_while(|&c| c != '(').collect();
        let (suffix, further_forms) = match &frame {
            Frame::Configuration(short) => {
                // 3,000 bytes need three datagrams.
                let content: Vec<u8> = (0..=250).cycle().take(3000).collect();
                let file = frame::ConfigFile { content: content.into(), ..short.file.clone() };
                let long = Configuration { file, ..short.clone() };
                ("in-parts", vec![Frame::Configuration(long)])
            }
            Frame::DataProbe(_) => ("padded", vec![Frame::DataProbe(DataProbe::both_ways(9, 200))]),
            Frame::Probe(_) => {
                let origin = samples::member_id(3);
                let target = samples::member_id(2);
                let relay = Relay { origin, target, frame: Box::new(frame.clone()) };
                ("relayed", vec![Frame::Relay(relay)])
            }
            _ => ("variants", variants(&frame)),
        };
        cases.insert(format!("{kind}-{suffix}"), further_forms);
        cases.insert(kind, vec![frame]);
    }
    cases.retain(|_, frames| !frames.is_empty());
    cases
}

/// Returns the datagrams that this build sends for each case, in the wire version of the release.
fn sealed(key: Option<u8>) -> BTreeMap<String, Datagrams> {
    let new_sender = || session_layer(1, key, (WIRE_VERSION, WIRE_VERSION));
    let seal = |(name, frames): (String, Vec<Frame>)| {
        let lane = if frames[0].uses_data_lane() { Lane::Data } else { Lane::Control };
        let is_for_all = matches!(frames[0], Frame::Heartbeat(_) | Frame::Hello(_));
        let receiver = (!is_for_all).then(|| samples::node(2));
        // The destination does not affect the bytes.
        let to = Destination::Multicast;
        let sent = new_sender().seal_in(WIRE_VERSION, to, receiver, lane, &frames);
        (name, sent.into_iter().map(|transmit| transmit.bytes).collect())
    };
    let will = (LAST_WILL.to_owned(), vec![new_sender().last_will()]);
    cases().into_iter().map(seal).chain([will]).collect()
}

/// Reads a file, in which each line has the name of a case and one datagram in hexadecimal.
fn stored(file: &str) -> BTreeMap<String, Datagrams> {
    let mut cases: BTreeMap<String, Datagrams> = BTreeMap::new();
    for line in fs::read_to_string(path_of(file)).unwrap().lines() {
        let (name, hex) = line.split_once(' ').unwrap();
        cases.entry(name.to_owned()).or_default().push(HEXLOWER.decode(hex.as_bytes()).unwrap());
    }
    cases
}

fn is_released(releases: &str) -> bool {
    let entry = format!("version=\"{RELEASE}\"");
    releases.lines().any(|line| line.replace(' ', "").starts_with(&entry))
}

fn store(file: &str, key: Option<u8>) {
    let releases = fs::read_to_string(repository().join("releases.toml")).unwrap();
    assert!(!is_released(&releases), "{RELEASE} is released, so its datagrams never change");

    let mut text = String::new();
    for (name, datagrams) in sealed(key) {
        text.extend(datagrams.iter().map(|bytes| format!("{name} {}\n", HEXLOWER.encode(bytes))));
    }
    fs::write(path_of(file), text).unwrap();
}

/// Delivers datagrams to a new receiver. Returns the frames that it passes on, and the receiver.
fn received(key: Option<u8>, datagrams: &Datagrams) -> (Vec<Frame>, SessionLayer) {
    let mut receiver = session_layer(2, key, WIRE_VERSIONS);
    let mut open = |bytes: &Vec<u8>| {
        let link = 0;
        let multicast = false;
        receiver.open(Instant::ZERO, link, sender().address, multicast, &mut bytes.clone())
    };
    let frames = datagrams.iter().flat_map(&mut open).map(|received| received.frame).collect();
    assert_eq!(receiver.rejected(), Rejected::default());
    (frames, receiver)
}

/// Decodes a datagram of the control lane without a session layer. That is needed for challenges
/// and responses, which a session layer consumes instead of passing them on.
fn decode_directly(datagram: &[u8]) -> Vec<Frame> {
    let (header, sealed) = Header::parse(datagram).unwrap();
    let control_lane = 0;
    let seal = cipher().derive(header.key, &header.sender, control_lane);
    let mut sealed = sealed.to_vec();
    let plain = seal.open(header.counter, &datagram[..HEADER_SIZE], &mut sealed).unwrap();
    codec::decode(header.wire_version, plain).unwrap().frames
}

#[test]
fn stored_datagrams_are_read_and_written_alike() {
    for (file, key) in FILES {
        if env::var_os("STORE_DATAGRAMS").is_some() {
            store(file, key);
        }
        let stored = stored(file);
        let sealed = sealed(key);
        let cases = cases();

        // An incomplete file would make the comparison below pass too easily.
        assert!(stored.contains_key(LAST_WILL) && stored["Configuration-in-parts"].len() > 2);
        let plain_names = stored.keys().filter(|name| !name.contains('-'));
        assert_eq!(plain_names.count(), 30, "29 kinds of frames, and the last will");

        for (name, datagrams) in &stored {
            let (frames, mut receiver) = received(key, datagrams);
            match name.as_str() {
                LAST_WILL => assert_eq!(receiver.poll_ended(), Some(sender().id)),
                "Challenge" | "ChallengeResponse" => {
                    assert_eq!(decode_directly(&datagrams[0]), cases[name])
                }
                _ => assert_eq!(frames, cases[name], "{file}: {name} is read differently"),
            }
            assert!(sealed[name] == *datagrams, "{file}: {name} is written differently");
        }
    }
}

#[test]
fn stored_datagrams_are_final_once_the_release_is_entered() {
    assert!(is_released("[[release]]\nversion = \"0.2.0\"\ncommit = \"1\"\n"));
    assert!(!is_released("# version = \"0.2.0\" comes next\n[[release]]\nversion = \"0.1.0\"\n"));
}
