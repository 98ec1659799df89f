//! Files as people save them, and the way back from each format.

use std::{io::Cursor, sync::mpsc};

use clap::Parser;
use palisade::{Bytes, MAX_VALUE_BYTES};

use super::{csv_writer, json::JsonRow, options::InputOptions, reader::Reader, text};
use crate::output::json_line;

#[derive(Parser)]
struct Flags {
    #[command(flatten)]
    options: InputOptions,
}

/// Returns the rows and the warnings, or the error.
fn read(input: impl AsRef<[u8]>, flags: &str) -> Result<(Vec<[Bytes; 2]>, String), String> {
    let Flags { options } = Flags::parse_from(format!("import {flags}").split_whitespace());
    let (sender, warnings) = mpsc::channel();
    let warn = Box::new(move |text: &str| sender.send(text.to_owned()).unwrap());
    let input = Box::new(Cursor::new(input.as_ref().to_vec()));
    let mut reader =
        Reader::open(input, "-".as_ref(), &options, warn).map_err(|it| it.to_string())?;
    let mut rows = Vec::new();
    while let Some(record) = reader.next().map_err(|error| error.to_string())? {
        rows.push([record.key, record.value]);
    }
    Ok((rows, warnings.try_iter().collect()))
}

#[test]
fn saved_forms_give_the_same_rows() {
    let forms = [
        ("# a, b\nkey;value\nZoë;1,5\n#c;d\nb;2\n", "--comments", "above the header"),
        ("Zo\\xc3\\xab\t1,5\nb\t2\n", "", "output of `scan`"),
        ("{\n\"Zoë\": \"1,5\",\n\"b\": 2\n}", "", "each field"),
        (
            r#"[{"key":"Zoë","flags":0,"value":"MSw1"},{"key":"b","flags":7,"value":"Mg=="}]"#,
            "",
            "Consul",
        ),
        (
            r#"{"header":{"cluster_id":1},"count":2,"kvs":[
                {"key":"Wm/Dqw==","version":1,"value":"MSw1"},{"key":"Yg==","value":"Mg=="}]}"#,
            "",
            "etcd",
        ),
        ("key,value\nZoë,\"1,5\"\nb,2", "", ""),
        ("\nValue;KEY;;\n1,5;Zoë;;\n;;;\n\n2;b;;\n", "", ""),
        ("sep=:\nkey:value\nZoë:1,5\nb:2\n", "", ""),
        ("key\tvalue\nZoë\t1,5\nb\t2\n", "", ""),
        ("key, value\nZoë, \"1,5\" \nb , 2\n", "", "padded"),
        ("Prices,\n,\nkey,value\nZoë,\"1,5\"\nb,2\n", "", "line 1: \"Prices,\" above"),
        ("Zoë;1,5\nb;2\n", "", "imported as a row"),
        ("x|y\nZoë|1,5\nb|2\n", "--no-header --skip-lines 1", ""),
        ("n;id;sum\n1;Zoë;1,5\n2;b;2\n", "--key-column id --value-column sum", "column 1"),
        ("key;value;escaped\nZoë;1,5\n\u{feff}key;value;escaped\nb;'2;yes\n", "", "repeated"),
        ("{\"key\":\"Zoë\",\"value\":\"1,5\"}\n\n{\"value\":2,\"key\":\"b\",\"n\":1}", "", "\"n\""),
        ("[{\n\"Key\":\"Zo\\u00eb\",\n\"Value\":\"1,5\"\n},{\"key\":\"b\",\"value\":2}]", "", ""),
    ];
    for (form, flags, warning) in forms {
        for (mark, end) in [("", "\n"), ("\u{feff}", "\r\n"), ("", "\r")] {
            let text = mark.to_owned() + &form.replace('\n', end);
            let [little, big]: [Vec<u8>; 2] = [u16::to_le_bytes, u16::to_be_bytes]
                .map(|order| text.encode_utf16().flat_map(order).collect());
            for bytes in [text.as_bytes(), &little, &big] {
                let (rows, warnings) = read(bytes, flags).expect(&text);
                assert_eq!(rows, [["Zoë", "1,5"], ["b", "2"]], "{text}");
                assert!(warnings.contains(warning), "{text}: {warnings}");
                assert_eq!(warnings.is_empty(), warning.is_empty(), "{text}: {warnings}");
            }
        }
    }
}

#[test]
fn text_of_other_programs_is_literal() {
    let (rows, _) = read("key,value\n'a, C:\\new \n5\" disk,\"x\r\n\"\"y\"\"\"\n", "").unwrap();
    assert_eq!(rows, [["'a", r" C:\new "], ["5\" disk", "x\r\n\"y\""]]);
    let (rows, _) = read(r#"{"key":123456789012345678901,"value":{"b": 1.50}}"#, "").unwrap();
    assert_eq!(rows, [["123456789012345678901", r#"{"b": 1.50}"#]]);
    assert_eq!(read(b"Zo\xeb,\x80", "--encoding windows-1252").unwrap().0, [["Zoë", "€"]]);
}

#[test]
fn quotes_in_tsv_are_reported_or_literal() {
    for (header, flags) in [("key\tvalue\n", ""), ("\n", "--format tsv --no-header")] {
        let input = format!("{header}a\t\"x\nb\t5\"\nc\t\"y\"\n");
        let (rows, warnings) = read(&input, flags).unwrap();
        assert_eq!(rows, [["a", "x\nb\t5"], ["c", "y"]]);
        assert!(warnings.starts_with("line 2: quotes"), "{warnings}");
        assert_eq!(warnings.matches("--literal-quotes").count(), 1);

        let (rows, warnings) = read(&input, &format!("{flags} --literal-quotes")).unwrap();
        assert_eq!(rows, [["a", "\"x"], ["b", "5\""], ["c", "\"y\""]]);
        assert_eq!(warnings, "");
    }
}

#[test]
fn errors_name_the_line_and_the_cause() {
    let too_long = format!("key,value\na,{}", "x".repeat(MAX_VALUE_BYTES + 1));
    let cases: &[(&[u8], &str)] = &[
        (b"key,value\r\n\r\na,\"1\r\n2\"\r\nb,1,5\r\n", "line 5: the row has 3 cells"),
        (b"key,value\na\n", "line 2: the row \"a\" has too few"),
        (b"key,value\na,\"1\nb,2\n", "line 2: a quote is not closed"),
        (b"key,value\na,\"1\nb,\"2\"\n", "line 2: text follows a closing quote"),
        (b"key,value\n,1\n", "line 2: the key is empty"),
        (too_long.as_bytes(), "line 2: the value is longer"),
        (b"key,value\na,1\nZo\xeb,2\n", "line 3: the text is not valid UTF-8"),
        (b"\xff\xfea\0,\0\0\xd8", "line 1: the text is not valid UTF-16LE"),
        (b"key,value,Value\n", "line 1: the column \"Value\" occurs twice"),
        (b"key,value\nkey,value\n", "line 2: the header is repeated"),
        (b"key,value,escaped\na,\\q,yes\n", "line 2: in the value, the backslash"),
        (b"a,1\nkey,value\n", "line 2: this looks like a header"),
        (b"id,name,age\n", "line 1: \"id,name,age\" is no header"),
        (b"a;1,5\n", "line 1: the delimiter may be"),
        (b"id,name\na,1\n", "line 1: \"id,name\" looks like a header"),
        (b"key,value\n# note, later\n", "line 2: this looks like a comment"),
        (br#"{"header":{"cluster_id":1},"more":true}"#, "line 1: this is no complete export"),
        (br#"[{"key":"a","flags":0,"value":"?"}]"#, "line 1: the value \"?\" is not base64"),
        (br#"{"a":1} {"a":2}"#, "line 1: the object has no field \"key\""),
        (b"PK\x03\x04", "line 1: it is a workbook"),
        (b"\n{\"key\":1,\n\"value\":1}\n{\"key\":1}", "line 4: the object has no field \"value\""),
        (b"{\"key\":1,\"value\":null}", "line 1: the field \"value\" is null"),
        (b"{\"key\":1,\"key\":2}", "line 1: the field \"key\" occurs twice"),
        (b"{\"key\":1,\n{\"key\":2}", "line 1: the object is not valid JSON"),
        (b"{\"key\":1,", "line 1: the input ends inside this object"),
        (b"[{\"key\":1,\"value\":1},\n", "line 1: the input ends inside this array"),
    ];
    for (input, expected) in cases {
        let error = read(input, "").unwrap_err();
        assert!(error.starts_with(expected), "{error}, and not {expected}");
    }
}

#[test]
fn cells_that_a_spreadsheet_would_change_are_marked() {
    let line = |value: &str| csv_writer::line(b"k", value.as_bytes(), ',');
    for value in "=1+1|+1|-1|@A1| =1|007|1e5|1/2|1.50|123456789012|true|MARCH1|'a|$5".split('|') {
        assert_eq!(line(value), format!("k,'{value},yes"));
    }
    for value in ["", "70", "Zoë", "market/1", r"C:\new"] {
        assert_eq!(line(value), format!("k,{value},"));
    }
    assert_eq!(line("a;=1\n=2"), r"k,a\x3b=1\n=2,yes");
}

/// Returns a few pieces that have a meaning in some format.
fn hostile_bytes(random: &mut fastrand::Rng, max_pieces: usize) -> Bytes {
    let pieces = b"key~value~\"~'~,~;~\t~\r~\n~ ~\\~x41~=~0~\0~\xff~\xc2\xa0~\xef\xbb\xbf~{~}~[~:";
    let pieces: Vec<_> = pieces.split(|byte| *byte == b'~').collect();
    (0..random.usize(1..=max_pieces))
        .flat_map(|_| random.choice(&pieces).unwrap().to_vec())
        .collect()
}

#[test]
fn any_rows_read_back_in_each_format() {
    let mut random = fastrand::Rng::with_seed(1);
    let mut rows = vec![[" ", ""].map(Bytes::from), ["key", "value"].map(Bytes::from)];
    rows.extend((0..3_000).map(|_| [3, 5].map(|pieces| hostile_bytes(&mut random, pieces))));
    let check = |flags, header: String, line: fn(&[u8], &[u8]) -> String| {
        let file = rows.iter().fold(header, |file, [key, value]| file + &line(key, value) + "\n");
        assert_eq!(read(file, flags), Ok((rows.clone(), String::new())));
    };
    check("", csv_writer::header(','), |key, value| csv_writer::line(key, value, ','));
    check("", csv_writer::header('\t'), |key, value| csv_writer::line(key, value, '\t'));
    check("", String::new(), |key, value| json_line(&JsonRow::new(key, value, None)));
    check("--format text", String::new(), text::line);
}

#[test]
fn messages_about_any_input_are_plain_text() {
    let mut random = fastrand::Rng::with_seed(2);
    for _ in 0..2_000 {
        let result = read(hostile_bytes(&mut random, 16), "");
        let (Ok((_, message)) | Err(message)) = result;
        assert!(!message.contains(char::is_control), "{message:?}");
    }
}

#[test]
fn row_with_several_columns_becomes_a_document() {
    for input in [
        "id,name,zip\n42,\"Zoë, A.\",007\n",
        "\u{feff}Users;;\r\nid;name;zip;;\r\n42;Zoë, A.;007;;\r\n",
        "id\tname\tzip\r42\tZoë, A.\t007",
        "[{\n  \"id\": \"42\",\n  \"name\": \"Zoë, A.\", \"zip\": \"007\"}]",
    ] {
        let (rows, _) = read(input, "--key-column ID --prefix user/").unwrap();
        assert_eq!(rows, [["user/42", r#"{"id":"42","name":"Zoë, A.","zip":"007"}"#]]);
    }
    for (input, cause) in [("id,a,a\n", "twice"), ("id,a,b\n1,2", "too few"), ("id,a\n,1", "empty")]
    {
        assert!(read(input, "--key-column id --prefix user/").unwrap_err().contains(cause));
    }
}

#[test]
fn export_of_etcd_needs_its_values_and_all_its_rows() {
    let (empty, full) = (r#"{"key":"YQ==","version":1}"#, r#"{"key":"Yg==","value":"Mg=="}"#);
    let rows = [["a", ""], ["b", "2"]].map(|row| row.map(Bytes::from)).to_vec();
    for (fields, expected) in [
        (format!(r#""kvs":[{empty},{full}],"count":2"#), Ok(rows)),
        (r#""count":0"#.to_owned(), Ok(Vec::new())),
        (format!(r#""kvs":[{empty},{empty}],"count":2"#), Err("--keys-only")),
        (format!(r#""kvs":[{full}],"more":true,"count":2"#), Err("--limit")),
        (r#""count":2"#.to_owned(), Err("--count-only")),
        (format!(r#""kvs":[{full},{{"key":"!"}}]"#), Err("not base64")),
    ] {
        let header = r#""header":{"cluster_id":1}"#;
        for export in [format!("{{{header},{fields}}}\n"), format!("{{{fields},{header}}}")] {
            match (read(&export, ""), &expected) {
                (Ok((found, _)), Ok(rows)) => assert_eq!(found, *rows),
                (Err(error), Err(part)) => assert!(error.contains(part), "{error}"),
                (found, _) => panic!("{export}: {found:?}"),
            }
        }
    }
    let cut = format!(r#"{{"header":{{"cluster_id":1}},"kvs":[{full}"#);
    assert!(read(cut, "").unwrap_err().contains("the input ends"));
}

#[test]
fn export_of_etcd_is_read_as_it_arrives() {
    struct Endless;

    impl std::io::Read for Endless {
        fn read(&mut self, _: &mut [u8]) -> std::io::Result<usize> {
            Err(std::io::Error::other("the rest of the line was requested"))
        }
    }

    let begin = Cursor::new(r#"{"header":{"cluster_id":1},"kvs":[{"key":"Yg==","value":"Mg=="},"#);
    let Flags { options } = Flags::parse_from(["import"]);
    let input = Box::new(std::io::Read::chain(begin, Endless));
    let mut reader = Reader::open(input, "-".as_ref(), &options, Box::new(|_| {})).unwrap();
    assert_eq!(reader.next().unwrap().unwrap().key, "b");
}
