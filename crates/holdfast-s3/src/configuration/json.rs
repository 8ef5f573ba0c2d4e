//! Converts a configuration between S3's XML and the JSON of the aws cli.

use serde_json::{Map, Value};

use crate::encoding::headers::boolean;
use crate::encoding::xml::{Element, malformed};
use crate::error::S3Result;

/// Describes where a configuration's JSON differs from its XML. Each list is given as its own name and the name of its
/// elements.
#[derive(Debug)]
pub(crate) struct JsonForm {
    /// The JSON lists whose XML elements stand directly in the parent, without a wrapper. An element given as
    /// `PARENT/NAME` forms a list only in that parent.
    pub(crate) flat_lists: &'static [(&'static str, &'static str)],
    pub(crate) wrapped_lists: &'static [(&'static str, &'static str)],
    /// The elements whose JSON values are numbers or booleans instead of strings.
    pub(crate) literals: &'static [&'static str],
    /// The elements that become JSON objects even when they are empty.
    pub(crate) objects: &'static [&'static str],
    /// The elements that have different names in the two formats: first the name in JSON, then the one in XML.
    pub(crate) renamed: &'static [(&'static str, &'static str)],
}

impl JsonForm {
    pub(crate) const PLAIN: Self = Self {
        flat_lists: &[],
        wrapped_lists: &[],
        literals: &[],
        objects: &[],
        renamed: &[],
    };

    /// Converts a JSON configuration into its XML root. A bare array is read as the first of the flat lists, because
    /// AWS's web console shows only that outermost list.
    pub(super) fn read_root(&self, root: &str, value: Value) -> S3Result<Element> {
        match self.flat_lists.first() {
            Some((list, _)) if value.is_array() => self.read(root, &Value::from_iter([(*list, value)])),
            _ => self.read(root, &value),
        }
    }

    fn read(&self, name: &str, value: &Value) -> S3Result<Element> {
        let mut element = Element {
            name: name.to_owned(),
            ..Element::default()
        };
        match value {
            Value::String(text) => element.text.clone_from(text),
            Value::Number(_) | Value::Bool(_) => element.text = value.to_string(),
            Value::Object(fields) => {
                for (field, value) in fields {
                    match item_name(self.flat_lists, field) {
                        Some(item) => element.children.extend(self.read_list(field, item, value)?),
                        None => element
                            .children
                            .push(self.read(item_name(self.renamed, field).unwrap_or(field), value)?),
                    }
                }
            }
            Value::Array(_) => {
                let item = item_name(self.wrapped_lists, name);
                let item = item.ok_or_else(|| malformed(format!("there is no list {name}")))?;
                element.children = self.read_list(name, item, value)?;
            }
            Value::Null => return Err(malformed(format!("{name} must not be null"))),
        }
        Ok(element)
    }

    fn read_list(&self, list: &str, item: &str, value: &Value) -> S3Result<Vec<Element>> {
        let values = value
            .as_array()
            .ok_or_else(|| malformed(format!("{list} must be a list")))?;
        values.iter().map(|value| self.read(item, value)).collect()
    }

    pub(super) fn write(&self, element: &Element) -> Value {
        if item_name(self.wrapped_lists, &element.name).is_some() {
            return element.children.iter().map(|child| self.write(child)).collect();
        }
        if element.children.is_empty() {
            return match (element.text.trim().parse::<u64>(), boolean(&element.text)) {
                _ if self.objects.contains(&element.name.as_str()) => Map::new().into(),
                (Ok(number), _) if self.literals.contains(&element.name.as_str()) => number.into(),
                (_, Some(truth)) if self.literals.contains(&element.name.as_str()) => truth.into(),
                _ => element.text.as_str().into(),
            };
        }
        let mut fields = Map::new();
        for child in &element.children {
            let is_item = |item: &str| item == child.name || item.split_once('/') == Some((&element.name, &child.name));
            if let Some((list, _)) = self.flat_lists.iter().find(|(_, item)| is_item(item))
                && let Value::Array(values) = fields.entry(*list).or_insert(Value::Array(Vec::new()))
            {
                values.push(self.write(child));
            } else {
                let renamed = self.renamed.iter().find(|(_, in_xml)| *in_xml == child.name);
                fields.insert(
                    renamed.map_or(child.name.as_str(), |(name, _)| name).to_owned(),
                    self.write(child),
                );
            }
        }
        fields.into()
    }
}

/// Extracts the configuration from a saved answer of the REST API, as `--json` prints it. Any other value is returned
/// unchanged.
pub(super) fn unwrapped(mut value: Value) -> Result<Value, String> {
    match value.get_mut("configuration").map(Value::take) {
        Some(configuration) => Ok(configuration),
        None if value.get("status").is_some() => Err("it was saved from a bucket without this configuration".into()),
        None => Ok(value),
    }
}

fn item_name(lists: &[(&str, &'static str)], name: &str) -> Option<&'static str> {
    lists
        .iter()
        .find(|(list, _)| *list == name)
        .and_then(|(_, item)| item.rsplit('/').next())
}
