//! Swim lanes: bars along a time axis, for members, faults, the instances of a program, and the requests around an anomaly.

use askama::Template;

use super::axis::Axis;
use super::chart::Band;

/// Everything about one member, instance or client.
#[derive(Template)]
#[template(path = "swimlanes.html")]
pub(super) struct Swimlane {
    pub(super) name: String,
    pub(super) tracks: Vec<Track>,
    /// The faults behind its tracks.
    pub(super) shading: Vec<Span>,
}

/// One row of bars.
#[derive(Default)]
pub(super) struct Track {
    /// The text above the bars. Without a caption, the bars are tall enough to hold their own labels.
    pub(super) caption: String,
    /// Where the caption begins if it has room, in percent.
    pub(super) caption_left: f64,
    pub(super) spans: Vec<Span>,
}

/// One bar.
#[derive(Template)]
#[template(path = "span.html")]
pub(super) struct Span {
    pub(super) left: f64,
    pub(super) width: f64,
    class: &'static str,
    /// The words inside the bar. The style sheet hides those that do not fit, from the last one on.
    labels: Vec<String>,
    /// What appears on hover.
    text: String,
}

impl Span {
    pub(super) fn new(axis: &Axis, from: f64, to: f64, class: &'static str, text: String) -> Self {
        let left = axis.position(from);
        Self { left, width: (axis.position(to) - left).max(0.0), class, labels: Vec::new(), text }
    }

    pub(super) fn shading(axis: &Axis, band: &Band) -> Self {
        Self::new(axis, band.from, band.to, "band", band.text.clone())
    }

    pub(super) fn middle(&self) -> f64 {
        self.left + self.width / 2.0
    }

    pub(super) fn labelled(self, labels: impl IntoIterator<Item = String>) -> Self {
        Self { labels: labels.into_iter().collect(), ..self }
    }
}
