//! Checks that sibling modules import each other in one direction only, at any depth of every crate in the workspace.
//!
//! Re-exports are followed to the module that declares the item. An `impl Type` block elsewhere counts as a dependency of the module
//! that declares the type, because its callers reach that block without an import. Generated types are exempt from that, since
//! their methods have no other place. Code that is compiled only for tests is exempt.

use proc_macro2::{TokenStream, TokenTree};
use quote::ToTokens;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use syn::{Item, UseTree};

/// The segments of a Rust path. The path of a module starts below the crate's root.
type Segments = Vec<String>;

#[derive(Default)]
struct Module {
    /// The path behind each name that `use` brings into scope.
    imports: BTreeMap<String, Segments>,
    /// Every path in its imports and its code.
    paths: Vec<Segments>,
    /// The types of its inherent `impl` blocks.
    extends: Vec<Segments>,
    is_generated: bool,
}

#[derive(Default)]
struct Crate(BTreeMap<Segments, Module>);

impl Crate {
    fn new(items: Vec<Item>, folder: &Path) -> Self {
        let mut all = Crate::default();
        all.add(Vec::new(), items, folder);
        all
    }

    fn add(&mut self, name: Segments, items: Vec<Item>, folder: &Path) {
        let mut module = Module::default();
        for item in items.into_iter().filter(|item| !is_test(item)) {
            if let Item::Mod(child) = item {
                let ident = child.ident.to_string();
                let folder = folder.join(&ident);
                let in_file = || parse(&folder.with_extension("rs"));
                let items = child.content.map_or_else(in_file, |(_, items)| items);
                self.add([&name[..], &[ident]].concat(), items, &folder);
            } else if let Item::Use(import) = &item {
                module.import(Vec::new(), &import.tree);
            } else {
                if let Item::Impl(block) = &item
                    && let (None, syn::Type::Path(of)) = (&block.trait_, &*block.self_ty)
                {
                    let segments = of.path.segments.iter().map(|it| it.ident.to_string());
                    module.extends.push(segments.collect());
                }
                module.is_generated |= matches!(&item, Item::Macro(it) if it.mac.path.segments.iter().any(|it| it.ident == "include_proto"));
                module.scan(item.into_token_stream());
            }
        }
        self.0.insert(name, module);
    }

    /// Returns the module that declares what `path` names in the module `at`. An item of another crate yields `at`.
    fn resolve(&self, at: &[String], path: &[String], hops: u8) -> Segments {
        let Some((first, rest)) = path.split_first().filter(|_| hops > 0) else {
            return at.to_vec();
        };
        let child = [at, std::slice::from_ref(first)].concat();
        match first.as_str() {
            "crate" => self.resolve(&[], rest, hops),
            "self" => self.resolve(at, rest, hops),
            "super" => self.resolve(&at[..at.len() - 1], rest, hops),
            _ if self.0.contains_key(&child) => self.resolve(&child, rest, hops),
            _ => match self.0[at].imports.get(first) {
                Some(import) => self.resolve(at, &[import, rest].concat(), hops - 1),
                None => at.to_vec(),
            },
        }
    }

    /// Returns the dependencies between siblings, each with one example.
    fn edges(&self) -> BTreeMap<(Segments, Segments), String> {
        let mut edges = BTreeMap::new();
        let mut add = |from: &[String], to: &[String], example: String| {
            if let Some(fork) = from.iter().zip(to).position(|(a, b)| a != b) {
                let siblings = (from[..=fork].to_vec(), to[..=fork].to_vec());
                edges.entry(siblings).or_insert(example);
            }
        };
        for (name, module) in &self.0 {
            let example = |verb, path: &Segments| [name.join("::"), path.join("::")].join(verb);
            for path in &module.paths {
                add(name, &self.resolve(name, path, 8), example(" uses ", path));
            }
            for path in &module.extends {
                let owner = self.resolve(name, path, 8);
                if !self.0[&owner].is_generated {
                    add(&owner, name, example(" has impl ", path));
                }
            }
        }
        edges
    }

    /// Describes each dependency that is part of a cycle.
    fn cycles(&self) -> Vec<String> {
        let edges = self.edges();
        let reaches = |start, goal: &Segments| {
            let mut seen = BTreeSet::new();
            let mut open = vec![start];
            while let Some(at) = open.pop() {
                let next = edges.keys().filter(|(from, _)| from == at);
                open.extend(next.map(|(_, to)| to).filter(|to| seen.insert(*to)));
            }
            seen.contains(goal)
        };
        edges
            .iter()
            .filter(|((from, to), _)| reaches(to, from))
            .map(|((from, to), why)| format!("{} -> {} ({why})", from.join("::"), to.join("::")))
            .collect()
    }
}

impl Module {
    fn import(&mut self, prefix: Segments, tree: &UseTree) {
        let with = |ident: &syn::Ident| [&prefix[..], &[ident.to_string()]].concat();
        let (path, alias) = match tree {
            UseTree::Path(it) => return self.import(with(&it.ident), &it.tree),
            UseTree::Group(it) => {
                return it
                    .items
                    .iter()
                    .for_each(|it| self.import(prefix.clone(), it));
            }
            UseTree::Glob(_) => (prefix, None),
            UseTree::Name(it) if it.ident == "self" => (prefix.clone(), prefix.last().cloned()),
            UseTree::Name(it) => (with(&it.ident), Some(it.ident.to_string())),
            UseTree::Rename(it) => (with(&it.ident), Some(it.rename.to_string())),
        };
        self.imports.extend(alias.map(|it| (it, path.clone())));
        self.paths.push(path);
    }

    /// Collects paths from tokens rather than from the syntax tree, which does not look into macros.
    fn scan(&mut self, tokens: TokenStream) {
        let mut path = Segments::new();
        let mut colons = 0;
        for token in tokens {
            if matches!(&token, TokenTree::Punct(it) if it.as_char() == ':') {
                colons += 1;
                continue;
            }
            if colons != 2 {
                path.clear();
            }
            colons = 0;
            match token {
                TokenTree::Ident(ident) => path.push(ident.to_string()),
                TokenTree::Group(group) => self.scan(group.stream()),
                TokenTree::Punct(_) | TokenTree::Literal(_) => path.clear(),
            }
            if path.len() > 1 {
                self.paths.push(path.clone());
            }
        }
    }
}

fn parse(file: &Path) -> Vec<Item> {
    let text = std::fs::read_to_string(file).unwrap_or_else(|it| panic!("{file:?}: {it}"));
    syn::parse_file(&text).expect("valid Rust").items
}

const TEST_ATTRIBUTES: [&str; 2] = [
    "[cfg (test)]",
    r#"[cfg (any (test , feature = "testing"))]"#,
];

fn is_test(item: &Item) -> bool {
    let tokens: Vec<_> = item.to_token_stream().into_iter().collect();
    let attributes = tokens.chunks(2).take_while(|it| it[0].to_string() == "#");
    attributes
        .flatten()
        .any(|it| TEST_ATTRIBUTES.contains(&it.to_string().as_str()))
}

#[test]
fn sibling_modules_form_no_cycle() {
    let repository = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let manifest = std::fs::read_to_string(repository.join("Cargo.toml")).expect("a manifest");
    let members = manifest.split_once("members = [").expect("a workspace").1;
    let members = members.split_once(']').expect("a list").0;
    let mut cycles = Vec::new();
    for member in members.split('"').skip(1).step_by(2) {
        let source = repository.join(member).join("src");
        let roots = ["main.rs", "lib.rs"].map(|file| source.join(file));
        for root in roots.into_iter().filter(|root| root.exists()) {
            let found = Crate::new(parse(&root), &source).cycles();
            cycles.extend(found.iter().map(|it| format!("{member}: {it}")));
        }
    }
    assert!(cycles.is_empty(), "{}", cycles.join("\n"));
}

#[test]
fn each_way_of_forming_a_cycle_is_found() {
    let cycles = |b: &str| {
        let text =
            format!("pub use a::A; mod a {{ pub struct A; use crate::b::B; }} mod b {{ {b} }}");
        let items = syn::parse_file(&text).expect("valid Rust").items;
        Crate::new(items, Path::new("")).cycles().len()
    };
    assert_eq!(cycles("pub struct B;"), 0);
    assert_eq!(cycles("#[cfg(test)] mod tests { use crate::a::A; }"), 0);
    let helpers = r#"#[cfg(any(test, feature = "testing"))] mod testing { use crate::a::A; }"#;
    assert_eq!(cycles(helpers), 0);
    assert_eq!(cycles("use super::{a::{self}};"), 2);
    assert_eq!(cycles("use crate::A;"), 2);
    assert_eq!(cycles("mod inner { fn f() { vec![crate::a::A]; } }"), 2);
    assert_eq!(cycles("impl crate::A {}"), 2);
}
