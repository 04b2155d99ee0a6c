//! Encrypted connections in a build without rustls: their types have no values.
#![allow(missing_docs, reason = "the items are those of the real modules")]

use std::io::{self, IoSlice};
use std::net::IpAddr;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::io::ReadBuf;
use tokio::net::TcpStream;

/// A configuration for outgoing connections, of which there are none.
#[derive(Debug)]
pub enum ClientConfig {}

/// A configuration for incoming connections, of which there are none.
pub enum ServerConfig {}

/// An encrypted connection of a task, of which there are none.
pub enum NoTlsSocket {}

/// An encrypted connection of a thread, of which there are none.
pub(super) enum NoPeerTls {}

impl NoTlsSocket {
    pub(crate) fn accept(_: TcpStream, config: Arc<ServerConfig>) -> NoTlsSocket {
        match *config {}
    }

    pub fn connect(_: TcpStream, config: Arc<ClientConfig>) -> io::Result<NoTlsSocket> {
        match *config {}
    }

    pub fn has_worn_out_key(&mut self) -> bool {
        match *self {}
    }

    pub(crate) fn certificate(&self) -> Option<&[u8]> {
        match *self {}
    }

    pub(crate) fn socket(&self) -> Option<&TcpStream> {
        match *self {}
    }

    pub(crate) fn socket_mut(&mut self) -> Option<&mut TcpStream> {
        match *self {}
    }

    pub(crate) fn poll_read(&mut self, _: &mut Context<'_>, _: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        match *self {}
    }

    pub(crate) fn poll_write(&mut self, _: &mut Context<'_>, _: &[IoSlice<'_>]) -> Poll<io::Result<usize>> {
        match *self {}
    }

    pub(crate) fn poll_shutdown(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        match *self {}
    }
}

impl NoPeerTls {
    pub(super) fn new(config: Arc<ClientConfig>, _: IpAddr) -> io::Result<NoPeerTls> {
        match *config {}
    }

    pub(super) fn write_all(&self, _: &std::net::TcpStream, _: &[u8]) -> io::Result<()> {
        match *self {}
    }

    pub(super) fn read(&self, _: &std::net::TcpStream, _: &mut [u8]) -> io::Result<usize> {
        match *self {}
    }
}
