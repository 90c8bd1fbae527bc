//! Sets up the node's log: the filter, the text or JSON format, and the recent lines in memory.
//!
//! Messages and fields may hold text that a client chose. Their control characters are escaped here, so each event is
//! exactly one line, whatever the code that logs it does.

use std::fmt::{self, Write};
use std::io::{self, IsTerminal};

use model::escape_controls;
use tools::failure::{CommandResult, Failure};
use tracing::{Event, Subscriber};
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::format::{DefaultFields, Writer};
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields, MakeWriter};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::registry::LookupSpan;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Layer, reload};

use crate::log_levels::{LogLevels, expand_aliases};
use crate::log_recent::RecentLogWriter;
use crate::log_repeats::DedupWriter;

/// The default for `KASTLE_LOG`: info for Kastle's crates, warn for libraries. `quorum` adds the Raft
/// library's filter.
const DEFAULT_FILTER: &str = "warn,kastle=info,";

/// Starts logging to stderr, as `KASTLE_LOG` and `KASTLE_LOG_FORMAT` specify. The caller must drive the
/// returned [`DedupWriter`], which reports repeated lines.
pub fn init() -> CommandResult<DedupWriter> {
    let text =
        std::env::var("KASTLE_LOG").unwrap_or_else(|_| format!("{DEFAULT_FILTER}{}", quorum::LOG_FILTER));
    let filter = EnvFilter::try_new(expand_aliases(&text)).map_err(|error| {
        Failure::usage(format!("invalid KASTLE_LOG={text}: {error}; use a filter such as KASTLE_LOG=info"))
    })?;
    let format = std::env::var("KASTLE_LOG_FORMAT").unwrap_or_default();
    let output = DedupWriter::new();
    let (filter, handle) = reload::Layer::new(filter);
    let formatter = format_layer(&format, output.clone(), io::stderr().is_terminal())?;
    tracing_subscriber::registry().with(filter).with(formatter).with(recent_layer()).init();
    // Reloading fails only once the subscriber is dropped, and it lives as long as the process.
    let levels = LogLevels::new(text, move |filter| drop(handle.reload(filter)));
    server::loggers::install(Box::new(levels));
    Ok(output)
}

/// Builds the layer that formats events.
fn format_layer<S, W>(
    format: &str,
    output: W,
    has_colors: bool,
) -> CommandResult<Box<dyn Layer<S> + Send + Sync>>
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    W: for<'a> MakeWriter<'a> + Send + Sync + 'static,
{
    // Write errors would be reported on stderr, with a panic if that fails too.
    let layer = tracing_subscriber::fmt::layer().with_target(false).with_writer(output);
    let layer = layer.with_ansi(has_colors).log_internal_errors(false);
    match format.trim().to_ascii_lowercase().as_str() {
        "" | "text" => Ok(layer.fmt_fields(EscapedFields).boxed()),
        "json" => Ok(layer.json().flatten_event(true).map_event_format(EscapedJson).boxed()),
        _ => {
            Err(Failure::usage(format!("invalid KASTLE_LOG_FORMAT={format}: use text (the default) or json")))
        }
    }
}

/// Builds the layer that adds the message and fields of each event to the recent log.
fn recent_layer<S: Subscriber + for<'a> LookupSpan<'a>>() -> impl Layer<S> {
    let layer = tracing_subscriber::fmt::layer().without_time().with_level(false).with_target(false);
    layer.with_ansi(false).fmt_fields(EscapedFields).with_writer(RecentLogWriter(None))
}

/// Escapes the fields of events and spans, and leaves the colors of the time and the level alone.
struct EscapedFields;

impl<'writer> FormatFields<'writer> for EscapedFields {
    fn format_fields<R: RecordFields>(&self, mut writer: Writer<'writer>, fields: R) -> fmt::Result {
        let mut text = String::new();
        DefaultFields::new().format_fields(Writer::new(&mut text), fields)?;
        Write::write_str(&mut writer, &escape_controls(&text))
    }
}

/// Escapes the controls that JSON allows in strings: DEL, C1 and Unicode's.
struct EscapedJson<F>(F);

impl<S, N, F> FormatEvent<S, N> for EscapedJson<F>
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
    F: FormatEvent<S, N>,
{
    fn format_event(
        &self,
        context: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let mut line = String::new();
        self.0.format_event(context, Writer::new(&mut line), event)?;
        writeln!(writer, "{}", escape_controls(line.trim_end_matches('\n')))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tracing_subscriber::layer::SubscriberExt;

    use super::format_layer;

    const HOSTILE: &str = "a\nINFO forged\r\x1b[2J\u{9b}\u{2028}\u{202e}";

    fn logged(format: &str) -> String {
        let (reader, writer) = std::io::pipe().expect("two descriptors");
        let output = Arc::new(std::fs::File::from(std::os::fd::OwnedFd::from(writer)));
        let layer = format_layer(format, output, false).expect("a known format");
        tracing::subscriber::with_default(tracing_subscriber::registry().with(layer), || {
            let _span = tracing::info_span!("request", client = %HOSTILE).entered();
            tracing::info!(group = %HOSTILE, quoted = HOSTILE, "joined {HOSTILE}");
        });
        std::io::read_to_string(reader).expect("text")
    }

    #[test]
    fn client_text_stays_on_one_line_in_messages_fields_and_spans() {
        for format in ["text", "json"] {
            let line = logged(format);
            let line = line.strip_suffix('\n').expect("a line");
            assert!(line.bytes().all(|byte| (b' '..=b'~').contains(&byte)), "{line:?}");
            assert!(line.matches(r"a\nINFO forged").count() >= 4, "{line}");
        }
        let object: serde_json::Value = serde_json::from_str(&logged("json")).expect("JSON");
        assert_eq!(object["group"], HOSTILE);
    }
}
