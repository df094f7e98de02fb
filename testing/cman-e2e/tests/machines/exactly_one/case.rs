//! Runs the tests of several independent services in parallel on one cluster. Booting machines is
//! expensive, and these tests spend most of their time waiting.

use super::service_cluster::ServiceCluster;
use anyhow::{Result, anyhow, ensure};
use std::thread;

/// A service and its test.
pub(super) struct Case {
    pub(super) service: &'static str,
    /// The script that creates its units on n1 and n2. See [`ServiceCluster::prepare`].
    pub(super) units: &'static str,
    /// The options for `cman service add`.
    pub(super) options: &'static str,
    /// The test begins while n1 runs the service, and n2 is ready to take it over.
    pub(super) test: fn(&ServiceCluster) -> Result<()>,
}

/// Adds the services without fencing, and runs their tests side by side.
pub(super) fn run_all(cases: &[Case]) -> Result<()> {
    ServiceCluster::new()?.test(|cluster| {
        add_all(cluster, cases)?;
        test_all(cluster, cases)
    })
}

pub(super) fn add_all(cluster: &ServiceCluster, cases: &[Case]) -> Result<()> {
    cluster.prepare(&cases.iter().map(|case| case.units).collect::<Vec<_>>().join("\n"))?;
    for Case { service, options, .. } in cases {
        // Most cases name their process after their service. It must never run on both nodes at
        // once.
        cluster.keep_exclusive(service);
        let added = cluster.add(service, &format!("--fencing off {options}"));
        added.map_err(|why| why.context(cluster.report(service)))?;
    }
    Ok(())
}

pub(super) fn test_all(cluster: &ServiceCluster, cases: &[Case]) -> Result<()> {
    in_parallel(cases, |Case { service, test, .. }| {
        test(cluster)
            .map_err(|why| anyhow!("FAILED {service}: {why:#}\n{}", cluster.report(service)))
    })
}

/// Runs `work` for each item in a thread of its own. The error lists all failures.
pub(super) fn in_parallel<T: Sync>(
    items: &[T],
    work: impl Fn(&T) -> Result<()> + Sync,
) -> Result<()> {
    let failures: Vec<_> = thread::scope(|scope| {
        let threads: Vec<_> = items.iter().map(|item| scope.spawn(|| work(item))).collect();
        let results =
            threads.into_iter().map(|thread| thread.join().map_err(|_| anyhow!("a panic"))?);
        results.filter_map(Result::err).map(|why| format!("{why:#}")).collect()
    });
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}
