//! Runs the playbook of the manual, exactly as it is printed there, with the real Ansible over SSH.

use crate::wait_for_members;
use anyhow::{Context, Result, ensure};
use cman_e2e::{
    attempt::{bounded, printed},
    command::run,
    machines::{Machines, PACKAGE, from_environment},
    timeout::TIMEOUT,
};
use std::{fs, path::PathBuf};

const PAGE: &str = include_str!("../../../../docs/manual/ansible.md");

/// Keeps Ansible and SSH away from the keys and the settings of the user who runs the test.
const SETTINGS: &str = "[defaults]
interpreter_python = /usr/bin/python3
[ssh_connection]
pipelining = true
ssh_args = -F /dev/null -i key -o IdentitiesOnly=yes -o IdentityAgent=none \
-o UserKnownHostsFile=known_hosts -o StrictHostKeyChecking=accept-new
";

/// The administrator's workstation.
struct Controller<'a> {
    machines: &'a Machines,
    directory: PathBuf,
}

impl<'a> Controller<'a> {
    /// Creates a directory with the files that the manual shows, the package and an SSH key.
    fn new(machines: &'a Machines) -> Result<Self> {
        let directory = machines.lab().directory().join("ansible");
        fs::create_dir(&directory)?;
        for (language, file) in
            [("ini", "inventory"), ("xml", "cluster.conf"), ("yaml", "cluster.yml")]
        {
            let block = PAGE.split("```").find_map(|block| block.strip_prefix(language));
            fs::write(directory.join(file), block.context(file)?.trim_start())?;
        }

        fs::write(directory.join("ansible.cfg"), SETTINGS)?;
        fs::copy(from_environment(PACKAGE)?, directory.join("cmand.deb"))?;
        let key = directory.join("key").display().to_string();
        run("ssh-keygen", &["-q", "-t", "ed25519", "-N", "", "-f", &key])?;
        Ok(Self { machines, directory })
    }

    fn allow_login(&self, machines: &[usize]) -> Result<()> {
        let key = fs::read_to_string(self.directory.join("key.pub"))?;
        let script = format!(
            "mkdir -p .ssh\necho '{}' >.ssh/authorized_keys\n\
             systemctl unmask ssh\nsystemctl start ssh",
            key.trim()
        );
        self.machines.run_on(machines, &script).map(drop)
    }

    /// Runs a command of the page, and returns the number of machines that it left unchanged.
    fn count_unchanged_by(&self, line: &str) -> Result<usize> {
        ensure!(PAGE.contains(&format!("{line}\n")), "the manual does not have `{line}`");

        // Ansible runs in the network namespace of n2, where it can reach only the test machines.
        let mut ansible = self.machines.lab().command(2, "env");
        ansible.args(line.split(' ')).current_dir(&self.directory);
        ansible.env("HOME", &self.directory).env("LC_ALL", "C.UTF-8");
        ansible.env("ANSIBLE_CONFIG", self.directory.join("ansible.cfg"));

        let output = bounded(&mut ansible, 10 * TIMEOUT)?;
        let text = printed(&output);
        println!("{text}");
        ensure!(output.status.success(), "`{line}` failed");
        Ok(text.matches("changed=0 ").count())
    }
}

#[test]
#[ignore = "takes minutes"]
fn the_playbook_builds_a_cluster_changes_nothing_twice_and_replaces_a_machine() -> Result<()> {
    let machines = Machines::boot_new(3)?;
    let controller = Controller::new(&machines)?;
    controller.allow_login(&machines.all())?;
    let playbook = "ansible-playbook -i inventory cluster.yml";

    // The first run changes all machines, and creates the cluster with its service, whose address
    // is 10.77.0.50.
    ensure!(controller.count_unchanged_by(&format!("{playbook} -e founder=n1"))? == 0);
    wait_for_members(&machines, 3)?;
    machines.repeat(3, "ping -c 1 -W 1 10.77.0.50", TIMEOUT)?;

    // A second run changes nothing.
    let configuration = machines.run(2, "cman config show")?;
    ensure!(controller.count_unchanged_by(playbook)? == 3, "the second run has changed a machine");
    ensure!(machines.run(2, "cman config show")? == configuration);

    // n1 dies, and is replaced by a new machine, which the playbook brings into the cluster.
    machines.cut_power(1)?;
    // `M` marks a member, so this waits until the loss has been noticed.
    machines.repeat(2, "test $(cman_tool nodes | grep -c ' M ') = 2", TIMEOUT)?;
    machines.run(2, "cman node replace n1 --yes")?;
    let configuration = machines.run(2, "cman config show")?;
    machines.renew(1)?;
    machines.boot(&[1])?;
    controller.allow_login(&[1])?;
    ensure!(
        controller.count_unchanged_by(playbook)? == 2,
        "only the new machine should have changed"
    );
    wait_for_members(&machines, 3)?;
    ensure!(machines.run(1, "cman config show")? == configuration);
    machines.repeat(1, "ping -c 1 -W 1 10.77.0.50", TIMEOUT)
}
