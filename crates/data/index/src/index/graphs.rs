//! The background work of vector fields, and their saved graphs.
//!
//! A saved chunk is the name of its field (length, bytes), followed by the graph's own chunk.

use super::Index;
use crate::bytes::{put_counted, take_counted};
use crate::error::{Result, invalid};

/// How far the graphs of an index have been saved.
#[derive(Debug, Clone, Copy, Default)]
pub struct GraphCursor {
    graph: usize,
    within: u32,
}

impl Index {
    /// The vectors that wait for [`Index::work`].
    pub fn unlinked(&self) -> usize {
        self.vectors.iter().map(|(_, vectors)| vectors.unlinked()).sum()
    }

    /// Does one step of background work in each vector field. False if there was none.
    pub fn work(&self) -> bool {
        self.vectors.iter().filter(|(_, vectors)| vectors.work()).count() > 0
    }

    /// The next chunk of the graphs, or `None` at the end. Writes may go on meanwhile.
    pub fn save_graphs(&self, cursor: &mut GraphCursor) -> Option<Vec<u8>> {
        loop {
            let (field, vectors) = self.vectors.get(cursor.graph)?;
            if let Some((links, next)) = vectors.save(cursor.within) {
                cursor.within = next;
                let mut chunk = Vec::new();
                put_counted(&mut chunk, &self.definition.fields[*field].name);
                chunk.extend_from_slice(&links);
                return Some(chunk);
            }
            *cursor = GraphCursor { graph: cursor.graph + 1, within: 0 };
        }
    }

    /// Takes a saved chunk, before the documents are put.
    ///
    /// # Errors
    /// If it is damaged, or its field is gone or differs. It is ignored then.
    pub fn restore_graph(&self, mut chunk: &[u8]) -> Result<()> {
        let field = take_counted(&mut chunk).and_then(|name| self.definition.field(name));
        match self.vectors.iter().find(|it| field.is_some_and(|(at, _)| at == it.0)) {
            Some((_, vectors)) => vectors.restore(chunk).map_err(|error| invalid!("{error}")),
            None => Err(invalid!("the saved vector graph belongs to no field")),
        }
    }

    /// Ends the restoring of graphs, once all documents have been put.
    pub fn finish_restoring(&self) {
        self.vectors.iter().for_each(|(_, vectors)| vectors.finish_restoring());
    }
}
