//! The nodes' log output: printed if `KASTLE_LOG` is set, and searched for advice and reports that checkers verify.

use std::cell::{Cell, RefCell};
use std::fmt::{self, Write};
use std::sync::Once;

use model::{NodeId, Offset};
use tokio::time::Instant;
use tracing::field::Field;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::filter::Targets;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::FormatTime;
use tracing_subscriber::layer::{Context, SubscriberExt};
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Layer};

/// The command that a log line names when it advises replacing a voter; the node id follows.
const REPLACE: &str = "kastle quorum replace ";

/// The words with which a log line reports remote records that belong to another history of the log.
const DIVERGENCES: [&str; 2] = ["diverge", "written by another leader"];

/// The starts of the log lines that report damage.
const DAMAGE: [&str; 4] =
    ["a log is damaged", "the metadata log is damaged", "the metadata log was damaged", DIFFERENCE];
const DIFFERENCE: &str = "intact replicas have different records";

/// A log line that reports damage.
#[derive(Debug)]
pub(crate) struct DamageReport {
    /// The message and the values of its fields.
    pub line: String,
    /// The partition, or `None` for the metadata log.
    pub partition: Option<String>,
    /// The first affected offset.
    pub from: Option<Offset>,
    /// Whether it reports replicas that differ, of which either may be at fault.
    pub is_difference: bool,
}

thread_local! {
    static DAMAGE_REPORTS: RefCell<Vec<DamageReport>> = const { RefCell::new(Vec::new()) };
    static START: Cell<Option<Instant>> = const { Cell::new(None) };
    static REPORTS: RefCell<Vec<(Instant, String)>> = const { RefCell::new(Vec::new()) };
    static ADVICE: RefCell<Vec<(Instant, NodeId)>> = const { RefCell::new(Vec::new()) };
}

static INSTALL: Once = Once::new();

/// Installs the subscriber of this process, once.
pub fn install() {
    INSTALL.call_once(|| {
        let printed = std::env::var("KASTLE_LOG").ok().map(|filter| {
            let lines = tracing_subscriber::fmt::layer().with_writer(std::io::stderr);
            lines.with_timer(RunTime).with_ansi(false).with_filter(EnvFilter::new(filter))
        });
        // openraft repeats the reasons that the quorum has logged already.
        let searched = Targets::new().with_default(Level::WARN).with_target("openraft", Level::ERROR);
        tracing_subscriber::registry().with(AdviceLayer.with_filter(searched)).with(printed).init();
    });
}

/// Takes the voters that log lines on this thread have advised replacing, each with the time of its line.
pub(crate) fn take_advice() -> Vec<(Instant, NodeId)> {
    ADVICE.take()
}

/// Takes the log lines on this thread that reported a divergence, each with its time.
pub(crate) fn take_reports() -> Vec<(Instant, String)> {
    REPORTS.take()
}

/// Takes the log lines on this thread that reported damage.
pub(crate) fn take_damage() -> Vec<DamageReport> {
    DAMAGE_REPORTS.take()
}

/// Marks the start of the run on this thread.
pub(crate) fn start_clock() {
    START.set(Some(Instant::now()));
}

/// The milliseconds since the start of the run, as in its trace and its report.
struct RunTime;

impl FormatTime for RunTime {
    fn format_time(&self, w: &mut Writer<'_>) -> fmt::Result {
        write!(w, "{:>6}", START.get().map_or(0, |start| start.elapsed().as_millis()))
    }
}

struct AdviceLayer;

impl<S: Subscriber> Layer<S> for AdviceLayer {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let mut line = String::new();
        event.record(&mut |_: &Field, value: &dyn fmt::Debug| write!(line, "{value:?} ").expect("memory"));
        if let Some(node) = advised(&line) {
            ADVICE.with_borrow_mut(|advice| advice.push((Instant::now(), node)));
        }
        if DAMAGE.iter().any(|words| line.starts_with(words)) {
            let (mut partition, mut from) = (None, None);
            event.record(&mut |field: &Field, value: &dyn fmt::Debug| match field.name() {
                "partition" => partition = Some(format!("{value:?}")),
                "from" => from = format!("{value:?}").parse().ok().map(Offset::new),
                _ => {}
            });
            let report = DamageReport {
                line: line.clone(),
                partition,
                from,
                is_difference: line.starts_with(DIFFERENCE),
            };
            DAMAGE_REPORTS.with_borrow_mut(|reports| reports.push(report));
        }
        if DIVERGENCES.iter().any(|words| line.contains(words)) {
            REPORTS.with_borrow_mut(|reports| reports.push((Instant::now(), line)));
        }
    }
}

fn advised(text: &str) -> Option<NodeId> {
    let (_, rest) = text.split_once(REPLACE)?;
    rest.split(|it: char| !it.is_ascii_digit()).next()?.parse().ok().map(NodeId::new)
}
