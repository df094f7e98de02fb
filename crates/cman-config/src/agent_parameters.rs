//! The parameters that cman accepts for every OCF agent, although the agent does not list them.
//!
//! An OCF agent is a script that starts, stops and monitors a resource. It can be one of the
//! *steps* of a service, which are the parts that the service starts in order. Its metadata list
//! the parameters that it understands. The parameters here are for cman itself or for the agents'
//! shell library, and are stored together with the agent's own parameters.

use crate::steps::Agent;
use cman_types::secret::{HIDDEN, is_secret};

/// The instance name of the step, which the agent gets as `OCF_RESOURCE_INSTANCE`.
pub const NAME: &str = "cman_name";
/// The parameters whose values are secret, separated by commas.
pub const SECRET: &str = "cman_secret";
/// The rest of a name with this prefix is a variable in the environment of the agent.
pub const ENVIRONMENT_PREFIX: &str = "cman_env_";
/// With the value `off`, cman does not call `validate-all` when it checks a new step.
pub const VALIDATE: &str = "cman_validate";
/// The parameters that extend the time limit which the agent's metadata give for an action, each
/// with that action.
pub const TIMEOUTS: [(&str, &str); 3] = [
    ("cman_start_timeout", "start"),
    ("cman_stop_timeout", "stop"),
    ("cman_monitor_timeout", "monitor"),
];
/// The standard parameter that selects a more thorough `monitor` action.
pub const CHECK_LEVEL: &str = "OCF_CHECK_LEVEL";
/// The shell library of resource-agents reads these, and writes a trace of each action.
const TRACING: [&str; 2] = ["trace_ra", "trace_dir"];

/// File system types without a block device of their own. `none` is for bind mounts.
const WITHOUT_DISK: [&str; 21] = [
    "9p",
    "aznfs",
    "beegfs",
    "ceph",
    "cifs",
    "cvfs",
    "efs",
    "glusterfs",
    "gpfs",
    "lustre",
    "nfs",
    "nfs4",
    "none",
    "overlay",
    "overlayfs",
    "rozofs",
    "smb3",
    "smbfs",
    "tmpfs",
    "virtiofs",
    "zfs",
];

/// Whether a parameter is a setting for cman. Its value is never a secret.
#[must_use]
pub fn is_for_cman(parameter: &str) -> bool {
    [NAME, SECRET, VALIDATE].contains(&parameter)
        || TIMEOUTS.iter().any(|(name, _)| *name == parameter)
}

/// Whether every agent accepts a parameter.
#[must_use]
pub fn is_universal(parameter: &str) -> bool {
    is_for_cman(parameter)
        || parameter == CHECK_LEVEL
        || TRACING.contains(&parameter)
        || parameter.strip_prefix(ENVIRONMENT_PREFIX).is_some_and(|variable| !variable.is_empty())
}

/// The instance name of an agent without [`NAME`]: its service, and its number among the steps.
#[must_use]
pub fn default_instance(service: &str, index: usize) -> String {
    format!("{service}-{}", index + 1)
}

impl Agent {
    /// The value of a parameter.
    #[must_use]
    pub fn value(&self, parameter: &str) -> Option<&str> {
        let found = self.parameters.iter().find(|(name, _)| name == parameter);
        found.map(|(_, value)| value.as_str())
    }

    /// Sets a parameter, or removes it.
    pub fn set(&mut self, parameter: &str, value: Option<String>) {
        self.parameters.retain(|(name, _)| name != parameter);
        if let Some(value) = value {
            self.parameters.push((parameter.to_owned(), value));
        }
        self.parameters.sort();
    }

    /// Returns the instance name of this agent as the step at `index` of a service. Agents name
    /// containers, pid files and SCSI serial numbers after the instance (KP-38).
    #[must_use]
    pub fn instance(&self, service: &str, index: usize) -> String {
        self.value(NAME).map_or_else(|| default_instance(service, index), str::to_owned)
    }

    /// This agent without the parameters that only label or trace it. Two agents that are equal in
    /// this form may well manage the same resource.
    #[must_use]
    pub fn without_labels(&self) -> Self {
        let mut agent = self.clone();
        for label in [NAME, SECRET].into_iter().chain(TRACING) {
            agent.set(label, None);
        }
        agent
    }

    /// The parameters that [`SECRET`] names.
    pub fn marked_secrets(&self) -> impl Iterator<Item = &str> {
        let names = self.value(SECRET).unwrap_or_default().split(',');
        names.map(str::trim).filter(|name| !name.is_empty())
    }

    /// Whether a parameter is marked as secret, or looks like one.
    #[must_use]
    pub fn is_secret(&self, parameter: &str) -> bool {
        let looks_secret = self.value(parameter).is_some_and(|value| is_secret(parameter, value));
        !is_for_cman(parameter)
            && (looks_secret || self.marked_secrets().any(|name| name == parameter))
    }

    /// For an agent that mounts a disk or adds an address, returns the name of the element and
    /// option to use instead.
    ///
    /// cman does not understand the parameters of agents. So it could not notice that another
    /// service or a node uses the same disk or address. `Filesystem` is accepted only for a file
    /// system without a block device, such as NFS.
    #[must_use]
    pub fn built_in_alternative(&self) -> Option<&'static str> {
        match self.name.as_str() {
            "Filesystem" if !self.mounts_no_disk() => Some("mount"),
            "IPaddr" | "IPaddr2" | "IPv6addr" => Some("address"),
            _ => None,
        }
    }

    /// For the agent `Filesystem`: whether its file system has no block device. Any other file
    /// system has to be configured as a mount step.
    fn mounts_no_disk(&self) -> bool {
        let kind = self.value("fstype").unwrap_or_default();
        let device = self.value("device").unwrap_or_default();

        // A redacted copy of the file hides the values of all parameters, and must still be valid.
        if kind == HIDDEN || WITHOUT_DISK.contains(&kind) {
            return true;
        }

        // `//server/share` and `server:/export` are remote.
        let is_remote = device.starts_with("//")
            || device == HIDDEN
            || !device.starts_with('/') && device.contains(":/");
        is_remote || kind.starts_with("fuse.")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parses a file with one service for each agent, which is written as `AGENT NAME=VALUE...`.
    /// Returns the errors, or an empty text if there are none.
    fn problems(agents: &[&str]) -> String {
        let mut services = String::new();
        for (number, agent) in agents.iter().enumerate() {
            let mut words = agent.split(' ');
            services +=
                &format!("<service name='s{number}'><agent name='{}'>", words.next().unwrap());
            for (name, value) in words.filter_map(|word| word.split_once('=')) {
                services += &format!("<param name='{name}' value='{value}'/>");
            }
            services += "</agent></service>\n";
        }
        let text = format!(
            "<cluster name='a' config_version='1'><clusternodes>
             <clusternode name='n1' nodeid='1'><fence><method name='m'><device name='d'/></method>
             </fence></clusternode></clusternodes><fence_daemon automatic='1'/>
             <fencedevices><fencedevice name='d' agent='fence_dummy'/></fencedevices>
             <services>{services}</services></cluster>"
        );
        match crate::parse("", text.as_bytes()) {
            Ok(_) => {
                // The file must stay valid when its secrets are hidden.
                crate::parse("", crate::redact(&text).as_bytes()).unwrap();
                String::new()
            }
            Err(errors) => format!("refused: {errors}"),
        }
    }

    #[test]
    fn filesystem_is_accepted_for_everything_but_a_disk() {
        for source in ["fstype=efs", "fstype=zfs", "fstype=smb3", "fstype=fuse.s3fs", "device=a:/b"]
        {
            let agent = format!("Filesystem {source}");
            assert_eq!(problems(&[&agent]), "");
        }
        assert_eq!(problems(&["Filesystem fstype=nfs"]), "");
        // A local device is a disk, even if its path contains `:/`.
        assert!(problems(&["Filesystem fstype=xfs device=/dev/a:/b"]).contains("--mount"));
    }

    /// Two steps with the same instance name would share containers and pid files (KP-38).
    #[test]
    fn an_instance_name_belongs_to_one_step() {
        assert_eq!(problems(&["a lun=1 cman_name=lun.1", "a lun=2 cman_name=lun.2", "a"]), "");
        for agents in [
            ["a cman_name=x", "b cman_name=x"],
            // `s1-1` is the default instance name of the first step of the second service.
            ["a cman_name=s1-1", "b"],
            // A name does not make it another resource.
            ["a pool=p cman_name=x", "a pool=p"],
        ] {
            assert!(problems(&agents).contains("belongs to the service s0"), "{agents:?}");
        }
        assert!(problems(&["a cman_name=../x"]).starts_with("refused"));
    }

    #[test]
    fn any_parameter_can_be_marked_as_secret() {
        let given = [("options", "-phush"), ("port", "1"), ("passwd", "a"), (SECRET, "options")];
        let agent = Agent::new("a", given.map(|(name, value)| (name.into(), value.into())).into());
        // `options` is marked as secret, and `passwd` looks like a secret.
        assert_eq!(given.map(|(name, _)| agent.is_secret(name)), [true, false, true, false]);
        assert_eq!(problems(&["a x=1 y=2 cman_secret=x,y"]), "");
        assert!(problems(&["a options=x cman_secret=option"]).contains("is not a parameter"));
    }
}
