//! Progress bars with a time estimate, drawn on stderr only if it is a terminal.
//!
//! One bar is visible at a time. The printing functions of `failure` erase it around their output, and it
//! disappears when it is dropped, so it leaves nothing in the terminal.

use std::sync::PoisonError;
use std::time::Duration;

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle, WeakProgressBar};
use locks::Mutex;
use model::escape_controls;

/// The interval at which a bar is redrawn while nothing advances.
const TICK: Duration = Duration::from_millis(200);

/// The bar that was created last.
static VISIBLE: Mutex<Option<WeakProgressBar>> = Mutex::new(None);

/// A progress bar. Without a terminal, its methods print nothing.
pub struct Progress(ProgressBar);

impl Progress {
    /// Starts a bar for `total` items. `label` names the work: "deleting groups".
    pub fn items(label: &str, total: u64) -> Self {
        Self::start(label, Some(total), "{prefix} [{bar:24}] {human_pos}/{human_len}, ETA {eta} {wide_msg}")
    }

    /// Starts a bar for `total` bytes.
    pub fn bytes(label: &str, total: u64) -> Self {
        let template = "{prefix} [{bar:24}] {decimal_bytes}/{decimal_total_bytes}, ETA {eta} {wide_msg}";
        Self::start(label, Some(total), template)
    }

    /// Starts a spinner with the elapsed time, for work of unknown length.
    pub fn spinner(label: &str) -> Self {
        Self::start(label, None, "{spinner} {prefix} ({elapsed}) {wide_msg}")
    }

    fn start(label: &str, total: Option<u64>, template: &str) -> Self {
        let style = ProgressStyle::with_template(template).expect("the templates are valid");
        let bar = ProgressBar::with_draw_target(total, ProgressDrawTarget::stderr())
            .with_style(style.progress_chars("=> ").tick_chars("|/-\\ "))
            .with_prefix(escape_controls(label).into_owned());
        if !bar.is_hidden() {
            // The ticker's thread may start only after short work has ended.
            bar.tick();
            bar.enable_steady_tick(TICK);
            *VISIBLE.lock().unwrap_or_else(PoisonError::into_inner) = Some(bar.downgrade());
        }
        Self(bar)
    }

    /// Whether the bar is drawn. If not, long work prints a line now and then instead.
    pub fn is_visible(&self) -> bool {
        !self.0.is_hidden()
    }

    /// Adds to the completed amount.
    pub fn advance(&self, amount: u64) {
        self.0.inc(amount);
    }

    /// Sets the completed amount.
    pub fn set_position(&self, done: u64) {
        self.0.set_position(done);
    }

    /// Changes the total.
    pub fn set_total(&self, total: u64) {
        self.0.set_length(total);
    }

    /// Sets the text after the bar.
    pub fn set_message(&self, text: &str) {
        self.0.set_message(escape_controls(text).into_owned());
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.0.finish_and_clear();
    }
}

/// Runs `write` with the visible bar erased. `write` must not use a bar.
pub fn suspend<T>(write: impl FnOnce() -> T) -> T {
    let visible = VISIBLE.lock().unwrap_or_else(PoisonError::into_inner).as_ref().and_then(|it| it.upgrade());
    match visible {
        Some(bar) => bar.suspend(write),
        None => write(),
    }
}
