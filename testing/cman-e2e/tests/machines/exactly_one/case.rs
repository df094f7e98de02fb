//! Independent services that share a site, because machines are expensive and most cases wait.

use super::site::Site;
use anyhow::{Result, anyhow, ensure};
use std::thread;

pub(super) struct Case {
    pub(super) service: &'static str,
    /// For [`Site::prepare`].
    pub(super) units: &'static str,
    /// Of `cman service add`.
    pub(super) options: &'static str,
    /// It begins while n1 runs the service, and n2 is ready.
    pub(super) test: fn(&Site) -> Result<()>,
}

/// Adds the services without fencing, and runs their tests side by side.
pub(super) fn run_all(cases: &[Case]) -> Result<()> {
    Site::new()?.test(|site| {
        add_all(site, cases)?;
        test_all(site, cases)
    })
}

pub(super) fn add_all(site: &Site, cases: &[Case]) -> Result<()> {
    site.prepare(&cases.iter().map(|case| case.units).collect::<Vec<_>>().join("\n"))?;
    for Case { service, options, .. } in cases {
        // Most cases name their process after their service.
        site.keep_exclusive(service);
        let added = site.add(service, &format!("--fencing off {options}"));
        added.map_err(|why| why.context(site.report(service)))?;
    }
    Ok(())
}

pub(super) fn test_all(site: &Site, cases: &[Case]) -> Result<()> {
    side_by_side(cases, |Case { service, test, .. }| {
        test(site).map_err(|why| anyhow!("FAILED {service}: {why:#}\n{}", site.report(service)))
    })
}

/// The error contains all failures.
pub(super) fn side_by_side<T: Sync>(
    items: &[T],
    work: impl Fn(&T) -> Result<()> + Sync,
) -> Result<()> {
    let failures: Vec<_> = thread::scope(|scope| {
        let threads: Vec<_> = items.iter().map(|item| scope.spawn(|| work(item))).collect();
        let results = threads.into_iter().map(|it| it.join().map_err(|_| anyhow!("a panic"))?);
        results.filter_map(Result::err).map(|why| format!("{why:#}")).collect()
    });
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}
