//! Recording a run: a bounded queue of events, a thread that hands each event to every reader, and the state that the producers share.

mod backlog;
pub mod clock;
mod guest;
pub mod losses;
pub mod outstanding;
mod pauses;
mod program_output;
mod recorder;
mod sink;
mod state;

pub use clock::Clock;
pub use guest::{Guest, LeaseTag};
pub use outstanding::OutstandingCalls;
pub use pauses::PauseWatch;
pub use program_output::ProgramOutput;
pub use recorder::{DriverQueue, Reader, Recorder, RecorderError};
pub use sink::Sink;
pub use state::{Restores, RunState};
