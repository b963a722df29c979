//! Values as the server's file accepts them: in quotes or not, and with units.

use host::quantity::Unit;
use host::spelling;
use serde::de::Error;
use serde::{Deserialize, Deserializer};
use std::ops::RangeInclusive;
use std::time::Duration;
use toml::Value;

/// The plausible capacities of a broker. Less memory was probably meant in another unit.
const MILLICORES: RangeInclusive<f64> = 1.0..=1e8;
const MEMORY_BYTES: RangeInclusive<u64> = 1 << 20..=1 << 50;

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

pub fn switch<'de, D: Deserializer<'de>, T: From<bool>>(deserializer: D) -> Result<T, D::Error> {
    spelling::switch(text::<D, String>(deserializer)?.trim())
        .map(T::from)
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

pub fn millicores(text: &str) -> Result<u64, &'static str> {
    let text = text.trim();
    let (number, factor) = text
        .strip_suffix('m')
        .map_or((text, 1_000.0), |number| (number, 1.0));
    match number
        .parse::<f64>()
        .map(|number| (number * factor).round())
    {
        Ok(count) if MILLICORES.contains(&count) => Ok(count as u64),
        _ => Err("expected a positive number of cores, such as 2, 0.5 or \"500m\""),
    }
}

pub fn memory_bytes(text: &str) -> Result<u64, &'static str> {
    let bytes = Unit::Bytes
        .parse(text.trim())
        .filter(|bytes| MEMORY_BYTES.contains(bytes));
    bytes.ok_or("expected a size of at least 1MiB, such as \"4GiB\"")
}

pub fn cpu<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<u64>, D::Error> {
    millicores(&text::<D, String>(deserializer)?)
        .map(Some)
        .map_err(Error::custom)
}

pub fn memory<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<u64>, D::Error> {
    memory_bytes(&text::<D, String>(deserializer)?)
        .map(Some)
        .map_err(Error::custom)
}
