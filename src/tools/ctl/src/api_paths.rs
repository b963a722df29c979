//! The paths of the REST API that contain users' names.

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

pub fn cluster_path(name: &str) -> String {
    format!("/v1/clusters/{}", segment(name))
}

/// Percent-encodes a name as one path segment.
pub fn segment(name: &str) -> String {
    utf8_percent_encode(name, NON_ALPHANUMERIC).to_string()
}
