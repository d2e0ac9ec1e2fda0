//! Retries in tests. Every one is reported, so that `.ci/run` can count it and a test cannot get weaker unnoticed.

use std::fs::File;
use std::io::Write as _;

/// A first attempt that fails this many times in a row does not fail by chance.
const HABITUAL: usize = 3;

/// Reports that a test is about to try something again.
pub fn report_retry(reason: &str) {
    // The test harness names each thread after its test. It captures `eprintln!`, but not a direct write.
    let line = format!("RETRY {}: {reason}\n", std::thread::current().name().unwrap_or_default());
    std::io::stderr().write_all(line.as_bytes()).unwrap();
    if let Some(log) = std::env::var_os("RETRY_LOG") {
        File::options().create(true).append(true).open(log).unwrap().write_all(line.as_bytes()).unwrap();
    }
}

/// Tries each of the settings in turn, and returns the first result. The error says that there was none, or that the first setting
/// never gives one: a retry is meant for a machine that was busy for a moment, and must not become the real test.
pub fn with_retries<Setting: Copy, T>(what: &str, settings: &[Setting], attempt: impl Fn(Setting) -> Option<T>) -> Result<T, String> {
    retry(what, settings, attempt, report_retry)
}

fn retry<Setting: Copy, T>(
    what: &str,
    settings: &[Setting],
    attempt: impl Fn(Setting) -> Option<T>,
    report: impl Fn(&str),
) -> Result<T, String> {
    if let Some(result) = attempt(settings[0]) {
        return Ok(result);
    }
    let again = |(setting, number): (&Setting, usize)| {
        report(&format!("{what}: attempt {number} of {}", settings.len()));
        attempt(*setting)
    };
    let result = settings.iter().zip(1..).skip(1).find_map(again).ok_or_else(|| format!("{what}: failed in every attempt"))?;
    if (1..HABITUAL).any(|_| attempt(settings[0]).is_some()) {
        return Ok(result);
    }
    Err(format!("{what}: needs a retry habitually, because its first attempt failed {HABITUAL} times out of {HABITUAL}"))
}

#[test]
fn a_retry_is_reported_and_a_habitual_one_fails() {
    use std::cell::RefCell;
    // The outcomes of the attempts in their order, the error, and the number of retries.
    for (outcomes, error, retries) in
        [("+", None, 0), ("-++", None, 1), ("--+-+", None, 2), ("-+--", Some("habitually"), 1), ("---", Some("failed in every attempt"), 2)]
    {
        let (left, reports) = (RefCell::new(outcomes.chars()), RefCell::new(0));
        let attempt = |_| left.borrow_mut().next().filter(|outcome| *outcome == '+');
        let failure = retry("it", &[1, 2, 3], attempt, |_| *reports.borrow_mut() += 1).err();
        assert!(failure.is_some() == error.is_some() && failure.iter().zip(error).all(|(text, part)| text.contains(part)), "{outcomes}");
        assert_eq!((reports.into_inner(), left.into_inner().as_str()), (retries, ""), "{outcomes}");
    }
}
