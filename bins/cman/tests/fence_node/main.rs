//! Runs `fence_node`, the tool that fences one node, with fake fence agents and a fake daemon.

#[cfg(test)]
mod fencing;
#[cfg(test)]
mod queries;
#[cfg(test)]
mod support;
#[cfg(test)]
mod usage;
