//! What the names in a file of keys mean for each kind of store.

use super::{
    ACCOUNT, ACCOUNT_KEY, EXPIRATION, KEY_ID, REGION, SAS, SECRET_KEY, SERVICE_ACCOUNT, Settings,
    syntax::{Fields, is_json},
};
use cman_config::StoreKind;
use serde_json::{Map, Value};

/// The names of each setting, with ours first.
const S3_NAMES: [&[&str]; 4] = [
    &[KEY_ID, "access_key", "root_user"],
    &[SECRET_KEY, "secret_key", "root_password"],
    &[REGION, "default_region"],
    &[EXPIRATION],
];
const AZURE_NAMES: [&[&str]; 3] =
    [&[ACCOUNT, "account"], &[ACCOUNT_KEY, "key", "access_key"], &[SAS, "shared_access_signature"]];

/// What a file has for one kind of store. Its other secrets stay behind.
#[expect(missing_debug_implementations, reason = "the settings are secret")]
pub struct KeyFile {
    /// The keys, which may be incomplete.
    pub settings: Settings,
    /// Where the file says that they are valid.
    pub server: Server,
}

/// The server to which keys belong.
#[derive(PartialEq, Eq, Debug)]
pub enum Server {
    /// The cloud provider's own server.
    Cloud,
    /// The server with this URL.
    At(String),
    /// It is not that of the cloud, but the file has only the address of its web console.
    Unknown,
}

impl KeyFile {
    /// Reads the content of a file. The error is a clause about the keys.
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

fn select(fields: &Fields, names: &[&[&str]]) -> Result<Settings, String> {
    let mut settings = Settings::new();
    for names in names {
        settings.extend(fields.get(names)?.map(|value| (names[0].to_owned(), value.to_owned())));
    }
    Ok(settings)
}

fn s3(fields: &Fields, is_json: bool) -> Result<KeyFile, String> {
    if fields.get(&["session_token"])?.is_some() {
        return Err("they have a session token, so they expire; use permanent keys".into());
    }
    let mut settings = select(fields, &S3_NAMES)?;
    // `US` is the default of s3cmd, and no region.
    if let Some(region) = fields.get(&["bucket_location"])?.filter(|&it| it != "US") {
        settings.entry(REGION.to_owned()).or_insert_with(|| region.to_owned());
    }
    let mut names = vec!["endpoint_url_s3", "endpoint_url", "endpoint", "host_base"];
    // In a file of variables, `URL` may be that of anything.
    names.extend(is_json.then_some("url"));
    let is_plain = fields.get(&["use_https"])?.is_some_and(|it| it.eq_ignore_ascii_case("false"));
    let server = match fields.get(&names)? {
        None | Some("s3.amazonaws.com") => Server::Cloud,
        Some(url) if url.contains("/api/v1/") => Server::Unknown,
        Some(url) if url.contains("://") => Server::At(url.to_owned()),
        Some(host) if is_plain => Server::At(format!("http://{host}")),
        Some(host) => Server::At(format!("https://{host}")),
    };
    Ok(KeyFile { settings, server })
}

fn azure(fields: &Fields) -> Result<KeyFile, String> {
    let mut settings = select(fields, &AZURE_NAMES)?;
    let url = fields.get(&["blob_endpoint", "service_endpoint", "endpoint"])?;
    // A connection string with a token names its account only there.
    if let Some((account, _)) = url.and_then(|it| it.split_once("://")?.1.split_once(".blob.")) {
        settings.entry(ACCOUNT.to_owned()).or_insert_with(|| account.to_owned());
    }
    let of_suffix = settings.get(ACCOUNT).zip(fields.get(&["endpoint_suffix"])?);
    let of_suffix = of_suffix.map(|(account, suffix)| format!("https://{account}.blob.{suffix}"));
    let url = url.map(|it| it.trim_end_matches('/').to_owned()).or(of_suffix);
    let url = url.filter(|it| !it.ends_with(".blob.core.windows.net"));
    Ok(KeyFile { settings, server: url.map_or(Server::Cloud, Server::At) })
}

fn google(text: &str) -> Result<KeyFile, String> {
    let account = serde_json::from_str::<Map<String, Value>>(text).ok();
    let account = account.filter(|it| it.contains_key("private_key"));
    let account = account.ok_or("they are not the key of a service account in JSON")?;
    let settings = [(SERVICE_ACCOUNT.to_owned(), Value::from(account).to_string())].into();
    Ok(KeyFile { settings, server: Server::Cloud })
}
