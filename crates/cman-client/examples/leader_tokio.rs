//! Like `leader`, for programs that run on tokio: `leader_tokio NAME`.

use cman_client::{
    environment,
    locks::{LockName, tokio::Lock},
};
use std::{error::Error, time::Duration};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let name = LockName::new(std::env::args().nth(1).ok_or("usage: leader_tokio NAME")?)?;
    let mut lock = Lock::acquire(&environment::run_dir(), &name).await?;
    println!("leading with token {}", lock.token());
    tokio::select! {
        // After a stall both are ready, and the work must not go on.
        biased;
        end = lock.wait_for_end() => println!("stopping: {end:?}"),
        () = work() => {}
    }
    Ok(())
}

async fn work() {
    loop {
        tokio::time::sleep(Duration::from_secs(1)).await;
        println!("working");
    }
}
