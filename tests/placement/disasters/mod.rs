//! Fleet-wide events as an operator meets them: real members, example brokers and `placement-ctl`.

mod elastic;
mod health;
mod identity;
mod intents;
mod kept_roles;
mod power;
mod recorded_settings;
mod rig;
mod suspects;
