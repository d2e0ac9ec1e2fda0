//! The students' link. Its routes reach the classroom and nothing else, so they cannot show the report or touch the cluster.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use axum::Router;
use axum::extract::{ConnectInfo, DefaultBodyLimit, State};
use axum::http::{StatusCode, Uri, header};
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::{get, post};
use qrcode::QrCode;
use qrcode::render::svg;
use tokio_util::sync::CancellationToken;

use super::connections::Peer;
use super::server::{asset, query};
use crate::classroom::{Classroom, Refusal, secret};

/// A request carries a name or the number of a seat.
const BODY_BYTES_MAX: usize = 256;

/// Interfaces with these prefixes lead to containers and virtual machines, and not to the room.
const VIRTUAL_INTERFACES: [&str; 6] = ["docker", "br-", "veth", "virbr", "cni", "lxc"];

/// The way into a classroom.
#[derive(Clone, Debug)]
pub(super) struct Entrance {
    pub(super) classroom: Classroom,
    /// It is random, so that only people who can see the projector find it.
    path: String,
    pub(super) link: String,
    /// The link as an SVG image.
    pub(super) qr_code: Option<String>,
}

impl Entrance {
    pub(super) fn new(classroom: Classroom, listen: SocketAddr) -> Self {
        let host = if listen.ip().is_unspecified() { address_in_room() } else { listen.ip() };
        let path = format!("/{}", secret(6));
        let link = format!("http://{}{path}", SocketAddr::new(host, listen.port()));
        let qr_code = QrCode::new(&link).ok().map(|code| code.render::<svg::Color>().build());
        Self { classroom, path, link, qr_code }
    }

    /// `over` ends the requests that wait for news.
    pub(super) fn routes(&self, over: CancellationToken) -> Router {
        let path = &self.path;
        Router::new()
            .route(path, get(|| asset("text/html; charset=utf-8", include_str!("phone.html"))))
            .route(&format!("{path}/"), get(Redirect::temporary(path)))
            .route("/phone.js", get(|| asset("text/javascript; charset=utf-8", include_str!("phone.js"))))
            .route("/phone.css", get(|| asset("text/css; charset=utf-8", include_str!("phone.css"))))
            .route(&format!("{path}/join"), post(join))
            .route(&format!("{path}/over"), get(is_over))
            .route(&format!("{path}/buy"), post(buy))
            .route(&format!("{path}/hall"), get(move |State(classroom), uri| hall(classroom, uri, over)))
            .layer(DefaultBodyLimit::max(BODY_BYTES_MAX))
            .with_state(self.classroom.clone())
    }
}

/// The address of this machine that phones in the same room are most likely to reach.
fn address_in_room() -> IpAddr {
    let interfaces = if_addrs::get_if_addrs().unwrap_or_default().into_iter();
    let real = interfaces.filter(|interface| !VIRTUAL_INTERFACES.iter().any(|prefix| interface.name.starts_with(prefix)));
    let candidates = real.filter(|interface| interface.ip().is_ipv4() && !interface.is_loopback() && !interface.is_link_local());
    let is_wireless = |name: &str| name.starts_with("wl");
    candidates.min_by_key(|interface| !is_wireless(&interface.name)).map_or(Ipv4Addr::LOCALHOST.into(), |interface| interface.ip())
}

impl IntoResponse for Refusal {
    fn into_response(self) -> Response {
        let status = match self {
            Self::UnknownPhone => StatusCode::UNAUTHORIZED,
            Self::TooFast => StatusCode::TOO_MANY_REQUESTS,
            Self::InvalidName | Self::NoSuchSeat => StatusCode::BAD_REQUEST,
            _ => StatusCode::CONFLICT,
        };
        (status, self.to_string()).into_response()
    }
}

async fn join(
    State(classroom): State<Classroom>,
    ConnectInfo(Peer { address, .. }): ConnectInfo<Peer>,
    uri: Uri,
    name: String,
) -> Result<String, Refusal> {
    match query(&uri, "phone") {
        Some(key) => classroom.join_with_key(key.to_owned(), &name, address),
        None => classroom.join(&name, address),
    }
}

async fn buy(State(classroom): State<Classroom>, uri: Uri, seat: String) -> Result<Response, Refusal> {
    let buyer = admit(&classroom, &uri)?;
    classroom.tap(buyer, seat.parse().map_err(|_| Refusal::NoSuchSeat)?)?;
    Ok(view(&classroom, buyer))
}

/// Responds as soon as the room differs from the version that the phone has seen.
async fn hall(classroom: Classroom, uri: Uri, over: CancellationToken) -> Result<Response, Refusal> {
    let buyer = admit(&classroom, &uri)?;
    if let Some(seen) = query(&uri, "seen").and_then(|seen| seen.parse().ok()) {
        over.run_until_cancelled(classroom.changed_since(seen)).await;
    }
    Ok(view(&classroom, buyer))
}

/// Tells a phone that has not joined whether the lesson is over, as soon as it is.
async fn is_over(State(classroom): State<Classroom>) -> Response {
    ([(header::CACHE_CONTROL, "no-store")], classroom.is_over_soon().await.to_string()).into_response()
}

fn admit(classroom: &Classroom, uri: &Uri) -> Result<usize, Refusal> {
    classroom.admit(query(uri, "phone").unwrap_or_default())
}

fn view(classroom: &Classroom, buyer: usize) -> Response {
    ([(header::CONTENT_TYPE, "application/json"), (header::CACHE_CONTROL, "no-store")], classroom.view_of_phone(buyer).to_string())
        .into_response()
}
