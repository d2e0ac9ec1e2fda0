//! The programs of `docs/examples`, on real client libraries and under faults.

use std::fs;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

use ticketcd_history::event::{Event, FaultEvent, FaultStage};
use ticketcd_history::watch::{WatchBatch, WatchBody, WatchRole};
use ticketcd_judge::core::verdict::Verdict;
use ticketcd_report::coverage::Guarantee;

use super::{Ended, Run};
use crate::support::{Prerequisite, go_build_in, require};

fn example(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/examples").join(name)
}

fn go_shop() -> [&'static str; 1] {
    static BUILT: OnceLock<PathBuf> = OnceLock::new();
    [BUILT.get_or_init(|| go_build_in(&example("shop-go"), ".", "shop-go")).to_str().unwrap()]
}

/// A copy with its dependencies, so that the sources stay as they are.
fn javascript_shop() -> [&'static str; 2] {
    static INSTALLED: OnceLock<PathBuf> = OnceLock::new();
    let install = || {
        // Tests may be processes of their own, and `npm ci` removes what another one is using.
        let test = std::thread::current().name().unwrap_or_default().replace(':', "-");
        let copy = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("shop-js-{test}"));
        fs::create_dir_all(&copy).unwrap();
        for file in ["package.json", "package-lock.json", "shop.js"] {
            fs::copy(example("shop-js").join(file), copy.join(file)).unwrap();
        }
        let npm = Command::new("npm").args(["ci", "--ignore-scripts", "--no-audit", "--no-fund"]).current_dir(&copy).output().unwrap();
        assert!(npm.status.success(), "{}", String::from_utf8_lossy(&npm.stderr));
        copy.join("shop.js")
    };
    require(Prerequisite::Node);
    ["node", INSTALLED.get_or_init(install).to_str().unwrap()]
}

fn assert_tested_under(ended: &Ended, guarantee: Guarantee, fault: &str) {
    let exercised = &ended.result.coverage.exercised;
    assert!(exercised.iter().any(|one| one.guarantee == guarantee && one.faults.contains(&fault.into())), "{guarantee:?} under {fault}");
}

fn the_naive_shop_oversells(shop: &[&str]) {
    // So few tickets that they sell out on any machine.
    let few = ["exec-shop", "--set", "dataset.events=2", "--set", "dataset.stock={min=4,max=4}"];
    let ended = Run::start(&few, &[shop, &["naive"]].concat()).wait();
    assert_eq!(ended.code, Some(1));
    for check in ["oversell", "conservation", "revenue"] {
        assert_eq!(ended.check(check).verdict, Verdict::Violation, "{check}");
    }
    assert_eq!((ended.program().etcd, ended.program().shop), (Verdict::Pass, Some(Verdict::Violation)));
    assert!(ended.warnings().contains(&"lost_update"));
}

fn the_guarded_shop_passes(shop: &[&str]) {
    let ended = Run::start(&["exec-shop", "--fail-on-warnings"], &[shop, &["guarded"]].concat()).wait();
    assert_eq!(ended.code, Some(0));
    for check in ["oversell", "conservation", "revenue"] {
        assert_eq!(ended.check(check).verdict, Verdict::Pass, "{check}");
    }
    assert!(ended.result.revenue.iter().any(|row| row.records_cents > 0));
    for fault in ["kill", "partition"] {
        assert_tested_under(&ended, Guarantee::TicketSale, fault);
    }
}

#[test]
#[ignore = "extended"]
fn the_naive_shop_in_go_oversells() {
    the_naive_shop_oversells(&go_shop());
}

#[test]
#[ignore = "extended"]
fn the_guarded_shop_in_go_passes_under_faults() {
    the_guarded_shop_passes(&go_shop());
}

#[test]
#[ignore = "extended"]
fn the_naive_shop_in_javascript_oversells() {
    the_naive_shop_oversells(&javascript_shop());
}

#[test]
#[ignore = "extended"]
fn the_guarded_shop_in_javascript_passes_under_faults() {
    the_guarded_shop_passes(&javascript_shop());
}

#[test]
#[ignore = "extended"]
fn a_kubernetes_api_server_passes_without_a_warning_while_the_leader_is_killed() {
    require(Prerequisite::ApiServer);
    require(Prerequisite::Openssl);
    let port = format!("PORT={}", TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port());
    let [scenario, script] = ["scenario.toml", "run.sh"].map(|file| example("kubernetes").join(file).display().to_string());
    let ended = Run::start(&[&scenario], &["env", &port, &script]).wait();
    assert_eq!((ended.code, ended.warnings()), (Some(0), Vec::new()));
    for guarantee in [Guarantee::Writes, Guarantee::Compares, Guarantee::Watches] {
        assert_tested_under(&ended, guarantee, "kill");
    }
    // Whether a watch of the API server received an object's creation, and its deletion, after the first kill.
    let mut seen = [false; 2];
    let mut is_killed = false;
    let mut watches = Vec::new();
    for event in ended.events() {
        match event {
            Event::Fault(FaultEvent { stage: FaultStage::Injected { .. }, .. }) => is_killed = true,
            Event::WatchOpened(opened) if opened.role == WatchRole::Client => watches.push(opened.subscription),
            Event::WatchBatch(WatchBatch { subscription, body: WatchBody::Events(events), .. }) if watches.contains(&subscription) => {
                let objects = events.iter().filter(|event| event.kv.key.as_bytes().starts_with(b"/registry/configmaps/default/"));
                objects.for_each(|event| seen[usize::from(event.deleted)] |= is_killed);
            }
            _ => {}
        }
    }
    assert_eq!(seen, [true; 2]);
}
