//! Password hashing and verification with argon2id. The work runs on one thread with a bounded share of the CPU, so a
//! login flood cannot exhaust CPU or memory.
//! Recently verified passwords are cached, because a restarting fleet logs in all at once,
//! mostly as the same user.

use argon2::{Argon2, PasswordHash, PasswordHasher, PasswordVerifier};
use hmac::{Hmac, KeyInit, Mac};
use parking_lot::Mutex;
use replica::peer::random;
use rustix::time::{ClockId, clock_gettime};
use sha2::Sha256;
use std::collections::HashMap;
use std::fmt;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread::{Builder, JoinHandle};
use std::time::Duration;
use tokio::sync::{Semaphore, oneshot};
use tokio::time::Instant;

/// Maximum number of queued jobs; more are rejected. At about 30 ms each, later ones would exceed the request timeout.
const WAITING_MAX: usize = 512;
/// The thread uses at most this fraction of the machine's cores. A low priority instead would starve it when other
/// programs are busy.
const CPU_SHARE_DIVISOR: u32 = 4;
/// How far the thread may run ahead of its share, so that a few logins in a row are not slowed.
const BURST: Duration = Duration::from_secs(2);
/// How long a verified password stays cached.
const CACHE_TTL: Duration = Duration::from_secs(300);
/// Cache capacity. The cache is cleared when full.
const CACHE_ENTRIES_MAX: usize = 4096;
/// Salt length.
const SALT_BYTES: usize = 16;

/// A plaintext password. `Debug` output hides it.
#[derive(Clone, PartialEq, Eq)]
pub struct Password(String);

impl Password {
    /// Wraps the plaintext.
    pub fn new(text: String) -> Password {
        Password(text)
    }

    /// Whether the password is empty.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl fmt::Debug for Password {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Password(hidden)")
    }
}

/// Why a password could not be hashed or verified.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PasswordsError {
    /// The queue is full.
    #[error("too many pending password checks")]
    Busy,
    /// A thread, random numbers or memory could not be obtained. The cause is logged.
    #[error("passwords cannot be checked")]
    Broken,
}

/// Work for the hashing thread.
enum Job {
    Hash(Password, oneshot::Sender<Option<String>>),
    Check(Password, Option<String>, oneshot::Sender<bool>),
}

/// Hashes and verifies passwords. One per member.
pub struct Passwords {
    worker: Mutex<Option<Worker>>,
    queue_slots: Semaphore,
    running: Semaphore,
    cache: Mutex<VerifiedCache>,
}

impl Default for Passwords {
    fn default() -> Passwords {
        Passwords {
            worker: Mutex::default(),
            queue_slots: Semaphore::new(WAITING_MAX),
            running: Semaphore::new(1),
            cache: Mutex::default(),
        }
    }
}

impl fmt::Debug for Passwords {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Passwords")
    }
}

impl Passwords {
    /// Returns the hash to store for a password.
    ///
    /// # Errors
    /// [`PasswordsError`]. Dropping the future abandons the work.
    pub async fn hash(&self, password: Password) -> Result<String, PasswordsError> {
        let _slot = self
            .queue_slots
            .try_acquire()
            .map_err(|_| PasswordsError::Busy)?;
        let _permit = self.running.acquire().await;
        let (hashed_tx, hashed_rx) = oneshot::channel();
        self.submit(Job::Hash(password, hashed_tx))?;
        let hashed = hashed_rx.await.ok().flatten();
        hashed.ok_or(PasswordsError::Broken)
    }

    /// Whether the password matches `hash`. Pass `None` for an unknown user or one without a password: the result is
    /// `false` and takes equally long.
    ///
    /// # Errors
    /// See [`Passwords::hash`].
    pub async fn check(
        &self,
        password: Password,
        hash: Option<&str>,
    ) -> Result<bool, PasswordsError> {
        if self.cache.lock().contains(&password, hash) {
            return Ok(true);
        }
        let _slot = self
            .queue_slots
            .try_acquire()
            .map_err(|_| PasswordsError::Busy)?;
        let _permit = self.running.acquire().await;
        // An earlier job in the queue may have verified the same password.
        if self.cache.lock().contains(&password, hash) {
            return Ok(true);
        }
        let (checked_tx, checked_rx) = oneshot::channel();
        let stored = hash.map(str::to_owned);
        self.submit(Job::Check(password.clone(), stored, checked_tx))?;
        let is_valid = checked_rx.await.map_err(|_| PasswordsError::Broken)?;
        if is_valid && let Some(hash) = hash {
            self.cache.lock().insert(&password, hash);
        }
        Ok(is_valid)
    }

    /// Submits a job, starting the thread on first use.
    fn submit(&self, job: Job) -> Result<(), PasswordsError> {
        let mut worker = self.worker.lock();
        if worker.is_none() {
            *worker = Some(Worker::start().map_err(internal_error("start the password thread"))?);
        }
        let sent = worker.as_ref().is_some_and(|worker| worker.try_send(job));
        if !sent {
            // The thread panicked, and the panic was printed. The next login starts a new one.
            *worker = None;
            return Err(PasswordsError::Broken);
        }
        Ok(())
    }
}

fn internal_error(what: &'static str) -> impl Fn(std::io::Error) -> PasswordsError {
    move |error| {
        log::error!("{what}: {error}");
        PasswordsError::Broken
    }
}

/// The hashing thread. Dropping it waits for the current job.
struct Worker {
    /// Taken by the drop.
    jobs_tx: Option<SyncSender<Job>>,
    thread: Option<JoinHandle<()>>,
}

impl Worker {
    fn start() -> std::io::Result<Worker> {
        // Verified against for unknown users, so that rejecting them takes equally long.
        let dummy_hash = hashed(&Password(String::new()))
            .ok_or_else(|| std::io::Error::other("cannot compute a password hash"))?;
        // Jobs are submitted one at a time, but an abandoned job may still be running.
        let (jobs_tx, jobs_rx) = sync_channel(WAITING_MAX);
        let thread = Builder::new().name("passwords".to_owned());
        Ok(Worker {
            jobs_tx: Some(jobs_tx),
            thread: Some(thread.spawn(move || run(&jobs_rx, &dummy_hash))?),
        })
    }

    fn try_send(&self, job: Job) -> bool {
        let jobs_tx = self.jobs_tx.as_ref();
        jobs_tx.is_some_and(|jobs_tx| jobs_tx.try_send(job).is_ok())
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        self.jobs_tx = None;
        if let Some(thread) = self.thread.take() {
            // A panic was already printed, and waiting callers got an error.
            let _ = thread.join();
        }
    }
}

fn run(jobs_rx: &Receiver<Job>, dummy_hash: &str) {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let mut share = CpuShare::new(u32::try_from(cores).unwrap_or(u32::MAX));
    // Skip jobs whose caller has gone away; a failed send is harmless for the same reason.
    while let Ok(job) = jobs_rx.recv() {
        match job {
            Job::Hash(password, hashed_tx) if !hashed_tx.is_closed() => {
                let _ = hashed_tx.send(hashed(&password));
            }
            Job::Check(password, hash, checked_tx) if !checked_tx.is_closed() => {
                let is_valid = matches(&password, hash.as_deref().unwrap_or(dummy_hash));
                let _ = checked_tx.send(is_valid && hash.is_some());
            }
            Job::Hash(..) | Job::Check(..) => {}
        }
        let used = clock_gettime(ClockId::ThreadCPUTime)
            .try_into()
            .unwrap_or_default();
        std::thread::park_timeout(share.pause(used, Instant::now()));
    }
}

/// Paces a thread by its CPU time.
struct CpuShare {
    cores: u32,
    used: Duration,
    /// When the work so far is covered by the share.
    covered_at: Instant,
}

impl CpuShare {
    fn new(cores: u32) -> CpuShare {
        CpuShare {
            cores,
            used: Duration::ZERO,
            covered_at: Instant::now(),
        }
    }

    /// How long to pause, given the thread's total CPU time.
    fn pause(&mut self, used: Duration, now: Instant) -> Duration {
        let work = used.saturating_sub(std::mem::replace(&mut self.used, used));
        let start = now.checked_sub(work).unwrap_or(now);
        self.covered_at = self.covered_at.max(start) + work * CPU_SHARE_DIVISOR / self.cores;
        self.covered_at.saturating_duration_since(now + BURST)
    }
}

fn hashed(password: &Password) -> Option<String> {
    let salt: [u8; SALT_BYTES] = random().map_err(internal_error("generate a salt")).ok()?;
    let hashed = Argon2::default().hash_password_with_salt(password.0.as_bytes(), &salt);
    let hashed = hashed.map_err(|error| log::error!("hash a password: {error}"));
    hashed.ok().map(|hash| hash.to_string())
}

/// The library compares in constant time.
fn matches(password: &Password, hash: &str) -> bool {
    let hash = PasswordHash::new(hash);
    hash.is_ok_and(|hash| {
        let checked = Argon2::default().verify_password(password.0.as_bytes(), &hash);
        checked.is_ok()
    })
}

/// Recently verified passwords, stored as HMACs under a per-process random key.
#[derive(Default)]
struct VerifiedCache {
    key: Option<[u8; 32]>,
    expiry: HashMap<[u8; 32], Instant>,
}

impl VerifiedCache {
    /// Covers both password and hash, so a password change invalidates the entry.
    fn digest(&self, password: &Password, hash: &str) -> Option<[u8; 32]> {
        let mut digest = Hmac::<Sha256>::new_from_slice(&self.key?).ok()?;
        // A hash contains no zero byte.
        for part in [hash.as_bytes(), b"\0", password.0.as_bytes()] {
            digest.update(part);
        }
        Some(digest.finalize().into_bytes().into())
    }

    fn contains(&self, password: &Password, hash: Option<&str>) -> bool {
        let digest = hash.and_then(|hash| self.digest(password, hash));
        let expiry = digest.and_then(|digest| self.expiry.get(&digest));
        expiry.is_some_and(|expiry| Instant::now() < *expiry)
    }

    fn insert(&mut self, password: &Password, hash: &str) {
        self.key = self.key.or_else(|| random().ok());
        if self.expiry.len() >= CACHE_ENTRIES_MAX {
            self.expiry.clear();
        }
        if let Some(digest) = self.digest(password, hash) {
            self.expiry.insert(digest, Instant::now() + CACHE_TTL);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn password(text: &str) -> Password {
        Password::new(text.to_owned())
    }

    #[tokio::test]
    async fn password_matches_only_its_own_hash() {
        let passwords = Passwords::default();
        let hash = passwords.hash(password("right")).await.expect("hashed");
        assert!(hash.starts_with("$argon2id$") && !hash.contains("right"));
        let again = passwords.hash(password("right")).await.expect("hashed");
        assert_ne!(hash, again, "equal passwords get different salts");
        // The second round hits the cache.
        for _ in 0..2 {
            assert_eq!(
                passwords.check(password("right"), Some(&hash)).await,
                Ok(true)
            );
            assert_eq!(
                passwords.check(password("wrong"), Some(&hash)).await,
                Ok(false)
            );
            assert_eq!(passwords.check(password(""), Some(&hash)).await, Ok(false));
            assert_eq!(passwords.check(password("right"), None).await, Ok(false));
            assert_eq!(passwords.check(password(""), None).await, Ok(false));
            assert_eq!(
                passwords.check(password("right"), Some("damaged")).await,
                Ok(false)
            );
        }
    }

    #[tokio::test]
    async fn full_queue_rejects_checks() {
        let passwords = Passwords::default();
        let checks = (0..2 * WAITING_MAX).map(|_| passwords.check(password("x"), None));
        let permit = passwords.running.acquire().await;
        let mut all: Vec<_> = checks.map(Box::pin).collect();
        let rejected = all
            .iter_mut()
            .filter_map(|check| futures::FutureExt::now_or_never(check.as_mut()))
            .filter(|result| *result == Err(PasswordsError::Busy));
        assert_eq!(rejected.count(), WAITING_MAX);
        drop((all, permit));
        assert_eq!(passwords.check(password("x"), None).await, Ok(false));
    }

    #[test]
    fn a_flood_gets_a_quarter_of_the_cores_after_a_burst() {
        let job = Duration::from_millis(30);
        for (cores, seconds) in [(1, 118), (2, 58), (4, 30), (16, 30)] {
            let mut share = CpuShare::new(cores);
            let start = share.covered_at;
            let mut now = start;
            for count in 1..=1000 {
                now += job;
                let pause = share.pause(count * job, now);
                assert!(count > 10 || pause.is_zero());
                now += pause;
            }
            assert_eq!((now - start).as_secs(), seconds, "{cores} cores");
        }
    }

    #[test]
    fn debug_hides_password() {
        assert!(!format!("{:?}", password("planted")).contains("planted"));
    }
}
