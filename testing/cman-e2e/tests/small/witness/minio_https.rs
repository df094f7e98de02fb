//! The witness in a bucket of MinIO that has a certificate.

use anyhow::Result;
use cman_e2e::{
    attempt::refused,
    command::run,
    conf::Conf,
    lab::Lab,
    witness::{Kind, WitnessCluster, servers},
};
use std::fs;

/// The machine of the store.
const HOST: usize = 3;
const NEW: &str = "openssl req -x509 -newkey rsa:2048 -nodes -days 2";

/// Runs a script in the directory of the lab, and returns that directory.
fn script(fixture: &WitnessCluster, text: &str) -> Result<String> {
    let directory = fixture.cluster.lab().directory().display().to_string();
    run("sh", &["-ec", &format!("cd {directory}; {text}")]).map(|_| directory)
}

/// Makes `ca.crt`, and a certificate of that authority for the server.
fn sign(fixture: &WitnessCluster, name: &str) -> Result<String> {
    script(
        fixture,
        &format!(
            "{NEW} -subj /CN=ca -keyout ca.key -out ca.crt
             {NEW} -subj /CN=nas -keyout private.key -out public.crt -CA ca.crt -CAkey ca.key \
             -addext basicConstraints=CA:FALSE -addext subjectAltName={name}"
        ),
    )
}

#[test]
fn a_self_signed_certificate_is_trusted_by_its_file_and_can_be_replaced() -> Result<()> {
    let mut fixture = WitnessCluster::new(&Conf::new(2), Kind::Directory)?;
    let self_signed = format!("{NEW} -subj /CN=nas -keyout private.key -out public.crt");
    let ca = format!("--ca {}/public.crt", script(&fixture, &self_signed)?);
    let (server, store) = servers::start_with_https(fixture.cluster.lab(), HOST)?;
    refused(&mut fixture.cman(1, &format!("witness add {store}"))?, 1, &["certificate", "--ca"])?;
    let key = ca.replace("public.crt", "private.key");
    refused(&mut fixture.cman(1, &format!("witness add {store} {key}"))?, 1, &["no certificate"])?;
    fixture.run(1, &format!("witness add {store} {ca}"))?;
    drop(server);
    script(&fixture, &self_signed)?;
    let _server = servers::start_with_https(fixture.cluster.lab(), HOST)?;
    fixture.wait_for_alarm(2, "is not trusted")?;
    fixture.run(1, &format!("witness keys {ca}"))?;
    fixture.recover()?;
    fixture.survive(&[&[2]], |fixture| fixture.power_off(1)).map(drop)
}

#[test]
fn a_private_authority_is_trusted_by_its_file_or_when_the_system_gets_it() -> Result<()> {
    let mut fixture = WitnessCluster::new(&Conf::new(2), Kind::Directory)?;
    let directory = sign(&fixture, "DNS:other")?;
    let (ca, system) = (format!("{directory}/ca.crt"), format!("{directory}/system.crt"));
    // The nodes begin without any certificate of the system.
    for node in [1, 2] {
        fixture
            .start_program(node, &format!("unset SSL_CERT_DIR; export SSL_CERT_FILE={system}"))?;
    }
    let (server, store) = servers::start_with_https(fixture.cluster.lab(), HOST)?;
    let add = format!("witness add {store} --ca {ca}");
    refused(&mut fixture.cman(1, &add)?, 1, &["not valid for name"])?;
    let with_new_authority = |server| {
        drop(server);
        sign(&fixture, &format!("IP:{}", Lab::address(HOST)))?;
        servers::start_with_https(fixture.cluster.lab(), HOST).map(|(server, _)| server)
    };
    let server = with_new_authority(server)?;
    fixture.run(1, &add)?;
    let _server = with_new_authority(server)?;
    fixture.wait_for_alarm(2, "is not trusted")?;
    fs::copy(ca, system)?;
    fixture.recover()
}
