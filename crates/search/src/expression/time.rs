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
                Item::Conversion(letter) => match self.convert(letter) {
                    Some(converted) => text.extend_from_slice(converted.as_bytes()),
                    None => text.extend([b'%', letter]),
                },
            }
        }
        (1..=TEXT_MAX).contains(&text.len()).then_some(text)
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
            _ => return None,
        })
    }
}

enum Item {
    Byte(u8),
    Conversion(u8),
}

/// The items of a pattern, with abbreviations such as `%F` written out.
fn items(pattern: &[u8]) -> Option<Vec<Item>> {
    if pattern.len() > TEXT_MAX {
        return None;
    }
    let mut all = Vec::new();
    let mut bytes = pattern.iter().copied();
    while let Some(byte) = bytes.next() {
        if byte != b'%' {
            all.push(Item::Byte(byte));
            continue;
        }
        match bytes.next().unwrap_or(b'%') {
            b'%' => all.push(Item::Byte(b'%')),
            b'n' => all.push(Item::Byte(b'\n')),
            b't' => all.push(Item::Byte(b'\t')),
            b'c' => all.extend(items(b"%a %b %e %H:%M:%S %Y")?),
            b'D' | b'x' => all.extend(items(b"%m/%d/%y")?),
            b'F' => all.extend(items(b"%Y-%m-%d")?),
            b'r' => all.extend(items(b"%I:%M:%S %p")?),
            b'R' => all.extend(items(b"%H:%M")?),
            b'T' | b'X' => all.extend(items(b"%H:%M:%S")?),
            letter => all.push(Item::Conversion(letter)),
        }
    }
    Some(all)
}

/// The Unix time that the beginning of a text spells. What the pattern lacks is zero, as in C: the
/// year is 1900, and the day is the one before the first of the month.
pub(super) fn parse(text: &[u8], pattern: &[u8]) -> Option<i64> {
    let mut reader = Reader { text, year: 1900, month: 1, ..Reader::default() };
    for item in items(pattern)? {
        match item {
            Item::Byte(byte) if byte.is_ascii_whitespace() => {
                reader.text = reader.text.trim_ascii_start();
            }
            Item::Byte(byte) => reader.text = reader.text.strip_prefix(&[byte])?,
            Item::Conversion(b's') => return reader.number(16, 0, UNIX_MAX as i64),
            Item::Conversion(letter) => reader.convert(letter)?,
        }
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
}

impl Reader<'_> {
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
            _ => return None,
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
