//! Parses the `traceparent` header of a batch's first record, which carries the producer's trace context.
//!
//! ```text
//!   00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01
//!   version  trace                      span             flags, 1 is "sampled"
//! ```

use records::batch::BatchRef;

const KEY: &[u8] = b"traceparent";
/// Larger compressed batches are not decompressed for tracing. This is several times the default producer
/// batch size.
const DECOMPRESSED_BYTES_MAX: usize = 128 << 10;

/// The span in which a record was produced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct TraceParent {
    pub(super) trace: u128,
    pub(super) span: u64,
    /// Whether the producer sampled this trace.
    pub(super) is_sampled: bool,
}

impl TraceParent {
    /// Extracts the header from a client's batch, which is not validated yet.
    pub(super) fn from_batch(batch: &[u8]) -> Option<Self> {
        let records = BatchRef::parse_unchecked(batch).ok()?.records(DECOMPRESSED_BYTES_MAX).ok()?;
        let first = records.iter().next()?.ok()?;
        let header = first.headers.into_iter().find(|header| header.key == KEY)?;
        Self::parse(std::str::from_utf8(header.value?).ok()?)
    }

    /// Parses the header as specified by W3C Trace Context. For later versions, only the fields of version 0
    /// are read.
    fn parse(text: &str) -> Option<Self> {
        let mut parts = text.trim().split('-');
        let mut number = |digits: usize| {
            let part = parts.next().filter(|part| part.len() == digits)?;
            let is_lower_hex = part.bytes().all(|digit| matches!(digit, b'0'..=b'9' | b'a'..=b'f'));
            u128::from_str_radix(part, 16).ok().filter(|_| is_lower_hex)
        };
        let (version, trace, span, flags) = (number(2)?, number(32)?, number(16)?, number(2)?);
        let has_more = parts.next().is_some();
        let is_valid = version != 0xff && !(version == 0 && has_more) && trace != 0 && span != 0;
        let span = u64::try_from(span).expect("it has 16 digits");
        is_valid.then_some(Self { trace, span, is_sampled: flags & 1 == 1 })
    }
}

#[cfg(test)]
mod tests {
    use super::TraceParent;

    /// Checks the parsed span ID, followed by `+` if it is sampled.
    fn check(text: &str, expected: Option<&str>) {
        let parsed = TraceParent::parse(text);
        let actual = parsed.map(|it| format!("{:x}{}", it.span, if it.is_sampled { "+" } else { "" }));
        assert_eq!(actual.as_deref(), expected, "{text}");
        assert!(parsed.is_none_or(|it| it.trace == 0x4bf9_2f35_77b3_4da6_a3ce_929d_0e0e_4736));
    }

    #[test]
    fn a_header_is_parsed_as_w3c_specifies() {
        let trace = "4bf92f3577b34da6a3ce929d0e0e4736";
        check(&format!("00-{trace}-00f067aa0ba902b7-01"), Some("f067aa0ba902b7+"));
        check(&format!("00-{trace}-00f067aa0ba902b7-02"), Some("f067aa0ba902b7"));
        check(&format!("01-{trace}-00f067aa0ba902b7-03-later"), Some("f067aa0ba902b7+"));
        check(&format!("00-{trace}-00f067aa0ba902b7-01-x"), None);
        check(&format!("ff-{trace}-00f067aa0ba902b7-01"), None);
        check(&format!("00-{trace}-0000000000000000-01"), None);
        check("00-00000000000000000000000000000000-00f067aa0ba902b7-01", None);
        check(&format!("00-{}-00f067aa0ba902b7-01", trace.to_uppercase()), None);
        check("", None);
        check("00-é", None);
    }
}
