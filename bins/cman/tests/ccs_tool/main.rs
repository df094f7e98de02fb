//! Runs `ccs_tool` on files, and with a fake daemon.

#[cfg(test)]
mod check;
#[cfg(test)]
mod commands;
