//! The state of the page, and the faults that people inject from it.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use serde_json::json;
use ticketcd_base::printable;
use ticketcd_base::settings::problem::Problem;
use ticketcd_client::record::Reader;
use ticketcd_history::event::Event;
use ticketcd_history::fault::NoTarget;
use ticketcd_history::quorum::QuorumRisk;
use ticketcd_history::run_info::RunInfo;
use ticketcd_judge::explain::Explain;
use ticketcd_load::table::Workload;
use ticketcd_report::summary::verdict_word;
use ticketcd_report::{Facts, PAGE, SaleChart};
use ticketcd_shop::dataset::Catalogue;
use ticketcd_testbed::fault::settings::check_fault;
use ticketcd_testbed::fault::{Inject, Intervention, Plan, Rejection};
use ticketcd_testbed::testbed::{Capabilities, Capability, MissingCapability};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use super::lesson::{Outcome, Race, Slides, for_slide, plain_sentence};
use super::metrics;
use super::picture::{OnSale, Painter, Picture};
use super::sale::SaleCurves;
use super::students::Entrance;
use crate::scenario::Scenario;

/// How often the picture is drawn anew.
const INTERVAL: Duration = Duration::from_millis(250);
/// A browser that has been silent for this long has left the page. One that only stalls for a second or two must still get the report.
const GONE_AFTER: Duration = Duration::from_secs(4);
/// How long browsers get to fetch the report in the end.
const REPORT_TIMEOUT: Duration = Duration::from_secs(10);
/// How many wishes may wait: nobody clicks faster than faults are injected.
const ASKED_MAX: usize = 16;

/// The page of the current run. Cloning shares it.
#[derive(Clone, Debug)]
pub struct Page {
    url: String,
    state: Arc<Mutex<PageState>>,
    pub(super) over: CancellationToken,
    /// Set if the page shows a lesson.
    pub(super) slides: Option<Slides>,
    /// Set if a class buys the seats.
    pub(super) entrance: Option<Arc<Entrance>>,
}

/// What the page shows, and who looks at it.
#[derive(Debug, Default)]
struct PageState {
    title: String,
    /// What is run, and on what.
    description: String,
    /// The file that the report of the current run goes to. A page needs it when ticketcd no longer responds.
    report_file: Option<String>,
    is_shop: bool,
    picture: Picture,
    /// The chart of the sale, as HTML.
    sale: Option<String>,
    /// The ends of that chart's time axis.
    sale_seconds: Option<[f64; 2]>,
    /// The same as numbers, from which a lesson draws a simpler chart.
    curves: Option<SaleCurves>,
    on_sale: Vec<OnSale>,
    /// The orders that were stored more than once.
    charged_twice: u64,
    /// How long each fault lasts, by its number.
    lasts: BTreeMap<u32, Duration>,
    /// When each fault was last asked for on the page, by its settings.
    by_hand: BTreeMap<String, Instant>,
    violation: Option<String>,
    /// How the run ended: a word, and a sentence.
    verdict: Option<[String; 2]>,
    /// The answer of a lesson, and its explanation.
    answer: Option<[String; 2]>,
    outcome: Option<Outcome>,
    race: Option<Race>,
    controls: Option<Controls>,
    report: Option<PathBuf>,
    /// When each browser last asked.
    viewers: BTreeMap<String, Instant>,
}

/// What the page may do to the cluster.
#[derive(Clone, Debug)]
struct Controls {
    asked: mpsc::Sender<Intervention>,
    capabilities: Capabilities,
    members: u8,
}

impl Controls {
    fn send(&self, intervention: Intervention) -> Result<(), InterventionError> {
        self.asked.try_send(intervention).map_err(|error| match error {
            mpsc::error::TrySendError::Full(_) => InterventionError::TooMany,
            mpsc::error::TrySendError::Closed(_) => InterventionError::LoadOver,
        })
    }
}

/// Why a button of the page had no effect.
#[derive(Debug, thiserror::Error)]
pub(super) enum InterventionError {
    #[error("the request does not describe a valid fault: {0}")]
    Malformed(#[from] serde_json::Error),
    #[error("{}", .0.sentence())]
    Invalid(Problem),
    #[error(transparent)]
    Unavailable(#[from] MissingCapability),
    #[error("{}", .0.in_words())]
    NoTarget(NoTarget),
    #[error(transparent)]
    QuorumAtRisk(QuorumRisk),
    #[error("it cannot overlap another fault that is still going on")]
    OtherFault,
    #[error("the members were started on ordinary disks, because the scenario has no disk fault of its own")]
    NoDisks,
    #[error("the load has not begun")]
    NotBegun,
    #[error("the load is over")]
    LoadOver,
    #[error("too many faults at once")]
    TooMany,
}

impl Page {
    pub(super) fn new(url: String, slides: Option<Slides>, entrance: Option<Entrance>) -> Self {
        Self { url, state: Arc::default(), over: CancellationToken::new(), slides, entrance: entrance.map(Arc::new) }
    }

    /// Where the students' phones join, if a class buys the seats.
    pub fn students_link(&self) -> Option<&str> {
        Some(&self.entrance.as_ref()?.link)
    }

    /// Where a browser finds it.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Shows what will be run: the question of a lesson, or the name of a scenario.
    pub fn introduce(&self, scenario: &Scenario) {
        let lesson = scenario.lesson.as_ref().filter(|_| self.slides.is_some());
        let title = lesson.map_or_else(|| printable::text(&scenario.name).into_owned(), |lesson| for_slide(&lesson.question));
        let mut state = self.state.lock();
        *state = PageState {
            title,
            is_shop: scenario.load.workload == Workload::Shop,
            viewers: std::mem::take(&mut state.viewers),
            ..PageState::default()
        };
    }

    /// Shows a run that begins. The reader keeps the picture up to date.
    pub fn begin(&self, scenario: &Scenario, plan: &Plan, is_shop: bool) -> Viewer {
        self.introduce(scenario);
        self.state.lock().is_shop = is_shop;
        self.state.lock().lasts = (0..).zip(&plan.faults).map(|(number, planned)| (number, planned.inject.lasts())).collect();
        let mut painter = Painter::new(plan);
        painter.state.skips_warm_up = scenario.load.warm_up.0.is_zero();
        Viewer { painter, began: Instant::now(), drawn: Instant::now(), page: self.clone() }
    }

    /// Shows what is on sale.
    pub fn sells(&self, catalogue: &Catalogue) {
        self.state.lock().on_sale = OnSale::all_of(catalogue);
    }

    /// Shows what the run that has begun consists of, and where its report will be.
    pub fn describe(&self, info: &RunInfo, directory: &Path) {
        // The version of an existing cluster is not known until the run has connected to it.
        let etcd = if info.etcd.version.is_empty() { String::new() } else { format!(" · etcd {}", info.etcd.version) };
        let description = format!("{}{etcd} · seed {}", info.strategy, info.seed);
        let mut state = self.state.lock();
        state.description = printable::text(&description).into_owned();
        state.report_file = Some(printable::text(&report_file(directory).display().to_string()).into_owned());
    }

    pub(super) fn show_sale(&self, chart: Option<&SaleChart>, curves: Option<SaleCurves>, charged_twice: u64) {
        let html = chart.map(SaleChart::to_string);
        let mut state = self.state.lock();
        state.sale = html;
        state.sale_seconds = chart.map(SaleChart::seconds);
        state.curves = curves;
        state.charged_twice = charged_twice;
    }

    /// Shows a violation that was found while the load runs.
    pub fn accuse(&self, violation: &str) {
        self.state.lock().violation = Some(printable::text(violation).into_owned());
    }

    /// Enables the buttons until the load ends, and returns the receiver of their requests.
    pub fn interventions(&self, capabilities: Capabilities, members: u8) -> mpsc::Receiver<Intervention> {
        let (asked, interventions) = mpsc::channel(ASKED_MAX);
        self.state.lock().controls = Some(Controls { asked, capabilities, members });
        interventions
    }

    /// Shows how the run ended. Another one may follow.
    pub fn conclude(&self, facts: Facts<'_>) {
        let verdict = shown([verdict_word(facts.judgement().verdict), &facts.conclusion().headline]);
        self.state.lock().verdict = Some(verdict);
    }

    /// Shows a class what a run has found, and how that came about. The text of the facts must be escaped.
    pub fn explain_run(&self, facts: Facts<'_>) {
        let outcome = Outcome::of(facts, self.entrance.is_some());
        let race = Race::of(facts, self.entrance.as_ref().map(|entrance| &entrance.classroom));
        let mut state = self.state.lock();
        state.outcome = Some(outcome);
        state.race = race;
    }

    /// Shows the answer of a lesson in place of the verdict.
    pub fn answer(&self, answer: String, explanation: &str) {
        self.state.lock().answer = Some([&answer, explanation].map(for_slide));
    }

    /// Hands the report of the last run to everyone who looks at the page, and closes it.
    pub async fn close(self, server: JoinHandle<()>, run_directory: &Path) {
        self.state.lock().report = Some(run_directory.to_owned());
        let since = Instant::now();
        while self.has_viewers() && since.elapsed() < REPORT_TIMEOUT {
            tokio::time::sleep(INTERVAL / 4).await;
        }
        self.over.cancel();
        // It may be sending a report; a browser that does not take it is not waited for.
        let _ = tokio::time::timeout(REPORT_TIMEOUT, server).await;
    }

    /// Whether somebody looks at the page who does not have the report yet.
    pub fn has_viewers(&self) -> bool {
        self.state.lock().viewers.values().any(|asked| asked.elapsed() < GONE_AFTER)
    }

    /// Waits until nobody looks at the page.
    pub async fn deserted(&self) {
        while self.has_viewers() {
            tokio::time::sleep(INTERVAL).await;
        }
    }

    /// The picture as JSON, for a browser that has this name.
    pub(super) fn show(&self, viewer: Option<&str>) -> String {
        // Read the lesson's stage first. Otherwise the page could learn that the lesson has concluded before it has the outcome.
        let lesson = self.slides.as_ref().map(Slides::view);
        let mut state = self.state.lock();
        state.viewers.retain(|_, asked| asked.elapsed() < GONE_AFTER);
        state.viewers.extend(viewer.map(|viewer| (viewer.to_owned(), Instant::now())));
        let classroom = self
            .entrance
            .as_ref()
            .map(|entrance| json!({ "room": entrance.classroom.view_of_projector(), "link": entrance.link, "verdict": state.verdict }));
        let shown = json!({
            "title": state.title,
            "description": state.description,
            "picture": state.picture,
            "report_file": state.report_file,
            "sale": state.sale,
            "sale_seconds": state.sale_seconds,
            "charged_twice": state.charged_twice,
            "violation": state.violation,
            // The same in a plain sentence. The name of the check comes before the colon.
            "alarm": state.violation.as_deref().and_then(|violation| violation.split(':').next()).map(plain_sentence),
            "verdict": state.answer.as_ref().or(state.verdict.as_ref()),
            "is_answer": state.answer.is_some(),
            "lesson": lesson,
            "curves": state.curves,
            "outcome": state.outcome,
            "race": state.race,
            "classroom": classroom,
            "has_load_begun": state.controls.is_some(),
            // Whether faults can be injected now.
            "is_open": state.controls.as_ref().is_some_and(|controls| !controls.asked.is_closed()),
            // Whether the report of the last run can be fetched.
            "is_over": state.report.is_some(),
            "is_lesson": self.slides.is_some(),
            "is_shop": state.is_shop,
        });
        shown.to_string()
    }

    /// The figures in Prometheus' text format.
    pub(super) fn metrics(&self) -> String {
        let state = self.state.lock();
        metrics::text(&state.picture, state.violation.is_some())
    }

    /// The directory of the last run, for a browser that fetches its report and leaves.
    pub(super) fn report_for_leaving_viewer(&self, viewer: Option<&str>) -> Option<PathBuf> {
        let mut state = self.state.lock();
        if let Some(viewer) = viewer {
            state.viewers.remove(viewer);
        }
        // A lesson that was stopped before its first run has no directory.
        state.report.clone().filter(|directory| !directory.as_os_str().is_empty())
    }

    /// Injects a fault now, unless the same one is still in force. It is JSON, in the form of `inject` in a scenario.
    pub(super) async fn inject(&self, fault: &[u8]) -> Result<(), InterventionError> {
        let inject: Inject = serde_json::from_slice(fault)?;
        let controls = self.controls()?;
        check_fault("inject", &inject, controls.members).map_err(InterventionError::Invalid)?;
        inject.available(&controls.capabilities).map_err(|missing| match missing.0 {
            Capability::StorageFaults => InterventionError::NoDisks,
            _ => missing.into(),
        })?;
        let settings = serde_json::to_string(&inject)?;
        if !self.claim(&settings, inject.lasts()) {
            return Ok(());
        }
        let injected = self.send_fault(&controls, inject).await;
        if injected.is_err() {
            self.state.lock().by_hand.remove(&settings);
        }
        injected
    }

    /// Returns false if the same fault was asked for within the time that it lasts, as by a double click or from a second browser.
    fn claim(&self, settings: &str, lasts: Duration) -> bool {
        let mut state = self.state.lock();
        let is_new = state.by_hand.get(settings).is_none_or(|asked| asked.elapsed() >= lasts);
        if is_new {
            state.by_hand.insert(settings.to_owned(), Instant::now());
        }
        is_new
    }

    async fn send_fault(&self, controls: &Controls, inject: Inject) -> Result<(), InterventionError> {
        let lasts = inject.lasts();
        let (response, responded) = oneshot::channel();
        controls.send(Intervention::Inject { inject, response })?;
        let number = responded.await.map_err(|_| InterventionError::LoadOver)?.map_err(|rejection| match rejection {
            Rejection::NoTarget(reason) => InterventionError::NoTarget(reason),
            Rejection::QuorumAtRisk(risk) => InterventionError::QuorumAtRisk(risk),
            Rejection::OtherFault => InterventionError::OtherFault,
        })?;
        self.state.lock().lasts.insert(number, lasts);
        Ok(())
    }

    /// Heals every fault.
    pub(super) fn heal(&self) -> Result<(), InterventionError> {
        self.controls()?.send(Intervention::Heal)?;
        self.state.lock().by_hand.clear();
        Ok(())
    }

    fn controls(&self) -> Result<Controls, InterventionError> {
        self.state.lock().controls.clone().ok_or(InterventionError::NotBegun)
    }
}

/// The path is absolute, because whoever looks at the page doesn't know where ticketcd was started.
pub(super) fn report_file(run_directory: &Path) -> PathBuf {
    let file = run_directory.join(PAGE);
    std::path::absolute(&file).unwrap_or(file)
}

fn shown(texts: [&str; 2]) -> [String; 2] {
    texts.map(|text| printable::text(text).into_owned())
}

/// Keeps the picture of a run up to date.
pub struct Viewer {
    painter: Painter,
    began: Instant,
    drawn: Instant,
    page: Page,
}

impl Viewer {
    fn draw(&mut self) {
        let mut state = self.page.state.lock();
        state.picture = self.painter.picture(self.began.elapsed(), &state.on_sale, &state.lasts);
        self.drawn = Instant::now();
    }
}

impl Reader for Viewer {
    fn observe(&mut self, event: &Event) -> io::Result<()> {
        self.painter.observe(event);
        Ok(())
    }

    fn idle(&mut self) -> io::Result<()> {
        if self.drawn.elapsed() >= INTERVAL {
            self.draw();
        }
        Ok(())
    }

    fn finish(mut self: Box<Self>) -> io::Result<()> {
        self.draw();
        Ok(())
    }
}
