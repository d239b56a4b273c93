//! The `maintenance` section: what the coordinator repairs and patches by itself.

use super::{FieldError, file};
use jiff::civil::{Date, Time};
use jiff::tz::TimeZone;
use jiff::{Timestamp, ZonedDateTime};
use serde::{Deserialize, Serialize};

const DAYS: [&str; 7] = [
    "monday",
    "tuesday",
    "wednesday",
    "thursday",
    "friday",
    "saturday",
    "sunday",
];

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Maintenance {
    pub auto_repair: bool,
    pub window: Option<Window>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Window {
    /// As the file has it.
    pub text: String,
    pub time_zone: Option<String>,
    /// The days on which it opens, from Monday.
    days: [bool; 7],
    opens: Time,
    /// On the next day, unless it is after `opens`.
    closes: Time,
}

impl Default for Maintenance {
    fn default() -> Self {
        Maintenance {
            auto_repair: true,
            window: None,
        }
    }
}

impl Window {
    /// When the window closes, if it is open now.
    pub fn end_if_open(&self, now_ms: u64) -> Option<u64> {
        let zone = zone(self.time_zone.as_deref())?;
        let now = Timestamp::from_millisecond(now_ms.try_into().ok()?)
            .ok()?
            .to_zoned_datetime(zone.clone());
        let at = |day: Date, time| day.to_datetime(time).to_zoned_datetime(zone.clone()).ok();
        let end_of = |day: Date| -> Option<ZonedDateTime> {
            let end = at(
                if self.closes > self.opens {
                    day
                } else {
                    day.tomorrow().ok()?
                },
                self.closes,
            )?;
            let opens_that_day =
                self.days[usize::try_from(day.weekday().to_monday_zero_offset()).ok()?];
            (opens_that_day && at(day, self.opens)? <= now && now < end).then_some(end)
        };
        let end = end_of(now.date()).or_else(|| end_of(now.date().yesterday().ok()?))?;
        end.timestamp().as_millisecond().try_into().ok()
    }
}

pub fn resolve(section: &file::Maintenance) -> Result<Maintenance, FieldError> {
    if zone(section.time_zone.as_deref()).is_none() {
        let name = section.time_zone.as_deref().unwrap_or_default();
        return Err((
            "maintenance.timeZone",
            format!(
                "{name:?} is not a time zone that the package tzdata has, such as Europe/Berlin"
            ),
        ));
    }
    let window = |text: &String| {
        let what = format!(
            "{text:?} is not a window such as \"02:00-06:00\", \"Sat,Sun 02:00-06:00\" or \"Mon-Fri 22:00-04:00\""
        );
        parse(text, section.time_zone.clone()).ok_or(("maintenance.window", what))
    };
    Ok(Maintenance {
        auto_repair: section.auto_repair.unwrap_or(true),
        window: section.window.as_ref().map(window).transpose()?,
    })
}

fn zone(name: Option<&str>) -> Option<TimeZone> {
    name.map_or(Some(TimeZone::UTC), |it| TimeZone::get(it).ok())
}

fn parse(text: &str, time_zone: Option<String>) -> Option<Window> {
    let compact = text.to_lowercase().replace(' ', "");
    let (names, hours) = compact.split_at(compact.find(|it: char| it.is_ascii_digit())?);
    let mut days = [names.is_empty(); 7];
    for range in names.split_terminator(',') {
        let day = |name: &str| {
            DAYS.iter()
                .position(|it| name.len() >= 3 && it.starts_with(name))
        };
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        let first = day(first)?;
        let last = day(last)?;
        (0..=(last + 7 - first) % 7).for_each(|it| days[(first + it) % 7] = true);
    }
    let time = |text: &str| {
        let (hour, minute) = text
            .replace("24:00", "0:00")
            .split_once(':')
            .map(|it| (it.0.parse(), it.1.parse()))?;
        Time::new(hour.ok()?, minute.ok()?, 0, 0).ok()
    };
    let (opens, closes) = hours.split_once('-')?;
    Some(Window {
        text: text.to_owned(),
        time_zone,
        days,
        opens: time(opens)?,
        closes: time(closes)?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_window_is_open_from_its_start_until_its_end() {
        let ms = |time: &str| {
            u64::try_from(
                format!("2027-01-{time}:00Z")
                    .parse::<Timestamp>()
                    .unwrap()
                    .as_millisecond(),
            )
            .unwrap()
        };
        // The 1st is a Friday.
        for (text, now, end) in [
            ("02:00-06:00", "05T02:00", Some("05T06:00")),
            ("02:00-06:00", "05T06:00", None),
            ("Sat, Sunday 2:00 - 6:00", "03T03:00", Some("03T06:00")),
            ("Sat,Sun 02:00-06:00", "04T03:00", None),
            ("Mon-Fri 22:00-04:00", "02T03:00", Some("02T04:00")),
            ("Mon-Fri 22:00-04:00", "02T23:00", None),
            ("Sat-Mon 00:00-24:00", "04T23:00", Some("05T00:00")),
        ] {
            assert_eq!(
                parse(text, None).unwrap().end_if_open(ms(now)),
                end.map(ms),
                "{text} at {now}"
            );
        }
        for text in [
            "",
            "Sat",
            "S 02:00-06:00",
            "02:00",
            "25:00-26:00",
            "0 2 * * 6",
        ] {
            assert_eq!(parse(text, None), None, "{text}");
        }
    }
}
