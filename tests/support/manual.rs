//! Reads the pages of the manual and the commands in them.

use std::path::Path;

/// Every page, by its path.
pub fn pages() -> Vec<(String, String)> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let folders = ["docs", "docs/guides", "docs/reference"];
    let docs = folders.into_iter().flat_map(|folder| std::fs::read_dir(root.join(folder)).unwrap()).map(|entry| entry.unwrap().path());
    let pages = docs.filter(|path| path.extension().is_some_and(|extension| extension == "md")).chain([root.join("README.md")]);
    let page = |path: std::path::PathBuf| {
        let name = path.strip_prefix(root).unwrap().display().to_string();
        (name, std::fs::read_to_string(path).unwrap())
    };
    let mut pages: Vec<_> = pages.map(page).collect();
    pages.sort();
    pages
}

/// The words of a command line as a shell splits them: quotes hold words together, ` #` begins a comment, ` >` a redirection.
pub fn words(line: &str) -> Vec<String> {
    let (mut words, mut word, mut quote) = (Vec::new(), None::<String>, None);
    for letter in line.chars() {
        match (quote, letter) {
            (None, '#' | '>') if word.is_none() => break,
            (None, '\'' | '"') => {
                quote = Some(letter);
                word.get_or_insert_default();
            }
            (Some(open), letter) if open == letter => quote = None,
            (None, ' ') => words.extend(word.take()),
            (_, letter) => word.get_or_insert_default().push(letter),
        }
    }
    words.extend(word);
    words
}

/// The value after a flag.
pub fn value<'words>(command: &'words [String], flag: &str) -> Option<&'words str> {
    command.iter().position(|word| word == flag).and_then(|at| command.get(at + 1)).map(String::as_str)
}
