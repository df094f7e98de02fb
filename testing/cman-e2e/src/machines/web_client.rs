//! A client that requests a web page all the time, and measures for how long it gets none.

use crate::lab::Lab;
use anyhow::{Context, Result};
use std::{
    io::{Read, Write},
    net::{SocketAddr, TcpStream},
    sync::mpsc::{Receiver, channel},
    thread,
    time::{Duration, Instant},
};

const INTERVAL: Duration = Duration::from_millis(50);
/// TCP repeats a lost request for a connection after a second, which would hide a gap. The kernel
/// accepts connections, so the load of the machine does not matter here.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(900);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug)]
struct Request {
    began: Instant,
    /// The time until the next request.
    took: Duration,
    page: Option<String>,
}

/// A client that ends when this is dropped.
#[derive(Debug)]
pub struct WebClient(Receiver<Request>);

impl WebClient {
    /// Starts it on a machine of the lab.
    ///
    /// # Errors
    /// The lab has no such machine.
    pub fn start(lab: &Lab, machine: usize, server: SocketAddr) -> Result<Self> {
        let (sender, requests) = channel();
        let request = move || {
            let (began, page) = (Instant::now(), fetch(server));
            thread::sleep(INTERVAL);
            Request { began, took: began.elapsed(), page }
        };
        lab.within(machine, || Ok(thread::spawn(move || while sender.send(request()).is_ok() {})))?;
        Ok(Self(requests))
    }

    /// Waits until a new request gets this page. Returns the time of all requests that have failed
    /// since the last call.
    ///
    /// # Errors
    /// The page does not come within the limit.
    pub fn gap_until(&self, page: &str, limit: Duration) -> Result<Duration> {
        let (called, mut gap) = (Instant::now(), Duration::ZERO);
        loop {
            let request = self.0.recv().ok().filter(|_| called.elapsed() < limit);
            let request = request.with_context(|| format!("no page {page:?} within {limit:?}"))?;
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
