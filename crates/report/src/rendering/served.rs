//! What a server adds to the stored pages. A page on disk cannot know where it is listed, or that it is shown away from its directory.

use std::path::Path;

use askama::Template;
use ticketcd_base::printable;

pub use super::folder::comparison_title;
use super::index::link;

#[derive(Template)]
#[template(
    ext = "html",
    source = r#"<p id="way-back" class="note"><a href="{{ root }}">All runs</a>
{%- if let Some(series) = series %} › <a href="{{ root }}{{ self::link(series) }}">{% if series.is_empty() %}The series{% else %}{{ series }}{% endif %}</a>{% endif %}</p>"#
)]
struct WayBack<'page> {
    root: &'page str,
    series: Option<&'page str>,
}

#[derive(Template)]
#[template(ext = "html", source = r#"<p id="saved-as" class="note">The run is over. This report is saved as <code>{{ path }}</code>.</p>"#)]
struct SavedAs<'page> {
    path: &'page str,
}

#[derive(Template)]
#[template(path = "missing.html")]
struct Missing<'page> {
    root: &'page str,
    is_of_run: bool,
}

/// The page with links to the list of runs, which is at the relative address `root`, and to the directory of its series.
pub fn with_way_back(page: &[u8], root: &str, series: Option<&str>) -> String {
    with_first_line(page, &WayBack { root, series }.to_string())
}

/// The report with a line that says where its file is.
pub fn with_location(report: &[u8], file: &Path) -> String {
    with_first_line(report, &SavedAs { path: &file.display().to_string() }.to_string())
}

/// The page for an address that leads nowhere. `is_of_run` means that there is a run, which lacks its report.
pub fn missing_page(root: &str, is_of_run: bool) -> String {
    Missing { root, is_of_run }.to_string()
}

fn with_first_line(page: &[u8], line: &str) -> String {
    String::from_utf8_lossy(page).replacen("<body>", &format!("<body>\n{}", printable::text(line)), 1)
}
