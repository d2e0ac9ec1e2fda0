//! What recording, collectors and link proxies cost: the driver with each of them against the driver without it.

use std::fmt::Write as _;

use ticketcd_report::spread::Median;

use crate::{DRIVER, Figure, Measured, Variant, measure};

const MEMBERS: u8 = 3;
const BUYERS: u32 = 256;

const NOT_RECORDING: Variant = Variant { name: "ticketcd, recording off", records: false, ..DRIVER };
const NOT_COLLECTING: Variant = Variant { name: "ticketcd, collectors off", collects: false, ..DRIVER };
const PROXIED: Variant = Variant { name: "ticketcd, all links through proxies", proxies: true, ..DRIVER };

const VARIANTS: [Variant; 4] = [DRIVER, NOT_RECORDING, NOT_COLLECTING, PROXIED];

/// A part, the variant with it, and the one without.
const PARTS: [(&str, Variant, Variant); 3] =
    [("recording", DRIVER, NOT_RECORDING), ("collectors", DRIVER, NOT_COLLECTING), ("link proxies, for all traffic", PROXIED, DRIVER)];

/// Measures all variants in each round, and compares those of the same round.
pub(crate) fn table(rounds: u64, seconds: u64) -> String {
    let measured: Vec<_> = (1..=rounds).map(|round| measure(round, MEMBERS, BUYERS, VARIANTS, seconds)).collect();
    let mut table = "| with, relative to without | throughput, ratio | CPU per purchase, ratio |\n|---|---:|---:|\n".to_owned();
    for (part, with, without) in PARTS {
        let ratios = |figure: Figure| {
            let of = |round: &[Measured], variant| VARIANTS.iter().position(|other| *other == variant).map(|index| figure(&round[index]));
            measured.iter().filter_map(|round| Some(of(round, with)? / of(round, without)?)).collect::<Vec<_>>()
        };
        let (rate, cpu) = (ratios(|one| one.purchases_per_second), ratios(|one| one.cpu_us_per_purchase));
        // Writing to a string does not fail.
        let _ = writeln!(table, "| {part} | {} | {} |", median(rate), median(cpu));
    }
    let _ = write!(table, "\nMedian of {rounds} rounds and its 95% confidence interval; {MEMBERS} members, {BUYERS} buyers.");
    table
}

/// The median, and its interval.
fn median(values: Vec<f64>) -> String {
    let Median { median, low, high, .. } = Median::of(values).expect("a round");
    format!("{median:.2} ({low:.2}–{high:.2})")
}
