//! Fuzzes the parsers of the files with secrets that an operator provides: the key that encrypts
//! the cluster's traffic, the access keys of a bucket in a cloud's object store, and the options of
//! a fence device.

use crate::samples;
use cman_commands::options_syntax;
use cman_config::StoreKind;
use cman_crypto::{ClusterKey, KeyFile, key::KEY_SIZE};
use cman_witness::credentials::{self, Keys, key_file};

/// Gives the input to the parser of each kind of file.
pub fn check(bytes: &[u8]) {
    cluster_keys(bytes);
    for kind in [StoreKind::S3, StoreKind::Azure, StoreKind::Google] {
        bucket_keys(kind, bytes);
    }
    options_of_fence_device(bytes);
}

/// Checks that a parsed key file is unchanged after it is written and parsed again.
fn cluster_keys(bytes: &[u8]) {
    let Ok(keys) = KeyFile::parse(bytes) else { return };
    assert_eq!(KeyFile::parse(keys.to_text().as_bytes()), Ok(keys));
}

/// Checks that the access keys contain no line break, which would add a header to an HTTP request,
/// and that they are unchanged after they are encoded for the configuration and decoded again.
fn bucket_keys(kind: StoreKind, bytes: &[u8]) {
    let Ok(file) = key_file::KeyFile::parse(kind, bytes) else { return };
    let Ok(keys) = Keys::new(kind, file.settings) else { return };
    for name in [credentials::KEY_ID, credentials::REGION, credentials::ACCOUNT, credentials::SAS] {
        assert!(!keys.get(name).is_some_and(|value| value.contains(['\r', '\n'])), "{name}");
    }

    let Ok(encoded) = keys.encode() else { panic!("the keys cannot be encoded") };
    let Ok(decoded) = Keys::decode(kind, &encoded) else { panic!("the keys cannot be decoded") };
    assert_eq!(decoded.secrets(), keys.secrets());
    assert_eq!(decoded.expires_at(), keys.expires_at());
}

/// Checks that the file cannot inject options. A fence agent reads one `NAME=VALUE` from each line
/// of its input, so no option may contain a line break. The file must also not choose what the
/// agent does, or to which node.
fn options_of_fence_device(bytes: &[u8]) {
    for option in options_syntax::parse(bytes).unwrap_or_default() {
        assert!(!option.name.contains(['=', '\r', '\n', '\0']));
        assert!(!option.value.contains(['\r', '\n', '\0']));
        assert!(!["action", "nodename", "port", "plug"].contains(&&*option.name));
    }
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let mut cluster_keys = KeyFile::new(ClusterKey::from_random([7; KEY_SIZE]));
    cluster_keys.accept(ClusterKey::from_random([8; KEY_SIZE]).with_id(1));
    samples::texts(&[
        &cluster_keys.to_text(),
        "[default]\naws_access_key_id = id\r\naws_secret_access_key='a/#b=' # old\nregion: x\n",
        "Access key ID,Secret access key\nid,\"secret\"\n",
        r#"{"accessKey":"id","secretKey":"s","url":"h:9","expiration":"2030-01-01T00:00:00Z"}"#,
        "DefaultEndpointsProtocol=https;AccountName=a;AccountKey=aw==;EndpointSuffix=b\n",
        "BlobEndpoint=https://a.blob.b/;SharedAccessSignature=sv=1&se=2030-01-01T00%3A00Z&sig=s",
        r#"{"type":"service_account","private_key":"k"}"#,
        "\u{feff}; BMC\nexport password=\"a b\"\t; old\nusername: admin\n",
    ])
}
