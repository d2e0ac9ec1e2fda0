//! A run directory can be published, and someone else's run touches no cluster unasked.

use std::fs;
use std::path::{Path, PathBuf};

use tempfile::TempDir;

use crate::snapshot::origin::{M1, Origin, zip};
use crate::support::{Output, Ticketcd, Until, etcd, find_check, read_json, restoring, ticketcd};

/// Every secret ends in this, followed by one more character. So a search also finds what is left of one, and the end of its range.
const PLANTED: &str = "-pl4nted-";

const SMALL: [&str; 4] = ["cluster.members=1", "cluster.election_timeout=100ms", "cluster.heartbeat_interval=10ms", "load.buyers=2"];

const WEB_SHOP: &str = r#"
name = "shop"
dataset = { events = 1, ticket_types = 1, stock = 20 }
cluster.flags = ["--warning-apply-duration=1ns"]
[shop.create_event]
request = { route = "POST /events", headers.Authorization = "Bearer {env.ADMIN}", json = { id = "{event}", seats = "{quantity}" } }
[shop.buy]
request = { route = "POST /orders", json = { id = "{event}" } }
sold = [{ status = 201 }]
sold_out = [{ status = 409 }]
refused = []
"#;

fn secret(kind: &str) -> String {
    format!("{kind}{PLANTED}7")
}

/// The working directory of a user who has secrets in their environment.
struct Home(TempDir);

impl Home {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn at(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        fs::write(self.at(name), content).unwrap();
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.at(name)).unwrap()
    }

    fn command(&self, arguments: &[&str]) -> Ticketcd {
        ticketcd(arguments)
            .current_dir(self.0.path())
            .env("ADMIN", secret("admin"))
            .env("DEPLOY_TOKEN", secret("deploy"))
            .env("PIP_INDEX_URL", format!("https://ci:{}@127.0.0.1:1/simple", secret("index")))
            .env("GITHUB_STEP_SUMMARY", self.at("step-summary.md"))
    }

    /// Searches the output, the step summary, every file of the run and its unpacked history, and returns the history.
    #[track_caller]
    fn assert_publishable(&self, run: &str, output: &Output) -> String {
        assert_clean("the output", output.text().as_bytes());
        assert_clean("the step summary", &fs::read(self.at("step-summary.md")).unwrap_or_default());
        for file in files_in(&self.at(run)) {
            let content = fs::read(&file).unwrap();
            assert!(!content.starts_with(b"PK"), "{} is an archive", file.display());
            assert_clean(&file.to_string_lossy(), &content);
        }
        // Whoever reads the run knows no secret, and so masks nothing.
        let history = ticketcd(&["history", "cat"]).arg(self.at(run)).run().expect_code(0).stdout.clone();
        assert_clean("the history", history.as_bytes());
        history
    }
}

fn files_in(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    entries.flat_map(|path| if path.is_dir() { files_in(&path) } else { vec![path] }).collect()
}

#[track_caller]
fn assert_clean(what: &str, content: &[u8]) {
    let text = String::from_utf8_lossy(content);
    let line = text.lines().find(|line| line.contains(PLANTED));
    assert!(line.is_none(), "{what} has a secret: {:.2000}", line.unwrap_or_default());
}

/// A catalogue with a column that ticketcd ignores, and a hidden sheet.
fn workbook() -> Vec<u8> {
    const MAIN: &str = "http://schemas.openxmlformats.org/spreadsheetml/2006/main";
    const LINK: &str = "http://schemas.openxmlformats.org/officeDocument/2006/relationships";
    let sheet = |rows: &[&[&str]]| {
        let cell = |text: &&str| format!(r#"<c t="inlineStr"><is><t>{text}</t></is></c>"#);
        let rows = rows.iter().map(|row| format!("<row>{}</row>", row.iter().map(cell).collect::<Vec<_>>().concat()));
        format!(r#"<worksheet xmlns="{MAIN}"><sheetData>{}</sheetData></worksheet>"#, rows.collect::<Vec<_>>().concat())
    };
    let link = |id: u8, kind: &str, target: &str| format!(r#"<Relationship Id="r{id}" Type="{LINK}/{kind}" Target="{target}"/>"#);
    let links = |links: String| {
        format!(r#"<Relationships xmlns="http://schemas.openxmlformats.org/package/2006/relationships">{links}</Relationships>"#)
    };
    let sheets = r#"<sheet name="Events" sheetId="1" r:id="r1"/><sheet name="Customers" sheetId="2" state="hidden" r:id="r2"/>"#;
    let files = [
        ("_rels/.rels", links(link(1, "officeDocument", "xl/workbook.xml"))),
        ("xl/_rels/workbook.xml.rels", links(link(1, "worksheet", "worksheets/1.xml") + &link(2, "worksheet", "worksheets/2.xml"))),
        ("xl/workbook.xml", format!(r#"<workbook xmlns="{MAIN}" xmlns:r="{LINK}"><sheets>{sheets}</sheets></workbook>"#)),
        ("xl/worksheets/1.xml", sheet(&[&["event", "price", "quantity", "contract"], &["Jazz Night", "20", "500", &secret("column")]])),
        ("xl/worksheets/2.xml", sheet(&[&["name"], &[&secret("sheet")]])),
    ];
    zip(&files.each_ref().map(|(name, content)| (*name, content.as_bytes())))
}

#[tokio::test(flavor = "multi_thread")]
async fn no_secret_of_any_input_is_in_the_run_directory_the_pages_or_the_output() {
    restoring(etcd().version.minor);
    let home = Home::new();
    let mut origin = Origin::start(&etcd(), 1, &["--bcrypt-cost=4"]).await;
    origin.client.put("/config/password", secret("snapshot"), None).await.unwrap();
    origin.client.put(format!("/tokens/{}", secret("deploy")), "1", None).await.unwrap();
    fs::rename(origin.save().await, home.at("backup.db")).unwrap();
    origin.client.user_add("root", secret("password"), None).await.unwrap();
    origin.client.user_grant_role("root", "root").await.unwrap();
    origin.client.auth_enable().await.unwrap();

    sell_with_the_users_files(&home);
    sell_through_a_web_shop(&home);
    break_an_existing_cluster(&home, &origin.testbed.advertised_url(M1).unwrap());
    origin.testbed.stop().await;

    // Without a PATH, the mirror is the only source.
    let install = home.command(&["etcd", "install", "3.6.18"]).env("PATH", "").env("TICKETCD_CACHE", home.at("cache"));
    let output = install.env("TICKETCD_ETCD_BASE_URL", format!("ftp://ci:{}@127.0.0.1:1/", secret("mirror"))).run();
    assert_clean("the output", output.expect_code(6).expect_unwrapped("ftp://***@127.0.0.1:1").text().as_bytes());
}

fn sell_with_the_users_files(home: &Home) {
    let script = include_str!("../../docs/examples/buy.py");
    let chatter = "import os, sys\nprint(*map(os.getenv, ['DEPLOY_TOKEN', 'PIP_INDEX_URL']), *sys.argv[3:], file=sys.stderr, flush=True)";
    home.write("buy.py", format!("# {}\n{chatter}\n{script}", secret("script")));
    home.write("config.json", secret("argument"));
    home.write("events.xlsx", workbook());
    home.write("etcd.yml", format!("snapshot-count: 5000\ndiscovery-password: {}\n", secret("configuration")));
    let command = format!(
        "load.strategy.command={{run=['python3','buy.py','--config','config.json','--api-key','{}'],timeout='30s'}}",
        secret("option")
    );
    let run = home.command(&["run", "quickstart", "--catalogue", "events.xlsx", "--etcd-config", "etcd.yml", "--out", "sale"]);
    let settings = ["objective=[]", "cluster.snapshot='backup.db'", &command];
    let output = run.until(Until::Operations(20)).set(&SMALL).set(&settings).run();
    let history = home.assert_publishable("sale", output.expect_code(0));
    assert!(history.contains("/tokens/de[secret "), "the snapshot's key is not in the history");
    assert!(home.read("sale/script.log").contains("*** https://***@127.0.0.1:1/simple --api-key ***"));

    let rerun = || home.command(&["rerun", "sale", "--out", "again"]);
    rerun().run().expect_code(64).expect_unwrapped("put the secret into the environment variable API_KEY");
    home.assert_publishable("again", rerun().env("API_KEY", secret("option")).run().expect_code(0));
    assert!(home.read("again/script.log").contains("--api-key ***"));
}

fn sell_through_a_web_shop(home: &Home) {
    home.write("shop.toml", WEB_SHOP);
    let exec = home.command(&["exec", "shop.toml", "--record-values", "--out", "shop"]).until(Until::Operations(40)).set(&SMALL);
    let shop = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/scripts/indiscreet_shop.py");
    let output = exec.args(&["--", "python3", shop, "{port}", "{endpoint}", &format!("--db-password={}", secret("program"))]).run();
    let history = home.assert_publishable("shop", output.expect_code(0));
    assert!(history.contains("/api-keys/admin[secret "), "the shop's key is not in the history");
    assert_eq!(find_check(&read_json(&home.at("shop/result.json")), "reads")["verdict"], "pass");
    assert!(home.read("shop/instances/i1.log").contains("token *** arguments --db-password=***"));
    assert!(home.read("shop/members/m1.log").contains("/api-keys/***"));
}

fn break_an_existing_cluster(home: &Home, endpoint: &str) {
    home.write("password", secret("password"));
    let hook =
        format!("test -e repaired && test {0} = $(cat hook) || {{ cat password; echo \" --token {0} \"; exit 1; }} >&2", secret("hook"));
    let hooks = format!("cluster.external.hooks={{pause='{hook}',resume='{hook}'}}");
    let run = home.command(&["run", "kv", "--endpoints", endpoint, "--quota", "2GiB", "--user", "root", "--password-file", "password"]);
    let settings = [&hooks, "load.buyers=1", "fault=[{at='0s',inject.pause={target='all',for='1s'}}]"];
    let output = run.args(&["--out", "existing"]).until(Until::FaultsAreOver { operations: 10 }).set(&settings).run();
    home.assert_publishable("existing", output.expect_unwrapped("*** --token ***"));

    home.write("repaired", "");
    home.write("hook", secret("hook"));
    let heal = || home.command(&["heal", "existing", "--yes"]);
    heal().run().expect_unwrapped("put the secret into the environment variable TOKEN");
    heal().env("TOKEN", secret("hook")).run().expect_code(0);
    assert!(!home.at("existing/heal.json").exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn someone_elses_run_writes_to_an_existing_cluster_only_with_consent() {
    let home = Home::new();
    let mut origin = Origin::start(&etcd(), 1, &[]).await;
    let endpoint = origin.testbed.advertised_url(M1).unwrap();
    let mut revision = async || origin.client.get("any", None).await.unwrap().header().unwrap().revision();
    let run = home.command(&["run", "kv", "--endpoints", &endpoint, "--quota", "2GiB", "--clients", "3", "--keep-data", "--out", "run"]);
    run.until(Until::Operations(200)).env("TICKETCD_CACHE", home.at("theirs")).run().expect_code(0);
    let before = revision().await;

    let rerun = || home.command(&["rerun", "run"]).env("TICKETCD_CACHE", home.at("mine"));
    let refused = rerun().run();
    refused.expect_code(64).expect_unwrapped(&format!("existing cluster at {endpoint}")).expect_unwrapped("and leave them there");
    refused.expect_unwrapped("the kv workload from 3 clients").expect_unwrapped("total = 200");
    assert_eq!(revision().await, before);
    rerun().arg("--yes").run().expect_code(0);
    assert!(revision().await > before);
    origin.testbed.stop().await;
}
