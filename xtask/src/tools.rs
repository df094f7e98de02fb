//! Provides tools of the Rust ecosystem, such as nextest and mdBook. If the machine lacks a tool,
//! it is built once and kept in `target/tools`.

use crate::{
    repository::{self, cargo_with},
    runner::in_terminal,
};
use anyhow::Result;
use std::{path::PathBuf, process::Command};

/// A program that is built from the crate of the same name.
#[derive(Debug)]
pub(crate) struct Tool {
    pub(crate) name: &'static str,
    /// An installed program is used if its `--version` contains this text.
    pub(crate) accepted: &'static str,
    /// The version that is built otherwise.
    pub(crate) version: &'static str,
    /// Further options of `cargo install`.
    pub(crate) options: &'static [&'static str],
}

impl Tool {
    /// Builds the tool, unless the machine has it or it was built before.
    pub(crate) fn ensure(&self) -> Result<()> {
        if self.is_installed() || self.built().exists() {
            return Ok(());
        }
        println!("building {} once, which takes some minutes", self.name);
        let mut install = cargo_with(&["install", "--locked", "--debug", self.name]);
        install.args(self.options).args(["--version", self.version, "--root"]).arg(directory());
        in_terminal(install.env("CARGO_PROFILE_DEV_DEBUG", "false"))
    }

    /// The command that runs the tool.
    pub(crate) fn command(&self) -> Command {
        Command::new(if self.is_installed() { self.name.into() } else { self.built() })
    }

    fn is_installed(&self) -> bool {
        let output = Command::new(self.name).arg("--version").output();
        output.is_ok_and(|output| String::from_utf8_lossy(&output.stdout).contains(self.accepted))
    }

    fn built(&self) -> PathBuf {
        directory().join("bin").join(self.name)
    }
}

fn directory() -> PathBuf {
    repository::target().join("tools")
}
