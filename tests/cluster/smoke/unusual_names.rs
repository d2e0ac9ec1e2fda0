//! Paths, prefixes and names with characters that an escape or a round trip through text would change.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;

use etcd_client::GetOptions;
use ticketcd_client::etcd::Security;

use crate::certificates::{fixture, serve, server_flags};
use crate::support::{Until, etcd_binary, ticketcd, ticketcd_via};

/// A decomposed accent, Thai with vowel marks, both quotes, a backslash before a letter that is an escape, and a space.
const NAME: &str = "cafe\u{301} ตั๋วที่ \"a\" 'b' \\n";

/// Makes a short run, which must succeed, and returns its standard output.
fn printed(directory: &Path, arguments: &[&str]) -> String {
    let command = ticketcd(arguments).until(Until::Operations(200)).set(&["load.buyers=4"]);
    command.current_dir(directory).run().expect_code(0).stdout.clone()
}

#[test]
fn an_etcd_and_a_run_directory_are_found_again_by_the_printed_command() {
    let directory = tempfile::tempdir().unwrap();
    let at = directory.path();
    fs::create_dir(at.join(NAME)).unwrap();
    // A copy, because the run records where a link leads.
    assert!(Command::new("cp").arg(etcd_binary()).arg(at.join(NAME).join("etcd")).status().unwrap().success());
    let etcd = format!("./{NAME}/etcd");
    let out = format!("{NAME}/run");
    let summary = printed(at, &["run", "kv", "--etcd", &etcd, "--out", &out, "--set", "cluster.members=1"]);

    let (_, rerun) = summary.trim_end().rsplit_once("rerun: ticketcd ").unwrap();
    let result = ticketcd_via(&["sh", "-c", &format!("\"$0\" {rerun} --json")], &[]).current_dir(at).run().json();
    assert_eq!(result["verdict"], "pass");
    assert!(result["etcd"]["path"].as_str().unwrap().ends_with(&etcd[1..]), "{}", result["etcd"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn certificates_a_user_a_password_file_and_a_prefix_reach_an_existing_cluster() {
    let directory = tempfile::tempdir().unwrap();
    let at = directory.path();
    symlink(fixture("rsa"), at.join(NAME)).unwrap();
    let server = fixture("rsa/server.pem");
    let (_member, endpoint) = serve("https", &server_flags(&server, &server)).await;
    let security = Security { ca_certificate: Some(fixture("rsa/ca.pem")), ..Security::default() };
    let mut root = ticketcd_client::etcd::client::open(&endpoint, &security).await.unwrap();
    let prefix = format!("{NAME}/");
    for user in ["root", NAME] {
        root.user_add(user, NAME, None).await.unwrap();
        root.user_grant_role(user, "root").await.unwrap();
    }
    root.auth_enable().await.unwrap();
    let password_file = format!("{NAME}.password");
    fs::write(at.join(&password_file), format!("{NAME}\n")).unwrap();

    let endpoint_text = endpoint.to_string();
    let ca = format!("{NAME}/ca.pem");
    let pem = format!("{NAME}/client.pem");
    let cluster = ["--endpoints", &endpoint_text, "--cacert", &ca, "--cert", &pem, "--key", &pem, "--prefix", &prefix];
    let user = ["--user", NAME, "--password-file", &password_file];
    tokio::task::block_in_place(|| printed(at, &[&["run", "kv", "--keep-data"], &cluster[..], &user].concat()));

    let security = Security { user: Some(("root".to_owned(), NAME.to_owned())), ..security };
    let mut root = ticketcd_client::etcd::client::open(&endpoint, &security).await.unwrap();
    let all = root.get("", Some(GetOptions::new().with_all_keys().with_keys_only())).await.unwrap();
    assert!(!all.kvs().is_empty());
    assert!(all.kvs().iter().all(|kv| kv.key().starts_with(prefix.as_bytes())));
}

#[test]
fn names_reach_the_manifests_of_kubernetes() {
    let directory = tempfile::tempdir().unwrap();
    let flags = ["--backend", "kubernetes", "--context", NAME, "--image", NAME, "--ticketcd-image", NAME, "--namespace", "test"];
    let manifests = ticketcd(&["run", "kv", "--dry-run"]).args(&flags).current_dir(directory.path()).run().expect_code(0).json();
    let image = serde_json::json!({ "image": NAME }).to_string();
    assert!(manifests.to_string().contains(image.trim_matches(['{', '}'])), "{manifests:#}");
}
