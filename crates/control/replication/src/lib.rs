//! The replication protocol without sockets, files and clocks: what bytes mean, what to send and what to decide.
//!
//! Offsets count the bytes of the stream from 0: an offset is the number of bytes before a place. On the wire PSYNC and
//! `second_repl_offset` name the next byte wanted, counted from 1; the functions that read and write those say so.
//!
//! Protocol: <https://redis.io/docs/latest/operate/oss_and_stack/management/replication/>
//!
//! This crate is private to Redoubt, and changes with any version. Programs use `redoubt-server`.

mod acks;
mod bulk;
mod commands;
mod copy_state;
mod handshake;
mod history;
mod member;
mod node_command;
mod outcomes;
mod outside_stream;
mod pace;
mod peer;
mod position;
mod recent;
mod resync;
mod ring;
mod trace;
mod window;

pub use acks::{ReplicaAck, good_replicas, reached};
pub use bulk::{Header, Payload, PayloadScan, header};
pub use handshake::{AUTH, Handshake, ReplicaIdentity, ResumePoint, SyncError, SyncOutcome, error_text};
pub use history::{BranchPoint, PsyncDecision, ReplId, ReplIdHistory};
pub use member::{MemberIdentity, MemberMismatch, RESYNC};
pub use node_command::{NodeCommand, UnknownNodeCommand};
pub use pace::{CatchUpStage, PacedReplica, WritePacer};
pub use peer::{ReplconfAction, ReplconfError, ReplconfState};
pub use recent::{NOT_DATA, RecentStream};
pub use ring::{BacklogCursor, BacklogRing, Overrun};
pub use window::SendWindow;

pub use {
    commands::{StreamEffect, epoch_record, is_outcome_record, said_epoch, stream_commands},
    copy_state::{CopyEvent, CopyState},
    outcomes::{CallRecorder, ForwardedSessionId, OutcomeInquiry, OutcomeTable, recorded_replies},
    outside_stream::{OutsideStream, SOURCE_MARK, without_records},
    position::{PositionTrail, StreamPosition, position_at},
    resync::ResyncRemedy,
    trace::PositionTrace,
};
