//! The [`Host`] of a [`Replica`](crate::Replica): admits the group's members and serves their forwarded commands.

use crate::outcome;
use crate::peer::{Answer, HandshakeRejection, Hello, Host};
use bytes::Bytes;
use consensus::Handle;
use prost::Message;
use protocol::placement::internal::v1::JoinReply;
use std::collections::BTreeSet;

pub(crate) struct FixedMembership {
    pub(crate) members: BTreeSet<u64>,
    pub(crate) handle: Handle<Bytes>,
}

impl Host for FixedMembership {
    fn admit(&self, hello: &Hello) -> Result<(), HandshakeRejection> {
        if self.members.contains(&hello.from) {
            Ok(())
        } else {
            Err(format!("node {} is not a member of the group", hello.from).into())
        }
    }

    fn request(&self, _from: u64, request: Bytes) -> Answer {
        // Submitted before returning, so one member's commands keep their order.
        let submitted = self.handle.submit(request);
        Box::pin(async move {
            outcome::encode(match submitted {
                Ok(pending) => pending.await,
                Err(error) => Err(error),
            })
        })
    }

    fn join(&self, _request: Bytes) -> Answer {
        let reply = JoinReply {
            refused: "this group has a fixed membership".to_owned(),
            ..JoinReply::default()
        };
        Box::pin(std::future::ready(reply.encode_to_vec().into()))
    }
}
