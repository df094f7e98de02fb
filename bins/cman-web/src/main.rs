//! `cman-web` serves a read-only status page for the whole cluster, with the data of the cluster
//! daemon on its own node.
//!
//! | module | content |
//! |---|---|
//! | [`access`] | who may see the page |
//! | [`node_details`] | what the page shows of each node beside the overview |
//! | [`server`] | HTTP: the files of the page and its data |
//! | [`snapshot`] | what the daemon knows, read once for all open pages |
//! | [`timeline`] | past changes of the members and of quorum |
#![forbid(unsafe_code)]

mod access;
mod node_details;
mod server;
mod snapshot;
#[cfg(test)]
mod tests;
mod timeline;

use access::Access;
use clap::Parser;
use cman_client::ipc::paths;
use snapshot::Reader;
use std::{
    fs,
    io::{self, Write},
    net::SocketAddr,
    path::PathBuf,
    process::ExitCode,
    sync::Arc,
};
use tokio::{net::TcpListener, runtime::Builder};

/// Shows the whole cluster on a web page.
#[derive(Parser, Debug)]
#[command(name = "cman-web", version)]
#[command(after_help = "See cman-monitoring(7).")]
struct Cli {
    /// The address and port of the page; port 0 stands for any free one
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:8405")]
    #[arg(env = "CMAN_WEB_LISTEN", hide_env_values = true)]
    listen: SocketAddr,
    /// The file with the password of the page. Addresses other than loopback require one
    #[arg(long, value_name = "FILE", env = "CMAN_WEB_PASSWORD_FILE", hide_env_values = true)]
    password_file: Option<PathBuf>,
    /// The directory with the daemon's sockets
    #[arg(long, value_name = "DIR", default_value = paths::RUN_DIR)]
    #[arg(env = paths::RUN_DIR_ENV, hide_env_values = true)]
    run_dir: PathBuf,
}

fn main() -> ExitCode {
    match run(Cli::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(problem) => {
            // If standard error is closed, the exit status must be enough.
            let _lost = writeln!(io::stderr(), "cman-web: {problem}");
            ExitCode::FAILURE
        }
    }
}

fn run(cli: Cli) -> Result<(), String> {
    let password = cli.password_file.map(|file| {
        fs::read_to_string(&file)
            .map_err(|error| format!("cannot read {}: {error}", file.display()))
    });
    let access = Access::new(cli.listen, password.transpose()?.as_deref())?;

    let runtime = Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| format!("cannot start: {error}"))?;
    runtime.block_on(async {
        let cannot_listen = |error| format!("cannot listen on {}: {error}", cli.listen);
        let listener = TcpListener::bind(cli.listen).await.map_err(cannot_listen)?;
        let address = listener.local_addr().map_err(cannot_listen)?;
        let _lost = writeln!(io::stdout(), "The page is at http://{address}/");
        server::serve(listener, Arc::new(access), Arc::new(Reader::new(cli.run_dir))).await;
        Ok(())
    })
}
