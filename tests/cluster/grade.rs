//! `ticketcd grade` on what learning platforms export.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs;
use std::io::Write;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::symlink;
use std::path::Path;

use flate2::Compression;
use flate2::write::DeflateEncoder;
use serde_json::Value;

use crate::support::{Output, Until, read_json, ticketcd};

/// Scripts that respond to every order with a conflict. Only bash runs the second.
const PYTHON: &str = "import sys\nfor _ in sys.stdin:\n    print('{\"conflict\": true}', flush=True)\n";
const BASH: &str = "#!/bin/bash\nanswers=('{\"conflict\": true}')\nwhile read -r _; do\n  echo \"${answers[0]}\"\ndone\n";

/// A secret in the teacher's environment.
const TOKEN: &str = "teacher-token-0123456789";

/// A file of a zip, with the fields that the tests vary.
#[derive(Clone, Copy, Default)]
struct Zipped<'a> {
    name: &'a [u8],
    content: &'a [u8],
    /// The size that it claims, if not the true one.
    claimed: Option<u32>,
    is_encrypted: bool,
    is_link: bool,
}

fn file<'a>(name: &'a (impl AsRef<[u8]> + ?Sized), content: &'a (impl AsRef<[u8]> + ?Sized)) -> Zipped<'a> {
    Zipped { name: name.as_ref(), content: content.as_ref(), ..Zipped::default() }
}

/// Libraries refuse to write most of these zips.
fn zip(files: &[Zipped<'_>]) -> Vec<u8> {
    let short = |number: usize| u16::try_from(number).unwrap().to_le_bytes();
    let long = |number: usize| u32::try_from(number).unwrap().to_le_bytes();
    let mut body = Vec::new();
    let mut directory = Vec::new();
    for file in files {
        let mut encoder = DeflateEncoder::new(Vec::new(), Compression::fast());
        encoder.write_all(file.content).unwrap();
        let deflated = encoder.finish().unwrap();
        let size = file.claimed.map_or(long(file.content.len()), u32::to_le_bytes);
        let checksum = rawzip::crc32(file.content).to_le_bytes();
        let start = [20, 0, u8::from(file.is_encrypted), 0, 8, 0, 0, 0, 0, 0];
        let header = [&start[..], &checksum, &long(deflated.len()), &size, &short(file.name.len()), &[0, 0]].concat();
        let mode = short(if file.is_link { 0o120_777 } else { 0o100_644 });
        directory.extend([&b"PK\x01\x02\x14\x03"[..], &header, &[0; 8], &mode, &long(body.len()), file.name].concat());
        body.extend([&b"PK\x03\x04"[..], &header, file.name, &deflated].concat());
    }
    let count = short(files.len());
    [&body[..], &directory, b"PK\x05\x06\0\0\0\0", &count, &count, &long(directory.len()), &long(body.len()), &[0, 0]].concat()
}

fn write(folder: &Path, files: &[Zipped<'_>]) {
    for file in files {
        let path = folder.join(OsStr::from_bytes(file.name));
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, file.content).unwrap();
    }
}

fn grade(directory: &Path, export: &str) -> Output {
    ticketcd(&["grade", export, "--seeds", "1", "--out", "out"])
        .until(Until::Operations(10))
        .set(&["load.buyers=1", "load.strategy.command.timeout=30s"])
        .set(&["cluster.members=1", "cluster.election_timeout=100ms", "cluster.heartbeat_interval=10ms", "dataset.users=5"])
        .current_dir(directory)
        .env("COLUMNS", "400")
        .env("MOODLE_TOKEN", TOKEN)
        .run()
}

/// Asserts that the table has these rows and no other: those whose script responded to orders, and those with a reason instead.
fn assert_rows(directory: &Path, output: &Output, responded: &[&str], not_run: &[(&str, &str)]) {
    let rows: BTreeMap<&str, &str> = output.stdout.lines().skip(1).filter_map(|line| line.split_once("  ")).collect();
    assert_eq!(rows.len(), responded.len() + not_run.len(), "{output}");
    let matrix = read_json(&directory.join("out/matrix.json"));
    for name in responded {
        let run = matrix["rows"].as_array().unwrap().iter().find(|run| run["variant"] == *name);
        assert!(rows.contains_key(name) && run.is_some_and(|run| run["conflict"].as_u64() > Some(0)), "{name}: {output}");
    }
    for (name, reason) in not_run {
        assert!(rows.get(name).is_some_and(|row| row.contains("not run") && row.contains(reason)), "{name}: {output}");
        let is_listed = |text: &Value| text.as_str().unwrap().starts_with(&format!("{name}: "));
        assert!(matrix["not_run"].as_array().unwrap().iter().any(is_listed), "{name}: {matrix}");
    }
}

#[test]
fn scripts_are_run_as_students_save_them_and_keep_their_names() {
    let directory = tempfile::tempdir().unwrap();
    let class = directory.path().join("class");
    let windows = |text: &str| format!("\u{feff}{}", text.replace('\n', "\r\n"));
    let utf_16: Vec<u8> = windows(PYTHON).encode_utf16().flat_map(u16::to_le_bytes).collect();
    let bare = format!("#!/home/student/venv/bin/python3.99 -u\n{PYTHON}");
    let bash = windows(BASH);
    write(
        &class,
        &[
            file("e\u{301}le\u{300}ve \"1\".PY", "import sys, os\nexec(open(os.path.join(sys.path[0], '.shared')).read())\n"),
            file(".shared", PYTHON),
            file("अनन्या.sh", &bash),
            file("张伟", &bare),
            file(b"M\x81ller.py", &utf_16),
            file("Student A_4711_assignsubmission_file_/src/buy.py", "import shop\n"),
            file("Student A_4711_assignsubmission_file_/src/shop.py", PYTHON),
            file("Student A_4711_assignsubmission_file_/setup.py", ""),
            file("two/first.sh", BASH),
            file("two/second.sh", BASH),
            file("many/1.py", ""),
            file("many/2.py", ""),
            file("many/3.py", ""),
            file("many/4.py", ""),
            file("essay.pdf", "%PDF"),
            file("exotic", "#!/usr/bin/env -S no-such-language run\n"),
            file("late/.DS_Store", ""),
        ],
    );
    symlink("..", class.join("late/circle")).unwrap();
    let output = grade(directory.path(), "class");
    output.expect_code(0);
    let responded = ["e\u{301}le\u{300}ve \"1\"", "अनन्या", "张伟", "Müller", "Student A_4711", "two/first.sh", "two/second.sh"];
    let not_run = [
        ("many", "it has 4 scripts"),
        ("essay", "no script, only essay.pdf"),
        ("exotic", "it needs no-such-language"),
        ("late", "it has no files"),
    ];
    assert_rows(directory.path(), &output, &responded, &not_run);
    assert_eq!(fs::read_to_string(class.join("अनन्या.sh")).unwrap(), bash);
    assert!(directory.path().join("out/张伟-1/report.html").is_file());
}

#[test]
fn a_script_gets_neither_the_teachers_folder_nor_the_environment() {
    let directory = tempfile::tempdir().unwrap();
    let careless =
        BASH.replacen('\n', "\nenv >&2\necho notes > results.csv && echo notes > \"${0%/*}/.marks\" && echo \"wrote in $PWD\" >&2\n", 1);
    let grades = "last week's grades";
    write(
        directory.path(),
        &[file("results.csv", grades), file("class/.marks", grades), file("class/ann.sh", &careless), file("class/bob/buy.sh", &careless)],
    );
    let output = grade(directory.path(), "class");
    output.expect_code(0);
    assert_rows(directory.path(), &output, &["ann", "bob"], &[]);
    for own in ["results.csv", "class/.marks"] {
        assert_eq!(fs::read_to_string(directory.path().join(own)).unwrap(), grades, "{own}");
    }
    for student in ["ann", "bob"] {
        let log = fs::read_to_string(directory.path().join(format!("out/{student}-1/script.log"))).unwrap();
        assert!(log.contains("PATH=") && !log.contains("MOODLE_TOKEN"), "{log}");
        let scratch = log.lines().find_map(|line| line.split_once("wrote in ")).unwrap_or_else(|| panic!("{log}")).1;
        assert!(log.contains(&format!("HOME={scratch}")) && !Path::new(scratch).exists(), "{log}");
    }
}

#[test]
fn zips_are_unpacked_within_their_folders_and_none_stops_the_class() {
    let directory = tempfile::tempdir().unwrap();
    let outside = directory.path().join("outside");
    fs::create_dir(&outside).unwrap();
    let script = file("buy.sh", BASH);
    let of_mac = zip(&[file("project/solution.sh", BASH), file("__MACOSX/project/._solution.sh", "\0"), file("project/.DS_Store", "")]);
    let nested = |depth| (0..depth).fold(zip(&[script]), |inner, _| zip(&[file("inner.zip", &inner)]));
    let link = Zipped { is_link: true, ..file("link", outside.as_os_str().as_bytes()) };
    let absolute = outside.join("absolute.txt");
    let names: Vec<String> = (0..10_001).map(|number| number.to_string()).collect();
    let megabyte = vec![0; 1 << 20];
    let export = zip(&[
        // 张伟, 王芳 and 李小龙 in GBK.
        file(b"export/\xd5\xc5\xce\xb0_1_assignsubmission_file_/work.ZIP", &of_mac),
        file(b"export\\\xcd\xf5\xb7\xbc\\buy.sh", BASH),
        file(b"export/\xc0\xee\xd0\xa1\xc1\xfa.zip", &nested(2)),
        file("__MACOSX/export/._deep.zip", "\0"),
        file("export/deep.zip", &nested(3)),
        file("export/cut.zip", &of_mac[..of_mac.len() / 2]),
        file("export/secret.zip", &zip(&[Zipped { is_encrypted: true, ..script }])),
        file("export/up.zip", &zip(&[file("../../../../outside/up.sh", BASH)])),
        file("export/link.zip", &zip(&[link, file("link/linked.txt", ""), file(absolute.as_os_str().as_bytes(), "")])),
        Zipped { claimed: Some(101 << 20), ..file("export/large/buy.sh", BASH) },
        file("export/sum.zip", &zip(&names[..101].iter().map(|name| file(name, &megabyte)).collect::<Vec<_>>())),
        Zipped { claimed: Some(10), ..file("export/liar/buy.sh", &megabyte) },
        Zipped { claimed: Some(0), ..file("export/hollow/buy.sh", BASH) },
        file("export/crowd.zip", &zip(&names.iter().map(|name| file(name, "")).collect::<Vec<_>>())),
    ]);
    fs::write(directory.path().join("export.zip"), export).unwrap();
    let output = grade(directory.path(), "export.zip");
    output.expect_code(0);
    let not_run = [
        ("deep", "nested too deeply"),
        ("cut", "damaged or incomplete"),
        ("secret", "encrypted"),
        ("up", "leads out of its folder"),
        ("link", "no script, only"),
        ("large", "larger than 100 MiB"),
        ("sum", "larger than 100 MiB"),
        ("liar", "damaged or incomplete"),
        ("hollow", "damaged or incomplete"),
        ("crowd", "more than 10,000 files"),
    ];
    assert_rows(directory.path(), &output, &["张伟_1", "王芳", "李小龙"], &not_run);
    assert_eq!(fs::read_dir(&outside).unwrap().count(), 0);
    assert_eq!(fs::read_dir(directory.path().join("out/submissions")).unwrap().count(), 3);
}

#[test]
fn a_run_that_fails_does_not_stop_the_class() {
    let directory = tempfile::tempdir().unwrap();
    // It takes the directory of the next run.
    let greedy = BASH.replace("while", &format!("mkdir -p '{}/out/b-1/taken'\nwhile", directory.path().display()));
    write(&directory.path().join("class"), &[file("a.sh", &greedy), file("b.sh", BASH), file("c.sh", BASH)]);
    let output = grade(directory.path(), "class");
    output.expect_code(6);
    assert_rows(directory.path(), &output, &["a", "c"], &[("b", "its run failed")]);
}

#[test]
fn an_export_without_a_script_is_refused_with_the_reasons() {
    let directory = tempfile::tempdir().unwrap();
    write(directory.path(), &[file("class/ana/buy.rar", "Rar!"), file("export.rar", "Rar!")]);
    for (export, words) in
        [("class", "ana: it has no script, only buy.rar"), ("export.rar", "pass a folder or a zip"), ("none", "No such file")]
    {
        grade(directory.path(), export).expect_code(64).expect_stderr(words);
        assert_eq!(fs::read_dir(directory.path().join("out")).into_iter().flatten().count(), 0);
    }
}
