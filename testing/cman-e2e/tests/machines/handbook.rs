//! Runs the commands of the README and of the manual exactly as they are printed, and compares
//! their output with what the pages show.
//!
//! A [`Reader`] plays an administrator who follows a page. Each block of commands on a page is a
//! [`Step`], and the page says on which machines it runs. Between the steps, the tests only cause
//! the situations that the sections are about, such as a power cut.

use crate::{cluster, installed, installed_from, wait_for_members};
use anyhow::{Context, Result, bail, ensure};
use cman_e2e::{
    lab::Lab,
    machines::{Machines, PACKAGE, debian::Debian, from_environment, watchdog::FAKE_WATCHDOG},
    page::{self, FAKE_MAIL, Place, Section},
    timeout::TIMEOUT,
    witness::{Kind, relay::Relay, servers},
};
use std::{
    collections::BTreeSet,
    fs,
    path::Path,
    thread::sleep,
    time::{Duration, Instant},
};

/// The pages on operating that have commands.
const OPERATING: [&str; 7] =
    ["troubleshooting", "nodes", "configuration", "restarting", "key", "lost-majority", "backup"];

/// The addresses that the services of the guides have. The first entry is the range from .48 to
/// .63.
const SERVICE_ADDRESSES: [&str; 2] = ["10.77.0.48/28", "fd77::60"];

/// Makes `cman` answer each question with yes, and gives it a password to read.
const CONFIRM: &str =
    r#"cman() { if test "$1" = join; then cat; else echo secret; fi | command cman --yes "$@"; }"#;

/// Installs a fence agent that reports that the machine is on, if it gets the right password.
const FAKE_AGENT: &str = r#"cat >/usr/sbin/fence_ipmilan <<'END'
#!/bin/sh
case "$* $(cat)" in
*metadata*) echo '<resource-agent><actions><action name="status"/></actions></resource-agent>' ;;
*password=secret*) ;;
*) exit 1 ;;
esac
END
chmod +x /usr/sbin/fence_ipmilan"#;

/// Succeeds if only the blocks of a cluster's units are left, and `cman status` gives the advice
/// for a new machine.
pub(crate) const IS_LIKE_NEW: &str = "\
! find /etc/cluster /var/lib/cman ! -type d ! -name blocked-units | grep . &&
! systemctl list-units --no-legend --type service,timer,socket 'cman*' | grep . &&
cman status 2>&1 | grep 'cman init'";

/// A block of commands, and the output that the page shows below it.
pub(crate) struct Step {
    /// The commands, the machines for them, and the title of the section in which they are.
    pub(crate) section: Section,
    pub(crate) shown: String,
}

/// All blocks of commands of a page of the manual.
pub(crate) fn steps(name: &str) -> Result<Vec<Step>> {
    let name = format!("docs/manual/{name}.md");
    let text = fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(&name))?;

    // A block of commands is followed by a `text` block if the page shows its output.
    let output_below = |block: &str| {
        let (_, below) = block.split_once("```\n\n```text\n")?;
        Some(below.split_once("```")?.0.to_owned())
    };
    let shown: Vec<_> = text.split("```sh\n").skip(1).map(output_below).collect();
    let sections = page::read(&name)?;
    ensure!(shown.len() == sections.len(), "a block of commands in {name} has no place");

    let step =
        |(section, shown): (_, Option<_>)| Step { section, shown: shown.unwrap_or_default() };
    Ok(sections.into_iter().zip(shown).map(step).collect())
}

/// Whether a block tests the watchdog by letting it reset the machine, or reads the result of that
/// test. Such blocks are skipped, because the watchdog of a container is only a file.
pub(crate) fn tests_the_watchdog(step: &Step) -> bool {
    step.section.script.contains(" --test")
}

/// The first line that a page shows and a command did not print. `...` stands for any text.
fn missing_line<'a>(shown: &'a str, printed: &str) -> Option<&'a str> {
    let printed = stable_text(printed);
    shown.lines().find(|line| !line.split("...").all(|part| printed.contains(&stable_text(part))))
}

/// Removes what differs from run to run: blanks, dates, times of day, durations, and the numbers of
/// versions, processes and tokens. Counts and addresses stay.
fn stable_text(text: &str) -> String {
    /// A number of this length is taken for the token of a lock, which differs at each grant.
    const TOKEN_DIGITS_MIN: usize = 10;
    let is_unit = |word: &str| matches!(word.trim_end_matches([',', '.', ':']), "ms" | "s" | "min");

    let mut stable = String::new();
    let mut previous = "";
    let mut words = text.split_whitespace().peekable();
    while let Some(word) = words.next() {
        let varies = word.starts_with(char::is_numeric) && {
            let is_duration = words.next_if(|next| is_unit(next)).is_some();
            let is_date_or_time = word.matches(['-', ':']).count() >= 2;
            let is_token = word.bytes().take_while(u8::is_ascii_digit).count() >= TOKEN_DIGITS_MIN;
            let is_serial = matches!(previous, "version" | "Version" | "process");
            is_duration || is_date_or_time || is_token || is_serial
        };
        if !varies {
            stable.push_str(word);
        }
        previous = word;
    }
    stable
}

/// Runs a block once, and compares its output with the page. `members` are the machines that the
/// page means by "every machine". This is for tests whose machines do not belong to a [`Reader`].
pub(crate) fn follow_once(machines: &Machines, members: &[usize], step: &Step) -> Result<()> {
    let Step { section, shown } = step;
    let places = match section.place {
        Place::Every => members,
        Place::One(machine) => &[machine],
    };
    let script = format!("exec 2>&1\n{CONFIRM}\n{}", section.typed(""));
    let printed = machines.run_on(places, &script);
    let printed = printed.with_context(|| format!("in section {:?}", section.title))?.concat();
    println!("{}{printed}", section.script);

    match missing_line(shown, &printed) {
        Some(line) => bail!("{:?} shows {line:?}, but:\n{printed}", section.title),
        None => Ok(()),
    }
}

/// A reader who follows one page after the other.
pub(crate) struct Reader {
    pub(crate) machines: Machines,
    /// How many machines there are in the cluster: `n1` and the next ones.
    members: usize,
    /// The machine that the reader has switched off to test a failover.
    unplugged: Option<usize>,
    /// The last output with invitations, which later blocks paste into their commands.
    invitations: String,
}

impl Reader {
    pub(crate) const fn new(machines: Machines, members: usize) -> Self {
        Self { machines, members, unplugged: None, invitations: String::new() }
    }

    /// Boots machines for a guide that begins with the installation. They have a fake `mail`, and
    /// the package in the home directory.
    pub(crate) fn with_bare_machines(count: usize) -> Result<Self> {
        let machines = Machines::boot_new(count)?;
        let package = from_environment(PACKAGE)?;
        for machine in machines.all() {
            machines.copy(machine, &package, "root")?;
        }
        machines.run_on(&machines.all(), FAKE_MAIL)?;
        Ok(Self::new(machines, count))
    }

    /// The machines that a page means by "every machine".
    fn running(&self) -> Vec<usize> {
        (1..=self.members).filter(|&machine| self.unplugged != Some(machine)).collect()
    }

    /// Cuts the power of the machine that runs a service. A person would be slower than this test,
    /// so it first lets the other nodes record where the service runs.
    pub(crate) fn unplug(&mut self, machine: usize, service: &str) -> Result<()> {
        let is_recorded =
            format!("cman log | grep 'service {service} ' | tail -n 1 | grep 'runs on n{machine}'");
        for node in self.running() {
            self.machines.repeat(node, &is_recorded, TIMEOUT)?;
        }

        self.machines.cut_power(machine)?;
        self.unplugged = Some(machine);
        // The network namespace outlives the machine, and would answer for its addresses.
        for addresses in SERVICE_ADDRESSES {
            self.machines.lab().ip(machine, &["address", "flush", "to", addresses])?;
        }
        Ok(())
    }

    /// Boots the machine whose power [`Self::unplug`] has cut.
    pub(crate) fn plug_in(&mut self) -> Result<()> {
        self.machines.boot(self.unplugged.take().as_slice())
    }

    /// Waits until one of the machines has sent a mail with this text. After another alert, that
    /// takes more than a minute.
    pub(crate) fn wait_for_mail(&self, text: &str) -> Result<()> {
        self.machines.wait(&format!("a mail says {text:?}"), 3 * TIMEOUT, || {
            Ok(self.machines.run_on(&self.running(), "cat /var/log/mails")?.concat().contains(text))
        })
    }

    /// Runs a block, and returns its output.
    fn run(&mut self, section: &Section) -> Result<String> {
        let script = format!("exec 2>&1\n{CONFIRM}\n{}", section.typed(&self.invitations));
        let places = match section.place {
            Place::Every => self.running(),
            Place::One(machine) => vec![machine],
        };
        let printed = self.machines.run_on(&places, &script);
        let printed = printed.with_context(|| format!("in section {:?}", section.title))?.concat();
        page::remember(&mut self.invitations, printed.clone());
        Ok(printed)
    }

    /// Runs a block, and compares its output with the page. A block that changes nothing is
    /// repeated until it matches, because the cluster needs time to notice a failure.
    pub(crate) fn follow(&mut self, Step { section, shown }: &Step) -> Result<()> {
        let is_read_only = ["cman status", "cman why", "cman service list", "tail"]
            .iter()
            .any(|command| section.script.starts_with(command));
        let shown = Debian::chosen()?.adapt(shown);

        let end = Instant::now() + TIMEOUT;
        loop {
            let printed = self.run(section)?;
            let Some(line) = missing_line(&shown, &printed) else { return Ok(()) };
            let title = &section.title;
            ensure!(
                is_read_only && Instant::now() < end,
                "{title:?} shows {line:?}, but:\n{printed}"
            );
            sleep(Duration::from_millis(200));
        }
    }

    fn reinstall(&self, machine: usize) -> Result<()> {
        self.machines.renew(machine)?;
        self.machines.boot(&[machine])?;
        self.machines.install(&[machine], &from_environment(PACKAGE)?)
    }

    /// Causes the situation that a section is about, and sets `members` to the size that the
    /// cluster will have after that section.
    fn prepare(&mut self, title: &str) -> Result<()> {
        self.members = 3;
        match title {
            // Sections of the pages in `OPERATING`.
            "Add a node" => self.members = 4,
            "Replace a node" => {
                self.machines.cut_power(3)?;
                self.reinstall(3)?;
            }
            "Back up" => self.members = 1,
            "Restore" => {
                self.machines.run(1, "cman --yes reset")?;
                self.machines.run_on(&[1, 4], IS_LIKE_NEW)?;
                self.reinstall(2)?;
                self.members = 2;
            }
            "Continue without the missing nodes" => {
                self.machines.cut_power(2)?;
                self.machines.cut_power(3)?;
                self.members = 1;
            }
            // Sections of the tutorial.
            "3. Kill a node" => self.machines.cut_power(3)?,
            "4. Bring it back" => self.machines.boot(&[3])?,
            "7. Add fencing" => {
                self.machines.run_on(&[1, 2, 3], FAKE_WATCHDOG)?;
            }
            "10. Watch a failover" => self.unplug(1, "web")?,
            _ => {}
        }
        Ok(())
    }
}

/// Groups the steps by the title of their section.
pub(crate) fn by_section(steps: &[Step]) -> impl Iterator<Item = (&str, &[Step])> {
    let sections = steps.chunk_by(|one, other| one.section.title == other.section.title);
    sections.map(|steps| (steps[0].section.title.as_str(), steps))
}

/// Follows the README to a cluster of three, and checks that its service survives a power cut.
fn follow_readme(reader: &mut Reader) -> Result<()> {
    let sections = page::read("README.md")?;
    // The fourth machine installs the package too, because a later page adds it as a node.
    reader.members = 4;
    for section in &sections {
        reader.run(section)?;
    }

    let machines = &reader.machines;
    let has_address = |machine| Ok(machines.run(machine, "ip address")?.contains("10.77.0.50/"));
    ensure!(has_address(1)?, "the service does not begin on n1");
    machines.cut_power(1)?;
    machines.wait("n2 has the address", TIMEOUT, || has_address(2))?;
    machines.wait("the move is explained", TIMEOUT, || {
        Ok(machines.run(3, "cman why ip")?.contains("ip moved from n1 to n2"))
    })?;

    machines.boot(&[1])?;
    wait_for_members(machines, 3)?;
    machines.run(2, "cman --yes service remove ip").map(drop)
}

/// Follows the README, and then the pages on operating a cluster.
#[test]
fn its_commands_work_as_printed() -> Result<()> {
    let mut reader = Reader::with_bare_machines(4)?;
    follow_readme(&mut reader)?;
    for page in OPERATING {
        for (title, steps) in by_section(&steps(page)?) {
            reader.prepare(title)?;
            for step in steps {
                reader.follow(step)?;
            }
            let formed = wait_for_members(&reader.machines, reader.members);
            formed.with_context(|| format!("after section {title:?}"))?;
        }
    }
    Ok(())
}

#[test]
fn the_tutorial_shows_what_its_commands_print() -> Result<()> {
    let machines = installed_from(PACKAGE, 3)?;
    // Debian starts corosync with an example configuration as soon as it is installed. The tutorial
    // must work on such a machine too.
    machines.run(1, "systemctl enable --now corosync")?;
    follow_tutorial(machines)
}

/// Follows the tutorial on three machines that have cman.
pub(crate) fn follow_tutorial(machines: Machines) -> Result<()> {
    let mut reader = Reader::new(machines, 3);
    for (title, steps) in by_section(&steps("tutorial")?) {
        reader.prepare(title)?;
        for step in steps {
            reader.follow(step)?;
        }
    }
    reader.machines.ensure_no_reset()
}

#[test]
fn the_fencing_of_the_decision_page_works_as_printed() -> Result<()> {
    let mut reader = Reader::new(cluster(3)?, 3);
    reader.machines.run_on(&[1, 2, 3], &format!("{FAKE_AGENT}\n{FAKE_WATCHDOG}"))?;
    for step in &steps("choosing")? {
        reader.follow(step)?;
    }
    reader.machines.ensure_no_reset()
}

/// Whether a step of the page on two nodes belongs to its chapter on the witness, which is a third
/// vote on shared storage. Only the sections of that chapter are numbered.
pub(crate) fn is_in_witness_chapter(step: &Step) -> bool {
    step.section.title.starts_with(char::is_numeric)
}

/// The witness is in an S3 bucket, which runs on the third machine.
#[test]
#[ignore = "takes minutes"]
fn two_nodes_and_a_bucket_of_minio_move_a_service() -> Result<()> {
    let mut machines = Machines::boot_new(3)?;
    machines.install(&[1, 2], &from_environment(PACKAGE)?)?;
    let lab = machines.lab_mut();
    let _store = (servers::start(lab, 3, Kind::Minio)?, Relay::start(lab, 3)?);
    let keys = lab.directory().join("keys.txt");
    machines.copy(1, &keys, "root")?;
    machines.run_on(&[1, 2], &format!("echo {} nas >>/etc/hosts", Lab::address(3)))?;

    let mut reader = Reader::new(machines, 2);
    let steps: Vec<_> = steps("two-nodes")?.into_iter().filter(is_in_witness_chapter).collect();
    for (title, steps) in by_section(&steps) {
        match title {
            "3. Let the watchdogs fence" => {
                reader.machines.run_on(&[1, 2], FAKE_WATCHDOG)?;
            }
            "5. Try it" => reader.machines.cut_power(1)?,
            _ => {}
        }
        for step in steps {
            reader.follow(step)?;
        }
    }

    let moved = "pidof nginx && ip address | grep 10.77.0.50 && cman witness status && \
                 ! journalctl --unit cman | grep 'quorum lost'";
    reader.machines.run(2, moved)?;
    reader.machines.ensure_no_reset()
}

#[test]
fn two_nodes_get_fencing_and_then_a_third_vote() -> Result<()> {
    let mut reader = Reader::new(installed(3)?, 2);
    reader.machines.run_on(&[1, 2], FAKE_AGENT)?;
    let (fencing, third): (Vec<_>, Vec<_>) = steps("two-nodes")?
        .into_iter()
        .filter(|step| !is_in_witness_chapter(step))
        .partition(|step| step.section.title == "Fencing");
    for step in fencing.iter().chain(&third) {
        reader.follow(step)?;
    }
    wait_for_members(&reader.machines, 3)?;
    reader.machines.run(1, "cman node list | grep 'n3.*votes only' && cman fence test").map(drop)
}

#[test]
fn a_job_from_cron_runs_on_one_node() -> Result<()> {
    let mut reader = Reader::new(cluster(3)?, 3);
    let runs = |machines: &Machines| {
        let log = "cat /var/log/report.log 2>/dev/null || true";
        machines.run_on(&machines.all(), log).map(|logs| logs.concat())
    };

    for (title, steps) in by_section(&steps("cron")?) {
        if title == "Watch it" {
            let has_run = || Ok(!runs(&reader.machines)?.is_empty());
            reader.machines.wait("cron starts the job", 3 * TIMEOUT, has_run)?;
        }
        for step in steps {
            reader.follow(step)?;
        }
    }

    let machines = &reader.machines;
    // A job can talk to systemd, change its user as the guide advises, and make a mount that the
    // rest of the machine sees.
    machines.run(1, "cman run other -- systemctl restart cron")?;
    machines.run(1, "cman run other -- runuser -u www-data -- printenv CMAN_LOCK_TOKEN")?;
    machines.run(1, "cman run other -- mount -t tmpfs none /mnt && umount /mnt")?;

    machines.wait("the time of --hold-for ends", TIMEOUT, || {
        Ok(!machines.run(2, "cman lock list")?.contains("report"))
    })?;
    let runs = runs(machines)?;
    // Each run has logged a line that begins with its minute.
    let minutes: BTreeSet<_> = runs.lines().filter_map(|run| run.split(' ').next()).collect();
    ensure!(minutes.len() == runs.lines().count(), "the job has run twice in a minute: {runs}");

    // The guide's timer falls due while n3 is off, and must not make up for that afterwards.
    let due = machines.run(1, "date -d '+12 seconds' '+%F %T'")?;
    let soon = format!(
        "sed -i 's/^OnCalendar=.*/OnCalendar={}/' /etc/systemd/system/backup.timer
        systemctl daemon-reload; systemctl restart backup.timer",
        due.trim()
    );
    machines.run_on(&machines.all(), &soon)?;
    reader.machines.shut_down(3)?;
    reader.machines.repeat(1, "cman why backup | grep 'status 0'", TIMEOUT)?;
    // The holder keeps the lock for a while, which would hide a second run.
    reader.machines.repeat(1, "! cman lock list | grep backup", 2 * TIMEOUT)?;
    reader.machines.boot(&[3])?;
    let after_boot = "cman wait --quorum; sleep 3; systemctl is-active backup.timer; cman log";
    let log = reader.machines.run(3, after_boot)?;
    ensure!(log.matches("job backup started").count() == 1, "{log}");
    Ok(())
}

#[test]
fn shown_output_may_differ_in_times_and_blanks() {
    let shown = "n3  left after 1800 ms\njoin cman-invite...\n";
    assert_eq!(missing_line(shown, "a\nn3 left after 2012 ms\njoin cman-invite-1-a\n"), None);
    assert_eq!(missing_line(shown, "n2 left after 1800 ms"), shown.lines().next());
}

#[test]
fn shown_counts_and_addresses_must_be_right() {
    let shown = "2026-12-29 12:25:01: 2 of 3 votes at 10.77.0.50 for 4.3 s";
    let printed = "2027-01-02 08:00:00: 2 of 3 votes at 10.77.0.50 for 950 ms";
    assert_eq!(missing_line(shown, printed), None);
    for (right, wrong) in [("2 of", "1 of"), ("3 votes", "4 votes"), (".50", ".51")] {
        assert_eq!(missing_line(shown, &printed.replace(right, wrong)), Some(shown));
    }
}

#[test]
fn the_guide_for_a_service_works_as_printed() -> Result<()> {
    let mut reader = Reader::new(cluster(3)?, 3);
    for step in &steps("service")? {
        reader.follow(step)?;
    }
    Ok(())
}
