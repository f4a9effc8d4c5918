//! Compressed files of Valkey 9.2: an envelope, then one LZ4 or Zstandard frame over the whole
//! file.
//!
//! | bytes | what |
//! | --- | --- |
//! | 3 | `VCS` |
//! | 1 | version, 1 |
//! | 1 | codec: 1 is LZ4, 2 Zstandard |
//! | 1 | reserved, 0 |
//! | 1 | kind of stream: 1 is RDB, 2 replication |
//!
//! Before Valkey 9.2 was released the envelope was `VKCS`, version, codec, flags, kind (0 is RDB),
//! of 8 bytes. Codecs had other numbers for a time, so the frame's own magic number decides.
//!
//! Sources: valkey 3531 (merged; its test `rdb-compression` has the seven bytes), 3798 for
//! Zstandard. Verified with frames of the two libraries' own making, not with files of a server:
//! none that writes them was at hand.

use std::io::{self, Chain, Cursor, ErrorKind, Read};

use lz4_flex::frame::FrameDecoder as Lz4;
use ruzstd::decoding::{FrameDecoder, StreamingDecoder as Zstd};

const MAGIC: &[u8; 3] = b"VCS";
const DRAFT_MAGIC: &[u8; 4] = b"VKCS";
const VERSION: u8 = 1;
const KIND_RDB: u8 = 1;
const DRAFT_KIND_RDB: u8 = 0;
/// The magic numbers of the frames, little-endian.
const LZ4_MAGIC: [u8; 4] = [0x04, 0x22, 0x4d, 0x18];
const ZSTD_MAGIC: [u8; 4] = [0x28, 0xb5, 0x2f, 0xfd];
/// The largest window of Zstandard that is accepted: what its format asks of every decoder (RFC
/// 8878, section 3.1.1.1.2). So much memory is taken before any data has come.
const WINDOW_MAX: u64 = 8 * 1024 * 1024;

/// The rest of a source, behind bytes that were read to see what it is.
type Behind<R> = Chain<Cursor<Vec<u8>>, R>;

/// A file as it was before it was compressed as a whole; one that was not is passed through.
pub struct Unwrapped<R: Read>(Form<R>);

enum Form<R: Read> {
    Plain(Behind<R>),
    Lz4(Box<Lz4<Behind<R>>>),
    Zstd(Box<Zstd<Behind<R>, FrameDecoder>>),
}

impl<R: Read> Unwrapped<R> {
    /// Reads the envelope, if there is one.
    ///
    /// # Errors
    /// Any error of the source; [`ErrorKind::InvalidData`] if the envelope or the beginning of the
    /// frame is none that is known.
    pub fn new(mut source: R) -> io::Result<Unwrapped<R>> {
        let mut start = read_up_to(&mut source, DRAFT_MAGIC.len())?;
        let is_draft = start == DRAFT_MAGIC;
        if !is_draft && !start.starts_with(MAGIC) {
            return Ok(Unwrapped(Form::Plain(Cursor::new(start).chain(source))));
        }
        let (len, kind) = if is_draft { (8, DRAFT_KIND_RDB) } else { (7, KIND_RDB) };
        start.extend(read_up_to(&mut source, len - start.len())?);
        let is_known = start.len() == len
            && start[len - 4] == VERSION
            && (is_draft || start[len - 2] == 0)
            && start[len - 1] == kind;
        if !is_known {
            return Err(invalid("a compressed file whose envelope is not known"));
        }
        let magic = read_up_to(&mut source, LZ4_MAGIC.len())?;
        if magic == LZ4_MAGIC {
            return Ok(Unwrapped(Form::Lz4(Box::new(Lz4::new(Cursor::new(magic).chain(source))))));
        }
        if magic != ZSTD_MAGIC {
            return Err(invalid("a compressed file whose codec is neither LZ4 nor Zstandard"));
        }
        let frame = [magic, zstd_header(&mut source)?].concat();
        let decoder = Zstd::new(Cursor::new(frame).chain(source)).map_err(io::Error::other)?;
        Ok(Unwrapped(Form::Zstd(Box::new(decoder))))
    }

    /// Whether the file is compressed as a whole.
    pub fn is_compressed(&self) -> bool {
        !matches!(self.0, Form::Plain(_))
    }

    /// To be called when the data has been read to its end: checks that a frame ends there too, and
    /// with it the frame's checksum. Of a plain file nothing is read.
    ///
    /// # Errors
    /// Any error of the source; [`ErrorKind::InvalidData`] if more comes, or the checksum is wrong.
    pub fn check_end(&mut self) -> io::Result<()> {
        if self.is_compressed() && self.read(&mut [0])? > 0 {
            return Err(invalid("data behind the end of a compressed file"));
        }
        Ok(())
    }
}

impl<R: Read> Read for Unwrapped<R> {
    fn read(&mut self, space: &mut [u8]) -> io::Result<usize> {
        match &mut self.0 {
            Form::Plain(source) => source.read(space),
            Form::Lz4(decoder) => decoder.read(space),
            Form::Zstd(decoder) => read_zstd(decoder, space),
        }
    }
}

impl<R: Read> std::fmt::Debug for Unwrapped<R> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let form = match &self.0 {
            Form::Plain(_) => "plain",
            Form::Lz4(_) => "LZ4",
            Form::Zstd(_) => "Zstandard",
        };
        f.debug_tuple("Unwrapped").field(&form).finish()
    }
}

/// At the frame's end the checksum is compared, which the library leaves to its caller.
fn read_zstd<R: Read>(
    decoder: &mut Zstd<Behind<R>, FrameDecoder>,
    space: &mut [u8],
) -> io::Result<usize> {
    let read = decoder.read(space)?;
    if read == 0 && !space.is_empty() {
        let stored = decoder.decoder.get_checksum_from_data();
        if stored.is_some() && stored != decoder.decoder.get_calculated_checksum() {
            return Err(invalid("the checksum of a compressed file is wrong"));
        }
    }
    Ok(read)
}

/// Reads the header of a frame of Zstandard, and checks how large its window is (RFC 8878, section
/// 3.1.1.1).
fn zstd_header(source: &mut impl Read) -> io::Result<Vec<u8>> {
    let mut header = read_up_to(source, 1)?;
    let &[descriptor] = &header[..] else { return Err(ErrorKind::UnexpectedEof.into()) };
    let is_single_segment = descriptor & 0x20 != 0;
    let dictionary_len = [0, 1, 2, 4][usize::from(descriptor & 3)];
    let size_len = match descriptor >> 6 {
        0 => usize::from(is_single_segment),
        flag => 1 << flag,
    };
    let window_len = usize::from(!is_single_segment);
    let len = 1 + window_len + dictionary_len + size_len;
    header.extend(read_up_to(source, len - 1)?);
    if header.len() < len {
        return Err(ErrorKind::UnexpectedEof.into());
    }
    let window = if is_single_segment {
        let mut size = [0; 8];
        size[..size_len].copy_from_slice(&header[len - size_len..]);
        // The form of two bytes begins where that of one ends.
        u64::from_le_bytes(size).saturating_add(if size_len == 2 { 256 } else { 0 })
    } else {
        let (exponent, mantissa) = (header[1] >> 3, u64::from(header[1] & 7));
        let base = 1u64 << (10 + exponent);
        base + base / 8 * mantissa
    };
    if window > WINDOW_MAX {
        return Err(invalid("a compressed file whose window is larger than 8 MiB"));
    }
    Ok(header)
}

/// Reads so many bytes, or fewer at the end of the source.
fn read_up_to(source: &mut impl Read, len: usize) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::with_capacity(len);
    source.take(len as u64).read_to_end(&mut bytes)?;
    Ok(bytes)
}

fn invalid(what: &'static str) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, what)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write;

    fn text() -> Vec<u8> {
        (0..200_000u32).flat_map(|n| (n / 7 % 1000).to_string().into_bytes()).collect()
    }

    fn lz4(text: &[u8], checksum: bool) -> Vec<u8> {
        use lz4_flex::frame::{BlockMode, FrameEncoder, FrameInfo};
        let info = FrameInfo::new()
            .block_mode(BlockMode::Linked)
            .block_checksums(checksum)
            .content_checksum(checksum);
        let mut encoder = FrameEncoder::with_frame_info(info, Vec::new());
        encoder.write_all(text).expect("memory");
        encoder.finish().expect("memory")
    }

    fn zstd(text: &[u8]) -> Vec<u8> {
        ruzstd::encoding::compress_to_vec(text, ruzstd::encoding::CompressionLevel::Fastest)
    }

    fn unwrapped(bytes: &[u8]) -> io::Result<Vec<u8>> {
        let mut unwrapped = Unwrapped::new(bytes)?;
        let mut text = Vec::new();
        unwrapped.read_to_end(&mut text)?;
        unwrapped.check_end()?;
        Ok(text)
    }

    const ENVELOPES: [&[u8]; 4] = [
        b"VCS\x01\x01\x00\x01",
        b"VCS\x01\x02\x00\x01",
        b"VKCS\x01\x01\x01\x00",
        b"VKCS\x01\x02\x00\x00",
    ];

    #[test]
    fn a_compressed_file_is_as_it_was() {
        let text = text();
        for frame in [lz4(&text, true), lz4(&text, false), zstd(&text)] {
            for envelope in ENVELOPES {
                let file = [envelope, &frame].concat();
                assert!(unwrapped(&file).expect("it is whole") == text);
                assert!(Unwrapped::new(&file[..]).expect("an envelope").is_compressed());
            }
        }
        for plain in [&b"REDIS0011 and more"[..], b"VALKEY080", b"VC", b""] {
            assert_eq!(unwrapped(plain).expect("it is passed through"), plain);
        }
    }

    #[test]
    fn what_is_cut_off_or_changed_is_noticed() {
        let text = text();
        for frame in [lz4(&text, true), zstd(&text)] {
            let file = [ENVELOPES[0], &frame].concat();
            for len in (3..file.len()).step_by(997).chain([file.len() - 1]) {
                let cut = unwrapped(&file[..len]);
                assert!(cut.map_or(true, |found| found != text), "cut off at {len}");
            }
            for at in (0..file.len()).step_by(991).chain([0, 3, 5, 6, 9]) {
                let mut changed = file.clone();
                changed[at] ^= 0x10;
                assert!(unwrapped(&changed).map_or(true, |found| found != text), "byte {at}");
            }
        }
    }

    #[test]
    fn what_is_not_known_is_refused() {
        let cases: [(&[u8], &str); 6] = [
            (b"VCS\x02\x01\x00\x01", "envelope is not known"),
            (b"VCS\x01\x01\x00\x02", "envelope is not known"),
            (b"VCS\x01\x01\x01\x01", "envelope is not known"),
            (b"VKCS\x01\x01\x00\x01", "envelope is not known"),
            (b"VCS\x01\x03\x00\x01abcd", "neither LZ4 nor Zstandard"),
            // A window of 16 MiB.
            (b"VCS\x01\x02\x00\x01\x28\xb5\x2f\xfd\x00\x70", "window is larger"),
        ];
        for (bytes, what) in cases {
            let error = unwrapped(bytes).expect_err("it is refused").to_string();
            assert!(error.contains(what), "{error}");
        }
    }
}
