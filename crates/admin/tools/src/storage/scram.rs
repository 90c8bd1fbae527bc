//! `--add-scram`: the initial SCRAM credentials of a new cluster (KIP-900).
//!
//! The syntax is `SCRAM-SHA-256=[name=alice,password=alice-secret]`. `salt=BASE64,saltedpassword=BASE64` can
//! replace the password, and `iterations=N` is optional. Only the derived keys are stored, not the password
//! (RFC 5802). Brokers that authenticate to each other with SCRAM need these credentials for their first
//! start.
//!
//! Unlike Kafka's, the errors quote no part of the argument: after a typo, any part may be a piece of the password.

use std::collections::BTreeMap;

use auth::sasl::{ITERATIONS_MAX, ITERATIONS_MIN, SALT_BYTES, Scram};
use base64::Engine;
use base64::alphabet::STANDARD;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use model::Mechanism;
use record_schemas::metadata::UserScramCredentialRecord;

/// Base64 with optional padding, as Java decodes it.
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

/// Parses the value of `--add-scram`. `fill_salt` generates a salt if none is given.
pub fn credential(
    text: &str,
    fill_salt: impl FnOnce(&mut [u8]) -> Result<(), String>,
) -> Result<UserScramCredentialRecord, String> {
    let (mechanism, components) =
        text.split_once('=').ok_or("Failed to find equals sign in SCRAM argument")?;
    let scram = Mechanism::from_name(mechanism)
        .and_then(Scram::from_mechanism)
        .ok_or("The add-scram mechanism is not supported; use SCRAM-SHA-256 or SCRAM-SHA-512")?;
    let mut entries = Components::parse(components)?;
    let name = entries.take("name").ok_or("You must supply 'name' to add-scram")?;
    let iterations = entries.iterations(scram)?;
    let salt = entries.take("salt").map(|text| decode("salt", &text)).transpose()?;
    let (password, salted) = (entries.take("password"), entries.take("saltedpassword"));
    entries.check_no_unknown_keys()?;
    let (salt, salted) = match (password, salted) {
        (Some(password), _) if password.is_empty() => {
            return Err("The password for add-scram is empty".to_owned());
        }
        (Some(password), _) => {
            let salt = match salt {
                Some(salt) => salt,
                None => {
                    let mut generated = vec![0; SALT_BYTES];
                    fill_salt(&mut generated)?;
                    generated
                }
            };
            let salted = scram.salted_password(password.as_bytes(), &salt, iterations);
            (salt, salted)
        }
        (None, Some(salted)) => {
            let salt = salt.ok_or("You must supply 'salt' with 'saltedpassword' to add-scram")?;
            (salt, decode("saltedPassword", &salted)?)
        }
        (None, None) => {
            return Err("You must supply one of 'password' or 'saltedpassword' to add-scram".to_owned());
        }
    };
    Ok(scram.credential(&salted, salt, iterations).into_record(scram, name))
}

/// The entries of `[key=value,...]`. The last value of a repeated key wins.
struct Components(BTreeMap<String, String>);

impl Components {
    fn parse(text: &str) -> Result<Self, String> {
        let inner = text.trim().strip_prefix('[').ok_or("Expected configuration string to start with [")?;
        let inner = inner.strip_suffix(']').ok_or("Expected configuration string to end with ]")?;
        let read = |component: &str| {
            let (key, value) = component
                .split_once('=')
                .ok_or("No equals sign found in SCRAM component; a password here cannot contain a comma")?;
            let value = value.trim();
            let bare = value.strip_prefix('"').unwrap_or(value);
            let bare = bare.strip_suffix('"').unwrap_or(bare);
            Ok((key.trim().to_owned(), bare.to_owned()))
        };
        inner
            .split(',')
            .filter(|part| !part.trim().is_empty())
            .map(read)
            .collect::<Result<_, String>>()
            .map(Self)
    }

    fn take(&mut self, key: &str) -> Option<String> {
        self.0.remove(key)
    }

    fn iterations(&mut self, scram: Scram) -> Result<i32, String> {
        let Some(text) = self.take("iterations") else { return Ok(ITERATIONS_MIN) };
        let count: i32 = text.parse().map_err(|_| "Failed to parse iterations count")?;
        let mechanism_name = match scram {
            Scram::Sha256 => "SCRAM_SHA_256",
            Scram::Sha512 => "SCRAM_SHA_512",
        };
        if count < ITERATIONS_MIN {
            return Err(format!(
                "The 'iterations' value must be >= {ITERATIONS_MIN} for add-scram using {mechanism_name}"
            ));
        }
        if count > ITERATIONS_MAX {
            return Err(format!(
                "The 'iterations' value must be <= {ITERATIONS_MAX} for add-scram using {mechanism_name}"
            ));
        }
        Ok(count)
    }

    fn check_no_unknown_keys(&self) -> Result<(), String> {
        if self.0.is_empty() {
            return Ok(());
        }
        Err("Unknown SCRAM configurations; the keys are name, password, salt, saltedpassword and iterations"
            .to_owned())
    }
}

fn decode(field: &str, text: &str) -> Result<Vec<u8>, String> {
    match BASE64.decode(text) {
        Ok(bytes) if !bytes.is_empty() => Ok(bytes),
        _ => Err(format!("Failed to decode given {field}")),
    }
}

#[cfg(test)]
mod tests {
    use model::hex;

    use super::credential;

    /// Checks the record or the error that an argument produces. A generated salt is all sevens.
    fn check(text: &str, outcome: &str) {
        let fill_salt = |salt: &mut [u8]| {
            salt.fill(7);
            Ok(())
        };
        let shown = credential(text, fill_salt).map_or_else(
            |cause| cause,
            |record| {
                let (salt, stored, server) =
                    (hex(&record.salt), hex(&record.stored_key), hex(&record.server_key));
                format!(
                    "{} {} {} salt {} stored {} server {}",
                    record.name,
                    record.mechanism,
                    record.iterations,
                    &salt[..8],
                    &stored[..16],
                    &server[..16]
                )
            },
        );
        assert_eq!(shown, outcome);
    }

    /// The expected values were written by Kafka 4.3.1's storage tool for the same arguments.
    #[test]
    fn credentials_match_kafka() {
        check(
            "SCRAM-SHA-256=[name=alice,iterations=8192,salt=MWx2NHBkbnc0ZndxN25vdGN4bTB5Y3c=,password=alice]",
            "alice 1 8192 salt 316c7634 stored c935dabd25a0c552 server b1b4d833197c15a4",
        );
        check(
            "SCRAM-SHA-256=[name=alice,iterations=8192,salt=\"MWx2NHBkbnc0ZndxN25vdGN4bTB5Y3c=\",\
             saltedpassword=\"mT0yyUUxnlJaC99HXgRTSYlbuqa4FSGtJCJfTMvjYCE=\"]",
            "alice 1 8192 salt 316c7634 stored 5d322aa071e8decb server 65ae77476c843484",
        );
        check(
            "SCRAM-SHA-512=[name=alice,salt=Zzg4emk1dGx1MTNlNmtseTZhcndkenI4eg==,password=x]",
            "alice 2 4096 salt 6738387a stored 9c0f086245c69392 server d9b0aac23d54de0c",
        );
    }

    #[test]
    fn defaults_match_kafka_and_last_value_wins() {
        let record = credential("SCRAM-SHA-256=[name=a,name=b,password=x]", |salt| {
            salt.fill(9);
            Ok(())
        });
        let record = record.expect("well-formed");
        assert_eq!((record.name.as_str(), record.iterations, record.salt), ("b", 4096, vec![9; 24]));
    }

    #[test]
    fn invalid_arguments_are_rejected_without_quoting_them() {
        check("foo", "Failed to find equals sign in SCRAM argument");
        check(
            "SCRAM-SHA-1=[name=a,password=x]",
            "The add-scram mechanism is not supported; use SCRAM-SHA-256 or SCRAM-SHA-512",
        );
        check("SCRAM-SHA-256=name=a,password=x", "Expected configuration string to start with [");
        check("SCRAM-SHA-256=[name=a,password=x", "Expected configuration string to end with ]");
        check(
            "SCRAM-SHA-256=[name=a,password=x,c\"]",
            "No equals sign found in SCRAM component; a password here cannot contain a comma",
        );
        check("SCRAM-SHA-256=[password=x]", "You must supply 'name' to add-scram");
        let neither = "You must supply one of 'password' or 'saltedpassword' to add-scram";
        check("SCRAM-SHA-256=[name=a]", neither);
        let unsalted = "You must supply 'salt' with 'saltedpassword' to add-scram";
        check("SCRAM-SHA-256=[name=a,saltedpassword=mT0y]", unsalted);
        check(
            "SCRAM-SHA-256=[name=a,password=x,foo=bar]",
            "Unknown SCRAM configurations; the keys are name, password, salt, saltedpassword and iterations",
        );
        let too_few = "The 'iterations' value must be >= 4096 for add-scram using SCRAM_SHA_256";
        check("SCRAM-SHA-256=[name=a,iterations=100,password=x]", too_few);
        let too_many = "The 'iterations' value must be <= 16384 for add-scram using SCRAM_SHA_512";
        check("SCRAM-SHA-512=[name=a,iterations=99999,password=x]", too_many);
        check("SCRAM-SHA-256=[name=a,iterations=abc,password=x]", "Failed to parse iterations count");
        check("SCRAM-SHA-256=[name=a,salt=***,password=x]", "Failed to decode given salt");
        check("SCRAM-SHA-256=[name=a,password=]", "The password for add-scram is empty");
    }
}
