//! The thread that follows the daemon's table of lock requests.
//!
//! The table has the requests of all nodes, so it shows which other nodes could take a service
//! over. It also carries the questions of `cman` commands (KP-16). This thread reads the table
//! whenever the daemon announces a change, passes on what the services need to know, and has the
//! new questions answered.

mod answers;
mod examinations;

use crate::{
    PROGRAM, Result, daemon,
    generations::Exchange,
    inbox::{Message, Outbox},
    units::Units,
};
use answers::Answers;
use cman_client::{
    Socket,
    locks::{ListedLock, LockName, LockScope, LockWatch},
};
use cman_service::{Peers, copies::PartnerView, keeper::Notices, reports::Reports};
use cman_types::NodeId;
use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
    thread,
};

/// What the table shows to the services of this node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct TableView {
    /// What the nodes report about each service.
    pub(crate) peers: BTreeMap<LockName, Peers>,
    /// What the other node of each service with replicated data reports about its copy.
    pub(crate) partners: BTreeMap<String, PartnerView>,
    pub(crate) notices: Notices,
}

impl TableView {
    fn of(requests: &[ListedLock], own_node: NodeId) -> Self {
        let peers_of_lock = |requests: &[ListedLock]| {
            let lock = &requests.first()?.terms.name;
            let reports = Reports::of(lock.service()?, requests);
            Some((lock.clone(), Peers::of(&reports, own_node)))
        };
        let by_lock = requests.chunk_by(|a, b| a.terms.name == b.terms.name);
        Self {
            peers: by_lock.filter_map(peers_of_lock).collect(),
            partners: PartnerView::all(requests, own_node),
            notices: Notices::of(requests, own_node),
        }
    }
}

pub(crate) fn start(run_dir: PathBuf, units: Units, outbox: Outbox) -> io::Result<()> {
    let run = move || {
        loop {
            let mut last_view = None;
            // The error is not logged, because `daemon::follow` reports an unreachable daemon.
            drop(follow(&run_dir, &units, &outbox, &mut last_view));
            if last_view.is_some() {
                outbox.send(Message::Table(None));
            }
            thread::sleep(daemon::CONNECT_PAUSE);
        }
    };
    thread::Builder::new().spawn(run).map(drop)
}

/// Follows the table until an error occurs. `last_view` is what the main thread has received.
fn follow(
    run_dir: &Path,
    units: &Units,
    outbox: &Outbox,
    last_view: &mut Option<TableView>,
) -> Result<()> {
    let mut changes = LockWatch::open(run_dir, Socket::Admin, PROGRAM, LockScope::Services)?;
    let mut daemon = daemon::connect(run_dir)?;
    let own_node = daemon.status()?.node;
    let mut answers = Answers::new(run_dir, own_node, units, outbox);
    let mut generations = Exchange::open(run_dir, own_node)?;

    loop {
        let requests = daemon.service_locks()?;
        generations.follow(&requests, &mut daemon)?;
        let view = Some(TableView::of(&requests, own_node));
        if view != *last_view {
            last_view.clone_from(&view);
            outbox.send(Message::Table(view));
        }
        answers.follow(&requests)?;
        changes.wait(None)?;
    }
}
