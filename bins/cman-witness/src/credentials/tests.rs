//! Tests that the access keys of buckets are read from the files that providers and tools hand out.

use super::{
    key_file::{KeyFile, Server},
    *,
};
use StoreKind::{Azure, Google, S3};

/// Reads a key file, and passes the keys through their encoding for the configuration and back.
fn read(kind: StoreKind, text: impl AsRef<[u8]>) -> Result<Keys, String> {
    let keys = Keys::new(kind, KeyFile::parse(kind, text.as_ref())?.settings)?;
    Keys::decode(kind, &keys.encode().unwrap())
}

/// The settings that are read from a key file, each as `NAME=VALUE`.
fn keys(kind: StoreKind, text: impl AsRef<[u8]>) -> Result<Vec<String>, String> {
    Ok(read(kind, text)?.0.iter().map(|(name, value)| format!("{name}={value}")).collect())
}

#[test]
fn keys_of_s3_are_read_as_they_are_handed_out_and_other_secrets_stay_behind() {
    for text in [
        "[default]\naws_access_key_id = id\r\naws_secret_access_key\t= a/#b=\n",
        "# x\nexport AWS_ACCESS_KEY_ID=id\nAWS_SECRET_ACCESS_KEY='a/#b='\nDB=hush",
        "access_key_id = id  # of May\nsecret_access_key = \"a/#b=\" ; secret",
        "export AWS_ACCESS_KEY_ID=\"id\";\rexport AWS_SECRET_ACCESS_KEY='a/#b=';\r",
        "Access key ID,Secret access key\r\nid,a/#b=\r\n",
        "sep=;\nPassword;Access key ID;Secret access key\n\"x;y\";id;a/#b=\n;;\n",
        r#"{"AccessKey": {"UserName": "w", "AccessKeyId": "id", "SecretAccessKey": "a/#b="}}"#,
        r#"{"url":"http://nas:9000","accessKey":"id","secretKey":"a/#b=","api":"s3v4"}"#,
        "Access Key: id\nSecret Key: a/#b=\n",
        "[default]\naccess_key = id\naccess_token =\nbucket_location = US\nsecret_key = a/#b=",
    ] {
        // Each file is also read with a byte order mark, and in UTF-16.
        let with_bom = format!("\u{feff}{text}");
        let utf16: Vec<u8> = with_bom.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [text.as_bytes(), with_bom.as_bytes(), &utf16] {
            let expected = ["access_key_id=id", "secret_access_key=a/#b="];
            assert_eq!(keys(S3, bytes).expect(text), expected, "{text}");
        }
    }
}

#[test]
fn keys_of_azure_and_google_are_read() {
    let string = "DefaultEndpointsProtocol=https;AccountName=a;AccountKey=k==";
    for text in [
        "AZURE_STORAGE_ACCOUNT=a\nAZURE_STORAGE_KEY=k==",
        "AccountName = a ; ours\nAccountKey = \"k==\" ; secret",
        string,
        &format!("AZURE_STORAGE_CONNECTION_STRING=\"{string}\""),
        &format!("{{\"connectionString\": \"{string}\"}}"),
    ] {
        assert_eq!(keys(Azure, text).expect(text), ["account_key=k==", "account_name=a"]);
    }

    let token = "BlobEndpoint=https://a.blob.core.windows.net/;SharedAccessSignature=sv=1&sig=x";
    assert_eq!(keys(Azure, token).unwrap(), ["account_name=a", "sas_token=sv=1&sig=x"]);

    let google = keys(Google, "{ \"private_key\": \"k\" }").unwrap();
    assert_eq!(google, ["service_account={\"private_key\":\"k\"}"]);
}

#[test]
fn a_file_names_the_server_of_its_keys() {
    let at = |url: &str| Server::At(url.to_owned());
    for (kind, text, server) in [
        (S3, "AWS_ENDPOINT_URL=https://nas:9000", at("https://nas:9000")),
        (S3, "host_base = nas:9000\nuse_https = False", at("http://nas:9000")),
        (S3, "host_base = s3.amazonaws.com", Server::Cloud),
        (S3, "URL=https://shop", Server::Cloud),
        (S3, r#"{"url":"http://nas:9001/api/v1/service-account-credentials"}"#, Server::Unknown),
        (Azure, "AccountName=a;EndpointSuffix=core.windows.net", Server::Cloud),
        (Azure, "AccountName=a;EndpointSuffix=example", at("https://a.blob.example")),
    ] {
        assert_eq!(KeyFile::parse(kind, text.as_bytes()).unwrap().server, server, "{text}");
    }
}

#[test]
fn keys_show_when_they_expire() {
    let azure = "account=a\nsas_token=";
    let s3 = "access_key=a\nsecret_key=b\nexpiration=";
    for (kind, text, time) in [
        (Azure, format!("{azure}?se=2030-01-02T03%3a04%3A05Z&sig=x"), "2030-01-02T03:04:05Z"),
        (Azure, format!("{azure}sv=1&se=2030-01-02"), "2030-01-02T00:00:00Z"),
        (S3, format!("{s3}2030-01-02T03:04:05Z"), "2030-01-02T03:04:05Z"),
        (S3, format!("{s3}1970-01-01T00:00:00Z"), "never"),
    ] {
        assert_eq!(read(kind, &text).unwrap().expires_at(), time.parse().ok(), "{text}");
    }
}

#[test]
fn incomplete_keys_are_refused_without_their_text() {
    // "hush" stands for a secret, which no error may contain.
    let id = "access_key_id=hush\n";
    for (kind, text) in [
        (S3, String::new()),
        (S3, "hush".to_owned()),
        (S3, "{ hush".to_owned()),
        (S3, "Access key ID,Secret access key\nhush,hush\nhush2,hush2".to_owned()),
        (S3, format!("{id}secret_access_key=")),
        (S3, format!("{id}secret_access_key=hush\n[b]\naccess_key_id=hush2")),
        (S3, format!("{id}secret_access_key=hush\nsession_token=hush")),
        (S3, format!("{id}secret_access_key=hush\nregion=hush/x")),
        (Azure, "account_name=hush".to_owned()),
        (Google, "{ \"type\": \"hush\" }".to_owned()),
    ] {
        assert!(!keys(kind, &text).expect_err(&text).contains("hush"));
    }
    assert!(Keys::decode(S3, &Credentials(BASE64.encode(b"{}"))).is_err());
}
