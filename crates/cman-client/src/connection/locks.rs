//! The requests with which tools inspect and move the locks and services of the cluster.
//!
//! A service runs on the node that holds the service's lock, so moving a service means moving its
//! lock. Programs that want to hold a lock themselves use [`crate::locks`].

use super::Connection;
use crate::{
    Error,
    locks::{ListedLock, LockName, MoveTarget},
};
use cman_ipc::{
    Reply, Request, diagnosis::Diagnosis, outages::ServiceOutage, services::ServiceStatus,
};
use cman_types::lock::SERVICE_PREFIX;

impl Connection {
    /// Lists the lock requests of all members, sorted by the name of the lock. For each lock the
    /// holder comes first, followed by the waiting requests in the order in which they would get
    /// it.
    pub fn locks(&mut self) -> Result<Vec<ListedLock>, Error> {
        self.locks_below("")
    }

    /// Like [`locks`](Self::locks), but lists only the locks of services.
    pub fn service_locks(&mut self) -> Result<Vec<ListedLock>, Error> {
        self.locks_below(SERVICE_PREFIX)
    }

    /// Like [`locks`](Self::locks), but lists only the locks whose names begin with `prefix`.
    pub fn locks_below(&mut self, prefix: &str) -> Result<Vec<ListedLock>, Error> {
        self.request_chunks(Request::LockList { prefix: prefix.into() }, |reply| match reply {
            Reply::LockList(chunk) => Some((chunk.requests, chunk.last)),
            _ => None,
        })
    }

    /// For each configured service, where it runs, or why it does not run.
    pub fn services(&mut self) -> Result<Vec<ServiceStatus>, Error> {
        Ok(self.cluster_state(false)?.services)
    }

    /// The problems of the cluster, and what its services depend on.
    pub fn diagnosis(&mut self) -> Result<Diagnosis, Error> {
        Ok(self.cluster_state(false)?.diagnosis)
    }

    /// Records that an alert has reported an outage, so that no node repeats it. Admin socket only.
    pub fn mark_reported(&mut self, outage: &ServiceOutage) -> Result<(), Error> {
        let service = outage.service.clone();
        self.execute(Request::OutageReported { service, number: outage.number })
    }

    /// Ends the alarm that a service or a protected program has run on two nodes at once. Admin
    /// socket only.
    ///
    /// # Errors
    /// [`NotFound`](cman_ipc::ErrorCode::NotFound) if there is no such alarm.
    pub fn clear_overlap(&mut self, name: &str) -> Result<(), Error> {
        self.execute(Request::ClearOverlap { name: name.to_owned() })
    }

    /// Asks the holder of a lock to release it, so that a waiting request of `target` gets it next.
    /// Returns when the move has been sent to the members, not when it is complete. Admin socket
    /// only.
    ///
    /// # Errors
    /// [`NotFound`](cman_ipc::ErrorCode::NotFound) if the target neither waits for the lock nor
    /// holds it.
    pub fn move_lock(&mut self, name: &LockName, target: MoveTarget) -> Result<(), Error> {
        self.execute(Request::LockMove { name: name.clone(), target })
    }
}
