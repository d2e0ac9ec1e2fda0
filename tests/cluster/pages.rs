//! The pages as a browser shows them: opened in headless Chromium they log nothing to the console, request nothing from a network,
//! have their charts, and fit a projector and a phone.

use std::fs::{self, File};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use ticketcd_history::event::Event;
use ticketcd_history::integrity::Tail;
use ticketcd_history::invalid::{Invalid, InvalidReason, RunStep};
use ticketcd_history::reader::HistoryReader;
use ticketcd_history::run_dir::RunDir;
use ticketcd_history::writer::HistoryWriter;
use ticketcd_report::matrix::{MatrixResult, MatrixRow};

use crate::browser::{OpenPage, PHONE, PROJECTOR, end, headless};
use crate::support::{chromium, ticketcd};

/// A page opens in a second; a busy machine takes longer.
const TIMEOUT: Duration = Duration::from_secs(60);

/// How many bytes a page may have.
const PAGE_BYTES_MAX: u64 = 3_000_000;

/// What a browser made of a page.
struct Opened {
    /// The document as HTML, after it was loaded.
    document: String,
    /// What was logged to the console.
    console: Vec<String>,
    /// The URLs that the page requested, beside itself.
    requests: Vec<String>,
}

/// Opens a page, and ends the browser with everything it started.
fn open(chromium: &Path, page: &Path) -> Opened {
    let directory = tempfile::tempdir().unwrap();
    let at = |name: &str| directory.path().join(name);
    // Whatever Chromium writes goes to the directory; whatever it wants to look up is not found.
    let mut command = headless(chromium, directory.path());
    command.args(["--enable-logging=stderr", "--v=0"]);
    command.arg(format!("--log-net-log={}", at("net.json").display()));
    command.arg("--dump-dom").arg(format!("file://{}", page.display()));
    command.stdin(Stdio::null()).stdout(File::create(at("document")).unwrap()).stderr(File::create(at("log")).unwrap());
    let mut browser = command.spawn().unwrap();
    let deadline = Instant::now() + TIMEOUT;
    let status = loop {
        match browser.try_wait().unwrap() {
            Some(status) => break Some(status),
            None if Instant::now() > deadline => break None,
            None => std::thread::sleep(Duration::from_millis(20)),
        }
    };
    end(&mut browser);
    let log = String::from_utf8_lossy(&fs::read(at("log")).unwrap()).into_owned();
    let status = status.unwrap_or_else(|| panic!("{} was not open after {TIMEOUT:?}:\n{log}", page.display()));
    assert!(status.success(), "{status}: {log}");
    let net_log = fs::read_to_string(at("net.json")).unwrap();
    Opened {
        document: fs::read_to_string(at("document")).unwrap(),
        console: log.lines().filter(|line| line.contains("CONSOLE")).map(str::to_owned).collect(),
        requests: requests(&net_log),
    }
}

/// The URLs that a page requested, from Chromium's log of the network. Chromium itself looks for updates: those requests have
/// no page that they come from.
fn requests(net_log: &str) -> Vec<String> {
    let log: serde_json::Value = serde_json::from_str(net_log).unwrap();
    let events = log["events"].as_array().unwrap();
    assert!(!events.is_empty(), "the log of the network is empty");
    let parameters = events.iter().map(|event| &event["params"]);
    let of_pages = parameters.filter(|parameters| parameters["initiator"].as_str().is_some_and(|page| page != "not an origin"));
    let urls = of_pages.filter_map(|parameters| parameters["url"].as_str());
    urls.filter(|url| !url.starts_with("data:")).map(str::to_owned).collect()
}

/// Opens a page that must be all right and have the given number of charts.
fn assert_fine(chromium: &Path, page: &Path, charts: usize, parts: &[&str]) {
    let opened = open(chromium, page);
    let name = page.display();
    assert!(opened.console.is_empty(), "{name} logs to the console: {:#?}", opened.console);
    assert!(opened.requests.is_empty(), "{name} requests {:?}", opened.requests);
    for reference in ["src=\"", "href=\""] {
        let values = opened.document.split(reference).skip(1).filter_map(|rest| rest.split('"').next());
        let foreign: Vec<&str> = values.filter(|value| value.contains("//") || value.starts_with("http")).collect();
        assert!(foreign.is_empty(), "{name} refers to {foreign:?}");
    }
    let found = opened.document.matches("<svg").count();
    assert!(found >= charts, "{name} has {found} charts instead of {charts}");
    assert!(opened.document.trim_end().ends_with("</html>"), "{name} is not whole");
    for part in parts {
        assert!(opened.document.contains(part), "{part:?} is not in {name}");
    }
    let bytes = fs::metadata(page).unwrap().len();
    assert!(bytes < PAGE_BYTES_MAX, "{name} has {bytes} bytes");
}

/// Runs a command that must succeed, and keeps it from writing into the step summary of the CI job that runs this test.
#[track_caller]
fn succeed(directory: &Path, arguments: &[&str]) {
    ticketcd(arguments).current_dir(directory).env_remove("GITHUB_STEP_SUMMARY").run().expect_code(0);
}

/// Generates a synthetic run in `out`.
fn generate(directory: &Path, out: &str, more: &[&str]) {
    let arguments = ["history", "generate", "--buyers", "20", "--out", out];
    succeed(directory, &[&arguments, more].concat());
}

/// Writes the history of a run again with other events, as if it had been recorded so.
fn rewrite(run: &Path, change: impl Fn(Event) -> Vec<Event>) {
    let (path, new) = (RunDir::new(run).history(), run.join("new.zst"));
    let mut reader = HistoryReader::open(&path).unwrap();
    let events: Vec<Event> = (&mut reader).map(Result::unwrap).collect();
    let Tail::Closed(closing) = reader.tail().clone() else { panic!("the history is not closed") };
    let mut writer = HistoryWriter::create(&new).unwrap();
    for event in events.into_iter().flat_map(change) {
        writer.append(&event).unwrap();
    }
    writer.finish(closing.files).unwrap();
    fs::rename(new, path).unwrap();
}

#[test]
fn what_a_page_must_not_do_is_noticed() {
    let chromium = chromium();
    let directory = tempfile::tempdir().unwrap();
    let page = directory.path().join("page.html");
    let script = "<script>console.error('oh no')</script>";
    fs::write(&page, format!("<!doctype html><title>x</title><img src='http://127.0.0.1:9/picture.png'>{script}")).unwrap();
    let opened = open(&chromium, &page);
    assert!(opened.console.iter().any(|line| line.contains("oh no")), "{:?}", opened.console);
    assert!(opened.requests.contains(&"http://127.0.0.1:9/picture.png".to_owned()), "{:?}", opened.requests);
}

#[test]
fn text_that_overlaps_or_does_not_fit_is_noticed() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("page.html");
    let body = "<p style='position:absolute;top:0'>one</p><p style='position:absolute;top:4px'>two</p>\
        <p style='margin-top:90px;width:30px;overflow:hidden'>clipped</p><p style='width:900px'>wide</p>";
    fs::write(&file, format!("<!doctype html><title>x</title>{body}")).unwrap();
    let mut page = OpenPage::open(&chromium(), &format!("file://{}", file.display()), PROJECTOR, false);
    page.wait_for("document.body?.innerText.includes('wide')");
    assert_eq!(page.layout_problems(), [r#""clipped" is cut off"#, r#""one" overlaps "two""#]);
    page.resize(PHONE);
    assert!(page.layout_problems()[0].starts_with("the page is 908 px wide"));
}

#[test]
#[ignore = "extended"]
fn the_report_of_every_kind_of_run_opens_with_its_charts() {
    let chromium = chromium();
    let directory = tempfile::tempdir().unwrap();
    let runs = directory.path();
    let few = ["--operations", "3000"];
    for run in ["pass", "invalid", "interrupted"] {
        generate(runs, run, &few);
    }
    for (run, mutation) in
        [("violation", "oversell"), ("diverged", "divergence"), ("audited", "replica-content"), ("watch", "missed-event")]
    {
        generate(runs, run, &[&few[..], &["--mutation", mutation]].concat());
    }
    rewrite(&runs.join("interrupted"), |event| match event {
        Event::Ended(mut ended) => {
            ended.interrupted = true;
            vec![Event::Ended(ended)]
        }
        event => vec![event],
    });
    rewrite(&runs.join("invalid"), |event| match event {
        Event::Ended(ended) => {
            let reason = InvalidReason::StepFailed { step: RunStep::Load, detail: "the disk is full".to_owned() };
            vec![Event::Invalid(Invalid { at: ended.at, reason }), Event::Ended(ended)]
        }
        event => vec![event],
    });
    let over_time = ["sale", "throughput", "latency", "offered", "stock-left", "stock-sold", "spectrum"].map(|id| format!("id=\"{id}\""));
    let mut of_pass: Vec<&str> = over_time.iter().map(String::as_str).collect();
    of_pass.extend(["<strong>pass</strong>", "Tickets sold", "agreed to the cent", ">Percentile</th>", "99%: response time "]);
    let cases: [(&str, usize, &[&str]); 7] = [
        ("pass", 5, &of_pass),
        ("violation", 6, &["<strong>violation</strong>", "chart requests", ">wrote revision "]),
        ("diverged", 5, &["class=\"versions\"", " delivered</th>", "Value ≠"]),
        ("audited", 5, &["class=\"versions\"", "after healing", "Value ≠"]),
        ("watch", 5, &["class=\"deliveries\"", "≠ not received"]),
        ("invalid", 0, &["<strong>invalid</strong>", "the disk is full"]),
        ("interrupted", 3, &["interrupted"]),
    ];
    for (run, charts, parts) in cases {
        succeed(runs, &["report", run]);
        assert_fine(&chromium, &runs.join(run).join("report.html"), charts, parts);
    }
    succeed(runs, &["report", "."]);
    assert_fine(&chromium, &runs.join("index.html"), 0, &["pass/report.html", "violation/report.html"]);
}

#[test]
fn a_report_is_short_and_fits_a_phone() {
    let chromium = chromium();
    let directory = tempfile::tempdir().unwrap();
    generate(directory.path(), "run", &["--operations", "3000", "--mutation", "oversell"]);
    succeed(directory.path(), &["report", "run"]);
    let url = format!("file://{}", directory.path().join("run/report.html").display());
    let mut page = OpenPage::open(&chromium, &url, (400, 800), false);
    page.wait_for("document.querySelector('footer') !== null");
    assert_eq!(page.evaluate("innerWidth"), 400);
    let height = page.evaluate("document.body.scrollHeight").as_u64().unwrap();
    assert!(height < 4_500, "the page is {height} px long");
    page.evaluate("document.querySelectorAll('details').forEach((details) => details.open = true)");
    assert_eq!(page.evaluate("document.documentElement.scrollWidth > innerWidth"), false, "the page scrolls sideways");
    let illegible = "[...document.querySelectorAll('.level, .axis span, .lane > b, .tracks p span, .sale b')].filter((label) => {
        const { left, right, height } = label.getBoundingClientRect();
        return height > 0 && (height < 12 || left < 0 || right > innerWidth);
    }).map((label) => label.textContent).join()";
    assert_eq!(page.evaluate(illegible), "", "these labels are too small or cut off");
}

/// The plots and lanes whose horizontal axis is the time of the run.
const OVER_TIME: &str = ":is(.sale, .timeline, .chart:has(#availability, #in-flight, #offered, #stock-left, #stock-sold, #sold-out))";

/// The different values that a function has for the elements that match a selector.
fn distinct(page: &mut OpenPage, selector: &str, function: &str) -> Vec<String> {
    let values = page.evaluate(&format!("[...new Set([...document.querySelectorAll('{selector}')].map({function}))]"));
    serde_json::from_value(values).unwrap()
}

fn assert_one_time_axis(page: &mut OpenPage, view: &str) {
    let edges =
        "(element) => { const { left, right } = element.getBoundingClientRect(); return `${Math.round(left)} ${Math.round(right)}`; }";
    let plots = distinct(page, &format!("{OVER_TIME} :is(.plot, .tracks, .axis)"), edges);
    assert_eq!(plots.len(), 1, "{view}: the plots have different edges: {plots:?}");
    let axes = distinct(page, &format!("{OVER_TIME} .axis"), "(axis) => axis.innerHTML");
    assert_eq!(axes.len(), 1, "{view}: the axes have different labels: {axes:#?}");
    let places = "(plot) => [...plot.querySelectorAll('.band')].map((band) => band.style.cssText).join()";
    let faults = distinct(page, &format!("{OVER_TIME} .plot"), places);
    assert_eq!(faults.len(), 1, "{view}: the faults have different places: {faults:#?}");
}

fn assert_one_colour_for_faults(page: &mut OpenPage, view: &str) {
    let colour = "(element) => getComputedStyle(element).backgroundColor";
    let labels = distinct(page, ".span.fault, .span.down", colour);
    let bands = distinct(page, ".band", colour);
    assert!(labels.len() == 1 && bands.len() == 1, "{view}: faults are {labels:?} and {bands:?}");
    assert!(bands[0].starts_with("rgb("), "{view}: a translucent {} would mix with other colours", bands[0]);
    let others = distinct(page, ".line, .tiles dd", "(element) => getComputedStyle(element)[element.matches('dd') ? 'color' : 'stroke']");
    assert!(!others.contains(&labels[0]), "{view}: something else has the colour of faults");
}

fn assert_even_tiles(page: &mut OpenPage, view: &str) {
    let ends_of_rows = "(tile) => String(Math.round(Math.max(...[...tile.parentElement.children]
        .filter((other) => other.offsetTop === tile.offsetTop).map((other) => other.getBoundingClientRect().right))))";
    assert_eq!(distinct(page, ".tiles > div", ends_of_rows).len(), 1, "{view}: a row of tiles is not full");
}

/// Looks at a report on a projector and on a phone, in light and dark, with its details closed and open.
fn assert_well_laid_out(run: &Path, has_faults: bool) {
    succeed(run, &["report", "."]);
    let mut page = OpenPage::open(&chromium(), &format!("file://{}", run.join("report.html").display()), PROJECTOR, false);
    page.wait_for("document.querySelector('footer') !== null");
    for is_open in [false, true] {
        page.evaluate(&format!("document.querySelectorAll('details').forEach((details) => details.open = {is_open})"));
        for size in [PROJECTOR, PHONE] {
            page.resize(size);
            for is_dark in [false, true] {
                page.set_dark(is_dark);
                let view = format!("{} at {size:?}, dark: {is_dark}, open: {is_open}", run.display());
                assert_eq!(page.layout_problems(), Vec::<String>::new(), "{view}");
                assert_even_tiles(&mut page, &view);
                // The charts in closed details have no place yet.
                if is_open {
                    assert_one_time_axis(&mut page, &view);
                }
                if has_faults {
                    assert_one_colour_for_faults(&mut page, &view);
                }
            }
        }
    }
}

/// A report is written into the run's directory, so a stored run is copied first.
fn assert_stored_run_is_well_laid_out(stored: &str, has_faults: bool) {
    let directory = tempfile::tempdir().unwrap();
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join(stored);
    let run = directory.path().join(source.file_name().unwrap());
    assert!(Command::new("cp").arg("-R").arg(source).arg(&run).status().unwrap().success());
    assert_well_laid_out(&run, has_faults);
}

#[test]
fn the_report_of_a_sale_through_faults_is_well_laid_out() {
    assert_stored_run_is_well_laid_out("reports/example/pass", true);
    assert_stored_run_is_well_laid_out("tests/it/stored_sales/two-outages", true);
}

#[test]
fn the_report_of_a_sale_that_runs_on_is_well_laid_out() {
    assert_stored_run_is_well_laid_out("tests/it/stored_sales/runs-on", false);
}

#[test]
fn the_report_of_a_violation_is_well_laid_out() {
    assert_stored_run_is_well_laid_out("reports/example/violation", false);
    let directory = tempfile::tempdir().unwrap();
    generate(directory.path(), "run", &["--operations", "3000", "--strategy", "seats", "--mutation", "seat-sold-twice"]);
    assert_well_laid_out(&directory.path().join("run"), false);
}

#[test]
fn the_report_of_a_benchmark_is_well_laid_out() {
    assert_stored_run_is_well_laid_out("tests/cluster/stored_benchmark", true);
}

#[test]
fn the_page_of_a_comparison_opens_with_its_charts() {
    let chromium = chromium();
    let directory = tempfile::tempdir().unwrap();
    for (run, seed) in [("one", "1"), ("two", "2")] {
        generate(directory.path(), run, &["--operations", "20000", "--seed", seed]);
        succeed(directory.path(), &["report", run]);
    }
    succeed(directory.path(), &["compare", "--force", "--html", "page.html", "one", "--", "two"]);
    assert_fine(&chromium, &directory.path().join("page.html"), 3, &["Baseline", "Candidate", "id=\"purchase-median\""]);
}

/// A matrix from two runs, as `ticketcd run --strategy optimistic,lock` leaves it.
#[test]
fn the_page_of_a_matrix_opens_with_its_charts_and_is_linked_from_the_index() {
    let chromium = chromium();
    let directory = tempfile::tempdir().unwrap();
    let mut rows = Vec::new();
    for (run, strategy) in [("matrix/1-optimistic", "optimistic"), ("matrix/2-lock", "lock")] {
        generate(directory.path(), run, &["--operations", "5000", "--strategy", strategy]);
        succeed(directory.path(), &["report", run]);
        let result = fs::read(directory.path().join(run).join("result.json")).unwrap();
        rows.push(MatrixRow::new(&serde_json::from_slice(&result).unwrap(), run.replace("matrix/", "")));
    }
    let (scenario, not_run) = ("hot-ticket".to_owned(), Vec::new());
    let matrix = MatrixResult { rows, ..MatrixResult::new(scenario, 1, 1, not_run) };
    fs::write(directory.path().join("matrix/matrix.json"), serde_json::to_vec(&matrix).unwrap()).unwrap();
    succeed(directory.path(), &["report", "matrix"]);
    let parts = ["1-optimistic/report.html", "2-lock/report.html", "id=\"purchase-tail\"", ": optimistic "];
    assert_fine(&chromium, &directory.path().join("matrix/report.html"), 3, &parts);
    assert_fine(&chromium, &directory.path().join("matrix/index.html"), 0, &["href=\"report.html\"", "1-optimistic/report.html"]);
    succeed(directory.path(), &["report", "."]);
    assert_fine(&chromium, &directory.path().join("index.html"), 0, &["href=\"matrix/report.html\"", "hot-ticket, 2 runs"]);
}

#[test]
#[ignore = "extended"]
fn the_page_of_a_large_run_is_small() {
    let chromium = chromium();
    let directory = tempfile::tempdir().unwrap();
    generate(directory.path(), "run", &["--operations", "500000", "--tickets", "50"]);
    succeed(directory.path(), &["report", "run"]);
    assert_fine(&chromium, &directory.path().join("run/report.html"), 3, &["<strong>pass</strong>"]);
}
