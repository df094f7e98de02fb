//! Writes the results of a trial: a report for people, a plot, the raw history and the journals.

use super::{
    Trial,
    faults::Happening,
    plot,
    run::{Record, Run},
};
use anyhow::{Result, bail, ensure};
use serde_json::{Value, json};
use std::{
    collections::BTreeSet,
    fmt::Write,
    fs,
    ops::Range,
    time::{Duration, Instant},
};

/// The report for people. It refers to the other files.
pub(super) const FILE: &str = "report.md";

/// A trial that has ended.
pub(super) struct Report<'a> {
    pub(super) trial: &'a Trial<'a>,
    pub(super) run: &'a Run<'a>,
    /// All times in the files count from this moment.
    pub(super) began: Instant,
    /// The faults that were not possible, each with the reason.
    pub(super) skipped: &'a [String],
    /// The error that has ended the trial early, if there was one.
    pub(super) outcome: &'a Result<()>,
}

impl Report<'_> {
    /// Whether the trial has passed.
    pub(super) fn verdict(&self) -> Result<()> {
        if let Err(error) = self.outcome {
            bail!("{error:#}");
        }
        let mut violations = Vec::new();
        for record in &self.run.records {
            violations.extend(
                record
                    .violations
                    .iter()
                    .map(|violation| format!("{}: {violation}", self.events_of(record))),
            );
        }
        ensure!(
            violations.is_empty(),
            "the data was safe, but cman has broken other promises:\n{}",
            violations.join("\n")
        );
        Ok(())
    }

    pub(super) fn write(&self) -> Result<()> {
        let output = self.trial.output;
        fs::write(output.join(FILE), self.text()?)?;
        let history: String = self.history().iter().map(|entry| format!("{entry}\n")).collect();
        fs::write(output.join("history.jsonl"), history)?;
        fs::write(output.join("journals.txt"), self.journals())?;
        fs::write(output.join("postgresql.txt"), self.database_logs())?;

        let boots = self.run.observer.observations().boots.clone();
        let history = plot::History {
            began: self.began,
            records: &self.run.records,
            outages: &self.run.client.outages_since(self.began),
            boots: &boots,
        };
        plot::draw(&output.join("plot.svg"), &history, self.began.elapsed())?;
        println!("{}: {}", self.trial.title, self.summary());
        Ok(())
    }

    fn summary(&self) -> String {
        let records = &self.run.records;
        let happenings = || records.iter().flat_map(|record| &record.happenings);
        format!(
            "{} minutes; {} episodes, of which {} had overlapping events; {} events, of which \
             {} had no full effect; {} boots; {} acknowledged rows; longest wait after a \
             repair {:.1?}; {} outages ended only by a command",
            (self.run.judged_until - self.began).as_secs() / 60,
            records.len(),
            records.iter().filter(|record| record.happenings.len() > 1).count(),
            happenings().count(),
            happenings().filter(|happening| happening.failure.is_some()).count(),
            self.run.observer.observations().boots.len(),
            self.run.clients().map(|client| client.rows().len()).sum::<usize>(),
            records.iter().map(|record| record.wait_after_repair).max().unwrap_or_default(),
            records.iter().filter(|record| record.was_rescued).count(),
        )
    }

    fn text(&self) -> Result<String> {
        let Trial { title, seed, package, .. } = self.trial;
        let mut text = format!("# Trial of cman: {title}, seed {seed}\n\n");
        match self.verdict() {
            Ok(()) => text.push_str(
                "**Passed.** No acknowledged row was lost, the database always came back, and its \
                 data is intact.\n",
            ),
            Err(error) => writeln!(text, "**Failed.**\n\n```text\n{error:#}\n```")?,
        }
        writeln!(text, "\n{}.\n\n![The events and the outages](plot.svg)\n", self.summary())?;
        writeln!(
            text,
            "`history.jsonl` has the raw history, `journals.txt` the journals of the machines, and \
             `postgresql.txt` the logs of PostgreSQL."
        )?;

        text.push_str("\n## What was left out\n\n");
        for reason in self.left_out() {
            writeln!(text, "- {reason}")?;
        }

        text.push_str(
            "\n## Episodes\n\nOnly an episode with a single event has a limit for its outage.\n\n",
        );
        text.push_str("| second | events | outage | limit | remarks |\n|---|---|---|---|---|\n");
        for record in &self.run.records {
            let limit = record
                .outage_max
                .map(|limit| format!("{:.1} s", limit.as_secs_f64()))
                .unwrap_or_default();
            let remarks = [record.violations.as_slice(), &record.notes]
                .concat()
                .join("; ")
                .replace('\n', " ")
                .replace('|', "\\|");
            let start = self.seconds(record.time.start);
            writeln!(
                text,
                "| {start:.0} | {} | {:.1} s | {limit} | {remarks} |",
                self.events_of(record),
                record.outage.as_secs_f64()
            )?;
        }

        let settings = self.run.servers.settings();
        let takeover = self.run.takeover;
        writeln!(
            text,
            "\n## The cluster\n\nThe package was `{}`. It promised a takeover within \
             {takeover:.1?}.",
            package.display()
        )?;
        let names = settings.names.join(", ");
        writeln!(
            text,
            "The machines were {names}, with a tolerance of {:?} and an allowance of {:?}.",
            settings.tolerance, settings.allowance
        )?;
        Ok(text)
    }

    fn left_out(&self) -> Vec<String> {
        let happenings = self.run.records.iter().flat_map(|record| &record.happenings);
        let effective: BTreeSet<_> = happenings
            .filter(|happening| happening.failure.is_none())
            .map(|happening| happening.name.as_str())
            .collect();
        let mut left_out = self.skipped.to_vec();
        for action in super::Action::all(self.run.servers.settings()) {
            let is_skipped =
                self.skipped.iter().any(|reason| reason.starts_with(&format!("{action}:")));
            if !is_skipped && !effective.contains(action.to_string().as_str()) {
                left_out.push(format!("{action}: the time was too short"));
            }
        }
        if self.run.self_reports.is_none() {
            let reason = "the comparison of cman's history and alerts with the client: it needs \
                          the default times, and clocks that agree";
            left_out.push(reason.to_owned());
        }
        left_out
    }

    fn events_of(&self, record: &Record) -> String {
        let describe = |happening: &Happening| {
            let effect = if happening.failure.is_some() { " (no full effect)" } else { "" };
            format!("{} on {}{effect}", happening.name, self.run.servers.name(happening.machine))
        };
        record.happenings.iter().map(describe).collect::<Vec<_>>().join(", ")
    }

    /// Everything that the trial has done and seen, in the order of time.
    fn history(&self) -> Vec<Value> {
        let name = |machine| self.run.servers.name(machine);
        let mut entries = Vec::new();
        let mut add = |time: &Range<Instant>, mut entry: Value| {
            entry["from"] = self.seconds(time.start).into();
            entry["to"] = self.seconds(time.end).into();
            entries.push((time.start, entry));
        };

        for happening in self.run.records.iter().flat_map(|record| &record.happenings) {
            let entry = json!({
                "type": "event",
                "name": happening.name,
                "machine": name(happening.machine),
                "failure": happening.failure,
            });
            add(&happening.time, entry);
        }
        for client in self.run.clients() {
            for row in client.rows().iter() {
                let entry = json!({ "type": "row", "number": row.number, "server": *row.server });
                add(&(row.sent..row.acknowledged), entry);
            }
        }

        let observations = self.run.observer.observations();
        for spell in observations.spells.iter().filter(|spell| !spell.time.is_empty()) {
            let entry = json!({ "type": spell.trace.to_string(), "machine": name(spell.machine) });
            add(&spell.time, entry);
        }
        for &(machine, time) in &observations.boots {
            add(&(time..time), json!({ "type": "boot", "machine": name(machine) }));
        }

        entries.sort_by_key(|(time, _)| *time);
        entries.into_iter().map(|(_, entry)| entry).collect()
    }

    /// The journals of all machines that answer since the set-up, merged by their time stamps.
    fn journals(&self) -> String {
        let servers = self.run.servers;
        let since = (self.began.elapsed() + Duration::from_secs(600)).as_secs();
        let script =
            format!("journalctl --quiet --utc --output short-iso-precise --since -{since}s");
        let journals = servers
            .on_all(|machine| Ok(servers.run_long(machine, &script).unwrap_or_default()))
            .unwrap_or_default();
        let mut lines: Vec<_> = journals.iter().flat_map(|journal| journal.lines()).collect();
        lines.sort_unstable();
        lines.join("\n")
    }

    /// The ends of the logs of PostgreSQL, which are not in the journals.
    fn database_logs(&self) -> String {
        let servers = self.run.servers;
        let log_of = |machine| {
            let log = servers.run(machine, "tail --bytes 5M /var/log/postgresql/*.log");
            format!("--- {}\n{}", servers.name(machine), log.unwrap_or_default())
        };
        servers.all().map(log_of).collect()
    }

    /// The seconds since the beginning, to the millisecond.
    fn seconds(&self, moment: Instant) -> f64 {
        (moment.saturating_duration_since(self.began).as_secs_f64() * 1000.0).round() / 1000.0
    }
}
