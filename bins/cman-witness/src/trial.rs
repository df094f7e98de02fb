//! Tests the store of a new witness, before the witness gets a vote (W-09).
//!
//! A witness is a log in a shared *store*. It breaks a tie because the store lets only one half of
//! the cluster create the next record. So the trial runs *races*, in which several requests try to
//! create the same object at the same time, and only one may win. Creating it twice in sequence
//! would prove nothing, because some servers check the condition first and write later.
//!
//! The trial runs first on the operator's node [`alone`], and then on several nodes [`together`].
//! The objects that it creates are called *samples*, to tell them from the records of the log.

use crate::{
    Result,
    daemon::Daemon,
    health::median,
    probe,
    store::{self, Store, random_name, retry},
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

/// How many requests each node sends in one race.
const RACERS: usize = 4;
/// The nodes go through the trial in lockstep. This is how long one waits for the others at a step.
const STEP_TIMEOUT: Duration = Duration::from_secs(60);
/// How often it checks whether they have caught up. The requests of a race begin within about this
/// time.
const STEP_INTERVAL: Duration = Duration::from_millis(1);
/// The interval before the first race, when the other nodes may not have begun the trial yet.
const FIRST_STEP_INTERVAL: Duration = Duration::from_millis(50);

/// The contents of samples. All nodes in a trial must use the same ones.
const RACE: &[u8] = b"race\n";
const NOTE: &[u8] = b"note\n";

/// The error when another node has stopped taking part. That node reports the reason itself, or
/// else `cman witness add` tells the operator that it is silent.
#[derive(Debug)]
pub(crate) struct Abandoned;

impl fmt::Display for Abandoned {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("another node has not completed the trial")
    }
}

impl Error for Abandoned {}

/// A store, and how long its reads took.
struct StoreUnderTest {
    store: Arc<dyn Store>,
    delays: Vec<Duration>,
}

impl StoreUnderTest {
    fn new(witness: &WitnessConfig, node: NodeId) -> Result<Self> {
        let store = store::open(witness, node, DELAY_MAX)?;
        store.examine()?;
        Ok(Self { store, delays: Vec::new() })
    }

    fn has_log(&self) -> Result<bool> {
        let first = retry(|| self.store.ask(&Request::Read(1)))?;
        Ok(matches!(first, Answer::Found(_) | Answer::Later(..)))
    }

    fn exists(&mut self, name: &str, content: &[u8]) -> Result<bool> {
        Ok(retry(|| {
            let start = Instant::now();
            let is_found = self.store.has_sample(name, content)?;
            self.delays.push(start.elapsed());
            Ok(is_found)
        })?)
    }

    /// Makes sure that the object exists.
    fn put(&self, name: &str, content: &[u8]) -> Result<()> {
        Ok(retry(|| self.store.create_sample(name, content)).map(drop)?)
    }

    /// Sends several simultaneous requests to create the object, and returns how many have
    /// succeeded.
    fn race(&self, name: &str) -> io::Result<u8> {
        // A node that is short of processes may be unable to start all racers. So the barrier is
        // made last, for those that did start. Each racer first waits for the barrier to be made,
        // and then waits at the barrier.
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

    /// Deletes samples in parallel, or in this thread if no other can be started.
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

/// Tests the store from this node, and returns its median read time and its warning, if it has one.
///
/// With `new_log_for`, this also begins a log for that cluster. Otherwise the log must exist.
pub(crate) fn alone(
    witness: &WitnessConfig,
    node: NodeId,
    new_log_for: Option<&Config>,
) -> Result<(Duration, Option<Problem>)> {
    let mut tested = StoreUnderTest::new(witness, node)?;
    let first_record = |config: &Config| {
        Record::first(config.nodes.iter().map(|node| node.id).collect()).encode(&witness.id, 1)
    };
    if let Some(config) = new_log_for {
        tested.store.begin(&config.cluster_name.to_string(), &first_record(config))?;
    } else if !tested.has_log()? {
        return Err("the log of the present witness is not there; run `cman witness remove` \
                    first, to begin a new one. If a node is dead, replace it before that, with \
                    `cman node replace --force`"
            .into());
    }

    // A single write comes first, because a race would not show why writes fail.
    let run = random_name()?;
    let single = format!("trial-{run}");
    tested.put(&single, probe::CONTENT)?;
    tested.discard(&[single]);

    let names: Vec<String> = (0..RACES).map(|race| format!("trial-{run}-{race}")).collect();
    let mut wins = Vec::new();
    for name in &names {
        // This read only measures the delay.
        tested.exists(name, RACE)?;
        wins.push(tested.race(name)?);
    }
    tested.discard(&names);
    // `judge` takes one list of wins for each node. It fails if a race had several winners, or if
    // no race had any.
    judge([&*wins].into_iter()).map_err(|unfit| unfit.to_string())?;

    if let Some(config) = new_log_for {
        retry(|| tested.store.ask(&Request::Create(1, first_record(config))))?;
    }
    Ok((median(tested.delays).unwrap_or_default(), tested.store.warning()))
}

/// Races against the other `nodes`, and publishes how many requests of this node have won each
/// race.
///
/// It also checks that no cache hides one node's writes from another. Before each race, all nodes
/// read a *note* that does not exist yet. Then one of them creates it, and all must find it at
/// once.
pub(crate) fn together(daemon: &Daemon, witness: &WitnessConfig, nodes: &NodeSet) -> Result<()> {
    let mut tested = StoreUnderTest::new(witness, daemon.node)?;
    let not_shared = "the nodes do not share this store";
    if !tested.has_log()? {
        return Err(format!("it does not find what another node has written: {not_shared}").into());
    }

    let mut report = Report { id: witness.id.clone(), ..Report::default() };
    let mut wins = Vec::new();
    let mut own_objects = Vec::new();
    wait_for_all(daemon, &mut report, nodes)?;
    // The nodes take turns as the leader, which creates the note, and deletes the samples later.
    let leaders: Vec<_> = nodes.iter().collect();
    for (race, leader) in leaders.into_iter().cycle().take(RACES).enumerate() {
        let object = format!("trial-race-{race}");
        let note = format!("trial-note-{race}");
        // This read finds nothing, and lets any cache remember that.
        tested.exists(&note, NOTE)?;
        wait_for_all(daemon, &mut report, nodes)?;

        wins.push(tested.race(&object)?);
        if leader == daemon.node {
            tested.put(&note, NOTE)?;
            own_objects.extend([object, note.clone()]);
        }
        wait_for_all(daemon, &mut report, nodes)?;

        if !tested.exists(&note, NOTE)? {
            return Err(format!(
                "it does not find at once what another node has written: {not_shared}, or a cache \
                 or a replica is between them"
            )
            .into());
        }
    }

    wait_for_all(daemon, &mut report, nodes)?;
    tested.discard(&own_objects);
    daemon.report(&Report { wins: Some(wins), delay: median(tested.delays), ..report })
}

/// A barrier across the nodes: publishes that this node has completed another step, and waits until
/// all `nodes` have done so. Gives up if one reports a problem, or if the configuration changes.
fn wait_for_all(daemon: &Daemon, report: &mut Report, nodes: &NodeSet) -> Result<()> {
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
            let has_config_changed = daemon
                .requests
                .witness_question()?
                .is_some_and(|question| Some(question.config) != config);
            if other.problem.is_some() || has_config_changed || Instant::now() >= end {
                return Err(Abandoned.into());
            }
            thread::sleep(if report.steps == 1 { FIRST_STEP_INTERVAL } else { STEP_INTERVAL });
        }
    }
    Ok(())
}
