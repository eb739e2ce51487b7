//! Checks that the links of Markdown pages lead to files and headings of this repository. Links to
//! other sites are not checked, because the tests need no internet access.

use std::collections::BTreeMap;

use pulldown_cmark::{Event, Options, Parser, Tag, TagEnd};

/// Reports broken links. Each page has a path and a text; `files` are the paths of all files.
pub(crate) fn check(pages: &[(String, String)], files: &[String]) -> Vec<String> {
    let headings: BTreeMap<&str, Vec<String>> = pages
        .iter()
        .map(|(path, text)| (path.as_str(), anchors(text)))
        .collect();
    let mut findings = Vec::new();
    for (path, text) in pages {
        for link in links(text).filter(|link| !link.contains(':')) {
            let (relative, anchor) = link.split_once('#').unwrap_or((&link, ""));
            let target = resolve(path, relative);
            let directory = format!("{target}/");
            let is_match = |file: &String| *file == target || file.starts_with(&directory);
            let known = headings.get(target.as_str());
            if !files.iter().any(is_match) {
                findings.push(format!("{path}: the link {link} leads to no file"));
            } else if !anchor.is_empty()
                && known.is_some_and(|known| known.iter().all(|known| known != anchor))
            {
                findings.push(format!("{path}: the link {link} leads to no heading"));
            }
        }
    }
    findings
}

fn links(page: &str) -> impl Iterator<Item = String> {
    Parser::new_ext(page, Options::ENABLE_TABLES).filter_map(|event| match event {
        Event::Start(Tag::Link { dest_url, .. } | Tag::Image { dest_url, .. }) => {
            Some(dest_url.into_string())
        }
        _ => None,
    })
}

/// Returns the anchors of the headings as GitHub forms them.
fn anchors(page: &str) -> Vec<String> {
    let mut anchors = Vec::new();
    let mut heading: Option<String> = None;
    for event in Parser::new_ext(page, Options::ENABLE_TABLES) {
        match (event, &mut heading) {
            (Event::Start(Tag::Heading { .. }), _) => heading = Some(String::new()),
            (Event::Text(text) | Event::Code(text), Some(heading)) => {
                let text = text.to_lowercase().replace(' ', "-");
                let is_kept = |c: &char| c.is_alphanumeric() || matches!(c, '-' | '_');
                heading.extend(text.chars().filter(is_kept));
            }
            (Event::End(TagEnd::Heading(_)), _) => anchors.extend(heading.take()),
            _ => {}
        }
    }
    anchors
}

/// Returns the path from the repository's root of a link in `page`.
pub(crate) fn resolve(page: &str, relative: &str) -> String {
    let mut parts: Vec<&str> = page.split('/').collect();
    if !relative.is_empty() {
        parts.pop();
    }
    for part in relative.split('/') {
        match part {
            "" | "." => {}
            ".." if parts.last().is_some_and(|last| *last != "..") => drop(parts.pop()),
            _ => parts.push(part),
        }
    }
    parts.join("/")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_need_existing_file_and_heading() {
        let findings = |link: &str| {
            let pages = [
                ("README.md".to_owned(), "# G8: One `image`\n".to_owned()),
                ("docs/a.md".to_owned(), format!("# Top\n[text]({link})\n")),
            ];
            check(&pages, &["README.md", "docs/a.md"].map(str::to_owned)).len()
        };
        for good in ["../README.md#g8-one-image", "#top", "../docs/", "https://a"] {
            assert_eq!(findings(good), 0, "{good}");
        }
        for broken in ["README.md", "../README.md#top", "#g8", "../../README.md"] {
            assert_eq!(findings(broken), 1, "{broken}");
        }
    }
}
