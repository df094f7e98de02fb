//! Extracts the access keys for a bucket from a file that a provider or a tool has written.
//!
//! The operator may pass such a file as it is: AWS credentials, an `.s3cfg` of s3cmd, a download
//! from MinIO, a connection string of Azure, or the JSON key of a Google service account. Each of
//! them has its own names for the same settings, and this file maps those to the names that cman
//! uses.

use super::{
    ACCOUNT, ACCOUNT_KEY, EXPIRATION, KEY_ID, REGION, SAS, SECRET_KEY, SERVICE_ACCOUNT, Settings,
    syntax::{Fields, is_json},
};
use cman_config::StoreKind;
use serde_json::{Map, Value};

/// The names under which each setting may appear in a file. The first is cman's own name for it.
const S3_NAMES: [&[&str]; 4] = [
    &[KEY_ID, "access_key", "root_user"],
    &[SECRET_KEY, "secret_key", "root_password"],
    &[REGION, "default_region"],
    &[EXPIRATION],
];
const AZURE_NAMES: [&[&str]; 3] =
    [&[ACCOUNT, "account"], &[ACCOUNT_KEY, "key", "access_key"], &[SAS, "shared_access_signature"]];

/// The settings that a file has for one kind of store. Any other secrets in the file are left out.
#[expect(missing_debug_implementations, reason = "the settings are secret")]
pub struct KeyFile {
    /// The keys, which may be incomplete.
    pub settings: Settings,
    /// The server for which the keys are valid, according to the file.
    pub server: Server,
}

/// The server to which keys belong.
#[derive(PartialEq, Eq, Debug)]
pub enum Server {
    /// The cloud provider's own server.
    Cloud,
    /// The server with this URL.
    At(String),
    /// Not the provider's server, but the file has only the address of a web console, not of the
    /// API.
    Unknown,
}

impl KeyFile {
    /// Reads the content of a file. An error is a clause in which "they" are the keys.
    pub fn parse(kind: StoreKind, bytes: &[u8]) -> Result<Self, String> {
        // A byte order mark selects UTF-16, which PowerShell writes.
        let (text, ..) = encoding_rs::UTF_8.decode(bytes);
        match kind {
            StoreKind::Google => google(&text),
            StoreKind::Azure => azure(&Fields::parse(&text)?),
            StoreKind::S3 | StoreKind::Directory | StoreKind::Disk => {
                s3(&Fields::parse(&text)?, is_json(&text))
            }
        }
    }
}

/// Looks up each setting by its alternative names, and stores it under the first of them.
fn select(fields: &Fields, wanted: &[&[&str]]) -> Result<Settings, String> {
    let mut settings = Settings::new();
    for names in wanted {
        if let Some(value) = fields.get(names)? {
            settings.insert(names[0].to_owned(), value.to_owned());
        }
    }
    Ok(settings)
}

fn s3(fields: &Fields, is_json: bool) -> Result<KeyFile, String> {
    if fields.get(&["session_token"])?.is_some() {
        return Err("they have a session token, so they expire; use permanent keys".into());
    }
    let mut settings = select(fields, &S3_NAMES)?;
    // `US` is the default of s3cmd, and not a real region.
    if let Some(region) = fields.get(&["bucket_location"])?.filter(|&region| region != "US") {
        settings.entry(REGION.to_owned()).or_insert_with(|| region.to_owned());
    }

    let mut names = vec!["endpoint_url_s3", "endpoint_url", "endpoint", "host_base"];
    // `url` counts only in JSON. In a file of environment variables, it could belong to anything.
    if is_json {
        names.push("url");
    }
    let is_plain_http =
        fields.get(&["use_https"])?.is_some_and(|value| value.eq_ignore_ascii_case("false"));
    let server = match fields.get(&names)? {
        None | Some("s3.amazonaws.com") => Server::Cloud,
        Some(url) if url.contains("/api/v1/") => Server::Unknown,
        Some(url) if url.contains("://") => Server::At(url.to_owned()),
        Some(host) if is_plain_http => Server::At(format!("http://{host}")),
        Some(host) => Server::At(format!("https://{host}")),
    };
    Ok(KeyFile { settings, server })
}

fn azure(fields: &Fields) -> Result<KeyFile, String> {
    let mut settings = select(fields, &AZURE_NAMES)?;
    let url = fields.get(&["blob_endpoint", "service_endpoint", "endpoint"])?;
    // A connection string with a token names its account only in the URL.
    if let Some((account, _)) = url.and_then(|url| url.split_once("://")?.1.split_once(".blob.")) {
        settings.entry(ACCOUNT.to_owned()).or_insert_with(|| account.to_owned());
    }

    // A connection string may give only the domain, to which the name of the account is prefixed.
    let url_from_suffix = settings
        .get(ACCOUNT)
        .zip(fields.get(&["endpoint_suffix"])?)
        .map(|(account, suffix)| format!("https://{account}.blob.{suffix}"));
    let url = url.map(|url| url.trim_end_matches('/').to_owned()).or(url_from_suffix);
    let url = url.filter(|url| !url.ends_with(".blob.core.windows.net"));
    Ok(KeyFile { settings, server: url.map_or(Server::Cloud, Server::At) })
}

fn google(text: &str) -> Result<KeyFile, String> {
    let account = serde_json::from_str::<Map<String, Value>>(text).ok();
    let account = account.filter(|json| json.contains_key("private_key"));
    let account = account.ok_or("they are not the key of a service account in JSON")?;
    let settings = [(SERVICE_ACCOUNT.to_owned(), Value::from(account).to_string())].into();
    Ok(KeyFile { settings, server: Server::Cloud })
}
