//! Makes a sample draw every kind of event, and fails one that has not.

use fastrand::Rng;
use std::collections::BTreeSet;

/// An enum whose variants are the kinds of events, steps or faults of a generator. [`event_kinds!`](crate::event_kinds) implements it.
pub trait EventKinds {
    /// The name of each variant, such as `Step::Restart`.
    const NAMES: &'static [&'static str];

    /// Returns the name of this variant.
    fn name(&self) -> &'static str;
}

/// Declares an enum and implements [`EventKinds`] for it, so that no list can miss a new variant. An enum without fields also gets the
/// constant `ALL`.
#[macro_export]
macro_rules! event_kinds {
    ($(#[$meta:meta])* $visibility:vis enum $name:ident { $($(#[$own:meta])* $variant:ident,)* }) => {
        $(#[$meta])* $visibility enum $name { $($(#[$own])* $variant,)* }
        impl $name {
            /// Each kind, in the order of the declaration.
            #[allow(dead_code, reason = "a generator may need only the names")]
            $visibility const ALL: [$name; <$name as $crate::EventKinds>::NAMES.len()] = [$($name::$variant),*];
        }
        $crate::event_kinds!(@names $name $($variant)*);
    };
    ($(#[$meta:meta])* $visibility:vis enum $name:ident {
        $($(#[$own:meta])* $variant:ident $(($($tuple:tt)*))? $({$($fields:tt)*})?,)*
    }) => {
        $(#[$meta])* $visibility enum $name { $($(#[$own])* $variant $(($($tuple)*))? $({$($fields)*})?,)* }
        $crate::event_kinds!(@names $name $($variant)*);
    };
    (@names $name:ident $($variant:ident)*) => {
        impl $crate::EventKinds for $name {
            const NAMES: &'static [&'static str] = &[$(concat!(stringify!($name), "::", stringify!($variant))),*];

            fn name(&self) -> &'static str {
                match self {
                    $($name::$variant { .. } => concat!(stringify!($name), "::", stringify!($variant)),)*
                }
            }
        }
    };
}

/// The kinds of events that have not happened yet in a sample.
///
/// A kind leaves the deck when the generator records it, and not when it is drawn. So an event that was skipped is drawn again.
#[derive(Debug)]
pub struct EventDeck {
    missing: BTreeSet<&'static str>,
    /// The number of times that `needs_more` has returned true.
    extra_turns: u32,
}

impl EventDeck {
    /// Returns a deck with the kinds of these names, which may be of several enums.
    pub fn new(names: &[&'static str]) -> EventDeck {
        EventDeck { missing: names.iter().copied().collect(), extra_turns: 0 }
    }

    /// Returns the deck without a kind that cannot happen in this sample.
    ///
    /// # Panics
    /// When the deck has no such kind.
    #[must_use]
    pub fn except(mut self, name: &str) -> EventDeck {
        assert!(self.missing.remove(name), "{name} is not among {:?}", self.missing);
        self
    }

    /// Runs a case for each of `seeds(sample)`, and up to `spares_max` further ones until each kind has happened.
    ///
    /// # Panics
    /// As `needs_more`.
    #[track_caller]
    pub fn run_sample(mut self, sample: u32, spares_max: u32, mut run_case: impl FnMut(u64, &mut EventDeck)) {
        let seeds = crate::seeds(sample);
        // These are far from the seeds that the soak takes in its next rounds.
        let mut spare_seed = seeds.end << 16;
        seeds.for_each(|seed| run_case(seed, &mut self));
        while self.needs_more(spares_max) {
            run_case(spare_seed, &mut self);
            spare_seed += 1;
        }
    }

    /// Returns one of the choices whose kind has not happened yet, or any if all have. A choice that is listed twice is twice as likely.
    ///
    /// # Panics
    /// When there is no choice.
    pub fn draw<E: EventKinds + Clone>(&self, rng: &mut Rng, choices: &[E]) -> E {
        let mut candidates = Vec::from_iter(choices.iter().filter(|choice| self.lacks(*choice)));
        if candidates.is_empty() {
            candidates.extend(choices);
        }
        rng.choice(candidates).expect("a generator has a choice").clone()
    }

    /// True if the sample still needs an event of this kind.
    pub fn lacks(&self, event: &impl EventKinds) -> bool {
        self.missing.contains(event.name())
    }

    /// Records that an event of the kind with this name has happened.
    pub fn record(&mut self, name: &str) {
        self.missing.remove(name);
    }

    /// Empties the deck of a test that is skipped, because the machine lacks what it needs.
    pub fn skip(&mut self) {
        self.missing.clear();
    }

    /// True if a kind is missing, so that a generator whose sample is over has to take another turn.
    ///
    /// # Panics
    /// With the names of the missing kinds, once the generator has taken `turns_max` such turns.
    #[track_caller]
    pub fn needs_more(&mut self, turns_max: u32) -> bool {
        if self.missing.is_empty() {
            return false;
        }
        assert!(self.extra_turns < turns_max, "these kinds of events never happened: {:?}", self.missing);
        self.extra_turns += 1;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    event_kinds! {
        #[derive(Clone, Copy, Debug, PartialEq)]
        enum Step {
            Save,
            Kill,
            Stop,
        }
    }

    #[test]
    fn each_kind_is_dealt_once_before_any_is_repeated() {
        let choices = [[Step::Save; 50].as_slice(), &Step::ALL].concat();
        let deal = |seed| {
            let (mut deck, mut rng) = (EventDeck::new(Step::NAMES), Rng::with_seed(seed));
            let names = Step::ALL.map(|_| {
                let name = deck.draw(&mut rng, &choices).name();
                deck.record(name);
                name
            });
            assert!(!deck.needs_more(0), "{names:?}");
            names
        };
        assert!(BTreeSet::from_iter((0..50).map(deal)).len() > 1, "the seed decides the order");
    }

    #[test]
    #[should_panic(expected = r#"never happened: {"Step::Kill"}"#)]
    fn a_kind_that_is_always_skipped_fails_the_sample() {
        let (mut deck, mut rng) = (EventDeck::new(Step::NAMES), Rng::with_seed(1));
        while deck.needs_more(100) {
            let step = deck.draw(&mut rng, &Step::ALL);
            if step != Step::Kill {
                deck.record(step.name());
            }
        }
    }
}
