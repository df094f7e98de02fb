//! Fuzzes the conversion between `corosync.conf` and cman's own `cluster.conf`, which is XML.
//!
//! An operator imports a `corosync.conf` when migrating from corosync, and the tool pcs writes one
//! for the daemon.

use crate::samples;
use cman_config::EditableFile;
use cman_edit::{corosync_users, from_corosync, import_corosync, is_same_corosync, to_corosync};

const SEED: &str = "\
totem {\nversion: 2\ncluster_name: lab\nconfig_version: 3\ntransport: knet\ntoken: 3000\n\
token_coefficient: 650\nconsensus: 4000\ncrypto_cipher: aes256\ncrypto_hash: sha256\n\
netmtu: 1400\nip_version: ipv4\ninterface {\nlinknumber: 0\nmcastport: 5405\n}\n}\n\
nodelist {\nnode {\nring0_addr: 10.0.0.1\nring1_addr: 10.0.1.1\nname: n1\nnodeid: 1\n}\n\
node {\nring0_addr: n2\nring1_addr: m2\nnodeid: 2\nquorum_votes: 1\n}\n}\n# A comment.\n";

/// Checks that the conversion gives well-formed XML, whatever the values contain. If that XML can
/// be exported as a `corosync.conf`, the export must be importable again.
pub fn check(bytes: &[u8]) {
    let Ok(file) = EditableFile::read("corosync.conf", bytes) else { return };
    let _users = corosync_users(&file);

    for converted in [from_corosync(&file), import_corosync(&file)].into_iter().flatten() {
        assert!(is_same_corosync(&file, &file));
        let Ok(converted) = EditableFile::read("cluster.conf", converted.text.as_bytes()) else {
            panic!("the result is no text:\n{}", converted.text);
        };
        assert!(converted.document().is_ok(), "the result is no XML:\n{}", converted.text());

        let Ok(exported) = to_corosync(&converted) else { continue };
        let exported_file = EditableFile::read("corosync.conf", exported.text.as_bytes());
        let is_readable = exported_file.is_ok_and(|file| from_corosync(&file).is_ok());
        assert!(is_readable, "the export cannot be imported:\n{}", exported.text);
    }
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let quorum = "quorum {\nprovider: corosync_votequorum\n";
    let options = "two_node: 1\nwait_for_all: 0\nexpected_votes: 2\nauto_tie_breaker: 1\n\
                   last_man_standing: 1\n}\nuidgid {\nuid: hacluster\ngid: 189\n}\n";
    let device = "device {\nmodel: net\nvotes: 1\nnet {\nhost: q\nalgorithm: ffsplit\n}\n}\n}\n";
    samples::texts(&[SEED, &[SEED, quorum, options].concat(), &[SEED, quorum, device].concat()])
}
