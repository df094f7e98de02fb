//! Races for objects, before the witness gets a vote (W-09). Two creations in turn would prove
//! nothing: some servers check the condition first and write later.

use crate::{
    Result,
    daemon::Daemon,
    health::median,
    probe,
    store::{self, Store, random_name, repeat},
};
use cman_config::{Config, WitnessConfig};
use cman_types::{NodeId, NodeSet};
use cman_witness_log::{
    Answer, Problem, Record, Report, Request,
    trial::{DELAY_MAX, RACES, judge},
};
use std::{
    error::Error,
    fmt, io,
    sync::{Arc, Barrier, OnceLock},
    thread,
    time::{Duration, Instant},
};

/// The requests of one node in one race.
const RACERS: usize = 4;
/// How long a node waits for the others before each race.
const STEP_TIMEOUT: Duration = Duration::from_secs(60);
/// How often it looks for them. The requests of a race begin within about this time.
const STEP_INTERVAL: Duration = Duration::from_millis(1);

/// The contents of samples. Nodes of other releases write the same.
const RACE: &[u8] = b"race\n";
const NOTE: &[u8] = b"note\n";

/// Another node does not go on. It reports the reason, or `cman witness add` names it as silent.
#[derive(Debug)]
pub(crate) struct Abandoned;

impl fmt::Display for Abandoned {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("another node has not completed the trial")
    }
}

impl Error for Abandoned {}

/// A store, and how long its reads took.
struct Tried {
    store: Arc<dyn Store>,
    delays: Vec<Duration>,
}

impl Tried {
    fn new(witness: &WitnessConfig, node: NodeId) -> Result<Self> {
        let store = store::open(witness, node, DELAY_MAX)?;
        store.examine()?;
        Ok(Self { store, delays: Vec::new() })
    }

    fn has_log(&self) -> Result<bool> {
        let first = repeat(|| self.store.ask(&Request::Read(1)))?;
        Ok(matches!(first, Answer::Found(_) | Answer::Later(..)))
    }

    fn exists(&mut self, name: &str, content: &[u8]) -> Result<bool> {
        Ok(repeat(|| {
            let start = Instant::now();
            let is_found = self.store.has_sample(name, content)?;
            self.delays.push(start.elapsed());
            Ok(is_found)
        })?)
    }

    /// Makes sure that the object exists.
    fn put(&self, name: &str, content: &[u8]) -> Result<()> {
        Ok(repeat(|| self.store.create_sample(name, content)).map(drop)?)
    }

    /// How many of several requests at one instant have created the object.
    fn race(&self, name: &str) -> io::Result<u8> {
        // A node that is short of processes may be unable to start all racers. So the barrier is
        // made last, for those that did start. Each waits until it exists, and then at it.
        let start = OnceLock::<Barrier>::new();
        let run = || {
            start.wait().wait();
            self.store.create_sample(name, RACE) == Ok(true)
        };
        thread::scope(|scope| {
            let racers = [(); RACERS].map(|()| thread::Builder::new().spawn_scoped(scope, run));
            start.get_or_init(|| Barrier::new(racers.iter().flatten().count()));
            racers.into_iter().map(|racer| Ok(u8::from(racer?.join().unwrap_or(false)))).sum()
        })
    }

    fn discard(&self, names: &[String]) {
        thread::scope(|scope| {
            for name in names {
                let discard = || self.store.discard(name);
                if thread::Builder::new().spawn_scoped(scope, discard).is_err() {
                    discard();
                }
            }
        });
    }
}

/// Tests the store from this node, and returns its delay and its warning. It begins a log for the
/// cluster `new_for`; without one the log must be there.
pub(crate) fn alone(
    witness: &WitnessConfig,
    node: NodeId,
    new_for: Option<&Config>,
) -> Result<(Duration, Option<Problem>)> {
    let mut tried = Tried::new(witness, node)?;
    let first_record = |config: &Config| {
        Record::first(config.nodes.iter().map(|node| node.id).collect()).encode(&witness.id, 1)
    };
    if let Some(config) = new_for {
        tried.store.begin(&config.cluster_name.to_string(), &first_record(config))?;
    } else if !tried.has_log()? {
        return Err("the log of the present witness is not there; run `cman witness remove` \
                    first, to begin a new one. If a node is dead, replace it before that, with \
                    `cman node replace --force`"
            .into());
    }
    let run = random_name()?;
    // A race would not show why a write fails.
    let single = format!("trial-{run}");
    tried.put(&single, probe::CONTENT)?;
    tried.discard(&[single]);
    let names: Vec<String> = (0..RACES).map(|race| format!("trial-{run}-{race}")).collect();
    let mut wins = Vec::new();
    for name in &names {
        tried.exists(name, RACE)?;
        wins.push(tried.race(name)?);
    }
    tried.discard(&names);
    judge([&*wins].into_iter()).map_err(|unfit| unfit.to_string())?;
    if let Some(config) = new_for {
        repeat(|| tried.store.ask(&Request::Create(1, first_record(config))))?;
    }
    Ok((median(tried.delays).unwrap_or_default(), tried.store.warning()))
}

/// Races against the other `nodes`, and reports the wins. In each step one node also creates a
/// note, which the others have just found absent, and must find in the next step.
pub(crate) fn together(daemon: &Daemon, witness: &WitnessConfig, nodes: &NodeSet) -> Result<()> {
    let mut tried = Tried::new(witness, daemon.node)?;
    let not_shared = "the nodes do not share this store";
    if !tried.has_log()? {
        return Err(format!("it does not find what another node has written: {not_shared}").into());
    }
    let mut report = Report { id: witness.id.clone(), ..Report::default() };
    let (mut wins, mut own_objects) = (Vec::new(), Vec::new());
    step(daemon, &mut report, nodes)?;
    for (race, leader) in
        nodes.iter().collect::<Vec<_>>().into_iter().cycle().take(RACES).enumerate()
    {
        let (object, note) = (format!("trial-race-{race}"), format!("trial-note-{race}"));
        tried.exists(&note, NOTE)?;
        step(daemon, &mut report, nodes)?;
        wins.push(tried.race(&object)?);
        if leader == daemon.node {
            tried.put(&note, NOTE)?;
            own_objects.extend([object, note.clone()]);
        }
        step(daemon, &mut report, nodes)?;
        if !tried.exists(&note, NOTE)? {
            return Err(format!(
                "it does not find at once what another node has written: {not_shared}, or a cache \
                 or a replica is between them"
            )
            .into());
        }
    }
    step(daemon, &mut report, nodes)?;
    tried.discard(&own_objects);
    daemon.report(&Report { wins: Some(wins), delay: median(tried.delays), ..report })
}

/// Returns when all nodes have come as far as this one.
fn step(daemon: &Daemon, report: &mut Report, nodes: &NodeSet) -> Result<()> {
    report.steps += 1;
    daemon.report(report)?;
    let end = Instant::now() + STEP_TIMEOUT;
    let config = daemon.requests.witness_question()?.map(|question| question.config);
    for node in nodes.iter() {
        loop {
            let other = daemon.report_of(node, &report.id)?.unwrap_or_default();
            if other.steps >= report.steps {
                break;
            }
            let is_over =
                daemon.requests.witness_question()?.is_some_and(|it| Some(it.config) != config);
            if other.problem.is_some() || is_over || Instant::now() >= end {
                return Err(Abandoned.into());
            }
            thread::sleep(if report.steps == 1 { STEP_INTERVAL * 50 } else { STEP_INTERVAL });
        }
    }
    Ok(())
}
