//! Runs `cman-witness prepare`, which reads new settings for the witness, and tests them from this
//! node.
//!
//! The witness is a log in a *store*: a bucket, a shared directory or a shared disk. Only the
//! program `cman-witness` accesses the store.

use super::program;
use crate::ui::Common;
use clap::Args;
use cman_config::{Credentials, WitnessConfig};
use cman_tool_support::Failure;
use serde::Deserialize;
use std::{
    env,
    ffi::OsStr,
    path::{Path, PathBuf},
    time::Duration,
};

/// The way to a bucket. All nodes receive it together with the keys.
#[derive(Args, Default, PartialEq, Eq, Debug)]
pub(super) struct Access {
    /// Trust the certificates in this file: a private CA, or the server's own certificate
    #[arg(long, value_name = "FILE")]
    ca: Option<PathBuf>,
    /// The S3 region, if the credentials file does not have one
    #[arg(long, value_name = "NAME")]
    region: Option<String>,
    /// The proxy through which all nodes reach the bucket; '' removes it
    #[arg(long, value_name = "URL")]
    proxy: Option<String>,
}

/// What the settings are for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Purpose {
    /// A new witness, whose log has to be created.
    NewLog,
    /// The witness that the cluster has already.
    PresentLog,
    /// Like `PresentLog`, but this node has no quorum, and uses the settings before they are in the
    /// configuration (W-13).
    LocalUse,
}

/// The answer of `cman-witness`.
#[derive(Deserialize)]
struct Prepared {
    id: String,
    endpoint: Option<String>,
    credentials: Option<String>,
    delay_us: u64,
    warning: Option<String>,
}

/// Tests the store, and fills in the id, the endpoint and the credentials of `witness`. `keys` is
/// the file with the access keys. Returns how long the store takes to answer.
pub(super) fn run(
    common: &Common,
    keys: Option<&Path>,
    access: &Access,
    purpose: Purpose,
    witness: &mut WitnessConfig,
) -> Result<Duration, Failure> {
    let url = witness.location.to_string();
    common.tell(&format!("Testing {url} from this node."));
    if purpose == Purpose::NewLog && keys.is_some() && access.proxy.is_none() && has_proxy() {
        common.tell(
            "The proxy of this shell does not apply to cman-witness.service. If the nodes need \
             it, add --proxy URL.",
        );
    }

    // Only the options that have a value are passed on. A new log has no id yet.
    let options = [
        ("--endpoint", witness.endpoint.as_deref().map(OsStr::new)),
        ("--credentials", keys.map(Path::as_os_str)),
        ("--ca", access.ca.as_deref().map(Path::as_os_str)),
        ("--region", access.region.as_deref().map(OsStr::new)),
        ("--proxy", access.proxy.as_deref().map(OsStr::new)),
        ("--id", (purpose != Purpose::NewLog).then(|| witness.id.as_ref())),
    ];
    let options = options.into_iter().filter_map(|(name, value)| Some([name.as_ref(), value?]));
    let mut arguments = vec![OsStr::new("prepare"), url.as_ref()];
    arguments.extend(options.flatten());
    if purpose == Purpose::LocalUse {
        arguments.push(OsStr::new("--use-now"));
    }

    let prepared: Prepared = serde_json::from_slice(&program::run(common, &arguments, None)?)
        .map_err(|_| Failure::of("cman-witness and this program are from different releases"))?;
    if let Some(warning) = &prepared.warning {
        common.tell(&format!("Warning: {url} {warning}."));
    }
    witness.id = prepared.id;
    witness.endpoint = prepared.endpoint;
    witness.credentials = prepared.credentials.map(Credentials);
    Ok(Duration::from_micros(prepared.delay_us))
}

fn has_proxy() -> bool {
    let names = ["https_proxy", "http_proxy", "all_proxy"];
    env::vars_os().any(|(name, value)| {
        !value.is_empty() && names.iter().any(|known| name.eq_ignore_ascii_case(known))
    })
}
