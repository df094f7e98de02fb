//! Text scenarios: commands to a simulated cluster, each followed by the expected output. A file in
//! `testing/cman-sim/scenarios` shows some rules of the specification.
//!
//! `REWRITE=1 cargo xtask test text::` writes the output into the files instead of comparing
//! it. Read the difference before committing it: each line of it is a change of the protocol.
//!
//! | command | what it does |
//! |---|---|
//! | `quick views` | before `nodes`: minorities do not wait for silent members (R-260) |
//! | `nodes N [seed S]` | a cluster of N nodes, started and in one view; S seeds the delays |
//! | `hosts N` | the same, with no node started |
//! | `config N V` | from its next start on, the node has this version of the configuration |
//! | `start N ..`, `crash N ..` | starts daemons; kills them |
//! | `stall N SPAN` | the node processes nothing for this time |
//! | `leave N`, `remove N`, `kill N M` | the node leaves; leaves and gives up its votes; kills another node |
//! | `dirty N ..` | clients mark these nodes as holding state that must not be merged |
//! | `send N [count=C] [size=S] [safe]` | the node sends messages |
//! | `drop A->B [KIND ..]` | datagrams with such frames, or all, are lost; `*` is any node |
//! | `hold A->B [KIND ..]` | such datagrams arrive after the next `pass` |
//! | `split N .. \| M ..` | the network is partitioned |
//! | `pass` | all losses end, and datagrams held back arrive |
//! | `strike FAULT at POINT` | the next proposer is hit: `crash`, `cutoff`, `mute`, `deafen` or `stall`; for the points see [`crate::triggers::TriggerPoint`] |
//! | `trace KIND ..`, `ignore KIND ..` | such frames are included in the output, or not any more |
//! | `run SPAN` | time passes |
//! | `await N .. [within SPAN]` | time passes until these nodes are in a view without others |
//! | `show views`, `show delivered` | the view of each node; deliveries since the last `show delivered` |

mod command;
mod file;
mod player;
#[cfg(test)]
mod tests;
pub mod words;

pub use file::{Block, File};

/// Runs a scenario, and returns a copy in which the actual output replaces the expected output.
/// Fails with the line number if a command cannot be carried out.
pub fn play(file: &File) -> Result<File, String> {
    let mut player = player::Player::default();
    let mut played = file.clone();
    for block in &mut played.blocks {
        block.expected.clear();
        for (line, command) in (block.line..).zip(&block.commands) {
            let command = command::Command::parse(command)
                .map_err(|error| format!("line {line}: {error}"))?;
            let output = player.play(&command).map_err(|error| format!("line {line}: {error}"))?;
            block.expected.extend(output);
        }
    }
    Ok(played)
}
