//! Parses the commands that an upgrade compares. The header of `script.txt` describes the notation.

use anyhow::{Context, Result, bail, ensure};

/// The commands of an upgrade.
#[derive(Debug, Default)]
pub struct Script {
    /// Runs once, on the old cluster.
    pub(super) setup: Vec<Step>,
    /// Runs before each stage.
    pub(super) stage: Vec<Step>,
    pub(super) sections: Vec<Section>,
}

/// Steps that build on each other.
#[derive(Debug)]
pub(super) struct Section {
    pub name: String,
    pub steps: Vec<Step>,
}

/// A command or a request to the console, with its expected result.
#[derive(Clone, Debug, Default)]
pub(super) struct Step {
    pub command: String,
    pub stdin: String,
    /// The exit code or HTTP status, if the step must fail.
    pub status: Option<i32>,
    /// Texts that the output must contain.
    pub texts: Vec<String>,
    /// Texts that it must not contain.
    pub absent_texts: Vec<String>,
    /// Whether the step is repeated until it has the status and the texts.
    pub waits: bool,
    /// JSON keys below which only the structure is compared.
    pub varying_keys: Vec<String>,
    /// JSON keys that need only exist.
    pub ignored_keys: Vec<String>,
}

impl Script {
    /// Parses the text of a script.
    pub fn parse(text: &str) -> Result<Self> {
        let (mut sections, mut defaults) = (Vec::new(), Step::default());
        for (number, line) in (1..).zip(text.lines().map(str::trim)) {
            if !line.is_empty() && !line.starts_with('#') {
                parse_line(line, &mut sections, &mut defaults)
                    .with_context(|| format!("line {number} of the script"))?;
            }
        }
        let mut script = Self::default();
        for section in sections {
            match section.name.as_str() {
                "setup" => script.setup.extend(section.steps),
                "stage" => script.stage.extend(section.steps),
                _ => script.sections.push(section),
            }
        }
        ensure!(script.sections.iter().any(|it| !it.steps.is_empty()), "the script has no step to compare");
        Ok(script)
    }
}

fn parse_line(line: &str, sections: &mut Vec<Section>, defaults: &mut Step) -> Result<()> {
    if let Some(name) = line.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
        sections.push(Section { name: name.to_owned(), steps: Vec::new() });
        *defaults = Step::default();
        return Ok(());
    }
    let steps = &mut sections.last_mut().context("expected a [section]")?.steps;
    let (keyword, rest) = line.split_once(' ').unwrap_or((line, ""));
    if matches!(keyword, "kastle" | "GET") {
        steps.push(Step { command: line.to_owned(), ..defaults.clone() });
        return Ok(());
    }
    let step = steps.last_mut().unwrap_or(defaults);
    let keys = rest.split_whitespace().map(str::to_owned);
    match keyword {
        "stdin" => step.stdin += &format!("{rest}\n"),
        "status" => step.status = Some(rest.parse().context("the status is not a number")?),
        "contains" => step.texts.push(rest.to_owned()),
        "lacks" => step.absent_texts.push(rest.to_owned()),
        "wait" if rest.is_empty() => step.waits = true,
        "varies" => step.varying_keys.extend(keys),
        "ignore" => step.ignored_keys.extend(keys),
        _ => bail!("unknown attribute `{line}`"),
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::Script;

    #[test]
    fn an_attribute_applies_to_its_step_or_to_its_whole_section() {
        let text =
            "[setup]\nkastle a\n[one]\nvaries x\nkastle b\n  varies y\nGET /c\n# note\n[two]\nkastle d";
        let script = Script::parse(text).expect("valid");
        let steps = script.sections.iter().flat_map(|section| &section.steps);
        let steps = Vec::from_iter(steps.map(|it| format!("{}:{}", it.command, it.varying_keys.concat())));
        assert_eq!(steps, ["kastle b:xy", "GET /c:x", "kastle d:"]);
        assert_eq!(script.setup[0].command, "kastle a");
    }

    #[test]
    fn an_invalid_script_is_rejected() {
        for (text, expected) in [
            ("kastle a", "line 1 of the script: expected a [section]"),
            ("[a]\n\nvary x", "line 3 of the script: unknown attribute `vary x`"),
            ("[setup]\nkastle a", "the script has no step to compare"),
        ] {
            assert_eq!(format!("{:#}", Script::parse(text).expect_err("invalid")), expected);
        }
    }
}
