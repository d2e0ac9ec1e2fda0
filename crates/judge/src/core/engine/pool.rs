//! A thread pool that passes every item to each of several consumers, in order.
//!
//! A consumer belongs to no thread: any that has nothing else to do runs it, and so does the producer when it is too far ahead. So no
//! CPU is idle while a consumer can run, whether producing or consuming is slower, and that needs no more threads than CPUs.

use std::any::Any;
use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};

/// Items that a consumer may lag behind. More would only take memory.
const ITEMS_BEHIND_MAX: usize = 6;

pub(super) trait Consumer: Send + 'static {
    type Item: Send + Sync;

    fn consume(&mut self, item: &Self::Item);
}

pub(super) struct Pool<Of: Consumer> {
    shared: Arc<Shared<Of>>,
    threads: Vec<JoinHandle<()>>,
    bytes_behind_max: u64,
}

struct Shared<Of: Consumer> {
    state: Mutex<State<Of>>,
    /// For the threads of the pool: a consumer can run, or the pool is closed.
    work: Condvar,
    /// For the producer: a consumer has finished an item, or panicked.
    progress: Condvar,
}

struct State<Of: Consumer> {
    queues: Vec<Queue<Of>>,
    /// That of a consumer: the producer resumes it.
    panic: Option<Box<dyn Any + Send>>,
    is_closed: bool,
}

/// A consumer, and the items that it has not finished, each with its bytes.
struct Queue<Of: Consumer> {
    /// `None` while a thread runs it.
    consumer: Option<Of>,
    backlog: VecDeque<(Arc<Of::Item>, u64)>,
}

type Locked<'pool, Of> = MutexGuard<'pool, State<Of>>;

impl<Of: Consumer> Pool<Of> {
    /// A pool of so many threads beside that of the producer, which may be none.
    pub(super) fn new(consumers: impl Iterator<Item = Of>, threads: usize, bytes_behind_max: u64) -> Self {
        let queues = consumers.map(|consumer| Queue { consumer: Some(consumer), backlog: VecDeque::new() }).collect();
        let state = Mutex::new(State { queues, panic: None, is_closed: false });
        let shared = Arc::new(Shared { state, work: Condvar::new(), progress: Condvar::new() });
        let start = |_| {
            let shared = Arc::clone(&shared);
            thread::spawn(move || drop(shared.work_while(&shared.work, |state| !state.is_closed)))
        };
        let threads = (0..threads).map(start).collect();
        Self { shared, threads, bytes_behind_max }
    }

    /// Passes on an item of so many bytes. Returns when no consumer is too far behind.
    pub(super) fn broadcast(&mut self, item: Of::Item, bytes: u64) {
        let item = Arc::new(item);
        self.shared.lock().queues.iter_mut().for_each(|queue| queue.backlog.push_back((Arc::clone(&item), bytes)));
        drop(self.help_while(|queue| queue.backlog.len() > ITEMS_BEHIND_MAX || queue.bytes() > self.bytes_behind_max));
    }

    /// The consumers, when they have had every item.
    pub(super) fn finish(self) -> Vec<Of> {
        let mut state = self.help_while(|queue| !queue.backlog.is_empty());
        state.queues.drain(..).filter_map(|queue| queue.consumer).collect()
    }

    fn help_while(&self, is_behind: impl Fn(&Queue<Of>) -> bool) -> Locked<'_, Of> {
        let mut state = self.shared.work_while(&self.shared.progress, |state| state.panic.is_none() && state.queues.iter().any(&is_behind));
        if let Some(panic) = state.panic.take() {
            drop(state);
            resume_unwind(panic);
        }
        state
    }
}

impl<Of: Consumer> Drop for Pool<Of> {
    fn drop(&mut self) {
        self.shared.lock().is_closed = true;
        self.shared.work.notify_all();
        for thread in self.threads.drain(..) {
            // The panic of a consumer does not end its thread.
            let _ = thread.join();
        }
    }
}

impl<Of: Consumer> Shared<Of> {
    fn lock(&self) -> Locked<'_, Of> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs consumers on this thread for as long as a condition holds, and waits for a signal while none can run.
    fn work_while(&self, signal: &Condvar, condition: impl Fn(&State<Of>) -> bool) -> Locked<'_, Of> {
        let mut state = self.lock();
        while condition(&state) {
            let Some((queue, mut consumer, item)) = state.take_most_behind() else {
                state = signal.wait(state).unwrap_or_else(PoisonError::into_inner);
                continue;
            };
            self.wake_for_rest(&state);
            drop(state);
            // After a panic the consumer is dropped, so its inconsistent state is never used.
            let outcome = catch_unwind(AssertUnwindSafe(|| consumer.consume(&item)));
            state = self.lock();
            match outcome {
                Ok(()) => state.queues[queue].give_back(consumer),
                Err(panic) => state.panic = Some(panic),
            }
            self.progress.notify_one();
        }
        self.wake_for_rest(&state);
        state
    }

    /// Wakes one thread if another consumer can run. That one wakes the next: with many CPUs, most threads would wake in vain.
    fn wake_for_rest(&self, state: &State<Of>) {
        if state.queues.iter().any(Queue::can_run) {
            self.work.notify_one();
        }
    }
}

impl<Of: Consumer> State<Of> {
    /// Of the consumers that can run, the one with the longest backlog: its lane, itself and its next item.
    fn take_most_behind(&mut self) -> Option<(usize, Of, Arc<Of::Item>)> {
        let ready = self.queues.iter_mut().enumerate().filter(|(_, queue)| queue.can_run());
        let (index, queue) = ready.max_by_key(|(_, queue)| queue.backlog.len())?;
        let (item, _) = queue.backlog.front()?;
        Some((index, queue.consumer.take()?, Arc::clone(item)))
    }
}

impl<Of: Consumer> Queue<Of> {
    fn can_run(&self) -> bool {
        self.consumer.is_some() && !self.backlog.is_empty()
    }

    fn bytes(&self) -> u64 {
        self.backlog.iter().map(|(_, bytes)| bytes).sum()
    }

    /// The consumer has finished its next item.
    fn give_back(&mut self, consumer: Of) {
        self.consumer = Some(consumer);
        self.backlog.pop_front();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::{Receiver, Sender, channel};
    use std::time::Duration;

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(60);

    impl Consumer for Vec<usize> {
        type Item = usize;

        fn consume(&mut self, item: &usize) {
            self.push(*item);
        }
    }

    impl Consumer for Box<dyn FnMut(usize) + Send> {
        type Item = usize;

        fn consume(&mut self, item: &usize) {
            self(*item);
        }
    }

    fn calling(function: impl FnMut(usize) + Send + 'static) -> Box<dyn FnMut(usize) + Send> {
        Box::new(function)
    }

    fn sending(sender: Sender<usize>) -> Box<dyn FnMut(usize) + Send> {
        calling(move |item| sender.send(item).unwrap())
    }

    #[test]
    fn every_consumer_has_every_item_in_order() {
        for threads in [0, 1, 3, 24] {
            let mut pool = Pool::new(vec![Vec::new(); 5].into_iter(), threads, 100);
            (0..5_000).for_each(|item| pool.broadcast(item, item as u64 % 150));
            assert_eq!(pool.finish(), vec![Vec::from_iter(0..5_000); 5], "{threads} threads");
        }
    }

    #[test]
    fn the_lag_is_bounded_in_items_and_in_bytes() {
        for (bytes, lag) in [(1, ITEMS_BEHIND_MAX), (40, 2), (101, 0)] {
            let (sender, consumed) = channel();
            let mut pool = Pool::new([sending(sender)].into_iter(), 0, 100);
            (0..20).for_each(|item| pool.broadcast(item, bytes));
            assert_eq!(consumed.try_iter().count(), 20 - lag, "items of {bytes} bytes");
        }
    }

    /// Two consumers that each wait until the other has begun the same item.
    fn meeting() -> [Box<dyn FnMut(usize) + Send>; 2] {
        let meet = |sender: Sender<usize>, other: Receiver<usize>| {
            calling(move |item| {
                sender.send(item).unwrap();
                assert_eq!(other.recv_timeout(TIMEOUT), Ok(item));
            })
        };
        let (first, from_first) = channel();
        let (second, from_second) = channel();
        [meet(first, from_second), meet(second, from_first)]
    }

    #[test]
    fn the_producer_runs_a_consumer_beside_the_only_thread() {
        let mut pool = Pool::new(meeting().into_iter(), 1, 100);
        (0..100).for_each(|item| pool.broadcast(item, 1));
        assert_eq!(pool.finish().len(), 2);
    }

    #[test]
    fn threads_wake_each_other_without_the_producer() {
        let (sender, consumed) = channel();
        let report = |mut meet: Box<dyn FnMut(usize) + Send>| {
            let sender = sender.clone();
            calling(move |item| {
                meet(item);
                sender.send(item).unwrap();
            })
        };
        let mut pool = Pool::new(meeting().into_iter().map(report), 2, 100);
        for item in 0..100 {
            pool.broadcast(item, 1);
            assert_eq!([(); 2].map(|()| consumed.recv_timeout(TIMEOUT)), [Ok(item); 2]);
        }
    }

    #[test]
    fn the_panic_of_a_consumer_is_that_of_the_producer() {
        for threads in [0, 2] {
            let failing = calling(|item| assert!(item != 3, "the fourth item"));
            let mut pool = Pool::new([failing, calling(drop)].into_iter(), threads, 100);
            let panic = catch_unwind(AssertUnwindSafe(move || {
                (0..100).for_each(|item| pool.broadcast(item, 1));
            }));
            assert_eq!(panic.unwrap_err().downcast_ref(), Some(&"the fourth item"));
        }
    }

    #[test]
    fn a_pool_that_is_dropped_leaves_no_thread() {
        let mut pool = Pool::new([Vec::new()].into_iter(), 3, 100);
        pool.broadcast(1, 1);
        let shared = Arc::downgrade(&pool.shared);
        drop(pool);
        assert_eq!(shared.strong_count(), 0);
    }
}
