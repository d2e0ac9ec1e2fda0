//! A run in a browser while it happens.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::JoinHandle;
use std::time::Duration;

use crate::browser::OpenPage;
use crate::support::{Running, Ticketcd, Until, chromium, read_json, ticketcd, ticketcd_binary};

/// A projector.
pub const SIZE: (u32, u32) = (1280, 720);

/// Set to a directory to keep pictures of the page.
const PICTURES: &str = "TICKETCD_TEST_PICTURES";

/// How many different time axes the dashboard has, by their edges and their labels.
const TIME_AXES: &str = "new Set([...document.querySelectorAll('main .axis')].map((axis) => {
    const { left, right } = axis.getBoundingClientRect();
    return `${Math.round(left)} ${Math.round(right)} ${axis.innerHTML}`;
})).size";

/// A run with a page.
pub struct Run {
    process: Running,
    pub url: String,
    /// Reads the rest of standard error, so that the run never waits for us.
    log: Option<JoinHandle<String>>,
}

impl Run {
    pub fn start(arguments: &[&str], out: &Path, token: Option<&str>) -> Self {
        Self::spawn(ticketcd(&arguments[..1]), &arguments[1..], out, token)
    }

    pub fn start_until(end: Until<'_>, arguments: &[&str], out: &Path, token: Option<&str>) -> Self {
        Self::spawn(ticketcd(&arguments[..1]).until(end), &arguments[1..], out, token)
    }

    fn spawn(command: Ticketcd, arguments: &[&str], out: &Path, token: Option<&str>) -> Self {
        // Flags come before the `--` of `exec`.
        let command = command.args(&["--live=0", "--out"]).arg(out).args(arguments);
        let token = token.map(|token| ("TICKETCD_LIVE_TOKEN", token));
        let mut process = command.envs(token.as_slice()).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped()).spawn();
        let mut log = BufReader::new(process.stderr.take().unwrap());
        let mut line = String::new();
        while !line.contains("live: http://") {
            line.clear();
            assert!(log.read_line(&mut line).unwrap() > 0, "it ended without a page");
        }
        let url = line.trim().trim_start_matches("live: ").to_owned();
        let log = std::thread::spawn(move || {
            let mut rest = String::new();
            let _ = log.read_to_string(&mut rest);
            rest
        });
        Self { process, url, log: Some(log) }
    }

    /// Asks the page's server; returns status and content.
    pub fn request(&self, head: &str, host: Option<&str>) -> (u16, String) {
        self.send(head, host, "", "")
    }

    /// Does what a button of the page does; returns the status.
    pub fn press(&self, path: &str, body: &str) -> u16 {
        self.send(&format!("POST {path}"), None, "x-ticketcd: 1\r\n", body).0
    }

    fn send(&self, head: &str, host: Option<&str>, headers: &str, body: &str) -> (u16, String) {
        let address = self.url.trim_start_matches("http://").split('/').next().unwrap();
        let mut stream = TcpStream::connect(address).unwrap();
        let host = host.unwrap_or(address);
        let length = body.len();
        write!(stream, "{head} HTTP/1.1\r\nhost: {host}\r\n{headers}connection: close\r\ncontent-length: {length}\r\n\r\n{body}").unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).unwrap();
        (response.split(' ').nth(1).unwrap().parse().unwrap(), response)
    }

    /// Keeps a second viewer on the page. On a busy machine, a reload can take so long that a lesson would think the teacher had left.
    pub fn watched_during<T>(&self, work: impl FnOnce() -> T) -> T {
        let query = format!("viewer=second&{}", self.url.split_once('?').unwrap_or_default().1);
        let (working, is_done) = mpsc::channel::<()>();
        std::thread::scope(|scope| {
            scope.spawn(move || {
                while is_done.recv_timeout(Duration::from_millis(200)) == Err(RecvTimeoutError::Timeout) {
                    self.request(&format!("GET /picture?{query}"), None);
                }
                self.request(&format!("GET /report.html?{query}"), None);
            });
            let _working = working;
            work()
        })
    }

    /// Ends the load, as Ctrl-C does.
    pub fn interrupt(&self) {
        assert!(Command::new("kill").args(["-INT", &self.process.id().to_string()]).status().unwrap().success());
    }

    /// Waits until it exits with this code, and returns its standard error.
    pub fn end(mut self, expected: i32) -> String {
        let code = self.process.wait().unwrap().code();
        let log = self.log.take().unwrap().join().unwrap();
        assert_eq!(code, Some(expected), "{log}");
        log
    }
}

impl Drop for Run {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Keeps a picture of a page, where somebody wants to look at it.
pub fn keep(page: &mut OpenPage, name: &str) {
    if let Some(directory) = std::env::var_os(PICTURES) {
        page.picture(&Path::new(&directory).join(name));
    }
}

#[test]
fn a_viewer_sees_sales_rise_kills_the_leader_and_sees_the_next_one_and_the_verdict() {
    let chromium = chromium();
    let directory = tempfile::tempdir().unwrap();
    let out = directory.path().join("run");
    let arguments = ["run", "quickstart", "--seed", "1", "--set", "fault=[]"];
    let run = Run::start_until(Until::Stopped, &arguments, &out, None);
    let mut page = OpenPage::open(&chromium, &run.url, SIZE, false);
    let sold = "Number(document.getElementById('sold').textContent.replaceAll(',', ''))";
    page.wait_for(&format!("{sold} > 0"));
    let before = page.evaluate(sold).as_f64().unwrap();
    page.wait_for(&format!("{sold} > {before}"));
    let leader = "[...document.querySelectorAll('#cluster g')].findIndex((member) => member.classList.contains('leads'))";
    page.wait_for(&format!("{leader} >= 0"));
    let killed = page.evaluate(leader).as_u64().unwrap();
    page.double_click(&format!("kill-m{}", killed + 1));
    page.wait_for("document.querySelector('#cluster .down') !== null");
    page.wait_for("document.querySelector('#sale .fault')?.textContent.includes('kill') === true");
    assert_eq!(page.evaluate("byId('refused').textContent"), "");
    assert_eq!(page.evaluate(TIME_AXES), 1, "the sale and the load have the same time axis");
    keep(&mut page, "leader-killed.png");
    page.wait_for(&format!("{leader} >= 0 && {leader} !== {killed}"));
    // The fault also ends by itself, so only the request shows that the button works.
    page.reload();
    page.evaluate("performance.clearResourceTimings()");
    page.double_click("heal");
    page.wait_for("performance.getEntriesByType('resource').some(({ name }) => name.includes('/heal?'))");
    page.wait_for("document.querySelector('#cluster .down') === null");
    keep(&mut page, "healed.png");
    // Two separate clicks, as from two browsers, are one fault too.
    page.evaluate(&format!("for (const _ of [1, 2]) document.getElementById('cut-off-m{}').click()", killed + 1));
    page.wait_for(&format!("document.querySelectorAll('#cluster g')[{killed}].textContent.endsWith('partitioned')"));
    assert_eq!(page.evaluate("document.querySelectorAll('#cluster .partitioned').length"), 1, "the others still have a quorum");
    assert_eq!(page.evaluate("document.querySelector('#load .rate') !== null"), true, "the chart has a scale");
    keep(&mut page, "partitioned.png");
    page.double_click(&format!("cut-off-m{}", (killed + 1) % 3 + 1));
    // Without a majority, the counter must stand still for two seconds.
    page.evaluate(&format!("var last, since; setInterval(() => {{ if ({sold} !== last) [last, since] = [{sold}, Date.now()]; }}, 50)"));
    let members = |state: &str| format!("document.querySelectorAll('#cluster .{state}').length");
    page.wait_for(&format!("Date.now() - since > 2000 && {} === 2 && {} === 1", members("partitioned"), members("outnumbered")));
    keep(&mut page, "no-majority.png");
    let stopped_at = page.evaluate(sold).as_f64().unwrap();
    page.evaluate("document.getElementById('heal').click()");
    page.wait_for(&format!("{sold} > {stopped_at}"));
    run.interrupt();
    // The report takes the place of the page, and stays when the program has ended.
    page.wait_for("document.querySelector('.verdict strong') !== null && document.getElementById('throughput') !== null");
    let log = run.end(130);
    page.reload();
    let report = page.evaluate("document.body.innerText");
    for part in [format!("kill leader m{}", killed + 1), format!("saved as {}", out.join("report.html").display())] {
        assert!(report.as_str().unwrap().contains(&part), "no {part:?} in {report}");
    }
    let result = read_json(&out.join("result.json"));
    assert_eq!(result["faults"].as_array().unwrap().len(), 3, "{:#}", result["faults"]);
    assert!(result["write_without_majority"].is_null(), "{}", result["reasons"]);
    let verdict = page.evaluate("document.querySelector('.verdict strong').textContent");
    assert_eq!(verdict.as_str().unwrap(), result["verdict"].as_str().unwrap().replace('_', " "), "{log}");
}

#[test]
fn a_refusal_goes_away_and_a_viewer_who_was_offline_learns_where_the_report_is() {
    let directory = tempfile::tempdir().unwrap();
    let out = directory.path().join("run");
    let run = Run::start_until(Until::Stopped, &["run", "kv", "--clients", "2", "--set", "fault=[]"], &out, None);
    let mut page = OpenPage::open(&chromium(), &run.url, SIZE, false);
    page.double_click("pause-m1");
    page.wait_for("document.querySelector('#load .band') !== null");
    keep(&mut page, "benchmark.png");
    page.evaluate("new MutationObserver(() => window.said ||= byId('refused').textContent).observe(byId('refused'), { childList: true })");
    page.evaluate("ask('faults', JSON.stringify(BUTTONS.Kill('m7')))");
    page.wait_for("window.said?.startsWith('Not done') === true");
    page.double_click("heal");
    page.wait_for("byId('refused').textContent === ''");
    page.evaluate("window.fetch = () => Promise.reject(new Error('offline'))");
    page.wait_for(&format!("byId('lost').checkVisibility() && byId('lost').textContent.includes({:?})", out.join("report.html")));
    keep(&mut page, "offline.png");
    run.interrupt();
    run.end(130);
    assert_eq!(read_json(&out.join("result.json"))["faults"].as_array().unwrap().len(), 1);
}

#[test]
#[ignore = "extended"]
fn the_buttons_inject_faults_into_the_load_of_a_program_and_of_drivers() {
    let chromium = chromium();
    let calm = ["--set", "fault=[]"];
    let program = ticketcd_binary();
    // It reads until it is stopped.
    let reading = [program.to_str().unwrap(), "query", "search", "--type", "concert", "--endpoints", "{endpoints}"];
    let exec =
        [&["exec", "exec-shop"], &calm[..], &["--", "sh", "-c", "while sleep 0.1; do \"$@\" >/dev/null; done", "sh"], &reading].concat();
    let drivers = [&["run", "kv", "--drivers", "2", "--set", "load.buyers=4"], &calm[..]].concat();
    for (name, arguments) in [("exec", exec), ("drivers", drivers)] {
        let directory = tempfile::tempdir().unwrap();
        let out = directory.path().join("run");
        let run = Run::start_until(Until::Stopped, &arguments, &out, None);
        let mut page = OpenPage::open(&chromium, &run.url, SIZE, false);
        page.wait_for("document.getElementById('kill-m2')?.disabled === false");
        page.evaluate("document.getElementById('kill-m2').click()");
        page.wait_for("document.querySelector('#cluster .down') !== null");
        keep(&mut page, &format!("{name}.png"));
        run.interrupt();
        page.wait_for("document.querySelector('.verdict strong') !== null");
        let log = run.end(130);
        let result = read_json(&out.join("result.json"));
        assert_eq!(result["faults"][0]["kind"], "kill", "{name}: {log}");
    }
}

#[test]
fn a_page_is_for_this_machine_or_for_who_knows_the_token() {
    let directory = tempfile::tempdir().unwrap();
    let short = ["run", "quickstart", "--seed", "1", "--set", "objective=[]"];
    // The test's few requests take far less time than these operations.
    let end = Until::Operations(1_500);
    let run = Run::start_until(end, &short, &directory.path().join("open"), None);
    assert_eq!(run.request("GET /picture", None).0, 200);
    let (status, figures) = run.request("GET /metrics", None);
    assert!(status == 200 && figures.contains("\nticketcd_orders_total{outcome=\"sold\"} "), "{figures}");
    assert!(figures.contains("# TYPE ticketcd_response_seconds summary\nticketcd_response_seconds{quantile=\"0.5\"} "), "{figures}");
    assert_eq!(run.request("GET /picture", Some("localhost:9000")).0, 200, "a forwarded port");
    assert_eq!(run.request("GET /picture", Some("rebound.example:80")).0, 403, "another name that leads here");
    assert_eq!(run.request("POST /heal", None).0, 403, "a foreign page cannot break anything");
    assert_eq!(run.request("GET /report.html", None).0, 404, "there is none yet");
    // Nobody looks at the page any more: it is not waited for.
    run.end(0);

    let run = Run::start_until(end, &short, &directory.path().join("guarded"), Some("correct-horse"));
    assert!(run.url.ends_with("/?token=***"), "{}", run.url);
    assert_eq!(run.request("GET /picture", None).0, 403);
    assert_eq!(run.request("GET /picture?token=wrong", None).0, 403);
    assert_eq!(run.request("GET /picture?token=correct-horse", Some("teacher.example:80")).0, 200);
    run.end(0);
}

#[test]
fn other_machines_see_nothing_without_a_token() {
    ticketcd(&["run", "quickstart", "--live=0.0.0.0:0"]).run().expect_code(64).expect_stderr("set TICKETCD_LIVE_TOKEN");
}

#[test]
fn an_address_is_a_port_with_or_without_a_host() {
    // The message about a port that is taken shows the address that was understood.
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = taken.local_addr().unwrap().port();
    let understood = format!("cannot listen on 127.0.0.1:{port}");
    for (address, code, part) in [
        (format!("{port}"), 6, understood.as_str()),
        (format!("localhost:{port}"), 6, &understood),
        (format!("127.0.0.1:{port}"), 6, &understood),
        ("localhost".to_owned(), 64, "expected PORT, localhost:PORT or IP:PORT"),
        ("65536".to_owned(), 64, "up to 65535"),
    ] {
        ticketcd(&["run", "quickstart", &format!("--live={address}")]).env("COLUMNS", "200").run().expect_code(code).expect_stderr(part);
    }
}
