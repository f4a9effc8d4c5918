//! Comments that do not begin with their subject.

use crate::{none, sources};

/// The openings that leave the reader to guess the subject.
const VAGUE_OPENINGS: &[&str] = &["Who", "What", "Of", "That", "Else", "So many", "Those"];

/// The text of a line that holds only a comment; empty for any other line.
fn comment_text(line: &str) -> &str {
    line.trim_start().strip_prefix("//").unwrap_or("").trim_start_matches(['/', '!', ' '])
}

fn begins_with_word(text: &str, word: &str) -> bool {
    text.strip_prefix(word).is_some_and(|rest| !rest.starts_with(char::is_alphanumeric))
}

/// The lines, from 1, on which a comment or one of its paragraphs has a vague opening.
fn vague_lines(text: &str) -> Vec<usize> {
    let mut found = Vec::new();
    let mut is_first = true;
    for (at, line) in text.lines().enumerate() {
        let comment = comment_text(line);
        if is_first && VAGUE_OPENINGS.iter().any(|word| begins_with_word(comment, word)) {
            found.push(at + 1);
        }
        is_first = comment.is_empty() || comment.starts_with("# ");
    }
    found
}

#[test]
fn comments_begin_with_their_subject() {
    let mut complaints = Vec::new();
    for source in sources() {
        for line in vague_lines(&source.text) {
            complaints.push(format!("{}:{line}: begin the comment with its subject", source.path));
        }
    }
    none(complaints);
}

#[test]
fn only_the_opening_of_a_paragraph_counts() {
    assert_eq!(vague_lines("/// What is sent.\nfn f() {\n    // So many bytes.\n}"), [1, 3]);
    assert_eq!(vague_lines("//! Links.\n//!\n//! Who waits.\n//! # Errors\n//! Those."), [3, 5]);
    assert!(vague_lines("// Offsets only grow.\n// That is checked.\nWhat::new();").is_empty());
}
