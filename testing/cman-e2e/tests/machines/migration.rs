//! Follows the manual's page for users of Pacemaker and keepalived exactly as printed. The old
//! cluster is set up from the page's example, and a client uses it throughout the cutover.
//!
//! `run(1, ...)` runs a shell script on the machine n1, and fails if the script fails. `repeat`
//! tries a script until it succeeds.

use crate::{
    cluster,
    handbook::{Reader, Step, follow_once, steps},
    wait_for_members, wait_until_healthy,
};
use anyhow::{Context, Result, ensure};
use cman_e2e::{
    attempt::expect_words,
    machines::{
        BASE, Machines, PACKAGE, START_PACEMAKER,
        database::{Database, TRACES, WAIT_MAX},
        debian::Debian,
        from_environment,
        overlaps::OverlapWatch,
        watchdog::FAKE_WATCHDOG,
        web_client::WebClient,
    },
};
use std::time::Instant;

const PAGE: &str = include_str!("../../../../docs/manual/from-pacemaker.md");

const PAIR: [usize; 2] = [1, 2];

/// Puts corosync and Pacemaker into the state in which Debian installs them. The agent `Filesystem`
/// demands `modprobe`, although a container loads no modules. At real-time priority, the start of
/// corosync would pause the daemons of other tests.
const PREPARE_PACEMAKER: &str = "command -v modprobe || ln -s /bin/true /usr/sbin/modprobe
mkdir -p /srv/db
systemctl unmask pacemaker
systemctl enable corosync pacemaker
NODES='1 2'
QUORUM_SETTINGS='two_node: 1'
MORE_SETTINGS='system {
sched_rr: no
}'";

const BOTH_ONLINE: &str = "crm_mon --one-shot | grep -F 'Online: [ n1 n2 ]'";

/// Installs the script that keepalived calls in the page's example. It records its argument, and
/// whether HAProxy was running. It always fails, which keepalived ignores.
const NOTIFY_SCRIPT: &str = r#"cat >/usr/local/sbin/lb-notify <<'END'
#!/bin/sh
echo "$1 with haproxy $(systemctl is-active haproxy)" >/root/notified
exit 1
END
chmod +x /usr/local/sbin/lb-notify"#;

/// Returns the page's block of text that begins with these words.
fn example(beginning: &str) -> Result<&'static str> {
    let mut blocks = PAGE.split("```").filter_map(|block| block.strip_prefix("text\n"));
    blocks.find(|block| block.starts_with(beginning)).context("the page lacks the example")
}

/// Returns the blocks of commands in the section of a page whose title ends with this text.
fn section(page: &str, title: &str) -> Result<Vec<Step>> {
    let mut steps = steps(page)?;
    steps.retain(|step| step.section.title.ends_with(title));
    ensure!(!steps.is_empty(), "{page} has no commands under {title:?}");
    Ok(steps)
}

/// Follows a section of the page on the pair.
fn follow(machines: &Machines, title: &str) -> Result<()> {
    for step in section("from-pacemaker", title)? {
        follow_once(machines, &PAIR, &step)?;
    }
    Ok(())
}

/// Runs a `cman` command that must fail, and returns its message.
fn refusal(machines: &Machines, machine: usize, arguments: &str) -> Result<String> {
    machines.run(machine, &format!("! cman {arguments} 2>&1"))
}

#[test]
#[ignore = "takes minutes"]
fn a_group_of_pacemaker_becomes_a_service_and_keeps_its_rows() -> Result<()> {
    let database = Database::prepare(&from_environment(BASE)?, PAIR.len())?;
    leave_pacemaker(&database).inspect_err(|_| println!("{}", database.journals()))
}

fn leave_pacemaker(database: &Database) -> Result<()> {
    let machines = &database.machines;
    let watch = OverlapWatch::start(machines, &PAIR);
    start_under_pacemaker(database)?;

    // The page promises that nothing interrupts the clients before the group is handed over.
    let holder = database.holder()?;
    let process = || machines.run(holder, "head -n 1 /srv/db/main/postmaster.pid");
    let first_process = process()?;
    replace_corosync(machines)?;
    machines.run_on(&PAIR, FAKE_WATCHDOG)?;
    machines.run_on(&PAIR, "echo f /dev/watchdog >/etc/tmpfiles.d/fake.conf")?;
    follow(machines, "Add a tie-breaker and fencing")?;
    database.wait_for_row()?;
    ensure!(process()? == first_process, "the database has restarted before the cutover");

    // The group goes to cman, back to Pacemaker, and to cman again.
    let outage = database.outage(|| follow(machines, "Hand the group over"))?;
    println!("the cutover has interrupted the client for {outage:.1?}");
    database.outage(|| follow(machines, "If the service does not work"))?;
    machines.run(1, "crm_resource --wait; crm_resource --resource postgres --locate")?;
    database.outage(|| follow(machines, "Hand the group over"))?;

    // Pacemaker has forgotten the group, so its probes leave cman's database alone.
    let holder = database.holder()?;
    let process = || machines.run(holder, "head -n 1 /srv/db/main/postmaster.pid");
    let first_process = process()?;
    machines.run(1, "crm_resource --refresh; crm_resource --wait")?;
    ensure!(process()? == first_process, "Pacemaker has restarted cman's database");

    database.outage(|| follow(machines, "Switch Pacemaker off"))?;
    follow(machines, "Remove Pacemaker and pcs")?;
    wait_until_healthy(database)?;

    // The service survives a power cut, and the machine comes back with cman alone.
    let holder = database.holder()?;
    database.outage(|| database.cut_power(holder))?;
    database.restore_power(holder)?;
    wait_until_healthy(database)?;
    machines.run_on(&PAIR, "! pgrep -x 'corosync|pacemakerd'")?;
    machines.ensure_no_reset()?;
    watch.ensure_none(TRACES)
}

/// Lets corosync and Pacemaker run the group of the page's example, and starts the client.
fn start_under_pacemaker(database: &Database) -> Result<()> {
    let machines = &database.machines;
    machines.run_on(&PAIR, &format!("{PREPARE_PACEMAKER}\n{START_PACEMAKER}"))?;
    machines.repeat(1, BOTH_ONLINE, WAIT_MAX)?;

    machines.run(1, "pcs stonith create power fence_mock pcmk_host_list=n1,n2")?;
    machines.run(1, example("pcs resource create")?)?;
    machines.run(1, "crm_resource --wait")?;
    database.begin_writing()
}

/// Follows the first half of the guide for moving from corosync. The second half leads back.
fn replace_corosync(machines: &Machines) -> Result<()> {
    for machine in PAIR {
        machines.copy(machine, &from_environment(PACKAGE)?, "root")?;
    }
    for step in steps("from-corosync")? {
        let is_last = step.section.title.ends_with("End the maintenance");
        if is_last {
            machines.repeat(1, BOTH_ONLINE, WAIT_MAX)?;
        }
        follow_once(machines, &PAIR, &step)?;
        if is_last {
            break;
        }
    }
    machines.run(1, "crm_resource --wait").map(drop)
}

#[test]
#[ignore = "takes minutes"]
fn an_instance_of_keepalived_becomes_a_service() -> Result<()> {
    // n3 only votes, and also runs the client.
    let mut reader = Reader::with_bare_machines(3)?;
    start_under_keepalived(&reader.machines)?;
    let client = WebClient::start(reader.machines.lab(), 3, "10.77.0.60:80".parse()?)?;
    client.gap_until("served by n1", WAIT_MAX)?;

    let mut setup = section("haproxy", "Install cman")?;
    setup.extend(section("haproxy", "Create the cluster")?);
    for mut step in setup {
        step.section.script = step.section.script.replace("n2 n3", "n2 n3 --votes-only n3");
        reader.follow(&step)?;
    }
    let machines = &reader.machines;
    wait_for_members(machines, 3)?;

    // The address is refused while keepalived has it, on the master as well as on the backup.
    for machine in PAIR {
        let message = refusal(machines, machine, "service add lb --address 10.77.0.60/24")?;
        expect_words(&message, &["10.77.0.60 is", "take it out of that program first"])?;
    }

    follow(machines, "Turn the notify scripts into a unit")?;
    machines.run_on(&PAIR, "rm notified")?;
    follow(machines, "Hand the address over")?;
    let outage = client.gap_until("served by n1", WAIT_MAX)?;
    println!("the cutover has interrupted the client for {outage:.1?}");
    machines.run(1, "grep master notified")?;
    machines.run(2, "test ! -e notified")?;

    // At a shutdown, the script runs before HAProxy stops, and its failure does no harm.
    machines.repeat(1, "cman check", WAIT_MAX)?;
    let began = Instant::now();
    machines.shut_down(1)?;
    println!("n1 has shut down in {:.1?}", began.elapsed());
    client.gap_until("served by n2", WAIT_MAX)?;
    machines.run(2, "grep master notified")?;
    machines.boot(&[1])?;
    machines.run(1, "grep -x 'backup with haproxy active' notified")?;
    machines.repeat(1, "cman check", WAIT_MAX)?;
    machines.run_on(&PAIR, "! pgrep -x keepalived").map(drop)
}

/// Lets keepalived run the page's example on the pair, with HAProxy as in its guide.
fn start_under_keepalived(machines: &Machines) -> Result<()> {
    for step in section("haproxy", "Start HAProxy")? {
        follow_once(machines, &PAIR, &step)?;
    }
    let packages = ["keepalived", "libnl-3-200", "libnl-genl-3-200"];
    Debian::chosen()?.install(machines, &PAIR, &packages)?;
    machines.run_on(&PAIR, NOTIFY_SCRIPT)?;

    let master = example("vrrp_script")?;
    let backup = master.replace("priority 110", "priority 100");
    for (machine, settings, state) in [(1, master, "master"), (2, &backup, "backup")] {
        std::fs::write(machines.path(machine, "etc/keepalived/keepalived.conf")?, settings)?;
        machines.run(machine, "systemctl enable --now keepalived")?;
        machines.repeat(machine, &format!("grep {state} notified"), WAIT_MAX)?;
    }
    Ok(())
}

/// These messages come from the nodes, which ask Debian's real agents.
#[test]
fn a_pasted_resource_is_refused_with_advice_that_fits() -> Result<()> {
    // A service with an agent needs fencing.
    let machines = cluster(3)?;
    machines.run_on(&machines.all(), FAKE_WATCHDOG)?;
    machines.run(1, "cman --yes fence watchdog")?;
    machines.run_on(&machines.all(), "rm -r /usr/lib/ocf/resource.d/pacemaker")?;

    for (agent, words) in [
        ("ocf:pacemaker:ping host_list=n1", &["belongs to Pacemaker", "`--ready COMMAND`"][..]),
        ("Dumy", &["check the name against"]),
        ("Dummy op monitor timeout=5s", &["the timeout of monitor must be", "at least 20s"]),
        ("Route destination=10.78.0.0/24 gateway=10.79.0.1", &["10.79.0.1 is unreachable"]),
        ("Route destination=10.78.0.0/24 device=eth9", &["stands for the value", "`device=`"]),
    ] {
        let message = refusal(&machines, 1, &format!("service add a --agent '{agent}'"))?;
        println!("{message}");
        expect_words(&message, words)?;
    }
    Ok(())
}
