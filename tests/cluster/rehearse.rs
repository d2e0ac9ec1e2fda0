//! `ticketcd rehearse`: the whole upgrade under load, as a user runs it.

use crate::support::{newest_of_line, ticketcd, unwrapped};

#[test]
#[ignore = "extended"]
fn an_upgrade_is_rehearsed_member_by_member_and_can_be_checked_again() {
    let (old, new) = (newest_of_line(5), newest_of_line(6));
    let (from, to) = (old.path.display().to_string(), new.path.display().to_string());
    let directory = tempfile::tempdir().unwrap();
    let out = directory.path().join("run").display().to_string();
    let objective = "outage.write.max during fault 3 below 60s";
    let small = ["--set", "load.buyers=20", "--set", "dataset.users=50", "--set", "dataset.events=5", "--objective", objective];
    let run = ticketcd(&[&["rehearse", "--from", &from, "--to", &to, "--seed", "1", "--out", &out, "--json"], &small[..]].concat()).run();
    run.expect_code(0);

    let result = run.json();
    let steps = result["upgrade"].as_array().unwrap();
    assert_eq!(steps.len(), 4, "{steps:?}");
    for (step, member) in steps.iter().zip(["m1", "m2", "m3"]) {
        let change = &step["change"]["member"];
        let versions = (old.version.to_string(), new.version.to_string());
        assert_eq!((change["member"].as_str(), change["from"].as_str()), (Some(member), Some(versions.0.as_str())));
        assert_eq!((change["to"].as_str(), step["state"].as_str()), (Some(versions.1.as_str()), Some("done")));
        let lasted = step["lasted_seconds"].as_f64().unwrap();
        // On a busy machine a member can be back before it is asked.
        assert!(step["down_seconds"].as_f64().is_none_or(|down| 0.0 < down && down <= lasted), "{step}");
        assert!(step["write_outage"]["seconds"].as_f64().unwrap() > 0.0, "{step}");
    }
    assert_eq!(steps[3]["change"]["cluster_version"]["to"], "3.6");
    assert_eq!((&result["load"]["members"], &result["objectives"][0]["outcome"]), (&"failover".into(), &"met".into()));
    assert_eq!(result["objectives"][0]["measured"].as_f64(), steps[2]["write_outage"]["seconds"].as_f64().map(|seconds| seconds * 1e3));

    let again = ticketcd(&["check", &out, "--json"]).run().json();
    assert_eq!((&again["verdict"], &again["upgrade"]), (&result["verdict"], &result["upgrade"]), "it is all in the record");
}

#[test]
fn a_way_that_etcd_does_not_support_is_refused_before_anything_starts() {
    let (old, new) = (newest_of_line(5), newest_of_line(6));
    let (old, new) = (old.path.display().to_string(), new.path.display().to_string());
    let directory = tempfile::tempdir().unwrap();
    let out = directory.path().join("run");
    for (from, to, reason) in [(&new, &old, "is newer than"), (&new, &new, "pass two different releases")] {
        ticketcd(&["rehearse", "--from", from, "--to", to, "--out", &out.display().to_string()])
            .run()
            .expect_code(64)
            .expect_stderr(reason);
        assert!(!out.exists());
    }
}

#[test]
fn a_flag_that_a_later_release_dropped_is_named_before_anything_starts() {
    let (old, new) = (newest_of_line(5), newest_of_line(6));
    let directory = tempfile::tempdir().unwrap();
    let out = directory.path().join("run");
    let way = ["rehearse", "--from", old.path.to_str().unwrap(), "--to", new.path.to_str().unwrap()];
    let refused = ticketcd(&[&way[..], &["--set", r#"cluster.flags=["--enable-v2=true"]"#, "--out", out.to_str().unwrap()]].concat()).run();
    let error = unwrapped(&refused.stderr);
    refused.expect_code(64);
    assert!(error.contains(&format!("etcd {} rejects", new.version)) && error.contains("no flag --enable-v2"), "{error}");
    assert!(!out.exists());
}

#[test]
#[ignore = "extended"]
fn a_single_member_is_upgraded_while_it_is_killed() {
    let (old, new) = (newest_of_line(5), newest_of_line(6));
    let directory = tempfile::tempdir().unwrap();
    let out = directory.path().join("run");
    let way = ["rehearse", "--from", old.path.to_str().unwrap(), "--to", new.path.to_str().unwrap(), "--faults", "--seed", "1"];
    let small = ["--set", "cluster.members=1", "--set", "dataset.users=50", "--set", "dataset.events=5"];
    ticketcd(&[&way[..], &small, &["--out", out.to_str().unwrap()]].concat()).run().expect_code(0);
}
