//! Runs a command of a cluster's owner.

use std::fs::File;
use std::io::{Read, Seek};
use std::process::Stdio;

use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use ticketcd_base::printable;
use ticketcd_base::settings::units::Span;
use ticketcd_history::io_reason;
use ticketcd_history::secrets;
use tokio::process::Command;

use super::ExternalError;
use crate::testbed::settings::hooks::HookKind;

/// What is kept of a command's standard error, bytes.
const ERROR_BYTES_MAX: u64 = 4 * 1024;

/// Runs a command, and kills it with everything that it started when it does not end in time.
pub async fn run(kind: HookKind, command: &str, timeout: Span) -> Result<(), ExternalError> {
    let failed = |reason: String| ExternalError(format!("the {} command failed: {reason}", kind.name()));
    let unusable = |error: std::io::Error| failed(io_reason(&error));
    // A file and no pipe: what the command leaves running may keep a pipe open for ever.
    let errors = tempfile::tempfile().map_err(unusable)?;
    let stderr = errors.try_clone().map_err(unusable)?;
    let mut shell = Command::new("sh");
    shell.args(["-c", command]).stdin(Stdio::null()).stdout(Stdio::null()).stderr(stderr).process_group(0);
    let mut child = shell.spawn().map_err(unusable)?;
    match tokio::time::timeout(timeout.0, child.wait()).await {
        Ok(Ok(status)) if status.success() => Ok(()),
        Ok(Ok(status)) => {
            let text = beginning_of(errors);
            Err(failed(if text.is_empty() { status.to_string() } else { format!("{status}: {text}") }))
        }
        Ok(Err(error)) => Err(unusable(error)),
        Err(_) => {
            if let Some(group) = child.id().and_then(|id| i32::try_from(id).ok()) {
                // It fails only when all of them have just ended.
                let _ = killpg(Pid::from_raw(group), Signal::SIGKILL);
            }
            // Reaps it; without that it stays a zombie until the end of this program, which does no harm.
            let _ = child.wait().await;
            Err(ExternalError(format!("the {} command did not end within {timeout}", kind.name())))
        }
    }
}

/// The beginning of what a command wrote, in one line.
fn beginning_of(mut file: File) -> String {
    let mut bytes = Vec::new();
    // What cannot be read is left out: the exit status is there in any case.
    let _ = file.rewind().and_then(|()| file.take(ERROR_BYTES_MAX).read_to_end(&mut bytes));
    printable::cell(secrets::mask_output(&String::from_utf8_lossy(&bytes)).trim())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_command_that_fails_or_hangs_is_an_error_with_its_reason() {
        run(HookKind::Kill, "exit 0", Span::seconds(20)).await.unwrap();
        let failed = run(HookKind::Kill, "echo 'no such host' >&2; exit 3", Span::seconds(20)).await.unwrap_err();
        assert!(failed.to_string().contains("no such host"), "{failed}");
        let hung = run(HookKind::Start, "sleep 600", Span::milliseconds(50)).await.unwrap_err();
        assert!(hung.0.starts_with("the start command did not end within"));
    }
}
