//! Values as the server's file accepts them: in quotes or not, and with units.

use input::quantity::Unit;
use input::spelling;
use serde::de::Error;
use serde::{Deserialize, Deserializer};
use std::time::Duration;
use toml::Value;

pub fn text<'de, D: Deserializer<'de>, T: From<String>>(deserializer: D) -> Result<T, D::Error> {
    match Value::deserialize(deserializer)? {
        Value::String(text) => Ok(text.into()),
        Value::Array(_) | Value::Table(_) => Err(Error::custom("expected a single value")),
        other => Ok(other.to_string().into()),
    }
}

pub fn number<'de, D: Deserializer<'de>, T: From<u32>>(deserializer: D) -> Result<T, D::Error> {
    let number = Unit::Count.parse(text::<D, String>(deserializer)?.trim());
    let number = number.and_then(|it| u32::try_from(it).ok());
    number
        .map(T::from)
        .ok_or_else(|| Error::custom("expected a whole number from 0 to 4294967295"))
}

pub fn switch<'de, D: Deserializer<'de>>(deserializer: D) -> Result<bool, D::Error> {
    spelling::switch(text::<D, String>(deserializer)?.trim())
        .ok_or_else(|| Error::custom("expected true or false"))
}

pub fn time<'de, D: Deserializer<'de>, T: From<Duration>>(deserializer: D) -> Result<T, D::Error> {
    match Unit::Milliseconds.parse(text::<D, String>(deserializer)?.trim()) {
        Some(count @ 1..=0xffff_ffff) => Ok(Duration::from_millis(count).into()),
        _ => Err(Error::custom(
            "expected milliseconds, or a time such as \"10s\": at least 1 ms and at most 49 days",
        )),
    }
}

/// An array, or one string with commas.
pub fn list<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<String>, D::Error> {
    match Value::deserialize(deserializer)? {
        Value::String(text) => Ok(text.split(',').map(|it| it.trim().to_owned()).collect()),
        other => other
            .try_into()
            .map_err(|_| Error::custom("expected a list of strings")),
    }
}

pub fn signal<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<i32>, D::Error> {
    let name = text::<D, String>(deserializer)?.trim().to_uppercase();
    match format!("SIG{}", name.trim_start_matches("SIG")).parse::<nix::sys::signal::Signal>() {
        Ok(signal) => Ok(Some(signal as i32)),
        Err(_) => Err(Error::custom(
            "expected the name of a signal, such as \"SIGINT\"",
        )),
    }
}
