//! Builds the HTTP client that connects to the server with the witness's bucket. The witness is the
//! log on shared storage that breaks ties in a cluster.

use super::{addresses, certificates};
use crate::credentials::{CERTIFICATES, Keys, PROXY};
use object_store::{
    ClientOptions,
    client::{HttpClient, HttpConnector},
};
use reqwest::{Client, Proxy, Url};
use std::time::Duration;

/// Gives `object_store` a client that uses this crate's DNS cache and certificate verifier.
#[derive(Debug)]
pub(super) struct Connector(Client);

impl Connector {
    pub(super) fn new(
        endpoint: Option<&str>,
        keys: &Keys,
        timeout: Duration,
    ) -> Result<Self, String> {
        // `object_store` panics for a URL that does not parse.
        let endpoint = endpoint.map(Url::parse).transpose();
        let endpoint = endpoint.map_err(|error| format!("the endpoint cannot be used: {error}"))?;

        let tls = certificates::tls_config(keys.get(CERTIFICATES).unwrap_or_default());
        let mut builder = Client::builder()
            .user_agent(concat!("cman-witness/", env!("CARGO_PKG_VERSION")))
            // HTTP/2 would share one connection. With HTTP/1, each concurrent request has its own,
            // so one that hangs delays no other.
            .http1_only()
            .https_only(endpoint.is_none_or(|url| url.scheme() != "http"))
            .timeout(timeout)
            .connect_timeout(timeout)
            .dns_resolver(addresses::SYSTEM.clone())
            .tls_backend_preconfigured(tls.map_err(|error| error.to_string())?);
        if let Some(proxy) = keys.get(PROXY) {
            // The error would repeat the URL, which may have a password.
            let proxy = Proxy::all(proxy).map_err(|_| "the proxy is not http://HOST:PORT")?;
            builder = builder.proxy(proxy);
        }
        builder.build().map(Self).map_err(|error| error.to_string())
    }
}

impl HttpConnector for Connector {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.0.clone()))
    }
}
