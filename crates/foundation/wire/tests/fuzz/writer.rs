//! Writes random valid bodies directly from the API schemas.
//!
//! It shares no code with the validator or the codecs, so a bug in one of them cannot hide itself.

use std::sync::LazyLock;

use codegen::api::{Message, Protocol};
use codegen::schema::{Field, Item, Scalar, Shape};
use fastrand::Rng;
use kastle_wire::api::ApiKey;

use super::Direction;

static PROTOCOL: LazyLock<Protocol> = LazyLock::new(codegen::api::load);

/// A random body. A `dense` one has very many minimal elements, so the validator may reject it for its memory.
pub fn valid_body(direction: Direction, api: ApiKey, version: i16, dense: bool, random: &mut Rng) -> Vec<u8> {
    let schema =
        PROTOCOL.apis.iter().find(|schema| schema.key == api as i16).expect("every API has a schema");
    let message = if direction == Direction::Request { &schema.request } else { &schema.response };
    let flexible = schema.flexible_from.is_some_and(|from| version >= from);
    let mut writer = Writer { message, version, flexible, dense, random, out: Vec::new() };
    writer.structure(message.root());
    writer.out
}

struct Writer<'a> {
    message: &'a Message,
    version: i16,
    flexible: bool,
    dense: bool,
    random: &'a mut Rng,
    out: Vec<u8>,
}

impl Writer<'_> {
    fn structure(&mut self, item: &Item) {
        let mut tagged = Vec::new();
        for field in item.fields.iter().filter(|field| !field.internal) {
            let start = self.out.len();
            match field.tags().find(|(_, versions)| versions.contains(self.version)) {
                Some((tag, _)) if self.random.bool() => {
                    self.field(field);
                    tagged.push((tag, self.out.split_off(start)));
                }
                None if field.versions.contains(self.version) => self.field(field),
                _ => {}
            }
        }
        if self.flexible {
            self.tagged_fields(tagged);
        }
    }

    fn tagged_fields(&mut self, mut tagged: Vec<(u32, Vec<u8>)>) {
        if self.random.u8(..16) == 0 {
            for tag in 0..self.random.u32(1..20) {
                tagged.push((1_000 + tag, vec![7; self.random.usize(..5)]));
            }
        }
        tagged.sort();
        self.varint(tagged.len() as u32);
        for (tag, body) in tagged {
            self.varint(tag);
            self.varint(body.len() as u32);
            self.out.extend(body);
        }
    }

    fn field(&mut self, field: &Field) {
        let nullable = field.nullable.is_some_and(|versions| versions.contains(self.version));
        let null = nullable && self.random.u8(..4) == 0;
        match field.shape {
            Shape::Array(_) => self.array(field, null),
            Shape::Struct(_) if null => self.out.push(0xff),
            Shape::Struct(_) => {
                self.out.extend(nullable.then_some(1));
                self.element(field);
            }
            Shape::Scalar(scalar) => self.scalar(scalar, null),
        }
    }

    fn array(&mut self, field: &Field, null: bool) {
        let count = match self.random.u8(..12) {
            _ if null => 0,
            _ if self.dense => self.random.usize(..=200_000 / (1 + self.out.len())),
            0 => self.random.usize(..40),
            other => usize::from(other % 3),
        };
        self.length((!null).then_some(count), 4);
        (0..count).for_each(|_| self.element(field));
    }

    fn element(&mut self, field: &Field) {
        match field.shape.element() {
            Shape::Scalar(scalar) => self.scalar(*scalar, false),
            _ => self.structure(self.message.struct_of(field).expect("the struct is defined")),
        }
    }

    fn scalar(&mut self, scalar: Scalar, null: bool) {
        let is_text = scalar == Scalar::String;
        let size = scalar.size().unwrap_or_else(|| {
            let length = match self.random.u8(..20) {
                _ if self.dense || null => 0,
                0 => 0,
                1 => self.random.usize(..300),
                _ => self.random.usize(..12),
            };
            self.length((!null).then_some(length), if is_text { 2 } else { 4 });
            length
        });
        for _ in 0..size {
            self.out.push(if is_text { self.random.u8(..0x80) } else { self.random.u8(..) });
        }
    }

    fn length(&mut self, length: Option<usize>, width: usize) {
        match (self.flexible, width) {
            (true, _) => self.varint(length.map_or(0, |length| length as u32 + 1)),
            (false, 2) => self.out.extend(length.map_or(-1, |length| length as i16).to_be_bytes()),
            (false, _) => self.out.extend(length.map_or(-1, |length| length as i32).to_be_bytes()),
        }
    }

    fn varint(&mut self, mut value: u32) {
        while value >= 0x80 {
            self.out.push(value as u8 | 0x80);
            value >>= 7;
        }
        self.out.push(value as u8);
    }
}
