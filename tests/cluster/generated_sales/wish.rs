//! What a seed stands for: a sale on the command line or in a small file.
//!
//! Unlike a scenario of `hunt`, it states only what a user would think of, and nothing adapts its numbers or its faults to each other.

use std::fmt;
use std::time::Duration;

use itertools::Itertools as _;
use ticketcd::scenario::types::Strategy;
use ticketcd_base::printable::shell;
use ticketcd_base::settings::generator::Generator;
use ticketcd_base::settings::streams::stream;
use ticketcd_history::names::CheckName;
use ticketcd_testbed::fault::{FaultGenerator, Inject};

use crate::support::Until;

/// The name under which a wish's scenario is saved.
pub const FILE: &str = "wish.toml";

/// A larger hall seldom gets far within the time limit, so its faults come by the clock.
const SHARES_UP_TO_TICKETS: u32 = 1_000;

/// The faults that always have an effect. The others may hit an idle link or disk, and a user has to allow for that.
const CERTAIN_FAULTS: [&str; 8] = ["kill", "terminate", "pause", "restart", "crash_loop", "power_loss", "move_leader", "new_disk"];

#[derive(Clone, Debug, Default)]
pub struct Wish {
    /// What identifies it in the test's output, and names its directory.
    pub name: String,
    /// What follows `ticketcd`.
    pub arguments: Vec<String>,
    /// The content of [`FILE`], if the arguments use one.
    pub file: Option<String>,
    /// The checks that its strategy fails by design.
    pub may_fail: &'static [CheckName],
    /// The exact stock, if it asks for one.
    pub tickets: Option<u32>,
    /// Its objective for the response time of purchases.
    pub p99_bound: Option<Duration>,
    /// How long after the load has begun the user presses Ctrl-C.
    pub interrupt_after: Option<Duration>,
}

/// The numbers that every sale has.
struct Sale {
    members: u8,
    events: u32,
    tickets: u32,
    buyers: u32,
    /// `None` leaves the default.
    strategy: Option<&'static str>,
    seconds_max: u32,
}

impl Wish {
    pub fn generate(seed: u64) -> Self {
        let mut random = stream(seed, "generated sale", 0);
        let generator = &mut Generator::new(&mut random);
        let sale = Sale::generate(generator);
        let mut wish = if generator.percent(55) { sale.in_one_line(generator) } else { sale.in_a_file(generator) };
        wish.name = format!("seed-{seed}");
        wish.may_fail = sale.strategy.and_then(Strategy::with_defaults).map(|strategy| strategy.checks_it_may_fail()).unwrap_or_default();
        wish.add("--seed", seed);
        wish.end(Until::Elapsed { time: &format!("{}s", sale.seconds_max), because: "most large halls would take minutes to sell out" });
        if generator.percent(35) {
            let bound_ms = generator.pick(&[20, 100, 500, 2_000]);
            if !wish.may_be_staged() {
                wish.p99_bound = Some(Duration::from_millis(bound_ms));
                wish.add("--objective", format!("purchase.response.p99 below {bound_ms}ms"));
            }
        }
        if generator.percent(15) {
            let objective = generator.pick(&["failed_share below 1%", "purchases_per_second above 50", "outage.write.max below 2s"]);
            if !(wish.may_be_staged() && objective.starts_with("purchases")) {
                wish.add("--objective", objective);
            }
        }
        if generator.percent(12) {
            wish.interrupt_after = Some(generator.milliseconds(&[0, 200, 700, 1_500]).0);
        }
        wish
    }

    /// Whether a fault may wait for a share of the sale, as it does without a time. An objective on the timings would then be refused.
    fn may_be_staged(&self) -> bool {
        let has_time = |fault: &str| fault.split_once(" at ").is_some_and(|(_, moment)| !moment.contains('%'));
        let has_untimed_flag = self.arguments.windows(2).any(|pair| pair[0] == "--fault" && !has_time(&pair[1]));
        has_untimed_flag || self.file.as_ref().is_some_and(|file| file.contains("when.event.sold"))
    }

    /// A wish to run this scenario.
    pub fn of_file(content: String) -> Self {
        Self { arguments: vec!["run".to_owned(), FILE.to_owned()], file: Some(content), ..Self::default() }
    }

    pub fn add(&mut self, flag: &str, value: impl fmt::Display) {
        self.arguments.extend([flag.to_owned(), value.to_string()]);
    }

    pub fn end(&mut self, until: Until<'_>) {
        for setting in until.settings() {
            self.add("--set", setting);
        }
    }

    pub fn command_line(&self) -> String {
        let interruption = self.interrupt_after.map(|after| format!("  # Ctrl-C {after:?} into the load")).unwrap_or_default();
        format!("ticketcd {}{interruption}", self.arguments.iter().map(|argument| shell::word(argument)).join(" "))
    }
}

impl fmt::Display for Wish {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}: {}", self.name, self.command_line())?;
        self.file.iter().try_for_each(|content| write!(formatter, "\n--- {FILE}\n{content}"))
    }
}

impl Sale {
    fn generate(generator: &mut Generator<'_>) -> Self {
        let tickets = if generator.percent(70) { generator.magnitude(10, 1_000) } else { generator.magnitude(1_000, 100_000) };
        let strategy = if generator.percent(65) { Some(generator.pick(&Strategy::names_with_defaults())) } else { None };
        Self {
            members: generator.pick(&[1, 3, 3, 3, 3, 5]),
            events: generator.pick(&[1, 1, 1, 2, 3, 10]),
            tickets,
            buyers: generator.magnitude(1, 1_000),
            strategy,
            seconds_max: generator.number(4..=8),
        }
    }

    fn in_one_line(&self, generator: &mut Generator<'_>) -> Wish {
        let mut wish = Wish { arguments: vec!["run".to_owned(), "sale".to_owned()], tickets: Some(self.tickets), ..Wish::default() };
        wish.add("--members", self.members);
        wish.add("--events", self.events);
        wish.add("--tickets", self.tickets);
        wish.add("--buyers", self.buyers);
        if let Some(strategy) = self.strategy {
            wish.add("--strategy", strategy);
        }
        if generator.percent(10) {
            wish.add("--fault", "random");
            return wish;
        }
        for _ in 0..generator.pick(&[0, 1, 1, 2, 2, 3]) {
            wish.add("--fault", self.fault_in_words(generator));
        }
        wish
    }

    fn fault_in_words(&self, generator: &mut Generator<'_>) -> String {
        let kinds = ["kill", "kill", "pause", "power loss", "partition", "partition"];
        let kind = generator.pick(if self.members > 1 { &kinds[..] } else { &kinds[..4] });
        let targets = ["leader", "any", "m1", "leader", "follower", "minority", "majority", "m2"];
        let target = generator.pick(if self.members > 1 { &targets[..] } else { &targets[..3] });
        let at = match self.share(generator) {
            _ if generator.percent(25) => String::new(),
            Some(percent) => format!(" at {percent}%"),
            None => format!(" at {}ms", self.moment_ms(generator)),
        };
        let lasts = generator.pick(&["", " for 500ms", " for 1s", " for 2s"]);
        format!("{kind} {target}{at}{lasts}")
    }

    /// The percentage of the tickets that a fault waits for, if it waits for the sale.
    fn share(&self, generator: &mut Generator<'_>) -> Option<u32> {
        let percent = generator.pick(&[5, 10, 25, 30, 50, 75, 90]);
        (self.tickets <= SHARES_UP_TO_TICKETS && generator.percent(75)).then_some(percent)
    }

    /// In the first half of the load, so that faults often overlap.
    fn moment_ms(&self, generator: &mut Generator<'_>) -> u32 {
        generator.number(0..=self.seconds_max) * 500
    }

    fn in_a_file(&self, generator: &mut Generator<'_>) -> Wish {
        let types = generator.pick(&[1, 1, 2]);
        let stock = (self.tickets / self.events / types).max(1);
        let mut lines = vec![
            "name = \"wish\"".to_owned(),
            format!("cluster.members = {}", self.members),
            format!("dataset = {{ events = {}, ticket_types = {types}, stock = {{ min = {stock}, max = {stock} }} }}", self.events),
            "[load]".to_owned(),
            format!("buyers = {}", self.buyers),
        ];
        lines.extend(self.strategy.map(|strategy| format!("strategy = \"{strategy}\"")));
        let optional = [
            (60, "warm_up = \"0s\""),
            (30, "ends_sold_out = true"),
            (40, "members = \"failover\""),
            (20, "arrivals.closed.think = \"20ms\""),
            (20, "timeout = \"1s\""),
            (20, "mix = { purchase = 80, search = 10, orders = 10 }"),
        ];
        for (chance, line) in optional {
            if generator.percent(chance) {
                lines.push(line.to_owned());
            }
        }
        for _ in 0..generator.pick(&[0, 1, 2, 2, 3]) {
            lines.extend(self.fault_table(generator));
        }
        Wish::of_file(lines.join("\n") + "\n")
    }

    fn fault_table(&self, generator: &mut Generator<'_>) -> Vec<String> {
        let inject = Inject::generate(&mut FaultGenerator::new(generator.random(), self.members));
        let when = match self.share(generator) {
            Some(percent) => format!("when.event.sold = \"{percent}%\""),
            None => format!("at = \"{}ms\"", self.moment_ms(generator)),
        };
        let mut lines = vec!["[[fault]]".to_owned(), when, format!("inject = {}", toml::Value::try_from(&inject).unwrap())];
        if !CERTAIN_FAULTS.contains(&inject.name()) {
            lines.push("may_miss = true".to_owned());
        }
        lines
    }
}
