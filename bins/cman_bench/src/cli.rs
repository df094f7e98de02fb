//! The command line of `cman_bench`, which sends or receives the messages of a process group.

use clap::{Args, Parser, Subcommand};
use cman_client::{
    groups::{GROUP_MESSAGE_MAX, GroupName},
    ipc::paths,
};
use std::{ops::RangeInclusive, path::PathBuf, time::Duration};

/// The longest accepted time, about 30 years, which the system clock can represent.
const TIME_MAX: Duration = Duration::from_secs(1_000_000_000);
/// The accepted rates, in messages per second.
const RATES: RangeInclusive<f64> = 0.001..=1e9;

/// Measures the throughput and latency of ordered messages.
#[derive(Parser, Debug)]
#[command(name = "cman_bench", version, disable_help_subcommand = true)]
#[command(after_help = "Prints one JSON object at the end. Exit: 0 done; 1 failed or wrong usage.")]
pub(crate) struct Cli {
    /// The directory with the daemon's sockets
    #[arg(long, global = true, value_name = "DIR", default_value = paths::RUN_DIR)]
    #[arg(env = paths::RUN_DIR_ENV, hide_env_values = true)]
    pub(crate) run_dir: PathBuf,
    #[command(subcommand)]
    pub(crate) verb: Verb,
}

#[derive(Subcommand, Debug)]
pub(crate) enum Verb {
    /// Join a group, send messages until the limit is reached, and wait until all of them have come
    /// back
    Send(Send),
    /// Join a group and receive messages
    Receive(Common),
}

#[derive(Args, Debug)]
pub(crate) struct Send {
    #[command(flatten)]
    pub(crate) common: Common,
    /// Bytes of each message
    #[arg(long, value_name = "BYTES", value_parser = parse_size)]
    pub(crate) size: usize,
    /// Messages per second; by default as many as possible
    #[arg(long, value_name = "R", value_parser = parse_rate)]
    pub(crate) rate: Option<f64>,
    /// Then stay for this time, and count the messages of all members, as a receiver does
    #[arg(long, value_name = "S", value_parser = parse_seconds)]
    pub(crate) stay: Option<Duration>,
    /// Deliver each message only when all nodes of the view have received it
    #[arg(long)]
    pub(crate) safe: bool,
}

/// Options of both verbs.
#[derive(Args, Debug)]
pub(crate) struct Common {
    /// The name of the group
    #[arg(long, value_name = "G", value_parser = parse_group)]
    pub(crate) group: GroupName,
    #[command(flatten)]
    pub(crate) until: Until,
    /// Start when the group has this many members
    #[arg(long, value_name = "M", default_value_t = 1)]
    pub(crate) members: usize,
    /// Give up when members or messages are missing for this time
    #[arg(long, value_name = "S", default_value = "60", value_parser = parse_seconds)]
    pub(crate) patience: Duration,
    /// The process number of this member, for several members in containers on one node
    #[arg(long, value_name = "PID")]
    pub(crate) pid: Option<u32>,
}

/// The limit: one of the two.
#[derive(Args, Debug)]
#[group(required = true, multiple = false)]
pub(crate) struct Until {
    /// Run for this time
    #[arg(long, value_name = "S", value_parser = parse_seconds)]
    pub(crate) seconds: Option<Duration>,
    /// Run for this number of messages
    #[arg(long, value_name = "N")]
    pub(crate) count: Option<u64>,
}

fn parse_group(name: &str) -> Result<GroupName, String> {
    GroupName::new(name.as_bytes()).map_err(|error| error.to_string())
}

fn parse_size(bytes: &str) -> Result<usize, String> {
    let size = bytes.parse().ok().filter(|size| *size <= GROUP_MESSAGE_MAX);
    size.ok_or_else(|| format!("not a number of bytes from 0 to {GROUP_MESSAGE_MAX}"))
}

fn parse_rate(rate: &str) -> Result<f64, String> {
    let number = rate.parse().ok().filter(|rate| RATES.contains(rate));
    let (min, max) = RATES.into_inner();
    number.ok_or_else(|| format!("not a number of messages a second from {min} to {max}"))
}

fn parse_seconds(seconds: &str) -> Result<Duration, String> {
    let time = seconds.parse().ok().and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
    let time = time.filter(|time| *time <= TIME_MAX);
    time.ok_or_else(|| format!("not a number of seconds from 0 to {}", TIME_MAX.as_secs()))
}
