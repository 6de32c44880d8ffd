//! The console's static files and security headers.

use hyper::StatusCode;

use crate::address::CONSOLE_PATH;
use crate::http::HttpResponse;

const HTML_CONTENT_TYPE: &str = "text/html; charset=utf-8";
const SCRIPT_CONTENT_TYPE: &str = "text/javascript; charset=utf-8";
const STYLE_CONTENT_TYPE: &str = "text/css; charset=utf-8";

/// The content security policy: only same-origin scripts and styles, no inline code and no framing.
const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; \
    img-src 'self'; connect-src 'self'; base-uri 'none'; form-action 'none'; \
    frame-ancestors 'none'";

macro_rules! files {
    ($($name:literal: $kind:expr,)*) => {
        const STATIC_FILES: &[(&str, &str, &str)] = &[
            ("/", HTML_CONTENT_TYPE, include_str!("page/index.html")),
            $((concat!("/", $name), $kind, include_str!(concat!("page/", $name))),)*
        ];
    };
}

files! {
    "acl.js": SCRIPT_CONTENT_TYPE,
    "api.js": SCRIPT_CONTENT_TYPE,
    "changes.js": SCRIPT_CONTENT_TYPE,
    "children.js": SCRIPT_CONTENT_TYPE,
    "conflict.js": SCRIPT_CONTENT_TYPE,
    "dialog.js": SCRIPT_CONTENT_TYPE,
    "dom.js": SCRIPT_CONTENT_TYPE,
    "events.js": SCRIPT_CONTENT_TYPE,
    "filter.js": SCRIPT_CONTENT_TYPE,
    "format.js": SCRIPT_CONTENT_TYPE,
    "history.js": SCRIPT_CONTENT_TYPE,
    "icon.svg": "image/svg+xml",
    "identity.js": SCRIPT_CONTENT_TYPE,
    "links.js": SCRIPT_CONTENT_TYPE,
    "locks.js": SCRIPT_CONTENT_TYPE,
    "main.js": SCRIPT_CONTENT_TYPE,
    "navigation.js": SCRIPT_CONTENT_TYPE,
    "overview.js": SCRIPT_CONTENT_TYPE,
    "pager.js": SCRIPT_CONTENT_TYPE,
    "quotas.js": SCRIPT_CONTENT_TYPE,
    "query.js": SCRIPT_CONTENT_TYPE,
    "refresh.js": SCRIPT_CONTENT_TYPE,
    "requests.js": SCRIPT_CONTENT_TYPE,
    "search.js": SCRIPT_CONTENT_TYPE,
    "sessions.js": SCRIPT_CONTENT_TYPE,
    "style.css": STYLE_CONTENT_TYPE,
    "tree.js": SCRIPT_CONTENT_TYPE,
    "trend.js": SCRIPT_CONTENT_TYPE,
    "value.js": SCRIPT_CONTENT_TYPE,
    "znode.js": SCRIPT_CONTENT_TYPE,
}

/// Serves a static file. `path` is relative to `/console`.
pub(super) fn serve_static_file(path: &str) -> HttpResponse {
    if path.is_empty() {
        return redirect_to_console();
    }
    match STATIC_FILES.iter().find(|(name, _, _)| *name == path) {
        Some((_, kind, text)) => {
            let response = HttpResponse::new(StatusCode::OK, kind, *text);
            with_security_headers(response).with_header("cache-control", "no-cache")
        }
        None => with_security_headers(HttpResponse::new(
            StatusCode::NOT_FOUND,
            "text/plain",
            "Not found\n",
        )),
    }
}

/// Redirects from `/` or `/console` to `/console/`. The page's relative URLs need the trailing slash.
/// The location is relative too, so that it keeps a reverse proxy's path prefix.
pub(crate) fn redirect_to_console() -> HttpResponse {
    let location = CONSOLE_PATH.trim_start_matches('/');
    HttpResponse::new(StatusCode::FOUND, "text/plain", "").with_header("location", location)
}

/// Adds the headers that block cross-origin access.
pub(super) fn with_security_headers(response: HttpResponse) -> HttpResponse {
    response
        .with_header("content-security-policy", CONTENT_SECURITY_POLICY)
        .with_header("cross-origin-resource-policy", "same-origin")
        .with_header("cross-origin-opener-policy", "same-origin")
        .with_header("referrer-policy", "no-referrer")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn page_references_only_embedded_files() {
        for (name, _, text) in STATIC_FILES {
            for part in text.split(['"', '\'']) {
                let is_file =
                    part.ends_with(".js") || part.ends_with(".css") || part.ends_with(".svg");
                let here = format!("/{}", part.trim_start_matches("./"));
                assert!(
                    !is_file
                        || part.contains(' ')
                        || STATIC_FILES.iter().any(|file| file.0 == here),
                    "{name} references missing file {part}"
                );
                let elsewhere = part.starts_with("http") && !part.starts_with("http://www.w3.org/");
                assert!(!elsewhere, "{name} references external URL {part}");
            }
        }
    }
}
