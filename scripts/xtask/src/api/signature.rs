//! Prints types and signatures so that they are equal in two versions if their meaning is.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::crates::{Crates, Definition, Export, Item};

/// Precedes a type of the workspace that users of the old version could not name.
pub(super) const UNNAMED: char = '#';

/// The name of each public item: the shortest of its paths in the old version.
pub(super) struct Names(BTreeMap<Definition, String>);

impl Names {
    pub(super) fn choose(old: &[Export]) -> Self {
        let mut exports: Vec<_> = old.iter().collect();
        // The last path of an item stays in the map.
        exports.sort_by_key(|export| std::cmp::Reverse((export.path.len(), &export.path)));
        Self::of(exports.into_iter())
    }

    /// The same names, for the items that they lead to in the new version.
    pub(super) fn carry_over(&self, new: &[Export]) -> Self {
        let names: BTreeSet<_> = self.0.iter().map(|(it, name)| (name, &it.kind)).collect();
        Self::of(new.iter().filter(|export| {
            let definition = export.item.definition();
            definition.is_some_and(|it| names.contains(&(&export.path, &it.kind)))
        }))
    }

    fn of<'a>(exports: impl Iterator<Item = &'a Export<'a>>) -> Self {
        let named = exports.filter_map(|it| Some((it.item.definition()?, it.path.clone())));
        Self(named.collect())
    }
}

/// Prints parts of the JSON of one crate.
#[derive(Clone, Copy)]
pub(super) struct Printer<'a> {
    pub(super) crates: &'a Crates,
    pub(super) names: &'a Names,
    pub(super) file: &'a Value,
}

impl Printer<'_> {
    pub(super) fn name(self, item: Item) -> String {
        let Some(definition) = item.definition() else {
            return format!("{UNNAMED}{}", item.name());
        };
        let (first, last) = (
            &definition.path[0],
            &definition.path[definition.path.len() - 1],
        );
        if !self.crates.contains(first) {
            // The modules between them are often private.
            return format!("{first}::{last}");
        }
        let name = self.names.0.get(&definition).cloned();
        name.unwrap_or_else(|| format!("{UNNAMED}{last}"))
    }

    /// A function without the names of its parameters, which callers do not see.
    pub(super) fn function(self, function: &Value) -> String {
        let flags = ["is_async", "is_unsafe"].into_iter();
        let flags = flags.filter(|flag| function["header"][flag] == true);
        let mut parts: Vec<_> = flags.map(str::to_owned).collect();
        parts.extend([&function["sig"], &function["generics"]].map(|part| self.print(part)));
        join(parts, " ")
    }

    /// Any part of a type. The common forms look like Rust. The others keep the structure of their
    /// JSON, so that no difference is lost.
    pub(super) fn print(self, json: &Value) -> String {
        let print = |key: &str| self.print(&json[key]);
        let fields = match json {
            Value::Null | Value::Bool(false) => return String::new(),
            Value::String(text) => return text.clone(),
            Value::Bool(true) | Value::Number(_) => return json.to_string(),
            Value::Array(parts) => return join(parts.iter().map(|it| self.print(it)), ", "),
            Value::Object(fields) => fields,
        };
        if fields.contains_key("id") {
            return self.name(Item::new(self.file, &json["id"])) + &print("args");
        }
        if fields.contains_key("is_c_variadic") {
            let inputs = json["inputs"].as_array().into_iter().flatten();
            let inputs = inputs.map(|input| match input[0].as_str() {
                Some("self") => format!("self: {}", self.print(&input[1])),
                _ => self.print(&input[1]),
            });
            return join(
                [format!("({})", join(inputs, ", ")), print("output")],
                " -> ",
            );
        }
        // The parameter that stands for an `impl Trait` is named by its source text.
        if json["kind"]["type"]["is_synthetic"] == true {
            return String::new();
        }
        let parts = fields.iter().map(|(key, value)| {
            let text = self.print(value);
            match key.as_str() {
                "tuple" => format!("({text})"),
                "modifier" if text == "none" => String::new(),
                _ if text.is_empty() => text,
                "resolved_path" | "primitive" | "generic" | "type" | "args" | "lifetime"
                | "trait" | "trait_bound" | "name" => text,
                "angle_bracketed" => format!("<{text}>"),
                "borrowed_ref" => format!("&{text}"),
                "is_mutable" => "mut".to_owned(),
                "slice" => format!("[{text}]"),
                _ => format!("{key}({text})"),
            }
        });
        join(parts, " ")
    }
}

/// Joins the parts that are not empty.
pub(super) fn join(parts: impl IntoIterator<Item = String>, separator: &str) -> String {
    let parts: Vec<_> = parts.into_iter().filter(|part| !part.is_empty()).collect();
    parts.join(separator)
}
