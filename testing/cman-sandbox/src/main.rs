//! `cargo sandbox`: a cluster on this machine, to watch, to use and to disturb.
//!
//! It runs in network namespaces of its own, and removes them at the end: after Ctrl-C at any
//! moment, after a termination signal, and after an error. If it is killed with `kill -9`, the
//! next sandbox or test removes what remains. Without namespaces the daemons run on loopback
//! addresses.
//!
//! | module | content |
//! |---|---|
//! | [`guide`] | commands to talk to the nodes, and to cause faults |
//! | [`screen`] | shows the cluster as `cman status` does |
//! | [`service`] | an address that moves between the nodes |
#![forbid(unsafe_code)]

mod guide;
mod screen;
mod service;

use anyhow::{Context, Result, ensure};
use clap::Parser;
use cman_lab::{
    cluster::Cluster,
    interrupt::Interrupt,
    lab::Lab,
    namespaces::{self, Namespaces},
    node::Programs,
    packages, repository,
};
use screen::Screen;
use service::Keepers;
use std::{
    collections::BTreeMap,
    os::unix::process::CommandExt,
    process::{Command, ExitCode},
    time::{Duration, Instant},
};

/// How often the screen is updated.
const REFRESH: Duration = Duration::from_secs(1);

/// When a daemon has ended, it is started again after this time. The other nodes notice its death
/// well before that, so the user has something to see.
const RESTART_AFTER: Duration = Duration::from_secs(10);

/// How long `--once` waits for the cluster to form.
const FORMED_MAX: Duration = Duration::from_secs(30);
/// This is added to [`FORMED_MAX`] for each node, because the machine may be slow.
const FORMED_MAX_PER_NODE: Duration = Duration::from_secs(1);

/// Log lines that are shown of a daemon that ended.
const TAIL_LINES: usize = 15;

/// Starts a cluster on this machine and shows it live.
#[derive(Debug, Parser)]
#[command(name = "cargo sandbox", bin_name = "cargo sandbox")]
struct Options {
    /// How many nodes
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..=250))]
    nodes: u16,
    /// Wait until all nodes are members, print `cman_tool nodes` of node 1, and end
    #[arg(long)]
    once: bool,
    /// Milliseconds of silence after which a node is dead, if not the default (200 to 300000)
    #[arg(long, value_name = "MS", value_parser = clap::value_parser!(u64).range(200..=300_000))]
    token: Option<u64>,
    /// Use loopback addresses, as on a machine without network namespaces
    #[arg(long)]
    loopback: bool,
}

fn main() -> ExitCode {
    match run(&Options::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

/// Starts the cluster and shows it until interrupted.
fn run(options: &Options) -> Result<()> {
    let namespaces = if options.loopback { None } else { find_namespaces() };
    let interrupt = Interrupt::catch()?;
    let programs = build(&interrupt)?;
    if namespaces == Some(Namespaces::AsUser) {
        return Err(start_in_user_namespace(&programs)?).context("cannot run unshare");
    }

    let count = usize::from(options.nodes);
    let prefix = format!("cman-sandbox-{}", std::process::id());
    let lab = if namespaces.is_some() {
        println!("making a network of {count} nodes");
        Lab::named(&prefix, count, || interrupt.check())?
    } else {
        if options.once {
            println!("{}", guide::ON_LOOPBACK);
        }
        Lab::on_loopback(&prefix, count)?
    };

    let mut cluster = create(lab, options, &programs)?;
    for node in cluster.nodes_mut() {
        interrupt.check()?;
        node.start()?;
    }
    let mut keepers = Keepers::default();
    keepers.start(&cluster)?;

    if options.once {
        return once(&mut cluster, &interrupt);
    }
    let shown = show(&mut cluster, &mut keepers, &interrupt);
    println!("\nremoving the sandbox");
    // Ctrl-C may also have ended a program that `show` was running. That error is not a failure.
    if interrupt.raised() { Ok(()) } else { shown }
}

/// Finds out how network namespaces can be created. Prints the reason if they cannot.
fn find_namespaces() -> Option<Namespaces> {
    if namespaces::is_inside() {
        return Some(Namespaces::Direct);
    }
    let installed = packages::ensure(packages::LAB).map_err(|why| format!("{why:#}"));
    let found = installed.and_then(|()| Namespaces::find());
    found.inspect_err(|why| println!("no network namespaces: {why}")).ok()
}

/// Replaces this process by the same command in a user namespace. Returns why that failed.
fn start_in_user_namespace(programs: &Programs) -> Result<std::io::Error> {
    let mut again = Command::new(std::env::current_exe()?);
    again.args(std::env::args_os().skip(1)).env("CMAN_BIN_DIR", programs.cmand.with_file_name(""));
    Ok(Namespaces::AsUser.wrap(again).exec())
}

/// Builds the programs, unless `CMAN_BIN_DIR` names their directory.
fn build(interrupt: &Interrupt) -> Result<Programs> {
    if std::env::var_os("CMAN_BIN_DIR").is_some() {
        return Programs::find();
    }
    let directory = repository::output(repository::PROFILE);
    let first = !directory.join("cmand").exists();
    let patience = if first { ", which takes some minutes the first time" } else { "" };
    println!("building cmand and cman{patience}");
    let programs = ["cmand", "cman", "cman_tool", service::KEEPER].map(|name| ["--bin", name]);
    let mut cargo = repository::build(programs.as_flattened());
    ensure!(interrupt.run(&mut cargo)?.success(), "the build failed");
    Programs::in_directory(&directory)
}

/// The `cluster.conf` of the sandbox. On loopback no hosts file names the nodes, and there is no
/// multicast.
fn configuration(lab: &Lab, token_ms: Option<u64>) -> String {
    let names: Vec<_> = (1..=lab.nodes()).map(Lab::name).collect();
    let nodes: Vec<_> = (1_u32..).zip(names.iter().map(String::as_str)).collect();
    let mut conf = cman_config::template("sandbox", &nodes, token_ms);
    if lab.has_namespaces() {
        return service::configured(&conf);
    }

    // Sandboxes that run at the same time need different addresses.
    let [a, b] = cman_types::address::ONE_MACHINE;
    let c = std::process::id() % 256;
    for (id, name) in nodes {
        let name = format!("name=\"{name}\"");
        conf = conf.replace(&name, &format!("{name} address=\"{a}.{b}.{c}.{id}\""));
    }
    conf.replace("<clusternodes>", "<cman transport=\"udpu\"/>\n  <clusternodes>")
}

fn create(lab: Lab, options: &Options, programs: &Programs) -> Result<Cluster> {
    let conf = configuration(&lab, options.token);
    let mut cluster = Cluster::in_lab(lab, &conf, programs)?;
    guide::prepare(&cluster)?;
    for node in cluster.nodes_mut() {
        // Ctrl-C must reach only the sandbox, which then ends its daemons.
        node.own_process_group = true;
    }
    Ok(cluster)
}

/// Carries out `--once`.
fn once(cluster: &mut Cluster, interrupt: &Interrupt) -> Result<()> {
    let all: Vec<_> = cluster.nodes().map(cman_lab::node::Node::number).collect();
    let count = u32::try_from(all.len())?;
    println!("waiting until all are members");
    let bound = FORMED_MAX + FORMED_MAX_PER_NODE * count;
    let took = wait_formed(cluster, &all, bound, interrupt)?;
    println!("all {count} nodes are members and quorate after {:.2} s", took.as_secs_f64());
    print!("{}", cluster.node(1)?.tool_prints(&["nodes"])?);
    Ok(())
}

/// Waits until all are members and quorate, but not for a daemon that has ended.
fn wait_formed(
    cluster: &mut Cluster,
    all: &[usize],
    bound: Duration,
    interrupt: &Interrupt,
) -> Result<Duration> {
    let start = Instant::now();
    loop {
        let outcome = cluster.wait_formed(all, REFRESH);
        // This comes first, because an error of the wait may only be the result of Ctrl-C.
        interrupt.check()?;
        if outcome.is_ok() {
            return Ok(start.elapsed());
        }
        for node in cluster.nodes_mut() {
            let number = node.number();
            ensure!(
                node.is_running(),
                "the daemon of node {number} has ended\n{}",
                node.log_tail(TAIL_LINES)
            );
        }
        if start.elapsed() > bound {
            return outcome.with_context(|| format!("waited for {bound:?}"));
        }
    }
}

fn show(cluster: &mut Cluster, keepers: &mut Keepers, interrupt: &Interrupt) -> Result<()> {
    let mut screen = Screen::new(guide::text(cluster));
    let mut ended = BTreeMap::new();
    while !interrupt.raised() {
        keepers.start(cluster)?;
        restart(cluster, &mut ended)?;
        screen.show(cluster, interrupt)?;
        interrupt.wait(REFRESH);
    }
    Ok(())
}

/// Restarts each daemon that has been down for long enough. `ended` remembers, by node number,
/// since when a daemon is down.
fn restart(cluster: &mut Cluster, ended: &mut BTreeMap<usize, Instant>) -> Result<()> {
    for node in cluster.nodes_mut() {
        let number = node.number();
        if node.is_running() {
            ended.remove(&number);
        } else if ended.entry(number).or_insert_with(Instant::now).elapsed() >= RESTART_AFTER {
            node.start()?;
        }
    }
    Ok(())
}
