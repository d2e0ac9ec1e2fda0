//! A thread pool that passes every item to each of several consumers, in order.
//!
//! Consumers are not tied to threads. Any idle thread runs any consumer that has work, and so does the producer when it is too far ahead.
//! As a result no CPU is idle while there is work, whether producing or consuming is slower, and no more threads than CPUs are needed.

use std::any::Any;
use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;
use std::thread::{self, JoinHandle};

use parking_lot::{Condvar, Mutex, MutexGuard};

/// The most items by which a consumer may lag behind. A longer backlog would only use more memory.
const ITEMS_BEHIND_MAX: usize = 6;

pub(super) trait Consumer: Send + 'static {
    type Item: Send + Sync;

    fn consume(&mut self, item: &Self::Item);
}

pub(super) struct Pool<C: Consumer> {
    shared: Arc<Shared<C>>,
    threads: Vec<JoinHandle<()>>,
    bytes_behind_max: u64,
}

struct Shared<C: Consumer> {
    state: Mutex<State<C>>,
    /// Wakes the pool's threads when a consumer can run or the pool is closed.
    work: Condvar,
    /// Wakes the producer when a consumer has finished an item or has panicked.
    progress: Condvar,
}

struct State<C: Consumer> {
    queues: Vec<Queue<C>>,
    /// The panic of a consumer, which the producer resumes on its own thread.
    panic: Option<Box<dyn Any + Send>>,
    is_closed: bool,
}

/// A consumer, and the items that it has not finished, each with its bytes.
struct Queue<C: Consumer> {
    /// `None` while a thread runs it.
    consumer: Option<C>,
    backlog: VecDeque<(Arc<C::Item>, u64)>,
}

/// A consumer that a thread has taken out of its queue, and the item that it must process next.
struct Job<C: Consumer> {
    queue_index: usize,
    consumer: C,
    item: Arc<C::Item>,
}

type Locked<'pool, C> = MutexGuard<'pool, State<C>>;

impl<C: Consumer> Pool<C> {
    /// Starts `threads` threads. With none, the producer runs all consumers itself. A consumer's backlog is limited to `bytes_behind_max`.
    pub(super) fn new(consumers: impl Iterator<Item = C>, threads: usize, bytes_behind_max: u64) -> Self {
        let queues = consumers.map(Queue::new).collect();
        let state = Mutex::new(State { queues, panic: None, is_closed: false });
        let shared = Arc::new(Shared { state, work: Condvar::new(), progress: Condvar::new() });
        let start = |_| {
            let shared = Arc::clone(&shared);
            thread::spawn(move || drop(shared.run_consumers_while(&shared.work, |state| !state.is_closed)))
        };
        let threads = (0..threads).map(start).collect();
        Self { shared, threads, bytes_behind_max }
    }

    /// Queues an item whose size is `bytes` for every consumer. Returns once no consumer is too far behind.
    pub(super) fn broadcast(&mut self, item: C::Item, bytes: u64) {
        let item = Arc::new(item);
        for queue in &mut self.shared.state.lock().queues {
            queue.backlog.push_back((Arc::clone(&item), bytes));
        }
        drop(self.help_while(|queue| queue.backlog.len() > ITEMS_BEHIND_MAX || queue.bytes() > self.bytes_behind_max));
    }

    /// Waits until the consumers have processed every item, and continues with the consumers that `regroup` makes of them.
    pub(super) fn regroup(&mut self, regroup: impl FnOnce(Vec<C>) -> Vec<C>) {
        let mut state = self.help_while(|queue| !queue.backlog.is_empty());
        let consumers = regroup(state.queues.drain(..).filter_map(|queue| queue.consumer).collect());
        state.queues = consumers.into_iter().map(Queue::new).collect();
    }

    /// Waits until the consumers have processed every item, and returns them.
    pub(super) fn finish(self) -> Vec<C> {
        let mut state = self.help_while(|queue| !queue.backlog.is_empty());
        state.queues.drain(..).filter_map(|queue| queue.consumer).collect()
    }

    /// Runs consumers on the producer's thread while any queue `is_behind`. If a consumer has panicked, the panic continues here.
    fn help_while(&self, is_behind: impl Fn(&Queue<C>) -> bool) -> Locked<'_, C> {
        let mut state =
            self.shared.run_consumers_while(&self.shared.progress, |state| state.panic.is_none() && state.queues.iter().any(&is_behind));
        if let Some(panic) = state.panic.take() {
            drop(state);
            resume_unwind(panic);
        }
        state
    }
}

impl<C: Consumer> Drop for Pool<C> {
    fn drop(&mut self) {
        self.shared.state.lock().is_closed = true;
        self.shared.work.notify_all();
        for thread in self.threads.drain(..) {
            // Consumers' panics are caught, so joining has no error to report.
            let _ = thread.join();
        }
    }
}

impl<C: Consumer> Shared<C> {
    /// Runs consumers on this thread while `condition` holds, and waits for `signal` whenever none can run. Returns with the lock held.
    fn run_consumers_while(&self, signal: &Condvar, condition: impl Fn(&State<C>) -> bool) -> Locked<'_, C> {
        let mut state = self.state.lock();
        while condition(&state) {
            let Some(Job { queue_index, mut consumer, item }) = state.take_most_behind() else {
                signal.wait(&mut state);
                continue;
            };
            self.wake_one_if_work_remains(&state);
            drop(state);
            // After a panic the consumer is dropped, so its inconsistent state is never used.
            let outcome = catch_unwind(AssertUnwindSafe(|| consumer.consume(&item)));
            state = self.state.lock();
            match outcome {
                Ok(()) => state.queues[queue_index].return_consumer(consumer),
                Err(panic) => state.panic = Some(panic),
            }
            self.progress.notify_one();
        }
        self.wake_one_if_work_remains(&state);
        state
    }

    /// Wakes one thread if a consumer can run. That thread wakes the next, because waking all would mostly be in vain with many CPUs.
    fn wake_one_if_work_remains(&self, state: &State<C>) {
        if state.queues.iter().any(Queue::can_run) {
            self.work.notify_one();
        }
    }
}

impl<C: Consumer> State<C> {
    /// Takes the runnable consumer with the longest backlog out of its queue.
    fn take_most_behind(&mut self) -> Option<Job<C>> {
        let ready = self.queues.iter_mut().enumerate().filter(|(_, queue)| queue.can_run());
        let (queue_index, queue) = ready.max_by_key(|(_, queue)| queue.backlog.len())?;
        let (item, _) = queue.backlog.front()?;
        Some(Job { queue_index, consumer: queue.consumer.take()?, item: Arc::clone(item) })
    }
}

impl<C: Consumer> Queue<C> {
    fn new(consumer: C) -> Self {
        Self { consumer: Some(consumer), backlog: VecDeque::new() }
    }

    fn can_run(&self) -> bool {
        self.consumer.is_some() && !self.backlog.is_empty()
    }

    fn bytes(&self) -> u64 {
        self.backlog.iter().map(|(_, bytes)| bytes).sum()
    }

    /// Puts a consumer back after it has processed the first item of its backlog, and removes that item.
    fn return_consumer(&mut self, consumer: C) {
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
