//! A document as a list of blocks, and a writer for each output: the terminal, Markdown and HTML.
//!
//! Blocks hold plain text, which the writers escape. Where outputs differ in what they show, the code that lists the blocks checks the
//! [`Format`].

use askama::filters::{Html, escape};
use itertools::Itertools as _;
use ticketcd_base::printable;
use ticketcd_base::terminal::{Screen, TITLE};

use crate::table::{Table, Tone, plain};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Format {
    Terminal,
    Markdown,
    Html,
}

pub(crate) enum Block {
    /// The outcome, and the sentences that explain it. The `subject` is the title in Markdown, and the name for screen readers in HTML.
    Verdict { subject: String, word: String, tone: Tone, sentences: Vec<String> },
    /// The answer to the question that a command asked, and the sentences that qualify it.
    Answer { headline: String, tone: Tone, sentences: Vec<String> },
    /// Short remarks in small print, each on a line of its own.
    Notes(Vec<String>),
    /// A heading that only HTML shows.
    Heading(&'static str),
    /// The title of a section, and its first sentence without a full stop.
    Section(&'static str, String),
    /// A terminal indents it by two columns.
    Paragraph(String),
    /// A paragraph that a terminal wraps behind `lead`, such as an indentation or a number.
    Line { lead: String, text: String },
    /// A paragraph in small print.
    Aside(String),
    /// A label and its text. On a terminal, an empty label continues the one above.
    Labelled(&'static str, String),
    /// A shell command. It is never wrapped, so that it can be copied.
    Command(String),
    /// A bulleted list.
    List(Vec<String>),
    /// A table, and the number of columns by which a terminal indents it.
    Table(Table, usize),
    /// Blocks that the reader can expand. A terminal always shows them.
    Folded { summary: &'static str, is_open: bool, blocks: Vec<Block> },
    /// An empty line on a terminal.
    Gap,
    /// Text that is already laid out and escaped for its output.
    Verbatim(String),
}

pub(crate) fn labelled(lines: Vec<(&'static str, String)>) -> Vec<Block> {
    lines.into_iter().map(|(label, text)| Block::Labelled(label, text)).collect()
}

/// A table with an empty line above it, or nothing if it has no rows.
pub(crate) fn spaced_table(table: Table) -> Vec<Block> {
    if table.is_empty() { Vec::new() } else { vec![Block::Gap, Block::Table(table, 2)] }
}

/// The blocks on a terminal, where a label and the space behind it take `label_columns`.
pub(crate) fn terminal(blocks: Vec<Block>, screen: Screen, label_columns: usize) -> String {
    let write = |block| match block {
        Block::Verdict { word, tone, sentences, .. } => verdict_on_terminal(&word, tone, &sentences, screen, label_columns),
        Block::Answer { headline, sentences, .. } => {
            let headline = screen.paint(TITLE, screen.wrapped("", &headline).trim_end());
            format!("{headline}\n{}", sentences.iter().map(|sentence| screen.wrapped("", sentence)).join(""))
        }
        Block::Notes(notes) if notes.is_empty() => String::new(),
        Block::Notes(notes) => format!("\n{}", notes.iter().map(|note| screen.wrapped("", note)).join("")),
        Block::Heading(_) => String::new(),
        Block::Section(title, text) => format!("\n{}", screen.wrapped(&painted_lead(title, TITLE, label_columns, screen), &text)),
        Block::Paragraph(text) | Block::Aside(text) => screen.wrapped("  ", &text),
        Block::Line { lead, text } => screen.wrapped(&lead, &text),
        Block::Labelled(label, text) => screen.wrapped(&format!("  {label:<label_columns$}"), &text),
        Block::Command(command) => format!("{}{}\n", " ".repeat(label_columns + 4), printable::text(&command)),
        Block::List(items) => items.iter().map(|item| screen.wrapped("  - ", item)).collect(),
        Block::Table(table, indent) => table.on(screen, indent),
        Block::Folded { blocks, .. } => terminal(blocks, screen, label_columns),
        Block::Gap => "\n".to_owned(),
        Block::Verbatim(text) => text,
    };
    blocks.into_iter().map(write).collect()
}

/// A word in a style, padded to `columns`.
fn painted_lead(word: &str, style: anstyle::Style, columns: usize, screen: Screen) -> String {
    format!("  {}{}", screen.paint(style, word), " ".repeat(columns.saturating_sub(word.len())))
}

/// The verdict's word, and its sentences in one column behind it.
fn verdict_on_terminal(word: &str, tone: Tone, sentences: &[String], screen: Screen, label_columns: usize) -> String {
    let columns = label_columns.max(word.len() + 2);
    let (first, indent) = (painted_lead(&word.to_uppercase(), tone.style, columns, screen), " ".repeat(2 + columns));
    // A command at the end of a sentence gets a line of its own. If it were wrapped, it would be pasted as several commands.
    let write = |(sentence, lead): (&String, &String)| match sentence.strip_suffix('`').and_then(|text| text.split_once(": `")) {
        Some((text, command)) => format!("{}{indent}  {command}\n", screen.wrapped(lead, &format!("{text}:"))),
        None => screen.wrapped(lead, sentence),
    };
    sentences.iter().zip([&first].into_iter().chain(std::iter::repeat(&indent))).map(write).collect()
}

pub(crate) fn markdown(blocks: Vec<Block>) -> String {
    let paragraph = |text: &String| format!("{}\n\n", code_tags(text, plain));
    let mut document = String::new();
    for block in blocks {
        // A list and small print do not end with an empty line, because they often end the document.
        document.extend((!document.is_empty() && !document.ends_with("\n\n")).then_some('\n'));
        document += &match block {
            Block::Verdict { subject, word, sentences, .. } => {
                format!("## {}: {}{}", plain(&subject), paragraph(&word), sentences.iter().map(paragraph).join(""))
            }
            Block::Answer { headline, sentences, .. } => {
                format!("### {}\n\n", [headline].iter().chain(&sentences).map(|text| code_tags(text, plain)).join("\n\n"))
            }
            Block::Heading(_) | Block::Gap => String::new(),
            Block::Section(label, text) | Block::Labelled(label, text) => format!("**{label}:** {}", paragraph(&text)),
            Block::Paragraph(text) | Block::Line { text, .. } => paragraph(&text),
            Block::Aside(text) => code_tags(&text, plain) + "\n",
            Block::Command(command) => format!("    {}\n\n", printable::text(&command)),
            Block::List(items) | Block::Notes(items) => items.iter().map(|item| format!("- {}\n", code_tags(item, plain))).collect(),
            Block::Table(table, _) => table.markdown(),
            Block::Folded { summary, blocks, .. } => format!("<details><summary>{summary}</summary>\n\n{}</details>\n\n", markdown(blocks)),
            Block::Verbatim(text) => text,
        };
    }
    document
}

/// The blocks as a part of a page. Each block but the verdict, which comes first, begins with a line break.
pub(crate) fn html(blocks: Vec<Block>) -> String {
    let paragraph = |text: &String| format!("\n<p>{}</p>", escape_html(text));
    let write = |block| match block {
        Block::Verdict { subject, word, tone: Tone { class, .. }, sentences } => {
            let (subject, word, sentences) = (escape_html(&subject), escape_html(&word), sentences.iter().map(paragraph).join(""));
            format!("<section class=\"verdict {class}\" aria-label=\"{subject}\">\n<strong>{word}</strong>{sentences}\n</section>")
        }
        Block::Answer { headline, tone: Tone { class, .. }, sentences } => {
            let (headline, rest) = (with_code(&headline), sentences.iter().map(|text| format!("\n<p>{}</p>", with_code(text))).join(""));
            format!("<section class=\"verdict {class}\" aria-label=\"Answer\">\n<p class=\"headline\">{headline}</p>{rest}\n</section>")
        }
        Block::Notes(notes) => notes.iter().map(|note| format!("\n<p class=\"note\">{}</p>", with_code(note))).join(""),
        Block::Heading(title) => format!("\n\n<h2>{title}</h2>"),
        Block::Section(title, text) => format!("\n<h2 id=\"{}\">{title}</h2>{}", title.to_lowercase(), paragraph(&(text + "."))),
        Block::Paragraph(text) | Block::Line { text, .. } => paragraph(&text),
        Block::Aside(text) => format!("\n<p class=\"soft\">{}</p>", escape_html(&text)),
        Block::Labelled(label, text) => format!("\n<p><b>{label}:</b> {}</p>", with_code(&text)),
        Block::List(items) => {
            format!("\n<ul>\n{}</ul>", items.iter().map(|item| format!("<li>{}</li>\n", escape_html(item))).join(""))
        }
        Block::Command(command) => format!("\n<pre class=\"scroll\">{}</pre>", escape_html(&command)),
        Block::Table(table, _) => format!("\n{table}"),
        Block::Folded { summary, is_open, blocks } => {
            format!("\n<details{}><summary>{summary}</summary>{}\n</details>", if is_open { " open" } else { "" }, html(blocks))
        }
        Block::Gap => String::new(),
        Block::Verbatim(text) => format!("\n{text}"),
    };
    blocks.into_iter().map(write).collect()
}

pub(crate) fn escape_html(text: &str) -> String {
    let Ok(escaped) = escape(text, Html);
    escaped.to_string()
}

/// A sentence as HTML, with what it has between backticks set as code.
pub(crate) fn with_code(sentence: &str) -> String {
    code_tags(sentence, escape_html)
}

fn code_tags(sentence: &str, escape: fn(&str) -> String) -> String {
    if sentence.matches('`').count() % 2 == 1 {
        return escape(sentence);
    }
    let parts = sentence.split('`').map(escape).enumerate();
    parts.map(|(index, part)| if index % 2 == 1 { format!("<code>{part}</code>") } else { part }).collect()
}
