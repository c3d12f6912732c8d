//! A node as people type it: `2`, or `n2` as the output names it.

use std::str::FromStr;

use kelp_command::Failure;

use super::shard::routing::Routing;
use crate::base::connection::Target;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct NodeName {
    number: u16,
    /// Whether it was written as a name.
    is_name: bool,
}

impl FromStr for NodeName {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let name = text.strip_prefix('n');
        let number = name.unwrap_or(text).parse();
        Ok(Self {
            number: number.map_err(|_| "give a node as 2 or n2, up to 65535")?,
            is_name: name.is_some(),
        })
    }
}

impl NodeName {
    /// For arguments whose node has no name yet, or always the default one.
    pub(crate) fn parse_id(text: &str) -> Result<u16, &'static str> {
        Ok(text.parse::<Self>()?.number)
    }

    /// The id. A node that has replaced another may have that one's name.
    pub(crate) async fn id(self, target: &Target) -> Result<u16, Failure> {
        if !self.is_name {
            return Ok(self.number);
        }
        let shards = Routing::find(target).await?.query_all(&[]).await?;
        let answers = shards.iter().flat_map(|shard| &shard.answers);
        self.among(answers.map(|answer| (answer.member.id, &*answer.member.name)))
    }

    fn among<'a>(self, members: impl Iterator<Item = (u16, &'a str)>) -> Result<u16, Failure> {
        let name = format!("n{}", self.number);
        let named = members.filter(|(_, own)| *own == name);
        match named.map(|(id, _)| id).collect::<Vec<_>>()[..] {
            [] => Ok(self.number),
            [id] => Ok(id),
            ref ids => Err(Failure::usage(format!(
                "the nodes {ids:?} are all named {name}: give the id"
            ))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_means_the_member_that_has_it() {
        let id = |text: &str| {
            let members = [(1, "n1"), (4, "n2"), (5, "west"), (6, "n7"), (7, "n7")];
            text.parse::<NodeName>()
                .ok()?
                .among(members.into_iter())
                .ok()
        };
        let found = ["n1", "n2", "n5", "n7", "west", "n"].map(id);
        assert_eq!(found, [Some(1), Some(4), Some(5), None, None, None]);
    }
}
