//! The commands of the README and of the operator's handbook, in their order and exactly as
//! printed. Between them this test only causes the situations that the sections are for.

use crate::{SOON, wait_for_members};
use anyhow::{Context, Result, ensure};
use cman_e2e::{
    machines::{Machines, PACKAGE, from_environment},
    page::{self, Place, Section},
};

/// The handbook.
const OPERATIONS: &str = "docs/manual/operations.md";

/// A reader who follows one page after the other.
struct Reader {
    machines: Machines,
    /// How many machines there are in the cluster: `n1` and the next ones.
    members: usize,
    printed: String,
}

impl Reader {
    fn follow(&mut self, section: &Section) -> Result<()> {
        let script = section.typed(&self.printed);
        let places = match section.place {
            Place::Every => (1..=self.members).collect(),
            Place::One(machine) => vec![machine],
        };
        let printed = self.machines.run_on(&places, &script);
        let printed = printed.with_context(|| format!("in section {:?}", section.title))?;
        page::remember(&mut self.printed, printed.concat());
        Ok(())
    }

    /// Makes the situation in which a section is read. `members` is how many there are after it.
    fn prepare(&mut self, title: &str) -> Result<()> {
        self.members = 3;
        match title {
            "Add a node" => self.members = 4,
            "Replace a node" => {
                self.machines.cut_power(3)?;
                self.machines.renew(3)?;
                self.machines.boot(&[3])?;
                self.machines.install(&[3], &from_environment(PACKAGE)?)?;
            }
            "Lost majority" => {
                self.machines.cut_power(2)?;
                self.machines.cut_power(3)?;
                let lost = "test $(cman_tool nodes | grep -c ' M ') = 1";
                self.machines.wait("the majority is lost", SOON, || {
                    Ok(self.machines.run(1, lost).is_ok())
                })?;
                self.members = 1;
            }
            _ => {}
        }
        Ok(())
    }
}

/// From machines with the package in the home directory to a cluster of three.
fn follow_readme(reader: &mut Reader) -> Result<()> {
    let sections = page::read("README.md")?;
    reader.members = 4;
    sections.iter().try_for_each(|section| reader.follow(section))?;
    wait_for_members(&reader.machines, 3)
}

#[test]
fn its_commands_work_as_printed() -> Result<()> {
    let machines = Machines::boot_new(4)?;
    let package = from_environment(PACKAGE)?;
    machines.all().into_iter().try_for_each(|machine| machines.copy(machine, &package, "root"))?;
    let mut reader = Reader { machines, members: 4, printed: String::new() };
    follow_readme(&mut reader)?;
    let sections = page::read(OPERATIONS)?;
    let text = include_str!("../../../../docs/manual/operations.md");
    ensure!(text.matches("```sh").count() == sections.len(), "a block of commands has no place");
    for blocks in sections.chunk_by(|one, other| one.title == other.title) {
        let title = &blocks[0].title;
        reader.prepare(title)?;
        blocks.iter().try_for_each(|block| reader.follow(block))?;
        let formed = wait_for_members(&reader.machines, reader.members);
        formed.with_context(|| format!("after section {title:?}"))?;
    }
    Ok(())
}
