//! The top-level modules of a crate import one way, so a change of a higher module cannot break a
//! lower one.
//!
//! The crate's root declares the layers, bottom to top. A layer is a group of `mod` lines without a
//! blank line, under a comment:
//!
//! ```text
//! // Layer: nouns.
//! mod ids;
//! mod time;
//!
//! // Layer: what nodes say to each other.
//! mod wire;
//! ```
//!
//! A module may use its own layer and the layers before it, and no imports form a cycle, not even
//! within a layer. A name that the root imports or re-exports counts for the module that it comes
//! from. The root's own items may use every layer, so no module may use them, except for constants.
//! Tests may import everything.
//!
//! A `mod.rs` that marks its groups in this way puts its submodules under the same rules, except
//! that they may use its own items, such as the state that they share.
//!
//! **Weak**: only paths that begin with `crate`, `super` or `self` are seen. A module can still call a
//! method that a higher module adds to a type, or a macro that `#[macro_use]` spreads.

use super::Finding;
use super::modules::{self, ModuleFile};
use super::source::{OWN_ROOTS, RustCode, UsedPath};
use super::tree::{File, SourceTree};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

const LAYER_MARK: &str = "// Layer:";
/// A crate with so few modules needs no layers. It must still have no cycle.
const MODULES_WITHOUT_LAYERS_MAX: usize = 3;

/// A module directly below the one whose layers are checked, which is called the parent.
struct ChildModule<'a> {
    line: usize,
    layer: Option<Layer<'a>>,
}

#[derive(Clone, Copy)]
struct Layer<'a> {
    /// The line of its comment, so a higher layer has a higher number.
    line: usize,
    name: &'a str,
}

/// A path in one child that leads out of it.
struct Import<'a> {
    from: String,
    /// Another child, or an item that the parent defines.
    to: String,
    file: &'a str,
    path: &'a UsedPath,
}

impl Import<'_> {
    fn text(&self) -> String {
        self.path.segments.join("::")
    }

    fn finding(&self, what: String) -> Finding {
        Finding::new(self.file, self.path.line, what)
    }
}

pub fn imports_against_the_layers(tree: &SourceTree) -> Vec<Finding> {
    let is_root = |file: &File| file.path.ends_with("/src/lib.rs") || file.path.ends_with("/src/main.rs");
    let roots = tree.rust().filter(|(file, _)| is_root(file));
    let mut findings = Vec::new();
    for (root, _) in roots {
        let files = modules::files_of_crate(tree, root);
        for parent in files
            .iter()
            .filter(|module| module.path.is_empty() || marks_layers(module.file))
        {
            findings.extend(check_children(&files, parent));
        }
    }
    findings
}

fn marks_layers(file: &File) -> bool {
    file.text.lines().any(|line| line.starts_with(LAYER_MARK))
}

fn check_children(files: &[ModuleFile<'_>], parent: &ModuleFile<'_>) -> Vec<Finding> {
    let modules = child_modules(parent.file, parent.code);
    let is_root = parent.path.is_empty();
    let needs_layers = !is_root || modules.len() > MODULES_WITHOUT_LAYERS_MAX;
    let mut findings = Vec::new();
    for (name, module) in &modules {
        if needs_layers && module.layer.is_none() {
            let what = format!(
                "module `{name}` has no layer: put it in a group of `mod` lines under `{LAYER_MARK} what it is.`, \
                 after the groups that it uses"
            );
            findings.push(Finding::new(&parent.file.path, module.line, what));
        }
    }
    // An import that goes up is reported as such, and not again as a part of a cycle.
    let mut others = Vec::new();
    for import in imports(files, parent, &modules) {
        let (from, to) = (&import.from, &import.to);
        let Some(used) = modules.get(to.as_str()) else {
            let is_constant = !to.contains(char::is_lowercase);
            if is_root && needs_layers && !is_constant {
                findings.push(import.finding(format!(
                    "`{from}` may not use `{}`: the crate's root is above all layers. Move `{to}` into a module",
                    import.text()
                )));
            }
            continue;
        };
        match (modules.get(from.as_str()).and_then(|module| module.layer), used.layer) {
            (Some(own), Some(other)) if other.line > own.line => findings.push(import.finding(format!(
                "`{from}` ({}) may not use `{}` of the higher `{to}` ({}): move what it needs down, \
                 or reorder the layers in {}",
                own.name,
                import.text(),
                other.name,
                parent.file.path
            ))),
            _ => others.push(import),
        }
    }
    findings.extend(cycles(&others));
    findings
}

fn child_modules<'a>(parent: &'a File, code: &'a RustCode) -> BTreeMap<&'a str, ChildModule<'a>> {
    let lines: Vec<&str> = parent.text.lines().collect();
    let layer_above = |line: usize| {
        let upwards = lines[..line].iter().enumerate().rev();
        let mut group = upwards.take_while(|(_, text)| !text.trim().is_empty());
        group.find_map(|(at, text)| {
            let name = text.strip_prefix(LAYER_MARK)?.trim().trim_end_matches('.');
            Some(Layer { line: at + 1, name })
        })
    };
    let mut modules = BTreeMap::new();
    for module in &code.modules {
        if module.scope.is_empty() && !code.in_test(module.line) {
            let (line, layer) = (module.line, layer_above(module.line));
            modules.insert(module.name.as_str(), ChildModule { line, layer });
        }
    }
    modules
}

fn imports<'a>(
    files: &[ModuleFile<'a>],
    parent: &ModuleFile<'_>,
    modules: &BTreeMap<&str, ChildModule<'_>>,
) -> Vec<Import<'a>> {
    let mut imports = Vec::new();
    for module in files.iter().filter(|module| !module.in_test) {
        for path in module.code.paths.iter().filter(|path| !module.code.in_test(path.line)) {
            let scope = [module.path.as_slice(), &path.scope].concat();
            let Some([from, ..]) = scope.strip_prefix(parent.path.as_slice()) else {
                continue;
            };
            let to =
                name_in_parent(&parent.path, &scope, &path.segments).and_then(|name| origin(name, parent, modules));
            imports.extend(to.filter(|to| to != from).map(|to| Import {
                from: from.clone(),
                to: to.to_owned(),
                file: &module.file.path,
                path,
            }));
        }
    }
    imports
}

/// The segment that follows `parent` when a path is spelled from the crate's root. `scope` is the
/// module in which the path stands. Paths that do not begin with one of [`OWN_ROOTS`] have none.
fn name_in_parent<'a>(parent: &[String], scope: &'a [String], segments: &'a [String]) -> Option<&'a str> {
    let mut depth = scope.len();
    for (at, segment) in segments.iter().enumerate() {
        match segment.as_str() {
            "crate" => depth = 0,
            "super" => depth = depth.saturating_sub(1),
            "self" => {}
            _ if at == 0 => return None,
            _ => {
                let mut absolute = scope[..depth].iter().chain(&segments[at..]);
                let is_below = parent.iter().all(|name| absolute.next() == Some(name));
                return absolute.next().filter(|_| is_below).map(String::as_str);
            }
        }
    }
    None
}

/// Resolves a name in the parent module to the child module from which it is imported, or to itself if the parent
/// defines it. Returns `None` for a name that is imported from outside the parent.
fn origin<'a>(name: &'a str, parent: &'a ModuleFile<'_>, modules: &BTreeMap<&str, ChildModule<'_>>) -> Option<&'a str> {
    let mut name = name;
    // One import may lead to another. The bound ends a loop, which the compiler refuses anyway.
    for step in 0..=parent.code.paths.len() {
        if modules.contains_key(name) {
            return Some(name);
        }
        let mut in_parent = parent.code.paths.iter().filter(|path| path.scope.is_empty());
        let Some(import) = in_parent.find(|path| path.imported_as.as_deref() == Some(name)) else {
            return (step == 0).then_some(name);
        };
        name = import.segments.first()?;
        if OWN_ROOTS.contains(&name) {
            name = name_in_parent(&parent.path, &parent.path, &import.segments)?;
        }
    }
    None
}

/// For each module that is part of a cycle, a shortest one, unless an earlier finding names the
/// module already.
fn cycles(imports: &[Import<'_>]) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut reported = BTreeSet::new();
    let starts: BTreeSet<&str> = imports.iter().map(|import| import.from.as_str()).collect();
    for start in starts {
        let Some(cycle) = shortest_cycle(imports, start).filter(|_| !reported.contains(start)) else {
            continue;
        };
        reported.extend(cycle.iter().map(|import| import.from.as_str()));
        let mut what = "modules form a cycle: move what one of these imports names into a lower module".to_owned();
        what.extend(cycle.iter().map(|import| {
            let Import { from, to, file, path } = import;
            format!(
                "\n    {file}:{}: `{from}` uses `{to}` by `{}`",
                path.line,
                import.text()
            )
        }));
        findings.push(cycle[0].finding(what));
    }
    findings
}

/// A breadth-first search from a module back to itself.
fn shortest_cycle<'a>(imports: &'a [Import<'a>], start: &str) -> Option<Vec<&'a Import<'a>>> {
    let mut seen = BTreeSet::new();
    let mut queue = VecDeque::from([(start, Vec::new())]);
    while let Some((module, way)) = queue.pop_front() {
        for import in imports
            .iter()
            .filter(|import| import.from == module && seen.insert(&import.to))
        {
            let way = [way.as_slice(), &[import]].concat();
            if import.to == start {
                return Some(way);
            }
            queue.push_back((&import.to, way));
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    const SRC: &str = "crates/a/src/";
    const ROOT: &str = "// Layer: types.\nmod ids;\n/// Ticks.\npub mod time;\n\n// Layer: wire.\nmod codec;\n\n\
                        // Layer: the whole.\nmod node;\n\npub use node::{Node as Whole, put::{self}};\n\
                        pub use self::{ids::Id, put::Put};\nuse bytes::Bytes;\n\
                        const LIMIT: u8 = 1;\nstruct Hub(node::Node);\n#[cfg(test)]\nmod fixtures;\n";

    /// The findings in a crate whose root is `ROOT`, unless the files have another.
    fn findings(files: &[(&str, &str)]) -> Vec<Finding> {
        let mut all = BTreeMap::from([(format!("{SRC}lib.rs"), ROOT)]);
        all.extend(files.iter().map(|(path, text)| (format!("{SRC}{path}"), *text)));
        let all: Vec<_> = all.iter().map(|(path, text)| (path.as_str(), *text)).collect();
        let mut findings = imports_against_the_layers(&SourceTree::planted(&all));
        findings.sort();
        findings
    }

    fn places(files: &[(&str, &str)]) -> Vec<String> {
        let place = |finding: &Finding| format!("{}:{}", &finding.path[SRC.len()..], finding.line);
        findings(files).iter().map(place).collect()
    }

    #[test]
    fn an_import_that_goes_up_is_found_however_it_is_written() {
        for planted in [
            "use crate::codec::Reader;",
            "use crate::{time::{Tick, node}, codec::{self as bytes}};",
            "use {crate::node::Node, std::fmt};",
            "use super::node;",
            "use self::super::node::*;",
            "mod inner { use super::super::node; }",
            "fn f(node: &crate::node::Node) {}",
            "fn f() { g(|| super::node::start::<u8>()); }",
            "fn f() { format!(\"{}\", crate::node::NAME); }",
            "macro_rules! m { () => { $crate::node::start() }; }",
            "macro_rules! m { () => { use $crate::{node, time}; }; }",
            "#[utoipa::path(responses((body = crate::node::Node)))] fn f() {}",
            "struct S(#[serde(with = \"crate::node\")] u8);",
            "use crate::Whole;",
            "use super::put::start;",
            "fn f(put: crate::Put) {}",
            "use crate::Hub;",
        ] {
            assert_eq!(places(&[("ids.rs", planted)]), ["ids.rs:1"], "{planted}");
        }
    }

    #[test]
    fn super_is_counted_from_the_module_of_the_file() {
        let field = "use super::node;\nuse super::super::{\n    ids,\n    node,\n};\n";
        let planted = [("codec.rs", "mod field;"), ("codec/field.rs", field)];
        assert_eq!(places(&planted), ["codec/field.rs:4"]);
    }

    #[test]
    fn a_finding_names_the_import_the_layers_and_the_remedy() {
        let [finding] = findings(&[("ids.rs", "use crate::Whole;")]).try_into().unwrap();
        assert_eq!(
            finding.what,
            "`ids` (types) may not use `crate::Whole` of the higher `node` (the whole): \
             move what it needs down, or reorder the layers in crates/a/src/lib.rs"
        );
    }

    #[test]
    fn imports_that_go_down_and_those_of_tests_are_allowed() {
        let ids = "/// [`crate::node`]\npub(crate) use crate::{time, Bytes, LIMIT};\nuse other::node;\n\
                   mod inner { use super::node; }\n#[cfg(test)]\nmod tests { use crate::node::Node; }\n\
                   #[cfg(test)]\nmod samples;\n";
        let planted = [
            ("node/mod.rs", "use crate::{codec, Id};\nmod put;\n"),
            ("node/put.rs", "use super::super::ids;\nuse crate::node::Node;\n"),
            ("ids.rs", ids),
            ("ids/samples.rs", "use crate::node::Node;"),
            ("fixtures.rs", "use crate::Hub;"),
        ];
        assert_eq!(findings(&planted), []);
    }

    #[test]
    fn a_cycle_within_a_layer_is_found_once_with_its_whole_path() {
        let planted = [
            (
                "lib.rs",
                "// Layer: all.\nmod a;\nmod b;\nmod c;\nmod d;\n\npub use a::A;\n",
            ),
            ("a.rs", "use crate::{b::B, d};"),
            ("b.rs", "\nfn f() { super::c::g() }"),
            ("c.rs", "use crate::A;"),
        ];
        let [finding] = findings(&planted).try_into().unwrap();
        assert_eq!(
            finding.what.lines().skip(1).map(str::trim).collect::<Vec<_>>(),
            [
                "crates/a/src/a.rs:1: `a` uses `b` by `crate::b::B`",
                "crates/a/src/b.rs:2: `b` uses `c` by `super::c::g`",
                "crates/a/src/c.rs:1: `c` uses `a` by `crate::A`",
            ]
        );
    }

    #[test]
    fn the_groups_of_a_folder_are_enforced_where_it_marks_them() {
        let marked = "// Layer: low.\nmod get;\nmod list;\n\n// Layer: high.\nmod put;\n\n\
                      use put::Put;\nuse crate::ids::put::Id;\nstruct State;\n";
        let places_of = |folder, get| {
            places(&[
                ("node/mod.rs", folder),
                ("node/get.rs", get),
                ("node/list.rs", "use super::get;"),
                ("node/put.rs", "use super::{get, list};"),
            ])
        };
        for upwards in ["use crate::node::put::Put;", "use super::put;", "use super::Put;"] {
            assert_eq!(places_of(marked, upwards), ["node/get.rs:1"], "{upwards}");
            assert!(places_of("mod get;\nmod list;\nmod put;\n", upwards).is_empty());
        }
        assert_eq!(places_of(marked, "use super::list;"), ["node/get.rs:1"], "a cycle");
        assert!(places_of(marked, "use super::{Id, State};\nuse crate::ids::put;").is_empty());
        assert_eq!(
            places_of("mod put;\n\n// Layer: low.\nmod get;\n", ""),
            ["node/mod.rs:1"]
        );
    }

    #[test]
    fn a_module_without_a_layer_is_found() {
        let root = "mod a;\n\n// Layer: some.\nmod b;\nmod c;\n\n// A comment.\nmod d;\n";
        assert_eq!(places(&[("main.rs", root)]), ["main.rs:1", "main.rs:8"]);
    }

    #[test]
    fn a_small_crate_needs_no_layers_but_may_have_no_cycle() {
        let (root, a) = (("lib.rs", "mod a;\nmod b { use crate::a; }\n"), "use crate::b;");
        assert_eq!(findings(&[root]), []);
        assert_eq!(places(&[root, ("a.rs", a)]), ["a.rs:1"]);
    }
}
