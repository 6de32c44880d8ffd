//! A minimal Kubernetes API server on loopback, for Helm's object lookups.

use std::io::{self, BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};

use serde_json::{Value, json};

/// Starts a mock Kubernetes API server that serves these objects until the suite ends. Returns its
/// URL.
pub(crate) fn start_mock_api_server(objects: Vec<Value>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("bind the socket");
    let address = format!(
        "http://{}",
        listener.local_addr().expect("get the local address")
    );
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            // Helm reports any failed request.
            let _ = handle_request(&stream, &objects);
        }
    });
    address
}

fn handle_request(mut stream: &TcpStream, objects: &[Value]) -> io::Result<()> {
    let lines = BufReader::new(stream).lines().map_while(Result::ok);
    let head: String = lines.take_while(|line| !line.is_empty()).collect();
    let found = find_api_resource(head.split([' ', '?']).nth(1).unwrap_or_default(), objects);
    let status = if found.is_some() {
        "200 OK"
    } else {
        "404 Not Found"
    };
    let body = found.map(|body| body.to_string()).unwrap_or_default();
    write!(
        stream,
        "HTTP/1.0 {status}\r\nContent-Type: application/json\r\n\r\n{body}"
    )
}

fn find_api_resource(path: &str, objects: &[Value]) -> Option<Value> {
    let resources = |version: &str, kinds: &[&str]| {
        let resource = |kind: &&str| json!({"name": kind.to_lowercase() + "s", "kind": kind, "namespaced": true});
        json!({"groupVersion": version, "resources": kinds.iter().map(resource).collect::<Value>()})
    };
    let is_asked_for = |object: &&Value| {
        let end = format!(
            "/namespaces/test/{}s/{}",
            object["kind"], object["metadata"]["name"]
        );
        path.ends_with(&end.replace('"', "").to_lowercase())
    };
    Some(match path {
        "/version" => json!({"major": "1", "minor": "33", "gitVersion": "v1.33.0"}),
        "/api" => json!({"versions": ["v1"]}),
        "/apis" => {
            json!({"groups": [{"name": "apps", "versions": [{"groupVersion": "apps/v1", "version": "v1"}]}]})
        }
        "/api/v1" => resources(
            "v1",
            &[
                "Secret",
                "Service",
                "ServiceAccount",
                "ConfigMap",
                "Pod",
                "PersistentVolumeClaim",
            ],
        ),
        "/apis/apps/v1" => resources("apps/v1", &["StatefulSet"]),
        "/apis/apps/v1/namespaces/test/statefulsets" => {
            let items = objects.iter().filter(|it| it["kind"] == "StatefulSet");
            json!({"apiVersion": "apps/v1", "kind": "StatefulSetList", "items": items.collect::<Vec<_>>()})
        }
        _ => objects.iter().find(is_asked_for)?.clone(),
    })
}
