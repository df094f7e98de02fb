//! The keys of a bucket: from the operator's file into the configuration, and from there to the
//! store. No message repeats a line of the file.

use cman_config::{Credentials, StoreKind};
use data_encoding::BASE64;
use serde_json::{Map, Value};
use std::{collections::BTreeMap, fs::File, io::Read, path::Path};

/// The key file of a Google service account has less than 3 KB.
const FILE_BYTES_MAX: u64 = 32 << 10;

pub(crate) const KEY_ID: &str = "access_key_id";
pub(crate) const SECRET_KEY: &str = "secret_access_key";
pub(crate) const REGION: &str = "region";
pub(crate) const ACCOUNT: &str = "account_name";
pub(crate) const ACCOUNT_KEY: &str = "account_key";
pub(crate) const SAS: &str = "sas_token";
pub(crate) const SERVICE_ACCOUNT: &str = "service_account";

/// Other names of the settings, in small letters and without the prefix of their cloud.
const ALIASES: [(&str, &str); 4] = [
    ("default_region", REGION),
    ("account", ACCOUNT),
    ("key", ACCOUNT_KEY),
    ("access_key", ACCOUNT_KEY),
];

/// Complete settings for one kind of bucket. Without them the library would ask the metadata
/// service of a cloud for the identity of the machine.
pub(crate) struct Keys(BTreeMap<String, String>);

impl Keys {
    fn new(kind: StoreKind, mut all: BTreeMap<String, String>) -> Result<Self, String> {
        let (known, needed): (&[&str], &[&[&str]]) = match kind {
            StoreKind::Directory => return Err("a directory needs no credentials".into()),
            StoreKind::S3 => (&[KEY_ID, SECRET_KEY, REGION], &[&[KEY_ID], &[SECRET_KEY]]),
            StoreKind::Azure => (&[ACCOUNT, ACCOUNT_KEY, SAS], &[&[ACCOUNT], &[ACCOUNT_KEY, SAS]]),
            StoreKind::Google => (&[SERVICE_ACCOUNT], &[&[SERVICE_ACCOUNT]]),
        };
        if all.contains_key("session_token") {
            return Err("they have a session token, so they expire; use lasting keys".into());
        }
        all.retain(|name, value| known.contains(&name.as_str()) && !value.is_empty());
        if let Some(any) = needed.iter().find(|any| !any.iter().any(|it| all.contains_key(*it))) {
            return Err(format!("they have no line `{} = ...`", any.join(" = ...` or `")));
        }
        // These become parts of host names and headers.
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
        let is_unfit = |(name, value): &(&String, &String)| match name.as_str() {
            REGION | ACCOUNT => !value.chars().all(is_plain),
            SERVICE_ACCOUNT => false,
            _ => !value.chars().all(|c| c.is_ascii_graphic()),
        };
        match all.iter().find(is_unfit) {
            Some((name, _)) => Err(format!("`{name}` contains a character that it cannot have")),
            None => Ok(Self(all)),
        }
    }

    /// The keys in a configuration.
    pub(crate) fn decode(kind: StoreKind, credentials: &Credentials) -> Result<Self, String> {
        let json = BASE64.decode(credentials.0.as_bytes()).ok();
        let all = json.and_then(|json| serde_json::from_slice(&json).ok());
        Self::new(kind, all.ok_or("they are not as `cman witness add` writes them")?)
    }

    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// The values that no message may contain.
    pub(crate) fn secrets(&self) -> Vec<String> {
        let secrets = self.0.iter().filter(|(name, _)| ![REGION, ACCOUNT].contains(&name.as_str()));
        secrets.map(|(_, value)| value.clone()).collect()
    }
}

/// Reads the operator's file, which may be a pipe. Only the settings of this store are kept.
pub(crate) fn from_file(kind: StoreKind, path: &Path) -> Result<Credentials, String> {
    let (name, mut text) = (path.display(), String::new());
    let read =
        File::open(path).and_then(|it| it.take(FILE_BYTES_MAX + 1).read_to_string(&mut text));
    let length = read.map_err(|error| format!("cannot read {name}: {error}"))?;
    if length as u64 > FILE_BYTES_MAX {
        return Err(format!(
            "{name} has more than {FILE_BYTES_MAX} bytes, so it is no file of keys"
        ));
    }
    from_text(kind, &text).map_err(|why| {
        format!("the credentials in {name} cannot be used: {why}\ncman-witness(8) has examples.")
    })
}

fn from_text(kind: StoreKind, text: &str) -> Result<Credentials, String> {
    let text = text.trim_start_matches('\u{feff}');
    let all = if kind == StoreKind::Google { service_account(text)? } else { settings(text)? };
    let json = serde_json::to_vec(&Keys::new(kind, all)?.0).map_err(|error| error.to_string())?;
    Ok(Credentials(BASE64.encode(&json)))
}

fn service_account(text: &str) -> Result<BTreeMap<String, String>, String> {
    let account = serde_json::from_str::<Map<String, Value>>(text).ok();
    let account = account.filter(|it| it.contains_key("private_key"));
    let account = account.ok_or("they are not the key of a service account in JSON")?;
    Ok([(SERVICE_ACCOUNT.to_owned(), Value::from(account).to_string())].into())
}

/// Lines `NAME = VALUE`, as in the credentials of the AWS tools or in a file of variables.
fn settings(text: &str) -> Result<BTreeMap<String, String>, String> {
    let mut all = BTreeMap::new();
    for (line, number) in text.lines().map(str::trim).zip(1..) {
        if line.is_empty() || line.starts_with(['#', ';', '[']) {
            continue;
        }
        let (name, value) = line
            .trim_start_matches("export ")
            .split_once('=')
            .ok_or_else(|| format!("line {number} is not `NAME = VALUE`"))?;
        let name = name.trim().to_ascii_lowercase();
        let name = name.trim_start_matches("aws_").trim_start_matches("azure_storage_");
        let name = ALIASES.iter().find(|(alias, _)| *alias == name).map_or(name, |(_, it)| it);
        let value = value.trim().trim_matches(['"', '\'']).to_owned();
        if all.insert(name.to_owned(), value.clone()).is_some_and(|before| before != value) {
            return Err(format!("line {number} repeats a setting; keep only one profile"));
        }
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(kind: StoreKind, text: &str) -> Result<Vec<String>, String> {
        let keys = Keys::decode(kind, &from_text(kind, text)?)?;
        Ok(keys.0.iter().map(|(name, value)| format!("{name}={value}")).collect())
    }

    #[test]
    fn the_usual_files_are_read_and_other_secrets_stay_behind() {
        let profile = "[default]\naws_access_key_id = id\r\naws_secret_access_key = a/b=\n";
        let variables = "# x\nexport AWS_ACCESS_KEY_ID=id\nAWS_SECRET_ACCESS_KEY='a/b='\nDB=hush";
        for text in [profile, variables] {
            let expected = ["access_key_id=id", "secret_access_key=a/b="];
            assert_eq!(keys(StoreKind::S3, text).unwrap(), expected);
        }
        let azure = "AZURE_STORAGE_ACCOUNT=a\nAZURE_STORAGE_KEY=k==";
        assert_eq!(keys(StoreKind::Azure, azure).unwrap(), ["account_key=k==", "account_name=a"]);
        let google = keys(StoreKind::Google, "{ \"private_key\": \"k\" }").unwrap();
        assert_eq!(google, ["service_account={\"private_key\":\"k\"}"]);
    }

    #[test]
    fn incomplete_keys_are_refused_without_their_text() {
        let id = "access_key_id=hush\n";
        for (kind, text) in [
            (StoreKind::S3, String::new()),
            (StoreKind::S3, "hush".to_owned()),
            (StoreKind::S3, format!("{id}secret_access_key=")),
            (StoreKind::S3, format!("{id}secret_access_key=hush\n[b]\naccess_key_id=hush2")),
            (StoreKind::S3, format!("{id}secret_access_key=hush\nsession_token=hush")),
            (StoreKind::S3, format!("{id}secret_access_key=hush\nregion=hush/x")),
            (StoreKind::Azure, "account_name=hush".to_owned()),
            (StoreKind::Google, "{ \"type\": \"hush\" }".to_owned()),
        ] {
            assert!(!keys(kind, &text).expect_err(&text).contains("hush"));
        }
        assert!(Keys::decode(StoreKind::S3, &Credentials(BASE64.encode(b"{}"))).is_err());
    }
}
