//! `--constraint`: conditions on the node.

use headroom_proto::jobs::DOCKER_ATTRIBUTE;
use headroom_proto::v1::{Constraint, ConstraintGroup, NodeFact, constraint};

/// Creates a predicate from the text after its operator.
type Make = fn(String) -> constraint::Predicate;

/// Parses `rack=r7`, `rack!=r7`, `rack=~r[0-9]+` and `rack!~r[0-9]+` (the whole value matches a
/// regular expression, or does not), `rack` (is set) and `!rack` (is not set). `@hostname`,
/// `@region` and `@zone` stand for the node's own properties.
pub(crate) fn parse(text: &str) -> Result<Constraint, String> {
    // The first operator in the text counts, because the value can contain others.
    let signs: [(&str, Make); 4] = [
        ("!=", constraint::Predicate::NotEquals),
        ("!~", constraint::Predicate::NotMatches),
        ("=~", constraint::Predicate::Matches),
        ("=", constraint::Predicate::Equals),
    ];
    let found = signs.iter().filter_map(|(sign, make)| Some((text.find(sign)?, *sign, make)));
    // If two operators start at the same place (`=~`, `=`), the longer one counts. It comes first
    // in the list.
    let (name, predicate) = match found.min_by_key(|(at, ..)| *at) {
        Some((at, sign, make)) => (&text[..at], make(text[at + sign.len()..].to_owned())),
        None => match text.strip_prefix('!') {
            Some(name) => (name, constraint::Predicate::Exists(false)),
            None => (text, constraint::Predicate::Exists(true)),
        },
    };
    let selector = match name {
        "" => {
            return Err(
                "name an attribute: rack=r7, rack!=r7, rack=~r.*, rack!~r.*, rack or !rack".into(),
            );
        }
        "@hostname" => constraint::Selector::Fact(NodeFact::Hostname.into()),
        "@region" => constraint::Selector::Fact(NodeFact::Region.into()),
        "@zone" => constraint::Selector::Fact(NodeFact::Zone.into()),
        fact if fact.starts_with('@') => {
            return Err(format!("{fact} is none of @hostname, @region and @zone"));
        }
        name => constraint::Selector::Attribute(name.into()),
    };
    Ok(Constraint { selector: Some(selector), predicate: Some(predicate) })
}

/// Only this node will do.
pub(crate) fn on_node(hostname: String) -> Constraint {
    Constraint {
        selector: Some(constraint::Selector::Fact(NodeFact::Hostname.into())),
        predicate: Some(constraint::Predicate::Equals(hostname)),
    }
}

/// A group of constraints that must all hold.
pub(crate) fn group(constraints: &[Constraint], in_docker: bool) -> Vec<ConstraintGroup> {
    let docker = in_docker.then(|| Constraint {
        selector: Some(constraint::Selector::Attribute(DOCKER_ATTRIBUTE.to_owned())),
        predicate: Some(constraint::Predicate::Exists(true)),
    });
    let constraints: Vec<_> = constraints.iter().cloned().chain(docker).collect();
    if constraints.is_empty() { Vec::new() } else { vec![ConstraintGroup { constraints }] }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_form() {
        use constraint::{Predicate, Selector};
        let of = |text| parse(text).map(|one| (one.selector.unwrap(), one.predicate.unwrap()));
        let rack = || Selector::Attribute("rack".into());
        assert_eq!(of("rack=r7"), Ok((rack(), Predicate::Equals("r7".into()))));
        assert_eq!(of("rack!=a=b"), Ok((rack(), Predicate::NotEquals("a=b".into()))));
        assert_eq!(of("rack=a!=b"), Ok((rack(), Predicate::Equals("a!=b".into()))));
        assert_eq!(of("rack=~r[0-9]+"), Ok((rack(), Predicate::Matches("r[0-9]+".into()))));
        assert_eq!(of("rack!~a=~b"), Ok((rack(), Predicate::NotMatches("a=~b".into()))));
        assert_eq!(of("rack=r~"), Ok((rack(), Predicate::Equals("r~".into()))));
        assert_eq!(of("rack"), Ok((rack(), Predicate::Exists(true))));
        assert_eq!(of("!rack"), Ok((rack(), Predicate::Exists(false))));
        let zone = Selector::Fact(NodeFact::Zone.into());
        assert_eq!(of("@zone=eu-1"), Ok((zone, Predicate::Equals("eu-1".into()))));
        for text in ["", "=x", "!", "@rack=1"] {
            assert!(parse(text).is_err(), "{text} was taken");
        }
    }
}
