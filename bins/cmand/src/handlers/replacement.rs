//! Reacts when this node learns that the cluster has gone on without it, as [`Evidence`] decides
//! (FR-22), and spreads the overlaps that it finds (OU-07).

use crate::{context::Context, engine::Snapshot, log::rate_limit::RateLimitedLog};
use cman_diagnosis::announcement::Announcement;
use cman_diagnosis::overlaps::{Evidence, Findings, Overlap};
use cman_io::{clock, replacement};
use cman_ipc::{fencing::GuardState, paths::REPLACED_PROGRAM_PREFIX};
use cman_replicated::locks::Return;
use cman_types::Instant;
use cman_witness_log::Report;
use std::sync::Arc;

/// Announces and stores each change of the overlaps at once, because the watchdog may be about to
/// reset this machine. Runs until it is aborted.
pub(crate) async fn spread_overlaps(context: Arc<Context>) {
    let mut errors = RateLimitedLog::default();
    loop {
        context.overlaps.changed().await;
        announce_overlaps(&context).await;
        context.overlaps.store(&mut errors).await;
    }
}

/// Shows the other members the next page of the overlaps, if any of them has a different log.
pub(crate) async fn announce_overlaps(context: &Context) {
    let own = context.startup.own_node.id;
    let other_digests = context.announcements.overlap_digests(own);
    let Some(shared) = context.overlaps.log().share(&other_digests) else { return };
    let change = |announcement: &mut Announcement| announcement.overlaps = Some(shared);
    context.announcements.announce(own, &context.engine, change).await;
}

/// This node has merged with members that have had quorum without it.
pub(crate) fn on_return(context: &Context, news: &Return) {
    for conflict in &news.conflicts {
        let config = context.configuration.config();
        context.health.past_lock_conflicts.report(clock::now(), conflict, &config);
    }
    let findings = with_evidence(context, |evidence| evidence.judge_return(news));
    act_on(context, findings);
}

/// Reads the latest report of this node's witness program.
pub(crate) fn check_witness(context: &Context, snapshot: &Snapshot) {
    let extra_info = context.key_map.device_extra_info(context.startup.own_node.id);
    let config = context.configuration.config();
    let report =
        config.witness.as_ref().and_then(|witness| Report::decode(&extra_info, &witness.id));
    let Some(Report { fenced: Some(fenced), record: Some((_, members)), .. }) = report else {
        return;
    };
    if context.overlaps.judged_epoch.lock().replace(fenced.epoch) == Some(fenced.epoch) {
        return;
    }

    let contact = snapshot.last_contact;
    let findings =
        with_evidence(context, |evidence| evidence.judge_witness(contact, &fenced, &members));
    let follows_lease = findings.notice.is_some_and(|notice| notice.last_contact > Instant::ZERO);
    act_on(context, findings);
    // A node cannot join a lockspace without quorum, so these are from before the fencing.
    if follows_lease {
        add_programs(context, snapshot.lockspaces.iter().map(String::as_str));
    }
}

/// The guard lists the protected programs that the last notice has caught still running.
pub(crate) fn on_guard_report(context: &Context, report: &GuardState) {
    let entries = report.programs.iter();
    add_programs(context, entries.filter_map(|entry| entry.strip_prefix(REPLACED_PROGRAM_PREFIX)));
}

fn with_evidence(context: &Context, judge: impl FnOnce(&Evidence<'_>) -> Findings) -> Findings {
    let runs = replacement::service_runs(&context.startup.run_dir);
    let config = context.configuration.config();
    judge(&Evidence {
        own: context.startup.own_node.id,
        config: &config,
        fencing: context.configuration.state().fencing(),
        runs: &runs,
        wall_seconds: clock::wall().as_secs(),
    })
}

fn act_on(context: &Context, findings: Findings) {
    context.overlaps.add(findings.overlaps, &context.configuration.config());

    let Some(notice) = findings.notice else { return };
    *context.overlaps.program_overlap.lock() = findings.program_overlap;
    tracing::info!("the other nodes have counted this one as fenced while it was away");
    if let Err(error) = replacement::write_notice(&context.startup.run_dir, notice) {
        tracing::error!(
            "cannot write to {}, so work that is still running is not killed: {error}",
            context.startup.run_dir.display()
        );
    }
}

fn add_programs<'a>(context: &Context, names: impl Iterator<Item = &'a str>) {
    let Some(pattern) = context.overlaps.program_overlap.lock().clone() else { return };
    let overlaps = names.map(|name| Overlap { name: name.to_owned(), ..pattern.clone() });
    context.overlaps.add(overlaps, &context.configuration.config());
}
