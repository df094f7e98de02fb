//! A fixture with two servers that are set up as in the manual's guide for a shared disk. They run
//! Debian's PostgreSQL, Redis or nginx, and a third machine is their client.
//!
//! Each server reaches the disks through its own *paths*, which a test can make fail or hang. Each
//! also has a simulated watchdog, which really ends the machine. The *witness* is a log on shared
//! storage that gives a pair its third vote.
//!
//! A *trace* is a process, mount or address that shows that a machine runs a program. The fixture
//! checks that both servers never have the same one.

use anyhow::{Context, Result, ensure};
use cman_e2e::{
    command::run,
    machines::{
        BASE, Machines, PACKAGE,
        database::{ADDRESS, Database},
        disk_path::WITNESS_URL,
        from_environment,
        hardware::Hardware,
        overlaps::{OverlapWatch, Reader},
    },
    timeout::TIMEOUT,
};
use std::{
    fs::File,
    time::{Duration, Instant},
};

pub(super) const SERVERS: [usize; 2] = [1, 2];

/// The smallest size that XFS accepts.
const DISK_BYTES: u64 = 300 << 20;

/// A program, and the service that runs it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Program {
    pub(super) service: &'static str,
    /// Where its disk is mounted.
    pub(super) directory: &'static str,
    process: &'static str,
    address: &'static str,
    /// What the client sends. It must succeed only if the program really works.
    request: &'static str,
}

pub(super) const POSTGRESQL: Program = Program {
    service: "db",
    directory: "/srv/db",
    process: "postgres",
    address: ADDRESS,
    request: "psql -h $address -U postgres -c 'CREATE TEMPORARY TABLE request ()'",
};

/// Its disk has ext4.
pub(super) const REDIS: Program = Program {
    service: "cache",
    directory: "/var/lib/redis",
    process: "redis-server",
    address: "10.77.0.51",
    request: "redis-cli -e -h $address save",
};

/// Its disk has XFS.
pub(super) const NGINX: Program = Program {
    service: "web",
    directory: "/var/www/html",
    process: "nginx",
    address: "10.77.0.52",
    request: "curl --fail --silent http://$address/ | grep 'on the shared disk'",
};

/// Everything else in the configuration of Redis is as shipped.
const LET_REDIS_LISTEN: &str = r"printf 'bind *\nprotected-mode no\n' >>/etc/redis/redis.conf";

/// Prepares the disk, and adds the service with the health check of the manual.
const ADD_REDIS: &str = "
mount /dev/cache /var/lib/redis; chown redis: /var/lib/redis; umount /var/lib/redis
cman service add cache --mount /dev/cache:/var/lib/redis --unit redis-server --address 10.77.0.51 \
    --check-port 6379 --check /usr/lib/cman/checks/redis";

/// The same for nginx.
const ADD_NGINX: &str = "
mount /dev/web /var/www/html; echo on the shared disk >/var/www/html/index.html
umount /var/www/html
cman service add web --mount /dev/web:/var/www/html --unit nginx --address 10.77.0.52 \
    --check 'curl --fail --silent http://$CMAN_URL_HOST/'";

/// The fields are dropped in this order, so the simulated hardware goes before the machines.
pub(super) struct SharedDiskPair {
    hardware: Vec<Hardware>,
    watch: OverlapWatch,
    pub(super) database: Database,
    programs: Vec<Program>,
}

impl SharedDiskPair {
    /// Runs a test on a healthy pair whose services are on n1. Afterwards it checks that nothing
    /// ran twice, and that the database has kept its rows.
    pub(super) fn test(programs: &[Program], test: impl FnOnce(&Self) -> Result<()>) -> Result<()> {
        let mut pair = Self::boot(programs)?;
        let outcome = pair.set_up().and_then(|()| test(&pair)).and_then(|()| pair.check_rows());
        let traces = programs.iter().flat_map(|program| program.traces());
        // A program that ran on both servers is the likely cause of any other failure, so that is
        // reported first.
        pair.watch.ensure_none(traces).and(outcome).inspect_err(|_| pair.print_journals())
    }

    fn boot(programs: &[Program]) -> Result<Self> {
        let database = Database::prepare(&from_environment(BASE)?, SERVERS.len())?;
        let hardware = SERVERS.map(|server| Hardware::new(&database.machines, server));
        Ok(Self {
            hardware: hardware.into_iter().collect::<Result<_>>()?,
            watch: OverlapWatch::start(&database.machines, &SERVERS),
            database,
            programs: programs.to_vec(),
        })
    }

    fn set_up(&mut self) -> Result<()> {
        let machines = &self.database.machines;
        machines.install(&SERVERS, &from_environment(PACKAGE)?)?;
        for (server, hardware) in SERVERS.into_iter().zip(&mut self.hardware) {
            hardware.watchdog.attach(machines)?;
            hardware.witness.attach_witness(machines, server)?;
            let disk = self.database.disk.as_ref().context("the database has no shared disk")?;
            hardware.data.attach(machines, server, disk.image(), "shared")?;
        }
        self.database.form_cluster()?;
        self.run(1, &format!("cman --yes witness add {WITNESS_URL}; cman --yes fence watchdog"))?;

        if self.programs.contains(&POSTGRESQL) {
            self.database.follow("Add the service")?;
            self.database.begin_writing()?;
        }
        if self.programs.contains(&REDIS) {
            self.add_disk("cache", "mkfs.ext4")?;
            self.machines().run_on(&SERVERS, LET_REDIS_LISTEN)?;
            self.run(1, ADD_REDIS)?;
        }
        if self.programs.contains(&NGINX) {
            self.add_disk("web", "mkfs.xfs")?;
            self.run(1, ADD_NGINX)?;
        }
        self.restore()
    }

    /// Gives both servers a new file system as `/dev/NAME`, through their own paths.
    fn add_disk(&mut self, name: &str, mkfs: &str) -> Result<()> {
        let machines = &self.database.machines;
        let image = machines.lab().directory().join(format!("{name}-disk"));
        File::create(&image)?.set_len(DISK_BYTES)?;
        run(mkfs, &["-q", &image.to_string_lossy()])?;

        for (server, hardware) in SERVERS.into_iter().zip(&mut self.hardware) {
            hardware.data.attach(machines, server, &image, name)?;
        }
        Ok(())
    }

    pub(super) const fn machines(&self) -> &Machines {
        &self.database.machines
    }

    pub(super) fn hardware(&self, server: usize) -> &Hardware {
        &self.hardware[server - 1]
    }

    pub(super) fn run(&self, server: usize, script: &str) -> Result<String> {
        self.machines().run(server, script)
    }

    /// How often the watchdogs have reset a server.
    pub(super) fn resets(&self) -> usize {
        self.hardware.iter().map(|hardware| hardware.watchdog.resets().len()).sum()
    }

    /// Whether a server has a process of one of the programs.
    pub(super) fn runs_any(&self, server: usize) -> bool {
        let traces = Reader::new(self.machines(), server).traces();
        self.programs.iter().any(|program| traces.contains(program.process))
    }

    /// Waits until this server serves the client with each program. Fails if that happens later
    /// than `limit` after `since`. `event` names the fault in the messages.
    pub(super) fn expect_service(
        &self,
        server: usize,
        event: &str,
        since: Instant,
        limit: Duration,
    ) -> Result<()> {
        let mut reader = Reader::new(self.machines(), server);
        let mut waiting = self.programs.clone();
        let all_are_served = || {
            let traces = reader.traces();
            waiting.retain(|program| {
                let is_there = program.traces().into_iter().all(|trace| traces.contains(trace));
                let is_served = is_there && self.is_served(program);
                if is_served {
                    let (service, time) = (program.service, since.elapsed());
                    println!("{event}: n{server} serves {service} after {time:.1?}");
                }
                !is_served
            });
            Ok(waiting.is_empty())
        };

        let what = format!("n{server} serves the client ({event})");
        self.machines().wait(&what, limit.saturating_sub(since.elapsed()), all_are_served)?;
        ensure!(since.elapsed() <= limit, "{event}: the client was served later than {limit:?}");
        Ok(())
    }

    fn is_served(&self, Program { address, request, .. }: &Program) -> bool {
        self.run(self.database.client(), &format!("address={address}; timeout 3 {request}")).is_ok()
    }

    /// Does what an operator would do after a fault: repairs the paths, boots the servers that are
    /// off, and moves all services back to n1.
    pub(super) fn restore(&self) -> Result<()> {
        for server in SERVERS {
            self.hardware(server).repair_paths(self.machines())?;
            if !self.machines().is_on(server)? {
                self.database.restore_power(server)?;
            }
            self.run(server, "systemctl start cman")?;
        }

        for Program { service, .. } in &self.programs {
            // After a failure, a node refuses the service for a while. `service start` ends that.
            let script = format!("cman service start {service}; cman service move {service} n1");
            self.machines().repeat(1, &script, TIMEOUT)?;
        }
        self.wait_for_standby()
    }

    /// Waits until n2 could take over each service.
    pub(super) fn wait_for_standby(&self) -> Result<()> {
        let count = self.programs.len();
        // Each service must run on n1 with n2 as its standby. `cman config explain` succeeds if the
        // cluster would survive the loss of n1.
        let row = r#""running","node":"n1"[^}]*"standby":."n2""#;
        let is_ready = format!(
            "test $(cman service list --json | grep -o '{row}' | wc -l) = {count}
            cman config explain --without n1"
        );
        self.machines().repeat(2, &is_ready, TIMEOUT).context("n2 does not become a standby")
    }

    fn check_rows(&self) -> Result<()> {
        if self.programs.contains(&POSTGRESQL) {
            self.database.check_rows()?;
        }
        Ok(())
    }

    fn print_journals(&self) {
        for server in SERVERS {
            println!("{}", self.machines().diagnose(server, "timeout 10 cman status"));
            // The files also have the journal of a server that is off.
            let journal = self.machines().disk(server).join("var/log/journal");
            let arguments =
                ["--directory", &journal.to_string_lossy(), "-o", "short-precise", "-n", "300"];
            println!("{}", run("journalctl", &arguments).unwrap_or_default());
        }
    }
}

impl Program {
    /// What only the server that runs the program may have.
    const fn traces(&self) -> [&'static str; 3] {
        [self.directory, self.process, self.address]
    }
}
