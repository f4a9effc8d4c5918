//! Text and CBOR.

use crate::{parse, text};
use tessera_json::{Digits, Document, Limits, Precision};

#[test]
fn text_comes_back_compact_and_exact() {
    for (given, written) in [
        (r#" { "b" : 1, "a" : [ ], "b" : 2 } "#, r#"{"b":2,"a":[]}"#),
        ("[-9223372036854775808,18446744073709551615]", ""),
        ("[1.0,-0.0,0.1,1e16,1e-7,5e-324,2.2250738585072014e-308]", ""),
        ("[18446744073709551616,1E2]", "[1.8446744073709552e19,100.0]"),
        (r#""\u00e9\/\u001f\b\ud83d\ude00""#, r#""é/\u001f\b😀""#),
    ] {
        assert_eq!(text(parse(given).node()), if written.is_empty() { given } else { written });
    }
}

#[test]
fn bad_text_is_refused_with_its_place() {
    for (given, error) in [
        (&b"{a}"[..], "key must be a string at line 1 column 2"),
        (b"1 2", "trailing characters at line 1 column 3"),
        (b"1e999", "number out of range at line 1 column 5"),
        (b"\"\xff\"", "Couldn't parse as UTF-8 string"),
        (&[b'['; 100_000], "recursion limit exceeded at line 1 column 128"),
    ] {
        assert_eq!(Document::parse(given, &Limits::CLIENT, None).unwrap_err().to_string(), error);
    }
}

#[test]
fn a_precision_rounds_arrays_of_numbers() {
    let given = br#"[[0.3,3.14159265358979,7],[0.123456789,"x"]]"#;
    for (precision, pi) in [
        (Precision::F16, "3.14"),
        (Precision::BF16, "3.14"),
        (Precision::F32, "3.1415927"),
        (Precision::F64, "3.14159265358979"),
    ] {
        let document =
            Document::parse(given, &Limits::CLIENT, Some((precision, Digits::AsRedis))).unwrap();
        assert_eq!(text(document.node()), format!(r#"[[0.3,{pi},7.0],[0.123456789,"x"]]"#));
    }
    let half = |text: &[u8]| {
        Document::parse(text, &Limits::CLIENT, Some((Precision::F16, Digits::AsRedis)))
    };
    assert!(half(b"[65519]").is_ok() && half(b"[65520]").is_err());
}

#[test]
fn cbor_is_read_with_its_typed_arrays() {
    for (bytes, expected) in [
        (
            &b"\xa2\x61b\xf5\x61a\x83\xf6\x38\x63\x62\xc3\xa9"[..],
            Some(r#"{"b":true,"a":[null,-100,"é"]}"#),
        ),
        (b"\x1b\xff\xff\xff\xff\xff\xff\xff\xff", Some("18446744073709551615")),
        (
            b"\x83\xf9\x3c\x00\xf9\x00\x01\xfa\x47\xc3\x50\x00",
            Some("[1.0,5.960464477539063e-8,100000.0]"),
        ),
        (b"\xd8\x40\x42\x01\xff", Some("[1,255]")),
        (b"\xd8\x48\x42\x01\xff", Some("[1,-1]")),
        (b"\xd8\x4d\x44\x00\x80\x02\x01", Some("[-32768,258]")),
        (b"\xd8\x54\x42\xcd\x34", Some("[0.3]")),
        (b"\xd8\x54\x44\x00\x70\xff\xfb", Some("[8192.0,-65504.0]")),
        (b"\xda\x00\x01\x00\x00\x44\x80\x47\x82\x41", Some("[65536.0,16.3]")),
        (b"\xd8\x55\x44\x9a\x99\x99\x3e", Some("[0.3]")),
        (b"\xda\x00\x01\x00\x00\x42\x9a\xbe", Some("[-0.3]")),
        (b"\xd8\x55\x43\0\0\0", None),
        (b"\x3b\xff\xff\xff\xff\xff\xff\xff\xff", None),
        (b"\x9b\xff\xff\xff\xff\xff\xff\xff\xff\x01", None),
        (b"\xa1\x01\x01", None),
        (b"\x61\xff", None),
        (b"\x01\x01", None),
        (&[0x81; 100_000], None),
    ] {
        let read = Document::from_cbor(bytes).map(|document| text(document.node()));
        assert_eq!(read.as_deref(), expected);
    }
}

#[test]
fn every_finite_16_bit_float_is_read_as_a_number() {
    for (tag, infinity) in [(&b"\xd8\x54"[..], 0x7c00_u16), (b"\xda\x00\x01\x00\x00", 0x7f80)] {
        for bits in 0..infinity {
            let array = Document::from_cbor(&[tag, b"\x42", &bits.to_le_bytes()].concat());
            assert_ne!(text(array.unwrap().node()), "[null]", "{bits:x}");
        }
    }
}

#[test]
fn a_byte_order_mark_is_named() {
    for given in [&b"\xef\xbb\xbf{}"[..], b"\xff\xfe1\0", b"\xfe\xff\x001"] {
        let error = Document::parse(given, &Limits::CLIENT, None).unwrap_err();
        assert!(error.to_string().contains("byte order mark"), "{error}");
    }
}
