//! What the daemon knows. However many pages are open, it is read once in [`AGE_MAX`], and not at
//! all without a page.

use crate::{node_details, timeline};
use cman_client::{Connection, Error, ipc::NetworkPath};
use cman_overview::{
    Overview,
    json::{Json, ProblemJson},
    service_history::ServiceHistory,
};
use jiff::Zoned;
use serde::Serialize;
use serde_json::json;
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::sync::Mutex;

/// Together with the pause of the page, a change is visible within a second.
const AGE_MAX: Duration = Duration::from_millis(400);
/// After this time the page reports that the daemon does not answer.
const REPLY_TIMEOUT: Duration = Duration::from_secs(2);

/// The data of the page, as JSON.
#[derive(Debug, Default)]
pub(crate) struct Snapshot {
    /// The state, or why there is none.
    pub(crate) now: String,
    /// Past views and quorum. The page requests it again only after a change.
    pub(crate) past: String,
    /// The periods of each service, by its name. They are requested together with the past.
    pub(crate) history: String,
}

/// Reads for all pages.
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
        // The daemon may have restarted since the last time.
        let known = self.daemon.take().and_then(|daemon| read(daemon).ok());
        let connect = || Connection::open_to_read(run_dir, "cman-web", REPLY_TIMEOUT);
        match known.map_or_else(|| connect().and_then(read), Ok) {
            Ok((daemon, snapshot)) => {
                self.daemon = Some(daemon);
                snapshot
            }
            Err(error) => {
                let now = json!({ "error": error.to_string() }).to_string();
                Snapshot { now, past: "[]".to_owned(), history: "{}".to_owned() }
            }
        }
    }
}

/// The present state.
#[derive(Debug, Serialize)]
struct Now<'a> {
    /// As `cman status --json`.
    overview: Json<'a>,
    verdict: &'static str,
    explanation: String,
    /// The problems below the heading.
    troubles: Vec<ProblemJson>,
    node: u32,
    details: BTreeMap<u32, node_details::Details>,
    /// The page shows the times of this machine, as the texts of the overview do.
    utc_offset_s: i32,
    changed_at_ms: Option<u64>,
    /// Changes with each new event. It is a text, because JavaScript would round the number.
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
    let overview = Overview::read(&mut daemon)?;
    let (verdict, past) = (overview.verdict(), timeline::changes(&overview.events));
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
        troubles: verdict.troubles().map(|it| ProblemJson::new(it, &overview.nodes)).collect(),
        node: overview.status.node.get(),
        details: node_details::read(&mut daemon, &overview),
        utc_offset_s: Zoned::now().offset().seconds(),
        changed_at_ms: past.last().map(|change| change.at_ms),
        revision: overview.events.last().map(|event| {
            // Records arrive from other nodes without an event.
            let times = overview.outages.iter().map(|it| it.since ^ it.until.unwrap_or(0));
            times.fold(event.at, u64::wrapping_add).to_string()
        }),
        paths: overview.paths.iter().map(path).collect(),
    };
    let history: BTreeMap<_, _> = ServiceHistory::all(&overview)
        .iter()
        .map(|history| (history.service.clone(), history.json(&overview.nodes)))
        .collect();
    let [now, past, history] =
        [json!(now), json!(past), json!(history)].map(|json| json.to_string());
    Ok((daemon, Snapshot { now, past, history }))
}
