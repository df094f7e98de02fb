//! Keeps the *forecasts* of this machine's *fence service*, which is the program that fences other
//! nodes. For each absent node, a forecast says what the service expects to do about it. The daemon
//! uses them to explain a pending failover.

use cman_io::{clock, lock::Lock};
use cman_ipc::fencing::FenceForecast;
use cman_types::Instant;
use std::time::Duration;

/// A fence service that has not reported for this long has ended, so its forecasts no longer apply.
const REPORT_LIFETIME: Duration = Duration::from_secs(5);

/// The latest report of this machine's fence service, and when it arrived.
#[derive(Debug, Default)]
pub(crate) struct FenceForecasts(Lock<Option<(Instant, Vec<FenceForecast>)>>);

impl FenceForecasts {
    pub(crate) fn set(&self, forecasts: Vec<FenceForecast>) {
        *self.0.lock() = Some((clock::now(), forecasts));
    }

    pub(crate) fn get(&self) -> Vec<FenceForecast> {
        match &*self.0.lock() {
            Some((at, forecasts)) if clock::now().since(*at) < REPORT_LIFETIME => forecasts.clone(),
            _ => Vec::new(),
        }
    }
}
