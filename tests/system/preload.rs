//! The writes before a load, on which the check of its history rests.

use std::time::Instant;

use palisade_client::MAX_KEY_BYTES;
use palisade_history::History;
use palisade_load::{
    Buckets, Keys, LoadError, Mix, Stop, Tuning, Workload, fill, preload, read_back,
};

use crate::support::run;

#[test]
fn preload_fails_if_one_put_does() {
    run(async {
        let client = palisade::open("mem:").await.unwrap();
        let prefixes = [vec![b'a'], vec![b'b'; MAX_KEY_BYTES]];
        let keys = Keys::with_prefixes(prefixes.into_iter(), 2).unwrap();
        let result = preload(&client, &keys, 8, Instant::now()).await;
        assert!(matches!(result, Err(LoadError::Preload(_))), "{result:?}");
    });
}

#[test]
fn row_of_a_fill_does_not_hide_a_lost_put() {
    run(async {
        let (client, start) = (palisade::open("mem:").await.unwrap(), Instant::now());
        let keys = Keys::in_buckets(Buckets::USER, 1, 1).unwrap();
        let mut history = preload(&client, &keys, 8, start).await.unwrap();
        // Leaves the row as if the fill had come first, and the put were lost.
        let (workload, tuning) = (Workload::Put, Tuning::default());
        let mix = Mix { workload, tuning, keys, value_bytes: 8, seed: 1 };
        fill(&client, &mix, &Stop::default(), |_| {}).await.unwrap();
        read_back(&client, &mix.keys, start, &mut history).await.unwrap();
        assert!(History::Registers(history).check().is_err());
    });
}
