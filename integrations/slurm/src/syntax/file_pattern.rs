//! The names of output files, such as `%x-%A_%3a.out`.

use super::job_id::JobId;

/// What Slurm prints as the index of a job that is no array.
const NO_INDEX: u32 = u32::MAX - 1;
const MAX_WIDTH: usize = 10;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Names<'a> {
    pub(crate) id: JobId,
    pub(crate) raw_id: u64,
    pub(crate) job_name: &'a str,
    pub(crate) user: &'a str,
    pub(crate) node: &'a str,
    pub(crate) node_number: usize,
    /// `None`: the batch script.
    pub(crate) step: Option<u32>,
    pub(crate) rank: u32,
}

/// What is put in is not expanded again.
pub(crate) fn expand(pattern: &str, names: Names<'_>) -> String {
    // A backslash turns all of it off.
    if pattern.contains('\\') {
        return pattern.replace('\\', "");
    }
    let (mut path, mut rest) = (String::new(), pattern);
    while let Some((before, after)) = rest.split_once('%') {
        let (digits, field) =
            after.split_at(after.find(|it: char| !it.is_ascii_digit()).unwrap_or(after.len()));
        let width = digits.parse().unwrap_or(0).min(MAX_WIDTH);
        let number = |number: u64| format!("{number:0width$}");
        let value = match (field.chars().next(), names.step) {
            (Some('%'), _) => "%".to_owned(),
            (Some('A'), _) => number(names.id.number),
            (Some('a'), _) => number(names.id.index.unwrap_or(NO_INDEX).into()),
            (Some('J'), Some(step)) => format!("{}.{step}", number(names.raw_id)),
            (Some('j' | 'J'), _) => number(names.raw_id),
            (Some('s'), step) => step.map_or("batch".to_owned(), |step| number(step.into())),
            (Some('t'), _) => number(names.rank.into()),
            (Some('n'), _) => number(names.node_number as u64),
            (Some('N'), _) => names.node.to_owned(),
            (Some('u'), _) => names.user.to_owned(),
            (Some('x'), _) => names.job_name.to_owned(),
            _ => {
                path.extend([before, "%"]);
                rest = after;
                continue;
            }
        };
        path.extend([before, &value]);
        rest = &field[1..];
    }
    path + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_are_replaced_once() {
        let id = JobId { number: 8, index: Some(3) };
        let names = Names {
            id,
            raw_id: id.raw(None),
            job_name: "100%j",
            user: "ann",
            node: "n1",
            node_number: 0,
            step: None,
            rank: 2,
        };
        assert_eq!(expand("%u/%x-%A_%3a.%t.%N.%s%%%é%", names), "ann/100%j-8_003.2.n1.batch%%é%");
        assert_eq!(expand("%j", names), "80000000003");
        assert_eq!(expand("a\\%j", names), "a%j");
    }
}
