//! A program that compiled against a released `holdfast-client` still compiles.
//!
//! The crate's public interface is written as a list of facts, one per line, and each fact of the last release must
//! still hold. Whatever a program can spell exhaustively is one fact: the fields of a struct without private ones, the
//! variants of an enum, and the required items of a trait. So an addition to those counts as a break, too.
//!
//! **Weak**: signatures are compared as text, so a compatible generalisation is refused. `Send` and `Sync`, the rules of
//! macros, and the insides of other crates' types are not seen.

use super::Finding;
use super::source::RustCode;
use super::tree::SourceTree;
use proc_macro2::{TokenStream, TokenTree};
use std::collections::{BTreeMap, BTreeSet};
use syn::spanned::Spanned;
use syn::{Attribute, Field, Fields, FnArg, Ident, ImplItem, Item, Signature, TraitItem, Type, Visibility};

const SOURCES: &str = "crates/holdfast-client/src/";
const RELEASED: &str = "tests/releases/rust-client.txt";

pub fn broken_promises(tree: &SourceTree) -> Vec<Finding> {
    let today = facts(tree);
    let released = tree.get(RELEASED).map_or("", |file| &file.text);
    if released.is_empty() && !today.is_empty() {
        return vec![Finding::new(RELEASED, 0, "it is missing or empty: restore it from git")];
    }
    let broken = released.lines().zip(1..).filter(|(fact, _)| !today.contains(*fact));
    let what = |fact| format!("released programs rely on `{fact}`: keep it, and add a new type or method instead");
    broken
        .map(|(fact, line)| Finding::new(RELEASED, line, what(fact)))
        .collect()
}

pub fn facts(tree: &SourceTree) -> BTreeSet<String> {
    let mut modules = BTreeMap::new();
    for (file, _) in tree.rust() {
        let Some(path) = file.path.strip_prefix(SOURCES) else {
            continue;
        };
        let path = path
            .trim_end_matches(".rs")
            .split('/')
            .filter(|part| !["lib", "mod"].contains(part));
        let items = syn::parse_file(&file.text).map_or(Vec::new(), |file| file.items);
        modules.insert(path.map(str::to_owned).collect(), items);
    }
    let client = ClientCrate { modules };
    let mut facts = BTreeSet::from_iter(
        client
            .exports(&[], None)
            .into_iter()
            .map(|(path, fact)| format!("{path}: {fact}")),
    );
    for item in client.modules.values().flatten() {
        if let Item::Macro(item) = item
            && has_attribute(&item.attrs, "macro_export")
        {
            facts.insert(format!("{}: macro", text(&item.ident)));
        }
    }
    facts
}

struct ClientCrate {
    modules: BTreeMap<Vec<String>, Vec<Item>>,
}

impl ClientCrate {
    /// The paths and facts of all that a module exports, or `only` of one name.
    fn exports(&self, module: &[String], only: Option<&str>) -> Vec<(String, String)> {
        let is_wanted = |name: &str| only.is_none_or(|only| only == name);
        let mut all = Vec::new();
        for item in self.modules.get(module).into_iter().flatten() {
            match item {
                Item::Mod(child) if is_public(&child.vis) && is_wanted(&child.ident.to_string()) => {
                    let inner = self.exports(&[module, &[child.ident.to_string()]].concat(), None);
                    all.extend(
                        inner
                            .into_iter()
                            .map(|(path, fact)| (format!("{}::{path}", child.ident), fact)),
                    );
                }
                Item::Use(import) if is_public(&import.vis) => {
                    let source = import.span().source_text().unwrap_or_default();
                    for used in RustCode::parse("", &source).unwrap_or_default().paths {
                        if let Some(name) = used.imported_as.filter(|name| is_wanted(name)) {
                            all.extend(self.reexport(module, &used.segments, &name));
                        }
                    }
                }
                _ => {
                    if let Some((name, own)) = own_facts(item).filter(|(name, _)| is_wanted(&name.to_string())) {
                        let facts = own.into_iter().chain(self.implemented_for(name));
                        all.extend(facts.map(|fact| (name.to_string(), fact)));
                    }
                }
            }
        }
        all
    }

    fn reexport(&self, module: &[String], segments: &[String], alias: &str) -> Vec<(String, String)> {
        let mut target = module.to_vec();
        for segment in segments {
            match segment.as_str() {
                "crate" => target.clear(),
                "super" => drop(target.pop()),
                "self" => {}
                _ => target.push(segment.clone()),
            }
        }
        let name = target.pop().unwrap_or_default();
        if !self.modules.contains_key(&target) {
            return vec![(alias.to_owned(), format!("use {}", segments.join("::")))];
        }
        let found = self.exports(&target, Some(&name)).into_iter();
        found
            .map(|(path, fact)| (path.replacen(&name, alias, 1), fact))
            .collect()
    }

    /// The name alone identifies a public type, by the rule in `type_names.rs`.
    fn implemented_for(&self, name: &Ident) -> Vec<String> {
        let mut facts = Vec::new();
        for item in self.modules.values().flatten() {
            let Item::Impl(block) = item else { continue };
            let Type::Path(target) = &*block.self_ty else { continue };
            if target.path.segments.last().is_none_or(|last| last.ident != *name) {
                continue;
            }
            facts.extend(block.trait_.iter().map(|(path, _)| format!("impl {}", text(path))));
            facts.extend(block.items.iter().filter_map(|item| match item {
                ImplItem::Fn(method) if is_public(&method.vis) => Some(signature(&method.sig)),
                ImplItem::Const(item) if is_public(&item.vis) => {
                    Some(format!("const {}: {}", item.ident, text(&item.ty)))
                }
                ImplItem::Type(item) => Some(format!("type {} = {}", item.ident, text(&item.ty))),
                _ => None,
            }));
        }
        facts
    }
}

/// The name of a public item, and what its definition promises.
fn own_facts(item: &Item) -> Option<(&Ident, Vec<String>)> {
    let (visibility, name, facts) = match item {
        Item::Fn(item) => (&item.vis, &item.sig.ident, vec![signature(&item.sig)]),
        Item::Const(item) => (&item.vis, &item.ident, vec![format!("const {}", text(&item.ty))]),
        Item::Static(item) => (&item.vis, &item.ident, vec![format!("static {}", text(&item.ty))]),
        Item::Type(item) => (&item.vis, &item.ident, vec![format!("type {}", text(&item.ty))]),
        Item::Struct(item) => {
            let public = fields(&item.fields, |field| is_public(&field.vis));
            let (head, are_all) = (
                format!("struct{}", text(&item.generics)),
                public.len() == item.fields.len(),
            );
            (&item.vis, &item.ident, type_facts(head, public, are_all, &item.attrs))
        }
        Item::Enum(item) => {
            let variants = item.variants.iter().map(|variant| match &variant.fields {
                Fields::Unit => variant.ident.to_string(),
                all => format!("{} {}", variant.ident, braced(fields(all, |_| true))),
            });
            let head = format!("enum{}", text(&item.generics));
            (
                &item.vis,
                &item.ident,
                type_facts(head, variants.collect(), true, &item.attrs),
            )
        }
        Item::Trait(item) => {
            let (mut facts, mut required) = (Vec::new(), Vec::new());
            for member in &item.items {
                match member {
                    TraitItem::Fn(method) if method.default.is_some() => facts.push(signature(&method.sig)),
                    TraitItem::Fn(method) => required.push(signature(&method.sig)),
                    other => required.push(text(other)),
                }
            }
            facts.push(format!(
                "trait{}: {} {}",
                text(&item.generics),
                text(&item.supertraits),
                braced(required)
            ));
            (&item.vis, &item.ident, facts)
        }
        _ => return None,
    };
    is_public(visibility).then_some((name, facts))
}

fn type_facts(head: String, members: Vec<String>, are_all: bool, attributes: &[Attribute]) -> Vec<String> {
    let mut facts = if are_all && !has_attribute(attributes, "non_exhaustive") {
        vec![format!("{head} {}", braced(members))]
    } else {
        [vec![head], members].concat()
    };
    for attribute in attributes
        .iter()
        .filter(|attribute| attribute.path().is_ident("derive"))
    {
        let list = text(&attribute.meta);
        let names = list.split(['(', ')', ',', ' ']).skip(1).filter(|name| !name.is_empty());
        facts.extend(names.map(|name| format!("impl {name}")));
    }
    facts
}

fn fields(all: &Fields, is_visible: impl Fn(&Field) -> bool) -> Vec<String> {
    let named = |(index, field): (usize, &Field)| {
        let name = field.ident.as_ref().map_or(index.to_string(), Ident::to_string);
        is_visible(field).then(|| format!("{name}: {}", text(&field.ty)))
    };
    all.iter().enumerate().filter_map(named).collect()
}

fn braced(mut members: Vec<String>) -> String {
    members.sort();
    format!("{{ {} }}", members.join(", "))
}

/// Leaves out the names of parameters, which no caller spells.
fn signature(function: &Signature) -> String {
    let input = |input: &FnArg| match input {
        FnArg::Receiver(receiver) => text(receiver).trim_start_matches("mut ").to_owned(),
        FnArg::Typed(parameter) => text(&parameter.ty),
    };
    let inputs = Vec::from_iter(function.inputs.iter().map(input)).join(", ");
    let parts = [
        text(&function.constness),
        text(&function.asyncness),
        format!("fn {}{}({inputs})", function.ident, text(&function.generics)),
        text(&function.output),
        text(&function.generics.where_clause),
    ];
    parts.join(" ").trim().replace("  ", " ")
}

fn is_public(visibility: &Visibility) -> bool {
    matches!(visibility, Visibility::Public(_))
}

fn has_attribute(attributes: &[Attribute], name: &str) -> bool {
    attributes.iter().any(|attribute| attribute.path().is_ident(name))
}

fn text(node: &impl Spanned) -> String {
    let source = node.span().source_text().unwrap_or_default();
    normalised(source.parse().unwrap_or_default())
}

/// Neither line breaks nor imports may change a fact, so spaces are uniform, and paths lose their modules.
fn normalised(tokens: TokenStream) -> String {
    let is_word = |c: char| c.is_alphanumeric() || c == '_';
    let mut text = String::new();
    for token in tokens {
        let word = token.to_string();
        if text.ends_with(is_word) && word.starts_with(is_word) {
            text.push(' ');
        }
        match token {
            TokenTree::Group(group) => text.extend([&word[..1], &normalised(group.stream()), &word[word.len() - 1..]]),
            _ => text.push_str(&word),
        }
        if let Some(before) = text.strip_suffix("::") {
            text.truncate(before.trim_end_matches(is_word).len());
        }
    }
    text.trim_end_matches(',').replace(",>", ">")
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROOT: &str = "mod inner; pub use inner::{Options, Kind, Client, Observer};";
    const INNER: &str = "
        #[derive(Clone)] pub struct Options { pub size: u64, }
        pub enum Kind { Plain, }
        pub struct Client { pub url: String, secret: u8, }
        impl Client { pub async fn get(&self, key: &str) -> Bytes {} fn sign() {} }
        pub trait Observer { fn done(&self); }
        pub struct Unexported;";

    fn findings_after(old: &str, new: &str) -> usize {
        let tree = |root: &str, inner: &str, released: &str| {
            let [root_path, inner_path] = ["lib.rs", "inner.rs"].map(|name| format!("{SOURCES}{name}"));
            SourceTree::planted(&[(&root_path, root), (&inner_path, inner), (RELEASED, released)])
        };
        assert!(ROOT.contains(old) || INNER.contains(old), "{old}");
        let released = Vec::from_iter(facts(&tree(ROOT, INNER, ""))).join("\n");
        broken_promises(&tree(&ROOT.replace(old, new), &INNER.replace(old, new), &released)).len()
    }

    #[test]
    fn a_change_that_breaks_a_program_is_found() {
        for (old, new) in [
            ("Kind, ", ""),
            ("size: u64,", "size: u32,"),
            ("size: u64,", "size: u64, pub more: u8"),
            ("size: u64,", "size: u64, private: u8"),
            ("#[derive(Clone)]", ""),
            ("Plain,", "Plain, Other"),
            ("pub enum", "#[non_exhaustive] pub enum"),
            ("pub url", "pub(crate) url"),
            ("key: &str", "key: &str, more: u8"),
            ("async ", ""),
            ("fn done(&self);", "fn done(&self); fn more();"),
        ] {
            assert_eq!(findings_after(old, new), 1, "{old} to {new}");
        }
    }

    #[test]
    fn additions_and_private_changes_pass() {
        for (old, new) in [
            ("secret: u8,", "token: u16, pub more: u8"),
            ("fn sign", "pub fn put"),
            ("key: &str", "\nname: &str,\n"),
            ("Bytes", "bytes::Bytes"),
            ("#[derive(Clone)]", "impl Clone for Options {} #[derive(Debug)]"),
            ("fn done(&self);", "fn done(&self); fn more() {}"),
            ("pub struct Unexported;", ""),
        ] {
            assert_eq!(findings_after(old, new), 0, "{old} to {new}");
        }
    }
}
