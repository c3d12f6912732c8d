//! Flags over environment over file over defaults, with the origin of each value.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};

use crate::logs::levels;

use super::home;
use super::options::{OPTIONS, OptionSpec, Shape};

/// Where a value came from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Origin {
    /// The built-in default.
    Default,
    /// The TOML file at this path.
    File(PathBuf),
    /// The environment variable of this name.
    Environment(String),
    /// The command line.
    Flag(String),
}

impl fmt::Display for Origin {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Default => formatter.write_str("default"),
            Self::File(path) => write!(formatter, "file {}", path.display()),
            Self::Environment(variable) => write!(formatter, "environment {variable}"),
            Self::Flag(flag) => write!(formatter, "flag {flag}"),
        }
    }
}

/// The text of an option and its origin.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Value {
    /// As given; the items of a list are joined by the option's separator.
    pub text: String,
    /// The layer that set it.
    pub origin: Origin,
}

/// The values of the layers so far. Each added layer is below the earlier ones.
#[derive(Debug, Default)]
pub struct Layers {
    values: BTreeMap<&'static str, Value>,
}

impl Layers {
    /// Starts with the flags of the command line, by option name.
    pub fn with_flags(flags: BTreeMap<&'static str, String>) -> Self {
        let mut layers = Self::default();
        for (name, text) in flags {
            layers.add(name, text, Origin::Flag(format!("--{name}")));
        }
        layers
    }

    /// Adds the environment variables. An empty variable counts as unset.
    pub fn add_environment(&mut self, lookup: &dyn Fn(&str) -> Option<String>) {
        for spec in OPTIONS {
            if let Some(text) = lookup(&spec.variable()).filter(|text| !text.is_empty()) {
                self.add(spec.name, text, Origin::Environment(spec.variable()));
            }
        }
    }

    /// Adds `text`, the contents of the TOML file at `path`, and returns all errors in it.
    pub fn add_file(&mut self, path: &Path, text: &str) -> Vec<String> {
        let file = path.display();
        let table = match text.parse::<toml::Table>() {
            Ok(table) => table,
            Err(error) => return vec![format!("{file}: {error}")],
        };
        let mut faults = Vec::new();
        for (key, value) in table {
            let Some(spec) = OPTIONS.iter().find(|spec| spec.key() == key) else {
                faults.push(format!("{file}: unknown key '{key}'{}", suggestion(&key)));
                continue;
            };
            match text_of(spec, &value) {
                Ok(text) => self.add(spec.name, text, Origin::File(path.to_owned())),
                Err(expected) => faults.push(format!("{file}: '{key}' must be {expected}")),
            }
        }
        faults
    }

    /// Adds the defaults as the lowest layer.
    pub fn merge(mut self) -> Merged {
        for spec in OPTIONS {
            if let Some(text) = spec.default {
                self.add(spec.name, text.to_owned(), Origin::Default);
            }
        }
        Merged {
            values: self.values,
        }
    }

    fn add(&mut self, name: &'static str, text: String, origin: Origin) {
        self.values.entry(name).or_insert(Value { text, origin });
    }
}

/// The merged configuration, still as text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Merged {
    values: BTreeMap<&'static str, Value>,
}

impl Merged {
    /// The value of an option; `None` when it has neither value nor default.
    pub fn get(&self, name: &str) -> Option<&Value> {
        self.values.get(name)
    }

    /// Replaces `~` at the start of each path by `home`.
    ///
    /// # Errors
    /// Names an option whose `~` cannot be expanded.
    pub fn expand_home(&mut self, home: Option<&str>) -> Result<(), String> {
        for spec in OPTIONS.iter().filter(|spec| home::takes_path(spec)) {
            let Some(value) = self.values.get_mut(spec.name) else {
                continue;
            };
            let expanded = home::expanded(&value.text, home);
            if let Some(path) = expanded.map_err(|problem| format!("{}: {problem}", spec.key()))? {
                value.text = path;
            }
        }
        Ok(())
    }

    /// What is accepted, but probably not meant as it is taken.
    pub fn warnings(&self) -> Vec<String> {
        let paths = self.iter().filter(|(spec, _)| home::takes_path(spec));
        let paths = paths.filter_map(|(spec, value)| home::warning(&spec.key(), &value?.text));
        let filter = self.get("log").map_or("", |value| &value.text);
        paths.chain(levels::misspelt(filter)).collect()
    }

    /// All options in the order of the table, with their values.
    pub fn iter(&self) -> impl Iterator<Item = (&'static OptionSpec, Option<&Value>)> {
        OPTIONS
            .iter()
            .map(|spec| (spec, self.values.get(spec.name)))
    }
}

/// The text of a TOML value, or what type it should have had.
fn text_of(spec: &OptionSpec, value: &toml::Value) -> Result<String, &'static str> {
    match (spec.shape, value) {
        (Shape::Switch, toml::Value::Boolean(yes)) => Ok(yes.to_string()),
        (Shape::Switch, _) => Err("true or false"),
        (Shape::Single, toml::Value::String(text)) => Ok(text.clone()),
        (Shape::Single, toml::Value::Integer(count)) if spec.value == "COUNT" => {
            Ok(count.to_string())
        }
        (Shape::Single, _) => Err("a text in quotes"),
        (Shape::List(separator), toml::Value::Array(items)) => {
            let items: Option<Vec<&str>> = items.iter().map(toml::Value::as_str).collect();
            items
                .map(|items| items.join(&separator.to_string()))
                .ok_or("a list of texts in quotes")
        }
        (Shape::List(_), _) => Err("a list of texts in quotes"),
    }
}

/// ", did you mean 'x'?" when a known key begins like the unknown one.
fn suggestion(key: &str) -> String {
    let plain = key.replace('-', "_");
    OPTIONS
        .iter()
        .map(OptionSpec::key)
        .find(|known| *known == plain || known.starts_with(&plain) || plain.starts_with(known))
        .map_or_default(|known| format!(", did you mean '{known}'?"))
}

#[cfg(test)]
mod tests;
