//! View changes. Joins, departures, failures and merges use one algorithm: propose, flush, recover,
//! install.

mod excluded_leases;
mod install;
mod merge_conflict;
mod participant;
mod plan;
mod proposer;
mod retries;
