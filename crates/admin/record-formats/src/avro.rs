//! Decodes Avro into JSON for people: decimals, dates and times are readable strings, and bytes are hex.
//!
//! A union of null and one type is shown as its value. Any other is `{"BRANCH": value}`, as in Avro's JSON encoding.
//! Nothing is allocated for a length that the value only announces, and each item of an array adds to the limited text.

mod encode;
mod schema;

use bigdecimal::BigDecimal;
use chrono::{DateTime, NaiveDate, SecondsFormat};
use num_bigint::BigInt;
use serde::Serialize;
use uuid::Uuid;

pub use self::encode::encode;
pub use self::schema::AvroSchema;
use self::schema::{Logical, Type};
use crate::json::{self, JsonWriter};
use crate::{FormatError, FormatResult};

/// The most digits of a decimal. Printing one takes quadratic time.
const DIGITS_MAX: u64 = 2_000;
const DURATION_PARTS: [&str; 3] = ["months", "days", "milliseconds"];

pub fn decode(schema: &AvroSchema, payload: &[u8]) -> FormatResult<String> {
    // Serializers write a value of this schema without its length.
    if let Type::Bytes(logical) = schema.root {
        return json::write(|out| write_bytes(payload, logical, out));
    }
    let mut input = Input(payload);
    let text = json::write(|out| write_value(schema, &schema.root, &mut input, out))?;
    match input.0.len() {
        0 => Ok(text),
        left => Err(FormatError::new(format!("{left} bytes follow the end of the value"))),
    }
}

fn write_value(schema: &AvroSchema, of: &Type, input: &mut Input<'_>, out: &mut JsonWriter) -> FormatResult {
    match of {
        Type::Null => out.value(()),
        Type::Boolean => match input.array()? {
            [byte @ (0 | 1)] => out.value(byte == 1),
            [byte] => Err(FormatError::new(format!("{byte} is not a boolean"))),
        },
        Type::Integer { logical, .. } => {
            let number = input.long()?;
            // A time that is out of range, such as a marker for "never", stays a number.
            match time_text(number, *logical) {
                Some(text) => out.value(text),
                None => out.value(number),
            }
        }
        Type::Float => write_float(f32::from_le_bytes(input.array()?), out),
        Type::Double => write_float(f64::from_le_bytes(input.array()?), out),
        Type::String => out.value(input.string()?),
        Type::Bytes(logical) => write_bytes(input.bytes()?, *logical, out),
        Type::Fixed(size, logical) => write_bytes(input.take(*size)?, *logical, out),
        Type::Enum(symbols) => out.value(input.choice(symbols)?),
        Type::Array(items) => out.array(|out| input.blocks(|input| write_value(schema, items, input, out))),
        Type::Map(values) => out.object(|out| write_entries(schema, values, input, out)),
        Type::Record(fields) => out.object(|out| {
            fields.iter().try_for_each(|field| write_value(schema, &field.of, input, out.key(&field.name)?))
        }),
        Type::Union(branches) => match input.choice(branches)? {
            (Some(name), branch) => out.object(|out| write_value(schema, branch, input, out.key(name)?)),
            (None, branch) => write_value(schema, branch, input, out),
        },
        Type::Named(index) => write_value(schema, &schema.named[*index], input, out),
    }
}

/// Sorts a map by key, so that equal maps have the same text.
fn write_entries(
    schema: &AvroSchema,
    of: &Type,
    input: &mut Input<'_>,
    out: &mut JsonWriter,
) -> FormatResult {
    let mut entries = Vec::new();
    input.blocks(|input| {
        entries.push((input.string()?, out.capture(|out| write_value(schema, of, input, out))?));
        Ok(())
    })?;
    entries.sort_by_key(|(key, _)| *key);
    entries.into_iter().try_for_each(|(key, value)| out.key(key).map(|out| out.append(&value)))
}

fn write_float(number: impl Copy + Into<f64> + Serialize, out: &mut JsonWriter) -> FormatResult {
    if number.into().is_finite() { out.value(number) } else { out.value(number.into().to_string()) }
}

fn write_bytes(bytes: &[u8], logical: Logical, out: &mut JsonWriter) -> FormatResult {
    match (logical, bytes.len()) {
        (Logical::Decimal { scale, .. }, _) => write_decimal(bytes, scale, out),
        (Logical::BigDecimal, _) => {
            let mut input = Input(bytes);
            write_decimal(input.bytes()?, input.long()?, out)
        }
        (Logical::Uuid, 16) => out.value(Uuid::from_bytes(Input(bytes).array()?)),
        (Logical::Duration, 12) => out.object(|out| {
            let mut parts = DURATION_PARTS.into_iter().zip(bytes.as_chunks().0);
            parts.try_for_each(|(name, part)| out.key(name)?.value(u32::from_le_bytes(*part)))
        }),
        _ => out.value(hex::encode(bytes)),
    }
}

fn write_decimal(unscaled: &[u8], scale: i64, out: &mut JsonWriter) -> FormatResult {
    let unscaled = BigInt::from_signed_bytes_be(unscaled);
    if (unscaled.bits() / 3).max(scale.unsigned_abs()) > DIGITS_MAX {
        return Err(FormatError::new(format!("a decimal has more than {DIGITS_MAX} digits")));
    }
    out.value(BigDecimal::new(unscaled, scale).to_plain_string())
}

fn time_text(number: i64, logical: Logical) -> Option<String> {
    let instant = |per_second: i64| {
        let nanos = number.rem_euclid(per_second) * (1_000_000_000 / per_second);
        DateTime::from_timestamp(number.div_euclid(per_second), nanos as u32)
    };
    match logical {
        Logical::Date => Some(NaiveDate::from_epoch_days(number.try_into().ok()?)?.to_string()),
        Logical::Time { per_second } if (0..86_400 * per_second).contains(&number) => {
            Some(instant(per_second)?.time().to_string())
        }
        Logical::Timestamp { per_second, is_local } => {
            let text = instant(per_second)?.to_rfc3339_opts(SecondsFormat::AutoSi, true);
            Some(if is_local { text.trim_end_matches('Z').to_owned() } else { text })
        }
        _ => None,
    }
}

/// The bytes that have not been read yet.
struct Input<'a>(&'a [u8]);

impl<'a> Input<'a> {
    fn take(&mut self, count: usize) -> FormatResult<&'a [u8]> {
        self.0.split_off(..count).ok_or_else(|| FormatError::new("the value ends too early"))
    }

    fn array<const N: usize>(&mut self) -> FormatResult<[u8; N]> {
        Ok(self.take(N)?.try_into().expect("N bytes were taken"))
    }

    fn long(&mut self) -> FormatResult<i64> {
        let zigzag = prost::encoding::decode_varint(&mut self.0);
        let zigzag = zigzag.map_err(|_| FormatError::new("a number is invalid or ends too early"))?;
        Ok((zigzag >> 1) as i64 ^ -((zigzag & 1) as i64))
    }

    fn bytes(&mut self) -> FormatResult<&'a [u8]> {
        let length = self.long()?.try_into().map_err(|_| FormatError::new("a length is negative"))?;
        self.take(length)
    }

    fn string(&mut self) -> FormatResult<&'a str> {
        std::str::from_utf8(self.bytes()?).map_err(FormatError::new)
    }

    fn choice<'t, T>(&mut self, choices: &'t [T]) -> FormatResult<&'t T> {
        let index = self.long()?;
        let chosen = usize::try_from(index).ok().and_then(|index| choices.get(index));
        chosen.ok_or_else(|| FormatError::new(format!("a union or enum has no index {index}")))
    }

    /// Calls `read` for each item of an array or a map.
    fn blocks(&mut self, mut read: impl FnMut(&mut Self) -> FormatResult) -> FormatResult {
        loop {
            let count = self.long()?;
            match count {
                0 => return Ok(()),
                // The size of the block follows a negative count.
                ..0 => _ = self.long()?,
                1.. => {}
            }
            (0..count.unsigned_abs()).try_for_each(|_| read(self))?;
        }
    }
}
