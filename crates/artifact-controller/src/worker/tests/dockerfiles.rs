//! Tests how the first step renders and checks Dockerfiles.

use super::*;

#[test]
fn spec_values_override_secret_values() {
    let sandbox = Sandbox::new(&[
        (
            "/kairos/dockerfile/Dockerfile",
            "FROM {{ .Base }}\nRUN echo {{ .Version }}\n",
        ),
        ("/kairos/values/Base", "opensuse/leap:15.6"),
        ("/kairos/values/Version", "1.0.0"),
    ]);
    assert_eq!(prepare(&sandbox.layout, &plan(TEMPLATE)).unwrap(), "");
    assert_eq!(
        sandbox.read("/build/dockerfiles/Dockerfile"),
        "FROM opensuse/leap:15.6\nRUN echo {{ .Base }} 2\n",
        "values are never parsed again"
    );
    let sources = sandbox.read("/build/image-sources");
    sandbox.write("/kairos/values/Base", "opensuse/leap:16.0");
    prepare(&sandbox.layout, &plan(TEMPLATE)).unwrap();
    assert_ne!(sandbox.read("/build/image-sources"), sources);
}

#[test]
fn empty_from_is_reported() {
    for (dockerfile, is_empty) in [
        ("FROM {{ .Misspelled }}\nRUN true", true),
        ("# base\nfrom --platform=linux/arm64", true),
        ("FROM \\\n  {{ .Base }}", false),
        ("FROM a\nRUN sqlite3 <<EOF\nSELECT 1\nFROM\nt\nEOF", false),
    ] {
        let sandbox = Sandbox::new(&[
            ("/kairos/dockerfile/Dockerfile", dockerfile),
            ("/kairos/values/Base", "debian:13"),
        ]);
        let error = prepare(&sandbox.layout, &plan(TEMPLATE)).err();
        let error = error.map_or_default(|error| error.to_string());
        let is_named = error.starts_with("the first FROM of the Dockerfile names no image");
        assert_eq!(is_named, is_empty, "{dockerfile}: {error}");
    }
}

/// buildah warns only of the arguments within a stage.
#[test]
fn global_arg_without_value_warns() {
    for (dockerfile, missing) in [
        ("ARG TAG\nFROM ubuntu:${TAG}", Some("TAG")),
        (
            "# Base\narg OS \\\n  TAG\nFROM $OS:$TAG\nARG OWN",
            Some("OS, TAG"),
        ),
        (
            "ARG GIVEN\nARG TAG=24.04\nARG SUFFIX=\nFROM $GIVEN:$TAG$SUFFIX",
            None,
        ),
        ("ARG TITLE=\"My OS\"\nFROM a", None),
        ("ARG TARGETARCH\nARG http_proxy\nFROM a:$TARGETARCH", None),
    ] {
        let sandbox = Sandbox::new(&[("/kairos/dockerfile/Dockerfile", dockerfile)]);
        let plan = plan("image: {ociSpec: {ref: {name: d}, buildArgs: {GIVEN: a}}}");
        let expected = missing.map(|names| {
            format!(
                "SuspiciousInput: These ARGs of the Dockerfile have no value: {names}. Set them \
                 in image.ociSpec.buildArgs.\n"
            )
        });
        let message = prepare(&sandbox.layout, &plan).unwrap();
        assert_eq!(message, expected.unwrap_or_default(), "{dockerfile}");
    }
}

#[test]
fn template_error_hides_secret_values() {
    let sandbox = Sandbox::new(&[
        ("/kairos/dockerfile/Dockerfile", "FROM a\n{{ printf . }}"),
        ("/kairos/values/Password", "correct horse"),
    ]);
    let error = prepare(&sandbox.layout, &plan(TEMPLATE))
        .unwrap_err()
        .to_string();
    assert!(
        error.starts_with("failed to render the Dockerfile of the Secret \"d\": template: 2: "),
        "{error}"
    );
    assert!(
        error.contains("[the value of Password]") && !error.contains("horse"),
        "{error}"
    );
}

#[test]
fn base_image_allows_only_instructions_without_from() {
    let spec = "{image: {buildOptions: {version: v1, baseImage: a}, ociSpec: {ref: {name: d}}}}";
    let path = "/kairos/dockerfile/Dockerfile";
    let sandbox = Sandbox::new(&[(path, "RUN echo \\\n  from b")]);
    prepare(&sandbox.layout, &plan(spec)).unwrap();
    let text = sandbox.read("/build/dockerfiles/Dockerfile.convert");
    assert!(text.contains("RUN echo \\\n  from b\nUSER 0\n"), "{text}");
    sandbox.write(path, "RUN python3 <<-'EOF'\nfrom os import path\n\tEOF\n");
    prepare(&sandbox.layout, &plan(spec)).unwrap();
    sandbox.write(path, "RUN <<EOF cat\nEOF\nFROM debian");
    prepare(&sandbox.layout, &plan(spec)).unwrap_err();
    sandbox.write(path, "RUN true\n from debian");
    let error = prepare(&sandbox.layout, &plan(spec))
        .unwrap_err()
        .to_string();
    assert!(error.contains("Remove one of the two"), "{error}");
}

#[test]
fn saved_instructions_are_embedded_alike() {
    let spec = "{image: {buildOptions: {version: v1, baseImage: a}, ociSpec: {ref: {name: d}}}}";
    for (text, expected) in [
        ("RUN echo é\n", "\nRUN echo é\nUSER 0\n"),
        (
            "RUN sql 'select \\ \n\n# why\n from t'\n",
            " from t'\nUSER 0\n",
        ),
        (
            "RUN sql << END\nselect 1\nfrom t\nEND\n",
            "\nfrom t\nEND\nUSER 0\n",
        ),
        ("COPY <<'1 a' <<_ /\nfrom\n1 a\nfrom\n_\n", "\n_\nUSER 0\n"),
        ("RUN a \\\n  b \\\n# c\n\n", "\n  b\nUSER 0\n"),
        ("# escape=`\nRUN a `\n from\n", "# escape=`\nFROM "),
    ] {
        for bytes in saved_forms(text) {
            let sandbox = Sandbox::new(&[]);
            sandbox.write("/kairos/dockerfile/Dockerfile", bytes);
            let converted = sandbox.prepared(spec).read(paths::CONVERT_DOCKERFILE);
            assert!(converted.contains(expected), "{text:?}: {converted}");
        }
    }
}

#[test]
fn saved_value_matches_or_warns() {
    let template = "FROM a{{ if eq .Site \"köln\" }}:site{{ end }}";
    for (value, image, warning) in [
        ("köln", "FROM a:site", ""),
        ("köln\n", "FROM a", "an instruction: Site."),
    ] {
        for bytes in saved_forms(value) {
            let sandbox = Sandbox::new(&[
                ("/kairos/dockerfile/Dockerfile", template),
                ("/kairos/values/Unused", "a\n"),
            ]);
            sandbox.write("/kairos/values/Site", bytes);
            sandbox.write("/kairos/values/keystore", b"\xfe\xed\xfe\xed");
            let message = prepare(&sandbox.layout, &plan(TEMPLATE)).unwrap();
            assert_eq!(sandbox.read(paths::DOCKERFILE), image);
            assert!(message.contains(warning), "{message}");
            assert_eq!(message.is_empty(), warning.is_empty(), "{message}");
        }
    }
}

#[test]
fn expensive_template_names_its_limit() {
    let doubled = |call: &str| {
        format!("{{{{ $x := `\\` }}}}{{{{ range 25 }}}}{{{{ $x = {call} }}}}{{{{ end }}}}")
    };
    for (template, limit) in [
        (doubled("print $x $x"), "16777216 bytes"),
        (doubled("$x | js"), "16777216 bytes"),
        (doubled("printf `%[1]s%[1]s` $x"), "16777216 bytes"),
        (
            format!("{{{{ $x := printf `{}` 1 }}}}", "%65000[1]d".repeat(300)),
            "16777216 bytes",
        ),
        (
            format!(
                "{{{{ range 60000 }}}}{}{{{{ end }}}}",
                "{{ $x := 1 }}".repeat(20)
            ),
            "1000000 actions",
        ),
        ("{{ 1 }}".repeat(20_001), "20000 actions"),
    ] {
        let sandbox = Sandbox::new(&[("/kairos/dockerfile/Dockerfile", &template)]);
        let plan = plan("image: {ociSpec: {ref: {name: d}}}");
        let error = prepare(&sandbox.layout, &plan).unwrap_err().to_string();
        assert!(error.contains(limit), "{template:.60}: {error}");
    }
}

#[test]
fn spec_beyond_size_of_variable_is_invalid() {
    for (bytes, is_valid) in [(120_000, true), (140_000, false)] {
        let value = "a".repeat(bytes);
        let spec =
            format!("image: {{ociSpec: {{inline: FROM a, templateValues: {{A: {value}}}}}}}");
        let error = crate::plan::plan(&artifact("my", &spec), &settings()).err();
        assert_eq!(error.is_none(), is_valid);
        assert!(error.is_none_or(|error| error.0.contains("128 KiB")));
    }
}

#[test]
fn inline_template_renders_and_secrets_are_redacted() {
    let sandbox = Sandbox::new(&[("/kairos/build-secrets/token", "correct horse\n")]).prepared(
        "image: {ociSpec: {inline: 'FROM {{ .Base }}', templateValues: {Base: a},
            secrets: [{id: token, name: s}]}}",
    );
    assert_eq!(sandbox.read(paths::DOCKERFILE), "FROM a");
    let token = sandbox.layout.path("/kairos/build-secrets/token");
    let (_, log) = sandbox.run_logged(&["run", "--", "cat", token.to_str().unwrap()]);
    assert_eq!(log, "[the value of token]\n");
}

#[test]
fn other_secret_or_variable_prevents_reuse() {
    let hashes = [
        "ociSpec: {inline: FROM a}",
        "ociSpec: {inline: FROM a, secrets: [{id: token, name: one}]}",
        "ociSpec: {inline: FROM a, secrets: [{id: token, name: other}]}",
        "ociSpec: {inline: FROM a}, buildEnv: [{name: MIRROR, value: m}]",
    ]
    .map(|image| {
        let sandbox = Sandbox::new(&[]).prepared(&format!("image: {{{image}}}"));
        sandbox.read(paths::IMAGE_SOURCES)
    });
    assert_eq!(std::collections::BTreeSet::from(hashes).len(), 4);
}
