//! Reads lines from stdin or a file on a dedicated thread.
//!
//! Lines end with LF or CRLF, and a CR elsewhere is data. Only in an input without any LF do lines end with CR. A
//! byte order mark is dropped, and so are blank lines at the end. The channel is bounded, so a fast input gets
//! backpressure instead of filling memory.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Cursor, Read};
use std::os::fd::AsFd;
use std::path::Path;

use tokio::sync::mpsc::{Receiver, Sender, channel};

use crate::failure::{CommandResult, Failure};
use crate::produce::utf16::Utf16Reader;

/// One line without its terminator.
pub type InputLine = Vec<u8>;

/// The byte order mark of UTF-8.
pub const BOM: &[u8] = b"\xef\xbb\xbf";
/// The number of chunks buffered ahead of the producer, and the size at which a chunk is complete.
const READ_AHEAD_CHUNKS: usize = 8;
const CHUNK_BYTES: usize = 64 << 10;
/// The limit on blank lines that wait for a later line. It must be well above the size of a chunk.
const HELD_BACK_BYTES_MAX: usize = 1 << 20;
/// The maximum line length, which is above any practical record size limit.
const LINE_BYTES_MAX: u64 = 64 << 20;

/// Lines that were available at the same time, or the error that ended the input.
type Chunk = io::Result<Vec<InputLine>>;
type Input = BufReader<Box<dyn Read>>;

/// A source of input lines.
pub struct LineReader {
    receiver: Receiver<Chunk>,
    /// The size of the input, if it is a regular file.
    pub size_bytes: Option<u64>,
}

impl LineReader {
    /// Starts reading `file`, or stdin.
    pub fn open(file: Option<&Path>) -> CommandResult<Self> {
        let opened = match file {
            None => io::stdin().as_fd().try_clone_to_owned().map(File::from),
            Some(path) => File::open(path),
        };
        let opened = opened.and_then(|file| match file.metadata()? {
            metadata if metadata.is_dir() => Err(io::ErrorKind::IsADirectory.into()),
            metadata => Ok((file, metadata.is_file().then_some(metadata.len()))),
        });
        let (input, size_bytes) = opened.map_err(|error| {
            let name = file.unwrap_or(Path::new("stdin")).display();
            Failure::usage(format!("cannot read {name}: {error}; specify a readable file"))
        })?;
        Ok(Self { size_bytes, ..Self::read(Box::new(input)) })
    }

    fn read(input: Box<dyn Read + Send>) -> Self {
        let (sender, receiver) = channel(READ_AHEAD_CHUNKS);
        std::thread::spawn(move || {
            let mut chunk = Vec::new();
            let outcome = read_lines(input, &mut chunk, &sender);
            // The receiver is dropped when the command fails.
            let _ = sender.blocking_send(Ok(chunk));
            let _ = outcome.map_err(|error| sender.blocking_send(Err(error)));
        });
        Self { receiver, size_bytes: None }
    }

    /// Returns the next lines, or `None` at the end of the input.
    pub async fn next(&mut self) -> Option<Chunk> {
        self.receiver.recv().await
    }

    /// Whether [`Self::next`] would return lines without waiting.
    pub fn has_more(&self) -> bool {
        !self.receiver.is_empty()
    }
}

/// Sends the lines in chunks. The last ones are left in `chunk`.
fn read_lines(input: Box<dyn Read>, chunk: &mut Vec<InputLine>, sender: &Sender<Chunk>) -> io::Result<()> {
    let (mut input, terminator) = detect_terminator(convert_utf16(buffered(input))?)?;
    // Blank lines are held back until another line follows, or until there are too many.
    let (mut held_back, mut bytes, mut is_first) = (Vec::new(), 0, true);
    loop {
        let mut line = read_until(&mut input, terminator)?;
        if line.is_empty() {
            return Ok(());
        }
        if line.len() as u64 == LINE_BYTES_MAX {
            return Err(io::Error::other("the line is longer than 64 MiB"));
        }
        let end = [b"\r\n".as_slice(), b"\n", &[terminator]]
            .iter()
            .find(|&end| line.ends_with(end))
            .map(|end| end.len());
        line.truncate(line.len() - end.unwrap_or(0));
        if std::mem::take(&mut is_first) && line.starts_with(BOM) {
            line.drain(..BOM.len());
        }
        bytes += line.len() + 1;
        let is_blank = line.iter().all(|byte| matches!(byte, b' ' | b'\t'));
        held_back.push(line);
        if !is_blank || bytes >= HELD_BACK_BYTES_MAX {
            chunk.append(&mut held_back);
        }
        // The next read may block.
        if !chunk.is_empty() && (bytes >= CHUNK_BYTES || !input.buffer().contains(&terminator)) {
            bytes = 0;
            sender.blocking_send(Ok(std::mem::take(chunk))).map_err(io::Error::other)?;
        }
    }
}

fn buffered(input: Box<dyn Read>) -> Input {
    BufReader::with_capacity(CHUNK_BYTES, input)
}

fn read_until(input: &mut Input, terminator: u8) -> io::Result<Vec<u8>> {
    let mut line = Vec::new();
    input.take(LINE_BYTES_MAX).read_until(terminator, &mut line)?;
    Ok(line)
}

/// Converts the input if it starts with a byte order mark of UTF-16. The line ends of such text have zero bytes,
/// which tells it from binary data that starts with the same two bytes.
fn convert_utf16(mut input: Input) -> io::Result<Input> {
    let start = input.fill_buf()?;
    let is_little_endian = start.starts_with(b"\xff\xfe");
    if !(is_little_endian || start.starts_with(b"\xfe\xff")) || !start.contains(&0) {
        return Ok(input);
    }
    input.consume(2);
    Ok(buffered(Box::new(Utf16Reader::new(input, is_little_endian))))
}

/// Returns the byte that ends lines, which takes reading up to the first LF.
fn detect_terminator(mut input: Input) -> io::Result<(Input, u8)> {
    let start = read_until(&mut input, b'\n')?;
    let is_at_end = !start.ends_with(b"\n") && (start.len() as u64) < LINE_BYTES_MAX;
    let terminator = if !start.ends_with(b"\n") && start.contains(&b'\r') { b'\r' } else { b'\n' };
    // A terminal reports the end of its input only once.
    let rest: Box<dyn Read> = if is_at_end { Box::new(io::empty()) } else { Box::new(input) };
    Ok((buffered(Box::new(Cursor::new(start).chain(rest))), terminator))
}

#[cfg(test)]
mod tests {
    use std::io::Cursor;

    use super::{CHUNK_BYTES, LineReader};

    /// Compares the lines of `input`. An error appears as the line `error`.
    fn check(input: &[u8], expected: &[&[u8]]) {
        let mut lines = LineReader::read(Box::new(Cursor::new(input.to_vec())));
        let chunks = std::iter::from_fn(|| lines.receiver.blocking_recv());
        let read: Vec<_> = chunks.flat_map(|chunk| chunk.unwrap_or(vec![b"error".to_vec()])).collect();
        assert_eq!(read, expected, "{input:?}");
    }

    #[test]
    fn all_line_ends_byte_order_marks_and_blank_last_lines_give_the_same_lines() {
        for end in ["\n", "\r\n", "\r"] {
            for (bom, last) in [("", 0), ("", 1), ("\u{feff}", 1), ("\u{feff}", 2), ("", 3)] {
                let text = format!("{bom}a{end}{end}é𝄞{}", end.repeat(last));
                let expected = [b"a".as_slice(), b"", "é𝄞".as_bytes()];
                check(text.as_bytes(), &expected);
                for to_bytes in [u16::to_le_bytes, u16::to_be_bytes].iter().filter(|_| !bom.is_empty()) {
                    check(&text.encode_utf16().flat_map(to_bytes).collect::<Vec<_>>(), &expected);
                }
            }
        }
    }

    #[test]
    fn other_bytes_are_data() {
        check(b"", &[]);
        check(b"\xff\xfe\n", &[b"\xff\xfe"]);
        check(b"a\n \n\xef\xbb\xbfb\n \t\n", &[b"a", b" ", b"\xef\xbb\xbfb"]);
        check(b"a\rb\r\n\r\nb\rc\r\r\nd\r", &[b"a\rb", b"", b"b\rc\r", b"d\r"]);
    }

    #[test]
    fn lines_span_chunks_and_precede_an_error() {
        let long = vec![b'x'; CHUNK_BYTES * 2];
        check(&[b"a\n", &long[..], b"\nb"].concat(), &[b"a", &long, b"b"]);
        check(b"\xff\xfea\0\n\0b", &[b"a", b"error"]);
    }
}
