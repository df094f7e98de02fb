//! A client that requests a web page all the time, to measure the outage during a failover.

use crate::lab::Lab;
use anyhow::{Result, bail};
use std::{
    io::{Read, Write},
    net::{SocketAddr, TcpStream},
    sync::mpsc::{Receiver, channel},
    thread,
    time::{Duration, Instant},
};

/// The pause between two requests.
const INTERVAL: Duration = Duration::from_millis(50);
/// TCP retransmits a lost SYN after a second. With a longer timeout, the request could then succeed
/// and hide an outage. A busy server does not cause a timeout, because its kernel accepts the
/// connection.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(900);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug)]
struct Request {
    began: Instant,
    /// The time until the next request.
    took: Duration,
    /// The body of the response, or `None` if the request failed.
    page: Option<String>,
}

/// A client that ends when this is dropped.
#[derive(Debug)]
pub struct WebClient(Receiver<Request>);

impl WebClient {
    /// Starts a thread that sends requests from the network of a test machine.
    pub fn start(lab: &Lab, machine: usize, server: SocketAddr) -> Result<Self> {
        let (sender, requests) = channel();
        let request = move || {
            let began = Instant::now();
            let page = fetch(server);
            thread::sleep(INTERVAL);
            Request { began, took: began.elapsed(), page }
        };

        // The thread ends when the receiver is dropped.
        lab.within(machine, || Ok(thread::spawn(move || while sender.send(request()).is_ok() {})))?;
        Ok(Self(requests))
    }

    /// Waits up to `limit` until a new request returns `page`. Returns the total duration of the
    /// requests that have failed since the last call.
    pub fn gap_until(&self, page: &str, limit: Duration) -> Result<Duration> {
        let called = Instant::now();
        let mut gap = Duration::ZERO;
        loop {
            let request = match self.0.recv() {
                Ok(request) if called.elapsed() < limit => request,
                _ => bail!("no page {page:?} within {limit:?}"),
            };
            match request.page {
                None => gap += request.took,
                Some(found) if found == page && request.began > called => return Ok(gap),
                Some(_) => {}
            }
        }
    }
}

fn fetch(server: SocketAddr) -> Option<String> {
    let mut stream = TcpStream::connect_timeout(&server, CONNECT_TIMEOUT).ok()?;
    stream.set_read_timeout(Some(ANSWER_TIMEOUT)).ok()?;
    stream.write_all(b"GET / HTTP/1.0\r\n\r\n").ok()?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).ok()?;
    let (_, page) = answer.strip_prefix("HTTP/1.1 200")?.split_once("\r\n\r\n")?;
    Some(page.trim().to_owned())
}
