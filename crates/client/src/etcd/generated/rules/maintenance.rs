//! The rules of the maintenance service, and of the page `/health`, which reports the alarms.

use itertools::Itertools as _;
use prost_reflect::Value;

use super::{Model, Rule, Success};
use crate::etcd::generated::request::{Fields as _, Request};
use crate::etcd::generated::state::Alarm;

/// `DEACTIVATE` of `AlarmAction`.
const DEACTIVATE: i32 = 2;

impl Model {
    pub(super) fn maintenance_rule(&self, request: &Request) -> Option<Rule> {
        Some(match request.method() {
            "Status" | "Hash" | "Defragment" | "Snapshot" => Rule::Valid,
            "HashKV" => {
                // A member remembers the hashes of some compacted revisions.
                let revision = request.signed("revision");
                let is_open = revision != 0 && revision <= self.readable_from;
                Rule::unless(&[(revision > self.state.revision, "the revision is in the future")]).unspecified_if(is_open)
            }
            "Alarm" => {
                let lacks_type = request.choice("alarm").is_none_or(|kind| kind == "NONE");
                match request.choice("action").as_deref() {
                    Some("GET") => Rule::Valid.unspecified_if(request.choice("alarm").is_none()),
                    Some(_) => Rule::Valid.unspecified_if(lacks_type),
                    None => Rule::Unspecified,
                }
            }
            "Downgrade" => {
                let is_previous = request.text("version") == self.previous_line().to_string();
                let to_previous = Rule::unless(&[(!is_previous, "the version is not that of the previous release line")]);
                match request.choice("action").as_deref() {
                    // The cluster's version may still lag behind that of its members.
                    Some("VALIDATE") => to_previous.and(Rule::Unspecified),
                    Some("ENABLE") => to_previous.and(Rule::Disruptive),
                    _ => Rule::Unspecified,
                }
            }
            _ => return None,
        })
    }

    /// The path of `/health` with each combination of excluded alarms, and whether the page must succeed.
    pub(in crate::etcd::generated) fn health_pages(&self) -> Vec<(String, Rule)> {
        let page = |excluded: Vec<&str>| {
            let is_raised = self.state.alarms.iter().any(|alarm| !excluded.contains(&alarm.name().as_str()));
            let query = excluded.iter().map(|name| format!("exclude={name}")).join("&");
            let path = if query.is_empty() { "/health".to_owned() } else { format!("/health?{query}") };
            (path, Rule::unless(&[(is_raised, "an alarm is raised that it does not exclude")]))
        };
        ["NOSPACE", "CORRUPT"].into_iter().powerset().map(page).collect()
    }

    /// A request that disarms an alarm, if one is raised.
    pub(in crate::etcd::generated) fn disarm_alarm(&self) -> Option<Request> {
        let Alarm { member, kind } = *self.state.alarms.first()?;
        let request = Request::new("Alarm").with("action", Value::EnumNumber(DEACTIVATE));
        Some(request.with("memberID", Value::U64(member)).with("alarm", Value::EnumNumber(kind)))
    }

    pub(super) fn change_maintenance(&mut self, Success { request, found, .. }: &Success<'_>) {
        if request.method() != "Alarm" {
            return;
        }
        let alarm = Alarm::of(request);
        let is_defined = request.choice("alarm").is_some_and(|kind| kind != "NONE");
        match request.choice("action").as_deref() {
            // etcd may store or ignore an alarm without a proper type.
            Some("ACTIVATE") if is_defined || found.alarms.contains(&alarm) => {
                self.state.alarms.insert(alarm);
            }
            Some("DEACTIVATE") => {
                self.state.alarms.remove(&alarm);
            }
            _ => {}
        }
    }
}
