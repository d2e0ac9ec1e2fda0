//! `ticketcd serve`: browse the pages of all runs of a directory. They are as private as the directory.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use axum::Router;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path as UrlPath, Request, State};
use axum::http::{StatusCode, Uri, header};
use axum::middleware::{Next, from_fn};
use axum::response::{Html, IntoResponse, Redirect, Response};
use axum::routing::get;
use clap::ValueHint;
use ticketcd_history::run_file;

use ticketcd_base::terminal::note;
use ticketcd_report::index::{INDEX, index};
use ticketcd_report::matrix::MATRIX;
use ticketcd_report::{PAGE, served};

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

const HTML: &str = "text/html; charset=utf-8";

/// The files of a run that are served, with their types.
const FILES: [(&str, &str); 6] = [
    (PAGE, HTML),
    ("comparison.html", HTML),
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
    let mut routes = Router::new()
        .route("/", get(runs))
        .route(&format!("/{INDEX}"), get(runs))
        .route("/{*path}", get(file))
        .with_state(Arc::new(args.directory));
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
        Ok(Err(error)) => (StatusCode::INTERNAL_SERVER_ERROR, format!("cannot list the runs: {error}\n")).into_response(),
        Err(_) => StatusCode::INTERNAL_SERVER_ERROR.into_response(),
    }
}

async fn file(State(directory): State<Arc<PathBuf>>, uri: Uri, path: Result<UrlPath<String>, PathRejection>) -> Response {
    let path = path.map(|UrlPath(path)| path).ok();
    let response = blocking(move || respond(&directory, uri.path(), path.as_deref())).await;
    response.unwrap_or_else(|_| StatusCode::INTERNAL_SERVER_ERROR.into_response())
}

/// `address` is the path as the browser sent it, and `path` is its decoded form without the first slash, if that is valid text.
fn respond(directory: &Path, address: &str, path: Option<&str>) -> Response {
    // Links are relative, because a reverse proxy may serve the directory under any path.
    let root = format!("./{}", "../".repeat(address.matches('/').count().saturating_sub(1)));
    let missing = |is_of_run| (StatusCode::NOT_FOUND, Html(served::missing_page(&root, is_of_run))).into_response();
    let is_plain = |part: &str| !part.is_empty() && !part.contains(['\\', '\0']) && !part.starts_with('.');
    let path = path.map(|path| path.strip_suffix('/').unwrap_or(path));
    let Some(path) = path.filter(|path| path.split('/').all(is_plain)) else { return missing(false) };
    if let Some(file) = stored_file(directory, path, &root) {
        return file;
    }
    if has_file(directory, path, PAGE) {
        return Redirect::temporary(&format!("{root}{}/{PAGE}", address.trim_matches('/'))).into_response();
    }
    let (folder, name) = split_off_name(path);
    missing(has_file(directory, if name == PAGE { folder } else { path }, "run.json"))
}

/// A comparison, or one of the files of a run that are made for people and programs. It is inside the directory, and not behind a link.
fn stored_file(directory: &Path, path: &str, root: &str) -> Option<Response> {
    let (folder, name) = split_off_name(path);
    let known = FILES.iter().find(|(known, _)| *known == name).map(|(_, kind)| *kind);
    let kind = known.or_else(|| served::comparison_title(directory, path).map(|_| HTML))?;
    let mut content = run_file::read(directory, path, FILE_BYTES_MAX).ok()?;
    if kind == HTML {
        let (parent, _) = split_off_name(folder);
        let is_in_series = !folder.is_empty() && [MATRIX, PAGE].iter().all(|name| has_file(directory, parent, name));
        content = served::with_way_back(&content, root, is_in_series.then_some(parent)).into_bytes();
    }
    Some(([(header::CONTENT_TYPE, kind), (header::X_CONTENT_TYPE_OPTIONS, "nosniff")], content).into_response())
}

/// The folder, which is empty at the top, and the name in it.
fn split_off_name(path: &str) -> (&str, &str) {
    path.rsplit_once('/').unwrap_or(("", path))
}

fn has_file(directory: &Path, folder: &str, name: &str) -> bool {
    run_file::open(directory, &Path::new(folder).join(name).to_string_lossy(), FILE_BYTES_MAX).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(directory: &Path, path: &str) -> StatusCode {
        respond(directory, &format!("/{path}"), Some(path)).status()
    }

    #[test]
    fn only_files_of_runs_are_served() {
        let outer = tempfile::tempdir().unwrap();
        let directory = outer.path().join("reports");
        std::fs::create_dir_all(directory.join("run")).unwrap();
        std::fs::write(directory.join("run/report.html"), "page").unwrap();
        std::fs::write(directory.join("run/history.zst"), "secret").unwrap();
        std::fs::write(directory.join("run/private.html"), "<title>secret</title>").unwrap();
        std::fs::write(outer.path().join("result.json"), "{}").unwrap();
        std::os::unix::fs::symlink("/etc/passwd", directory.join("run/summary.md")).unwrap();
        std::os::unix::fs::symlink(outer.path(), directory.join("out")).unwrap();
        assert_eq!(status(&directory, "run/report.html"), StatusCode::OK);
        assert_eq!(status(&directory.join("run"), "report.html"), StatusCode::OK);
        assert_eq!(status(&directory.join("run"), "history.zst"), StatusCode::NOT_FOUND);
        for path in [
            "run/history.zst",
            "run/summary.md",
            "run/private.html",
            "out/",
            "../result.json",
            "out/result.json",
            "../reports/run/report.html",
            "/run/report.html",
            "run/nothing/report.html",
        ] {
            assert_eq!(status(&directory, path), StatusCode::NOT_FOUND, "{path}");
        }
    }
}
