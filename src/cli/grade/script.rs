//! A student's script: whether a file is one, what runs it on this machine, and what an editor on Windows did to it.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Read};
use std::path::{Path, PathBuf};

use encoding_rs::{Encoding, UTF_8};
use itertools::Itertools;
use nix::unistd::{AccessFlags, access};

use super::ungradable::Ungradable;

/// What runs a script that names no interpreter, or one that this machine lacks.
const INTERPRETERS: [(&str, &str); 5] = [("py", "python3"), ("js", "node"), ("rb", "ruby"), ("pl", "perl"), ("sh", "sh")];

/// Machine code that is no program.
const LIBRARIES: [&str; 3] = ["o", "so", "node"];
const ELF: &[u8] = b"\x7fELF";

/// How many bytes are searched for the first line of a script. Linux has the same limit.
const HEAD_BYTES: u64 = 256;

/// A file that can be run.
pub(super) struct Script {
    pub(super) path: PathBuf,
    /// The interpreter and the arguments after `#!`.
    shebang: Vec<String>,
    by_extension: Option<&'static str>,
    is_binary: bool,
}

impl Script {
    /// `None` for any other file. The right to execute says nothing: exports drop it, and some file systems give it to every file.
    pub(super) fn at(path: &Path) -> Option<Self> {
        let mut head = Vec::new();
        File::open(path).ok()?.take(HEAD_BYTES).read_to_end(&mut head).ok()?;
        let by_extension = interpreter_by_extension(path);
        let is_binary = head.starts_with(ELF) && !LIBRARIES.iter().any(|extension| has_extension(path, extension));
        let shebang = shebang(&UTF_8.decode(&head).0);
        (is_binary || by_extension.is_some() || !shebang.is_empty()).then(|| Self {
            path: path.to_owned(),
            shebang,
            by_extension,
            is_binary,
        })
    }

    /// Whether it runs where and as it is.
    pub(super) fn is_ready(&self) -> bool {
        let is_usable = if self.is_binary { is_program(&self.path) } else { self.is_from_windows().is_ok_and(|is| !is) };
        is_usable && self.path.to_str().is_some()
    }

    /// Whether it begins with a byte order mark, or has a line that ends with CRLF.
    fn is_from_windows(&self) -> io::Result<bool> {
        let mut text = BufReader::new(File::open(&self.path)?);
        Ok(Encoding::for_bom(text.fill_buf()?).is_some()
            || text.bytes().map_while(Result::ok).tuple_windows::<(u8, u8)>().contains(&(b'\r', b'\n')))
    }

    /// Rewrites a script of Windows without byte order mark and with LF: shells run no other.
    pub(super) fn repair(&self) -> io::Result<()> {
        if self.is_binary || !self.is_from_windows()? {
            return Ok(());
        }
        let mut text = fs::read(&self.path)?;
        // Without a mark it may be in any encoding.
        if let Some((encoding, _)) = Encoding::for_bom(&text) {
            text = encoding.decode_with_bom_removal(&text).0.into_owned().into_bytes();
        }
        let lines = text.split(|byte| *byte == b'\n').map(|line| line.strip_suffix(b"\r").unwrap_or(line));
        fs::write(&self.path, Itertools::intersperse(lines, b"\n").flatten().copied().collect_vec())
    }

    pub(super) fn command(&self) -> Result<Vec<String>, Ungradable> {
        let interpreter = if self.is_binary { Vec::new() } else { self.interpreter()? };
        Ok(interpreter.into_iter().chain([self.path.to_string_lossy().into_owned()]).collect())
    }

    /// A shebang names a program of the student's machine: here it may be elsewhere, or of another version.
    fn interpreter(&self) -> Result<Vec<String>, Ungradable> {
        let mut candidates = Vec::new();
        if let Some((program, arguments)) = self.shebang.split_first() {
            let name = program.rsplit(['/', '\\']).next().unwrap_or(program);
            let python = name.starts_with("python").then_some("python3");
            // That may be Python 2 here, and hardly was there.
            let own = [program.as_str(), name].into_iter().filter(|_| name != "python");
            candidates.extend(own.chain(python).map(|program| (program, arguments)));
        }
        // `sh` is no substitute for another shell.
        let substitute = self.by_extension.filter(|program| *program != "sh" || self.shebang.is_empty());
        candidates.extend(substitute.map(|program| (program, &[][..])));
        let missing = || Ungradable::NoInterpreter(candidates.last().map(|(program, _)| (*program).to_owned()).unwrap_or_default());
        let (program, arguments) = candidates.iter().find(|(program, _)| is_installed(program)).ok_or_else(missing)?;
        Ok([&[(*program).to_owned()], *arguments].concat())
    }
}

pub(super) fn interpreter_by_extension(path: &Path) -> Option<&'static str> {
    INTERPRETERS.iter().find(|(extension, _)| has_extension(path, extension)).map(|(_, program)| *program)
}

fn has_extension(path: &Path, extension: &str) -> bool {
    path.extension().is_some_and(|own| own.eq_ignore_ascii_case(extension))
}

/// The words after `#!`, without `env` and its options.
fn shebang(text: &str) -> Vec<String> {
    let line = text.strip_prefix("#!").and_then(|rest| rest.lines().next()).unwrap_or_default();
    let mut words = line.split_whitespace().peekable();
    if words.next_if(|program| program.rsplit('/').next() == Some("env")).is_some() {
        while words.next_if(|word| word.starts_with('-') || word.contains('=')).is_some() {}
    }
    words.map(str::to_owned).collect()
}

fn is_installed(program: &str) -> bool {
    // An absolute path replaces the directory that it is joined to.
    std::env::split_paths(&std::env::var_os("PATH").unwrap_or_default()).any(|directory| is_program(&directory.join(program)))
}

fn is_program(path: &Path) -> bool {
    path.is_file() && access(path, AccessFlags::X_OK).is_ok()
}
