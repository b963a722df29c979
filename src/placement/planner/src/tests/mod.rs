//! Tests of whole plans: random clusters, invalid input, new groups and explanations.

mod explained;
mod fixture;
mod invalid;
mod placing;
mod random;
