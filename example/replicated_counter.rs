//! A custom replicated state machine: three members in one process, each with its own directory and port. Two sub state
//! machines share one log: the counters and a journal of all changes.
//!
//! Run `make programs`, and then `target/quick/release/examples/replicated_counter`.

use bytes::Bytes;
use consensus::{ApplyContext, MachineError, StateMachine};
use replica::{Options, Replica};
use std::{collections::BTreeMap, error::Error, net::TcpListener, time::Duration};
use storage::{ApplyBatch, Family, Order, Read};

const COUNTERS: Family = Family("counters");
const JOURNAL: Family = Family("journal");
const COMMANDS: [&str; 5] = ["+visits", "+visits", "#half", "+visits", "+visits"];

/// Routes each command to a sub state machine by its first byte.
struct Machine;

impl StateMachine for Machine {
    type Reply = Bytes;

    fn apply(
        &mut self,
        _context: ApplyContext,
        command: Bytes,
        batch: &mut ApplyBatch<'_>,
    ) -> Result<Bytes, MachineError> {
        let text = String::from_utf8_lossy(&command);
        let description = match text.split_at_checked(1) {
            Some(("+", name)) => format!("{name} = {}", count(name, batch)?),
            Some(("#", note)) => note.to_owned(),
            // Fatal: members would diverge if they guessed at a newer version's command.
            _ => return Err(MachineError::Command(format!("{text:?} is unknown"))),
        };
        let sequence = count("changes", batch)?;
        batch.put(JOURNAL, &sequence.to_be_bytes(), description.as_bytes());
        Ok(description.into())
    }
}

/// Increments a counter.
fn count(name: &str, batch: &mut ApplyBatch<'_>) -> storage::Result<u64> {
    let value = value(name, batch)? + 1;
    batch.put(COUNTERS, name.as_bytes(), &value.to_be_bytes());
    Ok(value)
}

/// Reads a counter.
fn value(name: &str, state: &impl Read) -> storage::Result<u64> {
    let number = |value: Bytes| u64::from_be_bytes(value[..].try_into().expect("eight bytes"));
    Ok(state.get(COUNTERS, name.as_bytes())?.map_or(0, number))
}

/// Prints every journal entry in order, from the first. Works on any member.
async fn follow(member: &Replica, last: u64) -> Result<(), Box<dyn Error>> {
    let (mut applied, mut seen) = (member.applied(), 0_u64);
    while seen < last {
        applied.changed().await?;
        let state = member.local_view();
        let mut cursor = state.scan(JOURNAL, &(seen + 1).to_be_bytes(), None, Order::Forward)?;
        while let Some((_sequence, description)) = cursor.entry() {
            seen += 1;
            println!("change {seen}: {}", String::from_utf8_lossy(description));
            cursor.advance()?;
        }
    }
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let scratch = tempfile::tempdir()?;
    let (mut addresses, mut listeners, mut members) = (BTreeMap::new(), vec![], vec![]);
    for id in 1..=3 {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        addresses.insert(id, listener.local_addr()?.to_string());
        listeners.push((id, listener));
    }
    for (id, listener) in listeners {
        let path = scratch.path().join(id.to_string());
        let options = Options::new(id, addresses.clone(), path, &[COUNTERS, JOURNAL]);
        members.push(Replica::start(options, listener, |_| Ok(Machine)).await?);
    }
    let commands = async {
        for (member, command) in members.iter().cycle().zip(COMMANDS) {
            member.command(command.into()).await?;
        }
        Ok(())
    };
    tokio::try_join!(follow(&members[2], 5), commands)?;
    for (id, member) in (1..).zip(&members) {
        let visits = value("visits", &member.view().await?)?;
        println!("member {id}: visits = {visits}");
    }
    for member in members {
        member.shutdown(Duration::from_secs(1)).await?;
    }
    Ok(())
}
