//! Looks at the machines before the trial changes anything, because the trial destroys data.
//!
//! It refuses machines and disks that may be in use. What an earlier trial has left is recognised
//! by a name: both its cluster and its file system are called [`OWN_NAME`].

use super::servers::Servers;
use crate::machines::debian::Debian;
use anyhow::{Context, Result, bail, ensure};

/// The name of the cluster, and the label of the file system, that the trial creates.
pub(super) const OWN_NAME: &str = "cman-trial";

/// Prints what is on a machine, as lines of a name and a value.
const SURVEY: &str = r#"echo user $(id -u)
echo host $(uname -n)
. /etc/os-release; echo release ${VERSION_CODENAME:-$ID}
for file in /etc/cluster/cluster.conf; do
    test ! -e $file || echo cluster $(sed -n 's/.*<cluster [^>]*name="\([^"]*\)".*/\1/p' $file)
done
for program in corosync pacemakerd keepalived; do
    ! pgrep -x $program >/dev/null || echo manager $program
done
echo databases $(ls -d /var/lib/postgresql/*/*/base/[0-9]* 2>/dev/null | wc -l)"#;

/// A new instance of PostgreSQL has the databases `postgres`, `template0` and `template1`.
const INITIAL_DATABASES: usize = 3;

/// Prints the kind and the label of each signature on the disk `$disk` and on its partitions, and
/// then whether its first megabyte is blank. Other machines write to the disk, so this machine's
/// cache of it is dropped before and afterwards.
const SIGNATURES: &str = r#"test -b $disk || { echo "$disk is not a block device" >&2; exit 1; }
blockdev --flushbufs $disk
for device in $disk $(lsblk --noheadings --list --paths --output NAME $disk 2>/dev/null); do
    test ! -b $device || wipefs --no-act --noheadings --output TYPE,LABEL $device
done
if cmp --silent --bytes 1M $disk /dev/zero; then echo blank; fi
blockdev --flushbufs $disk"#;

/// What is on a disk.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Content {
    Blank,
    /// The file system of an earlier trial, and perhaps its partition table.
    EarlierTrial,
    /// Data in a format that `wipefs` does not know, such as a witness.
    Unknown,
    /// File systems, partition tables and the like.
    Foreign(String),
}

impl Content {
    /// Interprets the output of [`SIGNATURES`].
    fn of(signatures: &str) -> Self {
        let words = |line: &str| line.split_whitespace().collect::<Vec<_>>().join(" ");
        let mut found: Vec<_> = signatures.lines().map(words).collect();
        found.sort();
        found.dedup();

        let own = format!("ext4 {OWN_NAME}");
        let is_own =
            |signature: &String| *signature == own || signature == "gpt" || signature == "PMBR";
        if found.is_empty() {
            Self::Unknown
        } else if found == ["blank"] {
            Self::Blank
        } else if found.contains(&own) && found.iter().all(is_own) {
            Self::EarlierTrial
        } else {
            found.retain(|signature| signature != "blank");
            Self::Foreign(found.join(", "))
        }
    }
}

/// Checks that the trial may use these machines, and returns their release of Debian.
pub(super) fn inspect(servers: Servers<'_>) -> Result<Debian> {
    let releases = servers.on_all(|machine| {
        let name = servers.name(machine);
        let survey = servers
            .run(machine, SURVEY)
            .with_context(|| format!("cannot log in to {name} as root, without a password"))?;
        let release = check_machine(name, &survey)?;
        check_disks(servers, machine)?;
        Ok(release)
    })?;
    ensure!(
        releases.iter().all(|release| *release == releases[0]),
        "the machines have different releases of Debian"
    );
    Ok(releases[0])
}

fn check_machine(name: &str, survey: &str) -> Result<Debian> {
    let value = |key: &str| survey.lines().find_map(|line| line.strip_prefix(key)).map(str::trim);
    ensure!(value("user") == Some("0"), "the login to {name} is not root's");

    // A wrong `ssh` in the file must not lead the trial to another machine.
    let host = value("host").unwrap_or_default();
    let short = |name: &str| name.split('.').next().unwrap_or_default().to_owned();
    ensure!(
        short(host) == short(name),
        "the login to {name} leads to a machine that calls itself {host}; correct `name` or `ssh`"
    );

    if let Some(cluster) = value("cluster") {
        ensure!(
            cluster == OWN_NAME,
            "{name} belongs to the cluster {cluster:?}; if that is no longer needed, remove \
             /etc/cluster/cluster.conf there"
        );
    }
    if let Some(program) = value("manager") {
        bail!(
            "{name} is running {program}, so it seems to belong to a cluster; use a machine that \
             has no other job"
        );
    }
    let databases: usize = value("databases").unwrap_or_default().parse()?;
    ensure!(
        databases <= INITIAL_DATABASES,
        "{name} has databases in /var/lib/postgresql; use a machine that has no other job"
    );

    match value("release").unwrap_or_default() {
        "bookworm" => Ok(Debian::Bookworm),
        "trixie" => Ok(Debian::Trixie),
        other => bail!("{name} runs {other}; the trial needs Debian 12 or 13"),
    }
}

fn check_disks(servers: Servers<'_>, machine: usize) -> Result<()> {
    let settings = servers.settings();
    let content = |disk: &str| {
        servers
            .run(machine, &format!("disk={disk}\n{SIGNATURES}"))
            .map(|printed| Content::of(&printed))
    };
    let refuse = |disk: &str, what: &str| {
        let name = servers.name(machine);
        bail!(
            "{disk} on {name} is not empty: it has {what}. If you are sure that nobody needs it, \
             erase it with `blkdiscard --force --zeroout {disk}`"
        )
    };

    let data = content(&settings.disk)?;
    match &data {
        Content::Blank | Content::EarlierTrial => {}
        Content::Unknown => return refuse(&settings.disk, "data in an unknown format"),
        Content::Foreign(what) => return refuse(&settings.disk, what),
    }

    let Some(witness) = settings.witness_disk() else { return Ok(()) };
    match content(witness)? {
        Content::Blank => Ok(()),
        // A witness has no signature, so it is recognised by the disk that it was used with.
        Content::Unknown if data == Content::EarlierTrial => Ok(()),
        Content::Unknown => refuse(witness, "data in an unknown format, perhaps a witness"),
        Content::EarlierTrial => refuse(witness, "the database of an earlier trial"),
        Content::Foreign(what) => refuse(witness, &what),
    }
}

/// Tells the user what the trial is about to destroy.
pub(super) fn warning(servers: Servers<'_>) -> String {
    let settings = servers.settings();
    let names = settings.names.join(", ");
    let disks: Vec<_> =
        [settings.disk.as_str()].into_iter().chain(settings.witness_disk()).collect();
    format!(
        "On {names}, the trial will\n\
         - ERASE {disks};\n\
         - install cman and PostgreSQL, and overwrite their configuration and cman's state;\n\
         - use the address {address};\n\
         - crash, reset and disconnect the machines, which can damage their own disks.",
        disks = disks.join(" and "),
        address = settings.address
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_blank_disk_or_that_of_a_trial_counts_as_free() {
        assert_eq!(Content::of("blank\n"), Content::Blank);
        assert_eq!(Content::of("ext4 cman-trial\next4 cman-trial\n"), Content::EarlierTrial);
        assert_eq!(Content::of("gpt \ngpt \nPMBR \next4  cman-trial\n"), Content::EarlierTrial);

        assert_eq!(Content::of(""), Content::Unknown);
        for used in [
            "ext4 \n",
            "gpt \nPMBR \n",
            "gpt \next4 cman-trial\nxfs data\n",
            "linux_raid_member \nblank\n",
        ] {
            assert!(matches!(Content::of(used), Content::Foreign(_)), "{used}");
        }
    }

    #[test]
    fn a_machine_with_another_job_is_refused() {
        let free = "user 0\nhost n1.example.org\nrelease trixie\ndatabases 3\n";
        assert_eq!(check_machine("n1", free).unwrap(), Debian::Trixie);
        check_machine("n1", &format!("{free}cluster cman-trial\n")).unwrap();

        for (survey, expected) in [
            (format!("{free}cluster alpha\n"), "belongs to the cluster \"alpha\""),
            (format!("{free}cluster\n"), "belongs to the cluster"),
            (format!("{free}manager corosync\n"), "is running corosync"),
            (free.replace("databases 3", "databases 4"), "has databases"),
            (free.replace("host n1", "host db7"), "calls itself db7"),
            (free.replace("trixie", "noble"), "needs Debian 12 or 13"),
        ] {
            let error = check_machine("n1", &survey).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
