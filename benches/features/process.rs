//! What one process costs, without the processes that it starts.

use std::fs;
use std::io::{Read as _, Seek as _};
use std::process::{Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use nix::sys::wait::{Id, WaitPidFlag, waitid};
use nix::unistd::Pid;

const POLL_INTERVAL: Duration = Duration::from_millis(10);

pub(crate) struct Measured {
    pub(crate) output: String,
    pub(crate) code: Option<i32>,
    pub(crate) seconds: f64,
    pub(crate) cpu_seconds: f64,
    pub(crate) peak_mib: f64,
}

/// Runs a command, which must succeed.
pub(crate) fn measure_success(command: &mut Command) -> Measured {
    let measured = measure(command);
    assert_eq!(measured.code, Some(0), "{command:?}");
    measured
}

/// Runs a command. If it fails, what it wrote is shown.
pub(crate) fn measure(command: &mut Command) -> Measured {
    // A pipe would make the program wait for its reader.
    let files = [(); 2].map(|()| tempfile::tempfile().expect("a temporary file"));
    let [output, errors] = files.each_ref().map(|file| file.try_clone().expect("another descriptor"));
    let began = Instant::now();
    let mut child = command.stdin(Stdio::null()).stdout(output).stderr(errors).spawn().expect("the program starts");
    let id = child.id();
    let memory = thread::spawn(move || peak_mib(id));
    // Until it is reaped, its own CPU time can be read. `getrusage` would include the members.
    waitid(Id::Pid(Pid::from_raw(id.cast_signed())), WaitPidFlag::WEXITED | WaitPidFlag::WNOWAIT).expect("the program ends");
    let seconds = began.elapsed().as_secs_f64();
    let cpu_seconds = cpu_seconds(id);
    let peak_mib = memory.join().expect("the memory is read");
    let code = child.wait().expect("the program has ended").code();
    let [output, errors] = files.map(|mut file| {
        let mut text = String::new();
        file.rewind().and_then(|()| file.read_to_string(&mut text)).expect("text");
        text
    });
    if code != Some(0) {
        eprintln!("{command:?}\n{errors}{output}");
    }
    Measured { output, code, seconds, cpu_seconds, peak_mib }
}

/// Follows the peak resident memory of a process until it exits.
fn peak_mib(id: u32) -> f64 {
    let read = || {
        thread::sleep(POLL_INTERVAL);
        let status = fs::read_to_string(format!("/proc/{id}/status")).ok()?;
        status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.trim().strip_suffix(" kB")?.parse::<f64>().ok())
    };
    std::iter::from_fn(read).fold(0.0, f64::max) / 1_024.0
}

fn cpu_seconds(id: u32) -> f64 {
    /// Linux reports these times in hundredths of a second.
    const TICKS_PER_SECOND: f64 = 100.0;
    /// The position of `utime` among the fields after the program's name. `stime` follows it.
    const USER_TIME: usize = 11;
    let stat = fs::read_to_string(format!("/proc/{id}/stat")).expect("the process has not been reaped");
    let (_, fields) = stat.rsplit_once(')').expect("the program's name is in parentheses");
    let ticks: f64 = fields.split_whitespace().skip(USER_TIME).take(2).map(|ticks| ticks.parse::<f64>().expect("a number")).sum();
    ticks / TICKS_PER_SECOND
}
