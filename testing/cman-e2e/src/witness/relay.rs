//! An HTTP proxy between the test nodes and an object store, which makes the store slow or faulty.
//!
//! The nodes use a bucket of that store as their *witness*, which breaks ties between them. The
//! proxy runs on the store's machine, and forwards to the real server on the loopback address.

use super::{PRIORITY, servers};
use crate::lab::Lab;
use anyhow::{Context, Result};
use rustix::process::setpriority_process;
use rustix::thread::gettid;
use std::{
    io::{self, BufRead, BufReader, Read, Write},
    net::{TcpListener, TcpStream},
    sync::{
        Arc, Mutex, PoisonError, Weak,
        atomic::{AtomicU32, Ordering},
    },
    thread,
    time::Duration,
};

/// The port to which the nodes send.
pub(super) const PORT: u16 = 9000;
/// How often the listener checks for new connections, and whether the relay has been dropped.
const ACCEPT_INTERVAL: Duration = Duration::from_millis(2);

/// What the store does wrong.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Fault {
    /// Nothing.
    #[default]
    None,
    /// It accepts requests, but neither carries them out nor answers them.
    Away,
    /// Each request takes this much longer.
    Slow(Duration),
    /// It does everything, but one answer in five never comes.
    LosesAnswers,
    /// It reports an error after each write that has succeeded.
    FailsAfterWriting,
    /// It reports success for every write, even for a conditional creation of an object that
    /// exists.
    IgnoresCondition,
    /// It refuses each write.
    ReadOnly,
    /// Its disk is full: it takes only empty objects.
    Full,
}

#[derive(Debug, Default)]
struct State {
    fault: Mutex<Fault>,
    requests: AtomicU32,
}

/// A relay that ends when this is dropped.
#[derive(Debug)]
pub struct Relay(Arc<State>);

impl Relay {
    /// Starts to listen on the machine `host` of the test network.
    pub fn start(lab: &Lab, host: usize) -> Result<Self> {
        let state = Arc::<State>::default();
        let shared = Arc::downgrade(&state);
        let listen = move || {
            // The load of other tests must not make the store slow. Only root may do this.
            let _refused = setpriority_process(Some(gettid()), PRIORITY);
            let listener = TcpListener::bind((Lab::address(host), PORT))?;
            listener.set_nonblocking(true)?;
            thread::spawn(move || accept(&listener, &shared));
            Ok(())
        };
        lab.within(host, listen).context("cannot start the relay")?;
        Ok(Self(state))
    }

    /// Replaces the fault for all further requests.
    pub fn set(&self, fault: Fault) {
        *self.0.fault.lock().unwrap_or_else(PoisonError::into_inner) = fault;
    }
}

fn accept(listener: &TcpListener, state: &Weak<State>) {
    while state.strong_count() > 0 {
        let Ok((client, _)) = listener.accept() else {
            thread::sleep(ACCEPT_INTERVAL);
            continue;
        };
        let state = state.clone();
        // An error is the end of the connection, which the client notices.
        thread::spawn(move || drop(serve(&client, &state)));
    }
}

/// Serves one request. The answer has `Connection: close`, so the client sends no second one.
fn serve(mut client: &TcpStream, state: &Weak<State>) -> io::Result<()> {
    let request = read_request(client)?;
    let state = state.upgrade().ok_or(io::ErrorKind::ConnectionAborted)?;
    let fault = *state.fault.lock().unwrap_or_else(PoisonError::into_inner);
    let number = state.requests.fetch_add(1, Ordering::Relaxed);
    drop(state);

    // Some faults keep the request from the server, or delay it.
    let is_write = request.starts_with(b"PUT ");
    let answer = match fault {
        Fault::Away => return never_answer(client),
        Fault::ReadOnly if is_write => return client.write_all(&empty_answer("403 Forbidden")),
        Fault::Full if is_write && !request.ends_with(b"\r\n\r\n") => {
            return client.write_all(&empty_answer("507 Insufficient Storage"));
        }
        Fault::Slow(delay) => {
            thread::sleep(delay / 2);
            let answer = forward(&request)?;
            thread::sleep(delay / 2);
            answer
        }
        _ => forward(&request)?,
    };

    // The others drop or falsify the server's answer.
    match fault {
        Fault::LosesAnswers if number % 5 == 0 => never_answer(client),
        Fault::FailsAfterWriting if is_write && answer.starts_with(b"HTTP/1.1 2") => {
            client.write_all(&empty_answer("500 Failed"))
        }
        Fault::IgnoresCondition if is_write => client.write_all(&empty_answer("200 OK")),
        _ => client.write_all(&answer),
    }
}

/// Keeps the connection open until the client gives up.
fn never_answer(mut client: &TcpStream) -> io::Result<()> {
    io::copy(&mut client, &mut io::sink())?;
    Ok(())
}

fn empty_answer(status: &str) -> Vec<u8> {
    let headers = "ETag: \"1\"\r\nContent-Length: 0\r\nConnection: close";
    format!("HTTP/1.1 {status}\r\n{headers}\r\n\r\n").into_bytes()
}

/// Reads one request, and adds the header `Connection: close`.
fn read_request(client: &TcpStream) -> io::Result<Vec<u8>> {
    let mut head = String::new();
    let mut length = 0;
    let mut reader = BufReader::new(client);
    loop {
        let mut line = String::new();
        if reader.read_line(&mut line)? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        if line.trim().is_empty() {
            break;
        }
        let header = line.to_ascii_lowercase();
        length = header
            .strip_prefix("content-length:")
            .and_then(|value| value.trim().parse().ok())
            .unwrap_or(length);
        head.push_str(&line);
    }

    let mut request = format!("{head}Connection: close\r\n\r\n").into_bytes();
    reader.take(length).read_to_end(&mut request)?;
    Ok(request)
}

fn forward(request: &[u8]) -> io::Result<Vec<u8>> {
    let mut server = TcpStream::connect(("127.0.0.1", servers::PORT))?;
    let mut answer = Vec::new();
    server.write_all(request)?;
    server.read_to_end(&mut answer)?;
    Ok(answer)
}
