//! AlterUserScramCredentials: creates, updates and deletes SCRAM credentials (KIP-554). A request may change
//! each user only once.

use std::collections::BTreeMap;

use auth::sasl::Scram;
use auth::sasl::{ITERATIONS_MAX, ITERATIONS_MIN};
use model::ErrorCode;
use record_schemas::metadata::{MetadataRecord, RemoveUserScramCredentialRecord};
use wire::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use wire::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use wire::messages::{AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse, text};

use crate::decision::{ApiError, Decision};
use crate::view::ControllerView;

/// The reason a user's credential cannot be changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ScramCredentialError {
    /// The user name is empty.
    #[error("Username must not be empty")]
    EmptyName,
    /// The mechanism is neither SCRAM-SHA-256 nor SCRAM-SHA-512.
    #[error("Unknown SCRAM mechanism")]
    Mechanism,
    /// The user appears twice in the request.
    #[error("A user credential cannot be altered twice in the same request")]
    Duplicate,
    /// The credential to delete does not exist.
    #[error("Attempt to delete a user credential that does not exist")]
    Missing,
    /// The iteration count is too low to resist brute-force attacks.
    #[error("Too few iterations")]
    TooFewIterations,
    /// The iteration count would make authentication too slow.
    #[error("Too many iterations")]
    TooManyIterations,
    /// The salted password is empty. Kafka fails on this without a message.
    #[error("The salted password must not be empty")]
    NoPassword,
}

impl ScramCredentialError {
    /// Returns the error code for the client.
    pub fn code(self) -> ErrorCode {
        match self {
            Self::EmptyName | Self::TooFewIterations | Self::TooManyIterations | Self::NoPassword => {
                ErrorCode::UnacceptableCredential
            }
            Self::Mechanism => ErrorCode::UnsupportedSaslMechanism,
            Self::Duplicate => ErrorCode::DuplicateResource,
            Self::Missing => ErrorCode::ResourceNotFound,
        }
    }
}

type UserChanges = BTreeMap<String, Result<MetadataRecord, ScramCredentialError>>;

/// Applies the valid changes in the request.
pub fn decide(
    view: &ControllerView<'_>,
    request: &AlterUserScramCredentialsRequest,
) -> Decision<AlterUserScramCredentialsResponse> {
    let mut users = UserChanges::new();
    let mut add = |user: &str, record: Result<MetadataRecord, ScramCredentialError>| {
        // Report the first error for a user.
        let mark_duplicate = |first: &mut Result<MetadataRecord, _>| {
            if first.is_ok() {
                *first = Err(ScramCredentialError::Duplicate);
            }
        };
        users.entry(user.to_owned()).and_modify(mark_duplicate).or_insert(record);
    };
    request.deletions.iter().for_each(|deletion| add(&deletion.name, delete(view, deletion)));
    request.upsertions.iter().for_each(|upsertion| add(&upsertion.name, upsert(upsertion)));
    let results = users.iter().map(|(user, changes)| {
        let result =
            AlterUserScramCredentialsResult::default().with_user(text(user)).with_error_message(None);
        let Err(error) = changes else { return result };
        let api_error = ApiError::new(error.code(), error);
        result.with_error_code(api_error.code.code()).with_error_message(api_error.error_message())
    });
    let response = AlterUserScramCredentialsResponse::default().with_results(results.collect());
    let records = users.into_values().filter_map(Result::ok);
    Decision::new(records.collect(), response)
}

fn validate(user: &str, mechanism: i8) -> Result<Scram, ScramCredentialError> {
    if user.is_empty() {
        return Err(ScramCredentialError::EmptyName);
    }
    Scram::from_code(mechanism).ok_or(ScramCredentialError::Mechanism)
}

fn delete(
    view: &ControllerView<'_>,
    deletion: &ScramCredentialDeletion,
) -> Result<MetadataRecord, ScramCredentialError> {
    let mechanism = validate(&deletion.name, deletion.mechanism)?.code();
    view.image.scram(mechanism, &deletion.name).ok_or(ScramCredentialError::Missing)?;
    Ok(RemoveUserScramCredentialRecord { name: deletion.name.to_string(), mechanism }.into())
}

fn upsert(upsertion: &ScramCredentialUpsertion) -> Result<MetadataRecord, ScramCredentialError> {
    let scram = validate(&upsertion.name, upsertion.mechanism)?;
    match upsertion.iterations {
        ..ITERATIONS_MIN => return Err(ScramCredentialError::TooFewIterations),
        iterations if iterations > ITERATIONS_MAX => return Err(ScramCredentialError::TooManyIterations),
        _ => {}
    }
    if upsertion.salted_password.is_empty() {
        return Err(ScramCredentialError::NoPassword);
    }
    let (salt, iterations) = (upsertion.salt.to_vec(), upsertion.iterations);
    let credential = scram.credential(&upsertion.salted_password, salt, iterations);
    Ok(credential.into_record(scram, upsertion.name.to_string()).into())
}

#[cfg(test)]
mod tests {
    use super::{
        AlterUserScramCredentialsRequest, ScramCredentialDeletion, ScramCredentialUpsertion, decide, text,
    };
    use crate::testing::cluster;

    fn set(name: &str, mechanism: i8, iterations: i32, password: &'static [u8]) -> ScramCredentialUpsertion {
        ScramCredentialUpsertion::default()
            .with_name(text(name))
            .with_mechanism(mechanism)
            .with_iterations(iterations)
            .with_salted_password(password.into())
    }

    /// Matches Kafka 4.4.0, except for user `t`, on which Kafka fails.
    #[test]
    fn each_user_is_changed_once_or_gets_an_error() {
        let delete = ScramCredentialDeletion::default().with_name(text("nobody")).with_mechanism(1);
        let upsertions = vec![
            set("a", 1, 4_096, b"x"),
            set("b", 1, 4_095, b"x"),
            set("c", 1, 16_385, b"x"),
            set("", 1, 4_096, b"x"),
            set("d", 0, 4_096, b"x"),
            set("nobody", 1, 4_096, b"x"),
            set("t", 1, 4_096, b""),
            set("y", 1, 4_096, b"x"),
            set("y", 2, 4_096, b"x"),
        ];
        let request = AlterUserScramCredentialsRequest::default()
            .with_deletions(vec![delete])
            .with_upsertions(upsertions);
        let decision = decide(&cluster("").view(), &request);
        let actual = decision.response.results.iter().map(|result| {
            let message = result.error_message.as_deref().unwrap_or("ok");
            format!("{} {} {message}", result.user.as_str(), result.error_code)
        });
        let expected = [
            " 93 Username must not be empty",
            "a 0 ok",
            "b 93 Too few iterations",
            "c 93 Too many iterations",
            "d 33 Unknown SCRAM mechanism",
            "nobody 91 Attempt to delete a user credential that does not exist",
            "t 93 The salted password must not be empty",
            "y 92 A user credential cannot be altered twice in the same request",
        ];
        assert_eq!(actual.collect::<Vec<_>>(), expected);
        assert_eq!(decision.records.len(), 1);
    }
}
