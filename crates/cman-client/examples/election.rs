//! Elects a leader among its copies in the cluster, and exchanges ordered messages with them.

use cman_client::{
    Groups, Lease, environment,
    groups::{GroupName, Incoming},
    ipc::GroupEvent,
};
use std::time::{Duration, Instant};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let run_dir = environment::run_dir();
    let mut groups = Groups::open(&run_dir, "election")?;
    let mut lease = Lease::open(&run_dir)?;
    let group = GroupName::new(b"election")?;
    groups.join(&group)?;

    let mut is_first = false;
    let mut last_role = "";
    let mut sent = 0;
    let mut next_send = Instant::now();
    loop {
        // Handle every event that is waiting before deciding on the role.
        let mut timeout = Duration::from_millis(100);
        while let Some(incoming) = groups.receive(Some(timeout))? {
            timeout = Duration::ZERO;
            match incoming {
                Incoming::Group(GroupEvent::Config(change)) => {
                    is_first = change.members.first() == Some(&groups.own_process());
                }
                Incoming::Group(GroupEvent::Message(message)) => {
                    println!("{} says: {}", message.sender, message.payload.escape_ascii());
                }
                _ => {}
            }
        }

        // A group keeps working without quorum, so being its first member is not enough.
        let is_quorate = lease.is_quorate();
        let role = match (is_quorate, is_first) {
            (false, _) => "no quorum",
            (true, true) => "leader",
            (true, false) => "follower",
        };
        if role != last_role {
            println!("role: {role}");
            last_role = role;
        }

        if is_quorate && Instant::now() >= next_send {
            sent += 1;
            groups.send(&group, format!("message {sent} as {role}").as_bytes(), false)?;
            next_send = Instant::now() + Duration::from_secs(1);
        }
    }
}
