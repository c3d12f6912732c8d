//! Every command has a page, and its examples stay separate lines.

use std::collections::BTreeMap;

use super::*;

fn check_pages(command: &Command, name: &str, pages: &mut BTreeMap<String, Vec<u8>>) {
    let page = pages.remove(&format!("{name}.1")).expect(name);
    let page = String::from_utf8(page).unwrap().replace("\\-", "-");
    let visible = command.get_arguments().filter(|flag| !flag.is_hide_set());
    for flag in visible.filter_map(clap::Arg::get_long) {
        assert!(page.contains(&format!("--{flag}")), "{name} --{flag}");
    }
    for sub in command.get_subcommands().filter(|sub| !sub.is_hide_set()) {
        let name = format!("{name}-{}", sub.get_name());
        assert!(page.contains(&format!("{name}(1)")), "{name}");
        check_pages(sub, &name, pages);
    }
}

#[test]
fn every_command_has_a_page_with_its_flags_and_subcommands() {
    let mut pages = pages().unwrap().into_iter().collect();
    check_pages(&command(), "kelp", &mut pages);
    assert_eq!(pages.into_keys().collect::<Vec<_>>(), [""; 0]);
}

#[test]
fn notes_come_first_and_comments_stand_above_their_example() {
    let help = "Examples:\n  kelp a    first\n  kelp b\n\nA note.\n  a row";
    let expected = ".SH NOTES\nA note.\n.nf\n  a row\n.fi\n\
                    .SH EXAMPLES\n.nf\n.PP\n# first\n\\fBkelp a\\fR\n.PP\n\\fBkelp b\\fR\n.fi\n";
    assert_eq!(notes_and_examples(help).to_roff(), expected);
}

#[test]
fn a_file_in_place_of_the_directory_is_refused() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let directory = file.path().to_owned();
    assert_eq!(run(&ManArgs { directory }).unwrap_err().exit, Exit::Refused);
}
