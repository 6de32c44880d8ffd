//! Controls Debian's ClickHouse server, which is old but has working replicated tables.

use std::fs;
use std::io::{self, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::time::Duration;

use compat_tests::ensemble::wait_for;
use compat_tests::ports::ReservedPort;
use compat_tests::programs::{ClientProgram, command_with_timeout};
use compat_tests::suite::SkipReason;

use super::chdb::require_download;

const RUN_TIMEOUT: Duration = Duration::from_secs(600);

pub(crate) struct ClickHouseServer {
    _program: ClientProgram,
    http: ReservedPort,
    _other_ports: [ReservedPort; 2],
}

impl ClickHouseServer {
    /// Starts a server with its data in `home`, and waits until it answers queries.
    pub(crate) fn start(home: &Path, zookeeper: SocketAddr) -> Result<Self, SkipReason> {
        let root = require_download("clickhouse-server")?.join("root");
        let [http, native, interserver] = [(); 3].map(|()| ReservedPort::reserve());
        let text = format!(
            "<yandex>
                <logger><level>warning</level><log>{home}/server.log</log></logger>
                <path>{home}/</path>
                <listen_host>127.0.0.1</listen_host>
                <http_port>{}</http_port>
                <tcp_port>{}</tcp_port>
                <interserver_http_host>127.0.0.1</interserver_http_host>
                <interserver_http_port>{}</interserver_http_port>
                <mark_cache_size>1000000</mark_cache_size>
                <timezone>UTC</timezone>
                <zookeeper><node><host>{}</host><port>{}</port></node></zookeeper>
                <users_config>config.xml</users_config>
                <profiles><default/></profiles>
                <quotas><default/></quotas>
                <users><default>
                    <password/><profile>default</profile><quota>default</quota>
                    <networks><ip>127.0.0.1</ip></networks>
                </default></users>
            </yandex>",
            http.number(),
            native.number(),
            interserver.number(),
            zookeeper.ip(),
            zookeeper.port(),
            home = home.display(),
        );
        fs::create_dir_all(home).expect("create the directory");
        fs::write(home.join("config.xml"), text).expect("write the configuration");
        let architecture = format!("{}-linux-gnu", std::env::consts::ARCH);
        let libraries = ["lib", "usr/lib"].map(|dir| root.join(dir).join(&architecture));
        let libraries = std::env::join_paths(libraries);
        let mut command =
            command_with_timeout(RUN_TIMEOUT, root.join("usr/sbin/clickhouse-server"));
        command.env("LD_LIBRARY_PATH", libraries.expect("valid paths"));
        command.current_dir(home).arg("--config-file=config.xml");
        let server = Self {
            _program: ClientProgram::start(&mut command).0,
            http,
            _other_ports: [native, interserver],
        };
        wait_for("ClickHouse to start", || server.post("SELECT 1").ok());
        Ok(server)
    }

    fn post(&self, statement: &str) -> io::Result<String> {
        let mut stream = TcpStream::connect(("127.0.0.1", self.http.number()))?;
        let length = statement.len();
        write!(
            stream,
            "POST / HTTP/1.0\r\nContent-Length: {length}\r\n\r\n{statement}"
        )?;
        let mut response = String::new();
        stream.read_to_string(&mut response)?;
        Ok(response)
    }

    /// Runs a statement that must succeed, and returns its output.
    #[track_caller]
    pub(crate) fn run(&self, statement: &str) -> String {
        let response = self.post(statement).expect("a response");
        let (head, body) = response.split_once("\r\n\r\n").expect("a body");
        assert!(head.contains(" 200 OK"), "{statement}: {body}");
        body.trim().to_owned()
    }
}
