//! Regular expressions that must match a whole text, like Mesos' `TextMatches` (RE2's `FullMatch`,
//! `src/master/allocator/mesos/offer_constraints_filter.cpp`).
//!
//! As in RE2, `\d`, `\w`, `\s` and `\b` are ASCII-only, `$` is the end of the text, and there are
//! neither look-arounds nor back-references. So matching takes linear time.
//!
//! Unlike RE2, Unicode classes (`\p{..}`), `\Q..\E` and `\C` are not supported and cause an error.
//! `(?i)` ignores the case of ASCII letters only.

use regex_lite::{Regex, RegexBuilder};
use std::fmt;
use thiserror::Error;

/// Maximum length of an expression, in bytes.
pub const MAX_PATTERN_BYTES: usize = 1_024;
/// Maximum size of a compiled expression, in bytes (Mesos' `offer_constraints_re2_max_mem`). It
/// suffices for some hundred letters.
pub const MAX_PROGRAM_BYTES: usize = 4_096;

/// A compiled expression.
#[derive(Clone, Debug)]
pub struct Pattern {
    text: String,
    program: Regex,
}

/// The reason why an expression is invalid.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum PatternError {
    /// The syntax is wrong or not supported.
    #[error("{text:?} is not a supported regular expression: {problem}")]
    Syntax {
        text: String,
        /// The error in the expression.
        problem: String,
    },
    /// The compiled expression exceeds [`MAX_PROGRAM_BYTES`].
    #[error(
        "the regular expression {0:?} is too complex: its compiled form exceeds \
         {MAX_PROGRAM_BYTES} bytes; shorten it or use several constraints"
    )]
    TooComplex(String),
    /// The expression exceeds [`MAX_PATTERN_BYTES`].
    #[error("a regular expression has {0} bytes; the maximum is {MAX_PATTERN_BYTES}")]
    TooLong(usize),
}

impl Pattern {
    /// Compiles an expression.
    ///
    /// # Errors
    /// The expression is invalid or exceeds a limit.
    pub fn new(text: impl Into<String>) -> Result<Self, PatternError> {
        let text = text.into();
        if text.len() > MAX_PATTERN_BYTES {
            return Err(PatternError::TooLong(text.len()));
        }
        // The expression must be valid without the added parentheses: `a)(b` is not.
        Regex::new(&text).map_err(|error| syntax(&text, &error))?;
        let whole = format!(r"\A(?:{text})\z");
        let program = RegexBuilder::new(&whole).size_limit(MAX_PROGRAM_BYTES).build();
        let program = program.map_err(|error| match Regex::new(&whole) {
            Ok(_) => PatternError::TooComplex(text.clone()),
            Err(_) => syntax(&text, &error),
        })?;
        Ok(Self { text, program })
    }

    /// Whether the expression matches all of `value`.
    #[must_use]
    pub fn matches(&self, value: &str) -> bool {
        self.program.is_match(value)
    }

    /// The source text of the expression.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.text
    }
}

fn syntax(text: &str, error: &regex_lite::Error) -> PatternError {
    PatternError::Syntax { text: text.to_owned(), problem: error.to_string() }
}

/// Patterns are equal if their source texts are.
impl PartialEq for Pattern {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}

impl Eq for Pattern {}

impl fmt::Display for Pattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "/{}/", self.text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_must_match_the_whole_text() {
        for (pattern, good, bad) in [
            ("r7", "r7", "r77"),
            ("r7", "r7", "xr7"),
            ("r7|r8", "r8", "r7r8"),
            ("a|ab", "ab", "abb"),
            (r"rack-\d+", "rack-17", "rack-٣"),
            ("", "", "x"),
            (".*", "what ever", "two\nlines"),
            ("(?i)EU-.", "eu-é", "eu-"),
            ("(?m)^a$", "a", "a\nb"),
            ("[^/]+", "né", "a/b"),
        ] {
            let pattern = Pattern::new(pattern).unwrap();
            assert!(pattern.matches(good), "{pattern} on {good:?}");
            assert!(!pattern.matches(bad), "{pattern} on {bad:?}");
        }
    }

    #[test]
    fn invalid_and_too_complex_expressions_are_refused() {
        for bad in ["(", "a)(b", "[", "a**b(", r"\p{L}", r"\Qa\E", r"(a)\1", "(?=a)b", "(?x)a #"] {
            let error = Pattern::new(bad).unwrap_err();
            assert!(matches!(error, PatternError::Syntax { .. }), "{bad}: {error}");
            assert!(error.to_string().contains("is not a supported regular expression"), "{error}");
        }
        for large in ["a{200}".to_owned(), "(ab?){90}".to_owned(), "x".repeat(200)] {
            assert_eq!(Pattern::new(&*large), Err(PatternError::TooComplex(large)));
        }
        let long = Pattern::new("x".repeat(MAX_PATTERN_BYTES + 1)).unwrap_err();
        assert_eq!(long, PatternError::TooLong(MAX_PATTERN_BYTES + 1));
        // The compiled size would exhaust any machine.
        let error = Pattern::new("((((a{999}){999}){999}){999}){999}").unwrap_err();
        assert!(error.to_string().contains("exceeded"), "{error}");
        assert!(Pattern::new("[a-z0-9-]+[.]{1,3}(one|two|three)[.]example[.]com").is_ok());
        assert!(
            Pattern::new("n".repeat(99)).is_ok(),
            "some hundred letters are allowed, as in Mesos"
        );
    }
}
