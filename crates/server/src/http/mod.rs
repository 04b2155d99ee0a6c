//! The HTTP port: metrics for Prometheus, probes, the status page. On a thread of its own, so that probes are answered whatever
//! commands do. Nothing can be changed through it.
//!
//! - `health`, `stuck_workers`: what probes are told.
//! - `access`: who may see more than that.
//! - `status_data`: what the server says of itself, asked as a client asks.
//! - `metrics`, `names`: the same for Prometheus, by the names of redis_exporter.
//! - `history`, `status`, `verdict`: the page.

mod access;

mod health;
mod history;
mod metrics;
mod names;
mod primaries;
mod status;
mod status_data;
mod stuck_workers;

use crate::net::workers::Workers;
use crate::state::Shared;
use history::StatusHistory;
use http_body_util::Full;
use hyper::body::{Bytes, Incoming};
use hyper::header::{
    ALLOW, CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, HeaderValue, WWW_AUTHENTICATE,
    X_CONTENT_TYPE_OPTIONS,
};
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use status_data::StatusData;
use std::convert::Infallible;
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use stuck_workers::StuckWorkers;
use tokio::sync::Semaphore;

/// Connections at the same time; more are closed at once.
const CONNECTIONS_MAX: usize = 128;
/// Timeout for a client to send its request.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for collecting the server's status, which a script may delay.
const ANSWER_WITHIN: Duration = Duration::from_secs(8);
const METRICS: &str = "text/plain; version=0.0.4; charset=utf-8";
const TEXT: &str = "text/plain; charset=utf-8";
const PAGE: &str = "text/html; charset=utf-8";
/// The page loads nothing and runs nothing.
const POLICY: &str = "default-src 'none'; style-src 'unsafe-inline'; frame-ancestors 'none'; base-uri 'none'";

/// State shared by all HTTP connections: handles to the server and its workers, and the history for the status page.
struct HttpState {
    shared: Arc<Shared>,
    workers: Workers,
    stuck: StuckWorkers,
    history: StatusHistory,
}

/// Starts the thread, which ends with the server.
pub(crate) fn start(workers: &Workers, listeners: Vec<TcpListener>) -> std::io::Result<JoinHandle<()>> {
    let shared = Arc::clone(workers.shared());
    let state = HttpState {
        shared,
        workers: workers.clone(),
        stuck: StuckWorkers::default(),
        history: StatusHistory::default(),
    };
    redoubt_os::runtime::start("http", workers.shared(), || async move {
        let state = Arc::new(state);
        for listener in listeners {
            tokio::spawn(accept(Arc::clone(&state), listener));
        }
        tokio::join!(state.stuck.watch(&state.shared), state.history.watch(&state.shared));
    })
}

async fn accept(state: Arc<HttpState>, listener: TcpListener) {
    let listener = match tokio::net::TcpListener::from_std(listener) {
        Ok(listener) => listener,
        Err(error) => return tracing::error!("The HTTP port cannot be used: {error}"),
    };
    let permits = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    loop {
        let Ok((stream, peer)) = listener.accept().await else {
            // Out of descriptors: accepting again at once would spin.
            tokio::time::sleep(Duration::from_millis(50)).await;
            continue;
        };
        let Ok(local) = stream.local_addr() else { continue };
        let Ok(permit) = Arc::clone(&permits).try_acquire_owned() else { continue };
        let state = Arc::clone(&state);
        tokio::spawn(async move {
            let _permit = permit;
            let answer = service_fn(|request| state.answer(request, (peer, local)));
            let connection = hyper::server::conn::http1::Builder::new()
                .timer(TokioTimer::new())
                .header_read_timeout(TIMEOUT)
                .serve_connection(TokioIo::new(stream), answer);
            if let Err(error) = connection.await {
                tracing::debug!("an HTTP connection from {peer} ended: {error}");
            }
        });
    }
}

impl HttpState {
    async fn answer(
        &self,
        request: Request<Incoming>,
        ends: (SocketAddr, SocketAddr),
    ) -> Result<Response<Full<Bytes>>, Infallible> {
        if !matches!(*request.method(), Method::GET | Method::HEAD) {
            let mut response = reply(StatusCode::METHOD_NOT_ALLOWED, TEXT, "only GET and HEAD\n".into());
            response.headers_mut().insert(ALLOW, HeaderValue::from_static("GET, HEAD"));
            return Ok(response);
        }
        let path = request.uri().path();
        if let (Some(node), "/metrics" | "/") = (&self.shared.node, path) {
            redoubt_failover::logins_admitted(&node.failover).await;
        }
        Ok(match path {
            "/livez" => probe(health::is_alive(&self.shared, &self.stuck)),
            "/readyz" => probe(health::is_ready(&self.shared)),
            "/primary" => probe(health::is_primary(&self.shared)),
            "/replica" => probe(health::is_replica(&self.shared)),
            "/metrics" | "/" => match access::check(&self.shared, request.headers(), ends) {
                Err(refusal) => refuse(&refusal),
                Ok(()) => self.tell(path == "/metrics").await,
            },
            _ => reply(
                StatusCode::NOT_FOUND,
                TEXT,
                "/metrics, /livez, /readyz, /primary, /replica or /\n".into(),
            ),
        })
    }

    /// Responds with the metrics or the status page.
    async fn tell(&self, metrics: bool) -> Response<Full<Bytes>> {
        let begun = Instant::now();
        match tokio::time::timeout(ANSWER_WITHIN, StatusData::ask(&self.workers)).await {
            Ok(Ok(status)) if metrics => {
                let text = metrics::write(&status, &self.shared.values(), &self.history, begun.elapsed());
                reply(StatusCode::OK, METRICS, text)
            }
            Ok(Ok(mut status)) => {
                let (shared, members) = (Arc::clone(&self.shared), status.members());
                let asked =
                    self.shared.in_background("status-page", move || primaries::ask(&shared, &members));
                // Without answers the page says that writes were not checked.
                status.primaries = asked.await.unwrap_or_default();
                reply(StatusCode::OK, PAGE, status::write(&status, &self.history))
            }
            Ok(Err(error)) => reply(StatusCode::SERVICE_UNAVAILABLE, TEXT, format!("{error}\n")),
            Err(_) => {
                let text = "A command holds the server up: it has not answered in time\n";
                reply(StatusCode::GATEWAY_TIMEOUT, TEXT, text.into())
            }
        }
    }
}

fn reply(status: StatusCode, kind: &'static str, body: String) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(Bytes::from(body)));
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    headers.insert(CONTENT_SECURITY_POLICY, HeaderValue::from_static(POLICY));
    response
}

fn probe(outcome: Result<(), &str>) -> Response<Full<Bytes>> {
    match outcome {
        Ok(()) => reply(StatusCode::OK, TEXT, "ok\n".into()),
        Err(why) => reply(StatusCode::SERVICE_UNAVAILABLE, TEXT, format!("{why}\n")),
    }
}

fn refuse(refusal: &access::HttpDenial) -> Response<Full<Bytes>> {
    match refusal {
        access::HttpDenial::Unknown => {
            let mut response = reply(
                StatusCode::UNAUTHORIZED,
                TEXT,
                "a user who may call INFO and SLOWLOG, please\n".into(),
            );
            let scheme = HeaderValue::from_static("Basic realm=\"redoubt\", charset=\"UTF-8\"");
            response.headers_mut().insert(WWW_AUTHENTICATE, scheme);
            response
        }
        access::HttpDenial::Protected => {
            let text = "protected mode: this server has no password, so only its own machine may look. Set \
                requirepass, or 'protected-mode no'\n";
            reply(StatusCode::FORBIDDEN, TEXT, text.into())
        }
    }
}
