//! Random numbers and strings (clauses 2.1.6 and 4.3.2).

use std::{ops::RangeInclusive, time::Duration};

use fastrand::Rng;

use super::rows::{Address, Id, ORIGINAL};

const SYLLABLES: [&str; 10] =
    ["BAR", "OUGHT", "ABLE", "PRI", "PRES", "ESE", "ANTI", "CALLY", "ATION", "EING"];

/// Returns an independent generator for each path below a seed.
pub(super) fn stream(seed: u64, path: &[Id]) -> Rng {
    let descend = |mut rng: Rng, &part| Rng::with_seed(rng.u64(..) ^ part as u64).fork();
    path.iter().fold(Rng::with_seed(seed), descend)
}

/// The non-uniform distribution `NURand(A, x, y)` with its constant `C`.
#[derive(Clone, Copy, Debug)]
pub(super) struct NuRand {
    a: Id,
    c: Id,
}

impl NuRand {
    pub(super) fn new(rng: &mut Rng, a: Id) -> Self {
        Self { a, c: rng.i32(0..=a) }
    }

    /// Derives the distribution of last names in a run from that in the population. The distance
    /// of their constants keeps the names that are asked most from being the most common ones.
    pub(super) fn for_run(self, rng: &mut Rng) -> Self {
        loop {
            let run = Self::new(rng, self.a);
            let distance = run.c.abs_diff(self.c);
            if (65..=119).contains(&distance) && distance != 96 && distance != 112 {
                return run;
            }
        }
    }

    pub(super) fn sample(self, rng: &mut Rng, range: RangeInclusive<Id>) -> Id {
        let (x, y) = range.into_inner();
        ((rng.i32(0..=self.a) | rng.i32(x..=y)) + self.c) % (y - x + 1) + x
    }
}

/// Returns true with a probability.
pub(super) fn chance(rng: &mut Rng, percent: u32) -> bool {
    rng.u32(0..100) < percent
}

/// Returns an exponentially distributed time of at most ten times its mean (clause 5.2.5.4).
pub(super) fn think_time(rng: &mut Rng, mean: Duration) -> Duration {
    mean.mul_f64(rng.f64().ln().abs().min(10.0))
}

/// Returns the last name of a number below 1,000: one syllable for each digit.
pub(super) fn last_name(number: Id) -> String {
    [number / 100, number / 10 % 10, number % 10].map(|digit| SYLLABLES[digit as usize]).concat()
}

/// Returns an "a-string".
pub(super) fn text(rng: &mut Rng, length: RangeInclusive<usize>) -> String {
    (0..rng.usize(length)).map(|_| rng.alphanumeric()).collect()
}

/// Returns `S_DIST_xx` or `OL_DIST_INFO`.
pub(super) fn district_info(rng: &mut Rng) -> String {
    (0..24).map(|_| rng.alphabetic()).collect()
}

/// Returns an "n-string".
pub(super) fn digits(rng: &mut Rng, length: usize) -> String {
    (0..length).map(|_| rng.digit(10)).collect()
}

/// Returns `I_DATA` or `S_DATA`.
pub(super) fn product_data(rng: &mut Rng) -> String {
    let mut data = text(rng, 26..=50);
    if chance(rng, 10) {
        let at = rng.usize(0..=data.len() - ORIGINAL.len());
        data.replace_range(at..at + ORIGINAL.len(), ORIGINAL);
    }
    data
}

pub(super) fn address(rng: &mut Rng) -> Address {
    Address {
        street_1: text(rng, 10..=20),
        street_2: text(rng, 10..=20),
        city: text(rng, 10..=20),
        state: (0..2).map(|_| rng.uppercase()).collect(),
        zip: digits(rng, 4) + "11111",
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn last_names_have_a_syllable_for_each_digit() {
        assert_eq!([371, 40].map(last_name), ["PRICALLYOUGHT", "BARPRESBAR"]);
    }

    #[test]
    fn constants_of_run_and_load_keep_their_distance() {
        let rng = &mut stream(1, &[]);
        let loads = (0..=255).cycle().take(2_000).map(|c| NuRand { a: 255, c });
        let distances: BTreeSet<_> = loads.map(|it| it.for_run(rng).c.abs_diff(it.c)).collect();
        assert_eq!(distances, (65..96).chain(97..112).chain(113..120).collect());
    }

    #[test]
    fn nurand_prefers_set_bits_shifted_by_its_constant() {
        let (rng, mut counts) = (&mut stream(1, &[]), [0; 256]);
        for _ in 0..10_000 {
            counts[NuRand { a: 255, c: 7 }.sample(rng, 0..=255) as usize] += 1;
        }
        // All eight bits are set with a probability of 0.75^8, which is 0.1.
        assert!((900..1_100).contains(&counts[6]), "{counts:?}");
    }
}
