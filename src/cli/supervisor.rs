//! `ticketcd supervisor`: started by this program only; see [`ticketcd_testbed::testbed::local::supervisor`],
//! [`ticketcd_testbed::testbed::local::scratch`] and [`ticketcd_testbed::testbed::docker`].

use std::ffi::OsString;
use std::path::PathBuf;

use ticketcd_base::platform;
use ticketcd_testbed::testbed::local::{scratch, supervisor};
use ticketcd_testbed::testbed::{TestbedError, docker};

use super::{Exit, Failure, cannot};

#[derive(clap::Args)]
pub(super) struct Args {
    /// Become the command, supervised by this process.
    #[arg(long)]
    parent: Option<u32>,
    /// Give the command our own standard input and output, and end as it does.
    #[arg(long, conflicts_with_all = ["parent", "scratch"])]
    pass_on: bool,
    /// Give the command our own standard error for all its output.
    #[arg(long, conflicts_with_all = ["parent", "scratch", "pass_on"])]
    program: bool,
    /// Run no command: remove this directory when the harness is gone.
    #[arg(long, conflicts_with_all = ["parent", "command"])]
    scratch: Option<PathBuf>,
    /// Run no command: remove the containers of this run when the harness is gone.
    #[arg(long, conflicts_with_all = ["parent", "command", "scratch"])]
    containers: Option<String>,
    /// Keep the lines with this text even when the log has grown large.
    #[arg(long)]
    keep: Vec<String>,
    /// The command and its arguments.
    #[arg(last = true, required_unless_present_any = ["scratch", "containers"])]
    command: Vec<OsString>,
}

pub(super) fn execute(args: Args) -> Result<Exit, Failure> {
    platform::current().restore_process_name();
    let program = args.command.first().map(|program| program.display().to_string()).unwrap_or_default();
    let failed = cannot(Failure::NotCarriedOut, format!("run {program}"));
    let as_member = ["supervisor".into(), "--parent".into()];
    if let Some(directory) = &args.scratch {
        scratch::keep(directory).map_err(cannot(Failure::NotCarriedOut, format!("remove {}", directory.display())))?;
    } else if let Some(run) = &args.containers {
        docker::await_end_of_run().map_err(cannot(Failure::Internal, "block signals"))?;
        return super::block_on(async {
            docker::remove_run(run).await.map_err(TestbedError::from)?;
            Ok(Exit::PASS)
        });
    } else if let Some(parent) = args.parent {
        match supervisor::become_member(parent, &args.command).map_err(failed)? {}
    } else if args.program {
        supervisor::supervise_program(&as_member, &args.command).map_err(failed)?;
    } else if args.pass_on {
        // Its end is that of the command, not one of our own verdicts.
        std::process::exit(supervisor::supervise_and_pass_on(&as_member, &args.command).map_err(failed)?.into());
    } else {
        supervisor::supervise(&as_member, &args.command, args.keep).map_err(failed)?;
    }
    Ok(Exit::PASS)
}
