//! Keys and values in the shapes that controllers and brokers store.

use harness::random::Random;

/// The prefix of all objects.
pub const ROOT: &str = "/registry/";
const NAMESPACES: u64 = 24;
const OBJECTS_PER_NAMESPACE: u64 = 700;

/// The prefix of a random namespace.
pub fn namespace(random: &mut Random) -> String {
    format!("{ROOT}team-{}/", random.below(NAMESPACES))
}

/// The key of a random object. Low numbers are more popular.
pub fn key(random: &mut Random) -> String {
    let bound = 1 + random.below(OBJECTS_PER_NAMESPACE);
    format!("{}object-{:x}", namespace(random), random.below(bound))
}

/// A value that is mostly small, sometimes a few kilobytes and rarely large. Up to half of it is compressible.
pub fn value(random: &mut Random) -> Vec<u8> {
    let bytes_max = match random.below(200) {
        0 => 150_000,
        1..30 => 6_000,
        _ => 400,
    };
    let noise = 1 + random.below(bytes_max);
    let mut value = random.bytes(noise as usize);
    value.resize((noise + random.below(noise)) as usize, b' ');
    value
}
