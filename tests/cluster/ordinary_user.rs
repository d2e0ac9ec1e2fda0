//! The commands of a user who may read and write the keys of the shop, and nothing else. The release shows the status of a member to the
//! role `root` only.

use std::process::Stdio;

use etcd_client::Permission;
use ticketcd_client::etcd::Security;

use crate::member::Member;
use crate::support::{Output, ticketcd};

const PASSWORD: &str = "shop-password";

/// Runs this program as a user, or as nobody.
async fn run(member: &Member, user: &str, arguments: &[&str]) -> Output {
    // Variables that are set to nothing must count as not set.
    let empty = ["ETCDCTL_CACERT", "ETCDCTL_CERT", "ETCDCTL_KEY", "ETCDCTL_INSECURE_SKIP_TLS_VERIFY", "ETCDCTL_INSECURE_TRANSPORT"];
    ticketcd(arguments)
        .env("ETCDCTL_ENDPOINTS", format!("\"{}\",", member.endpoint()))
        .envs(&empty.map(|name| (name, "")))
        .env("ETCDCTL_USER", user)
        .env("ETCDCTL_PASSWORD", if user.is_empty() { "" } else { PASSWORD })
        .stdin(Stdio::null())
        .run_async()
        .await
}

#[tokio::test]
async fn rights_on_the_shop_are_enough_for_the_shop() {
    let member = Member::start(&[]).await;
    let dataset = ["--users", "5", "--events", "2"];
    run(&member, "", &[&["dataset", "load"], &dataset[..]].concat()).await.expect_code(0);
    // A cluster without users lets everybody in.
    run(&member, "shop", &["query", "search"]).await.expect_code(0);

    let mut root = ticketcd_client::etcd::client::open(&member.endpoint(), &Security::default()).await.unwrap();
    for (user, role) in [("shop", "shop"), ("stranger", "nothing"), ("root", "root")] {
        if role != "root" {
            root.role_add(role).await.unwrap();
        }
        root.user_add(user, PASSWORD, None).await.unwrap();
        root.user_grant_role(user, role).await.unwrap();
    }
    root.role_grant_permission("shop", Permission::read_write("ticketcd/").with_prefix()).await.unwrap();
    root.auth_enable().await.unwrap();

    let output = run(&member, "shop", &["query", "search", "-w", "json"]).await;
    output.expect_code(0);
    let events: serde_json::Value = serde_json::from_str(&output.text()).unwrap();
    let event = &events["events"][0];
    let (id, kind) = (event["id"].as_str().unwrap(), event["tickets"][0]["type"].as_str().unwrap());
    let output = run(&member, "shop", &["query", "purchases", "nobody"]).await;
    let buyer = output.text().split_once("existing names: ").unwrap().1.split([',', '\n']).next().unwrap().trim().to_owned();
    run(&member, "shop", &["buy", id, &format!("{kind}=1"), "--buyer", &buyer]).await.expect_code(0).expect_text("Bought 1");
    run(&member, "shop", &[&["dataset", "verify"], &dataset[..]].concat()).await.expect_code(1).expect_text("was modified");

    // As Windows saves it. The variables name no user and no password.
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, format!("{PASSWORD}\r\n")).unwrap();
    let from_file = ["query", "search", "--password-file", file.path().to_str().unwrap()];
    run(&member, "", &[&from_file[..], &["--user", "shop"]].concat()).await.expect_code(0);
    let output = run(&member, "", &from_file).await;
    output.expect_code(64).expect_text("needs --user");

    for (user, words) in [("stranger", "permission denied"), ("", "user name is empty")] {
        let output = run(&member, user, &["query", "search"]).await;
        assert!(
            output.code == Some(6)
                && output.text().contains(words)
                && output.text().contains("--user")
                && !output.text().contains("Is etcd running"),
            "{user:?}: {output}"
        );
    }
    // Recent releases do not list the members for this user, so their quotas are unknown.
    run(&member, "shop", &["dataset", "clean", "--quota", "2GiB"]).await.expect_code(0).expect_text("Removed");
}
