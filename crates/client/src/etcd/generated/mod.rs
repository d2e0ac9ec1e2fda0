//! Generates requests for every method from etcd's protobuf schema, sends them one at a time, and reads the cluster's state after each.
//!
//! The requests delete keys, raise alarms, and change members and users, and some of them destroy a cluster whose etcd has a bug. So they
//! are only for a cluster that the run has started, after its audit. They are not recorded as calls, and only `availability` judges them.

mod members;
mod request;
mod rounds;
mod rules;
mod state;
#[cfg(test)]
mod tests;
mod values;

use std::cmp::Reverse;
use std::ops::ControlFlow::{self, Break, Continue};
use std::time::Duration;

use prost_reflect::{DynamicMessage, ReflectMessage as _, Value};
use rand::seq::{IndexedRandom as _, IteratorRandom as _};
use ticketcd_base::settings::streams::stream;
use ticketcd_history::MemberIndex;
use ticketcd_history::event::Event;
use ticketcd_history::generated::{Effect, GeneratedRequest, HEALTH, RESTART, Reply, Validity};
use ticketcd_history::known_bugs::{KnownBug, serious_bugs};
use ticketcd_history::probe::ProbeAttempt;
use ticketcd_history::version::{ReleaseLine, Version};
use tokio::time::{Instant, sleep};

use self::members::{ETCD_TIMEOUT, Failure, Members, PAUSE};
use self::request::Request;
use self::rounds::Rounds;
use self::rules::{Model, ROOT, Rule, Success, TRIGGERS, Trigger};
use self::state::{NOSPACE, State};
use self::values::{KEYS, NAMES, Values};
use super::Client;
use super::probe::Limits;
use crate::record::Sink;

const OLDEST_LINE: ReleaseLine = ReleaseLine::new(3, 5);

/// Each lost request costs a long wait, so the requests end after this many.
const LOST_MAX: u32 = 5;
/// How often a request that tidies up may fail in a row.
const TIDYING_FAILURES_MAX: u32 = 3;
/// How many fields are varied, one at a time, after a request has changed the state.
const VARIED_FIELDS_MAX: usize = 3;
/// How many requests a canary generates at most for each one that it sends.
const CANDIDATES_MAX: usize = 2_000;
/// etcd declines membership changes until its members have been connected for 5 s (`HealthInterval`).
const DECLINING_MAX: Duration = Duration::from_secs(7);

/// Whether the rules hold for a release. Older ones accept other invalid requests, or crash on them, in ways that are not all known.
pub fn has_rules_for(version: &str) -> bool {
    Version::reported(version).is_some_and(|release| release.line() >= OLDEST_LINE) && serious_bugs(version).is_empty()
}

/// What to generate, and for which cluster.
pub struct Plan {
    pub requests: u32,
    pub seed: u64,
    pub limits: Limits,
    pub compacts_itself: bool,
    /// The version of etcd that each member runs.
    pub versions: Vec<String>,
    /// The known bug whose requests a canary is looking for.
    pub canary: Option<String>,
}

pub struct Generator<'run> {
    plan: &'run Plan,
    members: Members<'run>,
    model: Model,
    values: Values,
    /// The trigger that a canary is looking for.
    wanted: Option<&'static Trigger>,
    lost: u32,
}

impl<'run> Generator<'run> {
    /// `clients` has one client per member, and nothing else may use the cluster. `exited` returns a member that is not running.
    pub fn new(
        plan: &'run Plan,
        clients: &'run [Client],
        sink: &'run Sink,
        exited: &'run (dyn Fn() -> Option<MemberIndex> + Sync),
    ) -> Self {
        let line = plan.versions.iter().filter_map(|version| Some(Version::reported(version)?.line())).min().unwrap_or(OLDEST_LINE);
        Self {
            plan,
            members: Members { clients, sink, exited, has_auth_status: line >= OLDEST_LINE },
            model: Model::new(plan.limits, line, plan.compacts_itself),
            values: Values::new(stream(plan.seed, "generated requests", 0)),
            wanted: TRIGGERS.iter().find(|trigger| plan.canary.as_deref() == Some(trigger.bug)),
            lost: 0,
        }
    }

    /// Sends the requests. It breaks at the first one that goes wrong.
    pub async fn send_all(&mut self) -> ControlFlow<()> {
        self.prepare().await?;
        match self.wanted {
            Some(trigger) => self.send_triggers(trigger).await?,
            None => self.send_rounds().await?,
        }
        // A member commits its database before it hashes it. So one member restarts with everything applied, whatever the others do.
        self.send_judged(&Request::new("Hash")).await?;
        Continue(())
    }

    /// Checks that every member has the state that the requests left. Call it once all members have been restarted.
    pub async fn compare_after_restart(&self) {
        let mut compared = (MemberIndex(0), Effect::Consistent);
        for member in self.members.all() {
            let effect = match self.members.state(member, None).await {
                Ok(found) => effect_of(found.difference_from(&self.model.state).map_or(Ok(()), Err)),
                Err(effect) => effect,
            };
            if effect != Effect::Consistent {
                compared = (member, effect);
                break;
            }
        }
        let (member, effect) = compared;
        let _ = self.record(member, RESTART, unjudged("a restart of all members".to_owned(), Reply::Succeeded, effect)).await;
    }

    /// Reads the first state, removes the load's keys, and adds the user as whom the requests are sent.
    async fn prepare(&mut self) -> ControlFlow<()> {
        let member = MemberIndex(0);
        let read = match self.plan.versions.iter().find(|version| !has_rules_for(version)) {
            Some(version) if self.wanted.is_none() => {
                Err(Effect::Unknown { reason: format!("they need a good release of etcd 3.5 or later, which {version} is not") })
            }
            _ => self.members.state(member, None).await,
        };
        match read {
            Ok(state) => self.model.adopt(state),
            Err(effect) => return self.record(member, "Range", unjudged("the audit".to_owned(), Reply::Withheld, effect)).await,
        }
        self.model.forget();
        self.tidy(Model::disarm_alarm).await?;
        self.tidy(Model::revoke_expiring_lease).await?;
        self.send_judged(&Request::new("DeleteRange").of_all_keys()).await?;
        if !self.model.state.auth.users.contains_key(ROOT) {
            // With every field that etcd's own client sets, because no other request could be judged without this user.
            let root = Request::new("UserAdd").with_text("name", ROOT).with_text("password", self.members.root_password());
            self.send_judged(&root.with("options.no_password", Value::Bool(false))).await?;
            self.send_judged(&Request::new("UserGrantRole").with_text("user", ROOT).with_text("role", ROOT)).await?;
        }
        self.send_judged(&Request::new("RoleAdd").with_text("name", NAMES[0])).await?;
        Continue(())
    }

    async fn send_rounds(&mut self) -> ControlFlow<()> {
        let mut rounds = Rounds::new(&self.plan.limits, &mut self.values.random);
        let mut turns = 0;
        while turns < self.plan.requests {
            for batch in rounds.next_round(&mut self.values.random) {
                self.begin_batch().await?;
                for turn in batch {
                    if turns >= self.plan.requests {
                        return Continue(());
                    }
                    turns += 1;
                    let request = self.values.request(turn.rpc, turn.extreme.as_ref(), &self.model);
                    self.explore(&request).await?;
                }
            }
        }
        Continue(())
    }

    /// Sends requests that meet a trigger. While none does, it sends valid ones, which may lead to the state that the trigger needs.
    async fn send_triggers(&mut self, trigger: &Trigger) -> ControlFlow<()> {
        let rpcs = Vec::from_iter(trigger.methods.iter().map(|method| Request::new(method).rpc));
        let mut is_any_met = false;
        for _ in 0..self.plan.requests {
            self.begin_batch().await?;
            let mut chosen = None;
            for _ in 0..CANDIDATES_MAX {
                let Some(rpc) = rpcs.choose(&mut self.values.random) else { break };
                let candidate = self.values.request(rpc, None, &self.model);
                if trigger.is_met_by(&candidate, &self.model) {
                    is_any_met = true;
                    chosen = Some(candidate);
                    break;
                }
                if chosen.is_none() && self.model.rule(&candidate) == Rule::Valid {
                    chosen = Some(candidate);
                }
                tokio::task::coop::consume_budget().await;
            }
            if let Some(request) = chosen {
                self.send_judged(&request).await?;
            }
        }
        if is_any_met {
            return Continue(());
        }
        let effect = Effect::Unknown { reason: format!("none of the candidates would have triggered {}", trigger.bug) };
        self.record(MemberIndex(0), "Range", unjudged("the audit".to_owned(), Reply::Withheld, effect)).await
    }

    /// Undoes what would make most requests fail, and provides keys to read.
    async fn begin_batch(&mut self) -> ControlFlow<()> {
        self.tidy(Model::disarm_alarm).await?;
        self.tidy(Model::remove_absent_voter).await?;
        for key in &KEYS[..2] {
            if !self.model.state.keys.contains_key(key.as_bytes()) {
                self.send_judged(&Request::new("Put").with_bytes("key", key.as_bytes()).with_bytes("value", key.as_bytes())).await?;
            }
        }
        Continue(())
    }

    /// Sends a request. If it changes the state, it is sent again, as it is and with other values in single fields, because bugs gather
    /// where something exists twice or nearly twice.
    async fn explore(&mut self, request: &Request) -> ControlFlow<()> {
        if !self.send_and_read_back(request).await? {
            return Continue(());
        }
        let mut fields = request.descriptor().fields().sample(&mut self.values.random, VARIED_FIELDS_MAX);
        // The first fields say what a request does, so their variants may undo it. They come last.
        fields.sort_by_key(|field| Reverse(field.number()));
        self.send_and_read_back(request).await?;
        for field in fields {
            let variant = self.values.variant(request, &field, &self.model);
            self.send_and_read_back(&variant).await?;
        }
        Continue(())
    }

    /// Sends a request, and then asks for those of its effects that the state does not show. Returns whether it has changed the state.
    async fn send_and_read_back(&mut self, request: &Request) -> ControlFlow<(), bool> {
        let before = self.model.state.clone();
        if !self.send_judged(request).await? {
            return Continue(false);
        }
        self.tidy(Model::revoke_expiring_lease).await?;
        let has_changed = self.model.state != before;
        for login in self.model.logins_after(request) {
            self.send_judged(&login).await?;
        }
        if self.model.state.alarms != before.alarms {
            for (path, rule) in self.model.health_pages() {
                let member = self.any_member();
                let reply = self.members.health(member, &path).await;
                let asked = GeneratedRequest { validity: validity_of(rule), ..unjudged(format!("GET {path}"), reply, Effect::Consistent) };
                self.record(member, HEALTH, asked).await?;
            }
        }
        Continue(has_changed)
    }

    /// Sends a request, unless it is disruptive or triggers a known bug, and records what came of it. Returns whether it succeeded.
    async fn send_judged(&mut self, request: &Request) -> ControlFlow<(), bool> {
        self.tidy(Model::revoke_expiring_lease).await?;
        let rule = self.model.rule(request);
        if rule == Rule::Disruptive {
            return Continue(false);
        }
        let member = self.any_member();
        let mut record =
            GeneratedRequest { validity: validity_of(rule), ..unjudged(request.to_string(), Reply::Withheld, Effect::Consistent) };
        if let Some(wanted) = self.wanted.filter(|wanted| wanted.is_met_by(request, &self.model)) {
            record.known_bug = Some(wanted.bug.to_owned());
        } else if let Some(bug) = self.open_bug_of(request) {
            record.known_bug = Some(bug.to_owned());
            self.record(member, request.method(), record).await?;
            return Continue(false);
        }
        let result = self.send(member, request, rule == Rule::Valid).await;
        record.reply = reply_of(&result);
        record.effect = match self.read_state().await {
            Ok(found) => self.follow(request, &result, found),
            Err(effect) => effect,
        };
        self.record(member, request.method(), record).await?;
        Continue(result.is_ok())
    }

    /// Sends the requests that `next` returns until it has no more. They are not judged, because a lease may expire meanwhile.
    async fn tidy(&mut self, next: fn(&Model) -> Option<Request>) -> ControlFlow<()> {
        let mut failures = 0;
        while let Some(request) = next(&self.model) {
            let member = self.any_member();
            let result = self.send(member, &request, true).await;
            let effect = match self.read_state().await {
                Ok(found) => {
                    failures = if found == self.model.state { failures + 1 } else { 0 };
                    self.model.adopt(found);
                    let reason = "that request had no effect several times in a row".to_owned();
                    if failures < TIDYING_FAILURES_MAX { Effect::Consistent } else { Effect::Unknown { reason } }
                }
                Err(effect) => effect,
            };
            self.record(member, request.method(), unjudged(request.to_string(), reply_of(&result), effect)).await?;
        }
        Continue(())
    }

    /// The known bug of a member's release that a request would trigger.
    fn open_bug_of(&self, request: &Request) -> Option<&'static str> {
        let is_open = |trigger: &&Trigger| {
            KnownBug::named(trigger.bug).is_some_and(|bug| self.plan.versions.iter().any(|version| bug.is_in(version)))
        };
        TRIGGERS.iter().filter(is_open).find(|trigger| trigger.is_met_by(request, &self.model)).map(|trigger| trigger.bug)
    }

    /// Sends a request, and returns once it can have no further effect. If it `must_succeed`, it is repeated while it is declined.
    async fn send(&mut self, member: MemberIndex, request: &Request, must_succeed: bool) -> Result<DynamicMessage, Failure> {
        let began = Instant::now();
        loop {
            match self.members.send(member, request, ETCD_TIMEOUT).await {
                Err(Failure::Declined(_)) if must_succeed && began.elapsed() < DECLINING_MAX => sleep(PAUSE).await,
                Err(Failure::Lost(error)) => {
                    self.lost += 1;
                    self.members.outlast_lost_request().await;
                    // This read goes through the log, so it waits for a request that is still there.
                    let _ = self.members.send(member, &Request::new("Alarm"), ETCD_TIMEOUT).await;
                    return Err(Failure::Lost(error));
                }
                result => return result,
            }
        }
    }

    /// Reads the state through any member, so that a member which has applied a request differently shows up sooner or later.
    async fn read_state(&mut self) -> Result<State, Effect> {
        let member = self.any_member();
        let state = self.members.state(member, Some(&self.model.state.auth)).await?;
        if self.lost < LOST_MAX { Ok(state) } else { Err(Effect::Unknown { reason: format!("{LOST_MAX} of them got no response") }) }
    }

    /// Moves the model on to the state that was found after a request, and says whether that is the right one.
    fn follow(&mut self, request: &Request, result: &Result<DynamicMessage, Failure>, found: State) -> Effect {
        // A member raises this alarm by itself when its quota is reached, after which even an applied write is rejected.
        if found.has_alarm(NOSPACE) && !self.model.state.has_alarm(NOSPACE) && request.method() != "Alarm" {
            return Effect::Unknown { reason: "a member's database has reached its quota".to_owned() };
        }
        effect_of(match result {
            Ok(response) => self.model.succeed(&Success { request, response, found: &found }),
            Err(Failure::Rejected(_)) => self.model.stay(request, found),
            Err(Failure::Declined(_) | Failure::Lost(_)) => {
                self.model.adopt(found);
                self.model.forget();
                Ok(())
            }
        })
    }

    fn any_member(&mut self) -> MemberIndex {
        self.members.all().choose(&mut self.values.random).unwrap_or(MemberIndex(0))
    }

    /// Records a step, and breaks if it was the last one.
    async fn record(&self, member: MemberIndex, method: &str, mut request: GeneratedRequest) -> ControlFlow<()> {
        // In a state that is not known, the rule may have been wrong.
        if matches!(request.effect, Effect::Unknown { .. }) && request.validity == Validity::Valid {
            request.validity = Validity::Unspecified;
        }
        let goes_on = request.is_in_order();
        let sink = self.members.sink;
        let attempt = ProbeAttempt { member, at: sink.now(), probe: method.to_owned(), failure: None, generated: Some(Box::new(request)) };
        sink.record(Event::Probe(attempt)).await;
        if goes_on { Continue(()) } else { Break(()) }
    }
}

fn unjudged(text: String, reply: Reply, effect: Effect) -> GeneratedRequest {
    GeneratedRequest { text, validity: Validity::Unspecified, reply, effect, known_bug: None }
}

fn validity_of(rule: Rule) -> Validity {
    match rule {
        Rule::Valid => Validity::Valid,
        Rule::Invalid(reason) => Validity::Invalid { reason: reason.to_owned() },
        Rule::Unspecified | Rule::Disruptive => Validity::Unspecified,
    }
}

fn reply_of(result: &Result<DynamicMessage, Failure>) -> Reply {
    match result {
        Ok(_) => Reply::Succeeded,
        Err(Failure::Rejected(error)) => Reply::Rejected { error: error.clone() },
        Err(Failure::Declined(error) | Failure::Lost(error)) => Reply::Inconclusive { error: error.clone() },
    }
}

fn effect_of(checked: Result<(), String>) -> Effect {
    checked.map_or_else(|difference| Effect::Wrong { difference }, |()| Effect::Consistent)
}
