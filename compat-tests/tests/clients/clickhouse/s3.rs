//! A read-only S3 bucket on loopback. The file `N.csv` contains the number N.

use std::fmt::Write as _;
use std::io::{self, BufRead as _, BufReader, Write as _};
use std::net::{TcpListener, TcpStream};
use std::thread;

const KEYS_PER_PAGE: u64 = 1000;
const FILE_BYTES: usize = 8;

/// Serves `files` files until the process exits, and returns the bucket's URL.
pub(crate) fn serve_bucket(files: u64) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("bind");
    let url = format!(
        "http://{}/bucket",
        listener.local_addr().expect("an address")
    );
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            thread::spawn(move || serve_connection(&stream, files));
        }
    });
    url
}

fn serve_connection(mut stream: &TcpStream, files: u64) -> io::Result<()> {
    let mut lines = BufReader::new(stream).lines().map_while(Result::ok);
    while let Some(request) = lines.next() {
        let _end_of_headers = lines.find(String::is_empty);
        let target = request.split(' ').nth(1).unwrap_or_default();
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let body = match path
            .strip_prefix("/bucket/")
            .and_then(|it| it.strip_suffix(".csv"))
        {
            Some(number) => format!("{number}\n"),
            None => list_page(query, files),
        };
        let mut response = format!(
            "HTTP/1.1 200 OK\r\nContent-Length: {}\r\nETag: \"1\"\r\n\
             Last-Modified: Thu, 01 Jan 2026 00:00:00 GMT\r\n\r\n",
            body.len()
        );
        if !request.starts_with("HEAD") {
            response += &body;
        }
        stream.write_all(response.as_bytes())?;
    }
    Ok(())
}

fn list_page(query: &str, files: u64) -> String {
    let token = query
        .split('&')
        .find_map(|it| it.strip_prefix("continuation-token="));
    let first = token.map_or(0, |token| token.parse().expect("a number"));
    let end = files.min(first + KEYS_PER_PAGE);
    let mut page = format!(
        "<ListBucketResult><IsTruncated>{}</IsTruncated>\
         <NextContinuationToken>{end}</NextContinuationToken>",
        end < files
    );
    for number in first..end {
        let _ = write!(
            page,
            "<Contents><Key>{number:07}.csv</Key><Size>{FILE_BYTES}</Size><ETag>\"1\"</ETag>\
             <LastModified>2026-01-01T00:00:00.000Z</LastModified></Contents>"
        );
    }
    page + "</ListBucketResult>"
}
