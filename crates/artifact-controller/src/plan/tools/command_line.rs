//! A builder for argument lists, and the options that all tools share.

/// A command and its arguments.
pub(crate) type Argv = Vec<String>;

/// An argument list under construction.
pub(crate) struct CommandLine(Argv);

impl CommandLine {
    pub(crate) fn new(args: &[&str]) -> Self {
        Self(args.iter().map(|word| (*word).to_owned()).collect())
    }

    /// Adds `--flag value` as two arguments, so that the value is never read as another flag.
    pub(crate) fn flag(mut self, flag: &str, value: &str) -> Self {
        self.0.extend([flag.to_owned(), value.to_owned()]);
        self
    }

    pub(crate) fn flag_if(self, flag: &str, value: Option<&str>) -> Self {
        match value {
            Some(value) => self.flag(flag, value),
            None => self,
        }
    }

    pub(crate) fn switch_if(mut self, flag: &str, on: bool) -> Self {
        if on {
            self.0.push(flag.to_owned());
        }
        self
    }

    /// Adds the positional arguments. They must be last.
    pub(crate) fn positional(mut self, args: &[&str]) -> Argv {
        self.0.extend(args.iter().map(|word| (*word).to_owned()));
        self.0
    }
}

/// Options for pulling images, for every tool.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Pull<'a> {
    /// The architecture of the image. `None` means the architecture of the node.
    pub(crate) arch: Option<&'a str>,
    /// Whether registries without TLS, or with certificates from an unknown CA, are allowed.
    pub(crate) insecure: bool,
    /// File with the credentials, if there are any.
    pub(crate) auth_file: Option<&'a str>,
}
