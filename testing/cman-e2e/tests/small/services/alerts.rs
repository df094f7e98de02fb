//! Tests alerts with real daemons. The rules AL-nn are in `docs/spec/alerts.md`.
//!
//! Each node runs a *sender*, `cman notify --alerts`, which offers to send alerts by making a
//! special lock request. The node with the oldest offer runs the operator's alert command. Here
//! that command appends each message to the file `inbox`. Each node also runs a *keeper*, which
//! starts and stops the services.

use super::{ALL, KillOnDrop, ServiceCluster, V4};
use anyhow::{Context, Result, ensure};
use cman_client::{Connection, Socket, ipc::Event};
use cman_e2e::{
    attempt::{EXIT_ERROR, expect_words},
    command::run,
    cost::processor_ns,
};
use serde_json::Value;
use std::{
    fs::{self, File},
    path::PathBuf,
    thread::sleep,
    time::Duration,
};

/// Long enough for the delay before an alert, the pause between two messages, and a command that
/// hangs.
const ALERT_TIMEOUT: Duration = Duration::from_secs(150);
/// A secret in the alert command, which must not appear in any output.
const TOKEN: &str = "s3cr3tT0ken";

/// Three nodes with their senders, and the service `web` on n1.
struct Alerted {
    senders: Vec<KillOnDrop>,
    fixture: ServiceCluster,
}

impl Alerted {
    fn without_alert() -> Result<Self> {
        Ok(Self { senders: Vec::new(), fixture: ServiceCluster::with_web(V4)? })
    }

    /// Sets an alert command with these options. Before it delivers, the command runs a script of
    /// its node, with which [`Self::set_fault`] can make it fail.
    fn new(options: &str) -> Result<Self> {
        let mut alerted = Self::without_alert()?;
        for node in ALL {
            alerted.set_fault(node, "")?;
            alerted.start_sender(node)?;
        }

        let inbox = alerted.file("inbox");
        // `~` stands for a space. The command runs the script `$FAULT` with the secret as its
        // argument, and then appends the message to the inbox.
        let command = format!("sh~$FAULT~{TOKEN}~&&~cat~$CMAN_ALERT_JSON~>>{}", inbox.display());
        // Setting the command sends a test message from each node.
        let printed = alerted.fixture.done(2, format!("alert set {command} {options}").trim())?;
        expect_words(&printed, &["n1    sent", "n2    sent", "n3    sent"])?;
        ensure!(fs::read_to_string(inbox)?.matches(r#""test":true"#).count() == ALL.len());

        // Restart the senders one by one, so that n1 has the oldest offer, and n2 the next.
        alerted.senders.clear();
        alerted.wait_for_offers(0)?;
        for node in ALL {
            alerted.start_sender(node)?;
            alerted.wait_for_offers(node)?;
        }
        Ok(alerted)
    }

    fn file(&self, name: &str) -> PathBuf {
        self.fixture.cluster.lab().directory().join(name)
    }

    fn set_fault(&self, node: usize, script: &str) -> Result<()> {
        Ok(fs::write(self.file(&format!("fault{node}")), script)?)
    }

    fn start_sender(&mut self, number: usize) -> Result<()> {
        let node = self.fixture.cluster.node(number)?;
        let mut sender = node.cman_command();
        sender.args(["notify", "--alerts"]).arg(self.file("hooks"));
        sender.env("FAULT", self.file(&format!("fault{number}")));
        sender.stderr(File::options().append(true).open(node.log_file())?);
        self.senders.push(KillOnDrop(sender.spawn()?));
        Ok(())
    }

    /// Waits until this many senders are offering to send alerts.
    fn wait_for_offers(&self, count: usize) -> Result<()> {
        let run_dir = self.fixture.cluster.node(3)?.run_dir();
        let has_count = |_: &_| {
            let mut daemon = Connection::open(&run_dir, Socket::Admin, "test")?;
            Ok(daemon.locks_below("service/?/alerts")?.len() == count)
        };
        self.fixture
            .cluster
            .wait_until("the offers of the senders", ALERT_TIMEOUT, has_count)
            .map(drop)
    }

    fn cut_power_of_n1(&mut self) -> Result<()> {
        self.fixture.cluster.node_mut(1)?.kill()?;
        self.senders.remove(0);
        self.fixture.keepers.remove(0);
        Ok(())
    }

    fn cut_and_restore_all_power(&mut self) -> Result<()> {
        self.senders.clear();
        // All daemons are frozen first, because one that outlived the others would see them fail.
        for node in ALL {
            self.fixture.cluster.node(node)?.pause()?;
        }
        self.fixture.keepers.clear();
        for node in ALL {
            self.fixture.cluster.node_mut(node)?.kill()?;
            self.fixture.ip(node, &format!("address flush to {V4}"))?;
        }

        self.fixture.cluster.start_all()?;
        self.fixture.cluster.wait_formed(&ALL, ALERT_TIMEOUT)?;
        for node in ALL {
            self.fixture.keepers.push(self.fixture.keeper(node)?);
            self.start_sender(node)?;
        }
        Ok(())
    }

    /// Returns the messages that have been delivered so far, without test messages.
    fn messages(&self) -> Result<Vec<Value>> {
        let inbox = fs::read_to_string(self.file("inbox"))?;
        let complete = inbox.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
        Ok(complete.filter(|message| message["test"] == false).collect())
    }

    /// Waits for a message that contains all these words, and returns it.
    fn wait_for(&self, words: &[&str]) -> Result<Value> {
        let find = || {
            let has_words = |message: &Value| expect_words(&message.to_string(), words).is_ok();
            anyhow::Ok(self.messages()?.into_iter().find(has_words))
        };
        let waited =
            self.fixture.cluster.wait_until("a message", ALERT_TIMEOUT, |_| Ok(find()?.is_some()));
        waited.with_context(|| format!("none has {words:?}: {:?}", self.messages()))?;
        find()?.context("the message has vanished")
    }
}

/// n1 both sends the alerts and runs the service. When it dies, another node reports the failover
/// (AL-02 and AL-08).
#[test]
fn a_power_cut_of_the_sender_is_reported_but_a_move_is_not() -> Result<()> {
    let mut alerted = Alerted::new("")?;
    alerted.fixture.done(2, "service move web n3")?;
    alerted.fixture.done(2, "service move web n1")?;

    // Before the power cut, the survivors must have seen the service run on n1.
    let has_settled = |_: &_| {
        let mut daemon =
            Connection::open(&alerted.fixture.cluster.node(2)?.run_dir(), Socket::Admin, "test")?;
        let last =
            daemon.past_events()?.into_iter().rev().find_map(|message| match message.event {
                Event::Service(event) => event.node,
                _ => None,
            });
        Ok(last.is_some_and(|node| node.get() == 1))
    };
    alerted.fixture.cluster.wait_until("n2 has recorded the move", ALERT_TIMEOUT, has_settled)?;

    // The message lists the failover, but neither of the two moves.
    alerted.cut_power_of_n1()?;
    let message =
        alerted.wait_for(&["web was down for", "and moved from n1 to n2", "node-absent"])?;
    ensure!(message["failovers"].as_array().map(Vec::len) == Some(1), "{message}");
    Ok(())
}

/// An outage of all nodes is reported after their return, and not again after the next one (OU-05,
/// AL-08).
#[test]
fn a_power_cut_of_the_whole_site_is_reported_and_stays_reported() -> Result<()> {
    let mut alerted = Alerted::new("")?;
    alerted.cut_and_restore_all_power()?;
    alerted.wait_for(&["web was down for", "the whole cluster was down"])?;
    expect_words(&alerted.fixture.done(3, "why web")?, &["the whole cluster was down"])?;

    // The nodes store once a second which outages have been reported, so give them time for that.
    sleep(Duration::from_secs(3));
    alerted.cut_and_restore_all_power()?;
    let is_reported = |_: &_| {
        let run_dir = alerted.fixture.cluster.node(3)?.run_dir();
        let outages =
            Connection::open(&run_dir, Socket::Admin, "test")?.cluster_state(false)?.outages;
        Ok(outages.iter().map(|outage| outage.is_reported).eq([true, false]))
    };
    alerted
        .fixture
        .cluster
        .wait_until("only the new outage is due", ALERT_TIMEOUT, is_reported)
        .map(drop)
}

/// The history of the service must show such a reboot as planned downtime (OU-05).
#[test]
fn an_orderly_reboot_of_all_nodes_is_no_power_cut() -> Result<()> {
    let mut fixture = ServiceCluster::with_web(V4)?;
    // n3 and n2 stop first, so the last thing that they see is the service running on n1.
    let has_stored_the_run = |_: &_| {
        let file = fixture.cluster.node(3)?.state_dir().join("outages");
        Ok(file.exists() && fixture.done(3, "log")?.contains("service web runs on n1"))
    };
    fixture.cluster.wait_until("n3 has seen the service", ALERT_TIMEOUT, has_stored_the_run)?;

    for node in [3, 2, 1] {
        fixture.cluster.node_mut(node)?.stop(ALERT_TIMEOUT)?;
    }
    fixture.keepers.clear();

    fixture.cluster.start_all()?;
    fixture.cluster.wait_formed(&ALL, ALERT_TIMEOUT)?;
    fixture.keepers = ALL.iter().map(|&node| fixture.keeper(node)).collect::<Result<_>>()?;
    for node in ALL {
        let is_over = |_: &_| Ok(fixture.done(node, "why web")?.contains("planned downtime for"));
        fixture.cluster.wait_until("the end of a planned downtime", ALERT_TIMEOUT, is_over)?;
        let history = fixture.done(node, "why web")?;
        ensure!(!history.contains("power cut"), "{history}");
    }
    Ok(())
}

/// The alert command of n1 fails, and prints its secret, `TOKEN`. The failure must be shown, but
/// not the secret (AL-07, AL-09 and AL-10).
#[test]
fn a_failing_command_raises_an_alarm_without_its_token() -> Result<()> {
    let alerted = Alerted::new("")?;
    let fixture = &alerted.fixture;
    alerted.set_fault(1, "echo \"the server refuses $1\" >&2; exit 7")?;
    let mut shown = fixture.cman(3, "alert test", EXIT_ERROR)?;
    expect_words(&shown, &["n1    failed", "the server refuses ***", "n2    sent"])?;
    expect_words(&fixture.done(3, "status --json")?, &["alert-failing", "n1 cannot send alerts"])?;

    // No output shows the token, or the senders' lock requests.
    for command in ["status", "log", "metrics", "config explain", "lock list"] {
        shown += &fixture.done(1, command)?;
    }
    shown.extend(fixture.cluster.nodes().map(|node| node.log()));
    ensure!(!shown.contains(TOKEN) && !shown.contains("service/?/"), "{shown}");
    let report = alerted.file("report.tar.gz").display().to_string();
    fixture.done(1, &format!("report --output {report}"))?;
    let found = run("sh", &["-c", &format!("zcat {report} | grep -aoE '{TOKEN}|<alert'")])?;
    ensure!(!found.contains(TOKEN), "the report has the token");

    // A successful test ends the alarm.
    alerted.set_fault(1, "")?;
    fixture.done(3, "alert test")?;
    ensure!(!fixture.done(3, "status --json")?.contains("alert-failing"));
    fixture.done(3, "alert remove")?;
    alerted.wait_for_offers(0)
}

#[test]
fn without_an_alert_the_sender_sleeps() -> Result<()> {
    let mut alerted = Alerted::without_alert()?;
    alerted.start_sender(1)?;
    expect_words(&alerted.fixture.cman(1, "alert test", EXIT_ERROR)?, &["no alert command"])?;
    expect_words(&alerted.fixture.done(1, "config explain")?, &["tells nobody"])?;

    let pid = alerted.senders[0].0.id();
    let is_asleep = |_: &_| {
        let before = processor_ns(pid)?;
        sleep(Duration::from_secs(3));
        Ok(processor_ns(pid)? == before)
    };
    alerted.fixture.cluster.wait_until(
        "the sender uses no processor time",
        ALERT_TIMEOUT,
        is_asleep,
    )?;
    alerted.wait_for_offers(0)
}

/// These are slow, so only `cargo xtask test --long` runs them.
mod long {
    use super::*;

    /// Problems that arise together are combined into one message (AL-04).
    #[test]
    fn ten_services_cause_one_message_and_the_return_of_their_node_another() -> Result<()> {
        let mut alerted = Alerted::new("")?;
        for number in 1..10 {
            let add = format!("service add s{number} --address 10.77.0.20{number} --nodes n1,*");
            alerted.fixture.done(1, &add)?;
        }
        alerted.fixture.done(1, "alert test")?;

        alerted.cut_power_of_n1()?;
        alerted.wait_for(&["and 6 more were down", "n1 stopped responding"])?;

        alerted.fixture.cluster.node_mut(1)?.start()?;
        alerted.fixture.keepers.push(alerted.fixture.keeper(1)?);
        alerted.start_sender(1)?;
        alerted.wait_for(&["Resolved: the absence of n1"])?;
        ensure!(alerted.messages()?.len() == 2, "{:?}", alerted.messages());
        Ok(())
    }

    /// A node whose command times out withdraws its offer, so that the next one sends (AL-07).
    #[test]
    fn another_node_delivers_if_the_command_hangs() -> Result<()> {
        let mut alerted = Alerted::new("--delay 2")?;
        alerted.set_fault(1, "sleep 100")?;

        // Ending the keeper of n3 causes the problem that has to be reported.
        alerted.fixture.keepers.pop();
        alerted.wait_for(&["Sent by n2", "service-obstacle", "n1 cannot send alerts"]).map(drop)
    }

    /// A node without quorum or without a daemon cannot rely on the chosen sender, so it sends by
    /// itself (AL-02).
    #[test]
    fn each_side_of_a_split_reports_it_and_so_does_a_node_without_its_daemon() -> Result<()> {
        let mut alerted = Alerted::new("--delay 2")?;
        alerted.fixture.cluster.lab_mut().partition(&[&[1, 2], &[3]])?;
        alerted.wait_for(&["Sent by n1", "DEGRADED", "node-absent"])?;
        alerted.wait_for(&["Sent by n3", "no-quorum"])?;

        alerted.fixture.cluster.node_mut(2)?.kill_daemon()?;
        alerted.wait_for(&["Sent by n1", "no-quorum"])?;
        alerted.wait_for(&["Sent by n2", "NO DAEMON"]).map(drop)
    }

    /// Operators are not alerted about their own planned work (AL-05).
    #[test]
    fn a_rolling_restart_and_a_maintenance_cause_no_message() -> Result<()> {
        let mut alerted = Alerted::new("--delay 6")?;
        // Well beyond the delay of 6 s, so that a wrong alert would have been sent.
        let time_for_a_message = Duration::from_secs(22);
        for node in ALL {
            alerted.fixture.cluster.node_mut(node)?.stop(ALERT_TIMEOUT)?;
            sleep(time_for_a_message);
            alerted.fixture.cluster.node_mut(node)?.start()?;
            alerted.fixture.cluster.wait_formed(&ALL, ALERT_TIMEOUT)?;
            alerted.wait_for_offers(ALL.len())?;
        }

        alerted.fixture.done(1, "maintenance begin --service web")?;
        sleep(time_for_a_message);
        ensure!(alerted.messages()?.is_empty(), "{:?}", alerted.messages());
        Ok(())
    }
}
