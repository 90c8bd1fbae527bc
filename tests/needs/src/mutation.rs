//! Seeded mutation tests for parsers: on any input, a parser must return, without a panic and in bounded memory.
//!
//! A mutant depends only on its sample and its seed, so every run tries the same inputs. `KASTLE_MUTATIONS=100` tries
//! 100 times as many. The test binary must use [`CountingAllocator`].

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::mpsc;
use std::time::Duration;

use fastrand::Rng;

/// A parser may hold this much memory, and [`MEMORY_PER_BYTE`] more for each byte of its input.
const MEMORY_BYTES: usize = 4 << 20;
const MEMORY_PER_BYTE: usize = 200;
/// Turns an endless loop into a failure that names its seed. A mutant takes milliseconds.
const HANG_TIMEOUT: Duration = Duration::from_secs(60);
/// Enough nesting to overflow the stack of a parser that has no depth limit.
const REPEATS: usize = 20_000;
/// Boundary values for lengths and counts.
const NUMBERS: [i64; 8] = [0, 1, -1, -2, 0x7fff_ffff, -0x8000_0000, i64::MAX, i64::MIN];
/// Lengths and nesting in BER and Java's serialization, and the syntax of text formats.
const TOKENS: &[u8] =
    b"\x80 \x84\x7f\xff\xff\xff \x30\x80 \x75 [ { ( ${ \" , : = / % \\ \\u \\ud800 \\\n \n \xe2\x82\xac";

thread_local! {
    static LIVE: Cell<usize> = const { Cell::new(0) };
    static PEAK: Cell<usize> = const { Cell::new(0) };
}

/// Runs `parse` on `count` mutants of `sample`. It returns whether it accepted its input.
///
/// It must accept the sample and some mutant, which shows that no checksum keeps the mutants from the parser.
pub fn check(name: &str, sample: &[u8], count: u64, parse: impl Fn(&[u8]) -> bool + Send + 'static) {
    assert!(parse(sample), "{name}: the sample is rejected");
    let count = count * std::env::var("KASTLE_MUTATIONS").map_or(1, |it| it.parse().expect("a factor"));
    let (sample, (sender, outcomes)) = (sample.to_vec(), mpsc::channel());
    std::thread::spawn(move || {
        (0..count).try_for_each(|seed| {
            let mutant = mutant(&sample, seed);
            let run = || with_bounded_memory(&mutant, &parse) && mutant != sample;
            let outcome = catch_unwind(AssertUnwindSafe(run));
            sender.send(outcome.map_err(|_| mutant.escape_ascii().to_string()))
        })
    });
    let mut has_accepted = false;
    for seed in 0..count {
        let outcome =
            outcomes.recv_timeout(HANG_TIMEOUT).unwrap_or_else(|_| panic!("{name}: seed {seed} hangs"));
        has_accepted |= outcome.unwrap_or_else(|input| panic!("{name}: seed {seed} fails: {input:.2000}"));
    }
    assert!(has_accepted, "{name}: every mutant is rejected");
}

/// Runs `parse`, and panics if its memory is out of proportion to `input`.
pub fn with_bounded_memory<T>(input: &[u8], parse: impl FnOnce(&[u8]) -> T) -> T {
    LIVE.set(0);
    PEAK.set(0);
    drop(std::hint::black_box(Box::new(0_u8)));
    assert!(PEAK.get() > 0, "the global allocator is not CountingAllocator");
    let (result, peak, length) = (parse(input), PEAK.get(), input.len());
    assert!(
        peak <= MEMORY_BYTES + MEMORY_PER_BYTE * length,
        "{peak} bytes of memory for {length} bytes of input"
    );
    result
}

fn mutant(sample: &[u8], seed: u64) -> Vec<u8> {
    let (mut bytes, mut rng) = (sample.to_vec(), Rng::with_seed(seed));
    mutate(&mut bytes, &mut rng);
    while rng.u8(..3) == 0 {
        mutate(&mut bytes, &mut rng);
    }
    bytes
}

/// Makes one change. Most keep the size, so that the enclosing lengths stay valid.
fn mutate(bytes: &mut Vec<u8>, rng: &mut Rng) {
    let mut at = rng.usize(..=bytes.len());
    let number = NUMBERS[rng.usize(..NUMBERS.len())];
    let token = rng.choice(TOKENS.split(|byte| *byte == b' ').collect::<Vec<_>>()).expect("a token");
    let (removed, inserted) = match rng.u8(..32) {
        0..6 => (1, vec![bytes.get(at).unwrap_or(&0) ^ (1 << rng.u8(..8))]),
        6..8 => (1, vec![rng.u8(..)]),
        8..18 => {
            let width = [1, 1, 2, 4, 4, 8][rng.usize(..6)];
            (width, number.to_be_bytes()[8 - width..].to_vec())
        }
        // Replaces the next decimal number.
        18..22 => {
            at += bytes[at..].iter().position(u8::is_ascii_digit).unwrap_or(0);
            (bytes[at..].iter().take_while(|byte| byte.is_ascii_digit()).count(), number.to_string().into())
        }
        22..25 => (token.len(), token.to_vec()),
        25 | 26 => (0, token.to_vec()),
        27 => (0, token.repeat(REPEATS)),
        28 => (0, bytes.iter().skip(rng.usize(..=bytes.len())).take(rng.usize(1..64)).copied().collect()),
        29 | 30 => (rng.usize(1..16), Vec::new()),
        _ => (bytes.len(), Vec::new()),
    };
    bytes.splice(at..bytes.len().min(at + removed), inserted);
}

/// The system's allocator, with a record of each thread's peak memory.
pub struct CountingAllocator;

// SAFETY: every call goes to the system's allocator unchanged, and counting allocates nothing.
#[expect(unsafe_code, reason = "only a global allocator can count allocations")]
unsafe impl GlobalAlloc for CountingAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        LIVE.set(LIVE.get().saturating_add(layout.size()));
        PEAK.set(PEAK.get().max(LIVE.get()));
        // SAFETY: the caller upholds the same contract as for the system's allocator.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        LIVE.set(LIVE.get().saturating_sub(layout.size()));
        // SAFETY: as above.
        unsafe { System.dealloc(pointer, layout) }
    }
}
