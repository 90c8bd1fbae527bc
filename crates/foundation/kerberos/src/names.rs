//! Mapping of Kerberos principals to user names (`sasl.kerberos.principal.to.local.rules`).
//!
//! ```text
//!   RULE:[COMPONENTS:FORMAT](PATTERN)s/FROM/TO/g/L      the last four parts are optional
//!   DEFAULT                                             the first component, for the default realm only
//! ```
//!
//! The principal `kafka/broker1@REALM` has the components `$1` and `$2` and the realm `$0`. Patterns are Java regular
//! expressions, and the first matching rule applies. `names/kafka.tsv` has Kafka's results for comparison.

use std::error::Error;
use std::sync::LazyLock;

use config_types::JavaRegex;
use regex::Regex;

/// The rules in order.
pub(crate) struct ShortNamer {
    /// The default realm.
    realm: String,
    rules: Vec<Rule>,
}

enum Rule {
    Default,
    Mapped(Box<Mapping>),
}

struct Mapping {
    components: usize,
    format: String,
    pattern: Option<JavaRegex>,
    substitution: Option<Substitution>,
    case: Option<Case>,
}

/// The `s/FROM/TO/g` part of a rule.
struct Substitution {
    from: JavaRegex,
    to: String,
    is_global: bool,
}

#[derive(Clone, Copy)]
enum Case {
    Lower,
    Upper,
}

/// The syntax of a rule.
static RULE: LazyLock<Regex> = LazyLock::new(|| {
    let parts = r"^RULE:\[([0-9]+):([^\]]*)\](?:\(([^)]*)\))?(?:s/([^/]*)/([^/]*)/(g)?)?/?([LU])?$";
    Regex::new(parts).expect("a valid pattern")
});

impl ShortNamer {
    /// Parses the rules. An error quotes the invalid rule.
    pub(crate) fn read(rules: &[String], realm: String) -> Result<Self, String> {
        let rules: Result<Vec<_>, _> = rules.iter().map(|rule| read_rule(rule)).collect();
        Ok(Self { realm, rules: rules? })
    }

    /// Maps a principal to a user name.
    pub(crate) fn user(&self, principal: &str) -> Result<String, String> {
        let Some((name, realm)) = principal.split_once('@') else { return Ok(principal.to_owned()) };
        let parts: Vec<&str> = [realm].into_iter().chain(name.split('/')).collect();
        // Kafka rejects these too.
        if parts.len() > 3 || realm.contains(['/', '@']) {
            return Err(format!("{principal} has more than two components"));
        }
        for rule in &self.rules {
            let user = match rule {
                Rule::Default => (realm == self.realm).then(|| parts[1].to_owned()),
                Rule::Mapped(mapping) => {
                    mapping.apply(&parts).map_err(|error| format!("cannot map {principal}: {error}"))?
                }
            };
            match user {
                Some(user) if user.contains(['/', '@']) => {
                    return Err(format!("{principal} maps to {user}, but a user name cannot contain / or @"));
                }
                Some(user) => return Ok(user),
                None => {}
            }
        }
        Err(format!("no rule of sasl.kerberos.principal.to.local.rules matches {principal}"))
    }
}

impl Mapping {
    /// Returns the user name for the realm and components in `parts`, if the rule matches.
    fn apply(&self, parts: &[&str]) -> Result<Option<String>, Box<dyn Error>> {
        if parts.len() - 1 != self.components {
            return Ok(None);
        }
        let base = formatted(&self.format, parts)?;
        if let Some(pattern) = &self.pattern
            && !pattern.matches(&base)?
        {
            return Ok(None);
        }
        let user = match &self.substitution {
            None => base,
            Some(Substitution { from, to, is_global: true }) => from.replace_all(&base, to)?,
            Some(Substitution { from, to, is_global: false }) => from.replace_first(&base, to)?,
        };
        Ok(Some(match self.case {
            None => user,
            Some(Case::Lower) => user.to_lowercase(),
            Some(Case::Upper) => user.to_uppercase(),
        }))
    }
}

fn read_rule(text: &str) -> Result<Rule, String> {
    if text == "DEFAULT" {
        return Ok(Rule::Default);
    }
    let found = RULE.captures(text).ok_or_else(|| {
        format!("'{text}' is not a valid rule; write RULE:[COMPONENTS:FORMAT](PATTERN)s/FROM/TO/ or DEFAULT")
    })?;
    let part = |index: usize| found.get(index).map(|part| part.as_str());
    let regex = |pattern: &str| JavaRegex::new(pattern).map_err(|error| format!("'{text}': {error}"));
    let substitution = part(4).zip(part(5)).map(|(from, to)| {
        regex(from).map(|from| Substitution { from, to: to.to_owned(), is_global: part(6).is_some() })
    });
    Ok(Rule::Mapped(Box::new(Mapping {
        components: found[1].parse().map_err(|_| format!("'{text}' has too many components"))?,
        format: found[2].to_owned(),
        pattern: part(3).map(regex).transpose()?,
        substitution: substitution.transpose()?,
        case: part(7).map(|case| if case == "L" { Case::Lower } else { Case::Upper }),
    })))
}

/// Replaces each `$N` in `format` with that part.
fn formatted(format: &str, parts: &[&str]) -> Result<String, String> {
    let mut pieces = format.split('$');
    let mut text = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        let digits = piece.len() - piece.trim_start_matches(|it: char| it.is_ascii_digit()).len();
        let part = piece[..digits].parse().ok().and_then(|index: usize| parts.get(index));
        text += part.ok_or_else(|| format!("the format '{format}' refers to a missing component"))?;
        text += &piece[digits..];
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::ShortNamer;

    /// Each row has rules and Kafka's result for each principal of the header. `!` is an error.
    #[test]
    fn principals_map_to_the_same_users_as_in_kafka() {
        let table = include_str!("names/kafka.tsv");
        let mut lines = table.lines().filter(|line| !line.starts_with('#'));
        let principals: Vec<&str> = lines.next().expect("a header").split('\t').skip(1).collect();
        let mut mismatches = Vec::new();
        for line in lines {
            let (rules, users) = line.split_once('\t').expect("a rule and users");
            let rules: Vec<String> = rules.split(',').map(str::to_owned).collect();
            let names = ShortNamer::read(&rules, "EXAMPLE.COM".to_owned());
            for (principal, expected) in principals.iter().zip(users.split('\t')) {
                let user = names.as_ref().map_err(Clone::clone).and_then(|names| names.user(principal));
                if user.as_deref().unwrap_or("!") != expected {
                    mismatches.push(format!("{rules:?} {principal}: {expected}, not {user:?}"));
                }
            }
        }
        assert!(mismatches.is_empty(), "{}", mismatches.join("\n"));
    }

    #[test]
    fn an_invalid_rule_is_quoted_in_the_error() {
        let parse_error =
            |rule: &str| ShortNamer::read(&[rule.to_owned()], String::new()).err().expect("an invalid rule");
        assert!(parse_error("RULE:[1:$1").starts_with("'RULE:[1:$1' is not a valid rule; write RULE:["));
        assert!(parse_error("RULE:[1:$1]([)").contains("unclosed character class"));
    }
}
