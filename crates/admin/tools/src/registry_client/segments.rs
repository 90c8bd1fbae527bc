//! Serves a registry's reads from the segment files of its topic, so that a backup needs no running node.

use std::fs::{self, File};
use std::io::{self, BufReader, Read};
use std::path::Path;

use client::schemas::RegistryReply;
use records::batch::{BatchRef, DECOMPRESSED_BYTES_MAX};
use registry::{ClientFields, CompatibilityLevel, HttpResponse, Image, RegistryErrorCode, Request};

use crate::failure::{CommandResult, Failure, print_note};

/// A batch's offset, length, leader epoch and magic byte.
const PREFIX_BYTES: u64 = 17;
/// The position from which that length counts.
const LENGTH_END: u64 = 12;
const MAGIC: u8 = 2;

/// Replays the `.log` files of a directory, and changes none. Corrupt batches are reported and skipped.
pub fn replay(directory: &Path) -> CommandResult<Image> {
    let failed =
        |path: &Path, error: io::Error| Failure::usage(format!("cannot read {}: {error}", path.display()));
    let entries = fs::read_dir(directory).and_then(|it| it.map(|entry| Ok(entry?.path())).collect());
    let mut files: Vec<_> = entries.map_err(|error| failed(directory, error))?;
    files.retain(|it| it.extension().is_some_and(|it| it == "log"));
    files.sort();
    let mut image = Image::new(CompatibilityLevel::default());
    files.iter().try_for_each(|file| replay_file(&mut image, file).map_err(|error| failed(file, error)))?;
    if image.version_count() == 0 {
        return Err(Failure::usage(format!(
            "{} has no schemas; name a partition directory, such as _schemas-0",
            directory.display()
        )));
    }
    Ok(image)
}

/// Returns the response to a GET request.
pub fn get(image: &Image, target: &str) -> RegistryReply {
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let result = Request::parse("GET", path, query, &[]).and_then(|request| match request {
        Request::Read(request) => registry::read(image, &request, &|_| true).result,
        _ => Err(RegistryErrorCode::BadRequest.error("a copy of _schemas serves only reads")),
    });
    let HttpResponse { status, body } = HttpResponse::new(result, ClientFields::All);
    RegistryReply { status, body: body.into() }
}

/// After damage, it tries each later position as the start of a batch.
fn replay_file(image: &mut Image, path: &Path) -> io::Result<()> {
    let (mut file, mut bytes, mut is_damaged) = (BufReader::new(File::open(path)?), Vec::new(), false);
    loop {
        bytes.clear();
        file.by_ref().take(PREFIX_BYTES).read_to_end(&mut bytes)?;
        // No log has 2^40 offsets, and no batch of this topic 16 MiB.
        let length = match bytes[..] {
            [] => break,
            [0, 0, 0, _, _, _, _, _, 0, high, middle, low, _, _, _, _, MAGIC] => {
                u32::from_be_bytes([0, high, middle, low])
            }
            _ => 0,
        };
        file.by_ref()
            .take(u64::from(length).saturating_sub(PREFIX_BYTES - LENGTH_END))
            .read_to_end(&mut bytes)?;
        if length == 0 || replay_batch(image, &bytes).is_err() {
            // Preallocated space has zeros.
            is_damaged |= bytes.iter().any(|it| *it != 0);
            file.seek_relative(1 - bytes.len() as i64)?;
        }
    }
    if is_damaged {
        print_note(format_args!("{} has damaged batches; their schemas are left out", path.display()));
    }
    Ok(())
}

fn replay_batch(image: &mut Image, bytes: &[u8]) -> Result<(), Box<dyn std::error::Error>> {
    let batch = BatchRef::parse(bytes)?;
    batch.check_crc()?;
    for record in batch.records(DECOMPRESSED_BYTES_MAX)?.iter().filter(|_| !batch.header.is_control()) {
        let record = record?;
        image.replay(record.offset, record.timestamp, record.key, record.value);
    }
    Ok(())
}
