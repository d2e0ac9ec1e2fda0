//! Commands of a cluster's owner that break and heal its members.

use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::problem::{Checked, Problem, span};
use ticketcd_base::settings::units::Span;
use ticketcd_history::MemberIndex;

use crate::testbed::error::ExternalError;

/// The longest time that a command may be given.
const TIMEOUT_MAX: Duration = Duration::from_secs(600);

/// Commands that inject and heal faults on an external cluster. Each runs with `sh -c` on this machine. In a command, `{member}` is
/// replaced by the member's name in etcd, `{index}` by its position among the endpoints (`m1`, `m2`, …) and `{endpoint}` by its client URL.
/// A fault that would cost the cluster its quorum is refused, unless its target is `"majority"`, `"all"` or a list of more than half of the
/// voting members.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Hooks {
    /// Kills the member's etcd immediately, for example `"ssh {member} sudo systemctl kill --signal=KILL etcd"`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kill: Option<String>,
    /// Shuts down the member's etcd gracefully.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub terminate: Option<String>,
    /// Starts the member's etcd again after `kill` or `terminate`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub start: Option<String>,
    /// Freezes the member's etcd process.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pause: Option<String>,
    /// Resumes the member's etcd after `pause`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub resume: Option<String>,
    /// Time limit for a command to finish, and also for its effect to become visible.
    pub timeout: Span,
}

impl Default for Hooks {
    fn default() -> Self {
        Self { kill: None, terminate: None, start: None, pause: None, resume: None, timeout: Span::seconds(30) }
    }
}

/// What a command does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum HookKind {
    /// Ends the member's etcd at once.
    Kill,
    /// Asks it to end.
    Terminate,
    Start,
    /// Stops it without ending it.
    Pause,
    /// Lets it continue.
    Resume,
}

impl HookKind {
    const ALL: [Self; 5] = [Self::Kill, Self::Terminate, Self::Start, Self::Pause, Self::Resume];

    /// Its name, as scenarios write it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Kill => "kill",
            Self::Terminate => "terminate",
            Self::Start => "start",
            Self::Pause => "pause",
            Self::Resume => "resume",
        }
    }

    /// What heals a member afterwards.
    pub(in crate::testbed) fn healer(self) -> Self {
        if matches!(self, Self::Pause | Self::Resume) { Self::Resume } else { Self::Start }
    }
}

impl Hooks {
    /// Whether there is no command.
    pub fn is_empty(&self) -> bool {
        HookKind::ALL.iter().all(|kind| self.get(*kind).is_none())
    }

    fn get(&self, kind: HookKind) -> Option<&str> {
        match kind {
            HookKind::Kill => self.kill.as_deref(),
            HookKind::Terminate => self.terminate.as_deref(),
            HookKind::Start => self.start.as_deref(),
            HookKind::Pause => self.pause.as_deref(),
            HookKind::Resume => self.resume.as_deref(),
        }
    }

    /// Whether there is a command for this, and one that heals it: what cannot be healed is not broken.
    pub(in crate::testbed) fn allow(&self, kind: HookKind) -> bool {
        self.get(kind).is_some() && self.get(kind.healer()).is_some()
    }

    /// Whether the commands make sense.
    pub(in crate::testbed) fn check(&self, path: &str) -> Checked {
        for kind in HookKind::ALL {
            let Some(command) = self.get(kind) else { continue };
            let problem = |message: String| Problem::new(format!("{path}.{}", kind.name()), message);
            if command.trim().is_empty() {
                return Err(problem("is empty".to_owned()).help("omit it, or write a shell command"));
            }
            if !self.allow(kind) {
                let healer = kind.healer().name();
                return Err(problem(format!("needs a `{healer}` hook to heal it")).help(format!("add {path}.{healer}")));
            }
        }
        span(&format!("{path}.timeout"), self.timeout, TIMEOUT_MAX)
    }

    /// The command of a kind for a member.
    ///
    /// # Errors
    /// When there is none, or the member's name would be more than a word to a shell.
    pub(in crate::testbed) fn command(
        &self,
        kind: HookKind,
        member: &str,
        index: MemberIndex,
        endpoint: &str,
    ) -> Result<String, ExternalError> {
        let missing = || ExternalError(format!("no {0} command is configured: set cluster.external.hooks.{0}", kind.name()));
        let command = self.get(kind).ok_or_else(missing)?;
        let is_word = |name: &str| !name.is_empty() && name.chars().all(|letter| letter.is_ascii_alphanumeric() || "._-".contains(letter));
        if command.contains("{member}") && !is_word(member) {
            let refusal = format!("the member's name {member:?} is not safe in a command; use {{index}} or {{endpoint}} in the hooks");
            return Err(ExternalError(refusal));
        }
        Ok(command.replace("{member}", member).replace("{index}", &index.name()).replace("{endpoint}", endpoint))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hooks() -> Hooks {
        Hooks { kill: Some("kill-it {member} {index} {endpoint}".to_owned()), start: Some("start-it".to_owned()), ..Hooks::default() }
    }

    #[test]
    fn names_are_inserted_unless_a_shell_would_read_more_than_a_word() {
        let command = |member| hooks().command(HookKind::Kill, member, MemberIndex(1), "http://a:1");
        assert_eq!(command("infra-0").unwrap(), "kill-it infra-0 m2 http://a:1");
        assert!(command("x; rm -rf /").unwrap_err().0.contains("is not safe in a command"));
        assert!(command("").unwrap_err().0.contains("is not safe in a command"));
        assert!(hooks().command(HookKind::Pause, "a", MemberIndex(1), "b").unwrap_err().0.starts_with("no pause command"));
    }

    #[test]
    fn what_cannot_be_healed_is_refused() {
        let hooks = Hooks { pause: Some("pause-it".to_owned()), ..hooks() };
        assert_eq!(hooks.check("hooks").unwrap_err().path, "hooks.pause");
        assert!(!hooks.allow(HookKind::Pause) && hooks.allow(HookKind::Kill));
    }
}
