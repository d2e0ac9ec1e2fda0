//! `ticketcd schema`, `completions` and `man`: descriptions of file formats and of the command line, made from their definitions.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use clap::{Command, CommandFactory, ValueHint};
use clap_complete::Shell;
use clap_mangen::Man;
use clap_mangen::roff::{Roff, bold, roman};

use super::{Cli, Exit, Failure, cannot, exit, help, print};

#[derive(clap::Args)]
pub(super) struct Schema {
    /// The file format to describe
    of: Of,
}

#[derive(Clone, Copy, clap::ValueEnum)]
enum Of {
    /// Scenario files
    Scenario,
    /// The reference of all scenario keys, in Markdown
    Reference,
    /// `result.json`
    Result,
    /// `capacity.json`
    Capacity,
    /// `matrix.json`
    Matrix,
    /// The output of `ticketcd compare --json`
    Comparison,
    /// The summary of a hunt
    Hunt,
    /// The result of `ticketcd canary --json`
    Canary,
}

pub(super) fn schema(args: Schema) -> Result<Exit, Failure> {
    let schema = match args.of {
        Of::Reference => return print(&crate::scenario::reference()),
        Of::Scenario => crate::scenario::schema(),
        Of::Result => ticketcd_report::result_schema(),
        Of::Capacity => ticketcd_report::capacity::capacity_schema(),
        Of::Matrix => ticketcd_report::matrix_schema(),
        Of::Comparison => ticketcd_report::comparison::comparison_schema(),
        Of::Hunt => crate::hunt::hunt_schema(),
        Of::Canary => ticketcd_report::canary::canary_schema(),
    };
    print(&format!("{schema:#}\n"))
}

#[derive(clap::Args)]
pub(super) struct Completions {
    /// The shell to print the script for
    shell: Shell,
}

pub(super) fn completions(args: Completions) -> Result<Exit, Failure> {
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut Cli::command(), "ticketcd", &mut script);
    print(&String::from_utf8_lossy(&script))
}

#[derive(clap::Args)]
pub(super) struct Pages {
    /// Write one page per command into this directory [default: print the main page]
    #[arg(value_name = "DIR", value_hint = ValueHint::DirPath)]
    directory: Option<PathBuf>,
}

pub(super) fn man(args: &Pages) -> Result<Exit, Failure> {
    let mut command = Cli::command().mut_subcommands(help::group_flags).disable_help_subcommand(true);
    // Names the subcommands in full: `ticketcd run`.
    command.build();
    let Some(directory) = &args.directory else {
        return print(&String::from_utf8_lossy(&page(&command).map_err(cannot(Failure::Internal, "make the manual page"))?));
    };
    let pages = write(&command, directory).map_err(cannot(Failure::NotCarriedOut, format!("write to {}", directory.display())))?;
    print(&format!("{pages} manual pages in {}\n", directory.display()))
}

/// Writes the page of a command and of every command below it; returns how many.
fn write(command: &Command, directory: &Path) -> io::Result<usize> {
    fs::create_dir_all(directory)?;
    let mut pages = 1;
    for below in command.get_subcommands().filter(|below| !below.is_hide_set()) {
        pages += write(below, directory)?;
    }
    fs::write(directory.join(Man::new(command.clone()).get_filename()), page(command)?)?;
    Ok(pages)
}

fn page(command: &Command) -> io::Result<Vec<u8>> {
    let mut page = Vec::new();
    Man::new(command.clone()).render(&mut page)?;
    let examples = help::examples(command.get_bin_name().unwrap_or(command.get_name()));
    if !examples.is_empty() {
        let mut section = Roff::default();
        section.control("SH", ["EXAMPLES"]);
        for (purpose, line) in examples {
            section.control("TP", []);
            section.text([roman(*purpose)]);
            section.text([bold(line.replace("\\\n", ""))]);
        }
        section.to_writer(&mut page)?;
    }
    if let Some(codes) = exit::of_command(command.get_name()) {
        let mut section = Roff::default();
        section.control("SH", ["EXIT STATUS"]);
        for (code, word, meaning) in codes {
            section.control("TP", []);
            section.text([bold(format!("{code} {word}"))]);
            section.text([roman(*meaning)]);
        }
        section.to_writer(&mut page)?;
    }
    Ok(page)
}
