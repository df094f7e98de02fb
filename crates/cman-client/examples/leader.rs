//! Runs on several nodes, and works on one of them at a time: `leader NAME`.

use cman_client::{Lock, environment, locks::LockName};
use std::{error::Error, time::Duration};

fn main() -> Result<(), Box<dyn Error>> {
    let name = LockName::new(std::env::args().nth(1).ok_or("usage: leader NAME")?)?;
    let mut lock = Lock::acquire(&environment::run_dir(), &name)?;
    println!("leading with token {}", lock.token());
    let end = loop {
        // Each piece of work must take less than two seconds (`STOP_TIME`).
        match lock.wait_for_end(Some(Duration::from_secs(1))) {
            None => println!("working"),
            Some(end) => break end,
        }
    };
    println!("stopping: {end:?}");
    Ok(())
}
