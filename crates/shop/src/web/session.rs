//! A visitor's session on one instance, and what to tell the user when a request goes wrong.

use std::fmt::{Display, Write as _};
use std::sync::atomic::Ordering;

use ticketcd_base::printable;

use super::WebShop;
use super::api::{Request, Step};
use super::browser::{Browser, Limits, NoResponse};
use super::response::{Response, Scope};
use super::template::{Filled, Named, Values, as_text};

/// How much of a body an error shows.
const SHOWN_LETTERS_MAX: usize = 800;
/// A shorter value occurs by chance, as 0 does in the status 202.
const MASKED_BYTES_MIN: usize = 4;

/// The shop did not respond as the scenario describes it.
#[derive(Debug, thiserror::Error)]
#[error("shop.{key}: {problem}")]
pub struct Mismatch {
    pub(super) key: &'static str,
    pub(super) problem: String,
    /// The request and the response, for the terminal. They must not be recorded, because a response can contain anything.
    pub transcript: String,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Visitor {
    Admin,
    /// By the position in the dataset.
    User(usize),
}

#[derive(Debug)]
pub(super) struct Session {
    visitor: Visitor,
    pub(super) instance: usize,
    browser: Browser,
    limits: Limits,
    /// What the login has saved.
    saved: Vec<Named>,
    /// The instance's process at the login. It may keep its sessions in memory.
    login: Option<u32>,
}

/// A request with its response.
pub(super) struct Exchange<'a> {
    shop: &'a WebShop,
    key: &'static str,
    request: &'a Request,
    values: Values<'a>,
    path: Option<String>,
    pub(super) response: Result<Response, NoResponse>,
}

impl Session {
    pub(super) fn new(visitor: Visitor, instance: usize, limits: Limits) -> Self {
        Self { visitor, instance, browser: Browser::default(), limits, saved: Vec::new(), login: None }
    }

    pub(super) fn limit(&mut self, limits: Limits) {
        self.limits = limits;
        if !limits.reuses_connection {
            self.browser.hang_up();
        }
    }

    pub(super) fn hang_up(&mut self) {
        self.browser.hang_up();
    }

    pub(super) async fn connect(&mut self, shop: &WebShop) -> Result<(), NoResponse> {
        self.browser.connect(self.port(shop)?, self.limits).await
    }

    pub(super) async fn stays_connected(&self) -> bool {
        self.browser.stays_connected().await
    }

    /// While an instance is down, any other program may get its port.
    fn port(&self, shop: &WebShop) -> Result<u16, NoResponse> {
        (shop.processes[self.instance].load(Ordering::Relaxed) != 0).then_some(shop.ports[self.instance]).ok_or(NoResponse::Down)
    }

    /// Does nothing if the visitor is logged in already.
    pub(super) async fn log_in(&mut self, shop: &WebShop) -> Result<(), Mismatch> {
        let (key, step) = match self.visitor {
            Visitor::Admin => ("admin_login", &shop.api.admin_login),
            Visitor::User(_) => ("login", &shop.api.login),
        };
        let process = Some(shop.processes[self.instance].load(Ordering::Relaxed));
        if let Some(step) = step.as_ref().filter(|_| self.login != process) {
            self.browser.cookies.clear();
            self.saved.clear();
            self.saved = Box::pin(self.take_step(shop, key, step, Values::default())).await?;
            self.login = process;
        }
        Ok(())
    }

    pub(super) fn log_out(&mut self) {
        self.login = None;
    }

    /// Returns the values that the step saves.
    pub(super) async fn take_step(
        &mut self,
        shop: &WebShop,
        key: &'static str,
        step: &Step,
        values: Values<'_>,
    ) -> Result<Vec<Named>, Mismatch> {
        let exchange = self.send(shop, key, &step.request, values, None).await;
        let scope = exchange.scope()?;
        if !step.accepts(scope.response) {
            let rules = if step.ok.is_empty() { "" } else { ", and no rule in `ok` matches" };
            return Err(exchange.mismatch(format!("the shop responded with status {}{rules}", scope.response.status.as_u16())));
        }
        let saved = step.save.iter().map(|(name, field)| match scope.value(field).filter(|value| !value.is_null()) {
            Some(value) => Ok((name.clone().into(), value)),
            None => Err(exchange.lacks(&format!("save.{name}"))),
        });
        saved.collect()
    }

    /// `path` replaces that of the request. The visitor's own user is the default for the placeholders of a user.
    pub(super) async fn send<'a>(
        &mut self,
        shop: &'a WebShop,
        key: &'static str,
        request: &'a Request,
        mut values: Values<'a>,
        path: Option<String>,
    ) -> Exchange<'a> {
        if let (Visitor::User(user), []) = (self.visitor, values.user) {
            values.user = &shop.users[user];
        }
        let redirect_ports = if request.follow_redirects { &shop.ports[..] } else { &[] };
        let response = match (self.port(shop), request.fill(Values { session: &self.saved, environment: &shop.environment, ..values })) {
            (Ok(port), Ok(filled)) => {
                let filled = Filled { path: path.clone().unwrap_or(filled.path), ..filled };
                self.browser.send(port, filled, redirect_ports, self.limits).await
            }
            (Err(down), _) => Err(down),
            (_, Err(error)) => Err(error.into()),
        };
        Exchange { shop, key, request, values, path, response }
    }
}

impl Exchange<'_> {
    /// Where to look up the fields of the response.
    pub(super) fn scope(&self) -> Result<Scope<'_>, Mismatch> {
        let response = self.response.as_ref().map_err(|error| self.mismatch(error))?;
        Ok(Scope { response, entry: None, values: self.values, patterns: &self.shop.patterns })
    }

    /// The same for a request that reads something.
    pub(super) fn successful(&self) -> Result<Scope<'_>, Mismatch> {
        let scope = self.scope()?;
        let status = scope.response.status;
        if status.is_success() { Ok(scope) } else { Err(self.mismatch(format!("the shop responded with status {}", status.as_u16()))) }
    }

    pub(super) fn lacks(&self, field: &str) -> Mismatch {
        self.mismatch(format!("`{field}` finds no usable value in the response"))
    }

    pub(super) fn mismatch(&self, problem: impl Display) -> Mismatch {
        Mismatch { key: self.key, problem: problem.to_string(), transcript: self.transcript() }
    }

    /// Environment variables and the values of a login stay placeholders, and cookies are left out.
    pub(super) fn transcript(&self) -> String {
        let mut transcript = String::new();
        let mut add = |mark: char, first: String, headers: &http::HeaderMap, body: &[u8]| {
            let headers = headers.iter().filter(|(name, _)| !["set-cookie", "date", "connection", "keep-alive"].contains(&name.as_str()));
            let headers = headers.map(|(name, value)| format!("{name}: {}", String::from_utf8_lossy(value.as_bytes())));
            for part in [first].into_iter().chain(headers).chain([String::from_utf8_lossy(body).into_owned()]) {
                let secrets = self.shop.environment.iter().filter(|(_, value)| as_text(value).len() >= MASKED_BYTES_MIN);
                let mut part = secrets.fold(part, |part, (name, value)| part.replace(&*as_text(value), &format!("{{{name}}}")));
                if let Some((end, _)) = part.char_indices().nth(SHOWN_LETTERS_MAX) {
                    part.replace_range(end.., "…");
                }
                for line in part.lines() {
                    // Writing to a string cannot fail.
                    let _ = writeln!(transcript, "  {mark} {}", printable::text(line));
                }
            }
        };
        if let Ok(Filled { method, path, headers, body }) = self.request.fill(self.values) {
            add('>', format!("{method} {}", self.path.as_ref().unwrap_or(&path)), &headers, &body);
        }
        if let Ok(Response { status, headers, body, .. }) = &self.response {
            add('<', status.to_string(), headers, body);
        }
        transcript
    }
}
