//! What the server and `placement-ctl member prune` both need to know about the containers of a member set.

pub mod notices;
pub mod surplus;
