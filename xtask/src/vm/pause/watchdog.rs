//! With `--risk-data-loss`, a virtual machine is fenced by its watchdog, which a pause stops too.
//! The machine then resumes beside its successor, and both use the disk. That is called an
//! *overlap*.
//!
//! cman cannot prevent it. This scenario checks that cman does not make the damage worse by an
//! orderly stop, which would write stale data, and that it raises an alarm and mails an alert while
//! the data can still be dumped from the successor.

use super::pair::HostedPair;
use crate::vm::{
    cluster::{COMMAND_MAX, PAIR, partner_of},
    database::AS_POSTGRES,
    load::seconds,
    suite::Outcome,
};
use anyhow::{Context, Result, ensure};
use serde_json::Value;
use std::time::{Duration, Instant};

const ROUNDS: usize = 5;

/// How long the successor writes before the paused machine resumes.
const HEAD_START: Duration = Duration::from_secs(5);

const RISK_DATA: &str = "cman --yes fence watchdog --risk-data-loss --timeout 2m
for node in n1 n2; do
    if cman fence list | grep virsh-$node; then cman --yes fence remove $node virsh-$node; fi
done";

/// A reset loses the end of each log, so this copies the logs of the kernel and of PostgreSQL to
/// the console. It also writes a line to each, which proves that they arrive there.
const LOG_TO_CONSOLE: &str = "echo 7 >/proc/sys/kernel/printk
    echo '<6>the kernel is watched' >/dev/kmsg
    log=$(echo /var/log/postgresql/*main.log)
    echo 'the database is watched' >>$log
    systemd-run --property StandardOutput=file:/dev/ttyS0 tail --follow --lines 20 $log";
const KERNEL_IS_WATCHED: &str = "the kernel is watched";
const DATABASE_IS_WATCHED: &str = "the database is watched";
/// What ext4 and PostgreSQL log during an orderly stop.
const SIGNS_OF_ORDERLY_STOP: [&str; 3] =
    ["unmounting filesystem", "shutdown request", "shutting down"];

/// Prints the rows of the client that are in a dump.
const ROWS_OF_DUMP: &str = r"sed -n '/^COPY public.numbers /,/^\\\./p' /root/dump | grep '^[0-9]'";

/// Puts an empty database on a new file system, so that no round inherits the damage of another.
/// cman would unmount the disk from the directory of the service, so this uses another one.
const NEW_FILE_SYSTEM: &str = "mkfs.ext4 -qF /dev/disk/by-partlabel/db
    mount /dev/disk/by-partlabel/db /mnt
    cp -a /var/lib/postgresql/*/main /mnt/
    umount /mnt";

const ALARM: &str = "service-overlap";

/// The exit status of `cman check` while there is a critical problem.
const CRITICAL: u8 = 2;

pub(super) fn run(pair: &mut HostedPair<'_, '_>) -> Outcome {
    pair.load_watchdog_driver()?;
    pair.cluster.run_on(1, RISK_DATA)?;
    for round in 1..=ROUNDS {
        let result = pause_and_recover(pair).with_context(|| format!("round {round}"))?;
        println!("  round {round}: {result}");
        pair.prepare()?;
    }
    Ok(format!("the alarm and the alert appeared after each of {ROUNDS} pauses"))
}

/// Causes one overlap, and then does what the alarm advises.
fn pause_and_recover(pair: &mut HostedPair<'_, '_>) -> Outcome {
    let paused = pair.holder()?;
    let successor = partner_of(paused);
    pair.cluster.run(&PAIR, ": >/var/log/mails; sync /var/log/mails")?;
    let until_reset = seconds(overlap(pair, paused)?);

    // The paused guest may have learned of the takeover only from the witness, the tie-breaker on
    // the disk. Its successor then hears of the overlap only when it rejoins.
    let is_early = find_alarm(pair, successor)?.is_some();
    pair.cluster.boot(&[paused])?;
    pair.cluster.wait_for(&[paused], "cman wait --quorum --timeout 5")?;
    let alarm = wait_for_alarm(pair, successor)?;
    wait_for_alarm(pair, paused)?;
    wait_for_alert(pair, &alarm)?;

    let dump = format!("{AS_POSTGRES}/pg_dumpall >/root/dump\n{ROWS_OF_DUMP}");
    let rows = pair.check_rows_in(successor, &dump).context("in the dump of the successor")?;
    clear_alarm(pair, successor)?;
    pair.stop_database(successor)?;
    let file_system = if pair.check_file_system(successor).is_ok() { "clean" } else { "damaged" };
    pair.cluster.run_on(successor, NEW_FILE_SYSTEM)?;
    pair.cluster.wait_for(
        &[successor],
        &format!("cman --yes service start db --accept-disk n{successor}"),
    )?;

    let order = if is_early { "before" } else { "after" };
    Ok(format!(
        "n{paused} was reset {until_reset} after it resumed; the alarm came {order} its boot; the \
         dump has all {rows} rows; the file system was {file_system}\n    {alarm}"
    ))
}

/// Pauses the active guest until the other one has taken over, and resumes it. Its watchdog must
/// then reset it, without an orderly stop before. Returns how long that took.
fn overlap(pair: &mut HostedPair<'_, '_>, paused: usize) -> Result<Duration> {
    pair.cluster.run_on(paused, LOG_TO_CONSOLE)?;
    pair.cluster.wait("the logs reach the console", COMMAND_MAX, |cluster| {
        let console = cluster.guest(paused)?.console()?;
        Ok(console.contains(KERNEL_IS_WATCHED) && console.contains(DATABASE_IS_WATCHED))
    })?;
    let guest = pair.cluster.guest(paused)?;
    guest.halt_when_watchdog_fires()?;
    guest.pause()?;
    let earlier_bytes = guest.console()?.len();

    pair.wait_for_row()?;
    pair.cluster.sleep(HEAD_START)?;
    pair.cluster.guest(paused)?.resume()?;
    let resumed = Instant::now();
    pair.cluster.wait("the watchdog fires", COMMAND_MAX, |cluster| {
        ensure!(cluster.power.process(paused).is_some(), "n{paused} has ended in another way");
        cluster.guest(paused)?.has_watchdog_fired()
    })?;
    let until_reset = resumed.elapsed();
    pair.cluster.power.off(paused)?;

    let console = pair.cluster.guest(paused)?.console()?;
    let logged = console.get(earlier_bytes..).context("the console has lost text")?;
    let is_orderly = SIGNS_OF_ORDERLY_STOP.iter().any(|sign| logged.contains(sign));
    ensure!(!is_orderly, "n{paused} has begun an orderly stop:\n{logged}");
    Ok(until_reset)
}

/// The text of the alarm, if this guest shows it.
fn find_alarm(pair: &mut HostedPair<'_, '_>, guest: usize) -> Result<Option<String>> {
    let status = pair.cluster.run_on(guest, "cman status --json 2>/dev/null || true")?;
    let status: Value = serde_json::from_str(&status).context("the status is not JSON")?;
    let problems = status["problems"].as_array().context("the status has no list of problems")?;
    let Some(alarm) = problems.iter().find(|problem| problem["code"] == ALARM) else {
        return Ok(None);
    };
    ensure!(alarm["severity"] == "critical", "the alarm is not critical: {alarm}");
    Ok(Some(alarm["text"].as_str().context("the alarm has no text")?.to_owned()))
}

/// Waits until a guest shows the alarm, and returns its text.
fn wait_for_alarm(pair: &mut HostedPair<'_, '_>, guest: usize) -> Result<String> {
    pair.cluster.wait_for(&[guest], &format!("cman status --json | grep {ALARM}"))?;
    let alarm = find_alarm(pair, guest)?.with_context(|| format!("n{guest} shows no alarm"))?;
    ensure!(names_the_overlap(&alarm), "the alarm lacks the service, a node or the time: {alarm}");

    let is_critical = format!("status=0; cman check || status=$?; test $status = {CRITICAL}");
    pair.cluster.run_on(guest, &is_critical)?;
    Ok(alarm)
}

/// Whether a text names the service, both nodes and a time of day.
fn names_the_overlap(text: &str) -> bool {
    let has_time = text.as_bytes().windows(3).any(|part| {
        matches!(part, [hour, b':', minute] if hour.is_ascii_digit() && minute.is_ascii_digit())
    });
    has_time && ["db", "n1", "n2"].iter().all(|name| text.contains(name))
}

/// Waits until one of the guests has mailed the text of the alarm.
fn wait_for_alert(pair: &mut HostedPair<'_, '_>, alarm: &str) -> Result<()> {
    let unwrapped = |text: &str| text.split_whitespace().collect::<Vec<_>>().join(" ");
    let alarm = unwrapped(alarm);
    pair.cluster.wait("an alert has the text of the alarm", COMMAND_MAX, |cluster| {
        let mails = cluster.run(&PAIR, "sleep 1; cat /var/log/mails")?;
        Ok(unwrapped(&mails.concat()).contains(&alarm))
    })
}

/// Checks that the alarm has lasted until now, and that `cman service clear` ends it.
fn clear_alarm(pair: &mut HostedPair<'_, '_>, guest: usize) -> Result<()> {
    ensure!(find_alarm(pair, guest)?.is_some(), "the alarm has ended before it was cleared");
    pair.cluster.run_on(guest, "cman --yes service clear db")?;
    pair.cluster.wait_for(&PAIR, &format!("cman status --json | grep problems | grep -v {ALARM}"))
}
