//! The interface of channels that hold only their latest value.

pub use tokio::sync::watch::error::SendError;

/// The sender was dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the sender was dropped")]
pub struct RecvError(pub ());

/// A family of watch channels.
pub trait Watch: Sized {
    type Sender<T: Send + Sync>: WatchSender<Self, T>;
    type Receiver<T: Send + Sync>: WatchReceiver<Self, T>;
    type Ref<'a, T: Send + 'a>: std::ops::Deref<Target = T> + 'a;

    fn channel<T: Send + Sync>(first: T) -> (Self::Sender<T>, Self::Receiver<T>);
}

/// The sending half. The conditional methods return whether they notified the receivers.
pub trait WatchSender<W: Watch, T: Send + Sync>: Send + Clone {
    fn send(&self, value: T) -> Result<(), SendError<T>>;
    fn send_if_modified<F: FnOnce(&mut T) -> bool>(&self, modify: F) -> bool;
    fn borrow_watched(&self) -> W::Ref<'_, T>;
    fn subscribe(&self) -> W::Receiver<T>;

    fn send_if_different(&self, value: T) -> bool
    where
        T: PartialEq,
    {
        self.send_if_modified(|stored| replace_if(value != *stored, stored, value))
    }

    fn send_if_greater(&self, value: T) -> bool
    where
        T: PartialOrd,
    {
        self.send_if_modified(|stored| replace_if(value > *stored, stored, value))
    }
}

/// The receiving half.
pub trait WatchReceiver<W: Watch, T: Send + Sync>: Send + Sync + Clone {
    fn changed(&mut self) -> impl Future<Output = Result<(), RecvError>> + Send;
    fn borrow_watched(&self) -> W::Ref<'_, T>;
    fn borrow_and_update(&mut self) -> W::Ref<'_, T>;

    /// Returns the first value seen that satisfies `condition`, starting with the current one.
    fn wait_until<F: Fn(&T) -> bool + Send>(
        &mut self,
        condition: F,
    ) -> impl Future<Output = Result<T, RecvError>> + Send
    where
        T: Clone,
    {
        async move {
            loop {
                let found = Some(self.borrow_watched())
                    .filter(|value| condition(value))
                    .map(|value| T::clone(&value));
                match found {
                    Some(value) => return Ok(value),
                    None => self.changed().await?,
                }
            }
        }
    }

    fn wait_until_ge(&mut self, min: &T) -> impl Future<Output = Result<T, RecvError>> + Send
    where
        T: PartialOrd + Clone,
    {
        self.wait_until(move |value| value >= min)
    }
}

fn replace_if<T>(condition: bool, stored: &mut T, value: T) -> bool {
    if condition {
        *stored = value;
    }
    condition
}
