//! The entry point: parses the command line, runs the command and returns its exit code.

use std::borrow::Cow;
use std::io::{self, Write};
use std::process::ExitCode;

use nix::sys::resource::{Resource, getrlimit, rlim_t, setrlimit};
use ticketcd::allocator::Allocator;
use ticketcd::cli::{Cli, Exit};
use ticketcd_base::terminal::{Screen, is_coloured, note};
use ticketcd_base::{platform, printable};
use ticketcd_history::secrets;
use ticketcd_testbed::testbed::local::disk;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::layer::{Layer, SubscriberExt};
use tracing_subscriber::util::SubscriberInitExt;

/// Thousands of buyers make many small allocations on few threads.
#[global_allocator]
static ALLOCATOR: Allocator = Allocator;

/// Enough for any load. A hard limit may be a billion, and programs that inherit it may try to close every descriptor below it.
const OPEN_FILES_WANTED: rlim_t = 1 << 16;

/// macOS may reject a limit above its `OPEN_MAX`, whatever the hard limit is.
const OPEN_FILES_ON_MACOS: rlim_t = 10_240;

fn main() -> ExitCode {
    let cli = match Cli::of_arguments() {
        Ok(cli) => cli,
        // clap returns the help and the version as errors.
        Err(error) if !error.use_stderr() => error.exit(),
        Err(error) => {
            let message = error.render();
            let plain = message.to_string();
            // The message quotes the arguments. If they contain control characters, it is escaped and printed without colours.
            let message = match printable::lines(&plain) {
                Cow::Borrowed(_) if is_coloured(&std::io::stderr()) => message.ansi().to_string(),
                shown => shown.into_owned(),
            };
            note(Screen::of_stderr().message(message.trim_end()));
            // clap's own exit code for a wrong command line is 2, which here means "unknown".
            return Exit::USAGE.0.into();
        }
    };
    log_to_standard_error();
    raise_open_files_limit();
    disk::SUPERVISOR.get_or_init(|| platform::current().this_program());
    match cli.execute() {
        Ok(exit) => exit.0.into(),
        Err(failure) => {
            note(Screen::of_stderr().message(&format!("ticketcd: {}", failure.for_stderr())));
            failure.code().into()
        }
    }
}

/// Raises the soft limit, which is often 1,024 or less: a connection through a link proxy takes three descriptors. A run that reaches the
/// limit anyway is invalid, and reports the limit as the reason.
fn raise_open_files_limit() {
    let Ok((soft, hard)) = getrlimit(Resource::RLIMIT_NOFILE) else { return };
    let raise_to = |wanted| setrlimit(Resource::RLIMIT_NOFILE, hard.min(wanted).max(soft), hard);
    if let Err(error) = raise_to(OPEN_FILES_WANTED).or_else(|_| raise_to(OPEN_FILES_ON_MACOS)) {
        tracing::debug!("the limit of open files stays at {soft}: {error}");
    }
}

/// Standard error without secrets. The logger writes each line in one piece.
struct MaskedLog;

impl Write for MaskedLog {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        io::stderr().write_all(secrets::mask(&String::from_utf8_lossy(line)).as_bytes())?;
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        io::stderr().flush()
    }
}

/// Logs warnings and errors, unless `RUST_LOG` sets another level for all modules (`debug`) or for some (`ticketcd::run=debug`). The log
/// is coloured only on a terminal, and only without `NO_COLOR`.
fn log_to_standard_error() {
    let setting = std::env::var("RUST_LOG").ok().filter(|levels| !levels.trim().is_empty());
    let chosen = setting.and_then(|levels| levels.parse::<Targets>().ok());
    let lines = tracing_subscriber::fmt::layer()
        .with_writer(|| MaskedLog)
        .with_ansi(is_coloured(&std::io::stderr()))
        // Otherwise the logger would report a closed standard error on standard error, and panic.
        .log_internal_errors(false)
        .without_time()
        .with_target(false);
    let levels = chosen.unwrap_or_else(|| Targets::new().with_default(LevelFilter::WARN));
    tracing_subscriber::registry().with(lines.with_filter(levels)).init();
}
