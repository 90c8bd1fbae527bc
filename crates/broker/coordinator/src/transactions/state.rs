//! The states of a transactional ID, with Kafka's values and names.

/// A transaction state that can be stored in a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TxnState {
    /// No transaction has started since the producer was initialized.
    Empty,
    /// A transaction is open.
    Ongoing,
    /// The commit is decided, and the markers are being written.
    PrepareCommit,
    /// The abort is decided, and the markers are being written.
    PrepareAbort,
    /// All commit markers are written.
    CompleteCommit,
    /// All abort markers are written.
    CompleteAbort,
}

/// Kafka's transient states. They never occur here, but are valid in a ListTransactions filter.
const TRANSIENT_STATES: [&str; 2] = ["Dead", "PrepareEpochFence"];

impl TxnState {
    /// All states.
    pub const ALL: [Self; 6] = [
        Self::Empty,
        Self::Ongoing,
        Self::PrepareCommit,
        Self::PrepareAbort,
        Self::CompleteCommit,
        Self::CompleteAbort,
    ];

    /// Returns the state's value in a record.
    pub fn number(self) -> i8 {
        match self {
            Self::Empty => 0,
            Self::Ongoing => 1,
            Self::PrepareCommit => 2,
            Self::PrepareAbort => 3,
            Self::CompleteCommit => 4,
            Self::CompleteAbort => 5,
        }
    }

    /// Returns the state with this value in a record.
    pub fn from_number(number: i8) -> Option<Self> {
        Self::ALL.into_iter().find(|state| state.number() == number)
    }

    /// Returns Kafka's name for the state.
    pub fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::Ongoing => "Ongoing",
            Self::PrepareCommit => "PrepareCommit",
            Self::PrepareAbort => "PrepareAbort",
            Self::CompleteCommit => "CompleteCommit",
            Self::CompleteAbort => "CompleteAbort",
        }
    }

    /// Whether `name` is valid in a state filter.
    pub fn is_known(name: &str) -> bool {
        TRANSIENT_STATES.contains(&name) || Self::ALL.iter().any(|state| state.name() == name)
    }

    /// For a prepared transaction, returns whether it commits.
    pub fn prepared(self) -> Option<bool> {
        match self {
            Self::PrepareCommit => Some(true),
            Self::PrepareAbort => Some(false),
            _ => None,
        }
    }

    /// For a complete transaction, returns whether it committed.
    pub fn complete(self) -> Option<bool> {
        match self {
            Self::CompleteCommit => Some(true),
            Self::CompleteAbort => Some(false),
            _ => None,
        }
    }

    /// Whether no transaction is open or prepared, so that a new one can start.
    pub fn is_idle(self) -> bool {
        self == Self::Empty || self.complete().is_some()
    }

    /// Whether the transition to `next` is valid.
    pub fn can_transition_to(self, next: Self) -> bool {
        match next {
            Self::Empty => self.is_idle(),
            Self::Ongoing => self.is_idle() || self == Self::Ongoing,
            Self::PrepareCommit => self == Self::Ongoing,
            // With transaction version 2, a transaction can be aborted before any partition was added.
            Self::PrepareAbort => self.is_idle() || self == Self::Ongoing,
            Self::CompleteCommit => self == Self::PrepareCommit,
            Self::CompleteAbort => self == Self::PrepareAbort,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_and_names_match_kafka() {
        for (number, name) in ["Empty", "Ongoing", "PrepareCommit", "PrepareAbort", "CompleteCommit"]
            .into_iter()
            .chain(["CompleteAbort"])
            .enumerate()
        {
            let state = TxnState::from_number(i8::try_from(number).expect("few")).expect("a state");
            assert_eq!((state.name(), usize::try_from(state.number())), (name, Ok(number)));
            assert!(TxnState::is_known(name));
        }
        assert_eq!(TxnState::from_number(6), None);
        assert!(TxnState::is_known("Dead") && !TxnState::is_known("Gone"));
    }

    #[test]
    fn prepared_transaction_can_only_complete() {
        for prepared in [TxnState::PrepareCommit, TxnState::PrepareAbort] {
            let next: Vec<TxnState> =
                TxnState::ALL.into_iter().filter(|next| prepared.can_transition_to(*next)).collect();
            let complete = if prepared == TxnState::PrepareCommit {
                TxnState::CompleteCommit
            } else {
                TxnState::CompleteAbort
            };
            assert_eq!(next, [complete]);
        }
    }
}
