//! The commands of a user who may read and write the keys of the shop, and nothing else. The release shows the status of a member to the
//! role `root` only.

use std::process::Stdio;

use etcd_client::Permission;
use ticketcd_client::etcd::Security;
use tokio::process::Command;

use crate::member::Member;

const PASSWORD: &str = "shop-password";

/// Runs this program as a user, or as nobody. Returns its exit code and what it printed.
async fn run(member: &Member, user: &str, arguments: &[&str]) -> (i32, String) {
    let endpoint = member.endpoint().to_string();
    let mut command = Command::new(env!("CARGO_BIN_EXE_ticketcd"));
    command.args(arguments).env("ETCDCTL_ENDPOINTS", format!("\"{endpoint}\",")).stdin(Stdio::null());
    // What nobody has set is there all the same.
    for name in ["CACERT", "CERT", "KEY", "INSECURE_SKIP_TLS_VERIFY", "INSECURE_TRANSPORT"] {
        command.env(format!("ETCDCTL_{name}"), "");
    }
    command.env("ETCDCTL_USER", user).env("ETCDCTL_PASSWORD", if user.is_empty() { "" } else { PASSWORD });
    let output = command.output().await.unwrap();
    let text = format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    (output.status.code().unwrap(), text)
}

#[tokio::test]
async fn rights_on_the_shop_are_enough_for_the_shop() {
    let member = Member::start(&[]).await;
    let dataset = ["--users", "5", "--events", "2"];
    let (code, text) = run(&member, "", &[&["dataset", "load"], &dataset[..]].concat()).await;
    assert_eq!(code, 0, "{text}");
    // A cluster without users lets everybody in.
    let (code, text) = run(&member, "shop", &["query", "search"]).await;
    assert_eq!(code, 0, "{text}");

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

    let (code, text) = run(&member, "shop", &["query", "search", "-w", "json"]).await;
    assert_eq!(code, 0, "{text}");
    let events: serde_json::Value = serde_json::from_str(&text).unwrap();
    let event = &events["events"][0];
    let (id, kind) = (event["id"].as_str().unwrap(), event["tickets"][0]["type"].as_str().unwrap());
    let (_, text) = run(&member, "shop", &["query", "purchases", "nobody"]).await;
    let buyer = text.split_once("existing names: ").unwrap().1.split([',', '\n']).next().unwrap().trim().to_owned();
    let (code, text) = run(&member, "shop", &["buy", id, &format!("{kind}=1"), "--buyer", &buyer]).await;
    assert!(code == 0 && text.contains("Bought 1"), "{text}");
    let (code, text) = run(&member, "shop", &[&["dataset", "verify"], &dataset[..]].concat()).await;
    assert!(code == 1 && text.contains("was modified"), "{text}");

    // As Windows saves it. The variables name no user and no password.
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, format!("{PASSWORD}\r\n")).unwrap();
    let from_file = ["query", "search", "--password-file", file.path().to_str().unwrap()];
    let (code, text) = run(&member, "", &[&from_file[..], &["--user", "shop"]].concat()).await;
    assert_eq!(code, 0, "{text}");
    let (code, text) = run(&member, "", &from_file).await;
    assert!(code == 64 && text.contains("needs --user"), "{text}");

    for (user, words) in [("stranger", "permission denied"), ("", "user name is empty")] {
        let (code, text) = run(&member, user, &["query", "search"]).await;
        assert!(code == 6 && text.contains(words) && text.contains("--user") && !text.contains("Is etcd running"), "{user:?}: {text}");
    }
    let (code, text) = run(&member, "shop", &["dataset", "clean"]).await;
    assert!(code == 0 && text.contains("Removed"), "{text}");
}
