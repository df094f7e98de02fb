//! The hidden subcommand `prepare`, which turns the operator's options and files into the settings
//! of a witness, and tests them.
//!
//! A witness breaks ties between two halves of a cluster. It is a log in a *store*: a bucket, a
//! shared directory or a shared disk. The administration tool `cman` cannot access stores, so it
//! runs this subcommand to add a witness or to change its keys, and reads the result as JSON.

use crate::credentials::{
    self, Keys,
    key_file::{KeyFile, Server},
};
use crate::{
    Result,
    daemon::Daemon,
    local_keys,
    store::{self, certificates},
    trial,
};
use clap::Args;
use cman_config::{Location, Parsed, WitnessConfig};
use cman_tool_support::print;
use serde::Serialize;
use std::{
    fs::File,
    io::Read,
    path::{Path, PathBuf},
};

/// Keys and a few certificates have less than 10 KB.
const FILE_BYTES_MAX: u64 = 32 << 10;

/// The options of `cman witness add`, and two more.
#[derive(Args, Default, Debug)]
pub(crate) struct Prepare {
    url: String,
    #[arg(long)]
    endpoint: Option<String>,
    #[arg(long)]
    credentials: Option<PathBuf>,
    #[arg(long)]
    ca: Option<PathBuf>,
    #[arg(long)]
    region: Option<String>,
    #[arg(long)]
    proxy: Option<String>,
    /// Continue the log of this witness, with its settings as the defaults
    #[arg(long)]
    id: Option<String>,
    /// Let this node use the new keys at once
    #[arg(long, requires = "id")]
    use_now: bool,
}

/// The result, which is printed as JSON for `cman witness`.
#[derive(Serialize)]
struct Prepared {
    id: String,
    endpoint: Option<String>,
    credentials: Option<String>,
    delay_us: u128,
    warning: Option<String>,
}

pub(crate) fn run(run_dir: &Path, args: &Prepare) -> Result<()> {
    let daemon = Daemon::connect(run_dir)?;
    let Parsed { config, fencing, .. } = daemon.configuration()?;

    // With `--id`, the settings of the present witness are changed. Otherwise the witness is new.
    let present = config.voting_witness().filter(|witness| Some(&witness.id) == args.id.as_ref());
    if present.is_none() && args.id.is_some() {
        return Err("the witness of the cluster has just changed; try again".into());
    }
    // A node may have local access keys that override the configured ones. They are the defaults.
    let mut witness = args.witness(present.map(|present| local_keys::apply(run_dir, present)))?;
    let is_new = present.is_none();
    if is_new {
        // On a shared disk, each node gets a slot of its own to write to.
        witness.assign_disk(&config, &fencing);
    }

    // Test the store from this node. For a new witness, this also begins the log.
    let (delay, warning) = trial::alone(&witness, daemon.node, is_new.then_some(&config))?;

    // Without working keys, this node may lack the quorum to put new ones into the configuration.
    // So `--use-now` stores them as its local keys.
    if args.use_now
        && let Some(present) = present
        && let Some(new_keys) = &witness.credentials
    {
        local_keys::store(run_dir, present, new_keys)
            .map_err(|error| format!("cannot store the keys in {}: {error}", run_dir.display()))?;
    }

    let prepared = Prepared {
        id: witness.id,
        endpoint: witness.endpoint,
        credentials: witness.credentials.map(|credentials| credentials.0),
        delay_us: delay.as_micros(),
        warning: warning.map(|problem| problem.text),
    };
    Ok(print(serde_json::to_string(&prepared)?)?)
}

impl Prepare {
    /// Builds the settings from the options, starting from those of the `present` witness if there
    /// is one. This does not contact the store.
    fn witness(&self, present: Option<WitnessConfig>) -> Result<WitnessConfig> {
        let location = Location::parse(&self.url)?;
        let file = match &self.credentials {
            Some(path) => {
                let parsed = KeyFile::parse(location.kind, &read(path)?);
                Some(parsed.map_err(|why| self.unusable(&why))?)
            }
            None => None,
        };

        let mut witness = match present {
            Some(present) => present,
            None => WitnessConfig {
                endpoint: self.endpoint(&location, file.as_ref())?,
                ..WitnessConfig::new(location, store::random_name()?)
            },
        };
        if witness.location.kind.is_bucket() {
            witness.credentials = Some(self.keys(&witness, file)?.encode()?);
        }
        Ok(witness)
    }

    /// The server of the bucket: that of `--endpoint`, or else the one that the key file names.
    /// `None` means the provider's public cloud. An unusable server in the file is an error,
    /// because falling back on the cloud would send it keys that are meant for another server.
    fn endpoint(&self, location: &Location, file: Option<&KeyFile>) -> Result<Option<String>> {
        if self.endpoint.is_some() {
            return Ok(self.endpoint.clone());
        }
        let why = match file.map(|file| &file.server) {
            None | Some(Server::Cloud) => return Ok(None),
            Some(Server::Unknown) => "it is the address of the web console",
            Some(Server::At(url)) => match location.check_endpoint(url) {
                Ok(()) => return Ok(Some(url.clone())),
                Err(why) => why,
            },
        };
        Err(format!("the server in the file of keys cannot be used: {why}; add --endpoint").into())
    }

    /// Merges the settings that the witness already has, the key file and the options. Each of them
    /// overrides the previous ones.
    fn keys(&self, witness: &WitnessConfig, file: Option<KeyFile>) -> Result<Keys> {
        let kind = witness.location.kind;
        let has_new_keys = file.is_some();
        let old = witness.credentials.as_ref().and_then(|old| Keys::decode(kind, old).ok());
        // New keys replace the old ones, but settings such as the region and the proxy stay.
        let mut settings = old.map(|keys| keys.kept(has_new_keys)).unwrap_or_default();
        if let Some(file) = file {
            settings.extend(file.settings);
        }

        let options = [
            (credentials::CERTIFICATES, self.ca.as_deref().map(read_certificates).transpose()?),
            (credentials::REGION, self.region.clone()),
            (credentials::PROXY, self.proxy.clone()),
        ];
        for (name, value) in options {
            if let Some(value) = value {
                settings.insert(name.to_owned(), value);
            }
        }
        Ok(Keys::new(kind, settings).map_err(|why| self.unusable(&why))?)
    }

    fn unusable(&self, why: &str) -> String {
        let place = self.credentials.as_ref().map(|path| format!(" in {}", path.display()));
        let place = place.unwrap_or_default();
        format!("the credentials{place} cannot be used: {why}\ncman-witness(8) has examples.")
    }
}

fn read_certificates(path: &Path) -> Result<String> {
    let none = || format!("{} has no certificate in the format PEM or DER", path.display());
    Ok(certificates::encode(&read(path)?).ok_or_else(none)?)
}

/// Reads a file of the operator, which may be a pipe.
fn read(path: &Path) -> Result<Vec<u8>> {
    let name = path.display();
    let mut bytes = Vec::new();
    let length = File::open(path)
        .and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes))
        .map_err(|error| format!("cannot read {name}: {error}"))?;
    if length as u64 > FILE_BYTES_MAX {
        let advice = "keep only what belongs to this store";
        return Err(format!("{name} has more than {FILE_BYTES_MAX} bytes; {advice}").into());
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use cman_config::StoreKind;

    const KEYS: &str = "AWS_ACCESS_KEY_ID=id\nAWS_SECRET_ACCESS_KEY=old\n";

    /// The settings for an S3 bucket whose key file contains `text`.
    fn witness(text: &str, args: Prepare, present: Option<WitnessConfig>) -> Result<WitnessConfig> {
        let file = tempfile::NamedTempFile::new()?;
        std::fs::write(&file, text)?;
        let credentials = Some(file.path().to_owned());
        Prepare { url: "s3://b/a".into(), credentials, ..args }.witness(present)
    }

    #[test]
    fn the_server_of_the_file_is_the_default() {
        let endpoint = |url: &str, option: Option<&str>| {
            let args = Prepare { endpoint: option.map(str::to_owned), ..Prepare::default() };
            witness(&format!("{KEYS}AWS_ENDPOINT_URL={url}"), args, None)
                .map(|witness| witness.endpoint)
        };
        assert_eq!(endpoint("http://a", None).unwrap().unwrap(), "http://a");
        assert_eq!(endpoint("http://a", Some("http://b")).unwrap().unwrap(), "http://b");
        for unusable in ["ftp://a", "http://a/api/v1/x"] {
            assert!(endpoint(unusable, None).unwrap_err().to_string().contains("--endpoint"));
        }
    }

    #[test]
    fn new_keys_keep_the_region_but_not_the_old_expiry() {
        let args = Prepare { region: Some("north".into()), ..Prepare::default() };
        let old = witness(&format!("{KEYS}expiration=2030-01-01"), args, None).unwrap();

        let new = witness(&KEYS.replace("old", "new"), Prepare::default(), Some(old)).unwrap();

        let keys = Keys::decode(StoreKind::S3, &new.credentials.unwrap()).unwrap();
        assert_eq!(keys.get(credentials::SECRET_KEY), Some("new"));
        assert_eq!((keys.get(credentials::REGION), keys.expires_at()), (Some("north"), None));
    }
}
