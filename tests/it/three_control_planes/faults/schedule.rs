//! The events of a seed.
//!
//! A deck has every operation, with a fault if it takes one, and every fault alone. The seeds 1 to 3 share one shuffled deck, 4 to 6 the next,
//! and so on. A seed that has played its share gets one of a new deck.

use super::inject::{FAULTS, Machine, Strike};
use super::operations::{Operation, UNDISTURBED, WITH_FAULTS};
use anyhow::{Result, ensure};
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use std::fmt;
use std::time::Duration;

const SHARES: usize = 3;
/// The usual time from a fault until the cluster is healthy.
const FAULT_SECONDS: u64 = 45;

pub struct Event {
    pub number: u64,
    pub round: u64,
    pub operation: Option<Operation>,
    /// The machine that the operation is about, if it is about one.
    pub subject: Machine,
    pub strike: Option<Strike>,
}

impl Event {
    pub fn usual_time(&self) -> Duration {
        let operation = self.operation.map_or(0, |(_, seconds, _)| seconds);
        Duration::from_secs(operation + self.strike.map_or(0, |_| FAULT_SECONDS))
    }
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "event {}", self.number)?;
        if let Some((name, ..)) = self.operation {
            write!(f, ", {name} ({:?})", self.subject)?;
        }
        if let Some(strike) = self.strike {
            let name = strike.fault.0;
            let victim = strike.victim;
            write!(f, ", {name} ({victim:?}) after {:?}", strike.delay)?;
        }
        Ok(())
    }
}

/// They never end, and depend on nothing but the seed.
pub fn events(seed: u64) -> impl Iterator<Item = Event> {
    let mut random = StdRng::seed_from_u64(seed.div_ceil(SHARES as u64));
    let share = move |round| deal(deck(&mut random, round)).swap_remove(seed as usize % SHARES);
    let numbered = (0..).flat_map(share).zip(1..);
    numbered.map(|(event, number)| Event { number, ..event })
}

fn deck(random: &mut StdRng, round: u64) -> Vec<Event> {
    let mut faults = FAULTS.to_vec();
    faults.shuffle(random);
    let pairs = WITH_FAULTS.iter().zip(faults.iter().cycle());
    let mut cards =
        Vec::from_iter(pairs.map(|(operation, fault)| (Some(*operation), Some(*fault))));
    cards.extend(UNDISTURBED.iter().map(|operation| (Some(*operation), None)));
    cards.extend(FAULTS.iter().map(|fault| (None, Some(*fault))));
    cards.shuffle(random);
    let mut deck = Vec::new();
    for (operation, fault) in cards {
        let mut machine = || Machine::ALL[random.random_range(0..Machine::ALL.len())];
        let subject = machine();
        let victim = machine();
        // The operation may be faster than usual.
        let latest = operation.map_or(0, |(_, seconds, _)| seconds / 2);
        let strike = fault.map(|fault| Strike {
            fault,
            victim,
            delay: Duration::from_secs(random.random_range(0..=latest)),
        });
        deck.push(Event {
            number: 0,
            round,
            operation,
            subject,
            strike,
        });
    }
    deck
}

/// Each event goes to the share that is shortest so far.
fn deal(deck: Vec<Event>) -> Vec<Vec<Event>> {
    let mut shares: [Vec<Event>; SHARES] = Default::default();
    for event in deck {
        shares.sort_by_key(|share| share.iter().map(Event::usual_time).sum::<Duration>());
        shares[0].push(event);
    }
    shares.into()
}

pub fn three_seeds_have_every_operation_and_each_fault_alone_and_during_one() -> Result<()> {
    let share = |seed| events(seed).take_while(|event| event.round == 0);
    let names = |event: Event| {
        let operation = event.operation.map(|operation| operation.0);
        (operation, event.strike.map(|strike| strike.fault.0))
    };
    let played = Vec::from_iter((4..=6).flat_map(share).map(names));
    for (name, ..) in WITH_FAULTS.iter().chain(UNDISTURBED) {
        ensure!(played.iter().any(|event| event.0 == Some(*name)), "{name}");
    }
    for (name, _) in FAULTS {
        let mut during = played.iter().filter(|event| event.0.is_some());
        ensure!(during.any(|event| event.1 == Some(*name)), "{name}");
        ensure!(played.contains(&(None, Some(*name))), "{name}");
    }
    Ok(())
}
