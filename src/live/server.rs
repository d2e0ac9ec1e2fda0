//! The server of the page: for its owner alone, unless a token is set.

use std::net::SocketAddr;

use axum::Router;
use axum::body::Bytes;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, Method, StatusCode, Uri, header};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use ticketcd_history::run_file;
use ticketcd_report::{PAGE, STYLE, served};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

use super::connections::{LimitedListener, Peer};
use super::lesson::Slides;
use super::owner::check_owner;
use super::page::{InterventionError, Page, report_file};
use super::students::Entrance;
use crate::tasks::{blocking, boxed, spawn};

/// Largest report that is handed over, bytes.
const REPORT_BYTES_MAX: u64 = 256 << 20;

/// What a request must have that changes something: a foreign page cannot send it.
const OWN_PAGE: &str = "x-ticketcd";

/// Nothing but the page's own files is loaded, and nothing is run that is not in them. Reports that the page keeps have their style in them.
const POLICY: &str = "default-src 'none'; style-src 'self' 'unsafe-inline'; script-src 'self'; connect-src 'self'; img-src 'self' data:; frame-ancestors 'none'";

const SCRIPT: &str = "text/javascript; charset=utf-8";
const STYLE_SHEET: &str = "text/css; charset=utf-8";

const LESSON_SCRIPT: &str = concat!(
    include_str!("lesson/sale.js"),
    include_str!("lesson/hall.js"),
    include_str!("lesson/race.js"),
    include_str!("lesson/slides.js")
);

/// Where the page is served, and for whom.
#[derive(Clone, Debug)]
pub struct Address {
    pub listen: SocketAddr,
    /// What a browser has to know. Without one the page is for the user who started ticketcd alone.
    pub token: Option<String>,
}

/// Begins to serve the dashboard, or the slides of a lesson. A lesson with a classroom also gets a link for the students.
pub async fn open(address: Address, slides: Option<Slides>) -> std::io::Result<(Page, JoinHandle<()>)> {
    let listener = TcpListener::bind(address.listen).await?;
    let listen = listener.local_addr()?;
    let listener = LimitedListener::new(listener, address.token.is_none());
    let query = address.token.as_ref().map(|token| format!("?token={token}")).unwrap_or_default();
    // A browser cannot open 0.0.0.0.
    let host = if listen.ip().is_unspecified() { format!("localhost:{}", listen.port()) } else { listen.to_string() };
    let classroom = slides.as_ref().and_then(|slides| slides.classroom.clone());
    let front_page = if slides.is_some() { include_str!("lesson/slides.html") } else { include_str!("page.html") };
    let page = Page::new(format!("http://{host}/{query}"), slides, classroom.map(|classroom| Entrance::new(classroom, listen)));
    let guarded = Router::new()
        .route("/picture", get(picture))
        .route("/metrics", get(figures))
        .route("/report.html", get(report))
        .route("/faults", post(inject))
        .route("/heal", post(heal))
        .route("/qr.svg", get(qr_code))
        .route("/round/start", post(|State(page)| async move { control_lesson(&page, Slides::start_sale) }))
        .route("/round/end", post(|State(page)| async move { control_lesson(&page, Slides::end_sale) }))
        .route("/lesson/end", post(|State(page)| async move { control_lesson(&page, Slides::end_lesson) }))
        .route_layer(from_fn_with_state(address, guard));
    let routes = Router::new()
        .route("/", get(move || asset("text/html; charset=utf-8", front_page)))
        .route("/page.js", get(|| asset(SCRIPT, include_str!("page.js"))))
        .route("/connection.js", get(|| asset(SCRIPT, include_str!("connection.js"))))
        .route("/keeper.js", get(|| asset(SCRIPT, include_str!("keeper.js"))))
        .route("/cluster.js", get(|| asset(SCRIPT, include_str!("cluster.js"))))
        .route("/lesson.js", get(|| asset(SCRIPT, LESSON_SCRIPT)))
        .route("/page.css", get(|| asset(STYLE_SHEET, include_str!("page.css"))))
        .route("/cluster.css", get(|| asset(STYLE_SHEET, include_str!("cluster.css"))))
        .route("/lesson.css", get(|| asset(STYLE_SHEET, include_str!("lesson/slides.css"))))
        .route("/style.css", get(|| asset(STYLE_SHEET, STYLE)))
        .merge(guarded)
        .with_state(page.clone());
    let students = page.entrance.as_ref().map(|entrance| entrance.routes(page.over.clone()));
    let routes = routes.merge(students.unwrap_or_default()).into_make_service_with_connect_info::<Peer>();
    let over = page.over.clone();
    let server = spawn(async move {
        // It ends with the run; until then it only waits for connections.
        let _ = axum::serve(listener, routes).with_graceful_shutdown(boxed(over.cancelled_owned())).await;
    });
    Ok((page, server))
}

pub(super) async fn asset(kind: &'static str, content: &'static str) -> impl IntoResponse {
    ([(header::CONTENT_TYPE, kind), (header::CONTENT_SECURITY_POLICY, POLICY)], content)
}

/// Lets those in who know the token, or only the owner if there is none.
async fn guard(State(address): State<Address>, request: Request, next: Next) -> Response {
    if let Some(token) = &address.token {
        if query(request.uri(), "token") != Some(token) && bearer(request.headers()) != Some(token) {
            return (StatusCode::FORBIDDEN, "the token in this page's address is missing or wrong\n").into_response();
        }
    } else if let Err(reason) = check_owner(&request) {
        return (StatusCode::FORBIDDEN, format!("{reason}: to share it, set TICKETCD_LIVE_TOKEN\n")).into_response();
    }
    if request.method() == Method::POST && !request.headers().contains_key(OWN_PAGE) {
        return StatusCode::FORBIDDEN.into_response();
    }
    next.run(request).await
}

fn bearer(headers: &HeaderMap) -> Option<&str> {
    headers.get(header::AUTHORIZATION)?.to_str().ok()?.strip_prefix("Bearer ")
}

/// A value of the address. Tokens and names of browsers have only letters and digits: nothing is encoded.
pub(super) fn query<'a>(uri: &'a Uri, name: &str) -> Option<&'a str> {
    uri.query()?.split('&').find_map(|pair| pair.split_once('=').filter(|(key, _)| *key == name)).map(|(_, value)| value)
}

async fn picture(State(page): State<Page>, uri: Uri) -> impl IntoResponse {
    ([(header::CONTENT_TYPE, "application/json"), (header::CACHE_CONTROL, "no-store")], page.show(query(&uri, "viewer")))
}

/// The page's metrics, which Prometheus can scrape from `/metrics`.
async fn figures(State(page): State<Page>) -> impl IntoResponse {
    ([(header::CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")], page.metrics())
}

/// Serves the last run's report, or 404 until there is one. The server waits for each viewer to fetch the report before it shuts down, so
/// this also removes the viewer.
async fn report(State(page): State<Page>, uri: Uri) -> Response {
    let Some(directory) = page.report_for_leaving_viewer(query(&uri, "viewer")) else { return StatusCode::NOT_FOUND.into_response() };
    let file = report_file(&directory);
    match blocking(move || run_file::read(&directory, PAGE, REPORT_BYTES_MAX)).await {
        Ok(Ok(content)) => ([(header::CONTENT_TYPE, "text/html; charset=utf-8")], served::with_location(&content, &file)).into_response(),
        _ => StatusCode::NOT_FOUND.into_response(),
    }
}

async fn inject(State(page): State<Page>, fault: Bytes) -> Response {
    respond(page.inject(&fault).await)
}

async fn heal(State(page): State<Page>) -> Response {
    respond(page.heal())
}

async fn qr_code(State(page): State<Page>) -> Response {
    let Some(image) = page.entrance.as_ref().and_then(|entrance| entrance.qr_code.clone()) else {
        return StatusCode::NOT_FOUND.into_response();
    };
    ([(header::CONTENT_TYPE, "image/svg+xml")], image).into_response()
}

fn control_lesson(page: &Page, control: fn(&Slides) -> bool) -> Response {
    match page.slides.as_ref().is_some_and(control) {
        true => StatusCode::NO_CONTENT.into_response(),
        false => (StatusCode::CONFLICT, "the lesson is not at that step").into_response(),
    }
}

fn respond(done: Result<(), InterventionError>) -> Response {
    match done {
        Ok(()) => StatusCode::NO_CONTENT.into_response(),
        Err(reason) => (StatusCode::CONFLICT, reason.to_string()).into_response(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_of_an_address_are_found_by_their_name() {
        let uri = Uri::from_static("/picture?token=abc&viewer=x1");
        assert_eq!((query(&uri, "token"), query(&uri, "viewer"), query(&uri, "toke")), (Some("abc"), Some("x1"), None));
    }
}
