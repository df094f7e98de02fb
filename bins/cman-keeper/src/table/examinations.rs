//! Answers those questions of the `cman` tool for which the *keeper*, the program that runs the
//! services of a node, has to run a program or inspect processes. The tool asks the keepers of all
//! nodes, for example to test a new health check before it is configured.
//!
//! An answer is a list of [`Line`]s. An *obstacle* line reports a problem, and an empty answer
//! means that this node has no objection.

use crate::{
    Result,
    check::{self, Check},
    daemon,
    mounts::{self, Entry},
    network::is_link_local,
    records, users,
};
use cman_client::Connection;
use cman_config::{ServiceConfig, Step};
use cman_io::{clock, trusted_path, waker::Waker};
use cman_service::{
    Work,
    check_result::FailureKind,
    inquiry::{CheckTrial, ConnectTrial, Line},
    reports::Reports,
    times::ANSWER_TIME_MAX,
    units::mount_unit,
};
use std::{
    collections::BTreeSet,
    net::{SocketAddr, TcpStream},
    path::Path,
    time::Duration,
};

/// The time limit for a program, which leaves time to deliver the answer before its deadline.
const RUN_TIME_MAX: Duration = ANSWER_TIME_MAX.saturating_sub(Duration::from_secs(5));

/// Looks a program up as the shell of a check would, without running it (KP-36).
pub(super) fn find_program(program: &str) -> Result<Vec<Line>> {
    // `command -v` prints a path, which must be executable, or just the name of a shell builtin.
    let script = r#"path=$(command -v -- "$PROGRAM") && { test ! -e "$path" || test -x "$path"; }"#;
    let variables = [("PROGRAM", program.to_owned())];
    let outcome = check::run_command(script, &variables, RUN_TIME_MAX, &Waker::new()?);
    if outcome.result.is_err() {
        return Ok(vec![Line::Obstacle(format!(
            "{program}: command not found, or not executable"
        ))]);
    }

    let path = Path::new(program);
    let exposure = if path.is_absolute() { trusted_path::exposure(path) } else { None };
    let obstacle =
        |why| Line::Obstacle(format!("users other than root can change {program}, because {why}"));
    Ok(Vec::from_iter(exposure.map(obstacle)))
}

/// Looks for a process with this name, or for an installed program that would have it.
pub(super) fn find_process(name: &str) -> Result<Vec<Line>> {
    // The kernel keeps 15 bytes of a name. A search that fails or takes too long proves nothing.
    let script = r#"grep -qsxF -- "$(printf %.15s "$NAME")" /proc/[0-9]*/comm ||
        test -n "$(find /usr /opt /snap -name "$NAME*" ! -type d -executable -print -quit)" ||
        exit 198"#;
    let variables = [("NAME", name.to_owned())];
    let outcome = check::run_command(script, &variables, RUN_TIME_MAX, &Waker::new()?);
    let is_missing = outcome.result.is_err_and(|failure| failure.kind == FailureKind::NodeFault);
    Ok(Vec::from_iter(is_missing.then(|| Line::Obstacle(format!("there is no program {name}")))))
}

/// Tests a proposed health check once, if the service runs on this node (KP-36).
pub(super) fn try_check(run_dir: &Path, trial: CheckTrial) -> Result<Vec<Line>> {
    let mut daemon = daemon::connect(run_dir)?;
    let own_node = daemon.status()?.node;

    let holder = Reports::of(&trial.service, &daemon.service_locks()?).holder();
    let Some(holder) = holder.filter(|holder| holder.node == own_node) else {
        return Ok(Vec::new());
    };

    let service = configured_service(&mut daemon, &trial.service)?;
    let mounts = mounted_directories(run_dir, &service, &mounts::own_table()?);
    let units = records::running_units(run_dir, &service.name).unwrap_or_default();

    // The port and the command may each use up the timeout.
    let has_both = trial.port.is_some() && trial.command.is_some();
    let timeout = trial.timeout.min(if has_both { RUN_TIME_MAX / 2 } else { RUN_TIME_MAX });
    let began = clock::now();
    let check = Check::new(trial.command, trial.port, timeout, &Work::of(&service), holder.token)
        .with_mounts(mounts)
        .with_units(&units);
    // There is no outcome if this node is short of processes or file descriptors.
    let Ok(outcome) = check.run(&Waker::new()?) else { return Ok(Vec::new()) };

    // A check that was cut short by `RUN_TIME_MAX` might still have passed within its configured
    // timeout, so its failure is no objection.
    let was_cut_short = timeout < trial.timeout && clock::now() >= began + timeout;
    Ok(match outcome.result {
        Err(_) if was_cut_short => Vec::new(),
        // The text already has the output if that is a single line.
        Err(failure) if failure.text.contains(outcome.output.trim_end_matches('.')) => {
            vec![Line::Obstacle(failure.text)]
        }
        Err(failure) => vec![Line::Obstacle(format!("{}: {}", failure.text, outcome.output))],
        Ok(()) => Vec::new(),
    })
}

/// Connects to each address of a service that runs on another node. Returns the first failure, or
/// else the addresses that were reached.
pub(super) fn connect(run_dir: &Path, trial: &ConnectTrial) -> Result<Vec<Line>> {
    let service = configured_service(&mut daemon::connect(run_dir)?, &trial.service)?;
    let mut lines = Vec::new();
    // A link-local address means nothing without the interface of the client.
    for ip in service.ips().filter(|ip| !is_link_local(*ip)) {
        let address = SocketAddr::new(ip, trial.port);
        if let Err(error) = TcpStream::connect_timeout(&address, trial.timeout.min(RUN_TIME_MAX)) {
            return Ok(vec![Line::Obstacle(format!("{address}: {error}"))]);
        }
        lines.push(Line::Connected(address));
    }
    Ok(lines)
}

/// Says for each mount of a service that runs here whether a process uses it.
///
/// Any process counts, because the processes of a container are outside of the service's units.
pub(super) fn mount_use(run_dir: &Path, name: &str) -> Result<Vec<Line>> {
    let service = configured_service(&mut daemon::connect(run_dir)?, name)?;
    let table = mounts::own_table()?;
    let directories = mounted_directories(run_dir, &service, &table);
    let line = |directory: String| {
        if users::of_directory(&directory, &table).is_empty() {
            Line::UnusedMount(directory)
        } else {
            Line::UsedMount(directory)
        }
    };
    Ok(directories.into_iter().map(line).collect())
}

/// The directories that a service has mounted. There are none unless it runs on this node.
fn mounted_directories(
    run_dir: &Path,
    service: &ServiceConfig,
    table: &[Entry],
) -> BTreeSet<String> {
    let Some(units) = records::running_units(run_dir, &service.name) else {
        return BTreeSet::new();
    };

    let step_directory = |step: &Step| match step {
        Step::Mount(mount) => Some(trusted_path::real_path(Path::new(&mount.directory))),
        _ => None,
    };
    let of_steps: Vec<_> = service.steps.iter().filter_map(step_directory).collect();
    let is_of_service = |entry: &&Entry| {
        of_steps.iter().any(|directory| directory == entry.directory())
            || units.contains(&mount_unit(&entry.mount.directory))
    };
    table.iter().filter(is_of_service).map(|entry| entry.mount.directory.clone()).collect()
}

fn configured_service(daemon: &mut Connection, name: &str) -> Result<ServiceConfig> {
    let services = daemon::configuration(daemon)?.config.services;
    let service = services.into_iter().find(|service| service.name == name);
    Ok(service.ok_or_else(|| format!("there is no service {name}"))?)
}
