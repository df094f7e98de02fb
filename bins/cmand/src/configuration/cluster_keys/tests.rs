//! Tests of key rotation, with a real key file for each node.
//!
//! A new key is *staged* in a file, and travels with the next proposed configuration. A node that
//! *stores* the proposal accepts the new key, and seals with it once it *switches*. Later it
//! *retires* the earlier keys. Keys have ids: all nodes begin with key 0, and each new key gets the
//! next id. `ClusterKeys::ids` lists the accepted keys, beginning with the one that the node seals
//! with; `None` means unencrypted.

use super::*;
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;

/// The text of every proposal. It is only sealed and opened, never parsed.
const CONTENT: &[u8] = b"<cluster/>";

/// Each test key is one byte, repeated. This is the byte of the key with which all nodes begin.
const FIRST_KEY: u8 = 7;
const SECOND_KEY: u8 = 8;
const THIRD_KEY: u8 = 9;

fn write_key(path: &Path, byte: u8) {
    key_file::write(path, &KeyFile::new(ClusterKey::from_random([byte; 32]))).unwrap();
}

/// A configuration whose `<cman>` element has the attributes `cman`.
fn config(version: u64, cman: &str) -> Parsed {
    let text = format!(
        "<cluster name=\"alpha\" config_version=\"{version}\"><cman {cman}/><clusternodes>\
         <clusternode name=\"n1\" nodeid=\"1\"/></clusternodes></cluster>"
    );
    cman_config::parse("cluster.conf", text.as_bytes()).unwrap()
}

/// A node with the key file `NAME.key`, which has one key.
struct Machine {
    keys: ClusterKeys,
    path: PathBuf,
}

impl Machine {
    fn new(dir: &Path, name: &str) -> Self {
        let path = dir.join(format!("{name}.key"));
        write_key(&path, FIRST_KEY);
        let keys = ClusterKeys::read(Some(path.clone()), &config(1, "").config, None, &[]).unwrap();
        Self { keys, path }
    }

    /// Opens a sealed configuration and stores its key. Returns the id of that key.
    fn store(&self, parsed: &Parsed, sealed: &[u8]) -> Result<Option<u8>, String> {
        let (key, content) = self.keys.open(sealed).ok_or("sealed with another key")?;
        assert_eq!(crate::configuration::lineage::detach(&content).0, CONTENT);
        let id = key.identify(parsed);
        self.keys.prepare(&parsed.config, id, key)
    }
}

fn propose(keys: &ClusterKeys, parsed: &Parsed) -> ConfigFile {
    keys.seal_proposal(parsed, CONTENT, &Lineage::of(parsed, b""), NodeId::MIN).unwrap()
}

#[test]
fn a_key_is_distributed_activated_and_retired() {
    let dir = tempfile::tempdir().unwrap();
    let [a, b, absent] = ["a", "b", "absent"].map(|name| Machine::new(dir.path(), name));
    let next = KeyFile::next_path(&a.path, CONTENT);
    write_key(&next, SECOND_KEY);
    let config = config(2, "");
    let proposal = propose(&a.keys, &config);

    for node in [&a, &b] {
        assert_eq!(node.store(&config, &proposal.content), Ok(Some(1)));
        assert_eq!(node.keys.ids(), [Some(0), Some(1)], "it seals with the old key");
        let restarted =
            ClusterKeys::read(Some(node.path.clone()), &config.config, None, &[]).unwrap();
        assert_eq!(restarted.ids(), [Some(0), Some(1)]);

        node.keys.switch(proposal.id).unwrap();
        assert_eq!(node.keys.ids(), [Some(1), Some(0)]);
        assert!(node.keys.accepts_others());
    }
    assert!(!next.exists());

    // A node that was absent has only the old key, which still opens what the members send.
    let sealed = b.keys.seal(CONTENT).unwrap();
    assert_eq!(absent.store(&config, &sealed), Ok(Some(1)));

    b.keys.retire_others().unwrap();
    assert_eq!(key_file::read(&b.path).unwrap().keys().len(), 1);
    assert_eq!(b.keys.open(&proposal.content), None, "the old key is refused");
    assert!(!b.keys.accepts_others());
}

#[test]
fn encryption_starts_only_with_the_same_key_everywhere() {
    let dir = tempfile::tempdir().unwrap();
    let [mut a, mut b] = ["a", "b"].map(|name| Machine::new(dir.path(), name));
    for node in [&mut a, &mut b] {
        let off = config(1, "encryption=\"off\"");
        node.keys = ClusterKeys::read(Some(node.path.clone()), &off.config, None, &[]).unwrap();
        assert_eq!(node.keys.ids(), [None]);
    }

    let on = config(2, "");
    let proposal = propose(&a.keys, &on);
    let secret = ClusterKey::from_random([FIRST_KEY; 32]).to_file_text();
    let secret = secret.trim_end().as_bytes();
    assert!(
        !proposal.content.windows(secret.len()).any(|part| part == secret),
        "the key must not cross an unencrypted network"
    );

    // A node accepts the proposal only while its key file has the proposer's key.
    assert_eq!(b.store(&on, &proposal.content), Ok(Some(0)));
    write_key(&b.path, THIRD_KEY);
    assert!(b.store(&on, &proposal.content).unwrap_err().contains("has another key"));
    fs::remove_file(&b.path).unwrap();
    assert!(b.store(&on, &proposal.content).unwrap_err().contains("cannot read the cluster's key"));
}

#[test]
fn encryption_ends_and_nodes_that_were_absent_follow() {
    let dir = tempfile::tempdir().unwrap();
    let [a, absent] = ["a", "absent"].map(|name| Machine::new(dir.path(), name));
    let off = config(2, "encryption=\"off\"");
    let proposal = propose(&a.keys, &off);

    assert_eq!(a.store(&off, &proposal.content), Ok(None));
    a.keys.switch(proposal.id).unwrap();
    assert_eq!(a.keys.ids(), [None]);
    assert_eq!(absent.store(&off, &a.keys.seal(CONTENT).unwrap()), Ok(None));
}

#[test]
fn the_key_moves_to_another_file() {
    let dir = tempfile::tempdir().unwrap();
    let [old, new] = ["old", "new"].map(|name| dir.path().join(name));
    write_key(&old, FIRST_KEY);
    let config = |version, path: &Path| config(version, &format!("keyfile=\"{}\"", path.display()));
    let keys = ClusterKeys::read(None, &config(1, &old).config, None, &[]).unwrap();

    let moved = config(2, &new);
    let proposal = propose(&keys, &moved);
    let (key, _) = keys.open(&proposal.content).unwrap();
    assert_eq!(keys.prepare(&moved.config, proposal.id, key.clone()), Ok(Some(0)));
    keys.switch(proposal.id).unwrap();
    assert_eq!(key_file::read(&new).unwrap(), key_file::read(&old).unwrap());

    // A move must not overwrite a file that holds a different key.
    write_key(&old, THIRD_KEY);
    assert!(
        keys.prepare(&config(3, &old).config, proposal.id, key)
            .unwrap_err()
            .contains("has another key")
    );
}

#[test]
fn key_readable_by_others_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("cman.key");
    write_key(&path, FIRST_KEY);
    fs::set_permissions(&path, Permissions::from_mode(0o640)).unwrap();
    assert!(matches!(key_file::read(&path), Err(KeyFileError::Exposed { mode: 0o640, .. })));
    let text = key_file::read(dir.path()).unwrap_err().to_string();
    assert!(text.contains("it is a directory, not a file"), "{text}");
}

#[test]
fn a_rotation_succeeds_after_a_refused_one() {
    let dir = tempfile::tempdir().unwrap();
    let [a, b] = ["a", "b"].map(|name| Machine::new(dir.path(), name));
    let next = KeyFile::next_path(&a.path, CONTENT);

    // Only `a` stores this key, so the cluster does not switch.
    write_key(&next, SECOND_KEY);
    let refused = config(2, "");
    assert_eq!(a.store(&refused, &propose(&a.keys, &refused).content), Ok(Some(1)));

    write_key(&next, THIRD_KEY);
    let config = config(3, "");
    let proposal = propose(&a.keys, &config);
    assert_eq!(a.store(&config, &proposal.content), Ok(Some(2)));
    assert_eq!(b.store(&config, &proposal.content), Ok(Some(2)));
}

#[test]
fn a_key_staged_for_another_configuration_is_not_proposed() {
    let dir = tempfile::tempdir().unwrap();
    let a = Machine::new(dir.path(), "a");
    let next = KeyFile::next_path(&a.path, b"a rotation that was interrupted");
    write_key(&next, SECOND_KEY);
    let config = config(2, "");
    let proposal = propose(&a.keys, &config);

    assert_eq!(a.store(&config, &proposal.content), Ok(Some(0)));
    assert!(!a.keys.switch(proposal.id).unwrap(), "the key stays");
}

/// Proposes the configuration of this version with a new key, which all these nodes store.
/// The first node is the proposer. Version 1 has key 0, so the new key gets the id `version - 1`.
fn store_new_key(nodes: &[&Machine], version: u8) -> ConfigId {
    let key = KeyFile::new(ClusterKey::from_random([100 + version; 32]));
    key_file::write(&KeyFile::next_path(&nodes[0].path, CONTENT), &key).unwrap();
    let config = config(version.into(), "");
    let proposal = propose(&nodes[0].keys, &config);
    for node in nodes {
        assert_eq!(node.store(&config, &proposal.content), Ok(Some(version - 1)));
    }
    proposal.id
}

/// Makes these nodes switch to a new key, whose id is `version - 1`.
fn rotate(nodes: &[&Machine], version: u8) {
    let id = store_new_key(nodes, version);
    for node in nodes {
        assert!(node.keys.switch(id).unwrap());
    }
}

#[test]
fn a_member_that_retired_earlier_keys_first_opens_a_proposal() {
    let dir = tempfile::tempdir().unwrap();
    let [a, b] = ["a", "b"].map(|name| Machine::new(dir.path(), name));
    rotate(&[&a, &b], 2);
    b.keys.retire_others().unwrap();
    // `rotate` asserts that `b` opens this proposal and switches to its key.
    rotate(&[&a, &b], 3);
}

#[test]
fn an_absent_node_opens_a_configuration_whichever_key_it_has() {
    let dir = tempfile::tempdir().unwrap();
    let [a, first, second] = ["a", "first", "second"].map(|name| Machine::new(dir.path(), name));
    // `first` keeps only key 0, and `second` ends up with only key 1. `a` goes on to key 2.
    rotate(&[&a, &second], 2);
    second.keys.retire_others().unwrap();
    rotate(&[&a], 3);
    let sealed = a.keys.seal(CONTENT).unwrap();

    for absent in [first, second] {
        assert_eq!(absent.store(&config(3, ""), &sealed), Ok(Some(2)));
    }
}

#[test]
fn the_key_of_a_stored_configuration_is_not_retired() {
    let dir = tempfile::tempdir().unwrap();
    let [a, b] = ["a", "b"].map(|name| Machine::new(dir.path(), name));
    rotate(&[&a, &b], 2);
    // Key 1 is current, and key 2 is stored but not yet in force, so only key 0 may be retired.
    let id = store_new_key(&[&a, &b], 3);
    b.keys.retire_others().unwrap();

    assert_eq!(b.keys.ids(), [Some(1), Some(2)]);
    assert_eq!(key_file::read(&b.path).unwrap().keys().len(), 2, "a restart needs it");
    for node in [&a, &b] {
        node.keys.switch(id).unwrap();
    }
    assert_eq!(b.keys.ids(), [Some(2), Some(1)], "the retired key does not return");
    assert!(b.keys.open(&a.keys.seal_for_present_key(CONTENT).unwrap()).is_some());
}

#[test]
fn earlier_keys_do_not_open_what_is_sealed_for_the_present_one() {
    let dir = tempfile::tempdir().unwrap();
    let [a, absent] = ["a", "absent"].map(|name| Machine::new(dir.path(), name));
    rotate(&[&a], 2);
    assert_eq!(absent.keys.open(&a.keys.seal_for_present_key(CONTENT).unwrap()), None);
}

#[test]
fn a_replaced_proposal_without_encryption_leaves_something_to_retire() {
    let dir = tempfile::tempdir().unwrap();
    let a = Machine::new(dir.path(), "a");
    let store = |config: Parsed| {
        a.store(&config, &propose(&a.keys, &config).content).unwrap();
    };

    store(config(2, ""));
    // The node never switches, so each proposal replaces the one before. The first needed only the
    // current key, but the second has made the node accept unencrypted datagrams.
    store(config(2, "encryption=\"off\""));
    assert!(!a.keys.accepts_others());
    store(config(2, ""));
    assert!(a.keys.accepts_others(), "the node accepts datagrams without encryption");
}

#[test]
fn an_outdated_exposed_or_missing_key_file_is_reported() {
    let dir = tempfile::tempdir().unwrap();
    let node = Machine::new(dir.path(), "a");
    let earlier = fs::read(&node.path).unwrap();
    let next = KeyFile::next_path(&node.path, CONTENT);
    write_key(&next, SECOND_KEY);
    let proposal = propose(&node.keys, &config(2, ""));
    node.store(&config(2, ""), &proposal.content).unwrap();
    assert_eq!(node.keys.file_problem(), None, "during a rotation");
    node.keys.switch(proposal.id).unwrap();
    assert_eq!(node.keys.file_problem(), None, "after it");

    let present = fs::read(&node.path).unwrap();
    fs::write(&node.path, earlier).unwrap();
    assert!(node.keys.file_problem().unwrap().contains("has another key"));
    fs::write(&node.path, present).unwrap();
    assert_eq!(node.keys.file_problem(), None, "repaired");

    fs::set_permissions(&node.path, Permissions::from_mode(0o644)).unwrap();
    assert!(node.keys.file_problem().unwrap().contains("has mode 0644"));
    fs::remove_file(&node.path).unwrap();
    assert!(node.keys.file_problem().unwrap().contains("cannot be read"));
}

#[test]
fn a_key_that_a_tool_has_written_is_found_and_can_be_undone() {
    let dir = tempfile::tempdir().unwrap();
    let node = Machine::new(dir.path(), "a");
    let present = fs::read(&node.path).unwrap();
    assert_eq!(node.keys.replacement().unwrap(), None);

    // A tool writes raw random bytes, which count as a key.
    fs::write(&node.path, [0x80; 160]).unwrap();
    assert_eq!(node.keys.replacement().unwrap(), Some(ClusterKey::from_random([0x80; 32])));

    fs::write(&node.path, "no key").unwrap();
    assert!(matches!(node.keys.replacement(), Err(KeyFileError::Invalid { .. })));

    node.keys.restore_file().unwrap();
    assert_eq!(fs::read(&node.path).unwrap(), present);
}
