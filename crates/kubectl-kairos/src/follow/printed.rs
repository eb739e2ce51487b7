//! Finds the new lines in a log that is opened again. Pure.
//!
//! The kubelet serves a log from the start of its current file, and starts a new file at 10 MiB by
//! default. So the first line of a reopened log may be any line that has been printed, or a later
//! one. Lines are compared with their timestamps, which tell repeated texts apart. The order of the
//! timestamps is not used, because stdout and stderr are stamped separately, and clocks jump.

use std::collections::VecDeque;
use std::hash::{DefaultHasher, Hasher as _};

/// More lines than a file of 10 MiB can have, because the runtime adds 40 bytes to each.
const MAX_LINES: usize = 1 << 20;

/// The lines of one log that have been printed.
#[derive(Default)]
pub(super) struct Printed {
    hashes: VecDeque<u64>,
    /// The index of the line that the stream has reached.
    position: usize,
}

impl Printed {
    /// Starts a stream with this first line. Returns `false` if it does not overlap the last one.
    pub(super) fn rewind(&mut self, first: &[u8]) -> bool {
        let first = hash(first);
        let start = self.hashes.iter().position(|known| *known == first);
        let is_seamless = start.is_some() || self.hashes.is_empty();
        self.hashes.drain(..start.unwrap_or(self.hashes.len()));
        self.position = 0;
        is_seamless
    }

    /// Records the next line of the stream, and returns `true` if it is new.
    pub(super) fn advance(&mut self, line: &[u8]) -> bool {
        let line = hash(line);
        let is_new = self.hashes.get(self.position) != Some(&line);
        if is_new {
            self.hashes.truncate(self.position);
            if self.hashes.len() == MAX_LINES {
                self.hashes.pop_front();
                self.position -= 1;
            }
            self.hashes.push_back(line);
        }
        self.position += 1;
        is_new
    }
}

fn hash(line: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    hasher.write(line);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_log_forgets_only_oldest_lines() {
        let mut printed = Printed::default();
        assert!((0..MAX_LINES + 2).all(|number| printed.advance(&number.to_le_bytes())));
        assert_eq!(printed.hashes.len(), MAX_LINES);
        assert!(printed.rewind(&MAX_LINES.to_le_bytes()));
        let is_new = [0, 1, 2].map(|offset| printed.advance(&(MAX_LINES + offset).to_le_bytes()));
        assert_eq!(is_new, [false, false, true]);
    }
}
