//! Starts tokio tasks with their types erased, on the main runtime or on a thread of their own.
//!
//! tokio's task machinery is generic, so the compiler generates thousands of lines for every type of future or closure that is spawned.
//! These functions box the work first, and all callers then share one copy of that code.

mod own_thread;

use std::any::Any;
use std::pin::Pin;

use tokio::task::{JoinError, JoinHandle};

pub(crate) use self::own_thread::OwnThread;

/// Like [`tokio::spawn`].
pub(crate) fn spawn(task: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
    tokio::spawn(boxed(task))
}

/// Erases the type of a task, for generic code that runs it, such as a [`tokio::task::JoinSet`].
pub(crate) fn boxed(task: impl Future<Output = ()> + Send + 'static) -> Pin<Box<dyn Future<Output = ()> + Send>> {
    Box::pin(task)
}

/// Runs `work` on a thread that may block, and waits for its result.
///
/// # Errors
/// When `work` panics.
pub(crate) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, JoinError> {
    let erased: Box<dyn FnOnce() -> Box<dyn Any + Send> + Send> = Box::new(|| Box::new(work()));
    let result = tokio::task::spawn_blocking(erased).await?;
    Ok(*result.downcast().unwrap_or_else(|_| unreachable!("the closure has boxed the result of `work`")))
}
