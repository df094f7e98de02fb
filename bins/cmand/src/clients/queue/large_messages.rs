//! Limits the memory for large messages that clients are still sending.
//!
//! A message is buffered until it is complete, so clients could use up all memory with unfinished
//! ones. A client therefore needs one of a fixed number of *slots* before the daemon reads the rest
//! of a large message.

use super::party::Party;
use std::{sync::Arc, time::Duration};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::{Instant, sleep, sleep_until},
};

/// Large messages that may arrive at the same time, from all clients. With messages of the maximum
/// size they take 256 MiB.
const SLOTS: usize = 64;
/// A message keeps its slot for at least this long, even if other clients wait for one.
const SLOT_TIME_MIN: Duration = Duration::from_secs(30);
/// How often a slot that was kept for longer is checked for waiting clients.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Slots for large messages that have not arrived completely, shared by all clients.
#[derive(Clone, Debug)]
pub(crate) struct LargeMessageSlots {
    all: Arc<Semaphore>,
    /// Users other than root need one of these permits too, of which there are half as many.
    for_users: Arc<Semaphore>,
    party: Party,
}

/// The right to receive one large message.
#[derive(Debug)]
pub(crate) struct Slot {
    _permit: Option<OwnedSemaphorePermit>,
    _user_permit: Option<OwnedSemaphorePermit>,
    reserved_until: Instant,
}

impl Default for LargeMessageSlots {
    fn default() -> Self {
        Self {
            all: Arc::new(Semaphore::new(SLOTS)),
            for_users: Arc::new(Semaphore::new(SLOTS / 2)),
            party: Party::Root,
        }
    }
}

impl LargeMessageSlots {
    /// The same slots, as the clients of this party may use them.
    pub(crate) fn for_party(&self, party: Party) -> Self {
        Self { party, ..self.clone() }
    }

    /// Waits for a free slot.
    pub(crate) async fn take(&self) -> Slot {
        // The semaphores are never closed.
        let _user_permit = match self.party {
            Party::Root => None,
            Party::Users => self.for_users.clone().acquire_owned().await.ok(),
        };
        let _permit = self.all.clone().acquire_owned().await.ok();
        Slot { _permit, _user_permit, reserved_until: Instant::now() + SLOT_TIME_MIN }
    }

    /// Waits until the slot must be given back: its time is over and no other slot is free.
    pub(crate) async fn wait_reclaim(&self, slot: &Slot) {
        sleep_until(slot.reserved_until).await;
        while self.free() > 0 {
            sleep(POLL_INTERVAL).await;
        }
    }

    pub(crate) fn free(&self) -> usize {
        let free = self.all.available_permits();
        match self.party {
            Party::Root => free,
            Party::Users => free.min(self.for_users.available_permits()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::timeout;

    #[tokio::test(start_paused = true)]
    async fn users_leave_half_of_the_slots_to_root() {
        let for_root = LargeMessageSlots::default();
        let for_users = for_root.for_party(Party::Users);
        let mut taken = Vec::new();
        while let Ok(slot) = timeout(POLL_INTERVAL, for_users.take()).await {
            taken.push(slot);
        }
        assert_eq!(taken.len(), SLOTS / 2);
        assert_eq!(for_root.free(), SLOTS / 2);
    }

    #[tokio::test(start_paused = true)]
    async fn slot_is_reclaimed_only_when_old_and_no_other_is_free() {
        let slots = LargeMessageSlots::default();
        let first = slots.take().await;
        let day = Duration::from_secs(86_400);
        assert!(timeout(day, slots.wait_reclaim(&first)).await.is_err(), "others are free");

        let mut others = Vec::new();
        while slots.free() > 0 {
            others.push(slots.take().await);
        }
        assert!(timeout(POLL_INTERVAL, slots.wait_reclaim(&first)).await.is_ok());

        let last = others.pop().unwrap();
        assert!(timeout(SLOT_TIME_MIN / 2, slots.wait_reclaim(&last)).await.is_err(), "too young");
    }
}
