//! Keeps the witness in a bucket of S3, Azure or Google Cloud Storage, through `object_store`.
//!
//! The witness is a log that breaks ties between two halves of a cluster. Each record is an object
//! that is created with a conditional write, so only one node can create it. A node keeps the
//! witness's vote by confirming that the next record does not exist. Errors are shown to operators
//! on all nodes, so their texts must not contain keys.

use super::{http::Connector, objects::Objects};
use crate::credentials::{self, Keys};
use cman_config::{StoreKind, WitnessConfig};
use cman_types::secret::HIDDEN;
use cman_witness_log::{Problem, ProblemKind, RECORD_BYTES_MAX};
use jiff::{SignedDuration, Timestamp};
use object_store::{
    Error, ObjectStore, ObjectStoreExt, PutMode, RetryConfig,
    aws::AmazonS3Builder,
    azure::{AzureConfigKey, MicrosoftAzureBuilder},
    gcp::GoogleCloudStorageBuilder,
    path::Path,
};
use std::{error::Error as _, future, iter, sync::LazyLock, thread, time::Duration};
use tokio::runtime::{self, Handle};

/// One thread serves the connections of all requests, and notices when a server closes one.
static RUNTIME: LazyLock<Result<Handle, String>> = LazyLock::new(|| {
    let start = || {
        // tokio resolves names in a blocking thread, and panics if it has none and cannot start
        // one. So one is started now, and kept for ever.
        let mut builder = runtime::Builder::new_current_thread();
        let runtime = builder.enable_all().thread_keep_alive(Duration::MAX).build()?;
        drop(runtime.spawn_blocking(|| ()));
        let handle = runtime.handle().clone();
        let serve = move || runtime.block_on(future::pending::<()>());
        thread::Builder::new().spawn(serve).map(|_| handle)
    };
    start().map_err(|error| format!("cannot start a thread: {error}"))
});

/// The operator is warned of access keys that expire within this time.
const EXPIRY_NOTICE: SignedDuration = SignedDuration::from_hours(14 * 24);

pub(super) struct Bucket {
    client: Box<dyn ObjectStore>,
    runtime: Handle,
    prefix: Path,
    /// The strings to remove from error messages.
    secrets: Vec<String>,
    expires_at: Option<Timestamp>,
}

impl Bucket {
    pub(super) fn new(witness: &WitnessConfig, timeout: Duration) -> Result<Self, String> {
        let WitnessConfig { location, id, .. } = witness;
        let given = witness.credentials.as_ref().ok_or("a bucket needs credentials")?;
        let keys = Keys::decode(location.kind, given)
            .map_err(|why| format!("the credentials cannot be used: {why}"))?;
        let secrets = keys.secrets();
        let connector = Connector::new(witness.endpoint.as_deref(), &keys, timeout)?;
        let client =
            client(witness, &keys, connector).map_err(|error| explain(&error, &secrets).text)?;
        let prefix =
            Path::parse(format!("{}/{id}", location.path)).map_err(|error| error.to_string())?;
        Ok(Self {
            client,
            runtime: RUNTIME.clone()?,
            prefix,
            secrets,
            expires_at: keys.expires_at(),
        })
    }

    fn path(&self, name: &str) -> Path {
        self.prefix.clone().join(name)
    }
}

fn client(
    witness: &WitnessConfig,
    keys: &Keys,
    connector: Connector,
) -> Result<Box<dyn ObjectStore>, Error> {
    let bucket = &witness.location.bucket;
    let endpoint = witness.endpoint.as_deref().map(|url| url.trim_end_matches('/'));
    // If a creation succeeded but its answer was lost, a retry would fail as if another node had
    // created the object.
    let retry = RetryConfig { max_retries: 0, ..RetryConfig::default() };
    let key = |name| keys.get(name).unwrap_or_default();

    Ok(match witness.location.kind {
        StoreKind::Azure => {
            let builder = MicrosoftAzureBuilder::new().with_container_name(bucket);
            let builder = builder.with_account(key(credentials::ACCOUNT));
            let mut builder = match keys.get(credentials::ACCOUNT_KEY) {
                Some(key) => builder.with_access_key(key),
                None => builder.with_config(AzureConfigKey::SasKey, key(credentials::SAS)),
            };
            if let Some(url) = endpoint {
                builder = builder.with_endpoint(url.into());
            }
            Box::new(builder.with_http_connector(connector).with_retry(retry).build()?)
        }
        StoreKind::Google => {
            let builder = GoogleCloudStorageBuilder::new().with_bucket_name(bucket);
            let mut builder = builder.with_service_account_key(key(credentials::SERVICE_ACCOUNT));
            if let Some(url) = endpoint {
                builder = builder.with_base_url(url);
            }
            Box::new(builder.with_http_connector(connector).with_retry(retry).build()?)
        }
        // Directories and disks never get here. They are listed only to complete the match.
        StoreKind::S3 | StoreKind::Directory | StoreKind::Disk => {
            let builder = AmazonS3Builder::new().with_bucket_name(bucket);
            let builder = builder.with_access_key_id(key(credentials::KEY_ID));
            let builder = builder.with_secret_access_key(key(credentials::SECRET_KEY));
            let mut builder =
                builder.with_region(keys.get(credentials::REGION).unwrap_or("us-east-1"));
            if let Some(url) = endpoint {
                builder = builder.with_endpoint(url);
            }
            Box::new(builder.with_http_connector(connector).with_retry(retry).build()?)
        }
    })
}

/// The text of the innermost cause. The outer ones repeat the URL, which may have a signature.
fn cause(error: &Error) -> String {
    let cause = iter::successors(error.source(), |&cause| cause.source()).last();
    cause.map_or_else(|| error.to_string(), ToString::to_string)
}

/// The status of an answer, and the code in its body. `object_store` has them only as text.
fn status_and_code(cause: &str) -> Option<(&str, Option<&str>)> {
    let (_, answer) = cause.split_once("status code: ")?;
    let (status, body) = answer.split_once(':').unwrap_or((answer, ""));
    let code = body.split_once("<Code>").and_then(|(_, rest)| rest.split_once('<'));
    Some((status, code.map(|(code, _)| code)))
}

/// Whether the store itself says that the object does not exist. A bare 404 is not enough: it may
/// come from a proxy, and the node would then keep its vote although the next record may exist
/// (W-03).
fn is_absent(error: &Error) -> bool {
    matches!(error, Error::NotFound { .. })
        && matches!(status_and_code(&cause(error)), Some((_, Some("NoSuchKey" | "BlobNotFound"))))
}

/// Describes an error for the operator. The body of an answer may repeat the keys, so only its
/// error code is kept.
fn explain(error: &Error, secrets: &[String]) -> Problem {
    let cause = cause(error);
    let text = match status_and_code(&cause) {
        Some((status, Some(code))) => format!("the server answers {status} ({code})"),
        Some((status, None)) => format!("the server answers {status}"),
        // Cut off the query of a URL, which may have a signature, and any XML.
        None => cause.split(['?', '<']).next().unwrap_or_default().to_owned(),
    };
    let text = secrets.iter().fold(text, |text, secret| text.replace(secret, HIDDEN));
    match error {
        Error::PermissionDenied { .. } | Error::Unauthenticated { .. } => ProblemKind::Denied.with(
            format!("{text}; check the keys, their rights to list, read and write, and the clock"),
        ),
        _ if cause.starts_with("invalid peer certificate") => ProblemKind::Untrusted.with(format!(
            "{text}; trust it or its authority with --ca FILE, or install ca-certificates"
        )),
        _ => ProblemKind::Unreachable.with(text),
    }
}

impl Objects for Bucket {
    /// A bucket has no directories to create.
    fn begin(&self) -> Result<(), Problem> {
        Ok(())
    }

    fn read(&self, name: &str) -> Result<Option<Vec<u8>>, Problem> {
        let read = async {
            let object = self.client.get(&self.path(name)).await?;
            // An object this large is not a record. It is not downloaded, and reads as damaged.
            if object.meta.size > RECORD_BYTES_MAX as u64 {
                return Ok(Vec::new());
            }
            object.bytes().await.map(Vec::from)
        };
        match self.runtime.block_on(read) {
            Ok(content) => Ok(Some(content)),
            Err(error) if is_absent(&error) => Ok(None),
            Err(error) => Err(explain(&error, &self.secrets)),
        }
    }

    fn create(&self, name: &str, content: &[u8]) -> Result<bool, Problem> {
        let path = self.path(name);
        let put = self.client.put_opts(&path, content.to_vec().into(), PutMode::Create.into());
        match self.runtime.block_on(put) {
            Ok(_) => Ok(true),
            Err(Error::AlreadyExists { .. } | Error::Precondition { .. }) => Ok(false),
            Err(error) => Err(explain(&error, &self.secrets)),
        }
    }

    fn discard(&self, name: &str) -> bool {
        self.runtime.block_on(self.client.delete(&self.path(name))).is_ok()
    }

    fn warning(&self) -> Option<Problem> {
        let at =
            self.expires_at.filter(|at| at.duration_since(Timestamp::now()) < EXPIRY_NOTICE)?;
        let text = format!("has keys that expire at {at}; run `cman witness keys FILE` before");
        Some(ProblemKind::KeysExpire.with(text))
    }
}

#[cfg(test)]
mod tests;
