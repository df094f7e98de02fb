//! Reacts when this node learns that the cluster has counted it as fenced, although it kept
//! running. That happens to a virtual machine that was paused, and whose work has been taken over
//! meanwhile.
//!
//! The node learns this when it rejoins, or from the *witness*, which is a log on shared storage.
//! [`Evidence`] then decides on two things. A *notice* in the run directory makes the local
//! programs kill the work that is still running (FR-22). An *overlap* records that a service or
//! program ran on two nodes, and is spread to all members as an alarm (OU-07).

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

/// Announces the next batch of overlaps, if any other member has a different log of them. Members
/// announce a digest of their log, so that they can compare.
pub(crate) async fn announce_overlaps(context: &Context) {
    let own = context.startup.own_node.id;
    let other_digests = context.announcements.overlap_digests(own);
    let Some(shared) = context.overlaps.log().share(&other_digests) else { return };
    let change = |announcement: &mut Announcement| announcement.overlaps = Some(shared);
    context.announcements.announce(own, &context.engine, change).await;
}

/// Handles a merge with members that have had quorum without this node. `news` includes the locks
/// that both sides have held meanwhile (`conflicts`).
pub(crate) fn on_return(context: &Context, news: &Return) {
    for conflict in &news.conflicts {
        let config = context.configuration.config();
        context.health.past_lock_conflicts.report(clock::now(), conflict, &config);
    }
    let findings = with_evidence(context, |evidence| evidence.judge_return(news));
    act_on(context, findings);
}

/// Checks whether the witness names this node as fenced. Each fencing is handled once.
pub(crate) fn check_witness(context: &Context, snapshot: &Snapshot) {
    // The witness's program stores its report as the extra info of the quorum device.
    let extra_info = context.key_map.device_extra_info(context.startup.own_node.id);
    let config = context.configuration.config();
    let report =
        config.witness.as_ref().and_then(|witness| Report::decode(&extra_info, &witness.id));
    let Some(Report { fenced: Some(fenced), record: Some((_, members)), .. }) = report else {
        return;
    };
    // The report repeats the same fencing, which is identified by the epoch of a membership.
    if context.overlaps.judged_epoch.lock().replace(fenced.epoch) == Some(fenced.epoch) {
        return;
    }

    // This says when the node last had its quorum confirmed.
    let contact = snapshot.last_contact;
    let findings =
        with_evidence(context, |evidence| evidence.judge_witness(contact, &fenced, &members));
    // The time in the notice is zero if this daemon has never had quorum.
    let had_quorum_before =
        findings.notice.is_some_and(|notice| notice.last_contact > Instant::ZERO);
    act_on(context, findings);
    // A node cannot join a lockspace of the kernel's lock manager (DLM) without quorum. So its
    // lockspaces date from before the fencing, and are overlaps too.
    if had_quorum_before {
        add_program_overlaps(context, snapshot.lockspaces.iter().map(String::as_str));
    }
}

/// Records an overlap for each *protected program* (one that must not outlive the quorum) that was
/// still running when the notice was written. The *guard* supervises the protected programs, and
/// marks those with a prefix in its report.
pub(crate) fn on_guard_report(context: &Context, report: &GuardState) {
    let entries = report.programs.iter();
    add_program_overlaps(
        context,
        entries.filter_map(|entry| entry.strip_prefix(REPLACED_PROGRAM_PREFIX)),
    );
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

/// Records the overlaps, and writes the notice if there is one.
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

/// Records an overlap for each name, from the template that [`act_on`] has stored. Without a
/// template, this does nothing.
fn add_program_overlaps<'a>(context: &Context, names: impl Iterator<Item = &'a str>) {
    let Some(template) = context.overlaps.program_overlap.lock().clone() else { return };
    let overlaps = names.map(|name| Overlap { name: name.to_owned(), ..template.clone() });
    context.overlaps.add(overlaps, &context.configuration.config());
}
