//! `cman metrics`.

use crate::{
    cluster::render::metrics::{self, Format, Observed},
    ui::{Common, output},
};
use cman_client::Error;
use cman_overview::Overview;
use cman_tool_support::Failure;
use std::io::{BufRead, BufReader, Read, stdin};

/// The longest head of an HTTP request, in bytes.
const REQUEST_MAX: u64 = 16 << 10;

/// Prints the metrics. Without a daemon, only that there is none.
pub(crate) fn run(common: &Common, format: Format, http: bool) -> Result<(), Failure> {
    if http {
        read_request();
    }
    let observed = read(common);
    // A job of cron would send mail about a daemon that does not run.
    if let Err(error @ Error::Forbidden { .. }) = &observed {
        output::message(&error.to_string());
    }
    let text = metrics::text(observed.ok().as_ref(), format);
    output::text(&if http { response(&text) } else { text })
}

fn read(common: &Common) -> Result<Observed, Error> {
    let mut daemon = common.connect_monitor()?;
    let overview = Overview::read(&mut daemon)?;
    Ok(Observed {
        overview,
        dialect: common.dialect,
        // An older daemon does not have these.
        fencings: daemon.open_fencings().unwrap_or_default(),
        messages: daemon.daemon_metrics().unwrap_or_default(),
    })
}

/// Reads a request to its empty line. Closing a connection with unread data would discard the
/// response.
fn read_request() {
    let lines = BufReader::new(stdin().lock().take(REQUEST_MAX)).lines();
    lines.map_while(Result::ok).take_while(|line| !line.is_empty()).for_each(drop);
}

/// There is one page, whatever the request names.
fn response(text: &str) -> String {
    let (kind, length) = (metrics::CONTENT_TYPE, text.len());
    format!(
        "HTTP/1.1 200 OK\r\nContent-Type: {kind}\r\nContent-Length: {length}\r\n\
         Connection: close\r\n\r\n{text}"
    )
}
