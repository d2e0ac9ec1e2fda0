//! The mistakes in a description that show without a shop.

use http::{HeaderName, Uri};
use itertools::Itertools as _;
use regex::Regex;
use serde_json::{Map, Value};
use ticketcd_base::settings::problem::{Checked, Problem, between};

use super::api::{Api, Field, OrderListing, Request, Rule, Step};
use super::template::{
    ENVIRONMENT, Named, OF_EVENT, OF_LINE, OF_ORDER, OF_PAGE, OF_USER, Values, as_text, nested, placeholders, unescaped,
};

const METHODS: [&str; 5] = ["GET", "POST", "PUT", "PATCH", "DELETE"];

/// A field whose name ends in one of these holds a credential.
const SECRET_NAMES: [&str; 15] = [
    "password",
    "passwd",
    "pass",
    "pwd",
    "secret",
    "token",
    "authorization",
    "auth",
    "cookie",
    "apikey",
    "adminkey",
    "secretkey",
    "accesskey",
    "passwordconfirmation",
    "passphrase",
];

impl Api {
    /// # Errors
    /// The first mistake, with its place in the scenario.
    pub fn check(&self) -> Checked {
        let buyer = [&OF_USER[..], &saved_by(&self.login)].concat();
        let staff = if self.admin_login.is_some() { saved_by(&self.admin_login) } else { buyer.clone() };
        let event = [&OF_EVENT[..], &saved_by(&self.create_event)].concat();
        for (key, step) in self.steps() {
            let known = match key {
                "create_event" => [&OF_EVENT[..], &OF_LINE, &staff].concat(),
                "register" | "login" => OF_USER.to_vec(),
                _ => Vec::new(),
            };
            check_step(key, step, &known)?;
        }
        self.check_buy(&[&event[..], &OF_LINE, &OF_ORDER, &buyer].concat())?;
        if let Some(stock) = &self.stock {
            let of_ticket = [&event[..], &["type"]].concat();
            check_request("shop.stock", &stock.request, &[&of_ticket[..], &staff].concat())?;
            check_fields("shop.stock", [("each", &stock.each), ("event", &stock.event), ("type", &stock.kind)])?;
            check_field("shop.stock.left", &stock.left, &of_ticket)?;
        }
        let Some(orders) = &self.orders else { return Ok(()) };
        self.check_orders(orders, &[&event[..], &OF_USER, &OF_PAGE, if orders.as_each_user { &buyer } else { &staff }].concat())
    }

    /// Whether the shop gets its prices from ticketcd.
    pub fn sends_prices(&self) -> bool {
        let requests = self.create_event.iter().map(|create| &create.request).chain([&self.buy.request]);
        requests.flat_map(Request::placeholders).any(|(_, name)| name.starts_with("price"))
    }

    fn check_buy(&self, known: &[&str]) -> Checked {
        let buy = &self.buy;
        check_request("shop.buy", &buy.request, known)?;
        let can_sell = !buy.sold.is_empty() || !buy.accepted.is_empty();
        require(can_sell, "shop.buy.sold", "no response would confirm an order", "write, for example, [{ status = 201 }]")?;
        let can_settle = buy.accepted.is_empty() || self.orders.is_some();
        require(can_settle, "shop.buy.accepted", "only the list of orders shows what became of an accepted order", "describe shop.orders")?;
        if let Some(limit) = self.limit_per_user {
            between("shop.limit_per_user", limit, 1, u32::MAX)?;
            // If the login does not send the user, the shop sees a new guest each time.
            let requests = || self.login.iter().map(|login| &login.request).chain([&buy.request]);
            let knows_user = OF_USER.into_iter().any(|name| requests().any(|request| request.mentions(name)));
            require(knows_user, "shop.limit_per_user", "no request names the user", "send {user} in shop.login or in shop.buy")?;
            let is_named = |orders: &OrderListing| {
                orders.user.is_some()
                    || orders.key.is_some()
                    || orders.as_each_user
                    || OF_USER.into_iter().any(|name| orders.request.mentions(name))
            };
            require(
                buy.accepted.is_empty() || self.orders.as_ref().is_some_and(is_named),
                "shop.limit_per_user",
                "the list of orders does not show who got an accepted order",
                "describe shop.orders.user or shop.orders.key",
            )?;
        }
        for (key, _, rules) in buy.rules() {
            check_rules(&format!("shop.buy.{key}"), rules)?;
        }
        for [(first, _, earlier), (key, _, rules)] in buy.rules().into_iter().array_combinations() {
            let help = "add a header or a JSON field that tells them apart. A response that can mean any refusal belongs only in `refused`";
            require(
                !rules.iter().any(|rule| earlier.contains(rule)),
                &format!("shop.buy.{key}"),
                &format!("`{first}` has the same rule"),
                help,
            )?;
        }
        let is_reused = |(name, value): (&String, &String)| {
            name.to_lowercase().contains("idempot") && !placeholders(value).any(|name| OF_ORDER.contains(&name))
        };
        require(
            !buy.request.headers.iter().any(is_reused),
            "shop.buy.request.headers",
            "different orders would have the same idempotency key",
            "send {key}",
        )?;
        check_fields("shop.buy", [("id", &buy.id), ("amount", &buy.amount), ("seats", &buy.seats)])
    }

    fn check_orders(&self, orders: &OrderListing, known: &[&str]) -> Checked {
        let OrderListing { request, next, each, only, id, key, user, event, lines, kind, quantity, amount, seats, .. } = orders;
        check_request("shop.orders", request, known)?;
        check_field("shop.orders.each", each, &[])?;
        check_wanted("shop.orders.only", only)?;
        check_fields("shop.orders", [("next", next), ("id", id), ("key", key), ("user", user), ("event", event)])?;
        check_fields("shop.orders", [("lines", lines), ("type", kind), ("quantity", quantity), ("amount", amount), ("seats", seats)])?;
        let sends = |name| self.buy.request.mentions(name);
        require(
            quantity.is_some() || !sends("quantity"),
            "shop.orders",
            "orders have a quantity, but the list has none",
            "set `quantity`",
        )?;
        let has_key = key.is_none() || OF_ORDER.into_iter().any(sends);
        require(has_key, "shop.orders.key", "orders are sent without a key", "put {key} or {order} in shop.buy.request")?;
        require(next.is_some() || !request.mentions("cursor"), "shop.orders.request", "{cursor} has no value", "set `next`")
    }
}

fn require(holds: bool, path: &str, otherwise: &str, help: &str) -> Checked {
    if holds { Ok(()) } else { Err(Problem::new(path, otherwise).help(help)) }
}

fn saved_by(step: &Option<Step>) -> Vec<&str> {
    step.iter().flat_map(|step| step.save.keys()).map(String::as_str).collect()
}

fn check_step(key: &str, step: &Step, known: &[&str]) -> Checked {
    let path = format!("shop.{key}");
    check_request(&path, &step.request, known)?;
    check_rules(&format!("{path}.ok"), &step.ok)?;
    for (name, field) in &step.save {
        let path = format!("{path}.save.{name}");
        require(!["ready", "register"].contains(&key), &path, "this step cannot save values", "save them in shop.login")?;
        let is_taken = [&OF_EVENT[..], &OF_LINE, &OF_ORDER, &OF_PAGE, &OF_USER].concat().contains(&name.as_str());
        require(
            !is_taken || (key, name.as_str()) == ("create_event", "event"),
            &path,
            "this placeholder exists already",
            "choose another name",
        )?;
        check_field(&path, field, &[])?;
    }
    let has_stock = key != "create_event" || step.request.mentions("quantity");
    require(has_stock, &format!("{path}.request"), "the shop is not told how many tickets there are", "send that number as \"{quantity}\"")
}

fn check_request(table: &str, request: &Request, known: &[&str]) -> Checked {
    let at = |key: &str| format!("{table}.request.{key}");
    for (key, name) in request.placeholders().filter(|(_, name)| !name.starts_with(ENVIRONMENT)) {
        check_placeholder(&at(key), name, &[known, &["env.NAME"]].concat())?;
    }
    let is_route =
        |(method, path): (&str, &str)| METHODS.contains(&method) && path.starts_with('/') && with_samples(path).parse::<Uri>().is_ok();
    let help = "write, for example, \"POST /orders\". It has no host, because requests go only to the instances that ticketcd starts";
    require(request.route.split_once(' ').is_some_and(is_route), &at("route"), "this is not a method and a path", help)?;
    require(request.json.is_none() || request.form.is_none(), &at("form"), "a request has only one body", "remove `json` or `form`")?;
    let is_table = request.body().is_none_or(|body| body.is_object() || body.is_array() && request.json.is_some());
    require(is_table, &at(request.body_key()), "this is not a table", "write, for example, { quantity = \"{quantity}\" }")?;
    require(
        request.fill(Values::default()).is_ok(),
        &at("headers"),
        "HTTP does not allow this header",
        "check its name, and remove line breaks",
    )?;

    let mut query = request.route.split(['?', '&']).skip(1).filter_map(|pair| pair.split_once('='));
    query.try_for_each(|(name, value)| check_secret(&at("route"), name, value))?;
    request.headers.iter().try_for_each(|(name, value)| check_secret(&at("headers"), name, value))?;
    for (name, value) in request.body().into_iter().flat_map(|body| nested("", body)) {
        check_finite(&at(request.body_key()), value)?;
        if value.is_string() || value.is_number() {
            check_secret(&at(request.body_key()), name, &as_text(value))?;
        }
    }
    Ok(())
}

/// TOML's `nan` and `inf` become `null`.
fn check_finite(path: &str, value: &Value) -> Checked {
    require(!value.is_null(), path, "JSON has no such number", "write a finite number")
}

fn check_secret(path: &str, name: &str, value: &str) -> Checked {
    let letters = name.to_lowercase().replace(|letter: char| !letter.is_alphabetic(), "");
    let is_safe = value.is_empty() || placeholders(value).next().is_some() || !SECRET_NAMES.iter().any(|secret| letters.ends_with(secret));
    let problem = format!("{name:?} looks like a credential, and the scenario is copied into the run directory");
    require(is_safe, path, &problem, "put the value in an environment variable, and write {env.NAME} here")
}

fn check_placeholder(path: &str, name: &str, known: &[&str]) -> Checked {
    let help = match known {
        [] => "remove it, because this key takes no placeholders".to_owned(),
        known => format!("here you can use {}", known.iter().unique().map(|name| format!("{{{name}}}")).join(", ")),
    };
    require(known.contains(&name), path, &format!("the placeholder {{{name}}} has no value here"), &help)
}

/// The text with some value for each placeholder.
fn with_samples(text: &str) -> String {
    let own: Vec<Named> = placeholders(text).map(|name| (name.to_owned().into(), "x".into())).collect();
    Values { own: &own, ..Values::default() }.fill(text, unescaped)
}

fn check_rules(list: &str, rules: &[Rule]) -> Checked {
    for (index, rule) in rules.iter().enumerate() {
        let path = format!("{list}.{index}");
        require(rule.conditions() > 0, &path, "this rule would match every response", "set `status`, `headers`, `json` or `text`")?;
        rule.status.map_or(Ok(()), |status| between(&format!("{path}.status"), status.into(), 200, 599))?;
        rule.headers.values().chain(&rule.text).try_for_each(|text| check_literal(&path, text))?;
        check_wanted(&format!("{path}.json"), &rule.json)?;
    }
    Ok(())
}

fn check_wanted(path: &str, fields: &Map<String, Value>) -> Checked {
    let mut values = fields.values().flat_map(|value| nested("", value));
    values.try_for_each(|(_, value)| check_finite(path, value).and(check_literal(path, value.as_str().unwrap_or_default())))
}

fn check_literal(path: &str, text: &str) -> Checked {
    require(placeholders(text).next().is_none(), path, "a rule takes no placeholders", "in a header or a JSON field, write * for any text")
}

fn check_fields<const N: usize>(table: &str, fields: [(&str, &Option<Field>); N]) -> Checked {
    fields
        .into_iter()
        .try_for_each(|(key, field)| field.as_ref().map_or(Ok(()), |field| check_field(&format!("{table}.{key}"), field, &[])))
}

fn check_field(path: &str, Field { json, header, pattern }: &Field, known: &[&str]) -> Checked {
    require(json.is_none() || header.is_none(), path, "a value has only one source", "remove `json` or `header`")?;
    let is_header = header.as_ref().is_none_or(|name| HeaderName::try_from(name).is_ok());
    require(is_header, path, "this is not the name of a header", "write, for example, \"Location\"")?;
    json.iter().chain(pattern).flat_map(|text| placeholders(text)).try_for_each(|name| check_placeholder(path, name, known))?;
    let Some(Err(error)) = pattern.as_ref().map(|pattern| Regex::new(&with_samples(pattern))) else { return Ok(()) };
    // The lines before the last one repeat the pattern.
    let reason = error.to_string().lines().last().unwrap_or_default().trim_start_matches("error: ").to_owned();
    Err(Problem::new(format!("{path}.pattern"), format!("this is not a regular expression: {reason}")))
}
