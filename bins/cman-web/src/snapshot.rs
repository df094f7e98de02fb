//! Reads the state of the cluster from the local daemon, and turns it into the JSON for the status
//! page.
//!
//! Each open page polls several times a second. The result is cached for [`AGE_MAX`], so many pages
//! cost the daemon no more than one. While no page is open, the daemon is not asked at all.

use crate::{node_details, timeline};
use cman_client::{Connection, Error, ipc::NetworkPath};
use cman_overview::{
    Overview,
    json::{Json, ProblemJson},
    service_history::ServiceHistory,
};
use jiff::{Timestamp, Zoned};
use serde::Serialize;
use serde_json::json;
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::sync::Mutex;

/// With the polling interval of the page added to this, a change is visible within a second.
const AGE_MAX: Duration = Duration::from_millis(400);
/// After this time the page reports that the daemon does not answer.
const REPLY_TIMEOUT: Duration = Duration::from_secs(2);

/// The data of the page, as JSON.
#[derive(Debug, Default)]
pub(crate) struct Snapshot {
    /// The present state as a [`Now`], or the reason why it could not be read.
    pub(crate) now: String,
    /// Past changes of the members and of quorum. The page requests it again only after a change.
    /// `None` without a daemon.
    pub(crate) past: Option<String>,
    /// When and where each service has run, by its name. The page requests this along with `past`.
    pub(crate) history: Option<String>,
}

/// The source of snapshots, which all connections share.
#[derive(Debug)]
pub(crate) struct Reader {
    run_dir: PathBuf,
    cache: Arc<Mutex<Cache>>,
}

#[derive(Debug, Default)]
struct Cache {
    daemon: Option<Connection>,
    read_at: Option<Instant>,
    snapshot: Arc<Snapshot>,
}

impl Reader {
    pub(crate) fn new(run_dir: PathBuf) -> Self {
        Self { run_dir, cache: Arc::default() }
    }

    /// The cached snapshot, or a new one if that is too old. Other pages wait for the same one.
    pub(crate) async fn latest(&self) -> Arc<Snapshot> {
        let mut cache = Arc::clone(&self.cache).lock_owned().await;
        if cache.read_at.is_some_and(|at| at.elapsed() < AGE_MAX) {
            return Arc::clone(&cache.snapshot);
        }
        let run_dir = self.run_dir.clone();
        let read = tokio::task::spawn_blocking(move || {
            cache.snapshot = Arc::new(cache.read(&run_dir));
            cache.read_at = Some(Instant::now());
            Arc::clone(&cache.snapshot)
        });
        read.await.unwrap_or_default()
    }
}

impl Cache {
    fn read(&mut self, run_dir: &Path) -> Snapshot {
        // Try the existing connection first. It fails if the daemon has restarted.
        let reused = self.daemon.take().and_then(|daemon| read(daemon).ok());
        let connect = || Connection::open_to_read(run_dir, "cman-web", REPLY_TIMEOUT);
        match reused.map_or_else(|| connect().and_then(read), Ok) {
            Ok((daemon, snapshot)) => {
                self.daemon = Some(daemon);
                snapshot
            }
            Err(error) => {
                let now = json!({ "error": error.to_string() }).to_string();
                Snapshot { now, past: None, history: None }
            }
        }
    }
}

/// The present state.
#[derive(Debug, Serialize)]
struct Now<'a> {
    /// As `cman status --json`.
    overview: Json<'a>,
    /// The heading of the page, which says whether the cluster is doing its job.
    verdict: &'static str,
    explanation: String,
    /// The problems below the heading.
    troubles: Vec<ProblemJson>,
    node: u32,
    details: BTreeMap<u32, node_details::Details>,
    /// The page shows the times of this machine, as the texts of the overview do.
    utc_offset_s: i32,
    /// The time on this machine, because the clock of the browser may be wrong.
    at_ms: i64,
    changed_at_ms: Option<u64>,
    /// Changes whenever the page should fetch `past` and `history` again. It is a string, because
    /// JavaScript would round the number.
    revision: Option<String>,
    paths: Vec<MeasuredPath>,
}

#[derive(Debug, Serialize)]
struct MeasuredPath {
    node: u32,
    link: u8,
    up: bool,
    loss: u8,
    latency_us: Option<u64>,
}

fn read(mut daemon: Connection) -> Result<(Connection, Snapshot), Error> {
    let mut overview = Overview::read(&mut daemon)?;
    // Any local user can open the page, and the log of a unit may contain secrets.
    for failure in overview.state.services.iter_mut().flat_map(|service| &mut service.failures) {
        failure.log.clear();
    }
    let verdict = overview.verdict();
    let past = timeline::changes(&overview.events);

    let path = |&NetworkPath { node, link, up, loss, latency_us, .. }| MeasuredPath {
        node: node.get(),
        link,
        up,
        loss,
        latency_us,
    };
    let now = Now {
        overview: Json::new(&overview),
        verdict: verdict.title(),
        explanation: verdict.explanation(),
        troubles: verdict
            .troubles()
            .map(|problem| ProblemJson::new(problem, &overview.nodes))
            .collect(),
        node: overview.status.node.get(),
        details: node_details::of(&overview),
        utc_offset_s: Zoned::now().offset().seconds(),
        at_ms: Timestamp::now().as_millisecond(),
        changed_at_ms: past.last().map(|change| change.at_ms),
        revision: overview.events.last().map(|event| {
            // Records of outages may arrive from other nodes without an event, so their times are
            // mixed in too.
            let times =
                overview.outages.iter().map(|outage| outage.since ^ outage.until.unwrap_or(0));
            times.fold(event.at, u64::wrapping_add).to_string()
        }),
        paths: overview.paths.iter().map(path).collect(),
    };
    let history: BTreeMap<_, _> = overview
        .services
        .iter()
        .map(|service| (&service.name, ServiceHistory::of(&overview, &service.name).json()))
        .collect();

    let snapshot = Snapshot {
        now: json!(now).to_string(),
        past: Some(json!(past).to_string()),
        history: Some(json!(history).to_string()),
    };
    Ok((daemon, snapshot))
}
