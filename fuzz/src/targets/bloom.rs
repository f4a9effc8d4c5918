//! The first chunk of BF.LOADCHUNK. `restored_values` has the filters of files.

use crate::Vary;
use tessera_bloom::{header, of_header};

/// A filter without items, with one layer of 64 bits.
fn valid() -> Vec<u8> {
    let sizes = [8, 64, 0, 0.005f64.to_bits(), 11.03f64.to_bits()].map(u64::to_le_bytes).concat();
    let head = [0, 0, 1, 5, 2].map(u32::to_le_bytes).concat();
    [&head[..], &sizes, &8u32.to_le_bytes(), &5u64.to_le_bytes(), &[0]].concat()
}

/// A header is refused, or makes an empty filter whose own header makes the same.
pub fn bloom_headers(bytes: &[u8]) {
    assert!(of_header(&valid()).is_ok());
    let Ok(filter) = of_header(&Vary::new(bytes).input(&[valid()])) else { return };
    assert!(!filter.may_have(bytes));
    let written = header(&filter);
    assert_eq!(of_header(&written).map(|again| header(&again)), Ok(written));
}
