//! A thread for tasks that must neither wait for the load nor hold it up. With thousands of buyers, one turn of the main runtime takes up
//! to seconds.

use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::time::Duration;

use tokio::runtime::{Builder, Handle, Runtime};

use super::blocking;

/// How long `stop` waits for blocking work that nothing needs any more.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) struct OwnThread {
    handle: Handle,
    /// Until it is shut down.
    runtime: Option<Runtime>,
}

impl OwnThread {
    pub(crate) fn start(name: &str) -> io::Result<Self> {
        let runtime = Builder::new_multi_thread().worker_threads(1).thread_name(name).enable_all().build()?;
        Ok(Self { handle: runtime.handle().clone(), runtime: Some(runtime) })
    }

    /// Awaits `work` in place, so that it can borrow. The tasks, timers and sockets that it creates belong to this thread.
    pub(crate) async fn host<T>(&self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        poll_fn(|context| {
            let _entered = self.handle.enter();
            work.as_mut().poll(context)
        })
        .await
    }

    /// Ends the thread, and returns when its tasks have been dropped.
    pub(crate) async fn stop(mut self) {
        let Some(runtime) = self.runtime.take() else { return };
        // Nothing depends on it any more, whether it succeeds or not.
        let _ = blocking(move || runtime.shutdown_timeout(SHUTDOWN_TIMEOUT)).await;
    }
}

impl Drop for OwnThread {
    /// Dropping a runtime blocks, which asynchronous code must not.
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    #[tokio::test]
    async fn its_tasks_and_timers_run_while_the_runtime_of_the_load_is_blocked() {
        let thread = OwnThread::start("test").unwrap();
        let (sender, received) = mpsc::channel();
        let tick = async move {
            tokio::time::sleep(Duration::from_millis(1)).await;
            sender.send(()).unwrap();
        };
        thread.host(async { drop(tokio::spawn(tick)) }).await;
        // This blocks the only thread of the test's runtime.
        received.recv_timeout(Duration::from_secs(30)).unwrap();
        thread.stop().await;
    }
}
