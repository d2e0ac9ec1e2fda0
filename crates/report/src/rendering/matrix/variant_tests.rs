use ticketcd_history::run_info::RunInfo;

use super::*;
use crate::deciding::build::describe;

/// A matrix over these keys, in which every variant is planned and none has run.
fn planned(keys: &[&str], variants: &[&[&str]], repetitions: u32) -> MatrixResult {
    let variant = |values: &&[&str]| {
        let settings = keys.iter().zip(*values).map(|(key, value)| VariedSetting { key: (*key).to_owned(), value: (*value).to_owned() });
        VariantResult::planned(values.join("-"), settings.collect())
    };
    MatrixResult { variants: variants.iter().map(variant).collect(), ..MatrixResult::new("kv".to_owned(), 1, repetitions, Vec::new()) }
}

fn run(variant: &str, figures: &[(&str, f64)]) -> MatrixRow {
    let result = RunResult { verdict: RunVerdict::Pass, ..describe(RunInfo::default()) };
    let figures = figures.iter().map(|(metric, value)| ((*metric).to_owned(), *value)).collect();
    let timed = [("put".to_owned(), 1_000), ("range".to_owned(), 100)].into();
    MatrixRow { variant: variant.to_owned(), figures, timed, exit_code: 0, ..MatrixRow::new(&result, variant.to_owned()) }
}

fn words(text: &str) -> Vec<String> {
    text.lines().map(|line| line.split_whitespace().join(" ")).collect()
}

fn timeouts() -> MatrixResult {
    let keys = ["cluster.election_timeout", "cluster.heartbeat_interval"];
    let mut matrix = planned(&keys, &[&["5s", "500ms"], &["900ms", "90ms"], &["9s", "900ms"]], 3);
    for (variant, outages) in [("5s-500ms", [6_900.0, 5_100.0, 9_000.0]), ("900ms-90ms", [1_500.0, 1_000.0, 1_200.0])] {
        for outage in outages {
            let figures = [
                ("operations_per_second", 100.0),
                ("shed_share", 0.0),
                ("put.response.p99", 12.0),
                ("range.response.p99", 3.0),
                ("outage.write.max", outage),
                ("members.memory_max", 50.0 * crate::numbers::MIB),
            ];
            let lower_bounds = (outage == 9_000.0).then(|| "outage.write.max".to_owned()).into_iter().collect();
            matrix.add(MatrixRow { faults: ["kill".to_owned()].into(), lower_bounds, ..run(variant, &figures) });
        }
    }
    matrix
}

#[test]
fn the_table_begins_with_the_values_and_has_the_marked_median_of_each_figure() {
    let matrix = timeouts();
    let text = render(&matrix, Screen::none());
    let expected = [
        "election_timeout heartbeat_interval verdict runs throughput put p99 range p99 write outage memory",
        "5s 500ms pass 3 100/s 12 ms ~3.0 ms ≥6.9 s 50 MiB",
        "900ms 90ms pass 3 100/s 12 ms ~3.0 ms 1.2 s 50 MiB",
        "9s 900ms not run 0 - - - - -",
    ];
    assert_eq!(words(&text)[..4], expected, "{text}");
    assert!(text.contains("≥ at least") && text.contains("~ approximate"), "{text}");
    assert_eq!(matrix.rows[0].settings[0].to_string(), "cluster.election_timeout=5s");
}

#[test]
fn a_narrow_terminal_continues_the_columns_below() {
    let text = render(&timeouts(), Screen::plain(80));
    assert!(text.lines().all(|line| line.chars().count() <= 80), "{text}");
    assert!(words(&text).contains(&"5s 500ms ~3.0 ms ≥6.9 s 50 MiB".to_owned()), "{text}");
}

#[test]
fn a_variant_without_figures_says_why() {
    let mut matrix = planned(&["--quota-backend-bytes"], &[&["1"], &["2"]], 1);
    matrix.add(MatrixRow {
        verdict: RunVerdict::Invalid,
        exit_code: 4,
        reason: Some("The quota was exceeded.".to_owned()),
        ..run("1", &[])
    });
    let text = render(&matrix, Screen::none());
    assert!(text.contains("1 (invalid): The quota was exceeded."), "{text}");
    assert!(curves::curves(&matrix).is_none());
}

#[test]
fn curves_are_ordered_by_size_and_settings_that_change_together_make_one_line() {
    let curves = curves::curves(&timeouts()).unwrap();
    assert_eq!(curves.key, "cluster.election_timeout");
    let outage = curves.charts[3].to_string();
    let (short, long) = (outage.find("900ms: kv 1,200 ms").unwrap(), outage.find("5s: kv at least 6,900 ms").unwrap());
    assert!(short < long && outage.matches("class=\"line ").count() == 1 && !outage.contains("NaN"), "{outage}");
}

#[test]
fn a_second_setting_makes_a_line_for_each_value_and_words_make_no_curve() {
    let variants: [&[&str]; 4] = [&["3.5", "8"], &["3.5", "64"], &["3.6", "8"], &["3.6", "64"]];
    let mut matrix = planned(&["cluster.etcd", "load.buyers"], &variants, 1);
    for (values, rate) in variants.iter().zip([10.0, 20.0, 30.0, 40.0]) {
        matrix.add(run(&values.join("-"), &[("operations_per_second", rate)]));
    }
    let chart = curves::curves(&matrix).unwrap().charts[0].to_string();
    assert!(chart.contains("64: etcd=3.5 20/s, etcd=3.6 40/s"), "{chart}");
    let mut matrix = planned(&["load.housekeeping.compact_every"], &[&["off"], &["1s"]], 1);
    matrix.add(run("1s", &[("operations_per_second", 1.0)]));
    assert!(curves::curves(&matrix).is_none());
}
