//! `ticketcd serve` in a browser: every run, series and comparison is listed, and no link is a dead end.

use std::collections::BTreeSet;
use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

use itertools::Itertools as _;

use crate::browser::{OpenPage, PHONE, PROJECTOR};
use crate::live::keep;
use crate::support::{Running, Until, chromium, ticketcd};

/// The other pages that a page links to.
const LINKS: &str = "[...document.links].filter((link) => link.pathname !== location.pathname).map((link) => link.href)";

/// The server of `reports` in a directory, and a browser.
struct Site {
    server: Running,
    url: String,
    page: OpenPage,
}

impl Site {
    fn open(directory: &Path) -> Self {
        let mut server = ticketcd(&["serve", "--listen", "0"]).current_dir(directory).stderr(Stdio::piped()).spawn();
        let mut lines = BufReader::new(server.stderr.take().unwrap()).lines().map(Result::unwrap);
        let url = lines.find_map(|line| line.split(' ').find(|word| word.starts_with("http://")).map(str::to_owned)).unwrap();
        let page = OpenPage::open(&chromium(), "about:blank", PROJECTOR, false);
        Self { server, url, page }
    }

    /// Returns the text of the page.
    fn visit(&mut self, path: &str) -> String {
        self.page.go_to(&format!("{}{path}", self.url));
        self.page.evaluate("document.body.innerText").as_str().unwrap().to_owned()
    }

    /// The paths that the open page links to.
    fn links(&mut self) -> BTreeSet<String> {
        let links: Vec<String> = serde_json::from_value(self.page.evaluate(LINKS)).unwrap();
        links.iter().map(|link| link.strip_prefix(&self.url).unwrap_or_else(|| panic!("{link} leads away")).to_owned()).collect()
    }

    /// Opens every page that the list links to. Each must link back to the list, and otherwise only to pages in it. Returns their paths.
    fn follow_every_link(&mut self) -> BTreeSet<String> {
        self.visit("");
        let listed = self.links();
        for path in &listed {
            let text = self.visit(path);
            assert!(text.contains("Written by ticketcd"), "{path}: {text}");
            assert_eq!(self.links().difference(&listed).collect_vec(), [""], "{path}");
        }
        listed
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        let _ = self.server.kill();
        let _ = self.server.wait();
    }
}

#[test]
fn every_run_series_and_comparison_is_listed_and_leads_back() {
    let directory = tempfile::tempdir().unwrap();
    let reports = directory.path().join("reports");
    std::fs::create_dir_all(reports.join("demo")).unwrap();
    let stored = [("it/stored_sales/interrupted", "demo/a sale"), ("cluster/stored_benchmark", "kv"), ("it/stored_runs/matrix", "matrix")];
    for (source, name) in stored {
        let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests").join(source);
        assert!(Command::new("cp").arg("-R").arg(source).arg(reports.join(name)).status().unwrap().success());
    }
    let runs = ["demo/a sale", "kv", "matrix/buyers-2", "matrix/buyers-4", "matrix"];
    for run in runs {
        ticketcd(&["report", run]).current_dir(&reports).run().expect_code(0);
    }
    ticketcd(&["compare", "--force", "--html", "demo/c.html", runs[2], "--", runs[3]]).current_dir(&reports).run().expect_code(0);

    let mut site = Site::open(directory.path());
    let pages = runs.iter().map(|run| format!("{}/report.html", run.replace(' ', "%20"))).chain(["demo/c.html".to_owned()]);
    assert_eq!(site.follow_every_link(), pages.collect());

    let list = site.visit("");
    let row = |name: &str| list.lines().find(|line| line.starts_with(&format!("{name}\t"))).unwrap_or_else(|| panic!("{list}"));
    assert!(row("demo/a sale").contains("interrupted"), "{list}");
    assert!(row("kv").contains("/s\tput "), "{list}");
    for (size, picture) in [(PHONE, "list-phone.png"), (PROJECTOR, "list.png")] {
        site.page.resize(size);
        assert_eq!(site.page.layout_problems(), Vec::<String>::new(), "{size:?}");
        keep(&mut site.page, picture);
    }

    for folder in ["matrix/buyers-2", "matrix/buyers-2/"] {
        site.visit(folder);
        assert_eq!(site.links(), ["", "matrix/report.html"].map(str::to_owned).into(), "{folder}");
    }
    keep(&mut site.page, "served-report.png");
    for wrong in ["nothing", "kv/nothing/report.html", "kv/history.zst", "%FF"] {
        assert!(site.visit(wrong).contains("No such page"), "{wrong}");
        assert_eq!(site.links(), [String::new()].into(), "{wrong}");
    }
}

/// The fans of the demo come on schedule however busy the machine is, so it needs all of it.
mod alone {
    use super::*;

    #[test]
    #[ignore = "extended"]
    fn every_link_works_after_the_demo_a_matrix_and_a_comparison() {
        let directory = tempfile::tempdir().unwrap();
        let command = |arguments: &[&str]| ticketcd(arguments).current_dir(&directory);
        command(&["demo"]).run().expect_code(0);
        let matrix = command(&["run", "kv", "--vary", "clients=2,4", "--out", "reports/matrix"]);
        matrix.until(Until::Operations(500)).set(&["cluster.members=1", "objective=[]", "fault=[]"]).run().expect_code(0);
        let runs = std::fs::read_dir(directory.path().join("reports/matrix")).unwrap().map(|entry| entry.unwrap().path());
        let (one, other) = runs.filter(|path| path.is_dir()).collect_tuple().unwrap();
        command(&["compare", "--force", "--html", "reports/c.html"]).arg(one).arg("--").arg(other).run().expect_code(0);
        let pages = Site::open(directory.path()).follow_every_link();
        assert_eq!(pages.len(), 3 + 2 + 1 + 1, "{pages:?}");
    }
}
