//! `cman metrics`, which prints the state of the cluster for Prometheus. With `--http`, it answers
//! one HTTP request on standard input and output, so that a systemd socket can serve the metrics.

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

/// Prints the metrics. If the daemon does not answer, the only metric says that it is down.
pub(crate) fn run(common: &Common, format: Format, http: bool) -> Result<(), Failure> {
    if http {
        read_request();
    }
    let observed = read(common);
    // Only missing permission is reported. A message about a stopped daemon would make a cron job
    // send mail at every run.
    if let Err(error @ Error::Forbidden { .. }) = &observed {
        output::message(&error.to_string());
    }
    let text = metrics::text(observed.ok().as_ref(), format);
    output::text(&if http { response(&text) } else { text })
}

fn read(common: &Common) -> Result<Observed, Error> {
    Ok(Observed {
        overview: Overview::read(&mut common.connect_monitor()?)?,
        dialect: common.dialect,
    })
}

/// Reads and discards the request, up to its empty line. Closing a connection that has unread data
/// would reset it, and the client could lose the response.
fn read_request() {
    let lines = BufReader::new(stdin().lock().take(REQUEST_MAX)).lines();
    for line in lines.map_while(Result::ok) {
        if line.is_empty() {
            break;
        }
    }
}

/// The HTTP response, which is the same for every requested path.
fn response(text: &str) -> String {
    let kind = metrics::CONTENT_TYPE;
    let length = text.len();
    format!(
        "HTTP/1.1 200 OK\r\nContent-Type: {kind}\r\nContent-Length: {length}\r\n\
         Connection: close\r\n\r\n{text}"
    )
}
