//! Requests that one broker sends to another on an application's behalf: their encoding, and when they are repeated.
//! This module does no I/O.

mod message;
mod retries;

pub(crate) use message::{Operation, Request, Response};
pub(crate) use retries::{Effect, Next, Retries, is_relay_producer, relay_producer};
