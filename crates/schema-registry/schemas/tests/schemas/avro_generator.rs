//! Generates Avro schemas that differ from one another in a few random decisions.
//!
//! Each type has a seed, from which its decisions and the seeds of its parts follow. A second generator overrides some
//! decisions, so that the rest of the schema stays the same.

use fastrand::Rng;

/// The schema that generated ones can refer to. It defines [`REFERENCED_NAMES`].
pub const REFERENCE: &str = r#"{"type":"record","name":"shared.Money","fields":[{"name":"currency","type":{"type":"enum","name":"Currency","symbols":["EUR","USD"]}},{"name":"amount","type":"long","doc":"In cents"}]}"#;
const REFERENCED_NAMES: [&str; 2] = ["shared.Money", "shared.Currency"];

const PRIMITIVES: [&str; 8] = ["null", "boolean", "int", "long", "float", "double", "bytes", "string"];
const NAMESPACES: [&str; 4] = ["", "a", "a.b", "shared"];
const VALUES: [&str; 20] = [
    "12345678901234567890123",
    "null",
    "true",
    "0",
    "-0",
    "7",
    "3000000000",
    "1.50",
    "-0.0",
    "1e7",
    "9999999.0",
    "0.00099",
    "2.5E-10",
    "1e300",
    r#""A""#,
    r#""é\u00e9\n\u001f\/\"""#,
    "[]",
    "[1,2.0]",
    "{}",
    r#"{"z":1e2,"f0":"A","a":null}"#,
];

struct Generator {
    overrides: Rng,
    /// The probability that a decision is overridden.
    rate: f64,
    /// The full names of the types so far.
    names: Vec<String>,
}

/// Returns a schema. Those with the same `seed` and another `variant` are similar.
pub fn schema(seed: u64, variant: u64) -> String {
    let rate = [0.005, 0.02, 0.05][(seed % 3) as usize];
    let mut generator =
        Generator { overrides: Rng::with_seed(seed ^ (variant << 32)), rate, names: Vec::new() };
    let mut rng = Rng::with_seed(seed);
    if rng.u8(..5) == 0 {
        generator.any_type(rng.fork(), "", 3)
    } else {
        generator.named(rng.fork(), "record", "", 3)
    }
}

impl Generator {
    fn below(&mut self, rng: &mut Rng, count: usize) -> usize {
        let decision = rng.fork().usize(..count);
        if self.overrides.f64() < self.rate { self.overrides.usize(..count) } else { decision }
    }

    fn pick<'a>(&mut self, rng: &mut Rng, choices: &[&'a str]) -> &'a str {
        choices[self.below(rng, choices.len())]
    }

    fn any_type(&mut self, mut rng: Rng, namespace: &str, depth: u32) -> String {
        let (mut parts, branch) = (rng.fork(), rng.fork());
        if self.below(&mut rng, 4) != 0 {
            return self.branch(branch, namespace, depth);
        }
        let mut branches = vec![self.branch(branch, namespace, depth)];
        for _ in 0..self.below(&mut rng, 3) {
            let branch = self.branch(parts.fork(), namespace, depth);
            // Some duplicates remain, which makes the union invalid.
            if !branches.contains(&branch) {
                branches.push(branch);
            }
        }
        format!("[{}]", branches.join(" , "))
    }

    fn branch(&mut self, mut rng: Rng, namespace: &str, depth: u32) -> String {
        let (part, primitive) = (rng.fork(), self.pick(&mut rng, &PRIMITIVES));
        match self.below(&mut rng, if depth == 0 { 9 } else { 14 }) {
            0..=3 => format!(r#""{primitive}""#),
            4 | 5 => self.object(rng, vec![format!(r#""type":"{primitive}""#)]),
            6 => self.named(part, "enum", namespace, depth),
            7 if self.below(&mut rng, 2) == 0 => self.named(part, "fixed", namespace, depth),
            7 | 8 => {
                let names: Vec<String> =
                    REFERENCED_NAMES.map(String::from).into_iter().chain(self.names.clone()).collect();
                let name = &names[self.below(&mut rng, names.len())];
                let short =
                    name.strip_prefix(&format!("{namespace}.")).filter(|it| !it.contains('.') && rng.bool());
                // Java cannot find an unfinished record without a namespace from within a namespace.
                if name.contains('.') || namespace.is_empty() {
                    format!(r#""{}""#, short.unwrap_or(name))
                } else {
                    r#""int""#.to_owned()
                }
            }
            kind @ (9 | 10) => {
                let (kind, key) = if kind == 9 { ("array", "items") } else { ("map", "values") };
                let element = self.any_type(part, namespace, depth - 1);
                self.object(rng, vec![format!(r#""type":"{kind}""#), format!(r#""{key}":{element}"#)])
            }
            _ => self.named(part, "record", namespace, depth - 1),
        }
    }

    fn named(&mut self, mut rng: Rng, kind: &str, enclosing: &str, depth: u32) -> String {
        let (mut parts, stem) = (rng.fork(), format!("T{}", rng.u32(..)));
        let name = format!("{stem}{}", self.pick(&mut rng, &["", "x"]));
        let (spelling, chosen) = (self.below(&mut rng, 4), self.pick(&mut rng, &NAMESPACES));
        let namespace = if spelling < 2 { enclosing } else { chosen };
        let full_name = if namespace.is_empty() { name.clone() } else { format!("{namespace}.{name}") };
        let mut members = vec![format!(r#""type":"{kind}""#)];
        members.push(match spelling {
            0 => format!(r#""name":"{name}""#),
            3 if !namespace.is_empty() => format!(r#""name":"{full_name}","namespace":"ignored""#),
            _ => format!(r#""name":"{name}","namespace":"{namespace}""#),
        });
        match self.below(&mut rng, 4) {
            0 => members.push(format!(r#""aliases":["{stem}x","{stem}"]"#)),
            1 => members.push(format!(r#""aliases":["a.{stem}","a.b.{stem}x"]"#)),
            _ => {}
        }
        self.names.push(full_name);
        let count = 1 + self.below(&mut rng, 4);
        members.push(match kind {
            "fixed" => format!(r#""size":{count}"#),
            "enum" => {
                let default = self.pick(&mut rng, &["", "", r#","default":"A""#]);
                format!(r#""symbols":{:?}{default}"#, &["A", "B", "C", "D"][..count])
            }
            _ => {
                let fields: Vec<_> =
                    (0..count).map(|index| self.field(parts.fork(), index, namespace, depth)).collect();
                format!(r#""fields":[{}]"#, fields.join(","))
            }
        });
        self.object(parts, members)
    }

    fn field(&mut self, mut rng: Rng, index: usize, namespace: &str, depth: u32) -> String {
        let field_type = self.any_type(rng.fork(), namespace, depth);
        let (name, alias) = [("f", "g"), ("g", "f")][self.below(&mut rng, 2)];
        let name = if self.below(&mut rng, 200) == 0 { "with-hyphen" } else { name };
        let mut members = vec![format!(r#""name":"{name}{index}""#), format!(r#""type":{field_type}"#)];
        match self.below(&mut rng, 30) {
            0..=11 => members.push(format!(r#""aliases":["{alias}{index}","other"]"#)),
            12 if index > 0 => members.push(r#""aliases":["f0"]"#.to_owned()),
            13..=15 => members.push(format!(
                r#""order":"{}""#,
                self.pick(&mut rng.fork(), &["ascending", "DESCENDING", "ignore"])
            )),
            _ => {}
        }
        // Java parses a string as a number for these, and fails even without validation.
        let is_floating = field_type.contains(r#""float""#) || field_type.contains(r#""double""#);
        let default = self.pick(&mut rng, if is_floating { &VALUES[..14] } else { &VALUES });
        if self.below(&mut rng, 3) == 0 {
            members.push(format!(r#""default":{default}"#));
        }
        self.object(rng, members)
    }

    /// Adds optional members, and shuffles all.
    fn object(&mut self, mut rng: Rng, mut members: Vec<String>) -> String {
        for key in ["doc", "connect.name", "logicalType", "avro.java.string", "precision"] {
            // Java fails on a property that is too large for a `long`.
            let value = self.pick(&mut rng, &VALUES[1..]);
            if self.below(&mut rng, 8) == 0 {
                members.push(format!(r#""{key}" : {value}"#));
            }
        }
        rng.shuffle(&mut members);
        format!("{{ {} /* comment */ }}", members.join(", "))
    }
}
