//! A bucket of S3, Azure or Google, through `object_store`.

use super::{Store, StoreError};
use crate::credentials::{self, Keys};
use cman_config::{StoreKind, WitnessConfig};
use cman_types::secret::HIDDEN;
use cman_witness_log::RECORD_BYTES_MAX;
use object_store::{
    ClientOptions, Error, ObjectStore, ObjectStoreExt, PutMode, RetryConfig,
    aws::AmazonS3Builder,
    azure::{AzureConfigKey, MicrosoftAzureBuilder},
    gcp::GoogleCloudStorageBuilder,
    path::Path,
};
use std::{error::Error as _, future, iter, sync::LazyLock, thread, time::Duration};
use tokio::runtime::{self, Handle};

/// One thread serves the connections of all requests, and notices when a server closes one.
static RUNTIME: LazyLock<Result<Handle, StoreError>> = LazyLock::new(|| {
    let start = || {
        let runtime = runtime::Builder::new_current_thread().enable_all().build()?;
        let handle = runtime.handle().clone();
        let serve = move || runtime.block_on(future::pending::<()>());
        thread::Builder::new().spawn(serve).map(|_| handle)
    };
    start().map_err(|error| format!("cannot start a thread: {error}"))
});

pub(super) struct Bucket {
    client: Box<dyn ObjectStore>,
    runtime: Handle,
    prefix: Path,
    secrets: Vec<String>,
}

impl Bucket {
    pub(super) fn new(witness: &WitnessConfig, timeout: Duration) -> Result<Self, StoreError> {
        let WitnessConfig { location, id, .. } = witness;
        let given = witness.credentials.as_ref().ok_or("a bucket needs credentials")?;
        let keys = Keys::decode(location.kind, given)
            .map_err(|why| format!("the credentials cannot be used: {why}"))?;
        let secrets = keys.secrets();
        let client = client(witness, &keys, timeout).map_err(|error| explain(&error, &secrets))?;
        let prefix = Path::parse(format!("{}/{id}", location.path)).map_err(|it| it.to_string())?;
        Ok(Self { client, runtime: RUNTIME.clone()?, prefix, secrets })
    }

    fn path(&self, name: &str) -> Path {
        self.prefix.clone().join(name)
    }
}

fn client(
    witness: &WitnessConfig,
    keys: &Keys,
    timeout: Duration,
) -> Result<Box<dyn ObjectStore>, Error> {
    let (bucket, endpoint) = (&witness.location.bucket, witness.endpoint.as_deref());
    let endpoint = endpoint.map(|it| it.trim_end_matches('/'));
    let is_plain = endpoint.is_some_and(|it| it.starts_with("http://"));
    // Each request in flight has a connection of its own, so one that hangs delays no other.
    let options = ClientOptions::new().with_http1_only().with_allow_http(is_plain);
    let options = options.with_timeout(timeout).with_connect_timeout(timeout);
    // After a repetition, the success of the first attempt would look like that of another node.
    let retry = RetryConfig { max_retries: 0, ..RetryConfig::default() };
    let key = |name| keys.get(name).unwrap_or_default();
    Ok(match witness.location.kind {
        StoreKind::Azure => {
            let builder = MicrosoftAzureBuilder::new().with_container_name(bucket);
            let builder = builder.with_account(key(credentials::ACCOUNT));
            let builder = match keys.get(credentials::ACCOUNT_KEY) {
                Some(key) => builder.with_access_key(key),
                None => builder.with_config(AzureConfigKey::SasKey, key(credentials::SAS)),
            };
            let builder = endpoint.iter().fold(builder, |it, &url| it.with_endpoint(url.into()));
            Box::new(builder.with_client_options(options).with_retry(retry).build()?)
        }
        StoreKind::Google => {
            let builder = GoogleCloudStorageBuilder::new().with_bucket_name(bucket);
            let builder = builder.with_service_account_key(key(credentials::SERVICE_ACCOUNT));
            let builder = endpoint.iter().fold(builder, |it, url| it.with_base_url(url));
            Box::new(builder.with_client_options(options).with_retry(retry).build()?)
        }
        StoreKind::S3 | StoreKind::Directory => {
            let builder = AmazonS3Builder::new().with_bucket_name(bucket);
            let builder = builder.with_access_key_id(key(credentials::KEY_ID));
            let builder = builder.with_secret_access_key(key(credentials::SECRET_KEY));
            let builder = builder.with_region(keys.get(credentials::REGION).unwrap_or("us-east-1"));
            let builder = endpoint.iter().fold(builder, |it, &url| it.with_endpoint(url));
            Box::new(builder.with_client_options(options).with_retry(retry).build()?)
        }
    })
}

/// The innermost cause. The outer ones repeat the URL, which may have a signature, and the body of
/// an answer may repeat the keys: only its code is kept.
fn explain(error: &Error, secrets: &[String]) -> StoreError {
    let cause = iter::successors(error.source(), |&cause| cause.source()).last();
    let text = cause.map_or_else(|| error.to_string(), ToString::to_string);
    let text = match text.split_once("status code: ") {
        Some((_, answer)) => {
            let (status, body) = answer.split_once(':').unwrap_or((answer, ""));
            let code = body.split_once("<Code>").and_then(|(_, rest)| rest.split_once('<'));
            let code = code.map(|(code, _)| format!(" ({code})")).unwrap_or_default();
            format!("the server answers {status}{code}")
        }
        None => text.split(['?', '<']).next().unwrap_or_default().to_owned(),
    };
    let text = secrets.iter().fold(text, |text, secret| text.replace(secret, HIDDEN));
    match error {
        Error::PermissionDenied { .. } | Error::Unauthenticated { .. } => {
            format!("{text}; check the keys, their rights to list, read and write, and the clock")
        }
        _ => text,
    }
}

impl Store for Bucket {
    fn begin(&self) -> Result<(), StoreError> {
        Ok(())
    }

    fn read(&self, name: &str) -> Result<Option<Vec<u8>>, StoreError> {
        let read = async {
            let object = self.client.get(&self.path(name)).await?;
            // Whatever that is, it is no record.
            if object.meta.size > RECORD_BYTES_MAX as u64 {
                return Ok(Vec::new());
            }
            object.bytes().await.map(Vec::from)
        };
        match self.runtime.block_on(read) {
            Ok(content) => Ok(Some(content)),
            Err(Error::NotFound { .. }) => Ok(None),
            Err(error) => Err(explain(&error, &self.secrets)),
        }
    }

    fn create(&self, name: &str, content: &[u8]) -> Result<bool, StoreError> {
        let path = self.path(name);
        let put = self.client.put_opts(&path, content.to_vec().into(), PutMode::Create.into());
        match self.runtime.block_on(put) {
            Ok(_) => Ok(true),
            Err(Error::AlreadyExists { .. } | Error::Precondition { .. }) => Ok(false),
            Err(error) => Err(explain(&error, &self.secrets)),
        }
    }

    fn discard(&self, name: &str) {
        let _left_behind = self.runtime.block_on(self.client.delete(&self.path(name)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cman_config::{Credentials, Location};
    use std::{
        io::{BufRead, BufReader, Write},
        net::TcpListener,
    };

    /// No server of Google's protocol is at hand, so this one only answers with these statuses. It
    /// returns the heads of the requests.
    fn serve(listener: &TcpListener, statuses: &[&str]) -> String {
        let serve = |status: &&str| {
            let (client, _) = listener.accept().unwrap();
            let lines = BufReader::new(&client).lines().map(Result::unwrap);
            let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
            let headers = "ETag: \"1\"\r\nContent-Length: 0\r\nConnection: close";
            write!(&client, "HTTP/1.1 {status}\r\n{headers}\r\n\r\n").unwrap();
            head.join("\n") + "\n"
        };
        statuses.iter().map(serve).collect()
    }

    #[test]
    fn google_gets_the_condition_and_no_request_twice() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let account = r#"{"private_key":"","private_key_id":"","client_email":"",
                          "disable_oauth":true}"#;
        let keys = serde_json::json!({ credentials::SERVICE_ACCOUNT: account }).to_string();
        let witness = WitnessConfig {
            location: Location::parse("gs://bucket/alpha").unwrap(),
            endpoint: Some(format!("http://{}", listener.local_addr().unwrap())),
            id: "a1".into(),
            credentials: Some(Credentials(data_encoding::BASE64.encode(keys.as_bytes()))),
            poll: Duration::from_secs(1),
            trial: None,
        };
        let statuses = ["200 OK", "412 Failed", "503 Busy", "404 Absent"];
        let server = thread::spawn(move || serve(&listener, &statuses));
        let bucket = Bucket::new(&witness, Duration::from_secs(60)).unwrap();
        assert_eq!((bucket.create("x", b""), bucket.create("x", b"")), (Ok(true), Ok(false)));
        assert!(bucket.create("x", b"").unwrap_err().contains("503"));
        assert_eq!(bucket.read("x"), Ok(None));
        let requests = server.join().unwrap();
        assert_eq!(requests.matches("x-goog-if-generation-match: 0").count(), 3, "{requests}");
        assert!(requests.contains("GET /bucket/alpha%2Fa1%2Fx "), "{requests}");
    }

    #[test]
    fn errors_contain_no_keys() {
        let explained = |text: &str| {
            explain(&Error::Generic { store: "S3", source: text.into() }, &["hush".to_owned()])
        };
        let answer = "Server returned non-2xx status code: 403 Forbidden: <Error><Code>Denied\
                      </Code><Id>hush</Id><Signature>abc</Signature></Error>";
        assert_eq!(explained(answer), "the server answers 403 Forbidden (Denied)");
        assert_eq!(explained("no way to http://h/x?sig=abc"), "no way to http://h/x");
        assert_eq!(explained("the key hush is wrong"), "the key *** is wrong");
    }
}
