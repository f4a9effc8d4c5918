//! Forms of commands on arrays, which only Redis 8.8 is asked. They have keys of their own, because
//! DEBUG DIGEST-VALUE differs for them, as does the layout that ARINFO describes.

use crate::random::Rng;

pub(crate) const KEYS: &[&str] = &["a1", "a1", "a2"];

pub(super) const FORMS: &[&str] = &[
    "ARSET %A %I %v",
    "ARSET %A %I %f %f %n %v %v",
    "ARSET %A 0 1.0 -0.0 0.07 2.5 alpha Beta",
    "ARSET %A 18446744073709551614 a b",
    "ARMSET %A %I %v %I %f %I %n",
    "ARMSET %A %I %v %I",
    "ARGET %A %I",
    "ARGET %K %I",
    "ARMGET %A %I %I %I",
    "ARGETRANGE %A %I %I",
    "ARSCAN %A %I %I",
    "ARSCAN %A %I %I LIMIT %c",
    "ARSCAN %A %I %I LIMIT",
    "ARLEN %A",
    "ARCOUNT %A",
    "ARDEL %A %I %I",
    "ARDEL %K %I",
    "ARDELRANGE %A %I %I",
    "ARDELRANGE %A %I %I %I %I",
    "ARDELRANGE %A %I %I %I",
    "ARINSERT %A %v",
    "ARINSERT %A %f %n %v",
    "ARNEXT %A",
    "ARSEEK %A %I",
    "ARRING %A 5 %v %v",
    "ARRING %A %c %v %n %f",
    "ARLASTITEMS %A %c",
    "ARLASTITEMS %A %c REV",
    "ARLASTITEMS %A %c %v",
    "AROP %A %I %I SUM",
    "AROP %A %I %I MIN",
    "AROP %A %I %I MAX",
    "AROP %A %I %I AND",
    "AROP %A %I %I OR",
    "AROP %A %I %I XOR",
    "AROP %A %I %I USED",
    "AROP %A %I %I MATCH %v",
    "AROP %A %I %I %v",
    "ARGREP %A - + EXACT %v",
    "ARGREP %A + %I MATCH %v WITHVALUES LIMIT %c",
    "ARGREP %A %I %I GLOB %p MATCH A NOCASE",
    "ARGREP %A - + GLOB %p AND RE ^[a-f]|\\d{2,}$",
    "ARGREP %A - + RE ^(M[[:digit:]]+|\\<b\\w*)$ NOCASE",
    "ARGREP %A - + RE %p",
    "ARGREP %A - + RE (a)\\1",
    "ARINFO %K",
    "ARINFO %A %v",
    "TYPE %A",
    "OBJECT ENCODING %A",
    "GET %A",
    "COPY %A %A REPLACE",
    "RENAME %A %A",
];

/// An index: mostly a small one, so that elements meet.
pub(crate) fn index(rng: &mut Rng) -> Vec<u8> {
    let unusual = ["4294967296", "4611686018427387904", "18446744073709551616", "-1", "+3", "x"];
    match rng.below(10) {
        0 => rng.pick(&unusual).into(),
        1 | 2 => rng.below(300).to_string().into_bytes(),
        _ => rng.below(12).to_string().into_bytes(),
    }
}
