//! The exported orders of a real sale add up to its summary.

use std::collections::BTreeMap;

use crate::support::orders::{number, reconciled_orders, sum};
use crate::support::{Until, ticketcd};

/// The event, the ticket type, the price in cents, and the event's name in the export.
const CATALOGUE: [(&str, &str, i64, &str); 4] = [
    ("Café \"Müller\", live", "Stalls; row 1", 4_990, "Café \"Müller\", live"),
    ("Café \"Müller\", live", "Entry: 19:30", 12_005, "Café \"Müller\", live"),
    ("=1+1", "<script>", 7, "'=1+1"),
    ("<script>", "Standing", 1_999, "<script>"),
];

#[test]
fn a_catalogue_that_is_sold_while_the_leader_is_killed_earns_the_revenue_of_the_summary() {
    let directory = tempfile::tempdir().unwrap();
    let amount = |cents: i64| format!("{}.{:02}", cents / 100, cents % 100);
    let mut catalogue = csv::Writer::from_path(directory.path().join("catalogue.csv")).unwrap();
    catalogue.write_record(["event", "ticket type", "price", "quantity"]).unwrap();
    for (event, kind, cents, _) in CATALOGUE {
        catalogue.write_record([event, kind, &amount(cents), "50000"]).unwrap();
    }
    catalogue.flush().unwrap();
    let scenario = r#"
        name = "own-prices"
        dataset.users = 50
        [load]
        buyers = 12
        warm_up = "0s"
        mix = { purchase = 3, cancel = 1 }
        [[fault]]
        at = "1s"
        inject.kill = { target = "leader", restart_after = "1s" }
    "#;
    std::fs::write(directory.path().join("sale.toml"), scenario).unwrap();
    let arguments = ["run", "sale.toml", "--catalogue", "catalogue.csv", "--seed", "1", "--out", "run", "--etcd"];
    let command = ticketcd(&arguments).arg(crate::support::etcd_binary()).until(Until::FaultsAreOver { operations: 200 });
    let output = command.current_dir(directory.path()).run();
    output.expect_code(0).expect_stdout("kill leader");

    let rows = reconciled_orders(&directory.path().join("run"));
    for row in &rows {
        let price = |wanted: &str| CATALOGUE.iter().find(|(_, kind, _, event)| *event == row["event"] && *kind == wanted).unwrap().2;
        let ordered: BTreeMap<String, i64> = serde_json::from_str(&row["ordered"]).unwrap();
        let worth: i64 = ordered.iter().map(|(kind, quantity)| quantity * price(kind)).sum();
        assert_eq!(number(&row["amount"]), number(&row["records"]) * worth, "{row:?}");
    }
    let revenue = format!("Revenue {} (", amount(sum(&rows, "amount")));
    assert!(output.unwrapped().replace(',', "").contains(&revenue), "{revenue} is not in {output}");
    assert!(!std::fs::read_to_string(directory.path().join("run/report.html")).unwrap().contains("<script"));
}
