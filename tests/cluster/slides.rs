//! Lessons on the projector: each starts and advances from its page, and every slide fits a projector and a phone.

use std::path::Path;

use itertools::Itertools as _;

use crate::browser::{OpenPage, PHONE, PROJECTOR};
use crate::live::{Run, keep};
use crate::support::{Prerequisite, chromium, require, ticketcd};

/// More than any lesson has.
const SLIDES_MAX: usize = 40;

/// What a class must not have to read.
const JARGON: [&str; 10] = ["pid ", "revision", "p99", "per second", "CPU", "conservation", "divergence", "ledger", "pink", "`"];

/// The parts of a slide that leave the window, reach into the footer, or are disabled.
const MISPLACED: &str = "[...document.querySelectorAll('#slide *, button')].filter((part) => {
    const limit = part.closest('#slide') ? document.querySelector('footer').getBoundingClientRect().top : innerHeight;
    return part.checkVisibility() && (part.disabled || part.getBoundingClientRect().bottom > limit + 2);
}).map((part) => part.outerHTML.slice(0, 80))";

pub fn is_slide(name: &str) -> String {
    format!("document.body?.dataset.slide === '{name}'")
}

pub fn shows(text: &str) -> String {
    format!("document.body?.innerText.includes({text:?}) === true")
}

/// Presses the right arrow key as soon as the button that leads on has this label.
pub fn go_on(page: &mut OpenPage, label: &str) {
    page.wait_for(&format!("document.getElementById('next')?.hidden === false && byId('next').textContent.includes({label:?})"));
    page.evaluate("dispatchEvent(new KeyboardEvent('keydown', { key: 'ArrowRight' }))");
}

/// Checks the slide on display at both sizes, and returns its text.
pub fn check_slide(page: &mut OpenPage) -> String {
    for size in [PHONE, PROJECTOR] {
        page.resize(size);
        // The browser sends this event only when it next draws the page.
        page.evaluate("dispatchEvent(new Event('resize'))");
        let problems = page.layout_problems();
        assert!(problems.is_empty(), "at {size:?}: {problems:#?}\n{}", page.evaluate("document.body.innerText"));
    }
    let text = page.evaluate("document.body.innerText").as_str().unwrap().to_owned();
    assert_eq!(page.evaluate(MISPLACED), serde_json::json!([]), "{text}");
    assert!(!JARGON.iter().any(|word| text.contains(word)), "{text}");
    text
}

/// Checks each slide from the outcome of a sale up to the `last` one, and returns their text.
pub fn step_through(page: &mut OpenPage, last: &str) -> String {
    page.wait_for(&format!("{} && slides.at(-1).name === '{last}'", is_slide("outcome")));
    let mut text = String::new();
    for _ in 0..SLIDES_MAX {
        text.push_str(&check_slide(page));
        if page.evaluate(&is_slide(last)) == true {
            return text;
        }
        go_on(page, "");
    }
    panic!("no slide `{last}` in: {text}");
}

/// Reloads the page, which must then show the same slide.
pub fn reload_slide(page: &mut OpenPage) {
    let place = "`${document.body?.dataset.slide} ${window.history.state?.position}`";
    let before = page.evaluate(place);
    page.reload();
    page.wait_for("document.body.dataset.slide !== undefined");
    assert_eq!(page.evaluate(place), before);
}

/// Like `step_through`, but it reloads each slide and double-clicks the button. It stops before the last slide.
pub fn stumble_through(page: &mut OpenPage, last: &str) -> String {
    page.wait_for(&format!("{} && slides.at(-1).name === '{last}'", is_slide("outcome")));
    let mut text = String::new();
    let before_last = page.evaluate("slides.length").as_u64().unwrap() - 1;
    for position in 0..before_last {
        if position > 0 {
            page.double_click("next");
        }
        reload_slide(page);
        assert_eq!(page.evaluate("position"), position);
        text.push_str(&check_slide(page));
    }
    text
}

fn open(arguments: &[&str], directory: &Path) -> (Run, OpenPage) {
    // The browser comes first: without a terminal, the lesson would start by itself if it took long to open the page.
    let mut page = OpenPage::open(&chromium(), "about:blank", PROJECTOR, false);
    let run = Run::start(&[&["lesson"], arguments].concat(), &directory.join("run"), None);
    page.evaluate(&format!("location.href = {:?}", run.url));
    page.wait_for(&is_slide("question"));
    (run, page)
}

/// Teaches a lesson from its page. The running sale must show `news`, and the slides after it must show `points` in this order.
fn teach(command: &str, news: &str, points: &[&str]) {
    let arguments = command.split(' ').collect_vec();
    let lesson = arguments[0];
    let directory = tempfile::tempdir().unwrap();
    let (run, mut page) = open(&arguments, directory.path());
    check_slide(&mut page);
    assert!(!directory.path().join("run").exists(), "{lesson} did not wait for the teacher");
    // A short sale could be over before its slide is checked, so the page holds that slide until then.
    page.evaluate(&format!(
        "const show = receive;
         receive = (news) => {{ if (!window.isHeld) show(news); window.isHeld ??= ({} && {}) || undefined; }}",
        is_slide("sale"),
        shows(news)
    ));
    go_on(&mut page, "Start the sale");
    page.wait_for("window.isHeld === true");
    check_slide(&mut page);
    keep(&mut page, &format!("lesson-{lesson}.png"));
    page.evaluate("window.isHeld = false");
    let text = step_through(&mut page, "end");
    let mut rest = text.as_str();
    for point in points.iter().chain(&["The lesson is over."]) {
        rest = rest.split_once(point).unwrap_or_else(|| panic!("no {point:?} in its place: {text}")).1;
    }
    run.end(0);
    page.wait_for(&shows("Open the report"));
    assert!(!check_slide(&mut page).contains("no connection"));
}

#[test]
fn quorum_shows_why_a_majority_is_needed() {
    teach("quorum", "sell the same ticket", &["accepted no write for up to", "nothing", "majority of the members"]);
}

#[test]
fn lock_shows_its_race_step_by_step() {
    teach("lock", "tickets sold", &["only 10 exist", "its lease expires", "should have been refused", "no, the last ticket is sold twice"]);
}

#[test]
#[ignore = "extended"]
fn the_lessons_on_replication_fit() {
    require(Prerequisite::Fuse);
    teach("purchase", "tickets", &["writes it to disk", "confirms it to the buyer", "two of the three members"]);
    teach("stale", "is cut off", &["were stale", "serializable"]);
    teach("retry", "carried out more than once", &["copies in etcd", "gets no confirmation", "an order is carried out twice"]);
}

#[test]
#[ignore = "extended"]
fn the_lessons_with_other_releases_fit() {
    // Otherwise the lesson would install it while the page waits, which takes minutes where etcd is built from source.
    ticketcd(&["etcd", "install", "3.6"]).run().expect_code(0);
    teach("upgrade", "tickets", &["accepted no write for up to", "briefly for each member"]);
    // The lesson ends as soon as the bug shows, so the longer time only makes sure that it does.
    teach("defect --duration 2m", "tickets", &["etcd is at fault", "the members end up with different data"]);
}

#[test]
fn a_longer_lesson_still_oversells_has_fault_buttons_and_ends_on_the_page() {
    let directory = tempfile::tempdir().unwrap();
    let (run, mut page) = open(&["oversell", "--duration", "5m"], directory.path());
    assert_eq!(run.request("POST /round/start", None).0, 403, "a foreign page cannot start a lesson");
    reload_slide(&mut page);
    page.double_click("next");
    page.wait_for("document.querySelector('#title.violation') !== null && document.querySelector('#chart.oversold') !== null");
    let alarm = page.evaluate("byId('title').textContent");
    assert!(!alarm.as_str().unwrap().contains(|letter: char| letter.is_ascii_digit() || letter == ':'), "{alarm}");
    page.wait_for("document.getElementById('kill-m1')?.checkVisibility() === true");
    reload_slide(&mut page);
    check_slide(&mut page);
    page.double_click("next");
    let text = run.watched_during(|| {
        let text = stumble_through(&mut page, "end");
        let position = page.evaluate("position").as_u64().unwrap();
        page.double_click("back");
        assert_eq!(page.evaluate("position"), position - 1);
        page.double_click("next");
        text
    });
    page.double_click("next");
    assert!(["believes that the stock is", "should be", "more than exist"].iter().all(|point| text.contains(point)), "{text}");
    run.end(0);
    // ticketcd has exited, so this reload shows the browser's copy.
    page.wait_for("location.pathname.includes('/kept/')");
    reload_slide(&mut page);
    page.wait_for(&["The lesson is over.", "Open the report", "run/report.html"].map(shows).iter().join(" && "));
    check_slide(&mut page);
    keep(&mut page, "lesson-end.png");
}

#[test]
fn ctrl_c_ends_a_longer_sale_and_shows_the_answer() {
    let directory = tempfile::tempdir().unwrap();
    let (run, mut page) = open(&["oversell", "--duration", "5m"], directory.path());
    go_on(&mut page, "Start the sale");
    page.wait_for("document.querySelector('#chart.oversold') !== null");
    run.interrupt();
    assert!(step_through(&mut page, "end").contains("more than exist"));
    run.end(0);
}

#[test]
fn a_sale_that_is_ended_before_its_faults_does_not_prove_the_answer() {
    let directory = tempfile::tempdir().unwrap();
    let quorum = include_str!("../../scenarios/lessons/quorum.toml").replace("at = \"3s\"", "at = \"4m\"").replace("12s", "5m");
    let file = directory.path().join("late.toml");
    std::fs::write(&file, quorum).unwrap();
    let (run, mut page) = open(&[file.to_str().unwrap(), "--duration", "5m"], directory.path());
    go_on(&mut page, "Start the sale");
    page.wait_for(&format!("document.querySelector('#chart polyline') !== null && {}", shows("own fault is still to come")));
    // Each fault has a label of its own, or both would seem to have come together.
    page.double_click("cut-off-m3");
    page.wait_for("state.curves.until > state.fault_spans[0]?.from + TOGETHER_SECONDS");
    page.evaluate("ask('heal')");
    page.wait_for("state.fault_spans[0].until !== null");
    page.double_click("pause-m1");
    page.wait_for(&["1 m3 cut off", "2 m1 paused"].map(shows).iter().join(" && "));
    check_slide(&mut page);
    keep(&mut page, "lesson-two-faults.png");
    go_on(&mut page, "End the sale");
    let text = step_through(&mut page, "end");
    assert!(["stopped early", "majority of the members"].iter().all(|point| text.contains(point)), "{text}");
    run.end(130);
}

#[test]
fn the_projector_says_that_a_lesson_was_stopped() {
    let directory = tempfile::tempdir().unwrap();
    let (run, mut page) = open(&["quorum"], directory.path());
    run.interrupt();
    page.wait_for(&["The lesson is over.", "stopped before its sale began"].map(shows).iter().join(" && "));
    run.end(130);
    check_slide(&mut page);
}

/// The buyers of the lesson `guard` lose most of their races. A fraction of two cores does not finish that sale in the time that it has.
mod alone {
    use super::*;

    #[test]
    #[ignore = "extended"]
    fn oversell_and_its_remedies_fit() {
        teach("oversell", "tickets", &["believes that the stock is", "more than exist"]);
        teach("guard", "tickets", &["No ticket was oversold", "compare-and-swap"]);
        teach("fence", "tickets", &["No ticket was oversold", "fencing"]);
    }

    #[test]
    #[ignore = "extended"]
    fn without_a_terminal_a_lesson_whose_page_nobody_opens_runs_to_its_end() {
        let directory = tempfile::tempdir().unwrap();
        let run = Run::start(&["lesson", "guard"], &directory.path().join("run"), None);
        // A script that reads the figures is not a teacher.
        assert_eq!(run.request("GET /picture", None).0, 200);
        let log = run.end(0);
        assert!(log.contains("Nobody has the live page open"), "{log}");
    }
}
