//! The switch for planted bugs, which the simulation must detect.
//!
//! Their list is `tests/sim/src/mutant.rs`, so a new one rebuilds only the crate that contains it and its dependents.
//!
//! The bugs exist only if this crate has debug assertions, as in the `dev` and `sim` profiles. A Cargo feature would
//! reach a release binary that is built together with the simulation.

use std::cell::Cell;

thread_local! {
    static PLANTED: Cell<Option<&'static str>> = const { Cell::new(None) };
}

/// Whether this build contains the planted bugs.
pub const IS_AVAILABLE: bool = cfg!(debug_assertions);

/// Whether the named bug is planted on the current thread. In a release build it is the constant `false`.
#[macro_export]
macro_rules! is_planted {
    ($name:ident) => {
        $crate::mutant::IS_AVAILABLE && $crate::mutant::is_current(stringify!($name))
    };
}

/// Plants the named bug on the current thread, replacing any other. `None` removes it.
pub fn plant(name: Option<&'static str>) {
    assert!(name.is_none() || IS_AVAILABLE, "this build has no planted bugs; use the `sim` profile");
    PLANTED.set(name);
}

/// The run-time part of [`is_planted`].
#[inline]
pub fn is_current(name: &str) -> bool {
    PLANTED.get() == Some(name)
}
