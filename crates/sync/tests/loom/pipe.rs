//! A pipe loses no byte and no wake, also while its writer waits for room.

use std::{future::poll_fn, io};

use loom::{future::block_on, thread};
use palisade_sync::{PipeReader, PipeWriter, pipe};

use crate::{PAIR, check};

fn write(writer: &mut PipeWriter, bytes: &[u8]) -> io::Result<usize> {
    block_on(poll_fn(|cx| writer.poll_write(cx, bytes)))
}

fn read_byte(reader: &mut PipeReader) -> Option<u8> {
    let byte = block_on(poll_fn(|cx| reader.poll_unread(cx).map(|it| it.first().copied())))?;
    reader.consume(1);
    Some(byte)
}

#[test]
fn pipe_delivers_all_bytes_before_its_end() {
    check(PAIR, || {
        let (mut ours, theirs) = pipe(1);
        let mut writer = theirs.writer;
        let writing = thread::spawn(move || {
            assert_eq!(write(&mut writer, &[1, 2]).unwrap(), 2);
            assert_eq!(write(&mut writer, &[3]).unwrap(), 1);
        });
        assert_eq!(Vec::from_iter(std::iter::from_fn(|| read_byte(&mut ours.reader))), [1, 2, 3]);
        writing.join().unwrap();
    });
}

#[test]
fn pipe_fails_a_waiting_write_when_its_reader_ends() {
    check(PAIR, || {
        let (mut ours, theirs) = pipe(1);
        write(&mut ours.writer, &[1]).unwrap();
        let reader = theirs.reader;
        let dropping = thread::spawn(move || drop(reader));
        assert_eq!(write(&mut ours.writer, &[2]).unwrap_err().kind(), io::ErrorKind::BrokenPipe);
        dropping.join().unwrap();
    });
}
