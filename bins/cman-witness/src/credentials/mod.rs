//! The access keys of a bucket in S3, Azure or Google Cloud Storage.
//!
//! A cluster can use a bucket as its tie-breaker (the *witness*). The operator supplies the keys in
//! a file. They are checked, and stored as [`Keys`] in the cluster's configuration, from which each
//! node reads them. No error message quotes the file, because its content is secret.
//!
//! | module | content |
//! |---|---|
//! | `syntax` | finds names and values in JSON, CSV and lines |
//! | [`key_file`] | what those names mean for each kind of store |

pub mod key_file;
mod syntax;

use cman_config::{Credentials, StoreKind};
use data_encoding::BASE64;
use jiff::Timestamp;
use std::{collections::BTreeMap, fmt};

/// The public half of a key for S3.
pub const KEY_ID: &str = "access_key_id";
/// The secret half of a key for S3.
pub const SECRET_KEY: &str = "secret_access_key";
/// The region of a bucket in S3.
pub const REGION: &str = "region";
/// The name of a storage account in Azure.
pub const ACCOUNT: &str = "account_name";
/// The key of that account.
pub const ACCOUNT_KEY: &str = "account_key";
/// A shared access signature, which Azure accepts in place of the account's key.
pub const SAS: &str = "sas_token";
/// The key of a service account of Google, as JSON.
pub const SERVICE_ACCOUNT: &str = "service_account";
/// When the keys expire, if their file says so in a field of its own.
const EXPIRATION: &str = "expiration";
/// The certificates of `--ca` in base64, separated by commas.
pub const CERTIFICATES: &str = "certificates";
/// The URL of `--proxy`.
pub const PROXY: &str = "proxy";

/// Values by the names above.
pub type Settings = BTreeMap<String, String>;

/// Complete settings for one kind of bucket. They must be complete, or else the client library
/// would fall back on the machine's own identity, from the metadata service of the cloud.
pub struct Keys(Settings);

/// Shows only the names, because the values are secret.
impl fmt::Debug for Keys {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_set().entries(self.0.keys()).finish()
    }
}

impl Keys {
    /// Checks that the settings are complete and well-formed. An error is a clause in which "they"
    /// are the keys.
    pub fn new(kind: StoreKind, mut all: Settings) -> Result<Self, String> {
        // Each entry lists alternatives, of which one must be present.
        let needed: &[&[&str]] = match kind {
            StoreKind::Directory | StoreKind::Disk => return Err("only a bucket has them".into()),
            StoreKind::S3 => &[&[KEY_ID], &[SECRET_KEY]],
            StoreKind::Azure => &[&[ACCOUNT], &[ACCOUNT_KEY, SAS]],
            StoreKind::Google => &[&[SERVICE_ACCOUNT]],
        };
        all.retain(|_, value| !value.is_empty());
        for names in needed {
            if !names.iter().any(|name| all.contains_key(*name)) {
                return Err(format!("they have no line `{} = ...`", names.join(" = ...` or `")));
            }
        }

        // The values become parts of host names and headers.
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
        let is_invalid = |(name, value): &(&String, &String)| match name.as_str() {
            REGION | ACCOUNT => !value.chars().all(is_plain),
            SERVICE_ACCOUNT | EXPIRATION => false,
            _ => !value.chars().all(|c| c.is_ascii_graphic()),
        };
        match all.iter().find(is_invalid) {
            Some((name, _)) => Err(format!("`{name}` contains an invalid character")),
            None => Ok(Self(all)),
        }
    }

    /// The keys in a configuration.
    pub fn decode(kind: StoreKind, credentials: &Credentials) -> Result<Self, String> {
        let json = BASE64.decode(credentials.0.as_bytes()).ok();
        let all = json.and_then(|json| serde_json::from_slice(&json).ok());
        Self::new(kind, all.ok_or("they are not as `cman witness add` writes them")?)
    }

    /// The form in which a configuration holds the keys.
    pub fn encode(&self) -> Result<Credentials, serde_json::Error> {
        Ok(Credentials(BASE64.encode(&serde_json::to_vec(&self.0)?)))
    }

    /// The settings to keep when the operator changes the credentials. With new keys, these are
    /// only the settings for reaching the store, which most key files lack. Otherwise all are kept.
    pub fn kept(mut self, has_new_keys: bool) -> Settings {
        let stays = [REGION, ACCOUNT, CERTIFICATES, PROXY];
        self.0.retain(|name, _| !has_new_keys || stays.contains(&name.as_str()));
        self.0
    }

    /// When the keys expire, as far as they show it.
    pub fn expires_at(&self) -> Option<Timestamp> {
        // A token of Azure has its expiry in the parameter `se`. It is unused if there is an
        // account key.
        let token = if self.get(ACCOUNT_KEY).is_none() { self.get(SAS) } else { None };
        let of_token = token
            .and_then(|token| token.split(['?', '&']).find_map(|part| part.strip_prefix("se=")));

        // The time may be URL-encoded, and may be only a date.
        let text = of_token.or(self.get(EXPIRATION))?.to_ascii_uppercase().replace("%3A", ":");
        let time = text.parse().or_else(|_| format!("{text}T00:00Z").parse()).ok();
        // MinIO writes the year 1970 for keys that never expire.
        time.filter(|&time| time > Timestamp::UNIX_EPOCH)
    }

    /// The value of a setting.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// The values that no message may contain.
    pub fn secrets(&self) -> Vec<String> {
        let secrets = self.0.iter().filter(|(name, _)| ![REGION, ACCOUNT].contains(&name.as_str()));
        secrets.map(|(_, value)| value.clone()).collect()
    }
}

#[cfg(test)]
mod tests;
