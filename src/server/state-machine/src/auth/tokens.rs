//! Random (non-JWT) login tokens. Each member keeps its own in-memory table, filled by log entries that carry the
//! token's hash. The log therefore never reveals a token, and because lookups are by hash, neither does their timing.

use super::Author;
use parking_lot::RwLock;
use sha2::{Digest, Sha256};
use std::collections::{HashMap, VecDeque};
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::time::Instant;

/// The default of `auth.token_ttl_ms`.
pub const TOKEN_TTL_DEFAULT: Duration = Duration::from_secs(300);
/// How far the clocks of two members may differ when a token's age is checked.
pub const SKEW_SECONDS: u64 = 10;
/// An auth revision before that of every user. Version 0.8.0 also refuses a token after a login as of this revision.
pub const SIGNED_OUT: u64 = 0;
/// Table capacity, at about 200 bytes per token. When full, the oldest token is evicted.
const TOKENS_MAX: usize = 100_000;
/// Token length before hex encoding.
const RANDOM_BYTES: usize = 16;

type Hash = [u8; 32];

/// A token as issued to the user. `Debug` output hides it.
#[derive(Clone, PartialEq, Eq)]
pub struct Token(String);

impl Token {
    /// Generates a random token.
    ///
    /// # Errors
    /// When the system random source fails.
    pub fn random() -> std::io::Result<Token> {
        let mut bytes = [0; RANDOM_BYTES];
        getrandom::fill(&mut bytes).map_err(std::io::Error::other)?;
        Ok(Token(const_hex::encode(bytes)))
    }

    /// Wraps a JWT, or a token that a client has presented.
    pub fn from_text(text: String) -> Token {
        Token(text)
    }

    /// The hash that is replicated to other members.
    pub fn hash(&self) -> Vec<u8> {
        hash(&self.0).to_vec()
    }

    /// The secret text. Send it only to the user.
    pub fn into_text(self) -> String {
        self.0
    }
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Token(hidden)")
    }
}

#[allow(
    clippy::disallowed_methods,
    reason = "tokens are local, not replicated state"
)]
pub(super) fn unix_seconds() -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    now.map_or(0, |since| since.as_secs())
}

fn hash(text: &str) -> Hash {
    Sha256::digest(text.as_bytes()).into()
}

/// One member's token table.
pub struct Tokens {
    started: Instant,
    /// Idle time after which a token expires.
    ttl_ms: AtomicU64,
    table: RwLock<Table>,
}

#[derive(Default)]
struct Table {
    held: HashMap<Hash, TokenEntry>,
    /// One entry per token, roughly ordered by expiry.
    expiry_queue: VecDeque<(u64, Hash)>,
    /// Logins up to this log index predate this process and are ignored.
    ignored_up_to: u64,
}

struct TokenEntry {
    author: Author,
    /// Log index of the login.
    index: u64,
    /// In ms since [`Tokens::started`].
    expires_ms: AtomicU64,
}

impl Default for Tokens {
    fn default() -> Tokens {
        Tokens {
            started: Instant::now(),
            ttl_ms: AtomicU64::new(millis(TOKEN_TTL_DEFAULT)),
            table: RwLock::default(),
        }
    }
}

impl fmt::Debug for Tokens {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Tokens({})", self.len())
    }
}

impl Tokens {
    fn now_ms(&self) -> u64 {
        millis(self.started.elapsed())
    }

    /// Sets the TTL for subsequent logins and uses.
    pub fn set_ttl(&self, life: Duration) {
        self.ttl_ms.store(millis(life), Relaxed);
    }

    /// Expiry time of a token used at `now_ms`.
    fn expiry_from(&self, now_ms: u64) -> u64 {
        now_ms.saturating_add(self.ttl_ms.load(Relaxed))
    }

    /// Number of tokens, including expired ones not yet swept.
    pub fn len(&self) -> usize {
        self.table.read().held.len()
    }

    /// Whether the table is empty.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Adds the token of the login at log `index`, proposed at wall-clock `time_ms`. A login as of
    /// [`SIGNED_OUT`] ends the token instead.
    pub fn add(&self, author: Author, token_hash: &[u8], (index, time_ms): (u64, u64)) {
        if author.auth_revision == SIGNED_OUT {
            self.table.write().held.remove(token_hash);
            return;
        }
        let now = Duration::from_secs(unix_seconds().saturating_sub(SKEW_SECONDS));
        let age_ms = millis(now).saturating_sub(time_ms);
        // A member that is catching up replays logins that expired long ago.
        if age_ms < self.ttl_ms.load(Relaxed) {
            self.add_at(self.now_ms(), author, token_hash, index);
        }
    }

    fn add_at(&self, now_ms: u64, author: Author, token_hash: &[u8], index: u64) {
        let Ok(hash) = Hash::try_from(token_hash) else {
            return;
        };
        let expires_ms = self.expiry_from(now_ms);
        let mut table = self.table.write();
        if index <= table.ignored_up_to {
            return;
        }
        table.sweep(now_ms);
        let held = TokenEntry {
            author,
            index,
            expires_ms: AtomicU64::new(expires_ms),
        };
        if table.held.insert(hash, held).is_none() {
            table.expiry_queue.push_back((expires_ms, hash));
        }
    }

    /// Returns the token's user and extends its lifetime.
    pub fn find(&self, text: &str) -> Option<Author> {
        self.find_at(self.now_ms(), text)
    }

    fn find_at(&self, now_ms: u64, text: &str) -> Option<Author> {
        let table = self.table.read();
        let held = table.held.get(&hash(text))?;
        if held.expires_ms.load(Relaxed) <= now_ms {
            return None;
        }
        held.expires_ms.store(self.expiry_from(now_ms), Relaxed);
        Some(held.author.clone())
    }

    /// Drops and ignores logins up to `index`. After a restart they are replayed from the log, possibly long expired.
    pub fn ignore_up_to(&self, index: u64) {
        let mut table = self.table.write();
        table.ignored_up_to = index;
        table.held.retain(|_, held| held.index > index);
    }

    /// Drops all tokens.
    pub fn clear(&self) {
        let mut table = self.table.write();
        table.held.clear();
        table.expiry_queue.clear();
    }
}

impl Table {
    /// Removes expired tokens, and evicts one if the table is full.
    fn sweep(&mut self, now_ms: u64) {
        while let Some((expires_ms, hash)) = self.expiry_queue.front().copied() {
            let is_full = self.held.len() >= TOKENS_MAX;
            if expires_ms > now_ms && !is_full {
                return;
            }
            self.expiry_queue.pop_front();
            let extended = self
                .held
                .get(&hash)
                .map(|held| held.expires_ms.load(Relaxed));
            match extended.filter(|expires_ms| *expires_ms > now_ms && !is_full) {
                Some(expires_ms) => self.expiry_queue.push_back((expires_ms, hash)),
                None => {
                    self.held.remove(&hash);
                }
            }
        }
    }
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const TTL_MS: u64 = 1000;

    fn author() -> Author {
        Author {
            user: "ann".to_owned(),
            auth_revision: 3,
        }
    }

    fn login(tokens: &Tokens, now_ms: u64, index: u64) -> Token {
        let token = Token::random().expect("random numbers");
        tokens.add_at(now_ms, author(), &token.hash(), index);
        token
    }

    #[test]
    fn use_extends_token_lifetime() {
        let tokens = Tokens::default();
        tokens.set_ttl(Duration::from_millis(TTL_MS));
        let (used, unused) = (login(&tokens, 0, 1), login(&tokens, 0, 2));
        let mut now_ms = 0;
        for _ in 0..3 {
            now_ms += TTL_MS / 2;
            assert_eq!(tokens.find_at(now_ms, &used.0), Some(author()));
        }
        assert_eq!(tokens.find_at(now_ms, &unused.0), None);
        login(&tokens, now_ms, 3);
        assert_eq!(tokens.len(), 2, "the unused token was swept");
        assert!(tokens.find_at(now_ms + TTL_MS - 1, &used.0).is_some());
        assert_eq!(tokens.find_at(now_ms + 2 * TTL_MS, &used.0), None);
        for wrong in ["", "x", &"0".repeat(32)] {
            assert_eq!(tokens.find_at(now_ms, wrong), None);
        }
    }

    #[test]
    fn replayed_logins_are_ignored() {
        let tokens = Tokens::default();
        let before = login(&tokens, 0, 7);
        tokens.ignore_up_to(8);
        let replayed = login(&tokens, 0, 8);
        let fresh = login(&tokens, 0, 9);
        assert_eq!(tokens.find(&before.0), None);
        assert_eq!(tokens.find(&replayed.0), None);
        assert_eq!(tokens.find(&fresh.0), Some(author()));
    }

    #[test]
    fn the_table_is_bounded() {
        let tokens = Tokens::default();
        let first = login(&tokens, 0, 1);
        for number in 0..TOKENS_MAX as u64 {
            tokens.add_at(0, author(), &hash(&number.to_string()), 2);
        }
        assert_eq!(tokens.len(), TOKENS_MAX);
        assert_eq!(tokens.find(&first.0), None, "the oldest was evicted");
        assert!(tokens.find("0").is_some());
    }

    #[test]
    fn debug_hides_token() {
        let token = Token("planted".to_owned());
        assert!(!format!("{token:?}").contains("planted"));
    }
}
