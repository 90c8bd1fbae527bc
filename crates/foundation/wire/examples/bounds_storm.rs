//! Fuzzes the decoders with millions of valid, truncated, mutated and random frames, and counts every allocation.
//!
//! `cargo run --release -p kastle-wire --example bounds_storm -- --frames 10000000 [--seed S] [--first N]`
//! prints statistics, or stops at the first frame that panics or exceeds its memory bound. To repeat that frame, pass
//! `--seed S --first N --frames 1`.

#[path = "../tests/fuzz/mod.rs"]
mod fuzz;

use std::time::Instant;

fn main() {
    let mut arguments = std::env::args().skip(1);
    let (mut frames, mut seed, mut first) = (10_000_000, 1, 0);
    while let Some(flag) = arguments.next() {
        let value = arguments.next().and_then(|value| value.parse::<u64>().ok());
        match (flag.as_str(), value) {
            ("--frames", Some(value)) => frames = value,
            ("--seed", Some(value)) => seed = value,
            ("--first", Some(value)) => first = value,
            _ => {
                eprintln!(
                    "cannot run: invalid option '{flag}'; use --frames, --seed or --first with a number"
                );
                std::process::exit(2);
            }
        }
    }
    let start = Instant::now();
    let mut report = fuzz::Report::default();
    let step = (frames / 20).max(1);
    let mut done = 0;
    while done < frames {
        let count = step.min(frames - done);
        fuzz::run(seed, first + done, count, &mut report);
        done += count;
        eprintln!("{done} of {frames} frames, {:.0} s", start.elapsed().as_secs_f64());
    }
    println!("{} frames accepted, {} rejected, none panicked", report.accepted, report.rejected);
    println!("largest allocation: {} bytes", report.allocation_max);
    println!("peak memory: {} bytes, for a frame of {} bytes", report.peak_max, report.peak_frame);
    println!("peak memory beyond the allowed growth: {} bytes", report.beyond_growth_max);
}
