//! Every place where a scenario refers to a file or a binary. Saving and restoring both go through here, so a new setting that takes a
//! path needs only to be added to this file. The catalogue is the exception, because a loaded scenario carries its content.

use std::path::Path;

use ticketcd_base::printable::shell;
use ticketcd_testbed::fault::Inject;
use ticketcd_testbed::testbed::{Backend, External, PerMember, program};

use crate::run::launcher;
use crate::scenario::Scenario;
use crate::scenario::types::{ScheduledFault, Strategy};

/// Programs whose first argument is a script, without a version such as the 3 of `python3`.
const INTERPRETERS: [&str; 6] = ["python", "node", "ruby", "perl", "sh", "bash"];

const SCRIPT_EXTENSIONS: [&str; 6] = ["py", "js", "mjs", "rb", "pl", "sh"];

/// What a path is used for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    /// The first word of a command, where that is a path.
    Program,
    /// The file that a command passes to an interpreter.
    Script,
    /// Another word of a command. It may not be a path at all.
    Argument,
    Snapshot,
    Certificate,
    /// A private key or a password.
    Secret,
}

/// Receives a path, and may return another one to replace it.
type Visitor<'a> = &'a mut dyn FnMut(Role, &str) -> Option<String>;

/// The versions or paths by which a scenario names etcd.
pub(super) fn etcd_names(scenario: &mut Scenario) -> Vec<&mut String> {
    let first = scenario.cluster.etcd.iter_mut().flat_map(|etcd| match etcd {
        PerMember::All(one) => std::slice::from_mut(one),
        PerMember::Each(each) => each.as_mut_slice(),
    });
    first.chain(replacement_names(&mut scenario.faults)).collect()
}

fn replacement_names(faults: &mut [ScheduledFault]) -> impl Iterator<Item = &mut String> {
    faults.iter_mut().filter_map(|fault| if let Inject::Replace(replace) = &mut fault.inject { Some(&mut replace.etcd) } else { None })
}

/// The commands that break and heal the members of an existing cluster.
pub(super) fn hooks(external: &mut External) -> impl Iterator<Item = &mut String> {
    let hooks = &mut external.hooks;
    [&mut hooks.kill, &mut hooks.terminate, &mut hooks.start, &mut hooks.pause, &mut hooks.resume].into_iter().flatten()
}

/// The text of a scenario that is run as a command or passed to one: the words of a purchase script, hooks and etcd's flags.
pub(super) fn commands(scenario: &mut Scenario) -> Vec<&mut String> {
    let mut words = Vec::new();
    if let Strategy::Command(command) = &mut scenario.load.strategy {
        words.extend(&mut command.run);
    }
    words.extend(scenario.cluster.external.iter_mut().flat_map(hooks));
    words.extend(&mut scenario.cluster.flags);
    words
}

/// The paths in a scenario, other than those of etcd.
pub(super) fn files(scenario: &Scenario) -> Vec<(Role, String)> {
    let mut found = Vec::new();
    visit_files(&mut scenario.clone(), &mut |role, path| {
        found.push((role, path.to_owned()));
        None
    });
    found
}

pub(super) fn visit_files(scenario: &mut Scenario, visit: Visitor<'_>) {
    // The paths of a run in pods are those of its images and mounted Secrets.
    if !launcher::is_local(scenario) {
        return;
    }
    if let Strategy::Command(command) = &mut scenario.load.strategy {
        visit_command(&mut command.run, visit);
    }
    let cluster = &mut scenario.cluster;
    let mut paths = vec![(Role::Snapshot, &mut cluster.snapshot)];
    if let Some(external) = &mut cluster.external {
        hooks(external).for_each(|line| visit_shell_line(line, visit));
        let External { cacert, cert, key, password_file, .. } = external;
        paths.extend([(Role::Certificate, cacert), (Role::Certificate, cert), (Role::Secret, key), (Role::Secret, password_file)]);
    }
    for (role, path) in paths {
        if let Some(other) = path.as_deref().and_then(Path::to_str).and_then(|path| visit(role, path)) {
            *path = Some(other.into());
        }
    }
    // All of etcd's flags that read a file are for TLS. In a container, the file would be the image's.
    for flag in cluster.flags.iter_mut().filter(|_| cluster.backend == Backend::Local) {
        if let Some((name, path)) = flag.split_once('=').filter(|(name, path)| name.ends_with("-file") && path.starts_with('/'))
            && let Some(other) = visit(if name.ends_with("key-file") { Role::Secret } else { Role::Certificate }, path)
        {
            *flag = format!("{name}={other}");
        }
    }
}

fn visit_command(words: &mut [String], visit: Visitor<'_>) {
    let Some((program, arguments)) = words.split_first_mut() else { return };
    let script = arguments.iter().position(|word| !word.starts_with('-')).filter(|_| is_interpreter(program));
    let has_shell_line = program.ends_with("sh") && script == Some(1) && arguments[0] == "-c";
    if program.contains('/')
        && let Some(other) = visit(Role::Program, program)
    {
        *program = other;
    }
    for (position, word) in arguments.iter_mut().enumerate() {
        let is_script = script == Some(position);
        if is_script && has_shell_line {
            visit_shell_line(word, visit);
            continue;
        }
        // As in `--prices=prices.json`.
        let (option, path) = word.split_at(word.find('=').filter(|_| word.starts_with('-')).map_or(0, |equals| equals + 1));
        if let Some(other) = visit(if is_script && has_script_extension(path) { Role::Script } else { Role::Argument }, path) {
            *word = format!("{option}{other}");
        }
    }
}

/// Only the script at the start of a line counts. Later words may be paths on another machine, as after `ssh`.
fn visit_shell_line(line: &mut String, visit: Visitor<'_>) {
    let mut words = line.split_whitespace();
    let (role, path) = match (words.next(), words.next()) {
        (Some(first), Some(second)) if is_interpreter(first) && has_script_extension(second) => (Role::Script, second),
        (Some(first), _) if first.contains('/') => (Role::Program, first),
        _ => return,
    };
    // Only the shell knows what a word with quotes, variables or placeholders means.
    if shell::word(path) == path
        && let Some(other) = visit(role, path)
    {
        *line = line.replacen(path, &shell::word(&other), 1);
    }
}

fn is_interpreter(program: &str) -> bool {
    let name = program.rsplit('/').next().unwrap_or(program);
    INTERPRETERS.contains(&name.trim_end_matches(|letter: char| letter.is_ascii_digit() || letter == '.'))
}

pub(super) fn has_script_extension(path: &str) -> bool {
    path.rsplit_once('.').is_some_and(|(_, extension)| SCRIPT_EXTENSIONS.contains(&extension))
}

/// The name of a program that each machine has its own copy of, such as `python3` for `.venv/bin/python3`.
pub(super) fn installed_name(program: &str) -> Option<&str> {
    let (directory, name) = program.rsplit_once('/')?;
    (directory.ends_with("bin") && program::find(name.as_ref()).is_ok()).then_some(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scenario(text: &str) -> Scenario {
        crate::scenario::parse("test", &format!("name = \"test\"\n{text}")).unwrap()
    }

    /// The scenario with `/new/` in front of every path that is certainly one.
    fn moved(text: &str) -> Scenario {
        let mut scenario = scenario(text);
        visit_files(&mut scenario, &mut |role, path| (role != Role::Argument || path.ends_with(".json")).then(|| format!("/new/{path}")));
        scenario
    }

    #[test]
    fn the_files_of_a_purchase_script_are_found_in_any_form_of_its_command() {
        let command = |words: &str| format!("load.strategy.command.run = {words}");
        for (before, after) in [
            ("['python3.12', '-u', 'buy.py', '--prices=a.json', '7']", "['python3.12', '-u', '/new/buy.py', '--prices=/new/a.json', '7']"),
            ("['bin/buy', 'a.json']", "['/new/bin/buy', '/new/a.json']"),
            ("['sh', '-c', 'python3 buy.py 2>log']", "['sh', '-c', 'python3 /new/buy.py 2>log']"),
            ("['ssh', 'host', 'buy.py']", "['ssh', 'host', 'buy.py']"),
        ] {
            assert_eq!(moved(&command(before)), scenario(&command(after)), "{before}");
        }
    }

    #[test]
    fn hooks_credentials_snapshots_and_flags_are_found() {
        let existing = "cluster.backend = 'external'\ncluster.members = 1\n[cluster.external]\nendpoints = ['https://127.0.0.1:1']\n\
                        cacert = '@ca'\ncert = '@cert'\nkey = '@key'\nuser = 'ann'\npassword_file = '@password'\n\
                        hooks = { kill = '@ops/kill {member}', start = 'sh @start.sh', pause = 'ssh m /a.sh', resume = '$HOME/resume' }";
        let started = "cluster.snapshot = '@backup.db'\ncluster.flags = ['--peer-key-file=@/key', '--log-level=info']";
        for text in [existing, started] {
            assert_eq!(moved(&text.replace('@', "")), scenario(&text.replace('@', "/new/")));
        }
    }
}
