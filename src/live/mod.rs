//! A run while it happens: a line on standard error, and a page for a projector. Both read the run's events like every other reader, and
//! what somebody breaks on the page becomes a fault of the run.

mod checking;
mod connections;
mod double_charges;
mod lesson;
mod line;
mod metrics;
mod milestones;
mod owner;
mod page;
mod picture;
mod sale;
mod server;
mod state;
mod students;
mod totals;

pub(crate) use checking::while_checking;
pub(crate) use connections::{LimitedListener, Peer};
pub use lesson::{LessonStage, Slides, for_slide};
pub use line::Progress;
pub use milestones::Sale;
pub(crate) use owner::check_owner;
pub use page::{Page, Viewer};
pub(crate) use sale::LiveSale;
pub use server::{Address, open};
pub use totals::AuditProgress;
