//! Reads passwords from stdin, so that they do not appear in the process list.

use std::io::{self, BufRead, IsTerminal, Read};

use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};

use crate::failure::{CommandResult, Failure, print_note};

/// The limit on a line, which is large enough for a PEM key.
const LINE_BYTES_MAX: u64 = 1 << 20;

/// Reads the next line of stdin. On a terminal, shows `prompt` and disables echo.
pub fn read(prompt: &str) -> CommandResult<String> {
    let stdin = io::stdin();
    let original = stdin.is_terminal().then(|| tcgetattr(&stdin).ok()).flatten();
    if let Some(original) = &original {
        let mut hidden = original.clone();
        hidden.local_modes.remove(LocalModes::ECHO);
        // If echo cannot be disabled, read anyway: the user will see that the input is visible.
        let _ = tcsetattr(&stdin, OptionalActions::Now, &hidden);
        print_note(prompt);
    }
    let mut line = String::new();
    let read = stdin.lock().take(LINE_BYTES_MAX).read_line(&mut line);
    if let Some(original) = &original {
        let _ = tcsetattr(&stdin, OptionalActions::Now, original);
    }
    read.map_err(|error| Failure::rejected(format!("cannot read the password: {error}; write it to stdin")))?;
    let invalid =
        |cause| Failure::usage(format!("cannot set the password: {cause}; write it to stdin as one line"));
    match line.trim_start_matches('\u{feff}').trim_end_matches(['\r', '\n']) {
        "" => Err(invalid("it is empty")),
        _ if line.len() as u64 == LINE_BYTES_MAX => Err(invalid("it is too long")),
        password => Ok(password.to_owned()),
    }
}
