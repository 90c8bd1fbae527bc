//! JAAS files, which Kafka's JVM loads from `-Djava.security.auth.login.config=FILE`.
//!
//! ```text
//!   KafkaServer {
//!       org.apache.kafka.common.security.plain.PlainLoginModule required user_alice="PASSWORD";
//!   };
//! ```
//!
//! Like Java, a process ignores a broken file from `KAFKA_OPTS` until it needs a section of it: the variable is often
//! set for a whole shell or container.

use std::collections::BTreeMap;
use std::fmt;

use super::tokenizer::{Token, Tokenizer};
use super::{LoginModule, read_module};
use crate::encoding;
use crate::host::{KAFKA_OPTS, SystemProperties};

/// The config key, and the Java system property, that names the file.
pub const JAAS_FILE: &str = "java.security.auth.login.config";

type Sections = BTreeMap<String, Vec<LoginModule>>;

/// A JAAS file, or the reason why it cannot be used.
#[derive(Clone, PartialEq, Eq)]
pub struct JaasFile {
    name: String,
    sections: Result<Sections, String>,
}

impl JaasFile {
    /// Parses a file. `name` identifies it in messages, and `system` supplies the `${NAME}` in option values.
    pub fn parse(name: &str, bytes: &[u8], system: &SystemProperties) -> Self {
        let text = encoding::decode(bytes).text;
        let mut tokens = Tokenizer::for_file(&text);
        let sections =
            read_sections(&mut tokens, system).map_err(|cause| format!("line {}: {cause}", tokens.line()));
        Self { name: name.to_owned(), sections }
    }

    /// Records a file that cannot be read.
    pub fn unreadable(name: String, cause: String) -> Self {
        Self { name, sections: Err(cause) }
    }

    /// Returns the reason why the file cannot be used.
    pub fn error(&self) -> Option<&str> {
        self.sections.as_ref().err().map(String::as_str)
    }

    /// Returns the name that identifies the file in messages.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the modules of a section, or the error of a file that cannot be used.
    pub fn section(&self, name: &str) -> Result<Option<&[LoginModule]>, String> {
        match &self.sections {
            Ok(sections) => Ok(sections.get(name).map(Vec::as_slice).filter(|modules| !modules.is_empty())),
            Err(cause) => Err(format!("cannot use the JAAS file {}: {cause}", self.name)),
        }
    }
}

impl fmt::Debug for JaasFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "JaasFile({})", self.name)
    }
}

fn read_sections(tokens: &mut Tokenizer<'_>, system: &SystemProperties) -> Result<Sections, String> {
    const NO_END: &str = "the section does not end with };";
    let mut sections = Sections::new();
    while let Some(first) = tokens.next() {
        let (Token::Text(name), Some(Token::Symbol('{'))) = (first, tokens.next()) else {
            return Err("expected a section name and { (comments start with //)".to_owned());
        };
        if sections.contains_key(&name) {
            return Err("an earlier section has the same name".to_owned());
        }
        let mut modules = Vec::new();
        loop {
            match tokens.next() {
                Some(Token::Symbol('}')) => break,
                Some(Token::Text(class)) => modules.push(read_module(class, tokens)?),
                _ => return Err(NO_END.to_owned()),
            }
            for value in modules.last_mut().into_iter().flat_map(|module| module.options.values_mut()) {
                *value = expand(value, system)?;
            }
        }
        if tokens.next() != Some(Token::Symbol(';')) {
            return Err(NO_END.to_owned());
        }
        sections.insert(name, modules);
    }
    Ok(sections)
}

/// Replaces each `${NAME}` with a system property, as Java's `PropertyExpander` does.
fn expand(value: &str, system: &SystemProperties) -> Result<String, String> {
    let undefined = || format!("a value has ${{NAME}}, but {KAFKA_OPTS} has no -DNAME=VALUE for it");
    let (mut expanded, mut rest) = (String::new(), value);
    while let Some((before, after)) = rest.split_once("${") {
        let Some((name, after)) = after.split_once('}') else { break };
        expanded.push_str(before);
        match name {
            "/" => expanded.push('/'),
            _ if name.starts_with('{') => expanded.extend(["${", name, "}"]),
            _ => expanded.push_str(system.get(name).filter(|text| !text.is_empty()).ok_or_else(undefined)?),
        }
        rest = after;
    }
    Ok(expanded + rest)
}

#[cfg(test)]
mod tests {
    use super::JaasFile;
    use crate::host::SystemProperties;

    /// Checks the modules of the section `S`, or the error.
    fn check(text: &str, outcome: &str) {
        let options = |name: &str| (name == "KAFKA_OPTS").then(|| "-Xmx1g -Dp=old -Dp=a=b".to_owned());
        let file = JaasFile::parse("f", text.as_bytes(), &SystemProperties::from_environment(options));
        let shown = file.section("S").map(|modules| {
            let modules = modules.unwrap_or_default().iter();
            modules.map(|module| format!("{}{:?}", module.class, module.options)).collect::<String>()
        });
        let shown = shown.unwrap_or_else(|error| error.replace("cannot use the JAAS file f: ", ""));
        assert_eq!(shown, outcome, "{text}");
    }

    #[test]
    fn a_file_has_sections_of_modules() {
        check(
            "\u{feff}// S { old required; };\r\nx.S{a required;};S{ /* } */ b required p=\"};\";\r\nc optional; };",
            r#"b{"p": "};"}c{}"#,
        );
        check("", "");
    }

    #[test]
    fn system_properties_are_expanded() {
        check(r#"S { a required x="${p}${/}${{p}}${"; };"#, r#"a{"x": "a=b/${{p}}${"}"#);
        check(
            r#"S { a required x="${secret}"; };"#,
            "line 1: a value has ${NAME}, but KAFKA_OPTS has no -DNAME=VALUE for it",
        );
    }

    #[test]
    fn errors_name_the_line_and_no_text() {
        check("\n# secret\nS {};", "line 2: expected a section name and { (comments start with //)");
        check("S {\na required p=\"s\";", "line 2: the section does not end with };");
        check("S { a required p=\"s\"; }", "line 1: the section does not end with };");
        check("S { a required p=\"s\"\n};", "line 2: JAAS config entry not terminated by semi-colon");
        check("S {};\nS {};", "line 2: an earlier section has the same name");
    }
}
