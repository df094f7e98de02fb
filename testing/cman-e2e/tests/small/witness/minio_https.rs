//! Tests a witness, the tie-breaker of a pair, that keeps its log in an S3 bucket behind HTTPS.
//!
//! MinIO serves the bucket with a certificate that no public authority has signed. The nodes must
//! trust it only if it is given with `--ca`, or if its authority is among those of the system.
//!
//! The fixture starts two nodes without a witness, and its own `Kind::Directory` storage stays
//! unused. `recover` waits until no node has an alarm about the witness.

use anyhow::Result;
use cman_e2e::{
    attempt::{EXIT_ERROR, refused},
    command::run,
    conf::Conf,
    lab::Lab,
    witness::{Kind, WitnessCluster, servers},
};
use std::fs;

/// The machine on which MinIO runs.
const HOST: usize = 3;
const NEW_CERTIFICATE: &str = "openssl req -x509 -newkey rsa:2048 -nodes -days 2";

/// Runs a shell script in the test's directory, and returns that directory.
fn script(fixture: &WitnessCluster, text: &str) -> Result<String> {
    let directory = fixture.cluster.lab().directory().display().to_string();
    run("sh", &["-ec", &format!("cd {directory}; {text}")]).map(|_| directory)
}

/// Creates a new authority in `ca.crt`, and lets it sign a server certificate for `name`. Returns
/// the directory of these files.
fn sign(fixture: &WitnessCluster, name: &str) -> Result<String> {
    script(
        fixture,
        &format!(
            "{NEW_CERTIFICATE} -subj /CN=ca -keyout ca.key -out ca.crt
             {NEW_CERTIFICATE} -subj /CN=nas -keyout private.key -out public.crt \
             -CA ca.crt -CAkey ca.key -addext basicConstraints=CA:FALSE \
             -addext subjectAltName={name}"
        ),
    )
}

#[test]
fn a_self_signed_certificate_is_trusted_by_its_file_and_can_be_replaced() -> Result<()> {
    let mut fixture = WitnessCluster::new(&Conf::new(2), Kind::Directory)?;
    let self_signed =
        format!("{NEW_CERTIFICATE} -subj /CN=nas -keyout private.key -out public.crt");
    let ca = format!("--ca {}/public.crt", script(&fixture, &self_signed)?);
    let (server, store) = servers::start_with_https(fixture.cluster.lab(), HOST)?;

    // The server is refused without `--ca`, and with a file that is not a certificate.
    refused(
        &mut fixture.cman(1, &format!("witness add {store}"))?,
        EXIT_ERROR,
        &["certificate", "--ca"],
    )?;
    let key = ca.replace("public.crt", "private.key");
    refused(
        &mut fixture.cman(1, &format!("witness add {store} {key}"))?,
        EXIT_ERROR,
        &["no certificate"],
    )?;
    fixture.run(1, &format!("witness add {store} {ca}"))?;

    // The server gets a new certificate, which `witness keys` passes to the nodes.
    drop(server);
    script(&fixture, &self_signed)?;
    let _server = servers::start_with_https(fixture.cluster.lab(), HOST)?;
    fixture.wait_for_alarm(2, "is not trusted")?;
    fixture.run(1, &format!("witness keys {ca}"))?;
    fixture.recover()?;
    // n2 keeps quorum when n1 dies, which shows that the witness works.
    fixture.survive(&[&[2]], |fixture| fixture.power_off(1)).map(drop)
}

#[test]
fn a_private_authority_is_trusted_by_its_file_or_when_the_system_gets_it() -> Result<()> {
    let mut fixture = WitnessCluster::new(&Conf::new(2), Kind::Directory)?;
    let directory = sign(&fixture, "DNS:other")?;
    let ca = format!("{directory}/ca.crt");
    let system = format!("{directory}/system.crt");

    // Restart `cman-witness`, so that it takes the system's authorities from a file that does not
    // exist yet.
    for node in [1, 2] {
        fixture
            .start_program(node, &format!("unset SSL_CERT_DIR; export SSL_CERT_FILE={system}"))?;
    }

    // A certificate for another name is refused, and one for the server's address is accepted.
    let (server, store) = servers::start_with_https(fixture.cluster.lab(), HOST)?;
    let add = format!("witness add {store} --ca {ca}");
    refused(&mut fixture.cman(1, &add)?, EXIT_ERROR, &["not valid for name"])?;
    let with_new_authority = |server| {
        drop(server);
        sign(&fixture, &format!("IP:{}", Lab::address(HOST)))?;
        servers::start_with_https(fixture.cluster.lab(), HOST).map(|(server, _)| server)
    };
    let server = with_new_authority(server)?;
    fixture.run(1, &add)?;

    // The server changes to a new authority, which is trusted once the system has it.
    let _server = with_new_authority(server)?;
    fixture.wait_for_alarm(2, "is not trusted")?;
    fs::copy(ca, system)?;
    fixture.recover()
}
