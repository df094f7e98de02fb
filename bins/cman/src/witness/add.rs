//! `cman witness add`: tests a store, and makes it the witness of the cluster (W-09).
//!
//! The *witness* is a tie-breaker. It is a log in a *store*, which is a bucket, a shared directory
//! or a shared disk. The store must let only one of several nodes create a name, or both halves of
//! a split cluster could get the vote. So all nodes test it together in a *trial*, in which they
//! race to create the same names.
//!
//! The other nodes need the credentials for the trial, and only the configuration carries secrets
//! safely. So the witness is first added without a vote, and gets its vote with a second change. If
//! the cluster has this witness already, the command only updates its settings.

use super::{
    members::{Member, Members},
    prepare::{self, Access, Purpose},
    take::vote_deadline,
};
use crate::{
    config::{change, check, explain, options::Files},
    submit::Cluster,
    ui::{Answer, Common, deadline::Deadline, json::Schema},
};
use clap::Args;
use cman_client::ipc::problems::ProblemCode;
use cman_config::{Config, Credentials, Location, Parsed, Severity, StoreKind, WitnessConfig};
use cman_tool_support::Failure;
use cman_witness_log::{Report, trial};
use serde::Serialize;
use std::{
    fs,
    net::IpAddr,
    os::unix::fs::FileTypeExt,
    path::PathBuf,
    thread,
    time::{Duration, Instant},
};

/// How often the reports of the members are read.
const REPORT_INTERVAL: Duration = Duration::from_millis(50);
/// The nodes report how many steps of the trial they have completed. It fails if none of them
/// completes another one for this long.
const STEP_TIMEOUT_S: u64 = 30;

const MONTH_SECONDS: f64 = 30.0 * 86_400.0;

#[derive(Args, Debug)]
pub(crate) struct Add {
    /// s3://BUCKET/NAME, az://CONTAINER/NAME, gs://BUCKET/NAME, a shared /DIRECTORY or
    /// disk:///DEVICE
    url: String,
    /// The file with the keys of the bucket; see cman-witness(8)
    #[arg(long, value_name = "FILE")]
    credentials: Option<PathBuf>,
    /// The server of the bucket, if it is not the cloud provider's default
    #[arg(long, value_name = "URL")]
    endpoint: Option<String>,
    /// An address to ping, such as the gateway; in a tie, a node that gets no answer loses
    #[arg(long, value_name = "ADDRESS", value_parser = WitnessConfig::parse_ping)]
    ping: Option<IpAddr>,
    /// Stop using the address given with --ping
    #[arg(long, conflicts_with = "ping")]
    no_ping: bool,
    #[command(flatten)]
    access: Access,
}

/// The result for `--json`.
#[derive(Serialize)]
struct Added {
    schema: Schema,
    changed: bool,
    config_version: u64,
    url: String,
    id: String,
    delay_ms: f64,
    poll_ms: u128,
    reads_per_month_per_node: u64,
}

/// Adds or updates the witness. `confirm` asks the operator before a disk is written.
pub(crate) fn run(
    common: &Common,
    cluster: &Cluster,
    args: &Add,
    confirm: impl Fn(&str) -> Result<(), Failure>,
) -> Result<Answer, Failure> {
    let mut requested = args.witness()?;
    let mut members = Members::connect(common)?;
    let Parsed { config, fencing, .. } = members.configuration()?;
    // On a shared disk, each node gets a slot of its own.
    requested.assign_disk(&config, &fencing);
    let present = check_cluster(&mut members, cluster, &config, &requested)?;
    if present.is_none() && requested.location.kind == StoreKind::Disk {
        confirm(&disk_question(&requested.location.local_path()))?;
    }

    // Test the store from this node. `present` is set if the cluster has this witness already.
    let purpose = if present.is_some() { Purpose::PresentLog } else { Purpose::NewLog };
    let mut witness = present.cloned().unwrap_or(requested);
    let prepared =
        prepare::run(common, args.credentials.as_deref(), &args.access, purpose, &mut witness);
    let mut delay = prepared.map_err(|failure| refused(&witness, failure))?;
    if args.ping.is_some() || args.no_ping {
        witness.ping = args.ping;
    }

    // Test a new store from all nodes. While `trial` lists the nodes that test it, the witness has
    // no vote.
    if present.is_none() {
        witness.trial = Some(members.of(&witness.id)?.iter().map(|member| member.id).collect());
        configure(common, cluster, &witness)?;
        common.tell("Testing it from all nodes at once.");
        let longest_delay = run_trial(&mut members, &witness)
            .map_err(|failure| remove_after_failed_trial(cluster, refused(&witness, failure)))?;
        delay = delay.max(longest_delay);
    }

    // Give the witness its vote. A slower store is polled less often. A disk counts as slower than
    // it was measured, because a takeover needs more accesses there. The poll interval is never
    // shortened, because an operator may have raised it on purpose.
    let is_disk = witness.location.kind == StoreKind::Disk;
    let poll = trial::poll_for(if is_disk { trial::delay_of_disk(delay) } else { delay });
    witness.poll = poll.max(present.map(|present| present.poll).unwrap_or_default());
    witness.trial = None;
    let changed = configure(common, cluster, &witness)?;
    wait_for_votes(&mut members, &witness)?;

    Ok(answer(cluster, &members.configuration()?, witness, delay, changed))
}

/// Says what the cluster survives now, and what load the witness puts on its store. `delay` is the
/// time that the store takes to answer.
fn answer(
    cluster: &Cluster,
    parsed: &Parsed,
    witness: WitnessConfig,
    delay: Duration,
    changed: bool,
) -> Answer {
    let delay_ms = delay.as_secs_f64() * 1e3;
    let reads = trial::reads_per_month(witness.poll, delay);
    let requests = match witness.location.kind {
        StoreKind::Disk => format!("{:.1} reads per second", reads as f64 / MONTH_SECONDS),
        // Unlike the number of reads, that of writes is fixed: see cman-witness(8).
        _ => format!("{:.1} million reads and 86,000 writes per month", reads as f64 / 1e6),
    };
    let text = format!(
        "The witness {} votes for all members.\n{}Requests:   {requests} from each node; the store \
         answers in {delay_ms:.1} ms\n",
        witness.location,
        explain::survival(parsed, cluster.membership().as_ref()),
    );

    let added = Added {
        schema: Schema,
        changed,
        config_version: parsed.config.config_version,
        url: witness.location.to_string(),
        id: witness.id,
        delay_ms,
        poll_ms: witness.poll.as_millis(),
        reads_per_month_per_node: reads,
    };
    Answer::new(text, added)
}

fn disk_question(path: &str) -> String {
    let is_stable = ["/dev/disk/", "/dev/mapper/"].iter().any(|prefix| path.starts_with(prefix));
    let remark = " The path must refer to the same disk on all nodes, even after a reboot, like \
                  those in /dev/disk/by-id.";
    format!(
        "This writes to the first MiB of {path}, provided that it is empty. From then on nothing \
         else may use the device.{}",
        if is_stable { "" } else { remark }
    )
}

impl Add {
    /// The witness that the command line describes. Its id and its credentials are placeholders
    /// until the store has been tested.
    fn witness(&self) -> Result<WitnessConfig, Failure> {
        let wrong = |what, why| {
            let examples = "`cman help witness add` has examples.";
            Failure::new(format!("The {what} cannot be used: {why}."), examples)
        };

        let is_disk =
            || fs::metadata(&self.url).is_ok_and(|file| file.file_type().is_block_device());
        // A plain path stands for a disk or a directory.
        let scheme = match self.url.starts_with('/') {
            true if is_disk() || self.url.starts_with("/dev/disk/") => "disk://",
            true => "file://",
            false => "",
        };
        let url = format!("{scheme}{}", self.url);
        let location = Location::parse(&url).map_err(|why| wrong("URL", why))?;
        if let Some(endpoint) = &self.endpoint {
            location.check_endpoint(endpoint).map_err(|why| wrong("endpoint", why))?;
        }

        match (location.kind.is_bucket(), &self.credentials) {
            (false, Some(_)) => Err(wrong("credentials file", "only a bucket needs one")),
            (false, None) if self.access != Access::default() => {
                Err(wrong("options --ca, --region and --proxy", "they apply only to a bucket"))
            }
            (false, None) | (true, Some(_)) => Ok(WitnessConfig {
                endpoint: self.endpoint.clone(),
                ping: self.ping,
                credentials: self.credentials.as_ref().map(|_| Credentials("unread".to_owned())),
                ..WitnessConfig::new(location, "new".to_owned())
            }),
            (true, None) => Err(Failure::new(
                "A bucket needs --credentials FILE.",
                "cman-witness(8) shows what the file contains.",
            )),
        }
    }
}

/// Makes the checks that need no access to the store. If the cluster has this witness already,
/// returns its present settings.
fn check_cluster<'c>(
    members: &mut Members,
    cluster: &Cluster,
    config: &'c Config,
    new: &WitnessConfig,
) -> Result<Option<&'c WitnessConfig>, Failure> {
    let present = config.voting_witness();
    let is_other = |present: &&WitnessConfig| {
        present.location != new.location
            || (new.endpoint.is_some() && present.endpoint != new.endpoint)
    };
    if let Some(other) = present.filter(is_other) {
        let server =
            other.endpoint.as_ref().map(|endpoint| format!(" at {endpoint}")).unwrap_or_default();
        let text = format!("The cluster already has a witness: {}{server}.", other.location);
        return Err(Failure::new(text, "Remove it first, with `cman witness remove`."));
    }

    // Validate a copy of the configuration with the new witness.
    let edited = cman_edit::set_witness(&cluster.configuration()?.config, new)?;
    if let Err(problems) = cman_config::parse("", &edited.bytes) {
        let errors = problems.iter().filter(|problem| problem.severity == Severity::Error);
        let errors: Vec<String> = errors.map(check::problem_text).collect();
        return Err(Failure::new(
            "This witness does not fit the configuration of the cluster.",
            errors.join("\n"),
        ));
    }

    let running = members.of(&new.id)?;
    let absent = config.nodes.iter().find(|node| running.iter().all(|member| member.id != node.id));
    if present.is_none()
        && let Some(node) = absent
    {
        let text = format!("{} is absent, and all nodes have to test the witness.", node.name);
        return Err(Failure::new(text, "Start it, or remove it with `cman node remove`."));
    }

    // A disk may replace a quorum disk of the original cman, whose votes `expected_votes` may still
    // include. A surviving node could then not get quorum, even with the witness.
    let expected = config.expected_votes;
    let votes = config.nodes.iter().map(|node| node.votes).sum();
    if new.location.kind == StoreKind::Disk && expected > votes {
        let text = format!("The cluster expects {expected} votes, but its nodes have {votes}.");
        return Err(Failure::new(text, "Remove `expected_votes` with `cman config edit`."));
    }

    if config.nodes.len() < 2 {
        let advice = "Add the second node first, with `cman invite NODE`.";
        return Err(Failure::new("A single node needs no witness.", advice));
    }
    Ok(present)
}

fn refused(witness: &WitnessConfig, why: Failure) -> Failure {
    let sentence = format!("{} cannot be the witness: {}", witness.location, why.sentence);
    Failure { sentence, ..why }
}

/// Writes the witness into the configuration, and returns whether that has changed anything.
fn configure(common: &Common, cluster: &Cluster, witness: &WitnessConfig) -> Result<bool, Failure> {
    let answer =
        change::run(cluster, &Files::default(), |file| cman_edit::set_witness(file, witness))?;
    for message in &answer.messages {
        common.tell(message);
    }
    Ok(answer.json.is_some_and(|json| json["changed"] == true))
}

/// Waits until all nodes have run their races, and checks that the results are consistent. Returns
/// the longest time that the store has taken to answer any node.
fn run_trial(members: &mut Members, witness: &WitnessConfig) -> Result<Duration, Failure> {
    let nodes = witness.trial.clone().unwrap_or_default();
    let mut steps_seen = 0;
    let mut deadline = Deadline::in_seconds(STEP_TIMEOUT_S);
    loop {
        let mut testers = members.of(&witness.id)?;
        testers.retain(|member| nodes.contains(member.id));
        if testers.len() < nodes.len() {
            return Err(Failure::of("a node has left during the test"));
        }

        // A node reports which races it has won when it has finished all of them.
        let reports: Vec<&Report> =
            testers.iter().filter_map(|tester| tester.report.as_ref()).collect();
        let wins: Vec<&[u8]> = reports.iter().filter_map(|report| report.wins.as_deref()).collect();
        if wins.len() == testers.len() {
            trial::judge(wins.into_iter()).map_err(Failure::of)?;
            return Ok(reports.iter().filter_map(|report| report.delay).max().unwrap_or_default());
        }

        let steps = reports.iter().map(|report| report.steps).sum();
        if steps > steps_seen {
            steps_seen = steps;
            deadline = Deadline::in_seconds(STEP_TIMEOUT_S);
        }

        // The trial fails at a node that reports a problem, or after a timeout at the slowest node.
        let mut failed =
            testers.iter().find(|tester| tester.report.is_some() && tester.problem().is_some());
        if failed.is_none() && deadline.has_passed() {
            failed = testers
                .iter()
                .min_by_key(|tester| tester.report.as_ref().map(|report| report.steps));
        }
        if let Some(member) = failed {
            return Err(Failure::of(problem_on(member, "the store does not answer")));
        }
        deadline.sleep(REPORT_INTERVAL);
    }
}

fn problem_on(member: &Member, otherwise: &str) -> String {
    format!("on {}, {}", member.name, member.problem().unwrap_or(otherwise))
}

/// Removes the witness from the configuration again, and says so in the advice of `failure`.
fn remove_after_failed_trial(cluster: &Cluster, failure: Failure) -> Failure {
    let advice = match change::run(cluster, &Files::default(), cman_edit::remove_witness) {
        Ok(_) => "The witness was removed again, and the votes are unchanged.".to_owned(),
        Err(error) => {
            format!(
                "The witness has no vote, but is still configured. Run `cman witness remove`. \
                 Removing it automatically failed: {error}"
            )
        }
    };
    Failure { advice, ..failure }
}

/// Whether some member announces that its vote from the witness is too new to count.
fn is_any_vote_new(members: &mut Members) -> Result<bool, Failure> {
    let problems = members.daemon.diagnosis()?.problems;
    Ok(problems.iter().any(|problem| problem.code == ProblemCode::WitnessVoteNew))
}

/// Waits until the vote counts on all members. Fails if a member still could not take over with it
/// at the deadline.
fn wait_for_votes(members: &mut Members, witness: &WitnessConfig) -> Result<(), Failure> {
    let token_ms = members.daemon.status()?.promise.token_ms;
    let deadline = vote_deadline(witness, token_ms);
    // A new vote counts after about two and a half poll intervals and a token timeout, which is how
    // long a silent node counts as alive. A member's announcement of that wait may arrive later
    // than its vote, so the wait is timed here as well.
    let counts_after = witness.poll * 5 / 2 + Duration::from_millis(token_ms);
    let mut all_ready_since = Instant::now();

    loop {
        let all = members.of(&witness.id)?;
        let unready = all.iter().find(|member| !member.could_take_over());
        match unready {
            // All members have the vote, but it may be too new to count.
            None if all_ready_since.elapsed() < counts_after => {}
            None if !deadline.has_passed() && is_any_vote_new(members)? => {}
            None => return Ok(()),
            Some(member) if deadline.has_passed() => {
                let text = problem_on(member, "it has no vote");
                let advice = "It stays in the configuration: see `cman witness status`.";
                return Err(Failure::new(format!("The witness does not work yet: {text}"), advice));
            }
            Some(_) => all_ready_since = Instant::now(),
        }
        thread::sleep(REPORT_INTERVAL);
    }
}
