//! Registry tests: examples for single rules, and random histories checked against the invariants.

mod claims;
mod crowds;
mod fixture;
mod fleet;
mod histories;
mod identities;
mod services;
