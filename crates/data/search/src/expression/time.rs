//! The Gregorian calendar in UTC, and the patterns of C's `strftime` and `strptime` in English.

/// The seconds of a day.
pub(super) const DAY: i64 = 86_400;
/// The seconds from 1970 at most, in either direction. That is about 300 million years.
const UNIX_MAX: f64 = 1e16;
/// The bytes of a pattern or a formatted time at most, as in Redis.
const TEXT_MAX: usize = 1023;

const WEEKDAYS: [&str; 7] =
    ["Sunday", "Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday"];
const MONTHS: [&str; 12] = [
    "January",
    "February",
    "March",
    "April",
    "May",
    "June",
    "July",
    "August",
    "September",
    "October",
    "November",
    "December",
];

/// A Unix time in seconds, and its date. Months and days count from 1.
pub(super) struct Time {
    pub(super) unix: i64,
    pub(super) year: i64,
    pub(super) month: i64,
    pub(super) day: i64,
}

/// The days from January 1, 1970 to a date.
pub(super) fn days_since_epoch(year: i64, month: i64, day: i64) -> i64 {
    // In a year that begins in March, the leap day is the last.
    let year = if month <= 2 { year - 1 } else { year };
    let leap_days = year.div_euclid(4) - year.div_euclid(100) + year.div_euclid(400);
    let since_march = (153 * ((month + 9) % 12) + 2) / 5 + day - 1;
    year * 365 + leap_days + since_march - 719_468
}

impl Time {
    pub(super) fn of(seconds: f64) -> Option<Time> {
        if !(-UNIX_MAX..=UNIX_MAX).contains(&seconds) {
            return None;
        }
        let unix = seconds as i64;
        let days = unix.div_euclid(DAY);
        // 400 years have 146,097 days. The estimate is off by one year at most.
        let estimate = 1970 + (days * 400).div_euclid(146_097);
        let year = (estimate - 1..=estimate + 1).rfind(|&it| days_since_epoch(it, 1, 1) <= days)?;
        let month = (1..=12).rfind(|&month| days_since_epoch(year, month, 1) <= days)?;
        Some(Time { unix, year, month, day: days - days_since_epoch(year, month, 1) + 1 })
    }

    /// Sunday is 0.
    pub(super) fn weekday(&self) -> i64 {
        (self.unix.div_euclid(DAY) + 4).rem_euclid(7)
    }

    /// January 1 is 0.
    pub(super) fn day_of_year(&self) -> i64 {
        self.unix.div_euclid(DAY) - days_since_epoch(self.year, 1, 1)
    }

    /// The Thursday of its week, which decides the week's year and number in ISO 8601.
    fn thursday(&self) -> Option<Time> {
        Time::of((self.unix + (3 - (self.weekday() + 6) % 7) * DAY) as f64)
    }

    /// Its text, unless that is empty or too long. An unknown conversion stands for itself.
    pub(super) fn format(&self, pattern: &[u8]) -> Option<Vec<u8>> {
        let mut text = Vec::new();
        for item in items(pattern)? {
            match item {
                Item::Byte(byte) => text.push(byte),
                Item::Conversion(conversion) => match self.convert(conversion.letter) {
                    Some(plain) => text.extend(conversion.styled(plain).into_bytes()),
                    None => text.extend(conversion.written),
                },
            }
            if text.len() > TEXT_MAX {
                return None;
            }
        }
        (!text.is_empty()).then_some(text)
    }

    fn convert(&self, letter: u8) -> Option<String> {
        let two = |number: i64| format!("{number:02}");
        let hour = self.unix.rem_euclid(DAY) / 3600;
        let since_monday = (self.weekday() + 6) % 7;
        let weekday = WEEKDAYS[self.weekday() as usize];
        let month = MONTHS[self.month as usize - 1];
        Some(match letter {
            b'a' => weekday[..3].into(),
            b'A' => weekday.into(),
            b'b' | b'h' => month[..3].into(),
            b'B' => month.into(),
            b'C' => two(self.year.div_euclid(100)),
            b'd' => two(self.day),
            b'e' => format!("{:2}", self.day),
            b'g' => two(self.thursday()?.year.rem_euclid(100)),
            b'G' => self.thursday()?.year.to_string(),
            b'H' => two(hour),
            b'I' => two((hour + 11) % 12 + 1),
            b'j' => format!("{:03}", self.day_of_year() + 1),
            b'k' => format!("{hour:2}"),
            b'l' => format!("{:2}", (hour + 11) % 12 + 1),
            b'm' => two(self.month),
            b'M' => two(self.unix.rem_euclid(3600) / 60),
            b'p' => (if hour < 12 { "AM" } else { "PM" }).into(),
            b'P' => (if hour < 12 { "am" } else { "pm" }).into(),
            b's' => self.unix.to_string(),
            b'S' => two(self.unix.rem_euclid(60)),
            b'u' => (since_monday + 1).to_string(),
            b'U' => two((self.day_of_year() + 7 - self.weekday()) / 7),
            b'V' => two(self.thursday()?.day_of_year() / 7 + 1),
            b'w' => self.weekday().to_string(),
            b'W' => two((self.day_of_year() + 7 - since_monday) / 7),
            b'y' => two(self.year.rem_euclid(100)),
            b'Y' => self.year.to_string(),
            b'z' => "+0000".into(),
            b'Z' => "GMT".into(),
            b'%' => "%".into(),
            b'n' => "\n".into(),
            b't' => "\t".into(),
            _ => String::from_utf8(self.format(abbreviated(letter)?)?).ok()?,
        })
    }
}

enum Item<'a> {
    Byte(u8),
    Conversion(Conversion<'a>),
}

/// `%`, the flags and the width of the GNU C library, and a letter.
struct Conversion<'a> {
    written: &'a [u8],
    flags: &'a [u8],
    width: usize,
    letter: u8,
}

impl Conversion<'_> {
    /// Applies the flags and the width to the usual text.
    fn styled(&self, plain: String) -> String {
        let padding = self.flags.iter().rfind(|flag| b"-_0".contains(flag));
        let has = |flag: u8| self.flags.contains(&flag);
        let width = self.width;
        if b"CdegGHIjklmMsSuUVwWyY".contains(&self.letter)
            && let Ok(number) = plain.trim_start().parse::<i64>()
        {
            let usual = width.max(plain.len());
            return match padding {
                Some(b'-') => format!("{number:width$}"),
                Some(b'_') => format!("{number:usual$}"),
                None if b"ekls".contains(&self.letter) => format!("{number:usual$}"),
                _ => format!("{number:0usual$}"),
            };
        }
        let text = match self.letter {
            b'p' | b'Z' if has(b'#') => plain.to_ascii_lowercase(),
            b'a' | b'A' | b'b' | b'B' | b'h' if has(b'#') => plain.to_ascii_uppercase(),
            letter if has(b'^') && letter != b'P' => plain.to_ascii_uppercase(),
            _ => plain,
        };
        if padding == Some(&b'0') { format!("{text:0>width$}") } else { format!("{text:>width$}") }
    }
}

/// The pattern that a conversion such as `%F` stands for.
fn abbreviated(letter: u8) -> Option<&'static [u8]> {
    Some(match letter {
        b'c' => b"%a %b %e %H:%M:%S %Y",
        b'D' | b'x' => b"%m/%d/%y",
        b'F' => b"%Y-%m-%d",
        b'r' => b"%I:%M:%S %p",
        b'R' => b"%H:%M",
        b'T' | b'X' => b"%H:%M:%S",
        _ => return None,
    })
}

/// The items of a pattern. The modifiers `E` and `O` change nothing in English.
fn items(mut pattern: &[u8]) -> Option<Vec<Item<'_>>> {
    if pattern.len() > TEXT_MAX {
        return None;
    }
    let mut all = Vec::new();
    while let Some((&byte, mut rest)) = pattern.split_first() {
        if byte == b'%' {
            let mut take = |set: &[u8]| {
                let len = rest.iter().take_while(|byte| set.contains(byte)).count();
                rest.split_off(..len).unwrap_or_default()
            };
            let (flags, digits, _) = (take(b"-_0^#"), take(b"0123456789"), take(b"EO"));
            let digit = |width: usize, digit: &u8| 10 * width + usize::from(digit - b'0');
            let width = digits.iter().fold(0, |width, it| digit(width, it).min(TEXT_MAX + 1));
            let letter = rest.split_off_first().copied().unwrap_or(0);
            let written = &pattern[..pattern.len() - rest.len()];
            all.push(Item::Conversion(Conversion { written, flags, width, letter }));
        } else {
            all.push(Item::Byte(byte));
        }
        pattern = rest;
    }
    Some(all)
}

/// The Unix time that the beginning of a text spells. What the pattern lacks is zero, as in C: the
/// year is 1900, and the day is the one before the first of the month.
pub(super) fn parse(text: &[u8], pattern: &[u8]) -> Option<i64> {
    let mut reader = Reader { text, year: 1900, month: 1, ..Reader::default() };
    reader.read(pattern)?;
    if reader.unix.is_some() {
        return reader.unix;
    }
    let hour = reader.hour_of_12.map_or(reader.hour, |hour| hour % 12 + 12 * reader.half);
    let days = days_since_epoch(reader.year, reader.month, reader.day);
    Some(days * DAY + hour * 3600 + reader.minute * 60 + reader.second)
}

/// The rest of a text, and what has been read of it.
#[derive(Default)]
struct Reader<'a> {
    text: &'a [u8],
    year: i64,
    month: i64,
    day: i64,
    hour: i64,
    hour_of_12: Option<i64>,
    /// 1 in the afternoon.
    half: i64,
    minute: i64,
    second: i64,
    /// The value of `%s`, which overrides all else.
    unix: Option<i64>,
}

impl Reader<'_> {
    /// As in C, flags and widths are skipped.
    fn read(&mut self, pattern: &[u8]) -> Option<()> {
        for item in items(pattern)? {
            match item {
                Item::Byte(byte) if byte.is_ascii_whitespace() => self.convert(b'n')?,
                Item::Byte(byte) => self.text = self.text.strip_prefix(&[byte])?,
                Item::Conversion(conversion) => self.convert(conversion.letter)?,
            }
        }
        Some(())
    }

    fn convert(&mut self, letter: u8) -> Option<()> {
        match letter {
            b'a' | b'A' => _ = self.name(&WEEKDAYS)?,
            b'b' | b'B' | b'h' => self.month = self.name(&MONTHS)? + 1,
            b'd' | b'e' => self.day = self.number(2, 1, 31)?,
            b'H' | b'k' => self.hour = self.number(2, 0, 23)?,
            b'I' | b'l' => self.hour_of_12 = Some(self.number(2, 1, 12)?),
            b'j' => {
                self.month = 1;
                self.day = self.number(3, 1, 366)?;
            }
            b'm' => self.month = self.number(2, 1, 12)?,
            b'M' => self.minute = self.number(2, 0, 59)?,
            b'p' => self.half = self.name(&["AM", "PM"])?,
            b'S' => self.second = self.number(2, 0, 61)?,
            b'y' => self.year = 1969 + (self.number(2, 0, 99)? + 31) % 100,
            b'Y' => self.year = self.number(4, 0, 9999)?,
            // Redis reads a time zone, but does not apply it.
            b'z' | b'Z' => {
                let zone = self.text.trim_ascii_start();
                self.text = &zone[zone.iter().take_while(|it| !it.is_ascii_whitespace()).count()..];
            }
            b's' => self.unix = Some(self.number(16, 0, UNIX_MAX as i64)?),
            b'%' => self.text = self.text.strip_prefix(b"%")?,
            b'n' | b't' => self.text = self.text.trim_ascii_start(),
            _ => self.read(abbreviated(letter)?)?,
        }
        Some(())
    }

    fn number(&mut self, digits_max: usize, min: i64, max: i64) -> Option<i64> {
        let text = self.text.trim_ascii_start();
        let len = text.iter().take(digits_max).take_while(|byte| byte.is_ascii_digit()).count();
        self.text = &text[len..];
        crate::args::integer(&text[..len]).filter(|number| (min..=max).contains(number))
    }

    /// The position of the name that follows, in full or as its first three letters.
    fn name(&mut self, names: &[&str]) -> Option<i64> {
        for (position, name) in (0..).zip(names) {
            for name in [name, &name[..name.len().min(3)]] {
                if self.text.get(..name.len()).is_some_and(|text| crate::args::is(text, name)) {
                    self.text = &self.text[name.len()..];
                    return Some(position);
                }
            }
        }
        None
    }
}
