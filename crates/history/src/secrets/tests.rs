use proptest::prelude::*;

use super::keys::KeyMask;
use super::*;
use crate::Blob;
use crate::audit::{AuditPage, AuditStage};
use crate::event::Event;

fn knowing(values: &[&str]) -> Known {
    Known::default().with(values.iter().map(|value| Secret { name: "TOKEN".to_owned(), value: (*value).to_owned() }))
}

fn contains(bytes: &[u8], part: &str) -> bool {
    bytes.windows(part.len()).any(|window| window == part.as_bytes())
}

/// Keys that are made of secrets, their beginnings, their range ends and the letters next to theirs.
fn keys_around(secrets: &'static [&'static str]) -> impl Strategy<Value = Vec<String>> {
    let beginning = (prop::sample::select(secrets), 1..12_usize).prop_map(|(secret, length)| secret[..length.min(secret.len())].to_owned());
    let part = prop_oneof![beginning, prop::sample::select(secrets).prop_map(str::to_owned), "[/0-3a-c~]"];
    prop::collection::vec(prop::collection::vec(part, 0..4).prop_map(|parts| parts.concat()), 1..24)
}

fn masked_in_order(secrets: &[&str], keys: &[String]) -> Vec<Vec<u8>> {
    let known = knowing(secrets);
    let mut mask = KeyMask::default();
    // Each key comes twice, because it must get the same mask whatever came in between.
    let all = keys.iter().chain(keys).map(String::as_bytes);
    let masked = all.clone().map(|key| mask.mask(&known.all, key).unwrap_or(key.to_vec())).collect_vec();
    for [(one, masked_one), (other, masked_other)] in all.zip(&masked).collect_vec().into_iter().array_combinations() {
        assert_eq!(one.cmp(other), masked_one.cmp(masked_other), "{:?}", [one, other, masked_one, masked_other].map(Blob::from));
    }
    masked
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 500, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn keys_keep_their_order_however_the_secrets_overlap(keys in keys_around(&["abab1", "abab2", "abab1c2", "bab1ab", "cccc1"])) {
        masked_in_order(&["abab1", "abab2", "abab1c2", "bab1ab", "cccc1"], &keys);
    }

    #[test]
    fn no_key_keeps_a_secret(keys in keys_around(&["token-b1", "token-c2", "pw-2b3"])) {
        let secrets = ["token-b1", "token-c2", "pw-2b3"];
        for masked in masked_in_order(&secrets, &keys) {
            prop_assert!(!secrets.iter().any(|secret| contains(&masked, secret)), "{:?}", Blob::from(masked));
        }
    }

    #[test]
    fn output_is_masked_wherever_it_is_split(pieces in keys_around(&["token-b1t", "token-b1t-2"])) {
        let forms = knowing(&["token-b1t", "token-b1t-2"]).all;
        let whole = pieces.concat();
        let mut stream = Stream { forms: Arc::clone(&forms), held: Vec::new() };
        let pieces = whole.as_bytes().chunks(pieces.len()).chain([&b""[..]]);
        let passed = pieces.flat_map(|piece| stream.pass(piece).into_owned()).collect_vec();
        prop_assert_eq!(String::from_utf8(passed).unwrap(), forms.mask_text(&whole));
    }
}

#[test]
fn a_key_shows_two_bytes_of_its_secret_and_its_range_end_no_more() {
    let keys = ["/k/admin-token/uses", "/k/admin-tokeo", "/k/adam", "/k/adult", "/k/bob", "/admin"].map(str::to_owned);
    let masked = masked_in_order(&["admin-token"], &keys);
    let expected =
        ["/k/ad[secret 000]/uses", "/k/ad[secret 001]", "/k/ad[secret 000-000002]am", "/k/ad[secret 001~999997]ult", "/k/bob", "/admin"];
    assert_eq!(masked[..6].iter().map(Blob::from).collect_vec(), expected.map(Blob::from));
}

#[test]
fn what_ticketcd_writes_itself_is_never_masked() {
    let masked = |secrets: &[&str], own: &[&str], entries: &[(&str, &str)]| {
        let own = own.iter().map(Blob::from).collect_vec();
        let mut mask = EventMask::of(&knowing(secrets), &own)?;
        let kvs =
            entries.iter().map(|(key, value)| crate::request::KeyValue { key: key.into(), value: value.into(), ..Default::default() });
        let mut event =
            Event::AuditPage(AuditPage { stage: AuditStage::Healed, member: crate::MemberIndex(0), revision: 1, kvs: kvs.collect() });
        mask.apply(&mut event);
        let Event::AuditPage(page) = event else { return None };
        Some(page.kvs.iter().map(|kv| format!("{}={}", kv.key.to_text(), kv.value.to_text())).join(" "))
    };
    let own = ["load-1/purchase:"];
    assert_eq!(masked(&["password", "load-1"], &own, &[]), None);
    let entries = [("load-1/pure-gold", "is pure-gold"), ("load-1/purchase:ann", "password")];
    assert_eq!(
        masked(&["pure-gold", "password"], &own, &entries).unwrap(),
        "load-1/pure[secret 000]=is [secret 000] load-1/purchase:ann=password"
    );
    assert_eq!(masked(&["password"], &[], &[("password", "password")]).unwrap(), "pa[secret 000]=[secret 000]");
}

#[test]
fn credentials_are_recognised_in_the_environment() {
    let variables = [
        ("TICKETCD_ETCD_BASE_URL", "http://ci:pw@mirror/"),
        ("GOPROXY", "https://ci:p%40ss-1@one/,https://token-22@two/x/@v"),
        ("https_proxy", "me:with/slash@proxy:3128"),
        ("ETCDCTL_USER", "root:hunter2"),
        ("GITHUB_TOKEN", "ghs_\"abc"),
        ("USE_TOKEN", "true"),
        ("ETCD_INITIAL_CLUSTER_TOKEN", "etcd-cluster"),
        ("PWD", "/home/ann-1"),
        ("PAGE", "http://host:8080/a@b"),
    ];
    let known = Known::default().with(discovery::in_environment(variables.iter().map(|(name, value)| ((*name).into(), (*value).into()))));
    let text = r#"http://ci:pw@mirror/ p@ss-1 token-22 with/slash hunter2 "ghs_\"abc" ghs_%22abc"#;
    assert_eq!(known.distinctive.mask_text(text), r#"http://***@mirror/ *** *** *** *** "***" ***"#);
    let harmless = "true etcd-cluster /home/ann-1 http://host:8080/a@b root";
    assert_eq!(known.all.mask_text(harmless), harmless);
}

#[test]
fn credentials_are_taken_out_of_commands() {
    let hidden = |words: &[&str]| commands::hide_known(&Known::default().with(discovery::in_command(words)), words).join("|");
    for (words, expected) in [
        (&["buy --api-key key-123 --api-key='key 456'"][..], "buy --api-key {secret.API_KEY} --api-key='{secret.API_KEY_2}'"),
        (&["DB_PASS=hunter2 curl http://me:pw@host"], "DB_PASS={secret.DB_PASS} curl http://{secret.URL_USER_AND_PASSWORD}@host"),
        (&["sun", "--password", "sun", "--token=1 2"], "sun|--password|{secret.PASSWORD}|--token={secret.TOKEN}"),
        (&["curl 'https://ops/?a=1&token=abc&b=2'"], "curl 'https://ops/?a=1&token={secret.TOKEN}&b=2'"),
        (&["curl -H 'A: Bearer abc' -u me:hunter2;"], "curl -H 'A: Bearer {secret.BEARER_TOKEN}' -u me:{secret.PASSWORD};"),
    ] {
        assert_eq!(hidden(words), expected);
    }
    let references = "ctl --password \"$PASSWORD\" http://me:$PASSWORD@host --token={secret.TOKEN}";
    for harmless in [references, "--auth-token=jwt,ttl=1m", "a --token --verbose-1 --use-token=true", "exec --user 1000:1000 é"] {
        assert_eq!(hidden(&[harmless]), harmless);
    }
    assert_eq!(hidden_in("a {secret.ONE} {secret.} {secret.TWO:url}{secret.ONE}").collect_vec(), ["ONE", "TWO"]);
    assert!(reveal("{secret.TICKETCD_NO_SUCH_VARIABLE}").unwrap_err().to_string().ends_with("variable TICKETCD_NO_SUCH_VARIABLE"));
}

#[test]
fn a_command_comes_back_exactly_however_its_secret_was_encoded() {
    add("ENCODED", "p@ss\"1!");
    let command = r#"p@ss"1! p%40ss%221%21 p@ss\"1! p@ss"1""#;
    assert_eq!(hide(command), r#"{secret.ENCODED} {secret.ENCODED:url} {secret.ENCODED:json} p@ss"1""#);
    assert_eq!(reveal(&hide(command)).unwrap(), command);
}

#[test]
fn credentials_are_recognised_in_the_settings_on_the_command_line() {
    let arguments =
        ["run=['buy', '--api-key', 'key-123']", "hooks.start=start --token token-1", "--secret=etcd-tls", "--secret", "etcd-tls"];
    let found = discovery::in_own_arguments(arguments.into_iter().map(str::to_owned));
    assert_eq!(found.iter().map(|secret| &secret.value).collect_vec(), ["key-123", "token-1"]);
}
