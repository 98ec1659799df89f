//! Runs `palisade_fuzz::scan_programs::check`.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| {
    palisade_fuzz::scan_programs::check(data);
});
