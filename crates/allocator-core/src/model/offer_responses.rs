//! How frameworks answer offers, and how many of them never did.

use headroom_types::time::Time;

/// More frameworks than this that have never answered are a crowd.
const CROWD: usize = 16;

/// How a seat's framework answers offers.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Answers {
    /// It has answered one.
    pub(crate) any: bool,
    /// Since its last answer: rounds of offers that it let expire, and when the last round did.
    pub(crate) ignored: u32,
    pub(crate) ignored_at: Time,
}

/// Seats that have never answered an offer, and those that let their last ones expire.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Silence {
    untried: usize,
    silent: usize,
}

impl Silence {
    pub(crate) fn count(&mut self, answers: Answers) {
        self.untried += usize::from(!answers.any);
        self.silent += usize::from(answers.ignored > 0);
    }

    pub(crate) fn discount(&mut self, answers: Answers) {
        self.untried -= usize::from(!answers.any);
        self.silent -= usize::from(answers.ignored > 0);
    }

    /// Whether those that have never answered are only tried.
    pub(crate) const fn is_crowded(self) -> bool {
        self.silent > 0 && self.untried > CROWD
    }
}
