//! Options as getopt_long(3) reads them: `-n1`, `-hr`, `--mem 1G`, `--mem=1G`, and shortened long names.

use crate::error::Error;
use std::ffi::OsString;

/// The options of a command, separated by white space. Each has its names, separated by commas, then `=` if it needs a
/// value, or `?` if `=VALUE` may follow. The first name stands for all.
pub(crate) type Table = &'static str;

#[derive(Debug, Default)]
pub(crate) struct Options {
    /// In their order, each with its value or an empty one.
    pub(crate) given: Vec<(&'static str, String)>,
    pub(crate) operands: Vec<OsString>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Operands {
    Anywhere,
    /// The first one is a program, and all that follows is its own.
    Last,
}

pub(crate) fn names(entry: &'static str) -> impl Iterator<Item = &'static str> {
    entry.trim_end_matches(['=', '?']).split(',')
}

pub(crate) fn has(table: Table, name: &str) -> bool {
    table.split_whitespace().any(|entry| names(entry).next() == Some(name))
}

fn find_long(entries: &[&'static str], name: &str) -> Result<&'static str, Error> {
    let matching = |is_meant: &dyn Fn(&str) -> bool| -> Vec<_> {
        entries
            .iter()
            .copied()
            .filter(|it| names(it).any(|it| it.len() > 1 && is_meant(it)))
            .collect()
    };
    match (&matching(&|it| it == name)[..], &matching(&|it| it.starts_with(name))[..]) {
        ([entry, ..], _) | ([], [entry]) => Ok(entry),
        (_, []) => {
            Err(Error::UnknownOption(format!("unrecognized option '--{}'", name.escape_debug())))
        }
        _ => Err(Error::UnknownOption(format!("option '--{name}' is ambiguous"))),
    }
}

impl Options {
    pub(crate) fn parse(
        tables: &[Table],
        arguments: &[OsString],
        operands: Operands,
    ) -> Result<Self, Error> {
        let entries: Vec<_> = tables.iter().flat_map(|table| table.split_whitespace()).collect();
        let (mut options, mut rest) = (Self::default(), arguments.iter());
        while let Some(argument) = rest.next() {
            if argument == "--" {
                break;
            }
            if argument.len() < 2 || !argument.as_encoded_bytes().starts_with(b"-") {
                options.operands.push(argument.clone());
                match operands {
                    Operands::Anywhere => continue,
                    Operands::Last => break,
                }
            }
            let word = text(argument)?;
            match word.strip_prefix("--") {
                Some(long) => {
                    let (name, value) =
                        long.split_once('=').map_or((long, None), |(a, b)| (a, Some(b)));
                    options.add(find_long(&entries, name)?, value, &mut rest)?;
                }
                None => options.add_letters(&entries, &word[1..], &mut rest)?,
            }
        }
        options.operands.extend(rest.cloned());
        Ok(options)
    }

    fn add_letters<'a>(
        &mut self,
        entries: &[&'static str],
        mut letters: &str,
        rest: &mut impl Iterator<Item = &'a OsString>,
    ) -> Result<(), Error> {
        while !letters.is_empty() {
            let (letter, after) = letters.split_at(letters.ceil_char_boundary(1));
            let entry = entries.iter().find(|entry| names(entry).any(|name| name == letter));
            let unknown =
                || Error::UnknownOption(format!("invalid option -- '{}'", letter.escape_debug()));
            let entry = entry.ok_or_else(unknown)?;
            if entry.ends_with(['=', '?']) {
                return self.add(entry, Some(after).filter(|it| !it.is_empty()), rest);
            }
            self.add(entry, None, rest)?;
            letters = after;
        }
        Ok(())
    }

    fn add<'a>(
        &mut self,
        entry: &'static str,
        attached: Option<&str>,
        rest: &mut impl Iterator<Item = &'a OsString>,
    ) -> Result<(), Error> {
        let name = names(entry).next().unwrap_or_default();
        let wrong = |problem| Error::UnknownOption(format!("option '--{name}' {problem}"));
        let value = match attached {
            Some(_) if !entry.ends_with(['=', '?']) => {
                return Err(wrong("doesn't allow an argument"));
            }
            None if entry.ends_with('=') => {
                text(rest.next().ok_or_else(|| wrong("requires an argument"))?)?
            }
            value => value.unwrap_or_default(),
        };
        self.given.push((name, value.to_owned()));
        Ok(())
    }

    /// The last value counts.
    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        self.given.iter().rev().find(|(given, _)| *given == name).map(|(_, value)| value.as_str())
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        self.get(name).is_some()
    }

    /// All values of an option that takes a list.
    pub(crate) fn list(&self, name: &str) -> Vec<&str> {
        let values = self.given.iter().filter(|(given, _)| *given == name);
        values.flat_map(|(_, value)| split_list(value)).collect()
    }

    pub(crate) fn operand_texts(&self) -> Result<Vec<&str>, Error> {
        self.operands.iter().map(text).collect()
    }
}

/// Splits at commas outside of brackets.
pub(crate) fn split_list(list: &str) -> impl Iterator<Item = &str> {
    let mut is_inside = false;
    let parts = list.split(move |letter| {
        is_inside = letter == '[' || is_inside && letter != ']';
        letter == ',' && !is_inside
    });
    parts.map(str::trim).filter(|part| !part.is_empty())
}

fn text(argument: &OsString) -> Result<&str, Error> {
    argument
        .to_str()
        .ok_or_else(|| Error::Usage(format!("{} is not valid UTF-8", argument.display())))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const TABLE: Table = "mem= mem-per-cpu= job-name,J= hold,H label,l exclusive? chdir,workdir,D=";

    fn parse(line: &str) -> Result<Options, String> {
        let words: Vec<_> = line.split(' ').map(OsString::from).collect();
        Options::parse(&[TABLE], &words, Operands::Last).map_err(|error| error.to_string())
    }

    #[test]
    fn all_forms_of_getopt_are_read_up_to_the_program() {
        let options =
            parse("-HlJa --mem 1 --job-n=b --exclusive --workdir -x run --mem 2").expect("options");
        let given: Vec<_> =
            options.given.iter().map(|(name, value)| format!("{name}={value}")).collect();
        assert_eq!(
            given,
            ["hold=", "label=", "job-name=a", "mem=1", "job-name=b", "exclusive=", "chdir=-x"]
        );
        assert_eq!(options.operands, ["run", "--mem", "2"]);
        assert_eq!(options.get("job-name"), Some("b"));
        for (line, error) in
            [("--me=1", "ambiguous"), ("-J", "requires"), ("--hold=1", "allow"), ("-é", "invalid")]
        {
            assert!(parse(line).is_err_and(|it| it.contains(error)), "{line}");
        }
    }

    proptest! {
        #[test]
        fn what_follows_two_dashes_is_never_an_option(line in "[-=a-mHJé ]{0,30}") {
            let _ = parse(&line);
            let parsed = parse(&format!("-- {line}"));
            prop_assert!(parsed.is_ok_and(|options| options.given.is_empty()));
        }
    }
}
