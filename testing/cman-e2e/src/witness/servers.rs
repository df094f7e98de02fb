//! Runs an object store on a machine of the test network (*lab*), so that a cluster can use a
//! bucket as its *witness*, which breaks ties between its nodes.
//!
//! MinIO stands in for Amazon S3, and Azurite for Azure Blob Storage. Their keys are valid nowhere
//! else. Without HTTPS they listen on the machine's loopback address, behind the [`relay`], which
//! can inject faults.

use super::{BOUND, Kind, Process, relay, urgent_command};
use crate::{
    lab::Lab,
    poll::{self, Interval},
};
use anyhow::{Result, ensure};
use std::{fs, process::Command};

/// The port of the server itself.
pub(super) const PORT: u16 = 9100;

/// The name of the key, or of the account.
pub const KEY_ID: &str = "labaccount";
/// The secret key. It is valid base64, as Azure requires.
pub const SECRET: &str = "bGFiLXNlY3JldC1ub3QtcmVhbA==";

/// A shell command that prints the HTTP request that MinIO answers with 200 once it is ready.
const ASK_HEALTH: &str = r"printf 'GET /minio/health/cluster HTTP/1.0\r\nHost: localhost\r\n\r\n'";

/// A script for Node.js that creates Azurite's container, with a request that is signed as Azure
/// specifies. Its success also shows that Azurite is ready.
const CREATE_CONTAINER: &str = r#"
const [account, key, port] = process.argv.slice(1);
const headers = { "x-ms-date": new Date().toUTCString(), "x-ms-version": "2021-08-06" };
const signed = ["PUT", ...Array(11).fill(""), ...Object.entries(headers).map(it => it.join(":")),
    `/${account}/${account}/bucket`, "restype:container"].join("\n");
const hmac = require("crypto").createHmac("sha256", Buffer.from(key, "base64"));
headers.authorization = `SharedKey ${account}:${hmac.update(signed).digest("base64")}`;
fetch(`http://127.0.0.1:${port}/${account}/bucket?restype=container`, { method: "PUT", headers })
    .then(answer => process.exit(answer.ok ? 0 : 1), () => process.exit(1));
"#;

/// Starts a server with an empty bucket, and writes its keys to `keys.txt` in the directory of the
/// lab. Returns it with the arguments of `cman witness add`.
pub fn start(lab: &Lab, host: usize, kind: Kind) -> Result<(Process, String)> {
    start_with_secret(lab, host, kind, SECRET)
}

/// Like [`start`], with another secret key. MinIO keeps the objects of an earlier start.
pub fn start_with_secret(
    lab: &Lab,
    host: usize,
    kind: Kind,
    secret: &str,
) -> Result<(Process, String)> {
    let port = PORT.to_string();
    let data = lab.directory().join("store");
    let keys = lab.directory().join("keys.txt");
    let endpoint = format!("http://{}:{}", Lab::address(host), relay::PORT);
    fs::create_dir_all(data.join("bucket"))?;

    let mut server;
    let mut probe;
    let (credentials, url, endpoint) = if kind == Kind::Azurite {
        server = urgent_command(lab, host, "azurite-blob");
        server.args(["--disableTelemetry", "--skipApiVersionCheck", "--inMemoryPersistence"]);
        server.args(["--silent", "--blobHost", "127.0.0.1", "--blobPort", &port]);
        server.env("AZURITE_ACCOUNTS", format!("{KEY_ID}:{secret}")).current_dir(&data);
        probe = lab.command(host, "node");
        probe.args(["--eval", CREATE_CONTAINER, KEY_ID, secret, &port]);
        let credentials = format!("account_name = {KEY_ID}\naccount_key = {secret}\n");
        (credentials, "az://bucket/alpha", format!("{endpoint}/{KEY_ID}"))
    } else {
        server = minio(lab, host, &format!("127.0.0.1:{port}"), secret);
        probe = lab.command(host, "bash");
        probe.args(["-c", &minio_is_ready(PORT)]);
        let credentials =
            format!("aws_access_key_id = {KEY_ID}\naws_secret_access_key = {secret}\n");
        (credentials, "s3://bucket/alpha", endpoint)
    };

    fs::write(&keys, credentials)?;
    let server = run_until_ready(lab, &mut server, &mut probe)?;
    Ok((server, format!("{url} --endpoint {endpoint} --credentials {}", keys.display())))
}

/// Starts MinIO with HTTPS, for which `public.crt` and `private.key` must be in the directory of
/// the lab. Returns it with the arguments of `cman witness add`. They have no `--endpoint`, because
/// the credentials file names the server.
pub fn start_with_https(lab: &Lab, host: usize) -> Result<(Process, String)> {
    let address = format!("{}:{PORT}", Lab::address(host));
    let keys = lab.directory().join("keys");
    fs::create_dir_all(lab.directory().join("store/bucket"))?;
    fs::write(&keys, format!("access_key={KEY_ID}\nsecret_key={SECRET}\nhost_base={address}\n"))?;

    let mut server = minio(lab, host, &address, SECRET);
    server.arg("--certs-dir").arg(lab.directory());
    let mut probe = lab.command(host, "sh");
    let ask = format!("{ASK_HEALTH} | openssl s_client -quiet {address} | grep -q '^HTTP.* 200'");
    let server = run_until_ready(lab, &mut server, probe.args(["-c", &ask]))?;
    Ok((server, format!("s3://bucket/alpha --credentials {}", keys.display())))
}

fn minio(lab: &Lab, host: usize, address: &str, secret: &str) -> Command {
    let mut server = urgent_command(lab, host, "minio");
    server.args(["server", "--quiet", "--address", address]).arg(lab.directory().join("store"));
    server.envs([("MINIO_ROOT_USER", KEY_ID), ("MINIO_ROOT_PASSWORD", secret)]);
    server.envs([("MINIO_UPDATE", "off"), ("MINIO_BROWSER", "off")]).env("HOME", lab.directory());
    server
}

/// Starts `server`, and repeats `probe` until it succeeds.
fn run_until_ready(lab: &Lab, server: &mut Command, probe: &mut Command) -> Result<Process> {
    let server = Process::start(lab, "store.log", server)?;
    let answers =
        poll::until(BOUND, Interval::fixed_ms(200), || Ok(probe.output()?.status.success()))?;
    ensure!(answers, "the store does not answer after {BOUND:?}");
    Ok(server)
}

/// A command for bash that succeeds when the MinIO on this port of its machine takes requests.
fn minio_is_ready(port: u16) -> String {
    format!("exec 3<>/dev/tcp/127.0.0.1/{port} && {ASK_HEALTH} >&3 && head -n 1 <&3 | grep -q 200")
}
