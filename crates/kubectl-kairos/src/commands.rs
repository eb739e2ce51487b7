//! One module per subcommand. Each has pure functions that render text or build objects, and a
//! `run` function that makes the API calls.

pub(crate) mod completion;
pub(crate) mod download;
pub(crate) mod images;
pub(crate) mod logs;
pub(crate) mod pause;
pub(crate) mod retry;
pub(crate) mod rollback;
pub(crate) mod run;
pub(crate) mod status;
pub(crate) mod upgrade;
