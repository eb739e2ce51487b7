use proptest::prelude::*;
use serde_json::json;

use super::*;
use crate::testing::seeded;

#[test]
fn aliases_and_merge_keys_are_resolved() {
    let text = "a: &a {groups: [admin], name: x}\nusers:\n- name: bo\n  <<: [*a, {uid: 7}]\n---\n";
    let expected = json!([{"name": "bo", "groups": ["admin"], "uid": 7}]);
    assert_eq!(parse(text).unwrap()["users"], expected);
}

#[test]
fn backslashes_stay_in_plain_values() {
    assert_eq!(parse(r"a: b\/\'").unwrap()["a"], r"b\/\'");
}

#[test]
fn files_that_kairos_reads_are_accepted() {
    for text in [
        "",
        "#cloud-config",
        "---\na: b\n...\n---\n# the end\n",
        "a: |\n  no line end",
        r#"a: ["it\'s", 'c:\', "\\/", s/a\/b//]"#,
        &format!("motd: {}", r"\e[1m".repeat(2000)),
        "a: 'b'# comment\r\nc: [\r\n  d,\r\n]\r\n",
        "a: !site {1: .inf, b: 123456789012345678901234567890}\nc: !!binary aGk=",
        "users:\n-\n- {name: 1000, passwd: !, groups: , lock_passwd: yes, system: false, x: [y]}",
    ] {
        assert_eq!(parse(text).err(), None, "{text:?}");
    }
}

#[test]
fn mistake_has_its_line() {
    for (text, expected) in [
        ("a: b\n\t\nc: d", "is not valid YAML in line 2"),
        ("a: b\nc: \"s/a\\/b//\"", "is not valid YAML in line 2"),
        ("a: b\nc: *d", "is not valid YAML in line 2"),
        ("a:\n  b: {{ .Name }}", "is not valid YAML in line 2"),
        ("a:\n  b: 1\n  'b': 2", "repeats a key in line 3"),
        ("a: b\nc: \x1b[0m", "has a control character in line 2"),
        ("a: b\n---\n\nc: d", "continues in line 4"),
        ("a: b\n...\nc: d", "continues in line 3"),
        ("\n- a", "needs a map for the top level in line 2"),
        ("a:\n  <<: b", "needs a map for << in line 2"),
        ("users:\n  bo: {}", "needs a list for users in line 2"),
        ("users:\n- default", "needs a map for an entry of users"),
        ("users:\n- {}\n- groups: a", "a list for groups in line 3"),
        ("users:\n- <<: {shell: [sh]}", "a text for shell in line 2"),
        ("users:\n- system: 'true'", "true or false for system"),
        (
            "users:\n- ssh_authorized_keys:\n  - github: bo",
            "a text for ssh_authorized_keys in line 3",
        ),
    ] {
        let message = parse(text).unwrap_err().to_string();
        assert!(message.contains(expected), "{text:?}: {message}");
    }
}

#[test]
fn limits_stop_expansion() {
    let many_aliases = format!("a: &a [{}]\nb: [{}]", "x,".repeat(999), "*a,".repeat(999));
    let long_aliases = format!("a: &a {}\nb: [{}]", "x".repeat(99_999), "*a,".repeat(999));
    let deep = format!("a: {}{}", "[".repeat(500), "]".repeat(500));
    let unclosed = format!("a: {}", "[".repeat(MAX_BYTES / 2));
    assert_eq!(parse(&unclosed).unwrap_err().kind, MistakeKind::Limit);
    let large = "#".repeat(MAX_BYTES + 1);
    for text in [&*many_aliases, &long_aliases, &deep, &large, "a: &a [*a]"] {
        assert_eq!(parse(text).unwrap_err().kind, MistakeKind::Limit);
    }
}

#[test]
fn header_is_added_unless_both_readers_find_it() {
    let ninth = format!("{}#cloud-config\na: b", "#\n".repeat(8));
    let tenth = format!("\n{ninth}");
    for (text, for_agent, for_both) in [
        ("## template: jinja\n\n#cloud-config \r\na: b", true, true),
        (&ninth, true, true),
        (&tenth, false, false),
        ("---\n#cloud-config\na: b", true, false),
        ("#node-config\na: b", true, false),
        ("#cloud-config for edge\na: b", false, false),
        ("\u{feff}#cloud-config\na: b", false, false),
    ] {
        assert_eq!(has_agent_header(text), for_agent, "{text:?}");
        let header = if for_both { "" } else { "#cloud-config\n" };
        assert_eq!(with_header(text), format!("{header}{text}"));
    }
}

#[test]
fn removing_header_keeps_lines_and_content() {
    let text = "#cloud-config\n# a\n\n#cloud-config\r\na: '\n#cloud-config\n'";
    assert_eq!(without_header(text), "#\n# a\n\n#\na: '\n#cloud-config\n'");
}

#[test]
fn key_has_its_line() {
    let text = "a: &a\n  x: 1\nb:\n- x: 1\n- y: 1\n  x: 1\n- <<: [*a]\n";
    for (path, line) in [("b", 3), ("b 0 x", 4), ("b 1 x", 6), ("b 2 x", 2)] {
        let path: Vec<String> = path.split(' ').map(str::to_owned).collect();
        assert_eq!(line_of(text, &path), line, "{path:?}");
    }
}

proptest! {
    #![proptest_config(seeded())]

    #[test]
    fn header_and_line_ends_change_no_content(
        text in r#"((users|groups|a|<<): ?|- |\n|\n  |\t|#|---|&a |\*a|[\[\]{},'"|>!?é]|yes|1){0,12}"#
    ) {
        let content = parse(&text).ok();
        prop_assert_eq!(&parse(&with_header(&text)).ok(), &content);
        prop_assert_eq!(&parse(&text.replace('\n', "\r\n")).ok(), &content);
    }
}

#[test]
fn file_needs_key_that_boot_reads() {
    for text in [
        "apiVersion: v1\nkind: NodeConfig\nspec:\n  cloudConfig: |\n    runcmd: [date]",
        "cloudConfig: {runcmd: [date]}",
        "name: site",
        "Runcmd: [date]",
    ] {
        let cause = check_for_boot(text).expect_err(text).cause;
        assert_eq!(cause, "has no key that a boot reads");
    }
    for text in ["hostname: a", "growpart: {devices: [/]}", "users: []"] {
        assert_eq!(check_for_boot(text), Ok(()), "{text}");
    }
}

#[test]
fn shared_keys_count_for_each_user() {
    let config = |count| {
        let (users, keys) = ("{name: a},".repeat(count), "a,".repeat(count));
        format!("users: [{users}]\nssh_authorized_keys: [{keys}]")
    };
    assert_eq!(check_for_boot(&config(400)), Ok(()));
    let cause = check_for_boot(&config(500)).unwrap_err().cause;
    assert!(cause.contains("SSH keys"), "{cause}");
}

/// `~` stands for the character.
#[test]
fn invisible_character_is_named_where_it_matters() {
    let harmless = "# a:~b\nwrite_files:\n- content: |\n    a:~b\n    ~c\n  path: \"/a~b\"\n\
        bootcmd:\n- echo Note:~1~000\n";
    let spaces = ['\u{a0}', '\u{202f}', '\u{3000}'];
    let without_width = ['\u{200b}', '\u{2060}', '\u{feff}'];
    for (characters, text, line) in [
        (spaces, "hostname:~a", 1),
        (spaces, "hostname:~a\nruncmd: [b]", 1),
        (spaces, "users:\n- name:~a", 2),
        (spaces, "users: [{name:~a}]", 1),
        (spaces, "users:\n- name: a\n~~shell: b", 3),
        (spaces, "runcmd:\n-~date", 2),
        (spaces, "stages:\n~~boot: []", 2),
        (spaces, "hostname: a\n~\nruncmd: [b]", 2),
        (without_width, "run~cmd: [b]", 1),
        (without_width, "users:\n- system: true~", 2),
    ] {
        for character in characters {
            let check = |text: &str| check_for_boot(&text.replace('~', &character.to_string()));
            assert_eq!(check(harmless), Ok(()));
            for (before, line) in [("", line), (harmless, line + 8)] {
                let cause = check(&format!("{before}{text}")).expect_err(text).cause;
                let expected = format!("(U+{:04X}) in line {line}", u32::from(character));
                assert!(cause.ends_with(&expected), "{text:?}: {cause}");
            }
        }
    }
}
