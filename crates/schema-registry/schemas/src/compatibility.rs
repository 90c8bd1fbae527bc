//! The inputs and results of a compatibility check, which are the same for all formats.

/// The config `compatibilityPolicy`. It affects only JSON Schema.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Policy {
    #[default]
    Strict,
    /// Also permits adding optional properties to an open object, removing properties from a closed one, and closing an
    /// object.
    Lenient,
}

/// One reason why a reader schema cannot read the data of a writer schema.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{path}: {message} ({rule})")]
pub struct Incompatibility {
    /// The rule's stable name, such as `READER_FIELD_MISSING_DEFAULT_VALUE`.
    pub rule: &'static str,
    /// The field or type, such as `Order.items[].price`. In JSON Schema, the root is `$`.
    pub path: String,
    /// The difference and how to resolve it. It calls the schemas "the reader" and "the writer".
    pub message: String,
}

/// The steps that the checks of one request may still take. A step is about one comparison of two names.
#[derive(Clone, Debug)]
pub struct Budget {
    steps: u64,
}

/// The error of a check that used up its [`Budget`]. The schemas may or may not be compatible.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the schemas are too complex to compare; check fewer versions with a level that is not transitive, or use NONE"
)]
pub struct CheckTooComplex;

impl Budget {
    /// Suffices for `FULL_TRANSITIVE` with 1,000 versions of 1,000 fields each.
    pub const DEFAULT_STEPS: u64 = 100_000_000;

    pub fn new(steps: u64) -> Self {
        Self { steps }
    }

    pub(crate) fn spend(&mut self, steps: u64) -> Result<(), CheckTooComplex> {
        self.steps = self.steps.checked_sub(steps).ok_or(CheckTooComplex)?;
        Ok(())
    }
}

impl Default for Budget {
    fn default() -> Self {
        Self::new(Self::DEFAULT_STEPS)
    }
}
