//! The HTTP server of the status page. It serves three static files, and the JSON documents that
//! the page's script polls.

use crate::{access::Access, snapshot::Reader};
use hyper::{
    Method, Request, Response, StatusCode,
    header::{HeaderValue, WWW_AUTHENTICATE},
    server::conn::http1,
    service::service_fn,
};
use hyper_util::rt::TokioIo;
use std::{collections::VecDeque, convert::Infallible, sync::Arc, time::Duration};
use tokio::{
    net::{TcpListener, TcpStream},
    task::JoinHandle,
    time::{Instant, sleep, timeout, timeout_at},
};

/// When this many connections are open, a new one evicts the oldest, so that idle clients cannot
/// lock others out.
pub(crate) const CONNECTIONS_MAX: usize = 64;
/// A connection is not evicted before it is this old, which is long enough to answer a request.
const CONNECTION_TIME_MIN: Duration = Duration::from_millis(250);
/// A connection carries one request, and ends after this time.
const CONNECTION_TIME_MAX: Duration = Duration::from_secs(20);
/// The longest head of a request.
const HEAD_BYTES_MAX: usize = 16 << 10;
/// The pause after `accept` has failed, for example for lack of file descriptors.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

const HTML: &str = "text/html; charset=utf-8";
const CSS: &str = "text/css; charset=utf-8";
const SCRIPT: &str = "text/javascript; charset=utf-8";
const JSON: &str = "application/json";
const TEXT: &str = "text/plain; charset=utf-8";

/// Every response has these headers. They let the browser run and load only the files of this page.
const HEADERS: [(&str, &str); 6] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; \
         base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
    ),
    ("cache-control", "no-store"),
    ("cross-origin-opener-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    ("referrer-policy", "no-referrer"),
    ("x-content-type-options", "nosniff"),
];

/// Answers requests for ever.
pub(crate) async fn serve(listener: TcpListener, access: Arc<Access>, reader: Arc<Reader>) {
    let mut open: VecDeque<(Instant, JoinHandle<()>)> = VecDeque::new();
    loop {
        let Ok((stream, _)) = listener.accept().await else {
            sleep(RETRY_PAUSE).await;
            continue;
        };

        open.retain(|(_, task)| !task.is_finished());
        if open.len() >= CONNECTIONS_MAX
            && let Some((since, mut oldest)) = open.pop_front()
            && timeout_at(since + CONNECTION_TIME_MIN, &mut oldest).await.is_err()
        {
            oldest.abort();
            // Its file descriptor is free only after this.
            let _aborted = oldest.await;
        }

        let task = tokio::spawn(answer(stream, Arc::clone(&access), Arc::clone(&reader)));
        open.push_back((Instant::now(), task));
    }
}

async fn answer(stream: TcpStream, access: Arc<Access>, reader: Arc<Reader>) {
    let access = &access;
    let reader = &reader;
    let answer = service_fn(|request| async move {
        Ok::<_, Infallible>(respond(&request, access, reader).await)
    });
    let mut http = http1::Builder::new();
    http.keep_alive(false).max_buf_size(HEAD_BYTES_MAX);
    let connection = http.serve_connection(TokioIo::new(stream), answer);
    // A client that has gone, or is too slow, needs no answer.
    let _ended = timeout(CONNECTION_TIME_MAX, connection).await;
}

pub(crate) async fn respond<B>(
    request: &Request<B>,
    access: &Access,
    reader: &Reader,
) -> Response<String> {
    if let Err(status) = access.check(request.headers()) {
        return refusal(status);
    }
    if ![Method::GET, Method::HEAD].contains(request.method()) {
        return refusal(StatusCode::METHOD_NOT_ALLOWED);
    }
    let (content_type, body) = match request.uri().path() {
        "/" => (HTML, include_str!("page/page.html").to_owned()),
        "/page.css" => (CSS, include_str!("page/page.css").to_owned()),
        "/page.js" => (SCRIPT, include_str!("page/page.js").to_owned()),
        "/now" => (JSON, reader.latest().await.now.clone()),
        path @ ("/past" | "/history") => {
            let snapshot = reader.latest().await;
            let body = if path == "/past" { &snapshot.past } else { &snapshot.history };
            let Some(body) = body else { return refusal(StatusCode::SERVICE_UNAVAILABLE) };
            (JSON, body.clone())
        }
        _ => return refusal(StatusCode::NOT_FOUND),
    };
    response(StatusCode::OK, content_type, body)
}

fn refusal(status: StatusCode) -> Response<String> {
    let text = match status {
        StatusCode::MISDIRECTED_REQUEST => {
            "Without a password, the page is only at localhost and 127.0.0.1."
        }
        status => status.canonical_reason().unwrap_or_default(),
    };
    let mut response = response(status, TEXT, format!("{text}\n"));
    if status == StatusCode::UNAUTHORIZED {
        let challenge = HeaderValue::from_static("Basic realm=\"cman\", charset=\"UTF-8\"");
        response.headers_mut().insert(WWW_AUTHENTICATE, challenge);
    }
    response
}

fn response(status: StatusCode, content_type: &'static str, body: String) -> Response<String> {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    for (name, value) in HEADERS.into_iter().chain([("content-type", content_type)]) {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response
}
