//! The requests with which tools inspect and move the locks and services of the cluster.
//!
//! A service runs on the node that holds the service's lock, so moving a service means moving its
//! lock. Programs that want to hold a lock themselves use [`crate::locks`].
//!
//! The daemon may be older than this library, and not know a request. The queries then return an
//! empty result rather than an error.

use super::Connection;
use crate::{
    Error,
    locks::{ListedLock, LockName, MoveTarget},
};
use cman_ipc::{
    ErrorCode, Reply, Request, diagnosis::Diagnosis, forecast::Assessment, outages::ServiceOutage,
    services::ServiceStatus,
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
        let listed =
            self.request_chunks(Request::LockList { prefix: prefix.into() }, |reply| match reply {
                Reply::LockList(chunk) => Some((chunk.requests, chunk.last)),
                _ => None,
            });
        match listed {
            Err(error) if error.code() == Some(ErrorCode::Unsupported) => Ok(Vec::new()),
            listed => listed,
        }
    }

    /// For each configured service, where it runs, or why it does not run.
    pub fn services(&mut self) -> Result<Vec<ServiceStatus>, Error> {
        match self.request(Request::Services) {
            Ok(Reply::Services(services)) => Ok(services),
            Ok(_) => Err(Error::Unexpected),
            Err(error) if error.code() == Some(ErrorCode::Unsupported) => Ok(Vec::new()),
            Err(error) => Err(error),
        }
    }

    /// The problems of the cluster, and what its services depend on. Returns `None` for a daemon up
    /// to release 0.3.0, which reports problems only as text in its status.
    pub fn diagnosis(&mut self) -> Result<Option<Diagnosis>, Error> {
        match self.request(Request::Diagnosis) {
            Ok(Reply::Diagnosis(diagnosis)) => Ok(Some(*diagnosis)),
            Ok(_) => Ok(None),
            Err(error) if error.code() == Some(ErrorCode::Unsupported) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// The diagnosis and the services at one instant, and which of their problems will end by
    /// themselves. A daemon up to release 0.4.0 returns `None`.
    pub fn assessment(&mut self) -> Result<Option<Assessment>, Error> {
        match self.request(Request::Assessment) {
            Ok(Reply::Assessment(assessment)) => Ok(Some(*assessment)),
            Ok(_) => Ok(None),
            Err(error) if error.code() == Some(ErrorCode::Unsupported) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// The recorded outages, by service, and then oldest first. A daemon up to release 0.5.0 has
    /// none.
    pub fn outages(&mut self) -> Result<Vec<ServiceOutage>, Error> {
        match self.request(Request::Outages) {
            Ok(Reply::Outages(outages)) => Ok(outages),
            Ok(_) => Ok(Vec::new()),
            Err(error) if error.code() == Some(ErrorCode::Unsupported) => Ok(Vec::new()),
            Err(error) => Err(error),
        }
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
    /// [`ErrorCode::NotFound`] if there is no such alarm.
    pub fn clear_overlap(&mut self, name: &str) -> Result<(), Error> {
        self.execute(Request::ClearOverlap { name: name.to_owned() })
    }

    /// Asks the holder of a lock to release it, so that a waiting request of `target` gets it next.
    /// Returns when the move has been sent to the members, not when it is complete. Admin socket
    /// only.
    ///
    /// # Errors
    /// [`ErrorCode::NotFound`] if the target neither waits for the lock nor holds it.
    pub fn move_lock(&mut self, name: &LockName, target: MoveTarget) -> Result<(), Error> {
        self.execute(Request::LockMove { name: name.clone(), target })
    }
}
