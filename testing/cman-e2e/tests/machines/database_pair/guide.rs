//! Follows the manual's guide for PostgreSQL on two ordinary machines exactly as printed.

use crate::handbook::{Reader, Step, by_section, follow_once, steps};
use anyhow::{Result, ensure};
use cman_e2e::{
    lab::Lab,
    machines::{
        BASE, Machines, PACKAGE,
        database::{ADDRESS, Database, WAIT_MAX},
        database_pair::{ADD, LOCAL_PSQL, PAIR, TieBreaker},
        debian::Debian,
        from_environment,
    },
    page::FAKE_MAIL,
};

const PAGE: &str = "postgresql-pair";
const MAJOR_UPGRADE: &str = "Major upgrades";

#[test]
fn it_works_with_a_witness() -> Result<()> {
    follow(TieBreaker::Witness, "A third node")
}

#[test]
#[ignore = "takes minutes"]
fn it_works_with_a_third_node() -> Result<()> {
    follow(TieBreaker::ThirdNode, "A witness")
}

/// `alternative` is the title of the section about the other tie-breaker.
fn follow(tie_breaker: TieBreaker, alternative: &str) -> Result<()> {
    let mut reader = Reader::new(boot_with_data(tie_breaker)?, PAIR.len());
    let mut steps = steps(PAGE)?;
    steps.retain(|step| {
        ![alternative, "If the database waits", MAJOR_UPGRADE]
            .contains(&step.section.title.as_str())
    });

    for (title, steps) in by_section(&steps) {
        for step in steps {
            if step.section.script.starts_with("cman status") {
                reader.unplug(1, "db")?;
            }
            reader.follow(step)?;
        }
        if title == "7. Test a failover" {
            reader.wait_for_mail("without a standby")?;
            reader.plug_in()?;
            reader.machines.repeat(1, "cman check", WAIT_MAX)?;
        }
    }

    // The guide ends with an ordinary database on n2, which stays one after a restart.
    let write = "UPDATE first SET number = number + 1 RETURNING number";
    let script = format!(
        "systemctl restart postgresql@17-main; {LOCAL_PSQL} -c '{write}' | grep -x 8
        ! grep -r cman /etc/postgresql /etc/systemd/system/postgresql*"
    );
    reader.machines.run(2, &script)?;
    reader.machines.run(1, "systemctl start postgresql@17-main; ! pgrep -x postgres").map(drop)
}

/// Boots machines as the guide expects them. Only the database on n1 has a table.
fn boot_with_data(tie_breaker: TieBreaker) -> Result<Machines> {
    let machines = Machines::new(Lab::new(tie_breaker.nodes())?, &from_environment(BASE)?);
    machines.share_directory()?;
    machines.boot(&machines.all())?;
    let package = from_environment(PACKAGE)?;
    for machine in PAIR {
        machines.copy(machine, &package, "root")?;
    }
    machines.install(&machines.all()[PAIR.len()..], &package)?;

    machines.allow_ssh_from_n1_to_n2()?;
    machines.run_on(&machines.all(), FAKE_MAIL)?;
    let start =
        "ln -s shared /mnt/nas; systemctl enable postgresql; systemctl start postgresql@17-main";
    machines.run_on(&PAIR, start)?;
    machines.run(1, &format!("{LOCAL_PSQL} -c 'CREATE TABLE first AS SELECT 7 AS number'"))?;
    Ok(machines)
}

#[test]
#[ignore = "takes minutes"]
fn a_major_upgrade_keeps_the_rows() -> Result<()> {
    // Debian 12 has only one version.
    ensure!(Debian::chosen()? == Debian::Trixie, "this test needs Debian 13");
    let database = Database::boot(&from_environment(BASE)?, PAIR.len(), &[ADDRESS.to_owned()])?;
    let machines = &database.machines;
    crate::major_upgrade::install_only_old_version(machines)?;
    machines.allow_ssh_from_n1_to_n2()?;
    machines.install(&PAIR, &from_environment(PACKAGE)?)?;
    machines.run_on(&PAIR, "systemctl start postgresql@15-main")?;
    database.form_cluster()?;
    machines.run(1, "cman --yes witness add file:///mnt/shared/witness")?;
    machines.run(1, &ADD.replace("17/", "15/"))?;
    database.begin_writing()?;

    let is_upgrade = |step: &&Step| step.section.title == MAJOR_UPGRADE;
    for step in steps(PAGE)?.iter().filter(is_upgrade) {
        follow_once(machines, &PAIR, step).inspect_err(|_| super::explain(&database))?;
    }

    database.outage(|| machines.run(1, "cman service move db n2").map(drop))?;
    let version = database.query("SHOW server_version")?;
    ensure!(version.starts_with("17."), "the database has version {version}");
    database.check_both_copies()
}
