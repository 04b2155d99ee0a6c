//! A minimal HTTP client: one request, one response.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};

/// Status and body.
///
/// # Errors
/// When nobody answers as an HTTP server does.
pub fn get(at: SocketAddr, path: &str) -> io::Result<(u16, String)> {
    get_with(at, path, "")
}

/// Asks for a page with further headers, each with its end of line.
///
/// # Errors
/// When nobody answers as an HTTP server does.
pub fn get_with(at: SocketAddr, path: &str, headers: &str) -> io::Result<(u16, String)> {
    let mut stream = TcpStream::connect(at)?;
    // Of version 1.0: nothing comes in chunks.
    write!(stream, "GET {path} HTTP/1.0\r\nHost: x\r\n{headers}\r\n")?;
    let mut text = String::new();
    stream.read_to_string(&mut text)?;
    let broken = || io::Error::new(io::ErrorKind::InvalidData, text.clone());
    let (head, body) = text.split_once("\r\n\r\n").ok_or_else(broken)?;
    let status = head.split(' ').nth(1).and_then(|status| status.parse().ok()).ok_or_else(broken)?;
    Ok((status, body.to_owned()))
}
