//! The house rules that a compiler does not enforce.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use regex::Regex;

/// The modules that all parts share, each of which uses only those before it.
const OF_BASE: &[&str] = &["platform", "printable", "terminal", "settings"];

/// The folders of the report, each of which uses only those before it, and numbers and tables.
const OF_REPORT: &[&str] = &["measuring", "deciding", "facts", "rendering", "writing"];

/// The modules of the packages that work with a cluster, each of which uses only those before it in its package.
const OF_CLIENT: &[&str] = &["space", "record", "etcd", "gate"];
const OF_SHOP: &[&str] = &["shop", "dataset", "web"];
const OF_TESTBED: &[&str] = &["bolt", "protocol", "net", "release", "snapshot", "testbed", "fault"];

/// The modules of the program, each of which uses only those before it.
const OF_PROGRAM: &[&str] = &["tasks", "classroom", "scenario", "drivers", "live", "run", "hunt", "cli"];

/// The packages, each of which uses only those before it; the program comes last.
const CRATES: [&str; 12] = ["history", "model", "base", "wire", "client", "proxy", "shop", "load", "judge", "synth", "report", "testbed"];

/// A file longer than this holds more than one concept.
const LINES_MAX: usize = 800;

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

fn rust_files(directory: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    let mut open = vec![directory.to_owned()];
    while let Some(directory) = open.pop() {
        for entry in fs::read_dir(&directory).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                open.push(path);
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                files.push(path);
            }
        }
    }
    files.sort();
    files
}

fn files_containing(directory: &Path, text: &str) -> Vec<PathBuf> {
    rust_files(directory).into_iter().filter(|file| fs::read_to_string(file).unwrap().contains(text)).collect()
}

/// The modules of the program that a file names, wherever it does: `use crate::x`, `crate::x::y`, `use crate::{x, y}`.
fn named_modules(source: &str) -> Vec<String> {
    let code: String = source.lines().filter(|line| !line.trim_start().starts_with("//")).collect::<Vec<_>>().join("\n");
    let mut modules = Vec::new();
    for (start, _) in code.match_indices("crate::") {
        let rest = &code[start + "crate::".len()..];
        let list = match rest.strip_prefix('{') {
            Some(group) => top_level_names(group),
            None => vec![leading_name(rest)],
        };
        modules.extend(list.into_iter().filter(|name| !name.is_empty()));
    }
    modules
}

fn leading_name(text: &str) -> String {
    text.chars().take_while(|letter| letter.is_alphanumeric() || *letter == '_').collect()
}

fn top_level_names(group: &str) -> Vec<String> {
    let mut depth = 0;
    let mut names = vec![String::new()];
    for letter in group.chars() {
        match letter {
            '{' => depth += 1,
            '}' if depth == 0 => break,
            '}' => depth -= 1,
            ',' if depth == 0 => names.push(String::new()),
            _ if depth == 0 => names.last_mut().unwrap().push(letter),
            _ => {}
        }
    }
    names.iter().map(|name| leading_name(name.trim())).collect()
}

#[test]
fn every_module_uses_only_those_before_it() {
    let packages = [
        ("crates/base/src", OF_BASE),
        ("crates/client/src", OF_CLIENT),
        ("crates/shop/src", OF_SHOP),
        ("crates/testbed/src", OF_TESTBED),
        ("src", OF_PROGRAM),
    ];
    for (source, order) in packages {
        for (position, module) in order.iter().enumerate() {
            let files = rust_files(&root().join(source).join(module));
            assert!(!files.is_empty(), "{source}/{module} was not found");
            for file in files {
                for named in named_modules(&fs::read_to_string(&file).unwrap()) {
                    let allowed = order[..=position].contains(&named.as_str());
                    assert!(allowed, "{} uses crate::{named}, which does not come before {module}", file.display());
                }
            }
        }
        let folders = fs::read_dir(root().join(source)).unwrap().map(|entry| entry.unwrap().path()).filter(|path| path.is_dir());
        let folders: BTreeSet<String> = folders.map(|path| path.file_name().unwrap().to_str().unwrap().to_owned()).collect();
        assert_eq!(folders, order.iter().map(|module| (*module).to_owned()).collect(), "every module has its place in the order");
    }
}

/// The packages that a manifest names under `[dependencies]`.
fn dependencies(manifest: &Path) -> Vec<String> {
    let manifest: toml::Table = fs::read_to_string(manifest).unwrap().parse().unwrap();
    manifest["dependencies"].as_table().unwrap().keys().cloned().collect()
}

#[test]
fn every_crate_uses_only_those_before_it() {
    for (position, name) in CRATES.iter().enumerate() {
        let dependencies = dependencies(&root().join("crates").join(name).join("Cargo.toml"));
        for used in dependencies.iter().filter_map(|dependency| dependency.strip_prefix("ticketcd-")) {
            assert!(CRATES[..position].contains(&used), "crates/{name} depends on ticketcd-{used}, which does not come before it");
        }
        for foreign in ["tokio", "etcd-client", "tonic", "ticketcd"] {
            // Who judges a record, makes one or reports on it needs no cluster.
            assert!(
                ["wire", "client", "proxy", "shop", "load", "testbed"].contains(name)
                    || !dependencies.iter().any(|dependency| dependency == foreign),
                "crates/{name} depends on {foreign}"
            );
        }
    }
    let folders: BTreeSet<String> =
        fs::read_dir(root().join("crates")).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    assert_eq!(folders, CRATES.map(str::to_owned).into(), "every crate has its place in the order");
}

/// An entry that only steers the features or the version of another library is a trick that the next update breaks.
#[test]
fn every_dependency_is_used_by_its_package() {
    for package in CRATES.map(|name| root().join("crates").join(name)).into_iter().chain([root().to_owned()]) {
        let source: String = rust_files(&package.join("src")).iter().map(|file| fs::read_to_string(file).unwrap()).collect();
        let words: BTreeSet<&str> = source.split(|letter: char| !letter.is_alphanumeric() && letter != '_').collect();
        for dependency in dependencies(&package.join("Cargo.toml")) {
            assert!(words.contains(dependency.replace('-', "_").as_str()), "{} does not use {dependency}", package.display());
        }
    }
}

/// Whether a module of this name is compiled only for tests.
fn is_of_tests(name: &str) -> bool {
    name.ends_with("tests") || ["known_answers", "testing", "properties"].contains(&name)
}

/// The modules that each top-level module of a crate uses, tests apart.
fn module_uses(crate_source: &Path) -> BTreeMap<String, BTreeSet<String>> {
    module_uses_within(crate_source, None)
}

/// The same for the modules of one folder of a crate.
fn module_uses_within(crate_source: &Path, folder: Option<&str>) -> BTreeMap<String, BTreeSet<String>> {
    let (directory, top) = folder.map_or((crate_source.to_owned(), "lib"), |folder| (crate_source.join(folder), "mod"));
    let reexports = reexports(&fs::read_to_string(directory.join(top).with_extension("rs")).unwrap());
    let mut uses: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for file in rust_files(&directory) {
        let relative = file.strip_prefix(&directory).unwrap().with_extension("");
        let mut path: Vec<&str> = relative.iter().map(|part| part.to_str().unwrap()).collect();
        if path == [top] || path.iter().any(|name| is_of_tests(name)) {
            continue;
        }
        if path.last() == Some(&"mod") {
            path.pop();
        }
        let source = fs::read_to_string(&file).unwrap();
        let source = source.split("#[cfg(test)]\nmod tests {").next().unwrap();
        let source = folder.map_or(source.to_owned(), |folder| source.replace(&format!("crate::{folder}::"), "crate::"));
        let to_crate = source.replace(&"super::".repeat(path.len()), "crate::");
        let named = named_modules(&to_crate).into_iter().map(|name| reexports.get(&name).cloned().unwrap_or(name));
        uses.entry(path[0].to_owned()).or_default().extend(named.filter(|name| name != path[0]));
    }
    uses
}

/// The items that a crate's root takes from its modules, by name.
fn reexports(lib: &str) -> BTreeMap<String, String> {
    let code = lib.lines().filter(|line| !line.trim_start().starts_with("//")).collect::<Vec<_>>().join("\n");
    let uses = code.split("use ").skip(1).filter_map(|rest| rest.split(';').next()?.split_once("::"));
    let items = |(module, items): (&str, &str)| {
        let items = match items.strip_prefix('{') {
            Some(group) => top_level_names(group),
            None => vec![leading_name(items)],
        };
        items.into_iter().map(|item| (item, module.to_owned())).collect::<Vec<_>>()
    };
    // `use super::…` is in an inline module that keeps an old name, and would hide every use of the module that it names.
    uses.filter(|(module, _)| *module != "super").flat_map(items).collect()
}

/// The modules that are left when each is taken away that uses none of the others.
fn circle(mut uses: BTreeMap<String, BTreeSet<String>>) -> BTreeMap<String, BTreeSet<String>> {
    loop {
        let modules: BTreeSet<String> = uses.keys().cloned().collect();
        uses.values_mut().for_each(|used| used.retain(|module| modules.contains(module)));
        uses.retain(|_, used| !used.is_empty());
        if uses.len() == modules.len() {
            return uses;
        }
    }
}

#[test]
fn the_modules_of_a_crate_form_no_circle() {
    let mut found_an_import = false;
    for name in CRATES {
        let uses = module_uses(&root().join("crates").join(name).join("src"));
        assert!(!uses.is_empty(), "the modules of {name} were not found");
        found_an_import |= uses.values().any(|used| !used.is_empty());
        let circle = circle(uses);
        assert!(circle.is_empty(), "modules of crates/{name} use each other in a circle: {circle:#?}");
    }
    assert!(found_an_import, "no imports between modules were found in any crate");
}

/// Starting and breaking a cluster must not depend on how its history is checked.
#[test]
fn the_testbed_does_not_depend_on_the_judge() {
    let dependencies = dependencies(&root().join("crates/testbed/Cargo.toml"));
    assert!(!dependencies.iter().any(|dependency| dependency == "ticketcd-judge"), "crates/testbed depends on ticketcd-judge");
}

/// The shop is one workload among several, so the other workloads and the code that drives them must work without it.
#[test]
fn only_the_shop_workload_and_the_table_of_workloads_use_the_shop() {
    let source = root().join("crates/load/src");
    let mut users = files_containing(&source, "ticketcd_shop");
    assert!(!users.is_empty(), "the shop workload was not found");
    users.retain(|file| !file.starts_with(source.join("shop")) && *file != source.join("table.rs"));
    assert!(users.is_empty(), "these files use ticketcd_shop: {users:#?}");
}

#[test]
fn the_report_measures_then_decides_then_renders() {
    let source = root().join("crates/report/src");
    let uses = module_uses(&source);
    for (position, folder) in OF_REPORT.iter().enumerate() {
        let later: Vec<_> = OF_REPORT[position + 1..].iter().filter(|later| uses[*folder].contains(**later)).collect();
        assert!(later.is_empty(), "{folder} uses {later:?}");
        let within = module_uses_within(&source, Some(folder));
        assert!(!within.is_empty(), "the modules of {folder} were not found");
        assert_eq!(circle(within), BTreeMap::new(), "modules of {folder} use each other in a circle");
    }
}

/// The lines of the product's code in these folders that match, each as `path:number: line`. Tests and comments are left out.
fn matching_lines(folders: &[&str], pattern: &Regex) -> Vec<String> {
    let is_test = |part: &std::ffi::OsStr| is_of_tests(part.to_str().unwrap().trim_end_matches(".rs"));
    let mut found = Vec::new();
    for file in folders.iter().flat_map(|folder| rust_files(&root().join(folder))) {
        let (path, source) = (file.strip_prefix(root()).unwrap(), fs::read_to_string(&file).unwrap());
        let code = source.split("#[cfg(test)]\nmod tests {").next().filter(|_| !path.iter().any(is_test)).unwrap_or_default();
        let lines = (1..).zip(code.lines().map(str::trim)).filter(|(_, line)| !line.starts_with("//") && pattern.is_match(line));
        found.extend(lines.map(|(number, line)| format!("{}:{number}: {line}", path.display())));
    }
    found
}

/// The names through which code can reach a run's raw result. `Facts` keeps its own reference private.
fn raw_result() -> Regex {
    Regex::new(r"\b(RunResult|RunFacts|LoadResult|FaultResult|Stored|read_result|read_matrix_and_runs)\b|build::Report\b|\.result\b")
        .unwrap()
}

/// An output that reads the result decides again what to say, and sooner or later contradicts the others.
#[test]
fn the_outputs_and_the_slides_see_only_facts() {
    let found = matching_lines(&["crates/report/src/rendering", "src/live/lesson"], &raw_result());
    assert!(found.is_empty(), "add a fact in crates/report/src/facts instead: {found:#?}");
}

/// A search for words, or any search in something that is named like a sentence.
fn sentence_search() -> Regex {
    let method =
        r"\.(contains|starts_with|ends_with|strip_prefix|strip_suffix|r?find|r?split_once|replacen?|matches|trim_(start|end)_matches)\(";
    let words = r#"&?(format!\()?"[^"]*([a-z] | [a-z])[^"]*""#;
    let sentence = r"\b(sentence|headline|caption|blame|reason|note|remark|advice|explanation)";
    Regex::new(&format!("{method}{words}|{sentence}{method}")).unwrap()
}

/// The files that may search text, because it is not a sentence of ours that says what happened.
const SEARCHERS: [(&str, &str); 12] = [
    ("crates/report/src/deciding/statement/notes.rs", "trims a full stop before it quotes a reason"),
    ("crates/report/src/measuring/coverage_points.rs", "reads etcd's log"),
    ("crates/report/src/measuring/disk_latency.rs", "formats a number"),
    ("crates/report/src/measuring/failures.rs", "looks for etcd's error in what a user's script reported"),
    ("crates/report/src/rendering/document.rs", "lays out the commands that a text quotes"),
    ("crates/report/src/rendering/index.rs", "recognises a page that any release may have written"),
    ("crates/report/src/rendering/junit.rs", "removes an XML attribute"),
    ("crates/report/src/rendering/program.rs", "trims a full stop before it quotes a user's reason"),
    ("src/cli/compare.rs", "parses a user's argument"),
    ("src/live/lesson/outcome.rs", "removes Markdown's quotes"),
    ("src/live/server.rs", "parses an HTTP header"),
    ("src/scenario/", "parses and writes scenario files"),
];

/// Code that finds out what happened from our own English breaks, silently, when somebody rewords it.
#[test]
fn no_code_searches_a_sentence() {
    let folders = ["crates/report/src", "crates/judge/src/core", "crates/judge/src/explain", "crates/judge/src/shop", "src"];
    let mut found = matching_lines(&folders, &sentence_search());
    for (file, reason) in SEARCHERS {
        assert!(found.iter().any(|line| line.starts_with(file)), "{file} no longer {reason}");
        found.retain(|line| !line.starts_with(file));
    }
    assert!(found.is_empty(), "keep what the sentence was made from in a type instead: {found:#?}");
}

#[test]
fn a_raw_result_and_a_search_in_a_sentence_are_found() {
    for line in ["fn tile(result: &RunResult) {", "let sold = run.result.load.sold;"] {
        assert!(raw_result().is_match(line), "{line}");
    }
    for line in [r#"text.contains("was sold twice")"#, r#"line.starts_with(&format!("Fault {number}"))"#, "headline.find(SCOPE)"] {
        assert!(sentence_search().is_match(line), "{line}");
    }
    assert!(!raw_result().is_match("facts.tickets()") && !sentence_search().is_match(r#"key.starts_with("load.")"#));
}

#[test]
fn only_the_table_of_backends_names_one() {
    const BACKENDS: [&str; 4] = ["local", "docker", "external", "kubernetes"];
    let uses = module_uses_within(&root().join("crates/testbed/src"), Some("testbed"));
    for (module, used) in &uses {
        let named: Vec<&str> = BACKENDS.into_iter().filter(|backend| used.contains(*backend)).collect();
        assert_eq!(named, if module == "backends" { &BACKENDS[..] } else { &[] }, "{module}");
    }
}

/// What breaks this does not compile on macOS, or is silently wrong there.
#[test]
fn only_the_platform_uses_what_only_linux_has() {
    let sources = CRATES.map(|name| root().join("crates").join(name).join("src")).into_iter().chain([root().join("src")]);
    let files = sources.flat_map(|source| rust_files(&source));
    for file in files.filter(|file| !file.starts_with(root().join("crates/base/src/platform"))) {
        let source = fs::read_to_string(&file).unwrap();
        for name in ["\"/proc", "\"/sys/", "prctl", "nix::mount", "cfg(target_os"] {
            assert!(!source.contains(name), "{} uses {name}", file.display());
        }
    }
}

/// Any history of etcd can be judged, whether a shop made it or not.
#[test]
fn what_judges_etcd_knows_no_shop() {
    let uses = module_uses(&root().join("crates/judge/src"));
    for module in ["core", "etcd", "explain", "linearizability"] {
        assert!(!uses[module].contains("shop"), "{module} of crates/judge uses its shop: {:?}", uses[module]);
    }
}

/// Tests start the binary with `support::ticketcd`, so that every failure shows the command and its output.
#[test]
fn only_the_support_module_locates_the_binary() {
    // Written in two parts so that this file does not contain it.
    let variable = concat!("CARGO_BIN_", "EXE_ticketcd");
    assert_eq!(files_containing(&root().join("tests"), variable), [root().join("tests/support/program.rs")]);
}

#[test]
fn a_circle_of_modules_is_found() {
    let uses = |list: &[(&str, &[&str])]| {
        list.iter().map(|(module, used)| (module.to_string(), used.iter().map(|name| name.to_string()).collect())).collect()
    };
    assert!(circle(uses(&[("a", &["b", "c"]), ("b", &["c"]), ("c", &[])])).is_empty());
    assert_eq!(circle(uses(&[("a", &["b"]), ("b", &["c"]), ("c", &["b"]), ("d", &[])])).len(), 3);
    assert_eq!(reexports("pub use plan::{Plan, Step};\nuse draw::Draw;")["Step"], "plan");
}

#[test]
fn no_file_holds_more_than_one_concept() {
    let files: Vec<PathBuf> = ["src", "crates", "tests", "benches"].iter().flat_map(|folder| rust_files(&root().join(folder))).collect();
    assert!(files.len() > 50, "the files were not found");
    for file in files {
        let lines = fs::read_to_string(&file).unwrap().lines().count();
        assert!(lines <= LINES_MAX, "{} has {lines} lines", file.display());
    }
}

#[test]
fn modules_are_found_in_groups_and_paths() {
    let source = "use crate::{fault::Plan, load::{self, drive}};\n// crate::comment\nlet x = crate::report::build();";
    assert_eq!(named_modules(source), ["fault", "load", "report"]);
}

/// A new kind of run must not need a new case in every check and sentence.
#[test]
fn the_checks_and_the_report_ask_for_evidence_and_not_for_the_kind_of_run() {
    for source in ["crates/judge/src", "crates/report/src"] {
        for question in ["web_shop()", "is_web_shop", "program.is_some()", "program.is_none()"] {
            assert_eq!(files_containing(&root().join(source), question), [] as [PathBuf; 0], "use `sources()` instead of {question}");
        }
    }
}

/// A short load that ends by the clock does too little on a busy machine. `Until::Elapsed` is the way to ask for one, with a reason.
#[test]
fn no_test_ends_a_short_load_by_the_clock_without_a_reason() {
    let short_duration = Regex::new(r#"(\bduration ?= ?|--duration",? |--duration )[\\"']*(\d+ms|[1-5]?\d(\.\d+)?s|\{\w*\}s)"#).unwrap();
    let mut found = Vec::new();
    for file in ["tests/cluster", "tests/kubernetes"].iter().flat_map(|folder| rust_files(&root().join(folder))) {
        // Neither a refused command nor a dry run starts a load.
        if file.ends_with("smoke/bad_input.rs") {
            continue;
        }
        for (line, number) in fs::read_to_string(&file).unwrap().lines().zip(1..) {
            if short_duration.is_match(line) && !line.contains("dry") {
                found.push(format!("{}:{number}", file.display()));
            }
        }
    }
    assert!(found.is_empty(), "use `.until(…)` from tests/support/short_run.rs in these lines: {found:#?}");
}
