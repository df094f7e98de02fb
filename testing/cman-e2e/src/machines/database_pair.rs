//! The part of the [`Database`] fixture for a pair without a shared disk: n1 and n2 each have a
//! copy of the data, and PostgreSQL replicates between them.

use super::{
    Machines,
    database::{ADDRESS, Database, WAIT_MAX},
};
use crate::lab::Lab;
use anyhow::{Result, bail, ensure};
use std::path::Path;

/// The machines that have a copy.
pub const PAIR: [usize; 2] = [1, 2];

/// The command of the guide that makes the database on n1 a pair.
pub const ADD: &str =
    "cman --yes service add db --postgresql 17/main --from n1 --address 10.77.0.50";

/// Runs the statements on its standard input on the local server.
pub const LOCAL_PSQL: &str = "runuser -u postgres -- env -C / psql -qAt -v ON_ERROR_STOP=1";

/// Succeeds if cman calls both copies current, the service runs, and nothing is amiss.
const IS_PAIRED: &str = "cman service show db | grep 'is current on n1 and n2' && cman check";

/// What gives the pair its third vote.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TieBreaker {
    /// A file in the directory that the machines share.
    Witness,
    /// The node n3, which only votes.
    ThirdNode,
}

impl TieBreaker {
    /// How many machines the cluster has.
    #[must_use]
    pub const fn nodes(self) -> usize {
        match self {
            Self::Witness => 2,
            Self::ThirdNode => 3,
        }
    }
}

impl Database {
    /// Forms a cluster in which n1 and n2 each run an ordinary PostgreSQL that trusts the client.
    /// The package has to be installed in the file system `base`.
    pub fn prepare_pair(base: &Path, tie_breaker: TieBreaker) -> Result<Self> {
        let database = Self::boot(base, tie_breaker.nodes(), &[ADDRESS.to_owned()])?;
        database.form_cluster_of_pair(tie_breaker)?;
        Ok(database)
    }

    /// The same on machines that have booted, and have the package.
    pub fn form_cluster_of_pair(&self, tie_breaker: TieBreaker) -> Result<()> {
        self.start_ordinary_servers(&PAIR)?;
        match tie_breaker {
            TieBreaker::Witness => {
                self.form_cluster()?;
                self.machines.run(1, "cman --yes witness add file:///mnt/shared/witness").map(drop)
            }
            TieBreaker::ThirdNode => self.form_cluster_with("--votes-only n3"),
        }
    }

    /// Starts PostgreSQL as its package does, and lets the client in.
    pub fn start_ordinary_servers(&self, servers: &[usize]) -> Result<()> {
        let client = Lab::address(self.client());
        let script = format!(
            "echo host all all {client}/32 trust >>/etc/postgresql/17/main/pg_hba.conf
            systemctl enable postgresql; systemctl start postgresql@17-main"
        );
        self.machines.run_on(servers, &script).map(drop)
    }

    /// Adds the service, and waits until the client writes to a healthy pair.
    pub fn start_pair(&self) -> Result<()> {
        self.machines.run(1, ADD)?;
        self.begin_writing()?;
        self.wait_until_paired()
    }

    /// Waits until both nodes say that the pair is healthy.
    pub fn wait_until_paired(&self) -> Result<()> {
        PAIR.into_iter().try_for_each(|server| self.machines.repeat(server, IS_PAIRED, WAIT_MAX))
    }

    /// Runs statements on the server of one machine, whatever its role.
    pub fn query_on(&self, server: usize, statements: &str) -> Result<String> {
        let printed =
            self.machines.run(server, &format!("{LOCAL_PSQL} <<'END'\n{statements}\nEND"))?;
        Ok(printed.trim_end().to_owned())
    }

    /// The only machine whose server is not a standby.
    pub(super) fn primary(&self) -> Result<usize> {
        let is_primary = |server: &usize| {
            self.query_on(*server, "SELECT pg_is_in_recovery()").is_ok_and(|answer| answer == "f")
        };
        match PAIR.into_iter().filter(is_primary).collect::<Vec<_>>()[..] {
            [primary] => Ok(primary),
            ref others => bail!("expected one primary, found {others:?}"),
        }
    }

    /// Waits for a healthy pair, and checks that each copy has every acknowledged row.
    pub fn check_both_copies(&self) -> Result<()> {
        self.wait_until_paired()?;
        self.wait_for_row()?;
        self.check_rows()?;

        let last = self.query("SELECT max(number) FROM numbers")?;
        let last = last.trim();
        let standby = partner_of(self.primary()?);
        let has_last =
            format!("{LOCAL_PSQL} -c 'SELECT 1 FROM numbers WHERE number = {last}' | grep 1");
        self.machines.repeat(standby, &has_last, WAIT_MAX)?;

        let digest = format!(
            "SELECT md5(string_agg(number::text, ',' ORDER BY number)) FROM numbers \
             WHERE number <= {last}"
        );
        let [first, second] = PAIR.map(|server| self.query_on(server, &digest));
        ensure!(first? == second?, "the two copies differ");
        Ok(())
    }
}

impl Machines {
    /// Lets root log in from n1 to n2, as the guides expect.
    pub fn allow_ssh_from_n1_to_n2(&self) -> Result<()> {
        let create_key = "mkdir -p .ssh; echo 'StrictHostKeyChecking accept-new' >.ssh/config
            ssh-keygen -q -t ed25519 -N '' -f .ssh/id_ed25519; cat .ssh/id_ed25519.pub";
        let key = self.run(1, create_key)?;
        self.run(2, &format!("mkdir -p .ssh; echo '{}' >.ssh/authorized_keys", key.trim()))?;
        self.run(2, "systemctl unmask ssh; systemctl start ssh").map(drop)
    }
}

/// The other machine of the pair.
#[must_use]
pub const fn partner_of(server: usize) -> usize {
    3 - server
}
