//! `oxkeeper four-letter-word`: sends a four-letter word to a server (`FourLetterWordMain`).

use std::io;
use std::process::ExitCode;

use ox_command::access::{self, ClientOptions};
use ox_command::four_letter_word::{select_server, send_command};
use ox_command::output::write_json_line;
use ox_config::{ClientSources, ConnectionPurpose};
use ox_proto::Endpoint;
use serde_json::json;

const USAGE: &str = "\
oxkeeper four-letter-word [OPTIONS] <HOST:PORT|ZOO.CFG> <WORD>
       oxkeeper four-letter-word [OPTIONS] <HOST> <PORT> <WORD> [true|false]";

#[derive(clap::Args)]
#[command(override_usage = USAGE)]
pub struct FourLetterWordArgs {
    /// The server's client address or zoo.cfg, or its host if a port follows
    #[arg(value_name = "SERVER")]
    server: String,
    /// The command, such as srvr, ruok or mntr, or the client port if the command follows
    #[arg(value_name = "WORD|PORT")]
    word_or_port: String,
    /// The command, after a host and a port
    word: Option<String>,
    /// Whether to connect with TLS (default: the value of zookeeper.client.secure)
    #[arg(value_name = "true|false")]
    secure: Option<bool>,
    /// Print the result as one JSON object
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    client: ClientOptions,
}

pub fn run(arguments: &FourLetterWordArgs) -> ExitCode {
    let word = arguments.word.as_ref().unwrap_or(&arguments.word_or_port);
    let (endpoint, tls) = match resolve_server(arguments) {
        Ok(found) => found,
        Err(message) => {
            eprintln!("{message}");
            return ExitCode::from(2);
        }
    };
    let (Endpoint { host, port }, mut out) = (&endpoint, io::stdout());
    let sent = if arguments.json {
        let mut response = Vec::new();
        send_command(host, *port, word, tls.as_ref(), &mut response).and_then(|()| {
            let (server, response) = (endpoint.to_string(), String::from_utf8_lossy(&response));
            write_json_line(
                &mut out,
                &json!({"server": server, "word": word, "response": response}),
            )
        })
    } else {
        send_command(host, *port, word, tls.as_ref(), &mut out)
    };
    match sent {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{endpoint}: {word}: {error}");
            ExitCode::FAILURE
        }
    }
}

fn resolve_server(
    arguments: &FourLetterWordArgs,
) -> Result<(Endpoint, Option<ox_tls::TlsClient>), String> {
    let FourLetterWordArgs {
        server,
        word_or_port,
        client,
        ..
    } = arguments;
    let load = |sources| client.load(&sources, ConnectionPurpose::FourLetterWord);
    match (word_or_port.parse(), &arguments.word) {
        (Ok(port), Some(_)) => {
            let config = load(ClientSources {
                secure: arguments.secure,
                ..ClientSources::from_process(Vec::new())
            })?;
            Ok((Endpoint::new(server, port), config.tls))
        }
        (Err(_), None) => {
            let (servers, sources) = access::locate_servers(server, client)?;
            let tls = load(sources)?.tls;
            Ok((select_server(&servers, tls.as_ref())?, tls))
        }
        (Ok(_), None) => Err(format!("the command is missing\nUsage: {USAGE}")),
        (Err(_), Some(_)) => Err(format!(
            "{word_or_port:?} is not a port number\nUsage: {USAGE}"
        )),
    }
}
