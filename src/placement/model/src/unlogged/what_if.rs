//! The events whose effect an administrator can simulate.

use crate::entity::BrokerId;
use serde::{Deserialize, Serialize};

/// A hypothetical event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WhatIf {
    /// A broker is lost permanently.
    LoseNode(BrokerId),
    /// All brokers with this domain label are lost permanently.
    LoseDomain(String),
    /// A broker is added. In the result, added brokers follow the existing ones in event order.
    AddNode {
        /// The new broker's domain label; empty makes it a domain of its own.
        label: String,
        /// See [`Weight`](crate::entity::Broker::weight).
        weight: u32,
    },
}
