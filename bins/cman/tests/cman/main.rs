//! Runs `cman` on files, and with a fake daemon. `cman-e2e` has the tests with real daemons.
//!
//! `REWRITE=1 cargo test -p cman` writes the expected texts in `tests/texts` again.

#[cfg(test)]
mod configuration;
#[cfg(test)]
mod fencing;
#[cfg(test)]
mod machine_files;
#[cfg(test)]
mod manual_times;
#[cfg(test)]
#[expect(dead_code, reason = "the tests of `cman_tool` use the rest")]
#[path = "../cman_tool/replies.rs"]
mod replies;
#[cfg(test)]
mod running;
#[cfg(test)]
mod services;
#[cfg(test)]
#[expect(dead_code, reason = "the tests of `cman_tool` use the rest")]
#[path = "../cman_tool/support.rs"]
mod support;
#[cfg(test)]
mod usage;
#[cfg(test)]
mod watchdogs;

#[cfg(test)]
impl support::Machine {
    /// Prepares `cman` with the arguments in `line`, which is split at spaces. Its configuration
    /// and its state are in the directory of this machine, which also comes first in the `PATH`.
    fn cman_command(&self, line: &str) -> std::process::Command {
        let mut command = self.command_of(env!("CARGO_BIN_EXE_cman").as_ref(), line);
        command.env("CMAN_CONFIG", support::file(self, "cluster.conf"));
        command.env("CMAN_STATE_DIR", support::file(self, "state"));
        command.env("PATH", format!("{}:/usr/bin:/bin", self.dir.path().display()));
        command
    }

    fn cman(&self, line: &str) -> support::Ran {
        support::Ran::new(self.cman_command(line).output().unwrap(), self.dir.path())
    }

    /// Gives the machine the configuration of [`three_nodes`].
    fn configured(self) -> Self {
        self.write("cluster.conf", &three_nodes());
        self
    }

    fn write(&self, name: &str, text: &str) {
        std::fs::write(support::file(self, name), text).unwrap();
    }

    fn config(&self) -> String {
        std::fs::read_to_string(support::file(self, "cluster.conf")).unwrap()
    }
}

/// Returns the configuration of a cluster `alpha` with the nodes n1, n2 and n3.
#[cfg(test)]
fn three_nodes() -> String {
    let nodes = (1..=3).map(|id| format!("    <clusternode name=\"n{id}\" nodeid=\"{id}\"/>\n"));
    format!(
        "<cluster name=\"alpha\" config_version=\"1\">\n  <clusternodes>\n{}  </clusternodes>\n\
         </cluster>\n",
        nodes.collect::<String>()
    )
}
