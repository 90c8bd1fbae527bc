//! Resolves directory names with non-ASCII characters, which Java decodes differently.
//!
//! Kafka reads a UTF-8 properties file as Latin-1 and creates the directory under the garbled name. Kastle
//! uses the name as written. The directory that exists holds the data. This crate does no IO, so the caller
//! checks for existence.

use std::path::Path;

use config_types::Properties;

use crate::key;
use crate::problem::Problem;

/// The keys that name directories. `cordoned.log.dirs` is last because it refers to the others.
const KEYS: [&str; 4] = ["log.dirs", "log.dir", "metadata.log.dir", "cordoned.log.dirs"];

/// Replaces each directory name with Java's decoding of it if only that directory `exists`. Fails if both
/// exist.
pub fn resolve_directories(
    properties: &mut Properties,
    exists: impl Fn(&Path) -> bool,
) -> Result<(), Problem> {
    for key in KEYS {
        let Some((written, java_name)) = properties.decodings(key) else { continue };
        let items = |text: &str| text.split(',').map(|item| key::trim(item).to_owned()).collect::<Vec<_>>();
        let mut resolved = items(&written);
        for (dir, java_name) in resolved.iter_mut().zip(items(&java_name)) {
            match (exists(Path::new(dir)), exists(Path::new(&java_name))) {
                (_, false) => {}
                (true, true) if *dir != java_name => {
                    return Err(ambiguity_problem(properties, key, dir, &java_name));
                }
                _ => *dir = java_name,
            }
        }
        properties.replace(key, &resolved.join(","));
    }
    Ok(())
}

fn ambiguity_problem(properties: &Properties, key: &str, dir: &str, java_name: &str) -> Problem {
    let entry = properties.get(key);
    Problem {
        key: key.to_owned(),
        location: entry.map_or_else(String::new, |entry| entry.location.to_string()),
        value: entry.map(|entry| entry.value.clone()),
        cause: format!(
            "both {dir} and {java_name} (as Kafka decodes this file) exist, and either may hold data"
        ),
        advice: "rename the directory that this node should not use".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use config_types::Properties;

    use super::resolve_directories;

    /// Returns the resolved `log.dirs` when the given directories exist.
    fn check(file: &[u8], existing: &[&str]) -> Result<String, String> {
        let mut properties = Properties::parse("f", file).expect("well-formed");
        resolve_directories(&mut properties, |path| existing.iter().any(|dir| Path::new(dir) == path))
            .map_err(|problem| problem.to_string())?;
        Ok(properties.get("log.dirs").expect("log.dirs is set").value.clone())
    }

    #[test]
    fn the_directory_that_exists_is_chosen() {
        let file = "log.dirs=/a, /données à".as_bytes();
        assert_eq!(check(file, &[]).as_deref(), Ok("/a,/données à"));
        assert_eq!(check(file, &["/a", "/données à"]).as_deref(), Ok("/a,/données à"));
        assert_eq!(check(file, &["/a", "/donnÃ©es Ã\u{a0}"]).as_deref(), Ok("/a,/donnÃ©es Ã\u{a0}"));
        assert_eq!(check("log.dirs=/donn\\u00e9es".as_bytes(), &["/données"]).as_deref(), Ok("/données"));
        assert_eq!(check(b"log.dirs=/donn\xe9es", &["/donn\u{e9}es"]).as_deref(), Ok("/données"));
    }

    #[test]
    fn it_is_an_error_if_both_directories_exist() {
        let error = check("log.dirs=/é".as_bytes(), &["/é", "/Ã©"]).expect_err("the name is ambiguous");
        assert_eq!(
            error,
            "f:1: log.dirs=/é: both /é and /Ã© (as Kafka decodes this file) exist, and either may \
             hold data; rename the directory that this node should not use"
        );
    }
}
