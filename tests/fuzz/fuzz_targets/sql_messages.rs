//! Runs `palisade_fuzz::sql_messages::check`.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| {
    palisade_fuzz::sql_messages::check(data);
});
