//! The characters of a string, and the strings that a key can hold.
//!
//! Strings are stored as bytes. An invalid UTF-8 sequence counts as one replacement character.

pub(crate) const BYTES_MAX: usize = 512;
pub(crate) const CHARS_MAX: usize = 255;

/// The part of a string that Redis stores, which ends at a zero byte. `None`: it ignores the
/// string, which is empty or too long.
pub(crate) fn storable(text: &[u8]) -> Option<&[u8]> {
    let stored = text.split(|&byte| byte == 0).next()?;
    let fits = text.len() <= BYTES_MAX && (1..=CHARS_MAX).contains(&chars(stored).count());
    fits.then_some(stored)
}

pub(crate) fn chars(text: &[u8]) -> impl Iterator<Item = char> {
    text.utf8_chunks().flat_map(|chunk| {
        let invalid = (!chunk.invalid().is_empty()).then_some(char::REPLACEMENT_CHARACTER);
        chunk.valid().chars().chain(invalid)
    })
}

/// Leaves out the last bytes if further ones could complete their character.
pub(crate) fn without_partial_char(text: &[u8]) -> &[u8] {
    let partial = text.utf8_chunks().last().map_or(0, |chunk| chunk.invalid().len());
    &text[..text.len() - partial]
}

/// The first character of Unicode's full case folding, so that `ß` matches `s`.
pub(crate) fn fold(letter: char) -> char {
    // The dotless i has an uppercase form, but no folding.
    if letter.is_ascii() || letter == 'ı' {
        return letter.to_ascii_lowercase();
    }
    let upper = letter.to_lowercase().flat_map(char::to_uppercase);
    upper.flat_map(char::to_lowercase).next().unwrap_or(letter)
}

/// The number of items at the beginning that are equal in both.
pub(crate) fn common_len<T: PartialEq>(left: &[T], right: &[T]) -> usize {
    left.iter().zip(right).take_while(|(left, right)| left == right).count()
}
