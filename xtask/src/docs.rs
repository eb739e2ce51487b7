//! `cargo xtask docs`: builds the documentation site with mdBook.
//!
//! The pages keep their paths, so that the same links work on the site and in the repository.
//! docs/README.md is the table of contents.

use std::{
    env,
    fmt::Write as _,
    fs,
    path::{Path, PathBuf},
    process::{Command, ExitCode},
};

use anyhow::{Context as _, ensure};
use pulldown_cmark::{Event, HeadingLevel, Options, Parser, Tag, TagEnd};

use crate::{links, output, workspace::Workspace};

/// The page that lists all other pages of the site.
const CONTENTS: &str = "docs/README.md";
/// The page that lists the pages that are not on the site.
const CONTRIBUTOR_CONTENTS: &str = "docs/contributing/README.md";
/// The first page of the site.
const HOME: &str = "README.md";
/// mdBook's settings, and the style sheet and script that they name.
const SETTINGS: [&str; 3] = ["book.toml", "site.css", "site.js"];
/// Packages of conda-forge with a binary of the same name, and their versions.
const MDBOOK: (&str, &str) = ("mdbook", "0.5.2");
const MERMAID: (&str, &str) = ("mdbook-mermaid", "0.17.0");

/// Build the documentation site in target/site. Fails if a link is broken.
#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// The URL below which links to source files lead, such as
    /// `https://github.com/OWNER/NAME/blob/main`. Default: this checkout.
    #[arg(long, value_name = "URL")]
    source_url: Option<String>,
}

/// A line of the table of contents.
#[derive(Debug, PartialEq, Eq)]
enum Entry {
    /// A kind of page, such as the reference.
    Part(String),
    /// A group of pages within a part.
    Section(String),
    /// A title, and a path from the root of the repository.
    Page(String, String),
}

pub(crate) fn run(workspace: &Workspace, arguments: &Arguments) -> anyhow::Result<ExitCode> {
    let pages = workspace.read(&["md"])?;
    let findings = [links::check(&pages, &workspace.files()?), unlisted(&pages)].concat();
    ensure!(findings.is_empty(), "{}", findings.join("\n"));

    let entries = entries(&pages, CONTENTS);
    let listed = listed(&entries);
    let checkout = format!("file://{}", workspace.root.display());
    let source_url = arguments.source_url.as_deref().unwrap_or(&checkout);
    let book = tempfile::tempdir()?;
    let source = book.path().join("src");
    write(&source.join("SUMMARY.md"), summary(&entries))?;
    for (path, text) in pages.iter().filter(|(path, _)| listed.contains(&&**path)) {
        write(
            &source.join(path),
            with_source_links(path, text, &listed, source_url),
        )?;
    }
    for path in workspace.files()?.iter().filter(|path| is_image(path)) {
        write(&source.join(path), fs::read(workspace.root.join(path))?)?;
    }
    for name in SETTINGS {
        write(
            &book.path().join(name),
            fs::read(workspace.root.join("docs/site").join(name))?,
        )?;
    }

    let site = workspace.target_directory.join("site");
    build(book.path(), &site)?;
    println!("{}", site.join("index.html").display());
    Ok(ExitCode::SUCCESS)
}

/// Reports the pages in `docs` that no table of contents lists. Each page has a path and a text.
pub(crate) fn unlisted(pages: &[(String, String)]) -> Vec<String> {
    let site = entries(pages, CONTENTS);
    let others = entries(pages, CONTRIBUTOR_CONTENTS);
    let listed = [listed(&site), listed(&others), vec![CONTRIBUTOR_CONTENTS]].concat();
    pages
        .iter()
        .filter(|(path, _)| path.starts_with("docs/") && !listed.contains(&&**path))
        .map(|(path, _)| format!("{path}: list this page in {CONTENTS} or {CONTRIBUTOR_CONTENTS}"))
        .collect()
}

/// Returns the headings and links of the table of contents at the path `index`.
fn entries(pages: &[(String, String)], index: &str) -> Vec<Entry> {
    let Some((_, contents)) = pages.iter().find(|(path, _)| path == index) else {
        return Vec::new();
    };
    let mut entries = Vec::new();
    let mut title = String::new();
    let mut target = String::new();
    for event in Parser::new(contents) {
        match event {
            Event::Start(Tag::Heading { .. }) => title.clear(),
            Event::Start(Tag::Link { dest_url, .. }) => {
                title.clear();
                target = links::resolve(index, &dest_url);
            }
            Event::Text(text) | Event::Code(text) => title.push_str(&text),
            Event::End(TagEnd::Heading(HeadingLevel::H2)) => {
                entries.push(Entry::Part(title.clone()));
            }
            Event::End(TagEnd::Heading(HeadingLevel::H3)) => {
                entries.push(Entry::Section(title.clone()));
            }
            Event::End(TagEnd::Link) => entries.push(Entry::Page(title.clone(), target.clone())),
            _ => {}
        }
    }
    entries
}

/// Returns the paths of the pages on the site.
fn listed(entries: &[Entry]) -> Vec<&str> {
    entries
        .iter()
        .filter_map(|entry| match entry {
            Entry::Page(_, path) => Some(path.as_str()),
            Entry::Part(_) | Entry::Section(_) => None,
        })
        .chain([HOME, CONTENTS])
        .collect()
}

/// Returns mdBook's SUMMARY.md.
fn summary(entries: &[Entry]) -> String {
    let mut text = format!("# Summary\n\n[Overview]({HOME})\n[All pages]({CONTENTS})\n");
    let mut indent = "";
    for entry in entries {
        let line = match entry {
            Entry::Part(title) => {
                indent = "";
                format!("\n# {title}\n")
            }
            Entry::Section(title) => {
                indent = "  ";
                format!("- [{title}]()")
            }
            Entry::Page(title, path) => format!("{indent}- [{title}]({path})"),
        };
        writeln!(text, "{line}").unwrap_or_default();
    }
    text
}

/// Returns a page whose links to files that are not on the site lead to their source.
fn with_source_links(path: &str, text: &str, listed: &[&str], source_url: &str) -> String {
    let mut result = String::new();
    let mut copied = 0;
    for (event, range) in Parser::new_ext(text, Options::ENABLE_TABLES).into_offset_iter() {
        let Event::Start(Tag::Link { dest_url, .. }) = event else {
            continue;
        };
        let relative = dest_url.split('#').next().unwrap_or_default();
        let target = links::resolve(path, relative);
        if dest_url.contains(':') || listed.contains(&&*target) {
            continue;
        }
        if let Some(offset) = text[range.clone()].rfind(&format!("]({relative}")) {
            let start = range.start + offset + "](".len();
            write!(result, "{}{source_url}/{target}", &text[copied..start]).unwrap_or_default();
            copied = start + relative.len();
        }
    }
    result + &text[copied..]
}

fn is_image(path: &str) -> bool {
    let extension = Path::new(path).extension();
    path.starts_with("docs/") && extension.is_some_and(|end| end == "png" || end == "svg")
}

fn write(path: &Path, content: impl AsRef<[u8]>) -> anyhow::Result<()> {
    path.parent()
        .map_or(Ok(()), fs::create_dir_all)
        .and_then(|()| fs::write(path, content))
        .with_context(|| format!("failed to write {}", path.display()))
}

fn build(book: &Path, site: &Path) -> anyhow::Result<()> {
    let mermaid = binary(MERMAID)?;
    let mut install = Command::new(&mermaid);
    install.arg("install").arg(book);
    ensure!(
        output::passes(install)?,
        "failed to add Mermaid to the site"
    );
    // mdBook looks for its preprocessors in PATH.
    let inherited = env::var_os("PATH").unwrap_or_default();
    let directories = mermaid
        .parent()
        .map(Path::to_owned)
        .into_iter()
        .chain(env::split_paths(&inherited));
    let mut mdbook = Command::new(binary(MDBOOK)?);
    mdbook
        .arg("build")
        .arg(book)
        .arg("--dest-dir")
        .arg(site)
        .env("PATH", env::join_paths(directories)?);
    ensure!(output::passes(mdbook)?, "failed to build the site");
    Ok(())
}

/// Returns the binary of this conda-forge package.
fn binary((name, version): (&str, &str)) -> anyhow::Result<PathBuf> {
    assets::conda_binary(name, version, name)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pages() -> Vec<(String, String)> {
        let contents = "# All\n## Guides\n### Install\n- [With `helm`](a.md): how.\n\
                        ## Explanation\n- [Design](../DESIGN.md)\n";
        [
            (CONTENTS, contents),
            (CONTRIBUTOR_CONTENTS, "- [Why](../decisions/d.md)\n"),
            ("docs/decisions/d.md", ""),
            ("docs/a.md", ""),
            ("docs/b.md", ""),
            ("e2e/c.md", ""),
        ]
        .map(|(path, text)| (path.to_owned(), text.to_owned()))
        .into()
    }

    #[test]
    fn navigation_follows_table_of_contents() {
        let expected = "\n# Guides\n\n- [Install]()\n  - [With helm](docs/a.md)\n\
                        \n# Explanation\n\n- [Design](DESIGN.md)\n";
        let summary = summary(&entries(&pages(), CONTENTS));
        assert!(summary.ends_with(expected), "{summary}");
    }

    #[test]
    fn unlisted_page_is_reported() {
        let findings = unlisted(&pages());
        assert_eq!(findings.len(), 1);
        assert!(findings[0].starts_with("docs/b.md: "));
    }

    #[test]
    fn links_outside_site_point_to_source() {
        let kept = "[a](a.md#top) [b](#b) [c](https://c) ![d](d.svg) `[e](e.rs)`";
        let page = format!("{kept} [`f`](../crates/f.rs#L1)");
        let listed = ["docs/a.md", "docs/page.md"];
        assert_eq!(
            with_source_links("docs/page.md", &page, &listed, "https://git"),
            format!("{kept} [`f`](https://git/crates/f.rs#L1)")
        );
    }
}
