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
    let pages = pages(&command, directory).map_err(cannot(Failure::Internal, "make the manual pages"))?;
    if let Some((path, _)) = pages.iter().find(|(path, page)| !may_replace(path, page)) {
        let path = path.display();
        return Err(Failure::Usage(format!(
            "ticketcd did not write {path}, so no page was written; move it away, or pass another directory"
        )));
    }
    let written = fs::create_dir_all(directory).and_then(|()| pages.iter().try_for_each(|(path, page)| fs::write(path, page)));
    written.map_err(cannot(Failure::NotCarriedOut, format!("write to {}", directory.display())))?;
    print(&format!("{} manual pages in {}\n", pages.len(), directory.display()))
}

/// The file and the content of the page of a command, and of every command below it.
fn pages(command: &Command, directory: &Path) -> io::Result<Vec<(PathBuf, Vec<u8>)>> {
    let mut all = vec![(directory.join(Man::new(command.clone()).get_filename()), page(command)?)];
    for below in command.get_subcommands().filter(|below| !below.is_hide_set()) {
        all.extend(pages(below, directory)?);
    }
    Ok(all)
}

/// Whether the file is missing, or is this page from any release: all of them begin alike, up to the command's name in the title.
fn may_replace(path: &Path, page: &[u8]) -> bool {
    let head = |page: &[u8]| Some(String::from_utf8_lossy(page).split_once(" 1 ")?.0.to_owned());
    match path.symlink_metadata() {
        Ok(metadata) => metadata.is_file() && fs::read(path).ok().and_then(|old| head(&old)).is_some_and(|old| Some(old) == head(page)),
        Err(_) => true,
    }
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
