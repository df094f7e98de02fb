//! The bounded queue through which other threads send commands to the engine thread, which runs the
//! cluster protocol at real-time priority.
//!
//! A channel of the standard library must not be used here. Its receiver spins while a sender is in
//! the middle of a write. If the engine thread has preempted that sender on a machine with one
//! processor, it spins at real-time priority until the kernel throttles it. That takes a second or
//! more, during which the node sends no heartbeats.

use cman_io::lock::Lock;
use std::{collections::VecDeque, sync::Arc};

/// The queued commands, or `None` after the receiver has been dropped.
type Shared<T> = Arc<Lock<Option<VecDeque<T>>>>;

/// The side of the other threads.
#[derive(Debug)]
pub(crate) struct CommandSender<T> {
    queue: Shared<T>,
    capacity: usize,
}

/// The side of the engine thread. Dropping it drops the queued commands, and closes the queue.
#[derive(Debug)]
pub(crate) struct CommandReceiver<T>(Shared<T>);

/// Why a command was not queued.
#[derive(PartialEq, Eq, Debug)]
pub(crate) enum SendError<T> {
    /// The command is returned, so that it can be sent again.
    Full(T),
    Closed,
}

/// Creates a queue with room for `capacity` commands.
pub(crate) fn bounded<T>(capacity: usize) -> (CommandSender<T>, CommandReceiver<T>) {
    let queue = Arc::new(Lock::from(Some(VecDeque::with_capacity(capacity))));
    (CommandSender { queue: queue.clone(), capacity }, CommandReceiver(queue))
}

impl<T> CommandSender<T> {
    pub(crate) fn try_send(&self, command: T) -> Result<(), SendError<T>> {
        match self.queue.lock().as_mut() {
            None => Err(SendError::Closed),
            Some(queue) if queue.len() >= self.capacity => Err(SendError::Full(command)),
            Some(queue) => {
                queue.push_back(command);
                Ok(())
            }
        }
    }
}

impl<T> Clone for CommandSender<T> {
    fn clone(&self) -> Self {
        Self { queue: self.queue.clone(), capacity: self.capacity }
    }
}

impl<T> CommandReceiver<T> {
    /// Takes the oldest command, if there is one.
    pub(crate) fn take(&self) -> Option<T> {
        self.0.lock().as_mut()?.pop_front()
    }

    /// Whether a command can still arrive.
    #[cfg(test)]
    pub(crate) fn has_senders(&self) -> bool {
        Arc::strong_count(&self.0) > 1
    }
}

impl<T> Drop for CommandReceiver<T> {
    fn drop(&mut self) {
        // Dropping a command wakes the task that waits for its answer, so the lock is released
        // first.
        let unanswered = self.0.lock().take();
        drop(unanswered);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustix::{
        thread::{CpuSet, sched_getcpu, sched_setaffinity},
        time::{ClockId, clock_gettime},
    };
    use std::{thread, time::Duration};
    use tokio::sync::oneshot::{self, error::TryRecvError};

    #[test]
    fn commands_keep_their_order_and_a_full_queue_returns_them() {
        let (sender, receiver) = bounded(2);
        let results = [1, 2, 3].map(|command| sender.try_send(command));
        assert_eq!(results, [Ok(()), Ok(()), Err(SendError::Full(3))]);
        assert_eq!([(); 3].map(|()| receiver.take()), [Some(1), Some(2), None]);
    }

    #[test]
    fn a_real_time_receiver_does_not_spin_while_the_sender_is_preempted() {
        let (sender, receiver) = bounded(64);
        let receive = move || {
            // The sender inherits this, so both threads share one processor.
            let mut processors = CpuSet::new();
            processors.set(sched_getcpu());
            sched_setaffinity(None, &processors).unwrap();
            thread::spawn(move || while sender.try_send([0_u8; 200]) != Err(SendError::Closed) {});
            // Without privileges this fails, and the test runs at normal priority.
            let _needs_privilege = cman_io::sched::make_thread_realtime();
            for _ in 0..2000 {
                thread::sleep(Duration::from_micros(20));
                while receiver.take().is_some() {}
            }
            Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap()
        };
        let used = thread::spawn(receive).join().unwrap();
        // With a standard channel, about one wake-up in thirty spins for a second.
        assert!(used < Duration::from_secs(2), "the receiver has computed for {used:?}");
    }

    #[test]
    fn nobody_waits_for_a_receiver_that_has_ended() {
        let (sender, receiver) = bounded(2);
        let (command, mut answer) = oneshot::channel::<()>();
        sender.try_send(command).unwrap();
        drop(receiver);
        assert_eq!(answer.try_recv(), Err(TryRecvError::Closed));
        assert!(matches!(sender.try_send(oneshot::channel().0), Err(SendError::Closed)));
    }
}
