//! Reads the output of a running command line by line, and recognizes disk errors in it.

use std::io::{self, BufRead, PipeReader, Read};
use std::process::Child;

use rustix::event::{PollFd, PollFlags, Timespec, poll};

/// A longer line is dropped. It cannot be forwarded in parts, which might split a secret.
const MAX_LINE_BYTES: u64 = 1 << 20;
/// How long to wait for output before checking whether the tool has exited.
const POLL_INTERVAL: Timespec = Timespec {
    tv_sec: 0,
    tv_nsec: 200_000_000,
};

/// The output of a tool. It ends when the tool has exited, even if a daemon that the tool has
/// started keeps the pipe open.
#[derive(Debug)]
pub struct ToolOutput<'a> {
    /// The pipe to which the tool writes.
    pub pipe: PipeReader,
    /// The process of the tool.
    pub tool: &'a mut Child,
}

impl Read for ToolOutput<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            let has_exited = self.tool.try_wait()?.is_some();
            let timeout = if has_exited {
                Timespec::default()
            } else {
                POLL_INTERVAL
            };
            let mut pipe = [PollFd::new(&self.pipe, PollFlags::IN)];
            if poll(&mut pipe, Some(&timeout))? > 0 {
                return self.pipe.read(buffer);
            }
            if has_exited {
                return Ok(0);
            }
        }
    }
}

/// Returns the next line without its newline, or `None` at the end of the output.
///
/// # Errors
///
/// Returns the error of reading `output`. Long lines and invalid UTF-8 are no errors.
pub fn read_line(output: &mut impl BufRead) -> io::Result<Option<String>> {
    let mut line = Vec::new();
    let mut limited = output.take(MAX_LINE_BYTES);
    if limited.read_until(b'\n', &mut line)? == 0 {
        return Ok(None);
    }
    if line.pop_if(|last| *last == b'\n').is_none() && limited.limit() == 0 {
        output.skip_until(b'\n')?;
        return Ok(Some("[a line of more than 1 MiB was omitted]".to_owned()));
    }
    Ok(Some(String::from_utf8_lossy(&line).into_owned()))
}

/// Returns the disk error that a text mentions, as the C library spells it. The search ignores
/// case, because Go prints the same errors in lowercase.
pub fn disk_error(text: &str) -> Option<&'static str> {
    let text = text.to_lowercase();
    [
        "No space left on device",
        "Disk quota exceeded",
        "Input/output error",
        "Read-only file system",
    ]
    .into_iter()
    .find(|error| text.contains(&error.to_lowercase()))
}

/// Removes the middle of a long line, because Go errors start with the action and end with the
/// cause.
pub fn shorten(line: &str, max_bytes: usize) -> String {
    const ELLIPSIS: &str = " … ";
    if line.len() <= max_bytes {
        return line.to_owned();
    }
    let kept = (max_bytes - ELLIPSIS.len()) / 2;
    let head = &line[..line.floor_char_boundary(kept)];
    let tail = &line[line.ceil_char_boundary(line.len() - kept)..];
    format!("{head}{ELLIPSIS}{tail}")
}
