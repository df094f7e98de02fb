//! Makes the settings of a witness from the operator's options and files, and tests them.

use crate::{
    Result,
    daemon::Daemon,
    local_keys,
    store::{self, certificates},
    trial,
};
use clap::Args;
use cman_config::{Location, Parsed, WitnessConfig};
use cman_formats::credentials::{
    self, Keys,
    key_file::{KeyFile, Server},
};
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

/// The answer to `cman witness`.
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
    let present = config.voting_witness().filter(|it| Some(&it.id) == args.id.as_ref());
    if present.is_none() && args.id.is_some() {
        return Err("the witness of the cluster has just changed; try again".into());
    }
    let mut witness = args.witness(present.map(|it| local_keys::apply(run_dir, it)))?;
    let new_for = present.is_none().then_some(&config);
    if new_for.is_some() {
        witness.assign_disk(&config, &fencing);
    }
    let (delay, warning) = trial::alone(&witness, daemon.node, new_for)?;
    if let (true, Some(present), Some(new)) = (args.use_now, present, &witness.credentials) {
        local_keys::store(run_dir, present, new)
            .map_err(|error| format!("cannot store the keys in {}: {error}", run_dir.display()))?;
    }
    let prepared = Prepared {
        id: witness.id,
        endpoint: witness.endpoint,
        credentials: witness.credentials.map(|it| it.0),
        delay_us: delay.as_micros(),
        warning: warning.map(|it| it.text),
    };
    Ok(print(serde_json::to_string(&prepared)?)?)
}

impl Prepare {
    /// Sends no request.
    fn witness(&self, present: Option<WitnessConfig>) -> Result<WitnessConfig> {
        let location = Location::parse(&self.url)?;
        let file = self.credentials.as_deref().map(read).transpose()?;
        let file = file.map(|bytes| KeyFile::parse(location.kind, &bytes));
        let file = file.transpose().map_err(|why| self.unusable(&why))?;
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

    /// The keys of another server must not go to the cloud.
    fn endpoint(&self, location: &Location, file: Option<&KeyFile>) -> Result<Option<String>> {
        let why = match file.filter(|_| self.endpoint.is_none()).map(|it| &it.server) {
            None | Some(Server::Cloud) => return Ok(self.endpoint.clone()),
            Some(Server::Unknown) => "it is the address of the web console",
            Some(Server::At(url)) => match location.check_endpoint(url) {
                Ok(()) => return Ok(Some(url.clone())),
                Err(why) => why,
            },
        };
        Err(format!("the server in the file of keys cannot be used: {why}; add --endpoint").into())
    }

    fn keys(&self, witness: &WitnessConfig, file: Option<KeyFile>) -> Result<Keys> {
        let kind = witness.location.kind;
        let before = witness.credentials.as_ref().and_then(|it| Keys::decode(kind, it).ok());
        let mut settings = before.map(|it| it.kept(file.is_some())).unwrap_or_default();
        settings.extend(file.into_iter().flat_map(|it| it.settings));
        let options = [
            (credentials::CERTIFICATES, self.ca.as_deref().map(read_certificates).transpose()?),
            (credentials::REGION, self.region.clone()),
            (credentials::PROXY, self.proxy.clone()),
        ];
        settings.extend(options.into_iter().filter_map(|(name, it)| Some((name.to_owned(), it?))));
        Ok(Keys::new(kind, settings).map_err(|why| self.unusable(&why))?)
    }

    fn unusable(&self, why: &str) -> String {
        let place = self.credentials.as_ref().map(|it| format!(" in {}", it.display()));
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
    let (name, mut bytes) = (path.display(), Vec::new());
    let read = File::open(path).and_then(|it| it.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes));
    if read.map_err(|error| format!("cannot read {name}: {error}"))? as u64 > FILE_BYTES_MAX {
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
            witness(&format!("{KEYS}AWS_ENDPOINT_URL={url}"), args, None).map(|it| it.endpoint)
        };
        assert_eq!(endpoint("http://a", None).unwrap().unwrap(), "http://a");
        assert_eq!(endpoint("http://a", Some("http://b")).unwrap().unwrap(), "http://b");
        for unusable in ["ftp://a", "http://a/api/v1/x"] {
            assert!(endpoint(unusable, None).unwrap_err().to_string().contains("--endpoint"));
        }
    }

    #[test]
    fn new_keys_keep_the_way_to_the_store() {
        let args = Prepare { region: Some("north".into()), ..Prepare::default() };
        let old = witness(&format!("{KEYS}expiration=2030-01-01"), args, None).unwrap();
        let new = witness(&KEYS.replace("old", "new"), Prepare::default(), Some(old)).unwrap();
        let keys = Keys::decode(StoreKind::S3, &new.credentials.unwrap()).unwrap();
        assert_eq!(keys.get(credentials::SECRET_KEY), Some("new"));
        assert_eq!((keys.get(credentials::REGION), keys.expires_at()), (Some("north"), None));
    }
}
