//! The words by which COMMAND and ACL speak of commands, as sets: how keys are used, categories.
//!
//! In the table they are constants; whoever asks compares bits. Texts are made of them only for
//! clients.

/// Declares a set of words: a constant for each word, in the order in which clients see them.
macro_rules! word_set {
    (
        $(#[$meta:meta])*
        $set:ident($repr:ty) { $($bit:literal $name:ident $word:literal, $doc:literal;)* }
    ) => {
        bitflags::bitflags! {
            $(#[$meta])*
            #[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
            pub struct $set: $repr {
                $(#[doc = $doc] const $name = 1 << $bit;)*
            }
        }

        impl $set {
            /// All words with their texts, in the order in which clients see them.
            pub const WORDS: &[($set, &str)] = &[$(($set::$name, $word)),*];

            /// The texts of its words. A word with an empty text is not shown.
            pub fn words(self) -> impl Iterator<Item = &'static str> {
                let set = $set::WORDS.iter().filter(move |(word, _)| self.contains(*word));
                set.map(|&(_, text)| text).filter(|text| !text.is_empty())
            }
        }
    };
}
pub(super) use word_set;

word_set! {
    /// How a command uses a key: one of the first four, and what it does with the data.
    KeyUse(u16) {
        0 RO "RO", "Reads the value, and not always its data.";
        1 RW "RW", "Changes a value that may be there.";
        2 OW "OW", "Replaces the value, whatever it is.";
        3 RM "RM", "Removes the key.";
        4 ACCESS "access", "Answers data of the value, or copies it.";
        5 UPDATE "update", "Changes data of the value.";
        6 INSERT "insert", "Adds data to the value.";
        7 DELETE "delete", "Removes data from the value.";
        9 NOT_KEY "not_key", "Is no key, and belongs to a slot as one does.";
        10 INCOMPLETE "incomplete", "Not all keys may be found this way.";
        8 VARIABLE_FLAGS "variable_flags", "Depends on the arguments.";
    }
}

impl KeyUse {
    /// Reads data.
    pub const RO_ACCESS: KeyUse = KeyUse::RO.union(KeyUse::ACCESS);
    /// Reads and changes data.
    pub const RW_ACCESS: KeyUse = KeyUse::RW.union(KeyUse::ACCESS);
    /// Replies with what it changes.
    pub const RW_ACCESS_UPDATE: KeyUse = KeyUse::RW_ACCESS.union(KeyUse::UPDATE);
    /// The same, as the arguments say.
    pub const RW_ACCESS_UPDATE_VARIABLE_FLAGS: KeyUse =
        KeyUse::RW_ACCESS_UPDATE.union(KeyUse::VARIABLE_FLAGS);
    /// Reads data and adds some.
    pub const RW_ACCESS_INSERT: KeyUse = KeyUse::RW_ACCESS.union(KeyUse::INSERT);
    /// Replies with what it removes.
    pub const RW_ACCESS_DELETE: KeyUse = KeyUse::RW_ACCESS.union(KeyUse::DELETE);
    /// Changes data.
    pub const RW_UPDATE: KeyUse = KeyUse::RW.union(KeyUse::UPDATE);
    /// Adds data.
    pub const RW_INSERT: KeyUse = KeyUse::RW.union(KeyUse::INSERT);
    /// Removes data.
    pub const RW_DELETE: KeyUse = KeyUse::RW.union(KeyUse::DELETE);
    /// Replaces a value.
    pub const OW_UPDATE: KeyUse = KeyUse::OW.union(KeyUse::UPDATE);
    /// Makes a value.
    pub const OW_INSERT: KeyUse = KeyUse::OW.union(KeyUse::INSERT);
    /// Removes the key with its data.
    pub const RM_DELETE: KeyUse = KeyUse::RM.union(KeyUse::DELETE);
}

word_set! {
    /// ACL categories, in the order in which Redis lists them.
    Categories(u32) {
        0 KEYSPACE "@keyspace", "Keys, whatever they hold.";
        1 READ "@read", "Reads values.";
        2 WRITE "@write", "Writes values.";
        3 SET "@set", "Sets.";
        4 SORTEDSET "@sortedset", "Sorted sets.";
        5 LIST "@list", "Lists.";
        6 HASH "@hash", "Hashes.";
        7 STRING "@string", "Strings.";
        8 ARRAY "@array", "Arrays.";
        9 BITMAP "@bitmap", "Bits of strings.";
        10 HYPERLOGLOG "@hyperloglog", "Cardinality estimates.";
        11 GEO "@geo", "Positions on the earth.";
        12 STREAM "@stream", "Streams.";
        13 PUBSUB "@pubsub", "Publish/subscribe.";
        14 ADMIN "@admin", "Administration: clients hardly need it.";
        15 FAST "@fast", "Constant or logarithmic time.";
        16 SLOW "@slow", "All that is not fast.";
        17 BLOCKING "@blocking", "May make the client wait.";
        18 DANGEROUS "@dangerous", "May harm others.";
        19 CONNECTION "@connection", "The connection itself.";
        20 TRANSACTION "@transaction", "Transactions.";
        21 SCRIPTING "@scripting", "Scripts and functions.";
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_come_in_the_order_in_which_clients_see_them() {
        let words = |key_use: KeyUse| key_use.words().collect::<Vec<_>>().join(" ");
        for (key_use, text) in [
            (KeyUse::RO, "RO"),
            (KeyUse::RW_ACCESS_UPDATE_VARIABLE_FLAGS, "RW access update variable_flags"),
            (KeyUse::RM_DELETE, "RM delete"),
            (KeyUse::empty(), ""),
        ] {
            assert_eq!(words(key_use), text);
        }
        let both = Categories::DANGEROUS.union(Categories::ADMIN);
        assert_eq!(both.words().collect::<Vec<_>>(), ["@admin", "@dangerous"]);
        assert!(
            both.contains(Categories::ADMIN)
                && !both.contains(Categories::READ)
                && !both.is_empty()
        );
    }
}
