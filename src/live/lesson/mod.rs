//! The page of a lesson: slides that the teacher steps through, from the question to the explanation.
//!
//! The server knows only the stages that the lesson's process has to wait for. The browser steps through the slides within a stage.

mod outcome;
mod race;

use itertools::Itertools as _;
use serde::Serialize;
use serde_json::{Value, json};
use ticketcd_base::printable;
use ticketcd_base::settings::types::Lesson;
use tokio::sync::watch;

pub(super) use self::outcome::Outcome;
pub(super) use self::race::{Race, plain_sentence};
use crate::classroom::Classroom;

/// A lesson's text as one paragraph, without the marks around code.
pub fn for_slide(text: &str) -> String {
    printable::text(&text.replace('`', "").split_whitespace().join(" ")).into_owned()
}

/// How far a lesson has come. It never goes back.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum LessonStage {
    /// The class sees the question. A lesson with rounds stays in this stage until its last round is over.
    #[default]
    Asked,
    Started,
    /// The teacher has ended a sale that would have gone on.
    SaleEnded,
    /// No other run follows, and the teacher explains the last one.
    Concluded,
    Ended,
}

/// What the projector shows of a lesson, apart from its runs. Cloning shares it.
#[derive(Clone, Debug)]
pub struct Slides {
    guesses: Vec<String>,
    answer: u8,
    /// Whether the sale goes on until the teacher ends it, so that there is time to inject faults by hand.
    is_open_ended: bool,
    /// Set if the class buys the seats.
    pub classroom: Option<Classroom>,
    progress: watch::Sender<Progress>,
}

#[derive(Debug, Default)]
struct Progress {
    stage: LessonStage,
    /// Why the lesson did not go as planned, if it didn't.
    remark: String,
}

impl Slides {
    pub fn new(lesson: &Lesson, classroom: Option<Classroom>, is_open_ended: bool) -> Self {
        let guesses = lesson.guesses.iter().map(|guess| for_slide(guess)).collect();
        Self { guesses, answer: lesson.answer, is_open_ended, classroom, progress: watch::Sender::default() }
    }

    pub fn stage(&self) -> LessonStage {
        self.progress.borrow().stage
    }

    /// Moves on to a stage. Returns false if the lesson has already reached it.
    pub fn advance_to(&self, stage: LessonStage) -> bool {
        self.progress.send_if_modified(|progress| {
            let is_ahead = stage > progress.stage;
            if is_ahead {
                progress.stage = stage;
            }
            is_ahead
        })
    }

    /// Waits until the lesson has reached a stage, or passed it.
    pub async fn reached(&self, stage: LessonStage) {
        // The sender lives as long as `self`, so waiting cannot fail.
        let _ = self.progress.subscribe().wait_for(|progress| progress.stage >= stage).await;
    }

    /// Tells the class why the lesson did not go as planned.
    pub fn remark(&self, sentence: &str) {
        self.progress.send_modify(|progress| sentence.clone_into(&mut progress.remark));
    }

    /// Starts the sale or the announced round. Returns false if there is nothing to start.
    pub(super) fn start_sale(&self) -> bool {
        match &self.classroom {
            Some(classroom) => classroom.start(),
            None => self.advance_to(LessonStage::Started),
        }
    }

    /// Ends the sale. Returns false if there is none that the teacher may end.
    pub(super) fn end_sale(&self) -> bool {
        match &self.classroom {
            Some(classroom) => classroom.end_sale(),
            None => self.is_open_ended && self.stage() == LessonStage::Started && self.advance_to(LessonStage::SaleEnded),
        }
    }

    /// Ends the lesson. Returns false if a run is still to come.
    pub(super) fn end_lesson(&self) -> bool {
        self.stage() == LessonStage::Concluded && self.advance_to(LessonStage::Ended)
    }

    pub(super) fn view(&self) -> Value {
        let progress = self.progress.borrow();
        json!({
            "guesses": self.guesses,
            "answer": self.answer,
            "is_open_ended": self.is_open_ended,
            "stage": progress.stage,
            "remark": progress.remark,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn slides(is_open_ended: bool) -> Slides {
        let lesson = Lesson { question: String::new(), guesses: Vec::new(), answer: 1, explanation: String::new(), rounds: Vec::new() };
        Slides::new(&lesson, None, is_open_ended)
    }

    #[test]
    fn the_teacher_can_neither_skip_a_stage_nor_repeat_one() {
        let slides = slides(true);
        assert!(!slides.end_sale() && !slides.end_lesson());
        assert!(slides.start_sale() && !slides.start_sale() && !slides.end_lesson());
        assert!(slides.end_sale() && !slides.end_sale() && !slides.end_lesson());
        slides.advance_to(LessonStage::Concluded);
        assert!(slides.end_lesson() && !slides.start_sale());
    }

    #[test]
    fn a_text_of_several_lines_becomes_one_paragraph() {
        assert_eq!(for_slide("The `put` fails.\r\n\nWhat happens?\n"), "The put fails. What happens?");
    }

    #[test]
    fn a_sale_of_the_usual_length_runs_to_its_end() {
        let slides = slides(false);
        assert!(slides.start_sale() && !slides.end_sale());
    }
}
