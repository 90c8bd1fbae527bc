//! Encodes the JSON that the decoder writes as Avro. A time may also be a number, and so may a decimal.
//!
//! An omitted field gets its default. Defaults have the form of the specification instead: bytes are strings of
//! code points up to 255, logical types have no form of their own, and a union's value does not name its branch.

use std::sync::Arc;

use bigdecimal::BigDecimal;
use chrono::{DateTime, FixedOffset, NaiveDate, NaiveDateTime, NaiveTime, Timelike};
use schemas::limits::DEFAULT_STEPS_MAX;
use uuid::Uuid;

use super::schema::{AvroSchema, Field, Logical, Type};
use super::{DIGITS_MAX, DURATION_PARTS};
use crate::json::DEPTH_MAX;
use crate::json_value::{EncodeError, EncodeResult, JsonValue, Members, parse_time};

struct Encoder<'a> {
    schema: &'a AvroSchema,
    out: &'a mut Vec<u8>,
    /// The number of defaults that enclose the current value. Defaults can be recursive.
    default_depth: usize,
    /// The values and bytes of the defaults so far. Each level of records can multiply them.
    default_steps: usize,
}

/// Appends a value to `out`.
pub fn encode(schema: &AvroSchema, value: &JsonValue<'_>, out: &mut Vec<u8>) -> EncodeResult {
    let mut encoder = Encoder { schema, out, default_depth: 0, default_steps: 0 };
    // Serializers write a value of this schema without its length.
    if let Type::Bytes(logical) = schema.root {
        return encoder.bytes(value, logical, None).map(|bytes| encoder.out.extend(bytes));
    }
    encoder.write(&schema.root, value)
}

impl Encoder<'_> {
    fn write(&mut self, of: &Type, value: &JsonValue<'_>) -> EncodeResult {
        if self.default_depth == 0 {
            return self.write_value(of, value);
        }
        self.default_steps += 1;
        if self.default_depth > DEPTH_MAX || self.default_steps > DEFAULT_STEPS_MAX {
            return Err(EncodeError::new("its default is recursive or too large"));
        }
        self.default_depth += 1;
        let written = self.write_value(of, value);
        self.default_depth -= 1;
        written
    }

    fn write_value(&mut self, of: &Type, value: &JsonValue<'_>) -> EncodeResult {
        match of {
            Type::Null if matches!(value, JsonValue::Null) => {}
            Type::Null => return Err(value.expected("null")),
            Type::Boolean => self.out.push(value.as_bool()?.into()),
            Type::Integer { is_long, logical } => write_long(integer(value, *is_long, *logical)?, self.out),
            Type::Float => self.out.extend(value.as_float::<f32>()?.to_le_bytes()),
            Type::Double => self.out.extend(value.as_float::<f64>()?.to_le_bytes()),
            Type::String => write_bytes(value.as_str()?.as_bytes(), self.out),
            Type::Bytes(logical) => write_bytes(&self.bytes(value, *logical, None)?, self.out),
            Type::Fixed(size, logical) => match self.bytes(value, *logical, Some(*size))? {
                bytes if bytes.len() == *size => self.out.extend(bytes),
                _ => return Err(value.expected(format_args!("a value of {size} bytes"))),
            },
            Type::Enum(symbols) => {
                let index = symbols.iter().position(|symbol| value.as_str().is_ok_and(|it| it == symbol));
                let index =
                    index.ok_or_else(|| value.expected(format_args!("one of {}", symbols.join(", "))))?;
                write_count(index, self.out);
            }
            Type::Array(of) => {
                self.write_block(value.as_array()?.iter().enumerate(), |encoder, (index, item)| {
                    encoder.write(of, item).map_err(|it| it.in_item(index))
                })?;
            }
            Type::Map(of) => self.write_block(value.as_object()?.iter(), |encoder, (key, item)| {
                write_bytes(key.as_bytes(), encoder.out);
                encoder.write(of, item).map_err(|it| it.in_field(key))
            })?,
            Type::Record(fields) => self.write_record(fields, value.as_object()?)?,
            Type::Union(branches) if self.default_depth > 0 => self.write_first_branch(branches, value)?,
            Type::Union(branches) => self.write_union(branches, value)?,
            Type::Named(index) => self.write_value(&self.schema.named[*index], value)?,
        }
        Ok(())
    }

    fn write_block<T>(
        &mut self,
        mut items: impl ExactSizeIterator<Item = T>,
        write: impl Fn(&mut Self, T) -> EncodeResult,
    ) -> EncodeResult {
        if items.len() > 0 {
            write_count(items.len(), self.out);
        }
        items.try_for_each(|item| write(self, item)).map(|()| self.out.push(0))
    }

    fn write_record(&mut self, fields: &[Field], members: &Members<'_>) -> EncodeResult {
        // This comes first, because a misspelled field is also missing.
        if fields.iter().filter(|field| members.contains_key(&field.name)).count() != members.len()
            && let Some(name) = members.keys().find(|name| fields.iter().all(|field| field.name != **name))
        {
            return Err(EncodeError::unknown_field(name));
        }
        fields.iter().try_for_each(|field| {
            let written = match (members.get(&field.name), &field.default) {
                (Some(value), _) => self.write(&field.of, value),
                (None, Some(default)) => self.write_default(&field.of, default),
                (None, None) => Err(EncodeError::new("it is missing, and has no default")),
            };
            written.map_err(|it| it.in_field(&field.name))
        })
    }

    fn write_default(&mut self, of: &Type, default: &str) -> EncodeResult {
        let value = JsonValue::parse(default.as_bytes())?;
        self.default_steps += default.len();
        self.default_depth += 1;
        let written = self.write(of, &value);
        self.default_depth -= 1;
        written.map_err(|_| EncodeError::new("it is missing, and its default is invalid"))
    }

    fn write_union(&mut self, branches: &[(Option<Arc<str>>, Type)], value: &JsonValue<'_>) -> EncodeResult {
        let is_null = matches!(value, JsonValue::Null);
        for (index, (name, branch)) in branches.iter().enumerate() {
            let content = match (name, value) {
                (None, _) if is_null == matches!(branch, Type::Null) => Some(value),
                (Some(name), JsonValue::Object(members)) if members.len() == 1 => members.get(&**name),
                _ => None,
            };
            if let Some(content) = content {
                write_count(index, self.out);
                return self.write(branch, content);
            }
        }
        let names = Vec::from_iter(branches.iter().filter_map(|(name, _)| name.as_deref()));
        Err(match names[..] {
            [] => value.expected(if is_null { "a value" } else { "null" }),
            _ => {
                value.expected(format_args!("{{\"TYPE\": value}} with one of the types {}", names.join(", ")))
            }
        })
    }

    /// Writes a default in the first branch that accepts it.
    fn write_first_branch(
        &mut self,
        branches: &[(Option<Arc<str>>, Type)],
        value: &JsonValue<'_>,
    ) -> EncodeResult {
        let start = self.out.len();
        for (index, (_, branch)) in branches.iter().enumerate() {
            write_count(index, self.out);
            if self.write(branch, value).is_ok() {
                return Ok(());
            }
            self.out.truncate(start);
        }
        Err(value.expected("a value of the union"))
    }

    /// Returns the content of `bytes`, or of a `fixed` of `size`.
    fn bytes(&self, value: &JsonValue<'_>, logical: Logical, size: Option<usize>) -> EncodeResult<Vec<u8>> {
        match (logical, value) {
            _ if self.default_depth > 0 => {
                let bytes = value.as_str()?.chars().map(u8::try_from);
                bytes.collect::<Result<_, _>>().map_err(EncodeError::new)
            }
            (Logical::Decimal { precision, scale }, _) => scaled_decimal(value, precision, scale, size),
            (Logical::BigDecimal, _) => {
                let ((unscaled, scale), mut bytes) = (decimal(value)?.into_bigint_and_exponent(), Vec::new());
                write_bytes(&unscaled.to_signed_bytes_be(), &mut bytes);
                write_long(scale, &mut bytes);
                Ok(bytes)
            }
            (Logical::Duration, JsonValue::Object(members)) => {
                if let Some(name) = members.keys().find(|name| !DURATION_PARTS.contains(&name.as_str())) {
                    return Err(EncodeError::unknown_field(name));
                }
                let part = |name: &str| {
                    let number = members.get(name).map_or(Ok(0), |it| it.as_integer(0, u32::MAX));
                    number.map(u32::to_le_bytes).map_err(|it| it.in_field(name))
                };
                Ok(DURATION_PARTS.into_iter().map(part).collect::<EncodeResult<Vec<_>>>()?.concat())
            }
            (Logical::Uuid, JsonValue::String(text)) if let Ok(uuid) = Uuid::try_parse(text) => {
                Ok(uuid.into_bytes().into())
            }
            (_, JsonValue::String(text)) if let Ok(bytes) = hex::decode(text) => Ok(bytes),
            (Logical::Uuid, _) => Err(value.expected("a UUID")),
            _ => Err(value.expected("bytes in hexadecimal")),
        }
    }
}

fn integer(value: &JsonValue<'_>, is_long: bool, logical: Logical) -> EncodeResult<i64> {
    let (parsed, example) = match (value, logical) {
        (JsonValue::String(text), Logical::Date) => {
            let days = text.parse::<NaiveDate>().ok().map(|date| date.to_epoch_days().into());
            return days.ok_or_else(|| value.expected("a date such as 2026-01-31"));
        }
        (JsonValue::String(text), Logical::Time { per_second }) => {
            let time = parse_time::<NaiveTime>(text);
            (time.map(|it| (it.num_seconds_from_midnight().into(), it.nanosecond(), per_second)), "08:30:00")
        }
        (JsonValue::String(text), Logical::Timestamp { per_second, is_local }) => {
            let (time, example) = match is_local {
                true => (parse_time::<NaiveDateTime>(text).map(|it| it.and_utc()), "2026-01-31T08:30:00"),
                false => {
                    (parse_time::<DateTime<FixedOffset>>(text).map(|it| it.to_utc()), "2026-01-31T08:30:00Z")
                }
            };
            (time.map(|it| (it.timestamp(), it.nanosecond(), per_second)), example)
        }
        _ if is_long => return value.as_integer(i64::MIN, i64::MAX),
        _ => return value.as_integer(i32::MIN, i32::MAX).map(i64::from),
    };
    // A leap second has more nanoseconds.
    let parsed = parsed.filter(|(_, nanos, _)| *nanos < 1_000_000_000);
    let (seconds, nanos, per_second) =
        parsed.ok_or_else(|| value.expected(format_args!("a time such as {example}")))?;
    let (nanos, unit) =
        (i128::from(seconds) * 1_000_000_000 + i128::from(nanos), i128::from(1_000_000_000 / per_second));
    if nanos % unit != 0 {
        return Err(
            value.expected(format_args!("a time with at most {} decimal places", per_second.ilog10()))
        );
    }
    i64::try_from(nanos / unit).map_err(|_| value.expected("a time in the range of the type"))
}

fn decimal(value: &JsonValue<'_>) -> EncodeResult<BigDecimal> {
    let text = if let JsonValue::Number(digits) = value { Some(*digits) } else { value.as_str().ok() };
    let number =
        text.filter(|it| it.len() as u64 <= 2 * DIGITS_MAX).and_then(|it| it.parse::<BigDecimal>().ok());
    let number = number.filter(|it| it.fractional_digit_count().unsigned_abs() <= DIGITS_MAX);
    number.ok_or_else(|| value.expected("a decimal number"))
}

fn scaled_decimal(
    value: &JsonValue<'_>,
    precision: Option<i64>,
    scale: i64,
    size: Option<usize>,
) -> EncodeResult<Vec<u8>> {
    let number = decimal(value)?;
    let scaled =
        (scale.unsigned_abs() <= DIGITS_MAX).then(|| number.with_scale(scale)).filter(|it| *it == number);
    let scaled = scaled.ok_or_else(|| value.expected(format_args!("at most {scale} decimal places")))?;
    if let Some(precision) = precision.filter(|&it| it > 0 && scaled.digits() > it.unsigned_abs()) {
        return Err(
            value.expected(format_args!("at most {precision} digits, including {scale} decimal places"))
        );
    }
    let bytes = scaled.into_bigint_and_exponent().0.to_signed_bytes_be();
    let padding = size.unwrap_or(0).saturating_sub(bytes.len()).min(DIGITS_MAX as usize);
    Ok([vec![if bytes[0] < 0x80 { 0 } else { 0xff }; padding], bytes].concat())
}

fn write_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    write_count(bytes.len(), out);
    out.extend_from_slice(bytes);
}

fn write_count(count: usize, out: &mut Vec<u8>) {
    write_long(count as i64, out);
}

fn write_long(number: i64, out: &mut Vec<u8>) {
    prost::encoding::encode_varint(((number << 1) ^ (number >> 63)).cast_unsigned(), out);
}
