//! Every `ticketcd …` command of the documentation works as printed: the command line accepts it, the files it names exist, and
//! the queries of the documentation find something in the dataset that it loads.

use std::path::Path;

use clap::Parser;
use ticketcd::cli::Cli;
use ticketcd::scenario::{self, types};
use ticketcd_model::Keyspace;
use ticketcd_shop::dataset::Dataset;

use crate::support::manual::{pages, value, words};

/// The command lines in the `sh` blocks of a page, comments removed.
fn commands(page: &str) -> Vec<Vec<String>> {
    let blocks = page.split("```sh\n").skip(1).filter_map(|rest| rest.split("```").next());
    let lines = blocks.flat_map(str::lines).filter(|line| line.starts_with("ticketcd "));
    lines.map(words).collect()
}

/// The file in the repository that a page copies to this name, if it does.
fn copied_file<'page>(page: &'page str, name: &str) -> Option<&'page str> {
    let mut copies = page.lines().filter_map(|line| line.strip_prefix("cp ")?.split_once(' '));
    copies.find(|(_, to)| *to == name).map(|(from, _)| from)
}

#[test]
fn the_tutorial_shows_the_scenario_that_it_copies() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let page = std::fs::read_to_string(root.join("docs/tutorial.md")).unwrap();
    let scenario = std::fs::read_to_string(root.join(copied_file(&page, "mine.toml").unwrap())).unwrap();
    assert!(page.contains(&format!("```toml\n{scenario}```")), "the tutorial differs from its example:\n{scenario}");
}

#[test]
fn the_index_links_to_every_page() {
    let index = std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/README.md")).unwrap();
    for (name, _) in pages() {
        if let Some(link) = name.strip_prefix("docs/").filter(|link| *link != "README.md") {
            assert!(index.contains(&format!("]({link})")), "docs/README.md does not link to {link}");
        }
    }
}

#[test]
fn every_documented_command_line_is_accepted() {
    let mut count = 0;
    for (name, page) in pages() {
        for command in commands(&page) {
            count += 1;
            if let Err(error) = Cli::try_parse_from(&command) {
                let is_help = matches!(error.kind(), clap::error::ErrorKind::DisplayHelp | clap::error::ErrorKind::DisplayVersion);
                assert!(is_help, "{name}: {command:?}\n{error}");
            }
        }
    }
    assert!(count >= 25, "{count} commands were found");
}

#[test]
fn every_documented_command_inside_a_sentence_is_accepted() {
    for (name, page) in pages() {
        // Those with a placeholder are shapes and not commands.
        let inline = page.split('`').skip(1).step_by(2).filter(|code| code.starts_with("ticketcd ") && !code.contains('\n'));
        for command in inline.map(words).filter(|words| words.iter().all(|word| !word.contains('…'))) {
            if let Err(error) = Cli::try_parse_from(&command) {
                use clap::error::ErrorKind;
                // A command that a sentence names without its arguments, or with a word that stands for a value.
                let is_shape = command.iter().any(|word| word.len() > 2 && word.chars().all(|letter| letter.is_ascii_uppercase()));
                let is_named = is_shape && matches!(error.kind(), ErrorKind::InvalidValue | ErrorKind::ValueValidation)
                    || matches!(
                        error.kind(),
                        ErrorKind::MissingRequiredArgument
                            | ErrorKind::MissingSubcommand
                            | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand
                            | ErrorKind::DisplayHelp
                    );
                assert!(is_named, "{name}: {command:?}\n{error}");
            }
        }
    }
}

#[test]
fn documented_scenarios_overrides_and_files_exist() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    for (name, page) in pages() {
        for command in commands(&page) {
            if command.get(1).is_some_and(|verb| verb == "run") {
                let overrides = command.iter().zip(command.iter().skip(1)).filter(|(flag, _)| *flag == "--set");
                let mut overrides: Vec<String> = overrides.map(|(_, change)| change.clone()).collect();
                // A setting may have an effect only in one variant of a matrix.
                let varied = value(&command, "--vary")
                    .and_then(|varied| varied.split_once('='))
                    .filter(|(key, _)| key.starts_with("load.housekeeping."));
                overrides.extend(varied.and_then(|(key, values)| Some(format!("{key}={}", values.rsplit(',').next()?))));
                let source =
                    copied_file(&page, &command[2]).map_or_else(|| command[2].clone(), |file| root.join(file).display().to_string());
                for strategy in value(&command, "--strategy").unwrap_or_default().split(',') {
                    let mut overrides = overrides.clone();
                    overrides.extend((!strategy.is_empty()).then(|| format!("load.strategy={strategy:?}")));
                    scenario::load(&source, &overrides).unwrap_or_else(|error| panic!("{name}: {command:?}\n{error}"));
                }
            }
            for file in command.iter().filter(|word| word.starts_with("docs/")) {
                assert!(root.join(file).exists(), "{name}: {command:?} names {file}, which does not exist");
            }
            for made in command.iter().filter(|word| word.starts_with("reports/")) {
                let is_in = |out: &str| Path::new(made).starts_with(out);
                let is_made = commands(&page).iter().any(|command| value(command, "--out").is_some_and(is_in));
                assert!(is_made, "{name}: {command:?} names {made}, which no command before it writes");
            }
        }
    }
}

#[test]
fn every_override_inside_a_sentence_is_accepted() {
    for (name, page) in pages() {
        let inline = page.split('`').skip(1).step_by(2).filter(|code| code.starts_with("--set ") && !code.contains('…'));
        for code in inline.filter(|code| !code.contains("KEY")) {
            let overrides: Vec<String> = words(code).into_iter().filter(|word| word != "--set").collect();
            let base = if code.contains("load.workload.kv") { "kv" } else { "quickstart" };
            scenario::load(base, &overrides).unwrap_or_else(|error| panic!("{name}: {code}\n{error}"));
        }
    }
}

#[test]
fn documented_queries_find_something_in_the_documented_dataset() {
    for (name, page) in pages().into_iter().filter(|(name, _)| name == "docs/reference/shop.md") {
        let commands = commands(&page);
        let verbs = |command: &[String]| command.iter().skip(1).take(2).cloned().collect::<Vec<_>>().join(" ");
        let load = commands.iter().find(|command| verbs(command) == "dataset load").unwrap();
        let number = |flag| value(load, flag).unwrap().parse().unwrap();
        let spec = types::Dataset { users: number("--users"), events: number("--events"), ..types::Dataset::default() };
        let seed = value(load, "--seed").map_or(1, |seed| seed.parse().unwrap());
        let catalogue = Dataset::generate(&spec, seed, &Keyspace::new("ticketcd/")).unwrap().catalogue;
        let (mut searches, mut purchases, mut bought) = (0, 0, 0);
        for command in &commands {
            match verbs(command).as_str() {
                "query search" => {
                    searches += 1;
                    let (kind, text) = (value(command, "--type").unwrap(), value(command, "--text").unwrap());
                    let found = catalogue.types.iter().any(|known| known == kind);
                    assert!(found, "{name}: there is no event of type {kind}; there are {:?}", catalogue.types);
                    assert!(catalogue.words.iter().any(|word| word.starts_with(text)), "{name}: no word begins with {text}");
                }
                "query purchases" => {
                    purchases += 1;
                    assert!(catalogue.users.contains(&command[3]), "{name}: there is no user {}", command[3]);
                }
                verbs if verbs.starts_with("buy ") => {
                    bought += 1;
                    let event = catalogue.events.iter().find(|event| event.id == command[2]);
                    let event = event.unwrap_or_else(|| panic!("{name}: there is no event {}", command[2]));
                    let buyer = value(command, "--buyer").unwrap();
                    assert!(catalogue.users.iter().any(|user| user == buyer), "{name}: there is no user {buyer}");
                    for (kind, quantity) in command.iter().filter_map(|word| word.split_once('=')) {
                        let ticket = event.kinds.iter().find(|ticket| ticket.kind == kind);
                        let ticket = ticket.unwrap_or_else(|| panic!("{name}: the event has no tickets of type {kind}"));
                        assert!(ticket.total >= quantity.parse().unwrap(), "{name}: {kind}={quantity} is more than there are");
                    }
                }
                _ => {}
            }
        }
        assert_eq!((searches, purchases, bought), (1, 1, 1), "{name}");
    }
}

/// The anchors that a page has: its headings as they are linked to.
fn anchors(page: &str) -> Vec<String> {
    let headings = page.lines().filter_map(|line| line.strip_prefix('#')).map(|line| line.trim_start_matches('#').trim());
    let mut anchors: Vec<String> = Vec::new();
    for heading in headings {
        let kept = heading.to_lowercase().chars().filter(|letter| letter.is_alphanumeric() || " -_".contains(*letter)).collect::<String>();
        let anchor = kept.replace(' ', "-");
        let repeated = anchors.iter().filter(|other| **other == anchor).count();
        // One that repeats an earlier one is linked to with a number.
        let numbered = format!("{anchor}-{repeated}");
        anchors.push(anchor);
        anchors.extend((repeated > 0).then_some(numbered));
    }
    anchors
}

#[test]
fn every_link_leads_somewhere() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let others = ["CONTRIBUTING.md", "CHANGELOG.md", "reports/README.md"];
    let others = others.map(|name| (name.to_owned(), std::fs::read_to_string(root.join(name)).unwrap()));
    let mut count = 0;
    for (name, page) in pages().into_iter().chain(others) {
        let links = page.split("](").skip(1).filter_map(|rest| rest.split_once(')')).map(|(link, _)| link);
        for link in links.filter(|link| !link.contains("://")) {
            count += 1;
            let (file, anchor) = link.split_once('#').map_or((link, None), |(file, anchor)| (file, Some(anchor)));
            let target = if file.is_empty() { root.join(&name) } else { root.join(&name).parent().unwrap().join(file) };
            assert!(target.exists(), "{name} links to {link}, which does not exist");
            if let Some(anchor) = anchor {
                let linked = std::fs::read_to_string(&target).unwrap();
                assert!(anchors(&linked).iter().any(|known| known == anchor), "{name} links to {link}, which has no such heading");
            }
        }
    }
    assert!(count >= 50, "{count} links were found");
}
