//! Verifies the TLS certificate of the server that has the witness's bucket.
//!
//! The certificates of the system are trusted, and so are those that the operator has given with
//! `--ca`. The latter are stored in the cluster's configuration, together with the access keys.

use data_encoding::BASE64;
use rustls::{
    ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
    client::{
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_cert_signed_by_trust_anchor, verify_server_name,
    },
    crypto::{self, WebPkiSupportedAlgorithms, aws_lc_rs},
    pki_types::{CertificateDer, ServerName, UnixTime, pem::PemObject},
    server::ParsedCertificate,
};
use std::{
    sync::{Arc, Mutex, PoisonError},
    time::{Duration, Instant},
};

/// A new connection reads the certificates of the system again if they are older than this.
const SYSTEM_AGE_MAX: Duration = Duration::from_secs(10);

/// Encodes the certificates of a PEM or DER file for the configuration, in Base64 and separated by
/// commas. A private key in the file is left out. Returns `None` if the file has no certificate, or
/// a damaged one.
pub(crate) fn encode(file: &[u8]) -> Option<String> {
    // Tolerate a byte order mark, UTF-16 and indented lines.
    let (text, ..) = encoding_rs::UTF_8.decode(file);
    let text = text.lines().map(str::trim).collect::<Vec<_>>().join("\n");
    let mut all: Vec<_> =
        CertificateDer::pem_slice_iter(text.as_bytes()).map(Result::ok).collect::<Option<_>>()?;
    if all.is_empty() {
        // The file is not PEM, so it may be DER.
        all.push(file.into());
    }

    let (_, damaged) = RootCertStore::empty().add_parsable_certificates(all.clone());
    (damaged == 0).then(|| all.iter().map(|der| BASE64.encode(der)).collect::<Vec<_>>().join(","))
}

/// Trusts the system, and the certificates that [`encode`] has returned.
pub(super) fn tls_config(encoded: &str) -> Result<ClientConfig, Error> {
    let given =
        encoded.split_terminator(',').filter_map(|text| BASE64.decode(text.as_bytes()).ok());
    let provider = aws_lc_rs::default_provider();
    let verifier = Verifier {
        given: given.map(CertificateDer::from).collect(),
        trusted: Mutex::default(),
        algorithms: provider.signature_verification_algorithms,
    };
    Ok(ClientConfig::builder_with_provider(provider.into())
        .with_safe_default_protocol_versions()?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier))
        .with_no_client_auth())
}

#[derive(Debug)]
struct Verifier {
    /// The certificates of `--ca`.
    given: Vec<CertificateDer<'static>>,
    /// A cache of those and the system's certificates.
    trusted: Mutex<Option<Trusted>>,
    algorithms: WebPkiSupportedAlgorithms,
}

#[derive(Debug)]
struct Trusted {
    certificates: Vec<CertificateDer<'static>>,
    roots: RootCertStore,
    read_at: Instant,
}

impl Trusted {
    fn read(given: &[CertificateDer<'static>]) -> Self {
        let certificates = [given, &rustls_native_certs::load_native_certs().certs].concat();
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(certificates.iter().cloned());
        Self { certificates, roots, read_at: Instant::now() }
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let mut trusted = self.trusted.lock().unwrap_or_else(PoisonError::into_inner);
        trusted.take_if(|trusted| trusted.read_at.elapsed() > SYSTEM_AGE_MAX);
        let Trusted { certificates, roots, .. } =
            trusted.get_or_insert_with(|| Trusted::read(&self.given));

        // A certificate that is itself trusted is accepted without further checks. Self-signed ones
        // often fail them, because they call themselves an authority or lack the server's name. And
        // the checks would prove nothing: whoever has the key of a trusted certificate could sign
        // another one with any name and date.
        if !certificates.iter().any(|trusted| trusted == certificate) {
            let parsed = ParsedCertificate::try_from(certificate)?;
            let algorithms = self.algorithms.all;
            verify_server_cert_signed_by_trust_anchor(&parsed, roots, chain, now, algorithms)?;
            verify_server_name(&parsed, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        crypto::verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        crypto::verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
