//! The formats of `squeue` and `sinfo`, such as `%.18i %j`.

use crate::error::Error;
use std::{borrow::Cow, fmt::Write as _};

const MAX_WIDTH: usize = 4_096;

/// Something that a command can print of each `T`.
pub(crate) struct Field<T> {
    pub(crate) letter: char,
    /// For `--Format`.
    pub(crate) name: &'static str,
    pub(crate) header: &'static str,
    pub(crate) value: fn(&T) -> String,
}

pub(crate) struct Column<T: 'static> {
    pub(crate) field: &'static Field<T>,
    /// 0: as wide as the value.
    pub(crate) width: usize,
    is_right: bool,
    suffix: String,
}

pub(crate) struct Format<T: 'static> {
    prefix: String,
    pub(crate) columns: Vec<Column<T>>,
}

/// A user's text must not look like another row or column to a program that reads the output.
pub(crate) fn one_cell(text: &str) -> Cow<'_, str> {
    let is_special = |it: char| it.is_control() || matches!(it, '|' | '\u{2028}' | '\u{2029}');
    if text.contains(is_special) { text.replace(is_special, "_").into() } else { text.into() }
}

/// `.18` and what follows.
fn size(text: &str) -> (bool, usize, &str) {
    let digits = text.strip_prefix('.').unwrap_or(text);
    let (width, rest) =
        digits.split_at(digits.find(|it: char| !it.is_ascii_digit()).unwrap_or(digits.len()));
    (text.starts_with('.'), width.parse().unwrap_or(0).min(MAX_WIDTH), rest)
}

impl<T> Format<T> {
    pub(crate) fn parse(format: &str, fields: &'static [Field<T>]) -> Result<Self, Error> {
        let mut parts = format.split('%');
        let prefix = parts.next().unwrap_or_default().to_owned();
        let columns = parts.map(|part| {
            let (is_right, width, rest) = size(part);
            let field =
                fields.iter().find(|field| rest.starts_with(field.letter)).ok_or_else(|| {
                    let known: String =
                        fields.iter().map(|field| format!(" %{}", field.letter)).collect();
                    Error::Usage(format!(
                        "Invalid format specification: %{part}; Headroom knows{known}"
                    ))
                })?;
            Ok(Column { field, width, is_right, suffix: rest[1..].to_owned() })
        });
        Ok(Self { prefix, columns: columns.collect::<Result<_, Error>>()? })
    }

    /// `--Format=jobid:.8,name`.
    pub(crate) fn parse_long(format: &str, fields: &'static [Field<T>]) -> Result<Self, Error> {
        let columns = format.split(',').map(|part| {
            let (name, layout) = part.split_once(':').unwrap_or((part, "20"));
            let field = fields.iter().find(|field| field.name.eq_ignore_ascii_case(name));
            let field = field
                .ok_or_else(|| Error::Usage(format!("Invalid format specification: {name}")))?;
            let (is_right, width, suffix) = size(layout);
            Ok(Column { field, width, is_right, suffix: suffix.to_owned() })
        });
        Ok(Self { prefix: String::new(), columns: columns.collect::<Result<_, Error>>()? })
    }

    pub(crate) fn has(&self, letters: &str) -> bool {
        self.columns.iter().any(|column| letters.contains(column.field.letter))
    }

    pub(crate) fn header(&self, out: &mut String) {
        self.line(out, |field| field.header.to_owned());
    }

    pub(crate) fn row(&self, out: &mut String, of: &T) {
        self.line(out, |field| (field.value)(of));
    }

    fn line(&self, out: &mut String, value: impl Fn(&Field<T>) -> String) {
        out.push_str(&self.prefix);
        for Column { field, width, is_right, suffix } in &self.columns {
            let value = value(field);
            let value = one_cell(&value);
            let _ = match (*width, is_right) {
                (0, _) => out.write_str(&value),
                (width, true) => write!(out, "{value:>width$.width$}"),
                (width, false) => write!(out, "{value:<width$.width$}"),
            };
            out.push_str(suffix);
        }
        out.push('\n');
    }
}
