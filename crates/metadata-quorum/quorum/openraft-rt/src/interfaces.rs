//! The traits for time, locks and one-shot channels.

pub mod instant {
    use std::fmt::Debug;
    use std::ops::{Add, AddAssign, Sub, SubAssign};
    use std::panic::{RefUnwindSafe, UnwindSafe};
    use std::time::Duration;

    /// A point on a monotonic clock.
    pub trait Instant:
        Copy
        + Debug
        + Ord
        + Send
        + Sync
        + Unpin
        + UnwindSafe
        + RefUnwindSafe
        + 'static
        + Add<Duration, Output = Self>
        + AddAssign<Duration>
        + Sub<Duration, Output = Self>
        + SubAssign<Duration>
        + Sub<Self, Output = Duration>
    {
        fn now() -> Self;

        fn elapsed(&self) -> Duration {
            Self::now().saturating_duration_since(*self)
        }

        fn saturating_duration_since(&self, earlier: Self) -> Duration {
            earlier.max(*self) - earlier
        }
    }
}

pub mod mutex {
    /// An asynchronous lock.
    pub trait Mutex<T: Send + 'static>: Send + Sync + 'static {
        type Guard<'a>: std::ops::DerefMut<Target = T> + Send
        where
            Self: 'a;

        fn new(value: T) -> Self;
        fn lock(&self) -> impl Future<Output = Self::Guard<'_>> + Send;
    }
}

pub mod oneshot {
    /// A family of channels for one message.
    pub trait Oneshot {
        type Sender<T: Send>: OneshotSender<T>;
        type Receiver<T: Send>: Future<Output = Result<T, Self::ReceiverError>> + Send + Unpin;
        type ReceiverError: std::error::Error + Send;

        fn channel<T: Send>() -> (Self::Sender<T>, Self::Receiver<T>);
    }

    /// The sending half.
    pub trait OneshotSender<T: Send>: Send + Sized {
        /// Returns the message if the receiver was dropped.
        fn send(self, message: T) -> Result<(), T>;
    }
}
