//! Modules of the core import one way: from a higher layer to a lower one, or within a layer. A
//! change of a higher layer then cannot break a lower one.
//!
//! A path counts when it names a top-level module: `crate::gossip::…`, or `super::gossip::…` one
//! module below the root.
//!
//! **Weak**: a name that `lib.rs` re-exports at the root has no layer. Tests may import everything.

use super::Finding;
use super::source::RustCode;
use super::tree::SourceTree;

const CORE: &str = "crates/holdfast-core/src/";

/// A layer: its name, and the top-level modules in it.
type Layer = (&'static str, &'static [&'static str]);

struct Layers {
    /// Bottom to top.
    stack: &'static [Layer],
    /// Modules beside the stack, each with the highest layer that it may use. No layer may use
    /// them.
    beside: &'static [(&'static str, &'static str)],
}

const LAYERS: Layers = Layers {
    stack: &[
        (
            "types",
            &[
                "announcement",
                "bucket",
                "codec",
                "chord",
                "condition",
                "config",
                "content",
                "context",
                "event",
                "fingerprint",
                "garbage",
                "ids",
                "layout",
                "member",
                "place",
                "planted",
                "quorum",
                "random",
                "record",
                "register",
                "registry",
                "repair",
                "route_reply",
                "scrub",
                "sealed",
                "storage",
                "time",
            ],
        ),
        (
            "wire",
            &[
                "effect",
                "layout_message",
                "message",
                "operation",
                "registry_change",
                "request",
                "round_message",
                "wire",
            ],
        ),
        ("membership", &["gossip", "membership"]),
        ("replica", &["replica"]),
        ("garbage collection", &["gc"]),
        ("anti-entropy", &["anti_entropy"]),
        ("coordinators", &["coordinators"]),
        ("layout changes", &["layout_change"]),
        ("node", &["node"]),
    ],
    beside: &[("gateway", "coordinators")],
};

impl Layers {
    /// The height of a layer, counted from the bottom.
    fn height_of_layer(&self, name: &str) -> Option<usize> {
        self.stack.iter().position(|(layer, _)| *layer == name)
    }

    /// The height of the layer that a module belongs to. Modules beside the stack are above all of
    /// it.
    fn height(&self, module: &str) -> Option<usize> {
        let in_stack = self.stack.iter().position(|(_, modules)| modules.contains(&module));
        let is_beside = self.beside.iter().any(|(beside, _)| *beside == module);
        in_stack.or_else(|| is_beside.then_some(self.stack.len()))
    }

    /// The height of the highest layer that a module may use.
    fn reach(&self, module: &str) -> Option<usize> {
        let beside = self.beside.iter().find(|(beside, _)| *beside == module);
        beside.map_or_else(|| self.height(module), |(_, highest)| self.height_of_layer(highest))
    }

    fn name(&self, module: &str) -> &'static str {
        let layer = self.height(module).and_then(|height| self.stack.get(height));
        layer.map_or("no layer", |(name, _)| name)
    }
}

pub fn imports_against_the_layers(tree: &SourceTree) -> Vec<Finding> {
    check(tree, &LAYERS)
}

fn check(tree: &SourceTree, layers: &Layers) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (file, source) in tree.rust() {
        let Some(path) = file.path.strip_prefix(CORE).filter(|path| *path != "lib.rs") else {
            continue;
        };
        let module = path.split('/').next().unwrap_or(path).trim_end_matches(".rs");
        let Some(reach) = layers.reach(module) else {
            let what = format!("module `{module}` has no layer: add it to the table in xtask/src/tidy/layers.rs");
            findings.push(Finding::new(&file.path, 0, what));
            continue;
        };
        for (at, used) in top_level_modules(source, depth(path)) {
            let too_high = layers.height(used).is_some_and(|height| height > reach);
            if too_high && used != module && !source.in_test(at) {
                let (own, other) = (layers.name(module), layers.name(used));
                let what = format!("`{module}` ({own}) may not use `{used}` ({other}): imports go down the layers");
                findings.push(Finding::new(&file.path, source.line_of(at), what));
            }
        }
    }
    findings
}

/// How many modules deep a file's own module is, counted from the root.
fn depth(path: &str) -> usize {
    let path = path.trim_end_matches("/mod.rs").trim_end_matches(".rs");
    path.split('/').count()
}

/// The names that follow the root in a path: after `crate::`, and after as many `super::` as the
/// module is deep.
fn top_level_modules(source: &RustCode, depth: usize) -> Vec<(usize, &str)> {
    let code = source.code.as_str();
    let mut found = Vec::new();
    for at in source.words("crate") {
        if let Some(after) = code[at..].strip_prefix("crate::") {
            found.extend(heads(after).into_iter().map(|name| (at, name)));
        }
    }
    let begins_a_path = |at: &usize| !code[..*at].ends_with("::");
    for at in source.words("super").into_iter().filter(begins_a_path) {
        let up = "super::".repeat(depth);
        if let Some(after) = code[at..].strip_prefix(&up) {
            found.extend(heads(after).into_iter().map(|name| (at, name)));
        }
    }
    found
}

/// The first segment of a path, or of each path in a group: `a::b` gives `a`, `{a::{b, c}, d}`
/// gives `a` and `d`.
fn heads(path: &str) -> Vec<&str> {
    let first_name = |text: &str| {
        text.find(|c: char| !c.is_alphanumeric() && c != '_')
            .unwrap_or(text.len())
    };
    let Some(group) = path.strip_prefix('{') else {
        return vec![&path[..first_name(path)]];
    };
    let mut heads = Vec::new();
    let (mut nested, mut expected) = (0, true);
    for (at, character) in group.char_indices() {
        match character {
            '}' if nested == 0 => break,
            '{' => nested += 1,
            '}' => nested -= 1,
            ',' if nested == 0 => expected = true,
            _ if expected && !character.is_whitespace() => {
                expected = false;
                heads.push(&group[at..at + first_name(&group[at..])]);
            }
            _ => {}
        }
    }
    heads
}

#[cfg(test)]
mod tests {
    use super::*;

    const SMALL: Layers = Layers {
        stack: &[("types", &["ids", "time"]), ("wire", &["codec"]), ("node", &["node"])],
        beside: &[("gateway", "wire")],
    };

    fn found(files: &[(&str, &str)]) -> Vec<(String, usize)> {
        let files: Vec<_> = files
            .iter()
            .map(|(path, text)| (format!("{CORE}{path}"), *text))
            .collect();
        let files: Vec<_> = files.iter().map(|(path, text)| (path.as_str(), *text)).collect();
        let findings = check(&SourceTree::planted(&files), &SMALL);
        findings
            .into_iter()
            .map(|finding| (finding.path[CORE.len()..].to_owned(), finding.line))
            .collect()
    }

    #[test]
    fn imports_that_go_up_are_found_however_they_are_written() {
        let planted = [
            ("ids.rs", "use crate::codec::Reader;\nuse crate::time::Tick;\n"),
            (
                "time.rs",
                "use crate::{\n    codec::{Reader, node},\n    ids,\n    node::Node,\n};\n",
            ),
            ("codec.rs", "fn f(node: &crate::node::Node) {}\nuse super::node;\n"),
            ("codec/field.rs", "use super::node;\nuse super::super::{ids, node};\n"),
        ];
        let lines = [
            ("ids.rs", 1),
            ("time.rs", 1),
            ("time.rs", 1),
            ("codec.rs", 1),
            ("codec.rs", 2),
            ("codec/field.rs", 2),
        ];
        assert_eq!(found(&planted), lines.map(|(path, line)| (path.to_owned(), line)));
    }

    #[test]
    fn imports_that_go_down_and_those_of_tests_are_allowed() {
        let planted = [
            ("lib.rs", "pub mod ids;\nuse crate::node::Node;\n"),
            ("node/mod.rs", "use crate::{codec, ids};\nmod put;\n"),
            ("node/put.rs", "use super::super::ids;\nuse crate::node::Node;\n"),
            (
                "ids.rs",
                "// crate::node\n#[cfg(test)]\nmod tests { use crate::node::Node; }\n",
            ),
        ];
        assert_eq!(found(&planted), []);
    }

    #[test]
    fn a_module_beside_the_stack_reaches_as_far_as_the_table_says_and_is_used_by_none() {
        let planted = [
            ("gateway/mod.rs", "use crate::codec::Reader;\nuse crate::node::Node;\n"),
            ("node.rs", "use crate::gateway::Gateway;\n"),
        ];
        let lines = [("gateway/mod.rs", 2), ("node.rs", 1)];
        assert_eq!(found(&planted), lines.map(|(path, line)| (path.to_owned(), line)));
    }

    #[test]
    fn a_module_without_a_layer_is_found() {
        assert_eq!(found(&[("new.rs", "")]), [("new.rs".to_owned(), 0)]);
    }

    #[test]
    fn the_table_names_layers_that_exist() {
        for (module, highest) in LAYERS.beside {
            assert!(
                LAYERS.height_of_layer(highest).is_some(),
                "{module} may use up to {highest}"
            );
        }
    }
}
