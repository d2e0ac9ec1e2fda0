//! What a purchase costs the client: the driver of ticketcd against a loop of `etcd-client` that sends the same requests.
//!
//! `cargo bench --bench driver` measures all variants in turn, each on a new cluster, then what the parts of the driver cost ([`parts`]) and
//! whole runs ([`runs`]), and prints the tables. CPU time is that of this
//! process, without the members and their supervisors.
//! `cargo bench --bench driver -- [FILE] [ROUNDS] [SECONDS] [TABLE]` measures otherwise; TABLE is `buyers`, `members`, `parts` or `runs`.
//!
//! The members use most of the machine's CPU time, so extra work in a client changes its throughput less than its own CPU time.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "it prints for developers")]

mod contender;
mod parts;
mod plain;
mod runs;
mod tables;

use std::fmt::Write as _;
use std::time::Duration;

use contender::Contender;
use tables::spread;

/// As in the program.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Of each turn. The warm-up grows with the buyers, whose first requests are all reads.
const WARM_UP: Duration = Duration::from_millis(100);
const WARM_UP_PER_BUYER: Duration = Duration::from_micros(350);
/// So does the measured time: thousands of buyers move in waves of several seconds, and a window must hold several.
const WINDOW: Duration = Duration::from_millis(300);
const WINDOW_PER_BUYER: Duration = Duration::from_micros(1_400);
/// Both clients have one connection to each member for this number of buyers. With thousands of calls on one, `tonic`'s channel and etcd
/// deadlock: neither reads until it can write.
const BUYERS_PER_CHANNEL: u32 = 1_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Variant {
    name: &'static str,
    /// The driver of ticketcd, or the loop.
    is_driver: bool,
    records: bool,
    collects: bool,
    proxies: bool,
}

const LOOP: Variant =
    Variant { name: "`etcd-client` loop, three watches", is_driver: false, records: false, collects: true, proxies: false };
const DRIVER: Variant = Variant { name: "ticketcd", is_driver: true, records: true, collects: true, proxies: false };

/// The numbers of members and buyers in each table. The largest number of buyers overloads the cluster, so that row compares retry policies
/// more than clients: after a conflict, the loop immediately tries another purchase, whereas ticketcd backs off.
const BY_BUYERS: [(u8, u32); 4] = [(3, 64), (3, 256), (3, 1_000), (3, 10_000)];
const BY_MEMBERS: [(u8, u32); 2] = [(1, 256), (5, 256)];

/// One measurement.
#[derive(Clone, Copy, Debug)]
struct Measured {
    cpu_us_per_purchase: f64,
    purchases_per_second: f64,
}

fn main() {
    let (document, rounds, seconds) = tables::arguments(7, 4);
    let only = std::env::args().filter(|argument| argument != "--bench").nth(4);
    let all: [(&str, &dyn Fn() -> String); 4] = [
        ("buyers", &|| compare(&BY_BUYERS, rounds, seconds)),
        ("members", &|| compare(&BY_MEMBERS, rounds, seconds)),
        ("parts", &|| parts::table(2 * rounds, seconds)),
        ("runs", &|| runs::table(rounds)),
    ];
    for (name, measure) in all.into_iter().filter(|(name, _)| only.as_ref().is_none_or(|only| only == name)) {
        let table = measure();
        println!("{table}");
        if let Some(path) = &document {
            tables::replace(path, name, table.trim_end());
        }
    }
}

/// Measures variants, each on a new cluster. They take short turns, forwards and backwards, because the machine's speed drifts within seconds.
fn measure<const COUNT: usize>(round: u64, members: u8, buyers: u32, variants: [Variant; COUNT], seconds: u64) -> [Measured; COUNT] {
    let warm_up = WARM_UP + WARM_UP_PER_BUYER * buyers;
    let window = WINDOW + WINDOW_PER_BUYER * buyers;
    let turns = Duration::from_secs(seconds).div_duration_f64(window).ceil() as u64;
    // A runtime for each round, so that nothing of one is left for the next.
    let measured = ticketcd::cli::runtime().expect("a runtime").block_on(async {
        let mut contenders = Vec::new();
        for variant in variants {
            contenders.push(Contender::start(variant, members, buyers).await);
        }
        for turn in round..round + turns {
            for place in 0..COUNT {
                let index = if turn.is_multiple_of(2) { place } else { COUNT - 1 - place };
                contenders[index].take_turn(warm_up, window).await;
            }
        }
        let mut measured = Vec::new();
        for contender in contenders {
            measured.push(contender.finish().await);
        }
        measured
    });
    for (Variant { name, .. }, Measured { cpu_us_per_purchase, purchases_per_second }) in variants.iter().zip(&measured) {
        eprintln!("round {round}: members {members}, buyers {buyers}, {name}: {cpu_us_per_purchase:.1} µs, {purchases_per_second:.0}/s");
    }
    measured.try_into().expect("one for each variant")
}

/// A figure of a measurement.
type Figure = fn(&Measured) -> f64;

fn compare(sizes: &[(u8, u32)], rounds: u64, seconds: u64) -> String {
    let mut table = "| members | buyers | sold/s, loop | throughput, ratio | CPU µs per purchase, loop | CPU, ratio |\n".to_owned();
    table.push_str("|---:|---:|---:|---:|---:|---:|\n");
    for &(members, buyers) in sizes {
        let pairs: Vec<_> = (1..=rounds).map(|round| measure(round, members, buyers, [LOOP, DRIVER], seconds)).collect();
        let figures: [Figure; 2] = [|one| one.purchases_per_second, |one| one.cpu_us_per_purchase];
        let [rate, cpu] = figures.map(|figure| {
            let of_loop = pairs.iter().map(|[plain, _]| figure(plain)).collect();
            let ratios = pairs.iter().map(|[plain, driver]| figure(driver) / figure(plain)).collect();
            format!("{} | {}", spread(of_loop, 0), spread(ratios, 2))
        });
        // Writing to a string does not fail.
        let _ = writeln!(table, "| {members} | {buyers} | {rate} | {cpu} |");
    }
    // Figures of an unoptimised build are higher, those of this program more than those of its libraries.
    let build = if cfg!(debug_assertions) { "development build" } else { "optimised build" };
    let etcd = ticketcd_testbed::release::resolve(None).map(|etcd| etcd.info().version).unwrap_or_default();
    let processors = std::thread::available_parallelism().map_or(0, usize::from);
    format!(
        "{table}\nMedian (lowest–highest) of {rounds} rounds of at least {seconds} s for each; {build}, etcd {etcd}, {processors} CPUs for everything."
    )
}
