//! A page on this machine is as private as the run directory.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

use tempfile::TempDir;

use crate::live::Run;
use crate::support::{Prerequisite, Running, require, ticketcd};

const NOBODY: u32 = 65_534;
const SERVED: &str = "200";
const REFUSED: &str = "403";
const RESULT: &str = "GET /run/result.json";

/// `ticketcd serve` on a directory with one run.
struct Server {
    process: Running,
    address: SocketAddr,
    _reports: TempDir,
}

impl Server {
    fn start(flags: &[&str]) -> Self {
        let reports = tempfile::tempdir().unwrap();
        std::fs::create_dir(reports.path().join("run")).unwrap();
        std::fs::write(reports.path().join("run/result.json"), "{}").unwrap();
        let mut process = ticketcd(&["serve"]).arg(reports.path()).args(flags).stderr(Stdio::piped()).spawn();
        let mut lines = BufReader::new(process.stderr.take().unwrap()).lines();
        let address = lines.find_map(|line| address_in(&line.unwrap())).expect("it prints its address");
        Self { process, address, _reports: reports }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

fn address_in(text: &str) -> Option<SocketAddr> {
    text.split_once("http://")?.1.split('/').next()?.parse().ok()
}

fn head(request: &str, host: &str) -> String {
    format!("{request} HTTP/1.1\r\nhost: {host}\r\nx-ticketcd: 1\r\nconnection: close\r\ncontent-length: 0\r\n\r\n")
}

fn status_in(response: &str) -> String {
    response.split(' ').nth(1).unwrap_or(response).to_owned()
}

fn status_for_owner(address: SocketAddr, request: &str, host: &str) -> String {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.write_all(head(request, host).as_bytes()).unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    status_in(&response)
}

fn status_for_another_user(address: SocketAddr, request: &str) -> String {
    let script = format!("exec 3<>/dev/tcp/{}/{}; printf %s \"$0\" >&3; cat <&3", address.ip(), address.port());
    let output = Command::new("bash").args(["-c", &script, &head(request, "localhost")]).uid(NOBODY).current_dir("/").output().unwrap();
    status_in(&String::from_utf8_lossy(&output.stdout))
}

#[test]
fn reports_are_served_only_to_their_owner_unless_they_are_public() {
    require(Prerequisite::Root);
    let private = Server::start(&["--listen", "0"]);
    for request in ["GET /", RESULT] {
        assert_eq!(status_for_owner(private.address, request, "localhost:9000"), SERVED);
        assert_eq!(status_for_owner(private.address, request, "foreign.example"), REFUSED);
        assert_eq!(status_for_another_user(private.address, request), REFUSED);
    }
    let public = Server::start(&["--listen", "0", "--public"]);
    assert_eq!(status_for_owner(public.address, RESULT, "foreign.example"), SERVED);
    assert_eq!(status_for_another_user(public.address, RESULT), SERVED);
}

#[test]
fn another_user_needs_the_token_to_see_or_use_a_live_page() {
    require(Prerequisite::Root);
    let directory = tempfile::tempdir().unwrap();
    let arguments = ["lesson", "oversell"];
    let private = Run::start(&arguments, &directory.path().join("private"), None);
    let address = address_in(&private.url).unwrap();
    assert_eq!(status_for_owner(address, "GET /picture", "localhost"), SERVED);
    for request in ["GET /picture", "GET /metrics", "GET /report.html", "POST /faults", "POST /round/start", "POST /lesson/end"] {
        assert_eq!(status_for_another_user(address, request), REFUSED, "{request}");
    }

    let shared = Run::start(&arguments, &directory.path().join("shared"), Some("open-sesame"));
    let address = address_in(&shared.url).unwrap();
    assert_eq!(status_for_another_user(address, "GET /picture"), REFUSED);
    assert_eq!(status_for_another_user(address, "GET /picture?token=open-sesame"), SERVED);
}
