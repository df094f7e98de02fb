//! Finds out whether this machine lacks a file or an account that the units of a service need, so
//! that the service is not moved to a node on which it cannot start.
//!
//! A false alarm would keep a healthy node from running the service, so anything doubtful counts as
//! present. If it is missing after all, the start fails.

use cman_service::units::{Account, Composition};
use std::{fs, path::Path};

/// The directories in which systemd looks for accounts that are not in `/etc/passwd`.
const USER_DATABASES: [&str; 4] =
    ["/etc/userdb", "/run/userdb", "/run/host/userdb", "/usr/lib/userdb"];

/// Describes the first thing that is missing.
pub(super) fn missing(composition: &Composition) -> Option<String> {
    let mut files = composition.needed_files.iter().chain(&composition.preparable_files);
    if let Some((file, unit)) = files.find(|(file, _)| lacks_file(Path::new(file))) {
        return Some(format!("{file} does not exist, and {unit} needs it"));
    }
    composition.needed_accounts.iter().find_map(|(account, unit)| {
        let (kind, database, name) = match account {
            Account::User(name) => ("user", "passwd", name),
            Account::Group(name) => ("group", "group", name),
        };
        lacks_account(kind, database, name)
            .then(|| format!("the {kind} {name} does not exist, and {unit} needs it"))
    })
}

/// Whether a file is certainly missing. One behind a dangling link is not, because the link may
/// lead to a disk that the service has yet to mount.
fn lacks_file(file: &Path) -> bool {
    !file.exists() && !file.ancestors().any(|path| path.is_symlink() && !path.exists())
}

/// Whether an account is certainly missing. Only local files are read, because a directory server
/// such as LDAP could block this thread. `database` is the name of the file in `/etc`.
fn lacks_account(kind: &str, database: &str, name: &str) -> bool {
    let Ok(accounts) = fs::read_to_string(Path::new("/etc").join(database)) else { return false };
    let has_record = |directory| Path::new(directory).join(format!("{name}.{kind}")).exists();

    !accounts.lines().any(|line| line.split(':').next() == Some(name))
        && !USER_DATABASES.into_iter().any(has_record)
        && fs::read_to_string("/etc/nsswitch.conf").is_ok_and(|text| is_only_local(&text, database))
}

/// Whether this content of `nsswitch.conf` names no other source of accounts than local files.
fn is_only_local(nsswitch_conf: &str, database: &str) -> bool {
    let mut lines = nsswitch_conf.lines();
    let Some(sources) = lines.find_map(|line| line.strip_prefix(database)?.strip_prefix(':'))
    else {
        return false;
    };
    sources.split_whitespace().all(|word| ["files", "systemd", "[SUCCESS=merge]"].contains(&word))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_behind_a_link_to_an_absent_disk_is_not_missing() {
        let directory = tempfile::tempdir().unwrap();
        let link = directory.path().join("app");
        std::os::unix::fs::symlink(directory.path().join("disk/etc"), &link).unwrap();

        assert!(!lacks_file(&link.join("app.conf")));
        assert!(lacks_file(&directory.path().join("app.conf")));
    }

    #[test]
    fn accounts_are_judged_only_without_a_directory_server() {
        let conf = "# passwd: sss\npasswd:  files systemd\ngroup: files sss\n";
        assert!(is_only_local(conf, "passwd"));
        assert!(!is_only_local(conf, "group"));
        assert!(!is_only_local("", "passwd"));
    }
}
