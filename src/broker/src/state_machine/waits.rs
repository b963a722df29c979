//! The questions that wait on a leader, and which of their callers go on. Callers with the same question share it, so
//! the work for a command grows with the questions that it changes, and not with the callers.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::panic::{AssertUnwindSafe, catch_unwind};

use bytes::Bytes;
use tokio::sync::oneshot;

use super::StateMachine;

/// If a question still has an answer after this time, more of its callers are woken: the last ones may have gone away.
const REMINDER_MS: u64 = 100;
/// The log's clock can jump, so it is read again after at most this time.
const CLOCK_CHECK_MS: u64 = 1_000;
/// The callers that have gone away are removed once there are this many, and twice as many as after the last time.
const PURGE_CALLERS_MIN: usize = 64;

/// What [`StateMachine::wake`] decides about the callers that wait with one question.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Wake {
    /// All callers get this answer.
    All(Bytes),
    /// The caller that has waited longest gets this answer, as for a message that only one can take. Each
    /// [change](StateMachine::changed_questions) wakes one. While the answer lasts, more follow every 100 ms.
    One(Bytes),
    /// The callers wait for a change, or until the log's clock reaches this Unix time in milliseconds.
    At(u64),
    /// The callers wait for a change.
    NotYet,
}

/// One moment on two clocks.
#[derive(Clone, Copy)]
pub(crate) struct Times {
    pub(crate) log_ms: u64,
    /// A monotonic time. The log's clock stands still while it is ahead of the machines' clocks.
    pub(crate) steady_ms: u64,
}

/// Where a caller gets its answer, or `None` if the state machine refuses its question.
type Caller = oneshot::Sender<Option<Bytes>>;

/// When a question is asked again without a change.
#[derive(Clone, Copy)]
enum Timer {
    Log(u64),
    Steady(u64),
}

#[derive(Default)]
struct Question {
    /// The callers, from the one that has waited longest.
    callers: VecDeque<Caller>,
    /// How many callers the next [`Wake::One`] wakes. The question is due unless this is 0.
    turns: u64,
    timer: Option<Timer>,
    /// How many reminders in a row have found an answer. Each wakes twice as many callers as the last.
    reminders: u32,
}

#[derive(Default)]
pub(crate) struct Waits {
    questions: HashMap<Bytes, Question>,
    /// The questions that have turns.
    due: Vec<Bytes>,
    log_timers: BTreeSet<(u64, Bytes)>,
    steady_timers: BTreeSet<(u64, Bytes)>,
    /// The callers of all questions, including those that have gone away.
    callers: usize,
    callers_after_purge: usize,
}

impl Question {
    /// Sends an answer to the first `count` callers that still wait. Returns how many callers have left the queue.
    fn answer(&mut self, answer: Option<&Bytes>, mut count: u64) -> usize {
        let before = self.callers.len();
        while count > 0
            && let Some(caller) = self.callers.pop_front()
        {
            count -= u64::from(caller.send(answer.cloned()).is_ok());
        }
        before - self.callers.len()
    }
}

impl Waits {
    pub(crate) fn is_empty(&self) -> bool {
        self.questions.is_empty()
    }

    /// Drops all callers, which then try again.
    pub(crate) fn interrupt(&mut self) {
        *self = Waits::default();
    }

    /// Adds a caller. Its question is asked with the next [`Waits::run`].
    pub(crate) fn add(&mut self, text: &[u8], caller: Caller) {
        if self.callers >= PURGE_CALLERS_MIN.max(2 * self.callers_after_purge) {
            self.purge();
        }
        // The question is copied, because a slice could keep a much larger buffer in memory.
        let text = Bytes::copy_from_slice(text);
        let question = self.questions.entry(text.clone()).or_default();
        question.callers.push_back(caller);
        self.callers += 1;
        self.add_turns(text, 1);
    }

    fn purge(&mut self) {
        let mut deserted = Vec::new();
        self.callers = 0;
        for (text, question) in &mut self.questions {
            question.callers.retain(|caller| !caller.is_closed());
            self.callers += question.callers.len();
            deserted.extend(question.callers.is_empty().then(|| text.clone()));
        }
        deserted.iter().for_each(|text| drop(self.remove(text)));
        self.callers_after_purge = self.callers;
    }

    fn add_turns(&mut self, text: Bytes, turns: u64) {
        if let Some(question) = self.questions.get_mut(&text) {
            self.due.extend((question.turns == 0).then_some(text));
            question.turns = question.turns.saturating_add(turns);
        }
    }

    /// Takes the result of [`StateMachine::changed_questions`] after a number of `commands`.
    pub(super) fn record_changes(&mut self, changed: Option<Vec<Bytes>>, commands: u64) {
        let (texts, turns) = match changed {
            Some(texts) => (texts, 1),
            None => (self.questions.keys().cloned().collect(), commands),
        };
        for text in texts {
            self.add_turns(text, turns);
        }
    }

    /// The time until [`Waits::run`] has something to do, unless a command or a caller comes.
    pub(crate) fn pause_ms(&self, now: Times) -> Option<u64> {
        let left_ms = |timers: &BTreeSet<(u64, Bytes)>, now_ms| {
            let (first_ms, _) = timers.first()?;
            Some(first_ms.saturating_sub(now_ms).min(CLOCK_CHECK_MS))
        };
        let pauses = [
            (!self.due.is_empty()).then_some(0),
            left_ms(&self.log_timers, now.log_ms),
            left_ms(&self.steady_timers, now.steady_ms),
        ];
        pauses.into_iter().flatten().min()
    }

    /// Asks the questions that are new, have changed, or whose timer has expired.
    pub(super) fn run(&mut self, machine: &dyn StateMachine, now: Times) {
        while let Some(text) = pop_expired(&mut self.log_timers, now.log_ms) {
            self.add_turns(text, 1);
        }
        while let Some(text) = pop_expired(&mut self.steady_timers, now.steady_ms) {
            if let Some(question) = self.questions.get_mut(&text) {
                question.reminders += 1;
                let turns = 2_u64.saturating_pow(question.reminders - 1);
                self.add_turns(text, turns);
            }
        }
        for text in std::mem::take(&mut self.due) {
            self.ask(text, machine, now);
        }
    }

    fn ask(&mut self, text: Bytes, machine: &dyn StateMachine, now: Times) {
        let Some(mut question) = self.remove(&text) else {
            return;
        };
        while question
            .callers
            .pop_front_if(|caller| caller.is_closed())
            .is_some()
        {
            self.callers -= 1;
        }
        if question.callers.is_empty() {
            return;
        }
        let turns = std::mem::take(&mut question.turns);
        let decision = catch_unwind(AssertUnwindSafe(|| machine.wake(&text, now.log_ms)));
        let (answered, timer) = match decision.ok().flatten() {
            None => (question.answer(None, u64::MAX), None),
            Some(Wake::All(answer)) => (question.answer(Some(&answer), u64::MAX), None),
            Some(Wake::One(answer)) => (
                question.answer(Some(&answer), turns),
                Some(Timer::Steady(now.steady_ms + REMINDER_MS)),
            ),
            Some(Wake::At(time_ms)) if time_ms > now.log_ms => (0, Some(Timer::Log(time_ms))),
            // A time that has passed must not have the question asked without a pause.
            Some(Wake::At(_)) => (0, Some(Timer::Log(now.log_ms + REMINDER_MS))),
            Some(Wake::NotYet) => (0, None),
        };
        self.callers -= answered;
        let is_reminder =
            matches!(question.timer, Some(Timer::Steady(due_ms)) if due_ms <= now.steady_ms);
        if !is_reminder || answered == 0 {
            question.reminders = 0;
        }
        question.timer = timer;
        if question.callers.is_empty() {
            return;
        }
        if let Some((timers, time_ms)) = timer.map(|timer| self.timers_of(timer)) {
            timers.insert((time_ms, text.clone()));
        }
        self.questions.insert(text, question);
    }

    fn timers_of(&mut self, timer: Timer) -> (&mut BTreeSet<(u64, Bytes)>, u64) {
        match timer {
            Timer::Log(time_ms) => (&mut self.log_timers, time_ms),
            Timer::Steady(time_ms) => (&mut self.steady_timers, time_ms),
        }
    }

    /// Takes a question out, and stops its timer.
    fn remove(&mut self, text: &Bytes) -> Option<Question> {
        let question = self.questions.remove(text)?;
        if let Some((timers, time_ms)) = question.timer.map(|timer| self.timers_of(timer)) {
            timers.remove(&(time_ms, text.clone()));
        }
        Some(question)
    }
}

fn pop_expired(timers: &mut BTreeSet<(u64, Bytes)>, now_ms: u64) -> Option<Bytes> {
    timers.first().filter(|(time_ms, _)| *time_ms <= now_ms)?;
    timers.pop_first().map(|(_, text)| text)
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use tokio::sync::oneshot::Receiver;
    use tokio::sync::oneshot::error::TryRecvError;

    use super::*;
    use crate::{Record, Snapshot};

    /// Gives one decision to every question, and counts the questions.
    struct Fixed(Wake, Cell<u32>);

    impl StateMachine for Fixed {
        fn apply(&mut self, _offset: u64, _record: Record) -> Bytes {
            Bytes::new()
        }

        fn snapshot(&self) -> Snapshot {
            Box::new(std::iter::empty())
        }

        fn restore(&mut self, _piece: Bytes) -> std::io::Result<()> {
            Ok(())
        }

        fn wake(&self, question: &[u8], _now_ms: u64) -> Option<Wake> {
            assert_ne!(question, b"panic");
            self.1.set(self.1.get() + 1);
            Some(self.0.clone())
        }
    }

    #[derive(Default)]
    struct Rig {
        waits: Waits,
        callers: Vec<Receiver<Option<Bytes>>>,
    }

    impl Rig {
        fn with(questions: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Rig {
            let mut rig = Rig::default();
            for question in questions {
                let (sender, receiver) = oneshot::channel();
                rig.waits.add(question.as_ref(), sender);
                rig.callers.push(receiver);
            }
            rig.run(Wake::NotYet, 0, 0);
            rig
        }

        /// Returns how many questions were asked, and how many callers were woken.
        fn run(&mut self, decision: Wake, log_ms: u64, steady_ms: u64) -> (u32, usize) {
            let machine = Fixed(decision, Cell::new(0));
            self.waits.run(&machine, Times { log_ms, steady_ms });
            let before = self.callers.len();
            self.callers
                .retain_mut(|caller| caller.try_recv() == Err(TryRecvError::Empty));
            (machine.1.get(), before - self.callers.len())
        }
    }

    fn one() -> Wake {
        Wake::One("ready".into())
    }

    #[test]
    fn command_costs_one_question_and_wakes_one_of_a_thousand_callers() {
        let mut rig = Rig::with(["jobs"; 1_000]);
        rig.waits.record_changes(None, 1);
        assert_eq!(rig.run(one(), 0, 0), (1, 1));
        rig.waits.record_changes(None, 1);
        assert_eq!(rig.run(Wake::NotYet, 0, 1), (1, 0));
        assert_eq!(rig.run(one(), 0, 9_000), (0, 0));
        rig.waits.record_changes(None, 1);
        assert_eq!(rig.run(Wake::All("all".into()), 0, 9_000), (1, 999));
        assert!(rig.waits.is_empty());
    }

    #[test]
    fn only_the_changed_questions_are_asked() {
        let mut rig = Rig::with((0..1_000).map(|index| (index / 10).to_string()));
        let changed = ["7", "7", "7", "8", "unasked"].map(Bytes::from);
        rig.waits.record_changes(Some(changed.into()), 50);
        assert_eq!(rig.run(one(), 0, 0), (2, 4));
    }

    #[test]
    fn answer_that_lasts_wakes_more_callers_although_the_clock_of_the_log_stands_still() {
        let mut rig = Rig::with(["jobs"; 20]);
        rig.callers.drain(..10);
        rig.waits.record_changes(None, 1);
        let woken = [0, 99, 100, 200, 300, 400].map(|steady_ms| rig.run(one(), 0, steady_ms).1);
        assert_eq!(woken, [1, 0, 1, 2, 4, 2]);
    }

    #[test]
    fn deadline_goes_by_the_clock_of_the_log() {
        let mut rig = Rig::with(["jobs"]);
        rig.waits.record_changes(None, 1);
        rig.run(Wake::At(5_000), 10, 0);
        assert_eq!(rig.run(one(), 4_999, 99_000), (0, 0));
        assert_eq!(rig.run(Wake::At(7), 5_000, 99_000), (1, 0));
        assert_eq!(rig.run(one(), 5_001, 99_000), (0, 0));
        assert_eq!(rig.run(one(), 5_100, 99_000), (1, 1));
    }

    #[test]
    fn panic_refuses_only_its_question() {
        assert_eq!(Rig::with(["panic", "jobs", "panic"]).callers.len(), 1);
    }

    #[test]
    fn callers_that_give_up_leave_nothing_behind() {
        let mut rig = Rig::default();
        for index in 0..10_000 {
            let (sender, receiver) = oneshot::channel();
            rig.waits.add(index.to_string().as_bytes(), sender);
            rig.run(Wake::At(u64::MAX), 0, 0);
            drop(receiver);
        }
        let left = rig.waits.questions.len().max(rig.waits.log_timers.len());
        assert!((1..=PURGE_CALLERS_MIN).contains(&left), "{left}");
        rig.waits.record_changes(None, 1);
        assert_eq!(rig.run(Wake::NotYet, 0, 0), (0, 0));
        assert!(rig.waits.is_empty());
    }
}
