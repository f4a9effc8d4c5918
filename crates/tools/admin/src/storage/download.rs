//! Reads an object in ranges.
//!
//! No request stays open while the reader works, so a slow restore never meets the request timeout.

use std::io;

use object_store::{GetOptions, ObjectStore as _, ObjectStoreExt as _};

use super::bucket::Object;

/// Ranges grow between these sizes, so that reading one value fetches little.
const RANGE_MIN: usize = 128 << 10;
const RANGE_MAX: usize = 8 << 20;
/// The ranges of objects that are read side by side share so many bytes...
const SHARED: usize = 24 << 20;
/// ...but each may have this many, since every request takes a round trip.
const LEAST_SHARE: usize = 1 << 20;

/// One version of an object, and the range that was fetched last.
#[derive(Clone)]
pub(super) struct Download {
    object: Object,
    e_tag: Option<String>,
    pub(super) size: u64,
    start: u64,
    range: Vec<u8>,
    largest_range: usize,
}

impl Download {
    pub(super) fn open(object: &Object) -> io::Result<Download> {
        let head = object.bucket.call(object.bucket.store.head(&object.key))?;
        Ok(Download {
            object: object.clone(),
            e_tag: head.e_tag,
            size: head.size,
            start: 0,
            range: Vec::new(),
            largest_range: RANGE_MAX,
        })
    }

    pub(super) fn share_memory(&mut self, objects: usize) {
        self.largest_range = (SHARED / objects).clamp(LEAST_SHARE, RANGE_MAX);
    }

    pub(super) fn read_at(&mut self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        if offset >= self.size {
            return Ok(0);
        }
        if !(self.start..self.start + self.range.len() as u64).contains(&offset) {
            self.fetch(offset)?;
        }
        io::Read::read(&mut &self.range[(offset - self.start) as usize..], buffer)
    }

    fn fetch(&mut self, start: u64) -> io::Result<()> {
        let len = (4 * std::mem::take(&mut self.range).len()).clamp(RANGE_MIN, self.largest_range);
        let options = GetOptions {
            if_match: self.e_tag.clone(),
            range: Some((start..self.size.min(start + len as u64)).into()),
            ..GetOptions::default()
        };
        let Object { bucket, key } = &self.object;
        let request = async { bucket.store.get_opts(key, options).await?.bytes().await };
        self.range = bucket.call(request)?.into();
        self.start = start;
        Ok(())
    }
}
