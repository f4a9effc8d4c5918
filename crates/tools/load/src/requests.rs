//! Requests, built once and then only given other numbers.
//!
//! A batch is one buffer of whole commands. Between sends only the twelve digits of each number
//! change, so that making a batch costs a few nanoseconds for each command. Batches whose commands,
//! values or hash tags differ from time to time are written again, into the same buffer.

use std::cell::OnceCell;
use std::sync::Arc;

use tessera_slot::{Slot, SlotSet};

use super::again::{Next, Unit};
use super::keys::{Keys, Random};

/// Digits of a number.
const DIGITS: usize = 12;

/// How many numbers are tried to find a key of the right node.
const TRIES_MAX: usize = 1 << 20;

/// A command with places for what changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Template {
    words: Vec<Vec<Piece>>,
    /// The word that chooses the node; `None`: any node will do.
    key: Option<usize>,
    /// Sent as a line, without lengths.
    is_line: bool,
}

/// A part of a word.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Piece {
    Text(Vec<u8>),
    Number(Number),
    /// A value, of one of the wanted sizes.
    Value,
    /// The hash tag of a slot of the node.
    Tag,
}

/// The source of a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Number {
    /// From the command's own number: divided by one, and the rest of a division by the other.
    Own { over: u64, below: u64 },
    /// Like keys, but another one each time.
    Another,
    /// One that the sequence has in common.
    Shared(usize),
    /// Random, below this.
    Random(u64),
}

/// The placeholders that are expanded in a user's command.
#[derive(Clone, Copy, Debug, Default)]
pub struct Places {
    /// `__rand_int__` and `__rand_1st__` to `__rand_9th__` are numbers of keys.
    pub numbers: bool,
    /// `{tag}` is the hash tag of a slot.
    pub tags: bool,
}

/// The words that stand for shared numbers.
const SHARED: [&str; 9] = [
    "__rand_1st__",
    "__rand_2nd__",
    "__rand_3rd__",
    "__rand_4th__",
    "__rand_5th__",
    "__rand_6th__",
    "__rand_7th__",
    "__rand_8th__",
    "__rand_9th__",
];

impl Template {
    /// Reads words with spaces between them. A word may end in a place: `{n}` is the number of the
    /// key, `{n/100}` and `{n%100}` are made of it, `{100}` is a random number below 100, and
    /// `{x64}` stands for 64 bytes. Numbers have twelve digits. A hash tag may precede a place.
    ///
    /// # Errors
    /// If a place is none of these, or not at the end of its word.
    pub fn parse(text: &str) -> Result<Template, TemplateError> {
        let words: Vec<_> = text.split(' ').map(parse_word).collect::<Result<_, _>>()?;
        let key = Some(1).filter(|&key| key < words.len());
        Ok(Template { words, key, is_line: false })
    }

    /// A command in redis-benchmark's words: `__data__` is a value, and others as `places` says.
    pub fn of_words<W: AsRef<[u8]>>(words: &[W], places: Places) -> Template {
        let words = words.iter().map(|word| pieces(word.as_ref(), places)).collect();
        Template { words, key: None, is_line: false }
    }

    /// A line that is sent as it is.
    pub fn line(text: &str) -> Template {
        let words = vec![vec![Piece::Text(format!("{text}\r\n").into_bytes())]];
        Template { words, key: None, is_line: true }
    }

    /// The same with the number of the word that chooses the node. `None`: it cannot go to every
    /// node, since that word is always the same.
    pub fn with_key(mut self, key: usize) -> Option<Template> {
        let word = self.words.get(key)?;
        if !word.contains(&Piece::Tag) {
            word.iter().find(|piece| matches!(piece, Piece::Number(_)))?;
            self.key = Some(key);
        }
        Some(self)
    }

    fn has(&self, piece: &Piece) -> bool {
        self.words.iter().any(|word| word.contains(piece))
    }
}

/// Why a word of a template is invalid. Each variant has the word.
#[derive(Debug, thiserror::Error)]
pub enum TemplateError {
    /// The word has a `{`, but does not end in `}`.
    #[error("{0}: a place ends its word")]
    Unclosed(String),
    /// The divisor or the range of a number is invalid.
    #[error("{0}: not a count above 0")]
    NotPositive(String),
    /// The length of a filling is invalid.
    #[error("{0}: not a count")]
    NotACount(String),
}

fn parse_word(word: &str) -> Result<Vec<Piece>, TemplateError> {
    let Some((text, place)) = word.rsplit_once('{') else {
        return Ok(vec![Piece::Text(word.into())]);
    };
    let place = place.strip_suffix('}').ok_or_else(|| TemplateError::Unclosed(word.to_owned()))?;
    let count = |digits: &str| match digits.parse::<u64>() {
        Ok(count) if count > 0 => Ok(count),
        _ => Err(TemplateError::NotPositive(word.to_owned())),
    };
    let number = match place {
        "n" => Number::Own { over: 1, below: u64::MAX },
        place => match place.split_at(place.len().min(2)) {
            ("n/", over) => Number::Own { over: count(over)?, below: u64::MAX },
            ("n%", below) => Number::Own { over: 1, below: count(below)? },
            _ => match place.strip_prefix('x') {
                Some(fill) => {
                    let fill =
                        fill.parse().map_err(|_| TemplateError::NotACount(word.to_owned()))?;
                    return Ok(vec![Piece::Text([text.as_bytes(), &vec![b'x'; fill]].concat())]);
                }
                None => Number::Random(count(place)?),
            },
        },
    };
    Ok(vec![Piece::Text(text.into()), Piece::Number(number)])
}

/// Cuts a user's word at what stands for something else.
fn pieces(word: &[u8], places: Places) -> Vec<Piece> {
    let mut known: Vec<(&[u8], Vec<Piece>)> = vec![(b"__data__", vec![Piece::Value])];
    if places.numbers {
        known.push((b"__rand_int__", vec![Piece::Number(Number::Another)]));
        let shared = SHARED.iter().enumerate();
        known.extend(
            shared.map(|(at, name)| (name.as_bytes(), vec![Piece::Number(Number::Shared(at))])),
        );
    }
    if places.tags {
        let braces = [b"{", b"}"].map(|brace| Piece::Text(brace.to_vec()));
        let [open, close] = braces;
        known.push((b"{tag}", vec![open, Piece::Tag, close]));
    }
    let (mut found, mut text, mut rest) = (Vec::new(), Vec::new(), word);
    while let Some((&first, after)) = rest.split_first() {
        match known.iter().find(|(name, _)| rest.starts_with(name)) {
            Some((name, pieces)) => {
                found.push(Piece::Text(std::mem::take(&mut text)));
                found.extend(pieces.iter().cloned());
                rest = &rest[name.len()..];
            }
            None => {
                text.push(first);
                rest = after;
            }
        }
    }
    found.push(Piece::Text(text));
    found
}

/// The description from which all connections build their batches.
#[derive(Debug)]
pub(crate) struct Recipe {
    /// The commands: a sequence, or those to choose from.
    templates: Vec<Template>,
    /// To choose one: how often each comes. Empty: all in turn.
    weights: Vec<u64>,
    /// Commands of a batch.
    pipeline: usize,
    /// Commands that belong together.
    sequence: usize,
    /// The smallest and the largest value, in bytes.
    sizes: (usize, usize),
    /// The bytes that values are made of.
    filling: Vec<u8>,
    /// Whether all batches have the same bytes, but for numbers.
    is_fixed: bool,
}

impl Recipe {
    /// Describes batches of `pipeline` commands. Templates are taken in turn, or at random by
    /// weight. Value sizes lie between the two bounds given.
    pub(crate) fn new(
        templates: &[Template],
        weights: &[u64],
        pipeline: usize,
        sizes: (usize, usize),
    ) -> Recipe {
        let changes =
            |one: &Template| one.has(&Piece::Tag) || (sizes.0 != sizes.1 && one.has(&Piece::Value));
        let has_values = templates.iter().any(|template| template.has(&Piece::Value));
        let mut letters = Random::new(0);
        let letter = |_| b'A' + letters.below(26) as u8;
        Recipe {
            templates: templates.to_vec(),
            weights: weights.to_vec(),
            pipeline,
            sequence: if weights.is_empty() { templates.len().max(1) } else { 1 },
            sizes,
            filling: (0..if has_values { sizes.1 } else { 0 }).map(letter).collect(),
            is_fixed: weights.is_empty() && !templates.iter().any(changes),
        }
    }

    /// One of the commands by weight.
    fn choose(&self, random: &mut Random) -> usize {
        let mut drawn = random.below(self.weights.iter().sum());
        let is_it = |weight: &u64| {
            let is_it = drawn < *weight;
            drawn = drawn.saturating_sub(*weight);
            is_it
        };
        self.weights.iter().position(is_it).unwrap_or_default()
    }
}

/// A command in the buffer of a batch.
#[derive(Clone, Copy, Debug, Default)]
struct Command {
    /// Where its bytes end.
    end: usize,
    /// Where its numbers end in the list of all.
    numbers: usize,
    /// The bytes that choose the node; nothing: any node will do.
    key: Option<(usize, usize)>,
}

/// None of the keys belong to the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct NoKey;

/// A buffer of commands whose numbers can be changed in place.
#[derive(Debug)]
pub(crate) struct Batch {
    recipe: Arc<Recipe>,
    /// The slots of the node; `None`: all. Their list is made only if tags are drawn from it, since
    /// each new map of the slots renews it for all connections.
    slots: Option<(SlotSet, OnceCell<Vec<Slot>>)>,
    bytes: Vec<u8>,
    commands: Vec<Command>,
    numbers: Vec<(usize, Number)>,
    random: Random,
}

impl Batch {
    /// A seed gives the same random numbers again.
    pub(crate) fn new(recipe: &Arc<Recipe>, slots: Option<&SlotSet>, seed: u64) -> Batch {
        let mut batch = Batch {
            recipe: Arc::clone(recipe),
            slots: None,
            bytes: Vec::new(),
            commands: Vec::new(),
            numbers: Vec::new(),
            random: Random::new(seed),
        };
        batch.serve(slots);
        batch.write();
        batch
    }

    /// Writes all commands again.
    fn write(&mut self) {
        let recipe = Arc::clone(&self.recipe);
        self.bytes.clear();
        self.commands.clear();
        self.numbers.clear();
        let mut tag = "";
        // Without templates the connections are all that is wanted.
        let commands = if recipe.templates.is_empty() { 0 } else { recipe.pipeline };
        for at in 0..commands {
            if at % recipe.sequence == 0 {
                tag = self.any_slot().tag();
            }
            let template = if recipe.weights.is_empty() {
                at % recipe.templates.len()
            } else {
                recipe.choose(&mut self.random)
            };
            self.add(&recipe, &recipe.templates[template], tag);
        }
    }

    fn any_slot(&mut self) -> Slot {
        match &self.slots {
            Some((slots, list)) => {
                let list = list.get_or_init(|| slots.iter().collect());
                list[self.random.below(list.len() as u64) as usize]
            }
            None => Slot::from_low_bits(self.random.below(1 << 14) as u16),
        }
    }

    fn add(&mut self, recipe: &Recipe, template: &Template, tag: &str) {
        if !template.is_line {
            self.header(b'*', template.words.len());
        }
        let mut key = None;
        for (at, word) in template.words.iter().enumerate() {
            let size = match recipe.sizes {
                (least, most) if least < most => {
                    least + self.random.below((most - least) as u64 + 1) as usize
                }
                (size, _) => size,
            };
            if !template.is_line {
                let length = |piece: &Piece| match piece {
                    Piece::Text(text) => text.len(),
                    Piece::Number(_) => DIGITS,
                    Piece::Value => size,
                    Piece::Tag => tag.len(),
                };
                self.header(b'$', word.iter().map(length).sum());
            }
            let start = self.bytes.len();
            for piece in word {
                match piece {
                    Piece::Text(text) => self.bytes.extend_from_slice(text),
                    Piece::Number(number) => {
                        self.numbers.push((self.bytes.len(), *number));
                        self.bytes.extend_from_slice(&[b'0'; DIGITS]);
                    }
                    Piece::Value => self.bytes.extend_from_slice(&recipe.filling[..size]),
                    Piece::Tag => self.bytes.extend_from_slice(tag.as_bytes()),
                }
            }
            if template.key == Some(at) {
                key = Some((start, self.bytes.len()));
            }
            if !template.is_line {
                self.bytes.extend_from_slice(b"\r\n");
            }
        }
        self.commands.push(Command { end: self.bytes.len(), numbers: self.numbers.len(), key });
    }

    /// The line before a list of words, or before a word.
    fn header(&mut self, kind: u8, mut number: usize) {
        let (mut digits, mut at) = ([0; 20], 20);
        loop {
            at -= 1;
            digits[at] = b'0' + (number % 10) as u8;
            number /= 10;
            if number == 0 {
                break;
            }
        }
        self.bytes.push(kind);
        self.bytes.extend_from_slice(&digits[at..]);
        self.bytes.extend_from_slice(b"\r\n");
    }

    /// Gives at most `most` commands the next numbers; how many got one, which is fewer only when
    /// the keys come to an end.
    ///
    /// # Errors
    /// If no key belongs to the node.
    pub(crate) fn fill(&mut self, keys: &mut Keys, most: usize) -> Result<usize, NoKey> {
        if !self.recipe.is_fixed {
            self.write();
        }
        let sequence = self.recipe.sequence;
        let mut numbers = 0;
        for at in 0..self.commands.len().min(most) {
            let command = self.commands[at];
            let mut tries = 0;
            loop {
                if at % sequence == 0 {
                    keys.next_sequence();
                }
                if !keys.next_command() {
                    return Ok(at);
                }
                self.write_numbers(numbers..command.numbers, keys);
                if self.is_ours(command.key) {
                    break;
                }
                tries += 1;
                if tries == TRIES_MAX {
                    return Err(NoKey);
                }
            }
            numbers = command.numbers;
        }
        Ok(self.commands.len().min(most))
    }

    fn write_numbers(&mut self, places: std::ops::Range<usize>, keys: &mut Keys) {
        for &(at, number) in &self.numbers[places] {
            let number = match number {
                // Most keys need no division, which is slow.
                Number::Own { over: 1, below: u64::MAX } => keys.number(),
                Number::Own { over, below } => keys.number() / over % below,
                Number::Another => keys.draw(0),
                Number::Shared(at) => keys.shared(at),
                Number::Random(below) => self.random.below(below),
            };
            write_digits(&mut self.bytes[at..at + DIGITS], number);
        }
    }

    fn is_ours(&self, key: Option<(usize, usize)>) -> bool {
        match (&self.slots, key) {
            (Some((slots, _)), Some((start, end))) => {
                slots.contains(Slot::of_key(&self.bytes[start..end]))
            }
            _ => true,
        }
    }

    /// Takes other slots for those of the node.
    pub(super) fn serve(&mut self, slots: Option<&SlotSet>) {
        self.slots = slots.map(|slots| (slots.clone(), OnceCell::new()));
    }

    /// The first `count` commands one by one; those that belong together are one unit.
    pub(super) fn units(&self, count: usize) -> Vec<Unit> {
        let starts = std::iter::once(0).chain(self.commands.iter().map(|command| command.end));
        let ends = self.commands[..count].iter().map(|command| command.end);
        let commands: Vec<Vec<u8>> =
            starts.zip(ends).map(|(start, end)| self.bytes[start..end].to_vec()).collect();
        let units = commands.chunks(self.recipe.sequence);
        units.map(|unit| Unit { commands: unit.to_vec(), next: Next::Home }).collect()
    }

    /// The bytes of the first `count` commands.
    pub(crate) fn first(&self, count: usize) -> &[u8] {
        let end = count.checked_sub(1).map_or(0, |last| self.commands[last].end);
        &self.bytes[..end]
    }
}

/// Writes the last [`DIGITS`] digits of a number.
#[inline]
fn write_digits(place: &mut [u8], number: u64) {
    const EIGHT: u64 = 100_000_000;
    let (high, low) = match number {
        ..EIGHT => ([b'0'; 8], number),
        _ => (eight_digits(number / EIGHT % EIGHT), number % EIGHT),
    };
    place[..DIGITS - 8].copy_from_slice(&high[16 - DIGITS..]);
    place[DIGITS - 8..DIGITS].copy_from_slice(&eight_digits(low));
}

/// The digits of a number below 10^8. Each step halves all lanes of one word, and divides by a
/// multiplication.
#[inline]
fn eight_digits(number: u64) -> [u8; 8] {
    let fours = (number / 10_000) | ((number % 10_000) << 32);
    let hundreds = ((fours * 10_486) >> 20) & 0x7f_0000_007f;
    let twos = hundreds | ((fours - hundreds * 100) << 16);
    let tens = ((twos * 103) >> 10) & 0x000f_000f_000f_000f;
    (tens | ((twos - tens * 10) << 8) | u64::from_le_bytes([b'0'; 8])).to_le_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keys::{Order, Turns};

    fn parsed(lines: &[&str], pipeline: usize) -> Arc<Recipe> {
        let templates = lines.iter().map(|line| Template::parse(line).expect("a template"));
        Arc::new(Recipe::new(&templates.collect::<Vec<_>>(), &[], pipeline, (3, 3)))
    }

    fn keys(order: Order) -> Keys {
        Keys::new(order, 7, &Turns::default())
    }

    /// The words of the first commands of a batch.
    fn words(batch: &Batch, count: usize) -> Vec<String> {
        let text = String::from_utf8(batch.first(count).to_vec()).expect("letters");
        text.lines().filter(|line| !line.starts_with(['*', '$'])).map(str::to_owned).collect()
    }

    #[test]
    fn a_number_is_written_with_leading_zeros() {
        for number in (0..10_000).flat_map(|part| [part * 10_001, part * 123_456_789_123]) {
            let mut place = [0; DIGITS];
            write_digits(&mut place, number);
            assert_eq!(place, format!("{number:020}").as_bytes()[20 - DIGITS..]);
        }
    }

    #[test]
    fn a_batch_is_whole_commands() {
        let mut batch = Batch::new(&parsed(&["SET key:{n} {x3}", "GET key:{n}"], 2), None, 0);
        let mut keys = keys(Order::Once { space: 100 });
        assert_eq!(batch.fill(&mut keys, 9), Ok(2));
        assert_eq!(
            batch.first(2),
            b"*3\r\n$3\r\nSET\r\n$16\r\nkey:000000000000\r\n$3\r\nxxx\r\n\
              *2\r\n$3\r\nGET\r\n$16\r\nkey:000000000001\r\n"
        );
        assert_eq!(batch.first(0), b"");
    }

    #[test]
    fn templates_have_places() {
        let mut batch = Batch::new(&parsed(&["HSET h:{n/3} f:{n%3} {x4} {1}"], 2), None, 0);
        let mut keys = keys(Order::Once { space: 5 }).share(4, 1);
        assert_eq!(batch.fill(&mut keys, 2), Ok(1));
        assert_eq!(
            batch.first(1),
            b"*5\r\n$4\r\nHSET\r\n$14\r\nh:000000000001\r\n$14\r\nf:000000000001\r\n\
              $4\r\nxxxx\r\n$12\r\n000000000000\r\n"
        );
        for text in ["GET {", "GET {n}x", "GET {}", "GET {n/0}", "GET {x}", "GET {-1}"] {
            assert!(Template::parse(text).is_err(), "{text}");
        }
    }

    #[test]
    fn keys_once_come_to_an_end() {
        let mut batch = Batch::new(&parsed(&["GET key:{n}"], 4), None, 0);
        let mut keys = keys(Order::Once { space: 6 });
        assert_eq!(batch.fill(&mut keys, 4), Ok(4));
        assert_eq!(batch.fill(&mut keys, 4), Ok(2));
        assert!(batch.first(2).ends_with(b"key:000000000005\r\n"));
        assert_eq!(batch.fill(&mut keys, 4), Ok(0));
    }

    #[test]
    fn nodes_and_connections_share_the_keys_without_overlap() {
        let mut seen = vec![0; 1000];
        let is_low = |slot: &Slot| slot.index() < tessera_slot::SLOT_COUNT / 2;
        let (low, high): (SlotSet, SlotSet) =
            (Slot::all().filter(is_low).collect(), Slot::all().filter(|s| !is_low(s)).collect());
        let recipe = parsed(&["GET key:{n}"], 1);
        for slots in [low, high] {
            for part in 0..3 {
                let mut keys = keys(Order::Once { space: 1000 }).share(part, 3);
                let mut batch = Batch::new(&recipe, Some(&slots), 0);
                while batch.fill(&mut keys, 1) == Ok(1) {
                    let number = words(&batch, 1)[1].trim_start_matches("key:").parse::<usize>();
                    seen[number.expect("digits")] += 1;
                }
            }
        }
        assert!(seen.iter().all(|&times| times == 1));
    }

    #[test]
    fn words_of_users_stand_for_numbers_values_and_tags() {
        let places = Places { numbers: true, tags: true };
        let template = |line: &str| {
            Template::of_words(&line.split(' ').collect::<Vec<_>>(), places).with_key(1)
        };
        let set = template("SET a{tag}__rand_1st__ <__data__>").expect("a tag");
        let get = template("GET a__rand_1st__ __rand_int__").expect("numbers");
        assert!(template("GET a").is_none(), "it cannot go to every node");
        let slot = Slot::of_key(b"a000000000003");
        let slots: SlotSet = std::iter::once(slot).collect();
        // The number that the two share makes the second key fit, too.
        let recipe = Arc::new(Recipe::new(&[set, get], &[], 2, (2, 4)));
        let mut batch = Batch::new(&recipe, Some(&slots), 0);
        let mut lengths = std::collections::BTreeSet::new();
        for _ in 0..50 {
            let mut keys = keys(Order::Once { space: 5 }).share(3, 0);
            assert_eq!(batch.fill(&mut keys, 2), Ok(2));
            let words = words(&batch, 2);
            assert_eq!(words[1], format!("a{{{}}}000000000003", slot.tag()));
            assert_eq!(words[4], "a000000000003");
            lengths.insert(words[2].len());
        }
        assert_eq!(lengths, [4, 5, 6].into());
    }

    #[test]
    fn without_options_words_stay_as_they_are() {
        let set = Template::of_words(&["SET", "k{tag}__rand_int__", "v"], Places::default());
        let mut batch = Batch::new(&Arc::new(Recipe::new(&[set], &[], 1, (3, 3))), None, 0);
        assert_eq!(batch.fill(&mut keys(Order::Random { space: 9 }), 1), Ok(1));
        assert_eq!(words(&batch, 1), ["SET", "k{tag}__rand_int__", "v"]);
        let ping = Arc::new(Recipe::new(&[Template::line("PING")], &[], 2, (3, 3)));
        assert_eq!(Batch::new(&ping, None, 0).first(2), b"PING\r\nPING\r\n");
    }

    #[test]
    fn commands_are_chosen_by_weight() {
        let templates = ["A", "B"].map(|name| Template::of_words(&[name], Places::default()));
        let recipe = Arc::new(Recipe::new(&templates, &[1, 3], 4000, (3, 3)));
        let mut batch = Batch::new(&recipe, None, 0);
        assert_eq!(batch.fill(&mut keys(Order::Random { space: 1 }), 4000), Ok(4000));
        let first = words(&batch, 4000).iter().filter(|word| *word == "A").count();
        assert!((850..1150).contains(&first), "{first} of 4000");
    }
}
