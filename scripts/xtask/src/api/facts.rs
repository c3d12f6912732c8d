//! What users of a workspace can rely on, as a set of facts.

use std::collections::BTreeMap;

use serde_json::Value;

use super::crates::{Crates, Export, Item};
use super::signature::{Names, Printer, UNNAMED, join};

/// The traits that the compiler derives and that code commonly needs.
const AUTO_TRAITS: [&str; 3] = ["core::Send", "core::Sync", "core::Unpin"];

/// One thing that must stay as it is.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Fact {
    /// For example a path.
    pub(super) subject: String,
    pub(super) signature: String,
}

/// All facts, and for each whether it is about a hidden item.
pub(super) fn collect(crates: &Crates, exports: &[Export], names: &Names) -> BTreeMap<Fact, bool> {
    let mut facts = BTreeMap::new();
    let mut collect = |item: Item, add: &dyn Fn(&mut Collector)| {
        let file = item.file;
        add(&mut Collector {
            printer: Printer {
                crates,
                names,
                file,
            },
            facts: &mut facts,
        });
    };
    for Export { path, item, .. } in exports {
        collect(*item, &|collector| collector.item(path, *item, ""));
    }
    // An implementation need not be in the crate of its type.
    for item in crates.items().filter(|item| item.inner().0 == "impl") {
        collect(item, &|collector| collector.trait_implementation(item));
    }
    facts
}

struct Collector<'a> {
    printer: Printer<'a>,
    facts: &'a mut BTreeMap<Fact, bool>,
}

impl Collector<'_> {
    fn add(&mut self, item: Item, subject: String, signature: String) {
        self.facts
            .insert(Fact { subject, signature }, item.is_hidden());
    }

    /// An item and its members. `context` has the generics of the `impl` around it.
    fn item(&mut self, path: &str, item: Item, context: &str) {
        let printer = self.printer;
        let (kind, inner) = item.inner();
        let print = |keys: &[&str]| join(keys.iter().map(|key| printer.print(&inner[key])), " ");
        let signature = match kind {
            "module" | "macro" => String::new(),
            "function" => printer.function(inner),
            "struct_field" => printer.print(inner),
            // The name shows whether two paths still lead to the same type.
            "struct" | "enum" | "union" | "trait" => {
                join([printer.name(item), print(&["generics", "bounds"])], " ")
            }
            "variant" => shape(inner).0.to_owned(),
            "foreign" => printer.name(item),
            _ => print(&["generics", "bounds", "type"]),
        };
        let signature = join([kind.to_owned(), signature, context.to_owned()], " ");
        self.add(item, path.to_owned(), signature);
        // These may be gained, so they are facts of their own.
        if inner["header"]["is_const"] == true {
            self.add(item, format!("{path} as const fn"), String::new());
        }
        if inner["is_dyn_compatible"] == true {
            self.add(item, format!("{path} as trait object"), String::new());
        }
        match kind {
            "struct" | "variant" => self.fields(path, item),
            "enum" => self.members(path, item, &inner["variants"], true),
            "trait" => self.trait_items(path, item),
            _ => {}
        }
        for block in item.children(&inner["impls"]) {
            let (_, inner) = block.inner();
            if inner["trait"].is_null() && !block.is_hidden() {
                let context = printer.print(&inner["generics"]);
                for member in block.children(&inner["items"]) {
                    self.item(&format!("{path}::{}", member.name()), member, &context);
                }
            }
        }
    }

    fn fields(&mut self, path: &str, item: Item) {
        let (_, fields) = shape(item.inner().1);
        if let Some(positions) = fields.as_array() {
            self.members(path, item, fields, !positions.contains(&Value::Null));
        } else {
            let ids = fields.get("fields").unwrap_or(&Value::Null);
            self.members(path, item, ids, fields["has_stripped_fields"] != true);
        }
    }

    /// Fields or variants. If users can list them all, none may be added.
    fn members(&mut self, path: &str, item: Item, ids: &Value, are_all_public: bool) {
        let separator = if item.inner().0 == "enum" { "::" } else { "." };
        let mut names = Vec::new();
        for member in item.children(ids) {
            self.item(&format!("{path}{separator}{}", member.name()), member, "");
            names.push(member.name());
        }
        if are_all_public && !item.is_non_exhaustive() {
            names.sort_unstable();
            self.add(item, format!("{path} as exhaustive"), names.join(", "));
        }
    }

    /// The items of a trait. Those that an implementation must have may not become more.
    fn trait_items(&mut self, path: &str, item: Item) {
        let mut required = Vec::new();
        for member in item.children(&item.inner().1["items"]) {
            self.item(&format!("{path}::{}", member.name()), member, "");
            let has_default = match member.inner() {
                ("function", inner) => inner["has_body"] == true,
                ("assoc_const", inner) => !inner["value"].is_null(),
                (_, inner) => !inner["type"].is_null(),
            };
            required.extend((!has_default).then(|| member.name()));
        }
        required.sort_unstable();
        self.add(item, format!("{path} requires"), required.join(", "));
    }

    fn trait_implementation(&mut self, block: Item) {
        let (printer, (_, inner)) = (self.printer, block.inner());
        let name = printer.print(&inner["trait"]);
        let subject = format!("impl {name} for {}", printer.print(&inner["for"]));
        let is_usable = !name.is_empty()
            && !subject.contains(UNNAMED)
            && inner["is_negative"] == false
            && (inner["is_synthetic"] == false || AUTO_TRAITS.contains(&name.as_str()));
        // Rustdoc repeats a blanket implementation for each type that it covers.
        if is_usable && inner["blanket_impl"].is_null() {
            let members = block.children(&inner["items"]).map(Item::inner);
            let types = members.filter(|(kind, _)| *kind == "assoc_type");
            let mut parts: Vec<_> = types.map(|(_, it)| printer.print(&it["type"])).collect();
            parts.push(printer.print(&inner["generics"]));
            self.add(block, subject, join(parts, ", "));
        }
    }
}

/// Whether a struct or variant is a unit, a tuple or has named fields, and the JSON of the fields.
fn shape(inner: &Value) -> (&str, &Value) {
    let kind = inner["kind"].as_object();
    let kind = kind.and_then(|kind| kind.iter().next());
    kind.map_or(("unit", &Value::Null), |(shape, fields)| (shape, fields))
}
