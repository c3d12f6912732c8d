//! Decides by a majority of the voters which replicas are correct.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// A majority has this node's hash.
    Agreed,
    /// A majority agrees on a different hash.
    Minority,
    /// All voters replied, and no majority agrees.
    Split,
    /// Too few have answered.
    Open,
}

/// Compares this node's hash with the replies of all other voters.
pub(super) fn classify(own: u128, is_voter: bool, answers: &[Option<u128>]) -> Verdict {
    let voters = answers.len() + usize::from(is_voter);
    let majority = voters / 2 + 1;
    let count = |hash: u128| {
        let same = answers.iter().filter(|answer| **answer == Some(hash));
        same.count()
    };
    if count(own) + usize::from(is_voter) >= majority {
        return Verdict::Agreed;
    }
    let mut others = answers.iter().flatten().filter(|hash| **hash != own);
    if others.any(|hash| count(*hash) >= majority) {
        Verdict::Minority
    } else if answers.iter().all(Option::is_some) {
        Verdict::Split
    } else {
        Verdict::Open
    }
}
