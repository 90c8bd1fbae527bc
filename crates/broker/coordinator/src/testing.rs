//! The simulated log and the script helpers that the tests of all three coordinators share.

use std::ops::RangeInclusive;

use model::{ErrorCode, Offset};
use wire::messages::{ApiKey, RequestKind, ResponseKind};

use crate::failure::AppendFailure;
use crate::record::Record;

/// A log whose appends can fail and whose high watermark can be held back.
#[derive(Default)]
pub struct TestLog {
    pub records: Vec<Record>,
    pub high_watermark: usize,
    pub held: bool,
    pub failing: Option<AppendFailure>,
}

impl TestLog {
    /// Makes the next append fail with `unavailable`, `large` or `deposed`.
    pub fn fail(&mut self, word: &str) {
        self.failing = Some(match word {
            "unavailable" => AppendFailure::Unavailable,
            "large" => AppendFailure::TooLarge,
            _ => AppendFailure::NotLeader,
        });
    }

    /// Appends records and returns the last offset or the injected failure. Returns `None` for no records.
    pub fn append(&mut self, records: Vec<Record>) -> Option<Result<Offset, AppendFailure>> {
        if records.is_empty() {
            return None;
        }
        if let Some(failure) = self.failing.take() {
            return Some(Err(failure));
        }
        self.records.extend(records);
        Some(Ok(offset(self.records.len() - 1)))
    }

    /// Advances the high watermark to the log end, unless it is held back, and returns it.
    pub fn settle(&mut self) -> Offset {
        if !self.held {
            self.high_watermark = self.records.len();
        }
        offset(self.high_watermark)
    }
}

/// Converts an index in the log to an offset.
pub fn offset(index: usize) -> Offset {
    Offset::new(i64::try_from(index).expect("the log is short"))
}

/// Returns the commands of a script, without the expected results.
pub fn commands(script: &str) -> impl Iterator<Item = &str> {
    lines(script).filter(|line| !line.starts_with('>'))
}

/// Checks that the transcript equals the script, including its expected results.
#[track_caller]
pub fn check_transcript(script: &str, transcript: &[String]) {
    let (actual, expected) = (transcript.join("\n"), lines(script).collect::<Vec<_>>().join("\n"));
    assert_eq!(actual, expected, "\nwas:\n{actual}\n");
}

fn lines(script: &str) -> impl Iterator<Item = &str> {
    script.lines().map(str::trim).filter(|line| !line.is_empty())
}

/// Checks that the error response of an API can be encoded in every version and contains the error code.
pub fn check_error_response(
    error_response: impl Fn(&RequestKind, i16, ErrorCode) -> Option<ResponseKind>,
    api: ApiKey,
    versions: RangeInclusive<i16>,
    request: &RequestKind,
) {
    for version in versions {
        let response = error_response(request, version, ErrorCode::NotCoordinator)
            .expect("the coordinator handles this API");
        let mut frame = Vec::new();
        wire::response::encode(1, api, version, &response, &mut frame)
            .unwrap_or_else(|error| panic!("version {version}: {error}"));
        let code = ErrorCode::NotCoordinator.code().to_be_bytes();
        assert!(
            frame.windows(2).any(|pair| pair == code),
            "{api:?} version {version} has no error code: {response:?}"
        );
    }
}
