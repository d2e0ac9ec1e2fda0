//! `ticketcd serve`: browse the pages of all runs of a directory. They are as private as the directory.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use axum::Router;
use axum::extract::{Path as UrlPath, Request, State};
use axum::http::{StatusCode, header};
use axum::middleware::{Next, from_fn};
use axum::response::{Html, IntoResponse, Response};
use axum::routing::get;
use clap::ValueHint;
use ticketcd_history::run_file;

use ticketcd_base::terminal::note;
use ticketcd_report::index::index;

use super::run_flags::listen_address;
use super::{Exit, Failure, cannot};
use crate::live::{LimitedListener, Peer, check_owner};
use crate::tasks::{blocking, boxed};

#[derive(clap::Args)]
pub(super) struct Args {
    /// Directory that contains the runs
    #[arg(default_value = "reports", value_name = "DIR", value_hint = ValueHint::DirPath)]
    directory: PathBuf,
    /// PORT, localhost:PORT or a loopback IP:PORT. Port 0 picks a free port
    #[arg(long, value_name = "ADDR", default_value = "127.0.0.1:8098", value_parser = listen_address)]
    listen: SocketAddr,
    /// Serve every user of this machine, under any host name, as a reverse proxy needs. By default, only you can read the reports
    #[arg(long)]
    public: bool,
}

/// Largest file that is served, bytes.
const FILE_BYTES_MAX: u64 = 256 << 20;

/// The files of a run that are served, with their types.
const FILES: [(&str, &str); 6] = [
    ("report.html", "text/html; charset=utf-8"),
    ("comparison.html", "text/html; charset=utf-8"),
    ("result.json", "application/json"),
    ("capacity.json", "application/json"),
    ("summary.md", "text/markdown; charset=utf-8"),
    ("junit.xml", "application/xml"),
];

pub(super) async fn execute(args: Args) -> Result<Exit, Failure> {
    // Runs contain data of the cluster: they are served to this machine only.
    if !args.listen.ip().is_loopback() {
        return Err(Failure::Usage(format!(
            "{} is not a loopback address, and reports are only served to this machine: pass an address such as 127.0.0.1:8098",
            args.listen
        )));
    }
    index(&args.directory).map_err(|error| Failure::Usage(format!("cannot list the runs: {error}")))?;
    let unavailable = &cannot(Failure::NotCarriedOut, format!("listen on {}", args.listen));
    let listener = tokio::net::TcpListener::bind(args.listen).await.map_err(unavailable)?;
    let address = listener.local_addr().map_err(unavailable)?;
    let mut routes = Router::new().route("/", get(runs)).route("/{*path}", get(file)).with_state(Arc::new(args.directory));
    if !args.public {
        routes = routes.layer(from_fn(only_for_owner));
    }
    let routes = routes.into_make_service_with_connect_info::<Peer>();
    note(format_args!("http://{address}/ (press Ctrl-C to stop)"));
    let served = axum::serve(LimitedListener::new(listener, !args.public), routes).with_graceful_shutdown(boxed(async {
        // Without a handler for Ctrl-C the process ends at once, which is as well.
        let _ = tokio::signal::ctrl_c().await;
    }));
    served.await.map_err(cannot(Failure::NotCarriedOut, "serve"))?;
    Ok(Exit::PASS)
}

async fn only_for_owner(request: Request, next: Next) -> Response {
    if let Err(reason) = check_owner(&request) {
        return (StatusCode::FORBIDDEN, format!("{reason}: to share it, pass --public\n")).into_response();
    }
    next.run(request).await
}

async fn runs(State(directory): State<Arc<PathBuf>>) -> Response {
    match blocking(move || index(&directory)).await {
        Ok(Ok(page)) => Html(page).into_response(),
        _ => StatusCode::INTERNAL_SERVER_ERROR.into_response(),
    }
}

/// A file of a run: one of those that are made for people and programs, inside the directory and no link out of it. The directory may itself
/// be a run or a matrix, and have matrices in it.
async fn file(State(directory): State<Arc<PathBuf>>, UrlPath(path): UrlPath<String>) -> Response {
    let mut folders = path.split('/');
    let name = folders.next_back().unwrap_or_default();
    let Some((_, kind)) = FILES.iter().find(|(known, _)| *known == name) else { return StatusCode::NOT_FOUND.into_response() };
    if folders.any(|folder| folder.is_empty() || folder.contains(['\\', '\0']) || folder.starts_with('.')) {
        return StatusCode::NOT_FOUND.into_response();
    }
    match blocking(move || run_file::read(&directory, &path, FILE_BYTES_MAX)).await {
        Ok(Ok(content)) => ([(header::CONTENT_TYPE, *kind), (header::X_CONTENT_TYPE_OPTIONS, "nosniff")], content).into_response(),
        _ => StatusCode::NOT_FOUND.into_response(),
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    async fn status(directory: &Path, path: &str) -> StatusCode {
        file(State(Arc::new(directory.to_owned())), UrlPath(path.to_owned())).await.status()
    }

    #[tokio::test]
    async fn only_files_of_runs_are_served() {
        let outer = tempfile::tempdir().unwrap();
        let directory = outer.path().join("reports");
        std::fs::create_dir_all(directory.join("run")).unwrap();
        std::fs::write(directory.join("run/report.html"), "page").unwrap();
        std::fs::write(directory.join("run/history.zst"), "secret").unwrap();
        std::fs::write(outer.path().join("result.json"), "{}").unwrap();
        std::os::unix::fs::symlink("/etc/passwd", directory.join("run/summary.md")).unwrap();
        std::os::unix::fs::symlink(outer.path(), directory.join("out")).unwrap();
        assert_eq!(status(&directory, "run/report.html").await, StatusCode::OK);
        assert_eq!(status(&directory.join("run"), "report.html").await, StatusCode::OK);
        assert_eq!(status(&directory.join("run"), "history.zst").await, StatusCode::NOT_FOUND);
        for path in [
            "run/history.zst",
            "run/summary.md",
            "../result.json",
            "out/result.json",
            "../reports/run/report.html",
            "/run/report.html",
            "run/nothing/report.html",
        ] {
            assert_eq!(status(&directory, path).await, StatusCode::NOT_FOUND, "{path}");
        }
    }
}
