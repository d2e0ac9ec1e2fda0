//! `ticketcd heal`: the commands of a run directory are shown, and run only after a confirmation.

use std::fs;

use crate::support::ticketcd;

#[test]
fn what_a_killed_run_left_broken_is_healed_after_a_confirmation() {
    let run = tempfile::tempdir().unwrap();
    assert_eq!(ticketcd(&["heal"]).arg(run.path()).run().code, Some(0), "there is nothing to heal");
    let (healed, file) = (run.path().join("healed"), run.path().join("heal.json"));
    let due = |command: &str| format!(r#"{{"member":"m1","kind":"start","command":{command:?},"timeout":"20s"}}"#);
    fs::write(&file, format!("[{},{}]", due(&format!("touch {}", healed.display())), due("echo 'no such host' >&2; exit 7"))).unwrap();

    let output = ticketcd(&["heal"]).arg(run.path()).run();
    assert!(output.code == Some(64) && output.text().contains("touch ") && !healed.exists(), "{output}");
    let output = ticketcd(&["heal"]).arg(run.path()).arg("--yes").run();
    assert!(output.code == Some(6) && output.text().contains("no such host") && healed.exists(), "{output}");
    // What was not healed is still due.
    assert!(!fs::read_to_string(&file).unwrap().contains("touch "));

    fs::write(&file, "[{}]").unwrap();
    ticketcd(&["heal"]).arg(run.path()).arg("--yes").run().expect_code(64);
    fs::remove_file(&file).unwrap();
    nix::unistd::mkfifo(&file, nix::sys::stat::Mode::S_IRWXU).unwrap();
    ticketcd(&["heal"]).arg(run.path()).arg("--yes").run().expect_code(64).expect_text("heal.json");
}

#[test]
fn a_long_command_is_shown_whole() {
    let run = tempfile::tempdir().unwrap();
    let command = format!("true{}; echo the end", " --an-ordinary-option".repeat(50));
    fs::write(run.path().join("heal.json"), format!(r#"[{{"member":"m1","kind":"start","command":{command:?},"timeout":"20s"}}]"#))
        .unwrap();
    ticketcd(&["heal"]).arg(run.path()).run().expect_code(64).expect_stdout(&command);
}
