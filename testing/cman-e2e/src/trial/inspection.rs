//! Looks at the machines before the trial changes anything, because the trial destroys data.
//!
//! It refuses machines and disks that may be in use. What an earlier trial has left is recognised
//! by a name: its cluster, its file system and its partitions are called after [`OWN_NAME`].

use super::{servers::Servers, storage::Storage, testbed::Operation};
use crate::machines::debian::Debian;
use anyhow::{Context, Result, anyhow, bail, ensure};
use std::net::{IpAddr, UdpSocket};

/// The name of the cluster, and the label of the file system, that the trial creates.
pub(super) const OWN_NAME: &str = "cman-trial";

/// Prints what is on a machine, as lines of a name and a value. It needs the variable `own_name`.
const SURVEY: &str = r#"echo user $(id -u)
echo host $(uname -n)
. /etc/os-release; echo release ${VERSION_CODENAME:-$ID}
for file in /etc/cluster/cluster.conf; do
    test ! -e $file || echo cluster $(sed -n 's/.*<cluster [^>]*name="\([^"]*\)".*/\1/p' $file)
done
for program in corosync pacemakerd keepalived mysqld mariadbd; do
    ! pgrep -x $program >/dev/null || echo foreign the running program $program
done
for file in /var/lib/pacemaker/cib/cib.xml; do
    test ! -e $file || echo foreign the file $file
done
grep -rhs '^ *data_directory' /etc/postgresql | grep -v '/var/lib/postgresql/\|/srv/db/' |
    sed 's/.*/foreign an instance of PostgreSQL outside its usual place/'
if test "$(findmnt --noheadings --output LABEL /var/lib/postgresql)" = $own_name
then echo databases 0
else echo databases $(ls -d /var/lib/postgresql/*/*/base/[0-9]* 2>/dev/null | wc -l)
fi"#;

/// A new instance of PostgreSQL has the databases `postgres`, `template0` and `template1`.
const INITIAL_DATABASES: usize = 3;

/// Prints the kind and the label of each signature on the disk `$disk` and on its partitions, the
/// labels of those partitions, and whether its first megabyte is blank. Other machines write to the
/// disk, so this machine's cache of it is dropped before and afterwards.
const SIGNATURES: &str = r#"test -b $disk || { echo "$disk is not a block device" >&2; exit 1; }
blockdev --flushbufs $disk
for device in $disk $(lsblk --noheadings --list --paths --output NAME $disk 2>/dev/null); do
    test ! -b $device || wipefs --no-act --noheadings --output TYPE,LABEL $device
done
partx --noheadings --output NAME $disk 2>/dev/null | sed 's/^/partition /'
if cmp --silent --bytes 1M $disk /dev/zero; then echo blank; fi
blockdev --flushbufs $disk"#;

/// What is on a disk.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Content {
    Blank,
    /// The file system or the partitions of an earlier trial, and nothing else.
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

        let is_own = |signature: &String| {
            *signature == format!("ext4 {OWN_NAME}")
                || signature.starts_with(&format!("partition {OWN_NAME}-"))
        };
        let is_table = |signature: &String| signature == "gpt" || signature == "PMBR";
        if found.is_empty() {
            Self::Unknown
        } else if found == ["blank"] {
            Self::Blank
        } else if found.iter().any(is_own)
            && found.iter().all(|signature| is_own(signature) || is_table(signature))
        {
            Self::EarlierTrial
        } else {
            found.retain(|signature| signature != "blank");
            Self::Foreign(found.join(", "))
        }
    }
}

/// Checks that the trial may use these machines, and returns their release of Debian.
pub(super) fn inspect(servers: Servers<'_>) -> Result<Debian> {
    let address = IpAddr::from(servers.settings().address);
    ensure!(
        own_address_towards(address)? != address && !address.is_unspecified(),
        "{address} belongs to this machine; `address` must be a free one in the machines' network"
    );

    let releases = servers.on_all(|machine| {
        let name = servers.name(machine);
        let script = format!("own_name={OWN_NAME}\n{SURVEY}");
        let survey = servers.run(machine, &script).map_err(|error| {
            anyhow!("cannot log in to {name} as root, without a password: {}", error.root_cause())
        })?;
        let release = check_machine(name, &survey)?;
        if servers.settings().has_database(machine) {
            check_disks(servers, machine)?;
        }
        Ok(release)
    })?;
    ensure!(
        releases.iter().all(|release| *release == releases[0]),
        "the machines have different releases of Debian"
    );

    if servers.settings().storage == Storage::SharedDisk {
        check_disk_is_shared(servers)?;
    }
    Ok(releases[0])
}

fn check_disk_is_shared(servers: Servers<'_>) -> Result<()> {
    let disk = &servers.settings().disk;
    let mut sizes =
        servers.on_all(|machine| servers.run(machine, &format!("blockdev --getsize64 {disk}")))?;
    sizes.dedup();
    ensure!(
        sizes.len() == 1,
        "{disk} has different sizes on the machines; name the shared disk by its link in \
         /dev/disk/by-id"
    );
    Ok(())
}

/// The source address of this machine's packets to `destination`. Nothing is sent.
pub(super) fn own_address_towards(destination: IpAddr) -> Result<IpAddr> {
    let socket = UdpSocket::bind("0.0.0.0:0")?;
    socket
        .connect((destination, 5432))
        .with_context(|| format!("this machine has no route to {destination}"))?;
    Ok(socket.local_addr()?.ip())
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
    if let Some(sign_of_use) = value("foreign") {
        bail!("{name} has {sign_of_use}; use a machine that has no other job");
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
            "{disk} on {name} is not empty: it has {what}. Check with `lsblk` there that this is \
             the right disk. If it is, and nobody needs its data, erase it with `wipefs --all \
             {disk} && blkdiscard --zeroout {disk}`"
        )
    };

    match &content(&settings.disk)? {
        Content::Blank | Content::EarlierTrial => {}
        Content::Unknown => return refuse(&settings.disk, "data in an unknown format"),
        Content::Foreign(what) => return refuse(&settings.disk, what),
    }

    let Some(witness) = settings.witness_disk() else { return Ok(()) };
    ensure!(
        servers.run(machine, &format!("test ! {witness} -ef {}", settings.disk)).is_ok(),
        "`witness` and `disk` are the same disk; leave `witness` out, and it gets a partition"
    );
    // A witness has no signature. But the only cluster that the machine can have is a trial's.
    let find_witness = format!(r#"grep -F '"disk://{witness}"' /etc/cluster/cluster.conf"#);
    match content(witness)? {
        Content::Blank => Ok(()),
        Content::Unknown if servers.run(machine, &find_witness).is_ok() => Ok(()),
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
    let is_doomed = settings.storage == Storage::SharedDisk
        && servers.testbed.offers(Operation::Pause)
        && settings.fencing.is_none();
    let pauses = if is_doomed {
        "\nThe watchdog of a virtual machine does not count, so without `fencing`, expect the \
         trial to fail."
    } else {
        ""
    };
    format!(
        "On {names}, the trial will\n\
         - ERASE {disks};\n\
         - install cman and PostgreSQL, and overwrite their configuration and cman's state;\n\
         - use the address {address};\n\
         - crash, reset and disconnect the machines, which can damage their own disks.{pauses}",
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
        // The set-up was interrupted before it had created the file system.
        assert_eq!(Content::of("gpt \npartition cman-trial-db\n"), Content::EarlierTrial);

        assert_eq!(Content::of(""), Content::Unknown);
        for used in [
            "ext4 \n",
            "gpt \nPMBR \n",
            "gpt \npartition witness\npartition db\n",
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
            (format!("{free}foreign the running program corosync\n"), "n1 has the running"),
            (free.replace("databases 3", "databases 4"), "has databases"),
            (free.replace("host n1", "host db7"), "calls itself db7"),
            (free.replace("trixie", "noble"), "needs Debian 12 or 13"),
        ] {
            let error = check_machine("n1", &survey).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
