//! What the tests of other crates need to check an interface that outlives a version.

pub mod samples;
