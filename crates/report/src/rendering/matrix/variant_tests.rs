use ticketcd_history::run_info::CrowdInfo;
use ticketcd_history::run_info::RunInfo;

use super::*;
use crate::deciding::build::describe;
use crate::deciding::result::{RunResult, RunVerdict};
use crate::measuring::bottleneck::LimitKind;
use crate::measuring::settling::SteadyState;
use crate::measuring::statistics::LoadModel;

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
            matrix.add(MatrixRow { faults: ["kill".into()].into(), lower_bounds, ..run(variant, &figures) });
        }
    }
    matrix
}

#[test]
fn the_table_begins_with_the_values_and_has_the_marked_median_of_each_figure() {
    let matrix = timeouts();
    let text = render(&matrix, Screen::none());
    let expected = [
        "election_timeout heartbeat_interval verdict write outage lowest – highest throughput put p99",
        "5s 500ms pass ≥6.9 s 5.1 s – ≥9.0 s 100/s 12 ms",
        "900ms 90ms pass 1.2 s 1.0 s – 1.5 s 100/s 12 ms",
        "9s 900ms not run - - - -",
    ];
    assert!(words(&text).windows(4).any(|table| table == expected), "{text}");
    assert_says(&matrix, "Judging by only 3 runs, `election_timeout=5s", &["had at least 5.8 times the write outage of", "--runs 6"]);
    assert!(text.contains("≥ at least: the true value may be higher") && text.contains("~ approximate"), "{text}");
    assert_eq!(matrix.rows[0].settings[0].to_string(), "cluster.election_timeout=5s");
}

#[test]
fn sizes_of_transactions_are_ranked_by_the_keys_that_they_wrote() {
    let mut matrix = planned(&["load.workload.kv.txn_ops"], &[&["1"], &["64"]], 1);
    matrix.add(run("1", &[("operations_per_second", 200.0), ("keys_per_second", 200.0)]));
    matrix.add(run("64", &[("operations_per_second", 50.0), ("keys_per_second", 3_200.0)]));
    assert_says(&matrix, "Judging by a single run, `txn_ops=64` had 16 times the keys per second of `txn_ops=1`", &[]);
}

#[test]
fn places_of_the_leader_are_not_ranked_by_the_outage_of_moving_it() {
    let mut matrix = planned(&["fault.0.inject.move_leader.to"], &[&["m1"], &["m3"]], 1);
    for (variant, outage, p99) in [("m1", 900.0, 10.0), ("m3", 100.0, 400.0)] {
        let figures = [("operations_per_second", 15.0), ("outage.write.max", outage), ("put.response.p99", p99)];
        matrix.add(MatrixRow { faults: ["move_leader".into()].into(), ..run(variant, &figures) });
    }
    let text = render(&matrix, Screen::none());
    let answer = text.split("\n\n").next().unwrap();
    assert!(answer.contains("put p99") && !answer.contains("outage"), "{text}");
}

#[test]
fn a_narrow_terminal_continues_the_columns_below() {
    let text = render(&timeouts(), Screen::plain(80));
    assert!(text.lines().all(|line| line.chars().count() <= 80), "{text}");
    assert!(words(&text).contains(&"5s 500ms 100/s 12 ms".to_owned()), "{text}");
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
    assert!(text.contains("bytes=1 (invalid): The quota was exceeded."), "{text}");
    assert!(curves::curves(&matrix).is_none());
    matrix.add(MatrixRow { verdict: RunVerdict::Invalid, exit_code: 4, ..run("1", &[]) });
    matrix.add(MatrixRow { faults: ["kill".into()].into(), limited_by: Some(LimitKind::Nothing), ..run("1", &[("shed_share", 0.3)]) });
    assert_says(&matrix, "No variant", &["had 2 runs with the verdict", "leave out 2 invalid or unfinished runs", "none outside faults"]);
}

#[test]
fn curves_are_ordered_by_size_and_settings_that_change_together_make_one_line() {
    let curves = curves::curves(&timeouts()).unwrap();
    assert_eq!(curves.key, "cluster.election_timeout");
    let outage = curves.charts[2].to_string();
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
    assert!(chart.contains("64: etcd 3.5 20/s, etcd 3.6 40/s"), "{chart}");
    let mut matrix = planned(&["load.housekeeping.compact_every"], &[&["off"], &["1s"]], 1);
    matrix.add(run("1s", &[("operations_per_second", 1.0)]));
    assert!(curves::curves(&matrix).is_none());
}

/// A sale in which each value of `key` has a run for each of its rates. The p99 is 10 ms for the first value, 20 ms for the second, and so on.
fn sale(key: &str, variants: &[(&str, &[f64])]) -> MatrixResult {
    let values: Vec<&[&str]> = variants.iter().map(|(value, _)| std::slice::from_ref(value)).collect();
    let mut matrix = planned(&[key], &values, 3);
    for ((value, rates), number) in variants.iter().zip(1..) {
        for rate in *rates {
            let figures = [("purchases_per_second", *rate), ("purchase.response.p99", 10.0 * f64::from(number))];
            matrix.add(MatrixRow { timed: [("purchase".to_owned(), 1_000)].into(), ..run(value, &figures) });
        }
    }
    matrix
}

fn strategies() -> MatrixResult {
    sale("load.strategy", &[("hold", &[4.0, 5.0, 7.0]), ("batched", &[2_410.0, 3_000.0, 3_150.0]), ("sharded", &[51.0, 75.0, 118.0])])
}

#[track_caller]
fn assert_says(matrix: &MatrixResult, first: &str, once: &[&str]) {
    let text = render(matrix, Screen::plain(300)).split_whitespace().join(" ");
    assert!(text.starts_with(first) && once.iter().all(|part| text.matches(part).count() == 1), "{text}");
}

#[test]
fn the_first_sentence_names_the_winner_and_the_best_strategy_leads_the_table() {
    let first = "`batched` sold the most: 3,000 orders/s, 40 times as much as `sharded`, the next best.";
    assert_says(&strategies(), first, &["p99 batched pass 3,000/s 2,410 – 3,150/s 20 ms sharded pass"]);
    assert_eq!(best_two(&strategies()), Some(["batched", "sharded"]));
}

#[test]
fn the_second_of_two_variants_is_measured_against_the_first_and_the_machine_is_mentioned_once() {
    let mut matrix = sale("cluster.members", &[("3", &[390.0, 400.0, 450.0]), ("5", &[170.0, 188.0, 200.0])]);
    for row in &mut matrix.rows {
        (row.local_members, row.processors, row.disturbed_share) = (row.variant.parse().unwrap(), 2, Some(0.5));
    }
    let first = "5 members sold 53% less than 3 members: 188 orders/s against 400 orders/s.";
    assert_says(&matrix, first, &["disturbed", "6 of 6 runs", "5 members shared 2 CPUs"]);
}

#[test]
fn one_run_that_is_not_shown_to_be_correct_keeps_a_variant_from_winning() {
    for verdict in [RunVerdict::Violation, RunVerdict::Unknown, RunVerdict::Invalid, RunVerdict::Pass] {
        let mut matrix = strategies();
        let row = &mut matrix.rows[4];
        (row.verdict, row.exit_code, row.has_violation) = (verdict, verdict.exit_code(), verdict == RunVerdict::Pass);
        assert_says(&matrix, "`sharded` sold 15 times as much as `hold`", &["`batched` had a", "cannot win"]);
    }
}

#[test]
fn an_interrupted_run_is_left_out_without_blaming_its_variant() {
    let mut matrix = MatrixResult { interrupted: true, not_run: vec!["hold, seed 4".to_owned()], ..strategies() };
    matrix.add(MatrixRow { verdict: RunVerdict::Unknown, exit_code: INTERRUPTED, ..run("batched", &[]) });
    assert_says(&matrix, "`batched` sold the most", &["incomplete", "batched pass", "not run: hold, seed 4"]);
}

#[test]
fn overlapping_ranges_and_close_single_runs_have_no_winner() {
    let of = |first: &[f64], second: &[f64]| {
        let mut matrix = sale("load.strategy", &[("a", first), ("b", second)]);
        matrix.rows.iter_mut().for_each(|row| row.figures.retain(|name, _| name == "purchases_per_second"));
        matrix
    };
    assert_says(&of(&[90.0, 100.0, 160.0], &[150.0, 200.0, 210.0]), "The runs cannot tell `b` and `a` apart", &[]);
    assert_says(&of(&[100.0], &[115.0]), "The runs cannot tell", &["--runs 3"]);
    assert_says(&of(&[0.0], &[0.0]), "The runs cannot tell", &[]);
    assert_says(&of(&[100.0], &[150.0]), "Judging by a single run, `b` sold 50% more than `a`", &["--runs 3"]);
    assert_says(&of(&[100.0], &[0.0]), "Judging by a single run, `a` sold more than `b`", &[]);
    let mut tie = strategies();
    tie.rows[8].figures.insert("purchases_per_second".to_owned(), 2_500.0);
    assert_says(&tie, "`batched` and `sharded` sold the most", &["cannot tell them apart", "`sharded` had 50% higher purchase p99"]);
}

#[test]
fn throughput_decides_nothing_where_the_rate_or_the_stock_sets_it() {
    let mut matrix = strategies();
    matrix.rows.iter_mut().for_each(|row| row.limited_by = Some(LimitKind::Nothing));
    assert_says(&matrix, "`batched` sold the most", &[]);
    matrix.rows.iter_mut().for_each(|row| row.load_model = Some(LoadModel::OpenLoop));
    assert_says(&matrix, "`hold` had the lowest purchase p99: 10 ms, against 20 ms for `batched`", &["The ranked runs kept up"]);
    matrix.rows[0].lower_bounds.insert("purchase.response.p99".to_owned());
    for row in &mut matrix.rows {
        row.figures.insert("purchase.response.p50".to_owned(), if row.variant == "sharded" { 1.0 } else { 5.0 });
    }
    assert_says(&matrix, "The runs cannot tell", &["at least 10 ms"]);
    // Buyers who give up keep pace with any rate.
    matrix.rows[0].figures.insert("conflict_share".to_owned(), 0.9);
    assert_says(&matrix, "`batched` sold the most", &["`batched` and `sharded` kept up"]);
    matrix.rows[0].sold_out_share = 0.9965;
    assert_says(&matrix, "The runs have no figure", &["Up to 99.6% of the orders found their tickets sold out"]);
    matrix.rows.iter_mut().filter(|row| row.variant == "batched").for_each(|row| row.verdict = RunVerdict::Violation);
    assert_says(&matrix, "Only `hold` and `sharded` passed the checks.", &[]);
    for (undecided, headline) in [("hold", "Only `sharded` can be ranked."), ("sharded", "No variant can be ranked.")] {
        matrix.rows.iter_mut().filter(|row| row.variant == undecided).for_each(|row| row.verdict = RunVerdict::Unknown);
        assert_says(&matrix, headline, &[]);
    }
}

#[test]
fn the_flaws_of_a_winner_are_part_of_the_answer() {
    let mut matrix = strategies();
    matrix.variants[1].is_unsafe = true;
    matrix.variants[1].strategy_settings = vec!["attempts=3".to_owned()];
    matrix.add(MatrixRow { strategy: "batched".into(), ..matrix.rows[4].clone() });
    assert!(Choice::new(&variants(&matrix), Lead::Usual).tone == crate::table::DOUBTFUL);
    matrix.rows.iter_mut().for_each(|row| row.figures.extend([("failed_share".to_owned(), 0.3)]));
    matrix.rows[0].has_missed_deletions = true;
    assert_says(
        &matrix,
        "`batched` sold the most",
        &["with `batched`, 30% of the operations failed", "deletions found no key", "unsafe by design", "settings of batched: attempts=3"],
    );
}

#[test]
fn repeated_runs_report_their_objectives_and_a_slowed_load() {
    let mut matrix = planned(&[], &[], 3);
    for outcome in ["met", "unknown", "met"] {
        let objectives = serde_json::json!([{
            "metric": "outage.write.max", "phase": "steady", "below": "5s", "unit": "milliseconds", "outcome": outcome, "sentence": "",
            "is_lower_bound": false,
        }]);
        let objectives = serde_json::from_value(objectives).unwrap();
        matrix.add(MatrixRow { objectives, was_slowed: outcome == "unknown", ..run("run", &[("operations_per_second", 100.0)]) });
    }
    let text = render(&matrix, Screen::plain(200));
    assert!(text.contains("`outage.write.max below 5s` was met in 2 of 3 runs") && text.contains("slowed down 1 run"), "{text}");
}

/// A sale with three equal runs of each combination, whose last word is the rate.
fn grid(keys: &[&str], combinations: &[&str]) -> MatrixResult {
    let rows = combinations.iter().map(|combination| combination.split(' ').collect_vec()).collect_vec();
    let values = rows.iter().map(|row| &row[..keys.len()]).collect_vec();
    let mut matrix = planned(keys, &values, 3);
    for (row, _) in rows.iter().cartesian_product(0..3) {
        let figures = [("purchases_per_second", row[keys.len()].parse().unwrap())];
        matrix.add(MatrixRow { shop_processes: Some(1), ..run(&row[..keys.len()].join("-"), &figures) });
    }
    matrix
}

const BY_LOAD: [&str; 2] = ["load.buyers", "load.strategy"];

#[test]
fn the_answer_says_where_the_winner_changes() {
    let matrix = grid(&BY_LOAD, &["16 a 900", "16 b 100", "100 a 800", "100 b 200", "3000 a 200", "3000 b 400"]);
    let first = "The best value of `strategy` changes: `a` sold the most with 16 clients and 100 clients, by a factor of 4.0 to 9.0 over `b`; \
        `b` sold the most with 3,000 clients, by a factor of 2.0 over `a`.";
    assert_says(
        &matrix,
        "The best value of `clients` changes: 16 clients sold the most with `a`",
        &[first, "The shop ran as one process."],
    );
}

#[test]
fn each_setting_has_a_sentence_and_the_largest_effect_comes_first() {
    let matrix = grid(&["cluster.members", "load.think"], &["3 0ms 1500", "3 30ms 500", "5 0ms 1490", "5 30ms 250"]);
    let first = "`think=0ms` sold the most with every value of `members`, by a factor of 3.0 to 6.0 over `think=30ms`. \
        3 members sold the most with `think=30ms`, by a factor of 2.0 over 5 members; the runs cannot tell 3 members and 5 members \
        apart in orders sold with `think=0ms`.";
    assert_says(&matrix, first, &[]);
}

#[test]
fn a_variant_without_a_steady_state_is_shown_but_not_ranked() {
    let mut matrix = strategies();
    matrix.rows[3].steady_state = Some(SteadyState::Falling);
    assert_says(&matrix, "`batched` sold the most", &[]);
    matrix.rows[4].steady_state = Some(SteadyState::Falling);
    let parts = ["`batched` reached no steady state, because the rate was still falling", "batched pass (3,000/s)", "in parentheses"];
    assert_says(&matrix, "There is no winner yet: `batched` led in orders sold, but not at a steady rate. `sharded` sold 15 times", &parts);
}

#[test]
fn the_winner_does_not_change_because_the_fastest_variant_is_unsettled() {
    let mut matrix = grid(&BY_LOAD, &["8 a 2500", "8 b 80", "8 c 450", "150 a 2200", "150 b 150", "150 c 80"]);
    matrix.rows.iter_mut().filter(|row| row.variant == "150-a").for_each(|row| row.steady_state = Some(SteadyState::Falling));
    let text = render(&matrix, Screen::plain(400));
    assert!(text.contains("`a` sold the most") && text.contains("dataset.users") && !text.contains("`b` sold the most"), "{text}");
}

#[test]
fn rates_that_are_far_apart_get_a_logarithmic_axis_and_a_line_for_each_strategy() {
    let mut matrix = grid(&BY_LOAD, &["16 a 2000", "16 b 50", "500 a 3000", "500 b 3"]);
    matrix.rows.iter_mut().filter(|row| row.variant == "500-b").for_each(|row| row.steady_state = Some(SteadyState::TooShort));
    let chart = curves::curves(&matrix).unwrap().charts[0].to_string();
    for part in [">1/s<", ">100/s<", ">10,000/s<", "500: a 3,000/s, b 3/s (no steady state)", "class=\"unsettled two\""] {
        assert!(chart.contains(part), "{part} is not in {chart}");
    }
    assert_says(&matrix, "`a` sold the most with 16 clients, by a factor of 40 over `b`.", &[]);
}

#[test]
fn sales_decide_despite_sell_outs_only_if_the_leader_also_sold_the_most_in_all() {
    let mut matrix = sale("load.strategy", &[("lock", &[86.0]), ("optimistic", &[209.0])]);
    for (row, sold) in matrix.rows.iter_mut().zip([860, 2_090]) {
        (row.sold, row.sold_out_share) = (sold, 0.3);
    }
    assert_says(&matrix, "Judging by a single run, `optimistic` sold 2.4 times as much as `lock`", &["sold out"]);
    matrix.rows[0].sold_in_warm_up = 1_230;
    assert_says(&matrix, "The runs have no figure", &[]);
}

#[test]
fn locks_are_ranked_by_their_grants() {
    let mut matrix = planned(&["load.buyers"], &[&["2"], &["64"]], 1);
    for (variant, grants, wait) in [("2", 300.0, 4.0), ("64", 100.0, 700.0)] {
        let figures = [("operations_per_second", 400.0), ("grants_per_second", grants), ("acquire.response.p99", wait)];
        matrix.add(MatrixRow { timed: [("lock".to_owned(), 1_000), ("acquire".to_owned(), 1_000)].into(), ..run(variant, &figures) });
    }
    assert_says(&matrix, "Judging by a single run, 2 clients had 3.0 times the grant rate of 64 clients", &["acquire p99"]);
}

#[test]
fn the_answer_says_who_talked_to_the_leader() {
    let with_shares = |key: &str, shares: [f64; 2]| {
        let mut matrix = sale(key, &[("a", &[80.0]), ("b", &[40.0])]);
        matrix.rows.iter_mut().zip(shares).for_each(|(row, share)| row.leader_share = Some(share));
        matrix
    };
    let text = |matrix: &MatrixResult| render(matrix, Screen::plain(300));
    assert_says(&with_shares("load.timeout", [1.0, 0.0]), "Judging", &["the leader far more in 1 of 2 runs (of `timeout=a`)"]);
    assert_says(&with_shares("load.timeout", [0.0, 0.0]), "Judging", &["The clients talked to a follower"]);
    assert!(!text(&with_shares("load.timeout", [0.3, 0.4])).contains("talked"));
    assert!(!text(&with_shares("cluster.leader", [1.0, 0.0])).contains("talked"), "that is what was varied");
    let mut strategies = with_shares("load.strategy", [1.0, 0.33]);
    strategies.rows.iter_mut().for_each(|row| row.strategy = row.variant.as_str().into());
    assert_says(&strategies, "Judging", &["talked", "`a` talked to the leader"]);
}

#[test]
fn a_matrix_over_distances_gives_the_loss_at_each() {
    let matrix = grid(&["cluster.peer_round_trip"], &["80ms 100", "off 1000", "2ms 990", "10ms 600"]);
    let first = "The rate of sales was 1,000/s with no delay between members. It was 1% lower at 2.0 ms (990/s, not confirmed), \
        40% lower at 10 ms (600/s) and 90% lower at 80 ms (100/s).";
    assert_says(&matrix, first, &[]);
    let curves = curves::curves(&matrix).unwrap();
    assert!(curves.notes.is_empty() && curves.charts[0].to_string().contains("off: kv 1,000/s"));

    let matrix = grid(&["cluster.peer_round_trip", "load.strategy"], &["10ms a 800", "10ms b 810", "30ms a 400", "30ms b 600"]);
    let first = "The rate of sales for `a` was 800/s with a round trip of 10 ms between members. It was 50% lower at 30 ms (400/s). \
        The rate of sales for `b` was 810/s";
    assert_says(&matrix, first, &["`b` sold the most with `peer_round_trip=30ms`", "cannot tell `a` and `b` apart"]);
}

#[test]
fn at_a_fixed_rate_a_distance_costs_latency() {
    let mut matrix = sale("cluster.peer_round_trip", &[("0ms", &[100.0]), ("10ms", &[100.0])]);
    matrix.rows.iter_mut().for_each(|row| (row.load_model, row.limited_by) = (Some(LoadModel::OpenLoop), Some(LimitKind::Nothing)));
    let first = "Judging by a single run, the purchase p99 was 10 ms with no delay between members. It was 10 ms higher at 10 ms (20 ms).";
    assert_says(&matrix, first, &[]);
}

/// Five members are no better than three, and a shorter election timeout halves the cost of a killed leader.
fn crowds() -> MatrixResult {
    let variants: [&[&str]; 4] = [&["3", "1s"], &["3", "500ms"], &["5", "1s"], &["5", "500ms"]];
    let mut matrix = planned(&["cluster.members", "cluster.election_timeout"], &variants, 1);
    for (variant, waited, outage, p99) in
        [("3-1s", 590.0, 1_400.0, 9.0), ("3-500ms", 320.0, 600.0, 9.0), ("5-1s", 610.0, 1_300.0, 3.0), ("5-500ms", 310.0, 650.0, 3.0)]
    {
        let figures = [("fans.waited_over_bound", waited), ("outage.write.max", outage), ("fans.got_tickets.p99", p99)];
        matrix.add(MatrixRow {
            faults: ["kill".into()].into(),
            crowd: Some(CrowdInfo {
                fans: 5_000,
                over_nanos: 10_000_000_000,
                patience_nanos: 10_000_000_000,
                timeout_nanos: 3_000_000_000,
            }),
            stock: Some(2_000),
            crowd_faults: vec![CrowdFault { name: "kill leader".to_owned(), tickets_sold: Some(1_002), seconds: Some(1.02) }],
            wait_bound_ms: Some(2_000.0),
            shop_processes: Some(1),
            ..run(variant, &figures)
        });
    }
    matrix
}

#[test]
fn a_matrix_of_crowds_leads_with_what_the_faults_cost() {
    let text = words(&render(&crowds(), Screen::none())).join(" ");
    assert!(text.starts_with("310 to 610 of 5,000 fans waited over 2 s, and the write outage lasted 600 ms to 1.4 s."), "{text}");
    for finding in [
        "`election_timeout=500ms` had the fewest fans waiting over 2 s with every value of `members`",
        "cannot tell 3 members and 5 members apart in fans waiting over 2 s with any value of `election_timeout`",
        "Each run offered 2,000 tickets to 5,000 fans, who were to come within 10 s.",
        "The fault was `kill leader` for 1.0 s, with 50% sold.",
        "The checks found no oversold ticket and no lost order.",
        "the whole timeout of 3 s",
        "`election_timeout=500ms` had the lowest write outage",
    ] {
        assert!(text.contains(finding), "{finding:?} is not in: {text}");
    }
}

#[test]
fn the_cost_of_a_fault_includes_the_worst_run_and_a_violation_is_not_called_clean() {
    let mut matrix = crowds();
    for waited in [580.0, 900.0] {
        let mut row = matrix.rows[0].clone();
        row.figures.insert("fans.waited_over_bound".to_owned(), waited);
        matrix.add(row);
    }
    let text = render(&matrix, Screen::none());
    assert!(text.starts_with("310 to 900 of 5,000 fans"), "{text}");

    matrix.rows[2].lower_bounds.insert("outage.write.max".to_owned());
    let text = words(&render(&matrix, Screen::none())).join(" ");
    assert!(text.contains("the write outage lasted 600 ms to at least 1.4 s"), "{text}");

    matrix.rows[1].has_violation = true;
    assert!(!words(&render(&matrix, Screen::none())).join(" ").contains("no oversold ticket"));
}

#[test]
fn an_outage_that_is_only_an_upper_bound_keeps_its_mark_and_ranks_nothing() {
    let mut matrix = crowds();
    for row in &mut matrix.rows {
        row.upper_bounds.insert("outage.write.max".to_owned());
    }
    let text = words(&render(&matrix, Screen::none())).join(" ");
    assert!(text.contains("the write outage lasted at most 1.4 s") && text.contains("≤1.4 s"), "{text}");
    assert!(!text.contains("lowest write outage"), "{text}");
}

#[test]
fn the_answer_admits_a_freeze_and_a_machine_that_was_not_measured() {
    let mut matrix = crowds();
    matrix.rows[0].was_frozen = true;
    matrix.rows[1].is_disturbance_unknown = true;
    let text = words(&render(&matrix, Screen::none())).join(" ");
    assert!(text.contains("ticketcd was frozen or lost a driver in 1 run"), "{text}");
    assert!(text.contains("could not measure whether other programs disturbed 1 run"), "{text}");
}

#[test]
fn a_named_metric_ranks_the_variants() {
    let matrix = MatrixResult { metric: Some("fans.got_tickets.p99".to_owned()), ..crowds() };
    let text = render(&matrix, Screen::none());
    assert!(text.starts_with("5 members had the lowest p99 wait of fans with tickets"), "{text}");
}

#[test]
fn staged_sales_are_not_ranked_by_speed() {
    let mut matrix = planned(&["cluster.members"], &[&["3"], &["5"]], 1);
    for (variant, outage) in [("3", 1_000.0), ("5", 2_000.0)] {
        let row = run(variant, &[("outage.write.max", outage)]);
        matrix.add(MatrixRow { faults: ["kill".into()].into(), is_staged: true, sold_out_share: 0.9, ..row });
    }
    let text = words(&render(&matrix, Screen::none())).join(" ");
    assert!(text.contains("the write outage of 3 members") && text.contains("use --fans") && !text.contains("add tickets"), "{text}");
}
