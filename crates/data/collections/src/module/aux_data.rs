//! The data that a module writes into a snapshot beside the keys.

use super::ModuleId;

/// A module's auxiliary data.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ModuleAux {
    /// The type that has written it.
    pub id: ModuleId,
    /// Its items, if it [has indexes](ModuleId::has_indexes). Most of their graphs are left out.
    pub items: Vec<AuxItem>,
}

/// One item of auxiliary data. Fractions are given by their bits.
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "each variant's name says what it is")]
pub enum AuxItem {
    Signed(i64),
    Unsigned(u64),
    Float(u32),
    Double(u64),
    Text(Vec<u8>),
}

impl ModuleId {
    /// Whether auxiliary data of this type defines search indexes or their dictionaries.
    pub fn has_indexes(self) -> bool {
        matches!(self.name().as_str(), "ft_index0" | "scdtype00" | "Vk-Search")
    }
}
