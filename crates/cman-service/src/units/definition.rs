//! What the files of one systemd unit say, as systemd has loaded them. cman uses these definitions
//! to find the units that belong to a service, and to warn about those that cannot fail over
//! properly.

/// A user or a group of the machine, by its name.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Account {
    User(String),
    Group(String),
}

/// Programs that only ask a daemon to run a container.
const ENGINE_CLIENTS: [&str; 2] = ["docker", "docker-compose"];

/// File systems that are made to be mounted on several machines at once.
const SHARED_FILE_SYSTEMS: [&str; 11] = [
    "gfs2",
    "ocfs2",
    "nfs",
    "nfs4",
    "cifs",
    "smb3",
    "ceph",
    "glusterfs",
    "fuse.glusterfs",
    "lustre",
    "virtiofs",
];

/// The source of definitions, which is systemd except in tests.
pub trait Catalog {
    /// Why the source cannot be read.
    type Error;

    /// The unit with this name or alias. A unit that does not exist is not an error, but has a
    /// [`Definition::load_problem`].
    fn definition(&mut self, name: &str) -> Result<Definition, Self::Error>;

    /// Only the dependencies of a unit, which may be cheaper to read than its whole definition.
    fn dependencies(&mut self, name: &str) -> Result<Dependencies, Self::Error> {
        Ok(self.definition(name)?.dependencies)
    }

    /// Whether `later` starts after `earlier` only because of a file that cman has generated.
    fn is_order_generated(&mut self, _later: &str, _earlier: &str) -> Result<bool, Self::Error> {
        Ok(false)
    }
}

/// The units that one unit names.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Dependencies {
    /// `Requires=` and `BindsTo=`.
    pub requires: Vec<String>,
    /// `Wants=`.
    pub wants: Vec<String>,
    /// `PartOf=` and `BindsTo=`.
    pub part_of: Vec<String>,
    /// What a timer, socket, path or automount starts.
    pub triggers: Vec<String>,
}

impl Dependencies {
    /// The units that start with this one.
    pub(crate) fn pulled_in(&self) -> impl Iterator<Item = &String> {
        self.requires.iter().chain(&self.wants)
    }

    /// If one of these units belongs to a service, this unit belongs to that service too.
    pub(super) fn owners(&self) -> impl Iterator<Item = &String> {
        self.part_of.iter().chain(&self.triggers)
    }
}

/// One unit. The reverse dependencies `parts`, `triggered_by` and `pulled_in_by` list only the
/// units that systemd has loaded.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Definition {
    /// Its real name, which is not an alias.
    pub name: String,
    /// Why systemd cannot load it, in words for operators.
    pub load_problem: Option<String>,
    /// Whether it has a permanent unit file, unlike a transient unit or a mount that was made by
    /// hand.
    pub has_file: bool,
    /// Whether an operator or a package has enabled it.
    pub is_enabled: bool,
    /// The units that it names.
    pub dependencies: Dependencies,
    /// The units that systemd stops with it.
    pub parts: Vec<String>,
    /// The units that trigger it.
    pub triggered_by: Vec<String>,
    /// The units that want or require it.
    pub pulled_in_by: Vec<String>,
    /// The units after which it starts.
    pub after: Vec<String>,
    /// Where its processes are, or will be.
    pub control_groups: Vec<String>,
    /// `Type=oneshot`.
    pub is_oneshot: bool,
    /// `Type=forking`.
    pub is_forking: bool,
    /// `RemainAfterExit=yes`.
    pub remains: bool,
    /// `RefuseManualStop=yes`.
    pub refuses_stop: bool,
    /// Whether it opens a login session, which has a control group of its own.
    pub has_session: bool,
    /// `ExecStartPre=`.
    pub preparation: Vec<CommandLine>,
    /// `ExecStart=`.
    pub start: Vec<CommandLine>,
    /// `ExecStop=` and `ExecStopPost=`.
    pub stop: Vec<CommandLine>,
    /// The files of the machine without which its start fails.
    pub needed_files: Vec<String>,
    /// Its environment files and its working directory. Its start fails without them too, but they
    /// are often created by a command that runs first.
    pub preparable_files: Vec<String>,
    /// The user and the group without which its start fails.
    pub needed_accounts: Vec<Account>,
    /// `StateDirectory=`, as absolute paths.
    pub state_directories: Vec<String>,
    /// Whether its commands see another root directory than the machine.
    pub has_own_root: bool,
    /// What a mount unit mounts.
    pub mount: Option<Mount>,
}

impl Definition {
    pub(super) fn has_type(&self, suffix: &str) -> bool {
        has_type(&self.name, suffix)
    }

    /// Whether it may run Docker containers, also through a script.
    pub(super) fn uses_engine(&self) -> bool {
        let mut named = self.dependencies.pulled_in().chain(&self.after);
        self.is_engine_client()
            || (!self.start.is_empty() && named.any(|name| name == "docker.service"))
    }

    /// Whether its own process only asks Docker to run a container.
    pub(super) fn is_engine_client(&self) -> bool {
        self.start.iter().any(|command| ENGINE_CLIENTS.contains(&command.program()))
    }
}

/// Whether the name of a unit has this suffix, such as `service` or `mount`.
pub(super) fn has_type(unit: &str, suffix: &str) -> bool {
    unit.rsplit_once('.').is_some_and(|(_, found)| found == suffix)
}

pub(super) fn is_mount_point(unit: &str) -> bool {
    has_type(unit, "mount") || has_type(unit, "automount")
}

/// A file system, and its place.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Mount {
    /// `What=`.
    pub device: String,
    /// `Where=`.
    pub directory: String,
    /// `Type=`.
    pub file_system: String,
}

impl Mount {
    /// Whether it could move from node to node with a service. A part of the operating system
    /// cannot, and a shared file system is mounted on all nodes anyway.
    pub fn can_move(&self) -> bool {
        !is_system_directory(&self.directory)
            && !SHARED_FILE_SYSTEMS.contains(&self.file_system.as_str())
    }

    /// Whether it is on a block device. Any path may be a link to one, but a share of SMB begins
    /// with two slashes, and a bind mount has no type.
    pub fn is_on_disk(&self) -> bool {
        self.device.starts_with('/')
            && !self.device.starts_with("//")
            && !matches!(self.file_system.as_str(), "none" | "bind")
    }
}

/// Whether a mount in this directory is a part of the operating system.
pub fn is_system_directory(directory: &str) -> bool {
    /// Only these directories themselves count. One below them, such as /var/lib/mysql, may hold
    /// data.
    const DIRECTORIES: [&str; 9] = [
        "/",
        "/etc",
        "/tmp",
        "/usr",
        "/var",
        "/var/lib",
        "/var/log",
        "/var/tmp",
        "/var/lib/nfs/rpc_pipefs",
    ];
    /// Everything below these directories counts too.
    const TREES: [&str; 6] = ["/boot", "/dev", "/efi", "/proc", "/run", "/sys"];
    DIRECTORIES.contains(&directory) || TREES.iter().any(|tree| is_within(directory, tree))
}

pub(crate) fn is_within(path: &str, directory: &str) -> bool {
    path.strip_prefix(directory).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// A program and its arguments.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CommandLine(pub Vec<String>);

impl CommandLine {
    pub(super) fn program(&self) -> &str {
        self.0.first().map_or("", |path| file_name(path))
    }

    /// The words of the command itself, or of each command of the script of `sh -c`.
    pub(super) fn commands(&self) -> Vec<Vec<&str>> {
        let is_shell = ["sh", "bash", "dash"].contains(&self.program());
        // The script follows an option such as `-c` or `-ec`.
        let is_script_option = |word: &String| word.starts_with('-') && word.ends_with('c');
        let script = self.0.iter().skip_while(|word| !is_script_option(word)).nth(1);
        let script = match script {
            Some(script) if is_shell => script,
            _ => return vec![self.0.iter().map(String::as_str).collect()],
        };

        let is_keyword = |word: &&str| ["exec", "then", "else", "do"].contains(word);
        let commands = script.split([';', '&', '|', '\n']);
        commands
            .map(|command| command.split_whitespace().skip_while(is_keyword).collect())
            .collect()
    }

    /// Whether it does nothing but unmount, so that the kernel's mount table shows whether it has
    /// worked.
    pub fn only_unmounts(&self) -> bool {
        self.commands().len() == 1 && !self.unmounts().is_empty()
    }

    /// The directories that it names literally as arguments of `umount`.
    pub(super) fn unmounts(&self) -> Vec<&str> {
        let is_umount =
            |words: &Vec<&str>| words.first().is_some_and(|program| file_name(program) == "umount");
        let commands = self.commands().into_iter().filter(is_umount);
        let arguments = commands.flat_map(|words| words.into_iter().skip(1));
        let paths = arguments.map(|word| word.trim_end_matches('/'));
        let is_literal = |path: &&str| path.starts_with('/') && !path.contains(['$', '*', '\\']);
        paths.filter(is_literal).filter(|path| !is_system_directory(path)).collect()
    }
}

pub(super) fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

/// The name of the mount unit of a directory other than the root, as `systemd-escape --path` forms
/// it.
pub fn mount_unit(directory: &str) -> String {
    let escaped = |(index, byte): (usize, u8)| match byte {
        b'/' => "-".to_owned(),
        b'.' if index > 0 => ".".to_owned(),
        _ if byte.is_ascii_alphanumeric() || b":_".contains(&byte) => char::from(byte).to_string(),
        _ => format!("\\x{byte:02x}"),
    };
    directory.trim_matches('/').bytes().enumerate().map(escaped).collect::<String>() + ".mount"
}
