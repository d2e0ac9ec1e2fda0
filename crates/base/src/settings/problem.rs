//! Settings that do not make sense: where they are, and what to do about it.

use std::time::Duration;

use ticketcd_history::quantity::count;

use super::units::{Span, Target};

/// Something in a scenario that does not make sense.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// The dotted path of what is wrong: `fault.0.inject.kill.target`.
    pub path: String,
    /// What is wrong with it, as the rest of a sentence that begins with it.
    pub message: String,
    pub help: Option<String>,
    /// The allowed values, if the problem is a value out of range. The scenario reference prints this.
    pub range: Option<Box<str>>,
}

pub type Checked = Result<(), Problem>;

impl Problem {
    pub fn new(path: impl Into<String>, message: impl Into<String>) -> Self {
        Self { path: path.into(), message: message.into(), help: None, range: None }
    }

    /// The same, with what to do about it.
    #[must_use]
    pub fn help(mut self, help: impl Into<String>) -> Self {
        self.help = Some(help.into());
        self
    }

    /// The same, with the allowed values: `1 to 64`.
    #[must_use]
    pub fn range(mut self, range: impl Into<Box<str>>) -> Self {
        self.range = Some(range.into());
        self
    }

    /// The path and what is wrong with it.
    pub fn sentence(&self) -> String {
        format!("`{}`: {}", self.path, self.message)
    }
}

/// A whole number within bounds, both included.
pub fn between(path: &str, number: u32, least: u32, most: u32) -> Checked {
    if (least..=most).contains(&number) {
        return Ok(());
    }
    let range = format!("{} to {}", count(least.into()), count(most.into()));
    Err(Problem::new(path, format!("must be between {least} and {most}, but is {number}")).range(range))
}

/// A span that something lasts: more than nothing.
///
/// # Errors
/// When it is nothing, or too long.
pub fn span(path: &str, span: Span, most: Duration) -> Checked {
    if span.0.is_zero() {
        return Err(Problem::new(path, "must be longer than 0s"));
    }
    span_or_none(path, span, most).map_err(|problem| problem.range(format!("above 0s, up to {}", Span(most))))
}

/// A span that may be nothing.
pub fn span_or_none(path: &str, span: Span, most: Duration) -> Checked {
    if span.0 <= most {
        return Ok(());
    }
    Err(Problem::new(path, format!("{span} is longer than {}", Span(most))).range(format!("0s to {}", Span(most))))
}

/// A moment of the load.
///
/// # Errors
/// When the load has ended by then.
pub fn within_load(path: impl Into<String>, at: Span, load: Span) -> Checked {
    if at < load {
        Ok(())
    } else {
        Err(Problem::new(path, format!("{at} is after the end of the load, which lasts {load}")).range("below `load.duration`"))
    }
}

/// Checks that a setting names one of the cluster's `members`, and not a role such as `leader`.
pub fn check_member(path: String, target: Target, members: u8) -> Checked {
    let message = match target {
        Target::Member(member) if member < members => return Ok(()),
        Target::Member(_) => format!("there is no member {target} in a cluster of {members}"),
        Target::Listed(_) => "is a list, but this setting needs one member".to_owned(),
        role => format!("is the role {role}, but this setting needs a fixed member"),
    };
    Err(Problem::new(path, message).help(format!("name a member from m1 to m{members}")))
}
