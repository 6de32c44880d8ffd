//! `oxkeeper four-letter-word`: sends a four-letter word to a server (`FourLetterWordMain`).

use std::io::{self, Write};
use std::process::ExitCode;
use std::time::Duration;

use ox_config::{ClientConfig, ClientSources, ConnectionPurpose};
use ox_net::AddressFamilies;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::runtime;
use tokio::time::timeout;

use crate::access;

/// The timeout for connecting and for each read.
const IO_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(clap::Args)]
pub(crate) struct FourLetterWordArgs {
    /// Set a Java system property, such as -Dzookeeper.client.secure=true
    #[arg(short = 'D', value_name = "NAME=VALUE")]
    properties: Vec<String>,
    /// The server's host name or IP address
    host: String,
    /// The server's client port
    port: u16,
    /// The command, such as srvr, ruok or mntr
    word: String,
    /// Whether to connect with TLS (default: the value of zookeeper.client.secure)
    #[arg(value_name = "true|false")]
    secure: Option<bool>,
}

pub(crate) fn run(arguments: &FourLetterWordArgs) -> ExitCode {
    let FourLetterWordArgs {
        host, port, word, ..
    } = arguments;
    let sources = ClientSources {
        secure: arguments.secure,
        ..ClientSources::from_process(access::parse_property_flags(&arguments.properties))
    };
    let config = match ClientConfig::load(&sources, ConnectionPurpose::FourLetterWord) {
        Ok(config) => config,
        Err(errors) => {
            eprintln!("{}", access::format_config_errors(&errors));
            return ExitCode::from(2);
        }
    };
    match send_command(host, *port, word, config.tls.as_ref(), &mut io::stdout()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{host}:{port}: {word}: {error}");
            ExitCode::FAILURE
        }
    }
}

/// Connects, sends a four-letter word and streams the response to `response`.
pub(crate) fn send_command(
    host: &str,
    port: u16,
    word: &str,
    tls: Option<&ox_tls::TlsClient>,
    response: &mut impl Write,
) -> io::Result<()> {
    let runtime = runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    runtime.block_on(async {
        let stream = connect(host, port).await?;
        send_on_stream(stream, host, word, tls, response).await
    })
}

/// Sends a four-letter word on `stream` and copies the response until the server closes the
/// connection.
pub(crate) async fn send_on_stream(
    stream: TcpStream,
    host: &str,
    word: &str,
    tls: Option<&ox_tls::TlsClient>,
    response: &mut impl Write,
) -> io::Result<()> {
    match tls {
        None => {
            let (reader, mut writer) = stream.into_split();
            writer.write_all(word.as_bytes()).await?;
            writer.shutdown().await?;
            copy_response(reader, response).await
        }
        Some(tls) => {
            let dialed =
                with_timeout(async { Ok(tls.perform_handshake(stream, host).await) }).await?;
            let failed = |error| io::Error::other(access::describe_handshake_error(&error));
            let mut stream = dialed.map_err(failed)?;
            stream.write_all(word.as_bytes()).await?;
            stream.flush().await?;
            // The TLS stream cannot be half-closed.
            copy_response(stream, response).await
        }
    }
}

async fn copy_response(
    mut reader: impl AsyncRead + Unpin,
    response: &mut impl Write,
) -> io::Result<()> {
    /// The start of a TLS alert, which a TLS port sends in response to plaintext. No four-letter
    /// word response starts this way.
    const TLS_ALERT: &[u8] = &[0x15, 3];
    let mut chunk = vec![0; 16 << 10];
    loop {
        let read = with_timeout(reader.read(&mut chunk)).await?;
        match &chunk[..read] {
            [] => return response.flush(),
            alert if alert.starts_with(TLS_ALERT) => {
                let text = "the port requires TLS: set -Dzookeeper.client.secure=true";
                return Err(io::Error::other(text));
            }
            chunk => response.write_all(chunk)?,
        }
    }
}

/// Connects to the first reachable address of `host`.
pub(crate) async fn connect(host: &str, port: u16) -> io::Result<TcpStream> {
    let mut last = io::Error::new(
        io::ErrorKind::NotFound,
        "the host name did not resolve to any address",
    );
    for address in ox_net::resolve_host(host, port, AddressFamilies::Both).await? {
        match with_timeout(TcpStream::connect(address)).await {
            Ok(stream) => return Ok(stream),
            Err(error) => last = error,
        }
    }
    Err(last)
}

async fn with_timeout<T>(future: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    let late = |_| io::Error::new(io::ErrorKind::TimedOut, "timed out waiting for the server");
    timeout(IO_TIMEOUT, future).await.map_err(late)?
}
