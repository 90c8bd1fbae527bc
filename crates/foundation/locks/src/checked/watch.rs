//! The parts of [`tokio::sync::watch`] that Kastle uses, with every access to the value checked as a lock.

use std::sync::Arc;

use tokio::sync::watch;
pub use tokio::sync::watch::error;

use super::Guard;
use super::order::Order;

/// A borrow of the latest value.
pub type Ref<'a, T> = Guard<'a, watch::Ref<'a, T>>;

/// See [`watch::Sender`].
#[derive(Debug, Default)]
pub struct Sender<T>(watch::Sender<T>, Arc<Order>);

/// See [`watch::Receiver`].
#[derive(Debug)]
pub struct Receiver<T>(watch::Receiver<T>, Arc<Order>);

/// See [`watch::channel`].
pub fn channel<T>(first: T) -> (Sender<T>, Receiver<T>) {
    let sender = Sender::new(first);
    let receiver = sender.subscribe();
    (sender, receiver)
}

impl<T> Sender<T> {
    pub fn new(first: T) -> Self {
        Self(watch::Sender::new(first), Arc::default())
    }

    pub fn subscribe(&self) -> Receiver<T> {
        Receiver(self.0.subscribe(), self.1.clone())
    }

    pub fn borrow(&self) -> Ref<'_, T> {
        Guard { _held: Some(self.1.hold()), guard: self.0.borrow() }
    }

    pub fn send(&self, value: T) -> Result<(), error::SendError<T>> {
        // tokio drops the previous value after it has released the lock.
        drop(self.1.hold());
        self.0.send(value)
    }

    pub fn send_replace(&self, value: T) -> T {
        let _held = self.1.hold();
        self.0.send_replace(value)
    }

    pub fn send_modify(&self, modify: impl FnOnce(&mut T)) {
        let _held = self.1.hold();
        self.0.send_modify(modify);
    }

    pub fn send_if_modified(&self, modify: impl FnOnce(&mut T) -> bool) -> bool {
        let _held = self.1.hold();
        self.0.send_if_modified(modify)
    }
}

impl<T> Receiver<T> {
    pub fn borrow(&self) -> Ref<'_, T> {
        Guard { _held: Some(self.1.hold()), guard: self.0.borrow() }
    }

    pub fn borrow_and_update(&mut self) -> Ref<'_, T> {
        Guard { _held: Some(self.1.hold()), guard: self.0.borrow_and_update() }
    }

    pub fn has_changed(&self) -> Result<bool, error::RecvError> {
        self.0.has_changed()
    }

    pub fn mark_changed(&mut self) {
        self.0.mark_changed();
    }

    pub fn mark_unchanged(&mut self) {
        self.0.mark_unchanged();
    }

    pub async fn changed(&mut self) -> Result<(), error::RecvError> {
        self.0.changed().await
    }

    pub async fn wait_for(
        &mut self,
        mut is_done: impl FnMut(&T) -> bool,
    ) -> Result<Ref<'_, T>, error::RecvError> {
        let Self(receiver, order) = self;
        let checked = |value: &T| {
            let _held = order.hold();
            is_done(value)
        };
        let guard = receiver.wait_for(checked).await?;
        Ok(Guard { guard, _held: Some(order.hold()) })
    }
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone(), self.1.clone())
    }
}

impl<T> Clone for Receiver<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone(), self.1.clone())
    }
}
