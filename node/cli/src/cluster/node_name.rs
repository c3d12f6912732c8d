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
        let routing = Routing::find(target).await?;
        let shards = routing.query_all(&[]).await?;
        if shards.len() < routing.numbers().len() {
            let text = "a shard does not say what its nodes are named: give the id";
            return Err(Failure::unavailable(text));
        }
        let answers = shards.iter().flat_map(|shard| &shard.answers);
        let members = answers.map(|answer| (answer.member.id, &*answer.member.name));
        self.among(&members.collect::<Vec<_>>())
    }

    /// Without a member of this name, the number is an id, unless that member is named like another.
    fn among(self, members: &[(u16, &str)]) -> Result<u16, Failure> {
        let (number, name) = (self.number, format!("n{}", self.number));
        let named = members.iter().filter(|(_, own)| *own == name);
        let is_misleading = |(id, own): &(u16, &str)| *id == number && own.parse::<Self>().is_ok();
        let problem = match named.map(|(id, _)| *id).collect::<Vec<_>>()[..] {
            [id] => return Ok(id),
            [] if !members.iter().any(is_misleading) => return Ok(number),
            [] => format!("no node is named {name}"),
            ref ids => format!("the nodes {ids:?} are all named {name}"),
        };
        Err(Failure::usage(format!("{problem}: give the id")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_means_the_member_that_has_it() {
        let id = |text: &str| {
            let members = [(1, "n1"), (4, "n2"), (5, "west"), (6, "n7"), (7, "n7")];
            text.parse::<NodeName>().ok()?.among(&members).ok()
        };
        let found = ["n1", "n2", "n5", "n4", "n7", "west"].map(id);
        assert_eq!(found, [Some(1), Some(4), Some(5), None, None, None]);
    }
}
