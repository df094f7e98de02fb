//! A mutex for threads of different priority.
//!
//! While a real-time thread waits for it, the kernel lends that priority to the holder. So the wait
//! is as long as the holder's work, however busy the machine is. The mutex is never poisoned,
//! because a panic ends the whole daemon.

use rustix::{
    io::Errno,
    thread::{futex, gettid},
};
use std::{
    ops::{Deref, DerefMut},
    sync::{
        Mutex, MutexGuard, PoisonError,
        atomic::{AtomicU32, Ordering},
    },
};

thread_local! {
    /// The kernel identifies the holder by this number.
    static THREAD_ID: u32 = gettid().as_raw_pid().unsigned_abs();
}

/// A mutex with priority inheritance.
#[derive(Debug, Default)]
pub struct Lock<T> {
    /// The word of `FUTEX_LOCK_PI`: the id of the holder, or 0.
    holder: AtomicU32,
    /// This mutex makes the access to the value safe. It is uncontended, unless the kernel refuses
    /// priority inheritance.
    value: Mutex<T>,
}

/// Access to the value of a [`Lock`].
#[derive(Debug)]
pub struct Guard<'a, T> {
    value: MutexGuard<'a, T>,
    /// Fields are dropped in order, so the futex is released after the inner mutex.
    _held: Option<Held<'a>>,
}

/// The ownership of the futex. Dropping it releases the futex.
#[derive(Debug)]
struct Held<'a>(&'a AtomicU32);

impl<T> Lock<T> {
    /// Waits until no other thread holds it.
    pub fn lock(&self) -> Guard<'_, T> {
        let held = Held::if_free(&self.holder).or_else(|| Held::wait(&self.holder));
        Guard { value: self.value.lock().unwrap_or_else(PoisonError::into_inner), _held: held }
    }

    /// `None` while another thread holds it.
    pub fn try_lock(&self) -> Option<Guard<'_, T>> {
        let held = Held::if_free(&self.holder)?;
        Some(Guard { value: self.value.try_lock().ok()?, _held: Some(held) })
    }
}

impl<T> From<T> for Lock<T> {
    fn from(value: T) -> Self {
        Self { holder: AtomicU32::new(0), value: value.into() }
    }
}

impl<T> Deref for Guard<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.value
    }
}

impl<T> DerefMut for Guard<'_, T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.value
    }
}

impl<'a> Held<'a> {
    fn if_free(holder: &'a AtomicU32) -> Option<Self> {
        let me = THREAD_ID.with(|id| *id);
        holder.compare_exchange(0, me, Ordering::Acquire, Ordering::Relaxed).ok()?;
        Some(Self(holder))
    }

    /// Waits for the futex in the kernel. Returns `None` if the kernel refuses.
    fn wait(holder: &'a AtomicU32) -> Option<Self> {
        loop {
            match futex::lock_pi(holder, futex::Flags::PRIVATE, None) {
                Ok(()) => return Some(Self(holder)),
                Err(Errno::INTR | Errno::AGAIN) => {}
                Err(_) => return None,
            }
        }
    }
}

impl Drop for Held<'_> {
    fn drop(&mut self) {
        let me = THREAD_ID.with(|id| *id);
        // If another thread waits, the kernel has set a flag in the word. The exchange then fails,
        // and the kernel has to pass the futex on.
        if self.0.compare_exchange(me, 0, Ordering::Release, Ordering::Relaxed).is_err() {
            let _cannot_fail_for_the_holder = futex::unlock_pi(self.0, futex::Flags::PRIVATE);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::thread;

    #[test]
    fn one_thread_holds_it_at_a_time() {
        let lock = Lock::from(0);
        thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| {
                    for _ in 0..200 {
                        let mut count = lock.lock();
                        let before = *count;
                        thread::yield_now();
                        *count = before + 1;
                    }
                });
            }
        });
        assert_eq!(lock.try_lock().as_deref(), Some(&800));
    }

    #[test]
    fn the_kernel_knows_who_waits_for_whom() {
        let lock = Lock::from(());
        let guard = lock.lock();
        assert!(lock.try_lock().is_none());
        thread::scope(|scope| {
            scope.spawn(|| drop(lock.lock()));
            while lock.holder.load(Ordering::Relaxed) & futex::WAITERS == 0 {
                thread::yield_now();
            }
            drop(guard);
        });
        assert_eq!(lock.holder.load(Ordering::Relaxed), 0);
    }
}
