//! Alerts from real daemons, keepers and senders. The alert command appends to a file.

use super::{ALL, Keeper, ServiceCluster, V4};
use anyhow::{Context, Result, ensure};
use cman_client::{Connection, Socket, ipc::Event};
use cman_e2e::{attempt::expect_words, command::run, cost::processor_ns};
use serde_json::Value;
use std::{
    fs::{self, File},
    path::PathBuf,
    thread::sleep,
    time::Duration,
};

/// Covers the delay, the pause between two messages, and a command that hangs.
const PATIENCE: Duration = Duration::from_secs(150);
const TOKEN: &str = "s3cr3tT0ken";

/// A site whose service runs on n1.
struct Alerted {
    senders: Vec<Keeper>,
    fixture: ServiceCluster,
}

impl Alerted {
    fn without_alert() -> Result<Self> {
        Ok(Self { senders: Vec::new(), fixture: ServiceCluster::with_web(V4)? })
    }

    /// n1 is the sender, and n2 is next. The command first runs the script `fault` of its node.
    fn new(options: &str) -> Result<Self> {
        let mut this = Self::without_alert()?;
        for node in ALL {
            this.set_fault(node, "")?;
            this.start_sender(node)?;
        }
        let inbox = this.file("inbox");
        let command = format!("sh~$FAULT~{TOKEN}~&&~cat~$CMAN_ALERT_JSON~>>{}", inbox.display());
        let printed = this.fixture.done(2, format!("alert set {command} {options}").trim())?;
        expect_words(&printed, &["n1    sent", "n2    sent", "n3    sent"])?;
        ensure!(fs::read_to_string(inbox)?.matches(r#""test":true"#).count() == ALL.len());

        this.senders.clear();
        this.wait_for_notices(0)?;
        for node in ALL {
            this.start_sender(node)?;
            this.wait_for_notices(node)?;
        }
        Ok(this)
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
        self.senders.push(Keeper(sender.spawn()?));
        Ok(())
    }

    fn wait_for_notices(&self, count: usize) -> Result<()> {
        let run_dir = self.fixture.cluster.node(3)?.run_dir();
        let has_count = |_: &_| {
            let mut daemon = Connection::open(&run_dir, Socket::Admin, "test")?;
            Ok(daemon.locks_below("service/?alert/")?.len() == count)
        };
        self.fixture.cluster.wait_until("the notices of the senders", PATIENCE, has_count).map(drop)
    }

    fn cut_power_of_n1(&mut self) -> Result<()> {
        self.fixture.cluster.node_mut(1)?.kill()?;
        self.senders.remove(0);
        self.fixture.keepers.remove(0);
        Ok(())
    }

    fn cut_and_restore_all_power(&mut self) -> Result<()> {
        self.senders.clear();
        // A node that outlived the others would see them fail.
        for node in ALL {
            self.fixture.cluster.node(node)?.pause()?;
        }
        self.fixture.keepers.clear();
        for node in ALL {
            self.fixture.cluster.node_mut(node)?.kill()?;
            self.fixture.ip(node, &format!("address flush to {V4}"))?;
        }
        self.fixture.cluster.start_all()?;
        self.fixture.cluster.wait_formed(&ALL, PATIENCE)?;
        for node in ALL {
            self.fixture.keepers.push(self.fixture.keeper(node)?);
            self.start_sender(node)?;
        }
        Ok(())
    }

    /// The messages so far, without the tests.
    fn messages(&self) -> Result<Vec<Value>> {
        let inbox = fs::read_to_string(self.file("inbox"))?;
        let complete = inbox.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
        Ok(complete.filter(|message| message["test"] == false).collect())
    }

    fn wait_for(&self, words: &[&str]) -> Result<Value> {
        let find = || {
            let has_words = |message: &Value| expect_words(&message.to_string(), words).is_ok();
            anyhow::Ok(self.messages()?.into_iter().find(has_words))
        };
        let waited =
            self.fixture.cluster.wait_until("a message", PATIENCE, |_| Ok(find()?.is_some()));
        waited.with_context(|| format!("none has {words:?}: {:?}", self.messages()))?;
        find()?.context("the message has vanished")
    }
}

/// AL-02, AL-08
#[test]
fn a_power_cut_of_the_sender_is_reported_but_a_move_is_not() -> Result<()> {
    let mut alerted = Alerted::new("")?;
    alerted.fixture.done(2, "service move web n3")?;
    alerted.fixture.done(2, "service move web n1")?;
    // The survivors must have seen the service run on n1.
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
    alerted.fixture.cluster.wait_until("n2 has recorded the move", PATIENCE, has_settled)?;
    alerted.cut_power_of_n1()?;
    let message =
        alerted.wait_for(&["web was down for", "and moved from n1 to n2", "node-absent"])?;
    ensure!(message["failovers"].as_array().map(Vec::len) == Some(1), "{message}");
    Ok(())
}

/// OU-05, AL-08
#[test]
fn a_power_cut_of_the_whole_site_is_reported_and_stays_reported() -> Result<()> {
    let mut alerted = Alerted::new("")?;
    alerted.cut_and_restore_all_power()?;
    alerted.wait_for(&["web was down for", "the whole cluster was down"])?;
    expect_words(&alerted.fixture.done(3, "why web")?, &["the whole cluster was down"])?;

    // The nodes store once a second that the outage has been reported.
    sleep(Duration::from_secs(3));
    alerted.cut_and_restore_all_power()?;
    let is_reported = |_: &_| {
        let run_dir = alerted.fixture.cluster.node(3)?.run_dir();
        let outages = Connection::open(&run_dir, Socket::Admin, "test")?.outages()?;
        Ok(outages.iter().map(|outage| outage.is_reported).eq([true, false]))
    };
    alerted
        .fixture
        .cluster
        .wait_until("only the new outage is due", PATIENCE, is_reported)
        .map(drop)
}

/// OU-05
#[test]
fn an_orderly_reboot_of_all_nodes_is_no_power_cut() -> Result<()> {
    let mut fixture = ServiceCluster::with_web(V4)?;
    // The standbys go first, so the last thing that they have seen is a running service.
    let has_stored_the_run = |_: &_| {
        let file = fixture.cluster.node(3)?.state_dir().join("outages");
        Ok(file.exists() && fixture.done(3, "log")?.contains("service web runs on n1"))
    };
    fixture.cluster.wait_until("n3 has seen the service", PATIENCE, has_stored_the_run)?;
    for node in [3, 2, 1] {
        fixture.cluster.node_mut(node)?.stop(PATIENCE)?;
    }
    fixture.keepers.clear();

    fixture.cluster.start_all()?;
    fixture.cluster.wait_formed(&ALL, PATIENCE)?;
    fixture.keepers = ALL.iter().map(|&node| fixture.keeper(node)).collect::<Result<_>>()?;
    for node in ALL {
        let is_over = |_: &_| Ok(fixture.done(node, "why web")?.contains("planned downtime for"));
        fixture.cluster.wait_until("the end of a planned downtime", PATIENCE, is_over)?;
        let history = fixture.done(node, "why web")?;
        ensure!(!history.contains("power cut"), "{history}");
    }
    Ok(())
}

/// AL-07, AL-09, AL-10
#[test]
fn a_failing_command_raises_an_alarm_without_its_token() -> Result<()> {
    let alerted = Alerted::new("")?;
    let fixture = &alerted.fixture;
    alerted.set_fault(1, "echo \"the server refuses $1\" >&2; exit 7")?;
    let mut shown = fixture.cman(3, "alert test", 1)?;
    expect_words(&shown, &["n1    failed", "the server refuses ***", "n2    sent"])?;
    expect_words(&fixture.done(3, "status --json")?, &["alert-failing", "n1 cannot send alerts"])?;

    for command in ["status", "log", "metrics", "config explain", "lock list"] {
        shown += &fixture.done(1, command)?;
    }
    shown.extend(fixture.cluster.nodes().map(|node| node.log()));
    ensure!(!shown.contains(TOKEN) && !shown.contains("?alert"), "{shown}");
    let report = alerted.file("report.tar.gz").display().to_string();
    fixture.done(1, &format!("report --output {report}"))?;
    let found = run("sh", &["-c", &format!("zcat {report} | grep -aoE '{TOKEN}|<alert'")])?;
    ensure!(!found.contains(TOKEN), "the report has the token");

    alerted.set_fault(1, "")?;
    fixture.done(3, "alert test")?;
    ensure!(!fixture.done(3, "status --json")?.contains("alert-failing"));
    fixture.done(3, "alert remove")?;
    alerted.wait_for_notices(0)
}

#[test]
fn without_an_alert_the_sender_sleeps() -> Result<()> {
    let mut alerted = Alerted::without_alert()?;
    alerted.start_sender(1)?;
    expect_words(&alerted.fixture.cman(1, "alert test", 1)?, &["no alert command"])?;
    expect_words(&alerted.fixture.done(1, "config explain")?, &["tells nobody"])?;
    let pid = alerted.senders[0].0.id();
    let is_asleep = |_: &_| {
        let before = processor_ns(pid)?;
        sleep(Duration::from_secs(3));
        Ok(processor_ns(pid)? == before)
    };
    alerted.fixture.cluster.wait_until("the sender uses no processor time", PATIENCE, is_asleep)?;
    alerted.wait_for_notices(0)
}

mod long {
    use super::*;

    /// AL-04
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

    /// AL-07
    #[test]
    fn another_node_delivers_if_the_command_hangs() -> Result<()> {
        let mut alerted = Alerted::new("--delay 2")?;
        alerted.set_fault(1, "sleep 100")?;
        alerted.fixture.keepers.pop();
        alerted.wait_for(&["Sent by n2", "service-obstacle", "n1 cannot send alerts"]).map(drop)
    }

    /// AL-02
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

    /// AL-05
    #[test]
    fn a_rolling_restart_and_a_maintenance_cause_no_message() -> Result<()> {
        let mut alerted = Alerted::new("--delay 6")?;
        let time_for_a_message = Duration::from_secs(22);
        for node in ALL {
            alerted.fixture.cluster.node_mut(node)?.stop(PATIENCE)?;
            sleep(time_for_a_message);
            alerted.fixture.cluster.node_mut(node)?.start()?;
            alerted.fixture.cluster.wait_formed(&ALL, PATIENCE)?;
            alerted.wait_for_notices(ALL.len())?;
        }
        alerted.fixture.done(1, "maintenance begin --service web")?;
        sleep(time_for_a_message);
        ensure!(alerted.messages()?.is_empty(), "{:?}", alerted.messages());
        Ok(())
    }
}
