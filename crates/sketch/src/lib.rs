//! Cuckoo filters, count-min sketches, top-k and t-digest, with their commands.
