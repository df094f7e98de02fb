//! The program with test agents.

#[cfg(test)]
mod fencing;
#[cfg(test)]
mod queries;
#[cfg(test)]
mod support;
#[cfg(test)]
mod usage;
