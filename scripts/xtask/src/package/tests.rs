//! The decisions of packaging. `scripts/checks/install` tests the packages themselves.

use clap::Parser as _;

use super::*;

#[test]
fn wrong_options_are_refused_before_the_build() {
    for (arguments, expected) in [
        (&["--binary"][..], "a value is required for '--binary"),
        (&["--binary", "absent"], "absent is not a file"),
        (&["--sign", "src"], "src is not a file"),
        (&["--maintainer", "Ann"], "needs 'NAME <ADDRESS>'"),
        (
            &["--maintainer", "A <a>\nDepends: b <c>"],
            "needs 'NAME <ADDRESS>'",
        ),
        (&["--profile"], "unexpected argument '--profile'"),
    ] {
        let words = ["package"].iter().chain(arguments);
        let error = Options::try_parse_from(words).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn the_newest_glibc_version_is_required_and_other_libraries_are_refused() {
    let headers = "kelp: file format elf64-x86-64\n  NEEDED  libc.so.6\n\
                   0x1 GLIBC_2.9\n0x2 GLIBC_2.34\n0x3 GLIBC_2.2.5\n0x4 GLIBC_PRIVATE\n";
    assert_eq!(program::required_glibc(headers).unwrap(), "2.34");
    for (old, new) in [
        ("libc.so.6", "libssl.so.3"),
        ("x86-64", "aarch64"),
        ("GLIBC", "GCC"),
    ] {
        program::required_glibc(&headers.replace(old, new)).unwrap_err();
    }
}

#[test]
fn a_repeated_crate_keeps_its_dependencies() {
    let tree =
        "0kelp v0.1.0 (/a v1)\n1a v1.0.0\n2b v2.0.0 (proc-macro)\n1b v3.0.0\n2a v1.0.0 (*)\n";
    let graph = serde_json::to_string(&crates::graph(tree).unwrap()).unwrap();
    let expected = r#"{"a@1.0.0":["b@2.0.0"],"b@2.0.0":[],"b@3.0.0":["a@1.0.0"],"kelp@0.1.0":["a@1.0.0","b@3.0.0"]}"#;
    assert_eq!(graph, expected);
    for wrong in ["1a v1.0.0", "a v1.0.0", "0a", "0"] {
        crates::graph(wrong).unwrap_err();
    }
}

#[test]
fn a_crate_never_gets_the_checksum_of_the_next() {
    let lock = "[[package]]\nname = \"a\"\nversion = \"1\"\n\n\
                [[package]]\nname = \"a\"\nversion = \"2\"\nchecksum = \"ff\"\n";
    assert_eq!(crates::checksum(lock, "a", "1"), None);
    assert_eq!(crates::checksum(lock, "a", "2").unwrap(), "ff");
}

#[test]
fn licence_files_are_found_at_any_depth() {
    for file in [
        "LICENSE-MIT",
        "license.txt",
        "c_src/v2/LICENSE",
        "LICENSES/MIT.txt",
        "NOTICE",
    ] {
        assert!(licenses::is_license(Path::new(file)), "{file}");
    }
    for file in ["README.md", "src/license.rs"] {
        assert!(!licenses::is_license(Path::new(file)), "{file}");
    }
}

#[test]
fn only_a_free_choice_of_apache_replaces_a_missing_licence_file() {
    assert!(licenses::allows_apache(&crates::spdx("Apache-2.0 / MIT")));
    assert!(!licenses::allows_apache("MIT"));
    assert!(!licenses::allows_apache("ISC AND MIT OR Apache-2.0"));
}

#[test]
fn a_pre_release_gets_a_tilde() {
    assert_eq!(debian::version("1.0.0-rc.1"), "1.0.0~rc.1");
}
