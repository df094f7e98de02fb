//! Where the programs and the files of an instance of PostgreSQL are.
//!
//! Only [`Instance::layout`] knows Debian's layout. Everything else is asked from PostgreSQL
//! itself.

use super::{
    Result, cannot,
    owner::{self, Owner},
};
use crate::child::Stream;
use cman_client::ipc::paths::STANDBY_DROP_IN;
use cman_config::postgresql_unit;
use cman_io::regular_file;
use rustix::fs::{FlockOperation, flock};
use std::{
    fs::{DirBuilder, File},
    io::Read,
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

/// cman's files for the instances. They are not in its state directory, because PostgreSQL has to
/// read them, and because they describe the data for as long as that exists.
const OWN_DIRECTORIES: &str = "/var/lib/cman-postgresql";

/// The limit for a program that does little work.
pub(super) const TOOL_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone, Debug)]
pub(super) struct Instance {
    pub(super) name: String,
    pub(super) unit: String,
    programs: PathBuf,
    pub(super) config_file: PathBuf,
    /// The file through which that one includes cman's settings.
    pub(super) include_file: PathBuf,
    /// Has the record, the password and cman's settings.
    pub(super) own_directory: PathBuf,
    pub(super) owner: Owner,
}

/// What the configuration of an instance says about its places.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Places {
    pub(super) data: PathBuf,
    pub(super) access_rules: PathBuf,
    pub(super) port: u16,
}

/// The beginning of PostgreSQL's file `pg_control`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Control {
    /// The number that all copies of one database share.
    pub(super) system_id: u64,
    /// The position of the last checkpoint in the WAL.
    pub(super) checkpoint: u64,
}

impl Instance {
    /// `name` is a version and a name, such as `17/main`. Fails unless the instance exists.
    pub(super) fn named(name: &str) -> Result<Self> {
        let instance = Self::layout(name)?;
        let (version, _) = name.split_once('/').unwrap_or_default();
        if !instance.programs.join("postgres").exists() {
            return Err(format!("PostgreSQL {version} is not installed"));
        }
        if !instance.config_file.exists() {
            return Err(format!(
                "there is no instance {name} of PostgreSQL; see `pg_lsclusters`, and copy \
                 /etc/postgresql/{name} from the other node"
            ));
        }
        Ok(instance)
    }

    /// Where the files of this instance would be.
    pub(super) fn layout(name: &str) -> Result<Self> {
        let (version, _) = name.split_once('/').ok_or("it is not an instance of PostgreSQL")?;
        let configuration = Path::new("/etc/postgresql").join(name);
        Ok(Self {
            name: name.to_owned(),
            unit: postgresql_unit(name),
            programs: Path::new("/usr/lib/postgresql").join(version).join("bin"),
            config_file: configuration.join("postgresql.conf"),
            include_file: configuration.join("conf.d/cman.conf"),
            own_directory: Path::new(OWN_DIRECTORIES).join(name.replace('/', "-")),
            owner: Owner::find()?,
        })
    }

    /// Creates cman's directory, without which a configuration that includes it cannot be read. The
    /// result keeps other threads and processes from working on the instance.
    pub(super) fn lock(&self) -> Result<File> {
        let directory = &self.own_directory;
        let lock = || {
            DirBuilder::new().recursive(true).mode(0o755).create(directory)?;
            let file = File::open(directory)?;
            flock(&file, FlockOperation::LockExclusive)?;
            Ok(file)
        };
        lock().map_err(cannot("use", directory))
    }

    pub(super) fn drop_in(&self) -> PathBuf {
        Path::new("/etc/systemd/system").join(format!("{}.d/{STANDBY_DROP_IN}", self.unit))
    }

    /// One of PostgreSQL's programs, which runs as the owner.
    pub(super) fn tool(&self, name: &str) -> Command {
        self.owner.command(&self.programs.join(name))
    }

    /// The value that a setting would have if the server started now.
    pub(super) fn setting(&self, name: &str) -> Result<String> {
        self.ask_server_program(&["-C", name])
    }

    /// Has a stopped server do the part of its start that precedes the recovery, which it needs to
    /// compute this setting. The key for TLS is left out, because it takes a further group.
    pub(super) fn try_settings(&self) -> Result<()> {
        self.ask_server_program(&["-c", "ssl=off", "-C", "shared_memory_size"]).map(drop)
    }

    fn ask_server_program(&self, arguments: &[&str]) -> Result<String> {
        let mut command = self.tool("postgres");
        command.arg(format!("--config-file={}", self.config_file.display())).args(arguments);
        match owner::run(&mut command, Stream::Output, TOOL_TIMEOUT, None) {
            Ok(value) => Ok(value.trim_end_matches('\n').to_owned()),
            // The reason is on the other stream.
            Err(problem) => {
                let second = owner::run(&mut command, Stream::Errors, TOOL_TIMEOUT, None);
                Err(second.err().unwrap_or(problem))
            }
        }
    }

    pub(super) fn number(&self, name: &str) -> Result<u64> {
        self.setting(name)?.parse().map_err(|_| format!("`{name}` is not a number"))
    }

    pub(super) fn places(&self) -> Result<Places> {
        Ok(Places {
            data: self.setting("data_directory")?.into(),
            access_rules: self.setting("hba_file")?.into(),
            port: self.number("port")?.try_into().map_err(|_| "`port` is too high")?,
        })
    }
}

impl Places {
    /// The directory beside the data directory whose name has this further suffix.
    pub(super) fn beside(&self, suffix: &str) -> PathBuf {
        let mut name = self.data.clone().into_os_string();
        name.push(format!(".{suffix}"));
        name.into()
    }

    pub(super) fn control_file(&self) -> PathBuf {
        self.data.join("global/pg_control")
    }

    /// `None` if there is no database.
    pub(super) fn control(&self) -> Result<Option<Control>> {
        let path = self.control_file();
        let mut words = [[0; 8]; 5];
        let read = regular_file::open(&path)
            .and_then(|mut file| file.read_exact(words.as_flattened_mut()));
        let found = regular_file::if_exists(read).map_err(cannot("read", &path))?;

        let [system_id, _versions, _state, _time, checkpoint] = words.map(u64::from_ne_bytes);
        Ok(found.map(|()| Control { system_id, checkpoint }))
    }

    pub(super) fn system_id(&self) -> Result<Option<u64>> {
        Ok(self.control()?.map(|control| control.system_id))
    }

    pub(super) fn free_bytes(&self) -> Result<u64> {
        let parent = self.data.parent().unwrap_or(&self.data);
        let room =
            rustix::fs::statvfs(parent).map_err(|error| cannot("use", parent)(error.into()))?;
        Ok(room.f_bavail.saturating_mul(room.f_frsize))
    }
}
