//! The syntax of each command, and its comparison with the table and the parsers.
//!
//! `syntax.txt` has a line for each row that clients can call, in the notation that the manual's
//! list explains. Only that list uses it, so it is not part of the program.

use super::{Flag, Handler, Spec, all, find};
use crate::testing::{Server, split};
use crate::tests::fixture;
use crate::{MIGRATION_FEATURES, Reply};

/// Each line of `syntax.txt`, with the row that it names.
pub(super) fn lines() -> impl Iterator<Item = (&'static Spec, &'static str)> {
    include_str!("syntax.txt").lines().map(|line| {
        let words: Vec<_> = line.split(' ').take(2).collect();
        let spec = find(words.join("|").as_bytes()).or_else(|| find(words[0].as_bytes()));
        (spec.expect(line), line)
    })
}

/// Calls that together take each alternative and each option of `line`. They repeat nothing.
fn forms(line: &str) -> Vec<String> {
    let mut line = line.replace("...", "");
    for bracket in ["[", "]", "(", ")"] {
        line = line.replace(bracket, &format!(" {bracket} "));
    }
    forms_until(&mut line.split_whitespace(), None)
}

fn forms_until(tokens: &mut dyn Iterator<Item = &str>, end: Option<&str>) -> Vec<String> {
    let (mut finished, mut current) = (Vec::new(), vec![String::new()]);
    loop {
        let choices = match tokens.next() {
            Some("[") => [vec![String::new()], forms_until(tokens, Some("]"))].concat(),
            Some("(") => forms_until(tokens, Some(")")),
            Some("|") => {
                finished.append(&mut current);
                current.push(String::new());
                continue;
            }
            token @ (None | Some("]" | ")")) => {
                assert_eq!(token, end, "brackets match");
                return [finished, current].concat();
            }
            Some(word) => vec![format!("{word} ")],
        };
        let with_first = current.iter().map(|form| format!("{form}{}", choices[0]));
        let others = choices[1..].iter();
        let with_others = others.map(|choice| format!("{}{choice}", current[0]));
        current = with_first.chain(with_others).collect();
    }
}

/// Replaces the placeholders of a form by values that suit the fixture.
fn call(spec: &Spec, form: &str) -> String {
    let keys = form.split(' ').filter(|word| *word == "key");
    let key_count = keys.count().to_string();
    let words = form.split(' ').map(|word| match word {
        "key" if spec.name == "restore" => "d",
        "key" => match spec.group {
            "geo" => "g",
            "hash" => "h",
            "hyperloglog" => "p",
            "generic" | "list" => "k",
            "set" => "e",
            "sorted-set" => "z",
            "stream" => "x",
            _ => "n",
        },
        "numkeys" => &key_count,
        "code" => r##""#!lua name=a\nredis.register_function('a', function() end)""##,
        "command" => "del d",
        "numvertices" => "3",
        "entry-id" => "1-1",
        "count" | "id" => "9",
        "digest" => "0123456789abcdef",
        "encoding" => "u8",
        "function" => "nothing",
        "max" | "min" => "(1",
        "member" => "a",
        "script" => "'return 1'",
        "sha1" => "e0e1f9fabfc9d4800c877a703b823ac0578ff8db",
        "group" | "library" | "payload" => word,
        _ if word.starts_with(char::is_lowercase) => "1",
        _ => word,
    });
    words.collect::<Vec<_>>().join(" ")
}

#[test]
fn forms_take_each_choice() {
    assert_eq!(
        forms("A (b | C d)... [E [f...]]"),
        ["A b ", "A C d ", "A b E ", "A b E f "]
    );
}

#[test]
fn each_command_has_one_line_in_the_order_of_the_table() {
    let mut named = lines().map(|(spec, _)| spec.name);
    for spec in all().iter().filter(|spec| !spec.has(Flag::Internal)) {
        assert_eq!(named.next(), Some(spec.name), "in syntax.txt");
    }
    assert_eq!(named.next(), None);
}

#[test]
fn each_syntax_has_the_arity_of_its_row() {
    for (spec, line) in lines() {
        let forms = forms(line);
        let mut counts = forms.iter().map(|form| form.split_whitespace().count());
        let least = counts.clone().min().unwrap();
        let varies = line.contains("...") || counts.any(|count| count > least);
        let least = i64::try_from(least).unwrap();
        assert_eq!(if varies { -least } else { least }, spec.arity, "{line}");
    }
}

#[test]
fn the_data_commands_accept_each_form_of_their_syntax() {
    let mut server = fixture(128);
    server.features = MIGRATION_FEATURES;
    server.environment.work_max = Server::new().environment.work_max;
    let libraries = server.bulk("function dump");
    let value = server.bulk("dump n");
    let code = "#!lua name=library\nredis.register_function{function_name='nothing', \
                callback=function() end, flags={'no-writes'}}";
    server.call_with("function load replace", code);
    let mut refused = Vec::new();
    let with_arguments = lines().filter(|(spec, line)| line.len() > spec.name.len());
    for (spec, line) in with_arguments.filter(|(spec, _)| matches!(spec.handler, Handler::Data(_)))
    {
        for form in forms(line) {
            let (mut server, call) = (server.clone(), call(spec, &form));
            let payload = if spec.name == "function|restore" {
                server.check("function flush", "+OK");
                &libraries
            } else {
                &value
            };
            let mut arguments = split(&call);
            if let Some(word) = arguments.iter_mut().find(|word| **word == "payload") {
                word.clone_from(payload);
            }
            if let Reply::Error(text) = server.call(arguments).reply {
                refused.push((spec.name, call, text));
            }
        }
    }
    // The fixture's eviction policy counts no frequencies, and no policy has idle times.
    // XCFGSET needs one of its options.
    let names: Vec<_> = refused.iter().map(|(name, ..)| *name).collect();
    assert_eq!(
        names,
        ["object|freq", "object|idletime", "xcfgset"],
        "{refused:#?}"
    );
}
