//! Tests services that consist of systemd units. `handbook` follows the manual's guide for them.
//!
//! The *keeper* (`cman-services`) is the program on each node that starts, checks and stops
//! services. A node runs a service only while it holds the service's lock. Each grant of that lock
//! comes with a *token*, a number that is greater than that of the previous grant.

use crate::{cluster, installed, wait_for_members};
use anyhow::{Context, Result, ensure};
use cman_e2e::{
    attempt::expect_words,
    conf::Conf,
    machines::{
        Machines, many_units::idle_percents, overlaps::OverlapWatch, watchdog::FAKE_WATCHDOG,
    },
    timeout::TIMEOUT,
};

const NODES: [usize; 3] = [1, 2, 3];
const CLIENT: usize = 4;

/// Starts a client that sends requests without a pause. It writes the time and the machine of each
/// answer to the file `answers`.
const START_CLIENT: &str = "setsid --fork sh -c 'while :; do \
    name=$(curl --fail --silent --max-time 0.5 http://10.77.0.50/) && echo $(date +%s.%N) $name; \
    done' >answers 2>&1";

/// Creates `db.target`, with a program and the file system that it uses. The program writes its
/// token to a file, and ignores SIGTERM if `/root/stubborn` exists when it starts.
const TARGET: &str = r#"cd /etc/systemd/system; cp /bin/sleep /usr/bin/database
printf '[Unit]\nWants=db.service\n' >db.target
cat >db.service <<END
[Unit]
PartOf=db.target
Requires=srv-my\\x2ddata.mount
After=srv-my\\x2ddata.mount
[Service]
EnvironmentFile=/run/cman/services/db
WorkingDirectory=/srv/my-data
ExecStart=sh -c 'test -e /root/stubborn && trap "" TERM; echo \$CMAN_LOCK_TOKEN >token; \
    echo last words; exec database 999'
ExecStopPost=sleep 0.3
END
printf '[Unit]\nPartOf=db.service\n[Mount]\nWhat=tmpfs\nType=tmpfs\nWhere=/srv/my-data\n' \
    >'srv-my\x2ddata.mount'
systemctl daemon-reload"#;

/// Restarts cman, and waits until the node could take over again. It gets no lock in its first
/// seconds (LK-04), so this runs an empty job, which needs one.
const RESTART: &str = "systemctl restart cman && cman run ready -- true";

const RUNS: &str = "pidof database && mountpoint /srv/my-data";
const IS_CLEAN: &str = "! pidof database && ! mountpoint /srv/my-data";

fn wait(machines: &Machines, machine: usize, script: &str) -> Result<()> {
    let log = || machines.diagnose(machine, "cman service list; journalctl -n 30 -u cman-services");
    let waited = machines.wait(script, TIMEOUT, || Ok(machines.run(machine, script).is_ok()));
    waited.with_context(log)
}

/// Waits until the service runs on `holder`, and exactly these standbys are listed, in this order.
fn wait_for_roles(machines: &Machines, holder: usize, standbys: &[usize]) -> Result<()> {
    let names: Vec<_> = standbys.iter().map(|node| format!("\"n{node}\"")).collect();
    let state = format!("\"running\",\"node\":\"n{holder}\".*\"standby\":.{}]", names.join(","));
    wait(machines, holder, &format!("cman service list --json | grep '{state}'"))
}

/// Returns the nodes that have answered the client one after the other, each with the seconds for
/// which there was no answer before it took over.
fn answers(machines: &Machines) -> Result<Vec<(String, f64)>> {
    let text = machines.run(CLIENT, "cat answers")?;
    let lines = text.lines().filter_map(|line| line.split_once(' '));
    let mut servers = Vec::<(String, f64)>::new();
    let mut last_time = None;
    for (time, name) in lines {
        let time: f64 = time.parse()?;
        if servers.last().is_none_or(|(before, _)| before != name) {
            servers.push((name.to_owned(), time - last_time.unwrap_or(time)));
        }
        last_time = Some(time);
    }
    Ok(servers)
}

#[test]
#[ignore = "takes minutes"]
fn nginx_answers_through_failures_and_maintenance() -> Result<()> {
    let mut machines = installed(4)?;
    machines.configure(&Conf::new(3))?;
    machines.run_on(&NODES, "hostname >/var/www/html/index.html; systemctl start cman")?;
    wait_for_members(&machines, 3)?;
    machines.run_on(&NODES, FAKE_WATCHDOG)?;
    machines.run(1, "cman --yes fence watchdog pacemakerd")?;
    let add = "cman service add web --address 10.77.0.50 --unit nginx --nodes n1,n2,n3 \
               --check 'curl -fs http://$CMAN_ADDRESS/' --check-interval 1";
    let watch = OverlapWatch::start(&machines, &NODES);
    machines.run(1, add)?;
    machines.run(CLIENT, START_CLIENT)?;

    // After each event, this waits until the client is served by `holder`, with these standbys, and
    // notes that node for the comparison at the end.
    let mut expected = Vec::new();
    let mut served_by = |machines: &Machines, event, holder, standbys: &[usize]| {
        expected.push((event, format!("n{holder}")));
        wait_for_roles(machines, holder, standbys)?;
        wait(machines, CLIENT, &format!("tail -n 1 answers | grep n{holder}"))
    };
    served_by(&machines, "the start", 1, &[2, 3])?;

    machines.lab_mut().plug(1, false)?;
    served_by(&machines, "a cut cable", 2, &[3])?;
    machines.run(1, "! pidof nginx && ! journalctl -u cman-guard | grep 'machine is reset'")?;
    machines.lab_mut().plug(1, true)?;
    wait_for_roles(&machines, 2, &[1, 3])?;

    machines.run(2, "mv /var/www/html /var/www/away")?;
    served_by(&machines, "a failing check", 1, &[3])?;
    expect_words(
        &machines.run(3, "cman service list")?,
        &["cannot run on n2: the check failed 3"],
    )?;
    machines.run(2, "mv /var/www/away /var/www/html")?;
    // cman cannot know of the repair, so n2 is the last choice until `cman service start` clears
    // its failure (KP-17).
    wait_for_roles(&machines, 1, &[3, 2])?;
    machines.run(3, "cman service start web")?;
    wait_for_roles(&machines, 1, &[2, 3])?;

    machines.run(3, "cman node drain n1")?;
    served_by(&machines, "a drain", 2, &[3])?;
    machines.run(3, "cman node resume n1")?;
    wait_for_roles(&machines, 2, &[1, 3])?;

    // cman restarts on a standby, which moves nothing, and then twice on the node with the service.
    machines.run(3, RESTART)?;
    wait_for_roles(&machines, 2, &[1, 3])?;
    for (restarted, next) in [(2, 1), (1, 2)] {
        machines.run(restarted, RESTART)?;
        served_by(&machines, "a restart", next, &[restarted, 3])?;
    }

    machines.cut_power(2)?;
    wait(&machines, 3, "cman service list | grep 'n2 must be fenced first'")?;
    served_by(&machines, "a power cut", 1, &[3])?;

    // The client has seen exactly the expected moves, and nginx never ran twice.
    let servers = answers(&machines)?;
    let names = servers.iter().map(|(name, _)| name);
    ensure!(names.eq(expected.iter().map(|(_, name)| name)), "{servers:?}, expected {expected:?}");
    for ((after, _), (name, gap)) in expected.iter().zip(&servers).skip(1) {
        println!("after {after}, {name} answered with a gap of {gap:.2} s");
    }
    watch.ensure_none(["nginx"])?;
    machines.ensure_no_reset()
}

/// The service's program `database` is also *protected*: if it keeps running without quorum, the
/// watchdog resets its node. That must hinder neither `cman service restart`, which keeps the
/// service on its node (KP-18), nor `cman stop`.
#[test]
fn a_guarded_service_restarts_and_lets_its_node_stop() -> Result<()> {
    let machines = cluster(3)?;
    machines.run_on(&NODES, FAKE_WATCHDOG)?;
    machines.run_on(&NODES, TARGET)?;
    machines.run(1, "cman --yes fence watchdog database --watchdog-timeout 10s")?;
    machines.run(1, "cman config get //guard/@timeout | grep 10")?;
    machines
        .run(1, "cman service add db --unit db.target --nodes n1,n2 --check 'PASS=hush true'")?;

    // The restart includes the mount. That is a tmpfs, so its files disappear.
    let first = machines.run(1, "touch /srv/my-data/old && pidof database")?;
    expect_words(&machines.run(3, "cman service restart db")?, &["running on n1"])?;
    ensure!(machines.run(1, "test ! -e /srv/my-data/old && pidof database")? != first);
    expect_words(&machines.run(3, "cman service show db")?, &["db.service", "hush"])?;

    // `hush`, the password in the check, appears neither in a report nor to an ordinary user. The
    // report does have the logs of cman's other programs.
    machines
        .run(1, "cman report --output r.tar.gz && tar xzOf r.tar.gz >all && ! grep hush all")?;
    machines.run(1, "grep -aq 'Started cman-guard' all && grep -aq 'fenced automatically' all")?;
    machines.run(1, "useradd --groups cman monitor")?;
    let read = "runuser -u monitor -- env PATH=/usr/bin \
                sh -c 'cman service show db && cman config explain && cman config show' 2>&1";
    let read = machines.run(1, read)?;
    ensure!(!read.contains("hush") && !read.contains("daemon is not running"), "{read}");

    // `cman stop` moves the service away. It refuses if the program also runs outside of the
    // service.
    machines.run(1, "cman stop")?;
    wait(&machines, 2, RUNS)?;
    machines.run(2, "systemd-run --service-type=exec database 999")?;
    expect_words(&machines.run(2, "! cman stop 2>&1")?, &["the protected program database runs"])?;
    machines.ensure_no_reset()
}

/// The service moves after a crash of the keeper (KP-09), a crash of its program (KP-07), a network
/// cut (KP-05), and a shutdown (KP-12).
#[test]
fn a_target_ends_with_all_its_parts_before_it_starts_elsewhere() -> Result<()> {
    let mut machines = cluster(3)?;
    machines.run_on(&[1, 2], TARGET)?;
    let watch = OverlapWatch::start(&machines, &[1, 2]);
    machines.run(3, "cman service add db --unit db.target --fencing off --nodes n1,n2,n3")?;
    wait(&machines, 3, "cman service list | grep 'cannot run on n3: db.target does not exist'")?;
    let expect_move = |machines: &Machines, old, new| {
        wait(machines, new, RUNS)?;
        machines.run(old, IS_CLEAN).map(drop)
    };
    let token = |machines: &Machines, node| {
        anyhow::Ok(machines.run(node, "cat /srv/my-data/token")?.trim().parse::<u64>()?)
    };

    // A restart of the target keeps the lock.
    wait_for_roles(&machines, 1, &[2])?;
    let first = token(&machines, 1)?;
    machines
        .run(1, "systemctl restart db.target && sleep 1 && cman service list | grep '  n1  '")?;
    ensure!(token(&machines, 1)? == first, "a restart of the unit has moved the service");

    // The keeper crashes. systemd starts a new one, which stops the unit. Either node may get the
    // lock next, depending on how quick that is.
    machines.run(1, "systemctl kill --signal=KILL cman-services")?;
    let has_newer_token = |node| token(&machines, node).is_ok_and(|token| token > first);
    machines.wait("the service starts again", TIMEOUT, || {
        Ok([1, 2].into_iter().any(has_newer_token))
    })?;
    if has_newer_token(2) {
        expect_move(&machines, 1, 2)?;
        wait_for_roles(&machines, 2, &[1])?;
        machines.run(3, "cman service move db n1")?;
    }
    wait_for_roles(&machines, 1, &[2])?;

    // The program crashes. On n2 it will ignore SIGTERM, so it has to be killed at the cut below.
    machines.run(2, "touch stubborn")?;
    machines.run(1, "systemctl kill --signal=KILL db.service")?;
    expect_move(&machines, 1, 2)?;
    wait(&machines, 3, "cman service list | grep 'on n1: db.service has failed: signal'")?;
    wait(&machines, 3, "cman status | grep 'log on n1: last words'")?;
    wait_for_roles(&machines, 2, &[1])?;

    // n2 is cut off from the network.
    machines.lab_mut().partition(&[&[2], &[1, 3]])?;
    wait(&machines, 1, RUNS)?;
    machines.run(2, "! pidof database && rm stubborn")?;
    machines.lab_mut().heal()?;
    wait_for_roles(&machines, 1, &[2])?;

    machines.shut_down(1)?;
    wait_for_roles(&machines, 2, &[])?;
    let lost = machines.run(2, "cman node list --json")?;
    ensure!(lost.contains("\"left_reason\":\"left\""), "n1 has not left in order: {lost}");
    watch.ensure_none(["database"])
}

/// A keeper that has lost a lock kills the service's processes after a short time (KP-05). If the
/// same node has got the lock again by then, the new processes must survive.
#[test]
fn the_kill_of_a_former_holding_does_not_hit_the_next_start() -> Result<()> {
    let machines = cluster(1)?;
    machines.run(1, &format!("touch stubborn; {TARGET}"))?;
    machines.run(1, "cman service add db --unit db.target --fencing off")?;
    wait(&machines, 1, "pidof database >first")?;

    machines.run(1, "systemctl kill --signal=KILL cman-services")?;
    wait(&machines, 1, "pidof database >second && ! cmp first second")?;
    wait_for_roles(&machines, 1, &[])?;
    // The second process outlives the time at which the first one was to be killed.
    machines.run(1, "sleep 3; pidof database | cmp second").map(drop)
}

/// A unit or a mount that was started by hand on a standby is stopped (KP-10). n3 is not a node of
/// the service, so it is left alone.
#[test]
fn a_unit_without_its_lock_is_stopped() -> Result<()> {
    let machines = cluster(3)?;
    machines.run_on(&NODES, &format!("{TARGET}\nsystemctl start nginx"))?;
    machines.run(1, "cman service add web --unit nginx --nodes n1,n2 --fencing off")?;
    machines.run(2, "! pidof nginx")?;
    wait(&machines, 2, "journalctl -u cman-services | grep 'started outside of cman'")?;
    machines.run(3, "pidof nginx && cman service remove web")?;
    machines.run(1, "! pidof nginx")?;

    machines.run(1, "cman service add db --unit db.target --nodes n1,n2 --fencing off")?;
    wait_for_roles(&machines, 1, &[2])?;
    machines.run(2, "mkdir -p /srv/my-data && mount -t tmpfs tmpfs /srv/my-data")?;
    wait(&machines, 2, IS_CLEAN)?;
    wait_for_roles(&machines, 1, &[2])
}

/// Makes fifty services with a unit and an address each.
const FIFTY: &str = r#"
printf '[Service]\nExecStart=sleep 999\n' >/etc/systemd/system/idle@.service
systemctl daemon-reload
cman service add first --unit idle@100 --address 10.77.0.100 --fencing off
for n in $(seq 101 149); do
    echo "<service name='s$n' unit='idle@$n' address='10.77.0.$n' fencing='off'/>"
done >more
cman config show | sed '/<services>/r more' >fifty.conf
cman config apply fifty.conf"#;

/// The limit is generous. It would only be exceeded if the keeper started a process for each unit,
/// or polled without a pause.
#[test]
#[ignore = "takes minutes"]
fn fifty_units_cost_little() -> Result<()> {
    let machines = cluster(1)?;
    machines.run(1, FIFTY)?;
    wait(&machines, 1, "test $(cman service list | grep -c running) = 50 && sleep 6")?;
    let (keeper, systemd) = idle_percents(&machines, &[1])?[0];
    let percent = keeper + systemd;
    println!("the keeper and systemd have used {percent:.2} % of a core");
    ensure!(percent < 5.0, "{percent} %");
    machines.run(1, "systemctl stop cman && ! systemctl is-active 'idle@*'").map(drop)
}
