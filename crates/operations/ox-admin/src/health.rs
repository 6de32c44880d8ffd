//! The liveness and readiness endpoints, which the AdminServer and the metrics ports both serve.

use hyper::{Method, StatusCode};
use ox_replica::ServerMode;
use ox_server::service::ServerContext;

use crate::http::HttpResponse;

#[derive(Clone, Copy)]
pub(crate) enum Probe {
    /// Succeeds whenever the process responds, because a restart does not repair a lost quorum.
    Liveness,
    /// Succeeds if the server accepts read-write sessions.
    Readiness,
}

pub(crate) fn handle_probe(context: &ServerContext, probe: Probe, method: &Method) -> HttpResponse {
    if ![Method::GET, Method::HEAD].contains(method) {
        return HttpResponse::with_allowed_methods(StatusCode::METHOD_NOT_ALLOWED, "GET, HEAD");
    }
    let (mode, serves) = {
        let status = context.status.lock();
        (status.mode, status.serves)
    };
    let obstacle = match (probe, mode) {
        (Probe::Liveness, _) => None,
        (Probe::Readiness, None) => Some("no leader"),
        (Probe::Readiness, Some(ServerMode::ReadOnly)) => Some("read-only mode"),
        (Probe::Readiness, Some(_)) => (!serves).then_some("not serving clients"),
    };
    let (status, text) = match obstacle {
        None => (StatusCode::OK, "ok\n".to_owned()),
        Some(reason) => (StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n")),
    };
    HttpResponse::new(status, "text/plain", text).with_header("cache-control", "no-store")
}
