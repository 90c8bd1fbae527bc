//! The bounded channel interface of openraft 0.10.2.

use std::convert::Infallible;
use std::marker::PhantomData;
use std::ops::RangeInclusive;

use tokio::sync::Semaphore;
pub use tokio::sync::mpsc::error::{SendError, TryRecvError};

/// A family of bounded channels.
pub trait Mpsc: Sized {
    type Sender<T: Send>: MpscSender<Self, T>;
    type Receiver<T: Send>: MpscReceiver<T>;
    type WeakSender<T: Send>: MpscWeakSender<Self, T>;

    fn channel<T: Send>(capacity: usize) -> (Self::Sender<T>, Self::Receiver<T>);

    /// The capacities that `channel` accepts: those of tokio, the only runtime in use.
    fn buffer_size_range() -> RangeInclusive<usize> {
        1..=Semaphore::MAX_PERMITS
    }
}

/// The sending half.
pub trait MpscSender<M: Mpsc, T: Send>: Send + Sync + Clone {
    fn send(&self, message: T) -> impl Future<Output = Result<(), SendError<T>>> + Send;
    fn downgrade(&self) -> M::WeakSender<T>;
}

/// A sender that does not keep the channel open.
pub trait MpscWeakSender<M: Mpsc, T: Send>: Send + Sync + Clone {
    fn upgrade(&self) -> Option<M::Sender<T>>;
}

/// The receiving half.
pub trait MpscReceiver<T>: Send + Sized {
    fn recv(&mut self) -> impl Future<Output = Option<T>> + Send;
    fn try_recv(&mut self) -> Result<T, TryRecvError>;

    fn peekable(self) -> PeekableReceiver<Self, T> {
        PeekableReceiver { receiver: self, peeked: None }
    }

    /// Only reached with `enable_unbounded_state_machine_buffer`, which Kastle leaves off: its queues are bounded.
    fn with_unbounded_buffer<R>(self) -> BufferedReceiver<R, T> {
        panic!("unbounded state machine buffers are not supported")
    }
}

/// A receiver that can inspect the next message.
pub struct PeekableReceiver<R, T> {
    receiver: R,
    peeked: Option<T>,
}

/// Cannot be constructed; see [`MpscReceiver::with_unbounded_buffer`].
pub struct BufferedReceiver<R, T>(Infallible, PhantomData<fn(R) -> T>);

impl<R: MpscReceiver<T>, T> PeekableReceiver<R, T> {
    /// Returns the next message without removing it.
    pub fn try_peek(&mut self) -> Result<&T, TryRecvError> {
        let message = self.peeked.take().map_or_else(|| self.receiver.try_recv(), Ok)?;
        Ok(self.peeked.insert(message))
    }
}

impl<R: MpscReceiver<T>, T: Send> MpscReceiver<T> for PeekableReceiver<R, T> {
    async fn recv(&mut self) -> Option<T> {
        match self.peeked.take() {
            None => self.receiver.recv().await,
            peeked => peeked,
        }
    }

    fn try_recv(&mut self) -> Result<T, TryRecvError> {
        self.peeked.take().map_or_else(|| self.receiver.try_recv(), Ok)
    }
}

impl<R, T> MpscReceiver<T> for BufferedReceiver<R, T> {
    async fn recv(&mut self) -> Option<T> {
        match self.0 {}
    }

    fn try_recv(&mut self) -> Result<T, TryRecvError> {
        match self.0 {}
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::{MpscReceiver, TryRecvError};

    impl MpscReceiver<u8> for std::sync::mpsc::Receiver<u8> {
        async fn recv(&mut self) -> Option<u8> {
            MpscReceiver::try_recv(self).ok()
        }

        fn try_recv(&mut self) -> Result<u8, TryRecvError> {
            self.try_iter().next().ok_or(TryRecvError::Empty)
        }
    }

    #[test]
    fn peeking_keeps_every_message_and_its_order() {
        let (sender, receiver) = std::sync::mpsc::channel();
        let mut receiver = receiver.peekable();
        assert_eq!(receiver.try_peek(), Err(TryRecvError::Empty));
        (1..=3).for_each(|message| sender.send(message).expect("the receiver lives"));
        assert_eq!(receiver.try_peek(), Ok(&1));
        assert_eq!(receiver.try_peek(), Ok(&1));
        assert_eq!(receiver.recv().now_or_never(), Some(Some(1)));
        assert_eq!(receiver.try_peek(), Ok(&2));
        assert_eq!([receiver.try_recv(), receiver.try_recv()], [Ok(2), Ok(3)]);
        assert_eq!(receiver.try_peek(), Err(TryRecvError::Empty));
    }
}
