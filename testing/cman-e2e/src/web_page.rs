//! Runs `cman-web`, which serves the status page of a node, and sends requests to it.

use crate::node::Node;
use anyhow::{Context, Result};
use std::{
    fs,
    io::{BufRead, BufReader, Read, Write},
    net::TcpStream,
    process::{Child, Command, Stdio},
    time::Duration,
};

/// How long an answer may take.
const ANSWER_MAX: Duration = Duration::from_secs(30);

/// The password that every server of the tests requires.
pub const PASSWORD: &str = "page for tests";

/// A running `cman-web`. It is killed when this is dropped.
#[derive(Debug)]
pub struct WebPage {
    program: Child,
    address: String,
}

impl WebPage {
    /// Starts `cman-web` for the daemon of a node, on a free port of the loopback address.
    pub fn open(node: &Node) -> Result<Self> {
        let password = node.run_dir().with_file_name("password");
        fs::write(&password, PASSWORD)?;
        let mut command = command(node, "127.0.0.1:0");
        let mut program = command.arg("--password-file").arg(password).spawn()?;

        // Its first line of output ends with the URL, such as `http://127.0.0.1:4711/`.
        let mut line = String::new();
        BufReader::new(program.stdout.take().context("no output")?).read_line(&mut line)?;
        let address = line.trim_end().trim_end_matches('/').rsplit('/').next();
        Ok(Self { program, address: address.unwrap_or_default().to_owned() })
    }

    /// The address of the page for a browser, with the password.
    #[must_use]
    pub fn url(&self) -> String {
        format!("http://test:{}@{}/", PASSWORD.replace(' ', "%20"), self.address)
    }

    /// Sends a GET request, and returns the response with its status line and headers.
    pub fn get(&self, path: &str, password: &str) -> Result<String> {
        let mut stream = TcpStream::connect(&self.address)?;
        stream.set_read_timeout(Some(ANSWER_MAX))?;
        let request =
            format!("GET {path} HTTP/1.1\r\nHost: n1\r\nAuthorization: Bearer {password}\r\n\r\n");
        stream.write_all(request.as_bytes())?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer)?;
        Ok(answer)
    }
}

impl Drop for WebPage {
    fn drop(&mut self) {
        // It may have ended by itself.
        let _ended = self.program.kill().and_then(|()| self.program.wait());
    }
}

/// Returns a command that runs `cman-web` for a node, on the address `listen`.
#[must_use]
pub fn command(node: &Node, listen: &str) -> Command {
    let mut command = Command::new(node.program("cman-web"));
    command.args(["--listen", listen, "--run-dir"]).arg(node.run_dir()).stdout(Stdio::piped());
    command
}
