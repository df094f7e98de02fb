//! `cman witness add`: proves a store, and gives it the vote (W-09).
//!
//! The other nodes need the credentials for their part of the proof, and only the configuration
//! carries secrets safely. So the witness enters it on trial, and gets its vote with a second
//! change.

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
use cman_types::FeatureLevel;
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
/// A trial ends if no node completes a step for this long.
const STEP_TIMEOUT_S: u64 = 30;

const MONTH_SECONDS: f64 = 30.0 * 86_400.0;

const LEVEL_NOTE: &str = "Run `cman config level 3`, so that a lone survivor keeps running even \
    if the witness becomes unreachable.";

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

/// `confirm` decides whether a disk may be written.
pub(crate) fn run(
    common: &Common,
    cluster: &Cluster,
    args: &Add,
    confirm: impl Fn(&str) -> Result<(), Failure>,
) -> Result<Answer, Failure> {
    let mut asked = args.witness()?;
    let mut members = Members::connect(common)?;
    let Parsed { config, fencing, .. } = members.configuration()?;
    asked.assign_disk(&config, &fencing);
    let present = check_cluster(&mut members, cluster, &config, &asked)?;
    if present.is_none() && asked.location.kind == StoreKind::Disk {
        confirm(&disk_question(&asked.location.local_path()))?;
    }
    let purpose = if present.is_some() { Purpose::PresentLog } else { Purpose::NewLog };
    let mut witness = present.cloned().unwrap_or(asked);
    let prepared =
        prepare::run(common, args.credentials.as_deref(), &args.access, purpose, &mut witness);
    let mut delay = prepared.map_err(|it| refused(&witness, it))?;
    if args.ping.is_some() || args.no_ping {
        witness.ping = args.ping;
    }
    if present.is_none() {
        witness.trial = Some(members.of(&witness.id)?.iter().map(|it| it.id).collect());
        set(common, cluster, &witness)?;
        common.tell("Testing it from all nodes at once.");
        let tried = run_trial(&mut members, &witness).map_err(|it| refused(&witness, it));
        delay = delay.max(tried.map_err(|failure| end_trial(cluster, failure))?);
    }
    // An operator may have raised it.
    let poll_before = present.map(|it| it.poll).unwrap_or_default();
    let is_disk = witness.location.kind == StoreKind::Disk;
    let poll = trial::poll_for(if is_disk { trial::delay_of_disk(delay) } else { delay });
    (witness.trial, witness.poll) = (None, poll.max(poll_before));
    let changed = set(common, cluster, &witness)?;
    wait_for_votes(&mut members, &witness)?;
    let parsed = members.configuration()?;
    let reads = trial::reads_per_month(witness.poll, delay);
    let requests = match witness.location.kind {
        StoreKind::Disk => format!("{:.1} reads per second", reads as f64 / MONTH_SECONDS),
        _ => format!("{:.1} million reads and 86,000 writes per month", reads as f64 / 1e6),
    };
    let text = format!(
        "The witness {} votes for all members.\n{}Requests:   {requests} from each node; the store \
         answers in {:.1} ms\n",
        witness.location,
        explain::survival(&parsed, cluster.membership().as_ref()),
        delay.as_secs_f64() * 1e3,
    );
    let added = Added {
        schema: Schema,
        changed,
        config_version: parsed.config.config_version,
        url: witness.location.to_string(),
        id: witness.id,
        delay_ms: delay.as_secs_f64() * 1e3,
        poll_ms: witness.poll.as_millis(),
        reads_per_month_per_node: reads,
    };
    let lacks_level = parsed.config.feature_level < FeatureLevel::SOLE_VOTE;
    let messages = lacks_level.then(|| LEVEL_NOTE.to_owned()).into_iter().collect();
    Ok(Answer { messages, ..Answer::new(text, added) })
}

fn disk_question(path: &str) -> String {
    let is_stable = ["/dev/disk/", "/dev/mapper/"].iter().any(|it| path.starts_with(it));
    let remark = " The path must refer to the same disk on all nodes, even after a reboot, like \
                  those in /dev/disk/by-id.";
    format!(
        "This writes to the first MiB of {path}, provided that it is empty. From then on nothing \
         else may use the device.{}",
        if is_stable { "" } else { remark }
    )
}

impl Add {
    /// The witness of the command line, with placeholders for what the test of the store yields.
    fn witness(&self) -> Result<WitnessConfig, Failure> {
        let wrong = |what, why| {
            let examples = "`cman help witness add` has examples.";
            Failure::new(format!("The {what} cannot be used: {why}."), examples)
        };
        let is_disk = || fs::metadata(&self.url).is_ok_and(|it| it.file_type().is_block_device());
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

/// Refuses what can be known without the store. Returns the witness whose settings change, if the
/// cluster has this one already.
fn check_cluster<'c>(
    members: &mut Members,
    cluster: &Cluster,
    config: &'c Config,
    new: &WitnessConfig,
) -> Result<Option<&'c WitnessConfig>, Failure> {
    let present = config.voting_witness();
    let is_other = |it: &&WitnessConfig| {
        it.location != new.location || (new.endpoint.is_some() && it.endpoint != new.endpoint)
    };
    if let Some(other) = present.filter(is_other) {
        let server = other.endpoint.as_ref().map(|it| format!(" at {it}")).unwrap_or_default();
        let text = format!("The cluster already has a witness: {}{server}.", other.location);
        return Err(Failure::new(text, "Remove it first, with `cman witness remove`."));
    }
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
    let absent = config.nodes.iter().find(|node| running.iter().all(|it| it.id != node.id));
    if let Some(node) = absent.filter(|_| present.is_none()) {
        let text = format!("{} is absent, and all nodes have to test the witness.", node.name);
        return Err(Failure::new(text, "Start it, or remove it with `cman node remove`."));
    }
    // The votes of a former quorum disk would keep a survivor from replacing its partner.
    let (expected, votes) = (config.expected_votes, config.nodes.iter().map(|it| it.votes).sum());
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

/// Returns whether that has changed the configuration.
fn set(common: &Common, cluster: &Cluster, witness: &WitnessConfig) -> Result<bool, Failure> {
    let answer = change::run(cluster, &Files::default(), |it| cman_edit::set_witness(it, witness))?;
    answer.messages.iter().for_each(|message| common.tell(message));
    Ok(answer.json.is_some_and(|json| json["changed"] == true))
}

/// Waits for the races of all nodes, judges them, and returns the longest delay.
fn run_trial(members: &mut Members, witness: &WitnessConfig) -> Result<Duration, Failure> {
    let (mut steps, mut deadline) = (0, Deadline::in_seconds(STEP_TIMEOUT_S));
    let nodes = witness.trial.clone().unwrap_or_default();
    loop {
        let mut all = members.of(&witness.id)?;
        all.retain(|member| nodes.contains(member.id));
        if all.len() < nodes.len() {
            return Err(Failure::of("a node has left during the test"));
        }
        let reports: Vec<&Report> = all.iter().filter_map(|it| it.report.as_ref()).collect();
        let wins: Vec<&[u8]> = reports.iter().filter_map(|it| it.wins.as_deref()).collect();
        if wins.len() == all.len() {
            trial::judge(wins.into_iter()).map_err(Failure::of)?;
            return Ok(reports.iter().filter_map(|it| it.delay).max().unwrap_or_default());
        }
        let done = reports.iter().map(|report| report.steps).sum();
        if done > steps {
            (steps, deadline) = (done, Deadline::in_seconds(STEP_TIMEOUT_S));
        }
        let failed = all.iter().find(|it| it.report.is_some() && it.problem().is_some());
        let slowest = || all.iter().min_by_key(|it| it.report.as_ref().map(|it| it.steps));
        if let Some(member) = failed.or_else(|| slowest().filter(|_| deadline.has_passed())) {
            return Err(Failure::of(on_node(member, "the store does not answer")));
        }
        deadline.sleep(REPORT_INTERVAL);
    }
}

fn on_node(member: &Member, otherwise: &str) -> String {
    format!("on {}, {}", member.name, member.problem().unwrap_or(otherwise))
}

/// Removes the witness that has failed its trial.
fn end_trial(cluster: &Cluster, failure: Failure) -> Failure {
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

fn is_any_vote_new(members: &mut Members) -> Result<bool, Failure> {
    let mut problems = members.daemon.diagnosis()?.into_iter().flat_map(|found| found.problems);
    Ok(problems.any(|problem| problem.code == ProblemCode::WitnessVoteNew))
}

/// Returns when the vote counts on all members.
fn wait_for_votes(members: &mut Members, witness: &WitnessConfig) -> Result<(), Failure> {
    let promise = members.daemon.status()?.promise;
    let deadline = vote_deadline(witness, promise.token_ms);
    // Members of release 0.6.0 and earlier do not announce whether their vote counts yet.
    let counts_after = witness.poll * 5 / 2 + Duration::from_millis(promise.token_ms);
    let mut since = Instant::now();
    loop {
        let all = members.of(&witness.id)?;
        match all.iter().find(|it| !it.could_take_over()) {
            None if since.elapsed() < counts_after => {}
            None if !deadline.has_passed() && is_any_vote_new(members)? => {}
            None => return Ok(()),
            Some(member) if deadline.has_passed() => {
                let text = on_node(member, "it has no vote");
                let advice = "It stays in the configuration: see `cman witness status`.";
                return Err(Failure::new(format!("The witness does not work yet: {text}"), advice));
            }
            Some(_) => since = Instant::now(),
        }
        thread::sleep(REPORT_INTERVAL);
    }
}
