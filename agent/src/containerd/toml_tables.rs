//! Reads and writes nested TOML tables by path, and merges them without keeping comments or layout.

use std::collections::BTreeMap;
use toml_edit::{Item, Table, TableLike, Value};

/// Sets the value at a path, creating missing tables.
pub fn set(table: &mut Table, path: &[&str], value: impl Into<Value>) {
    merge_at(table, path, Item::Value(value.into()));
}

/// Merges the item in at a path.
pub fn merge_at(table: &mut Table, path: &[&str], item: Item) {
    let nested = path.iter().rev().fold(item, |item, key| {
        let mut above = implicit();
        above.insert(key, item);
        Item::Table(above)
    });
    if let Some(nested) = nested.as_table_like() {
        merge(table, nested);
    }
}

pub fn get<'a>(table: &'a Table, path: &[&str]) -> Option<&'a Item> {
    let (first, rest) = path.split_first()?;
    rest.iter()
        .try_fold(table.get(first)?, |item, key| item.get(key))
}

/// Removes and returns the item at a path.
pub fn take(table: &mut Table, path: &[&str]) -> Option<Item> {
    match path {
        [] => None,
        [key] => table.remove(key),
        [key, rest @ ..] => take(table.get_mut(key)?.as_table_mut()?, rest),
    }
}

/// A string, or the strings of an array. Empty ones are left out, since containerd treats them as unset.
pub fn strings(table: &Table, path: &[&str]) -> Vec<String> {
    let item = get(table, path);
    let array = item.and_then(Item::as_array).into_iter().flatten();
    let all = array.filter_map(Value::as_str);
    let all = all.chain(item.and_then(Item::as_str));
    all.filter(|it| !it.is_empty()).map(str::to_owned).collect()
}

/// Every value by its path, as text that does not depend on the quoting.
pub fn leaves(table: &dyn TableLike) -> BTreeMap<Vec<String>, String> {
    let mut found = BTreeMap::new();
    for (key, item) in table.iter() {
        let below = match (item.as_table_like(), item.as_value()) {
            (Some(table), _) => leaves(table),
            (None, Some(value)) => BTreeMap::from([(Vec::new(), text(value))]),
            (None, None) => BTreeMap::from([(Vec::new(), item.to_string())]),
        };
        for (mut path, value) in below {
            path.insert(0, key.to_owned());
            found.insert(path, value);
        }
    }
    found
}

fn text(value: &Value) -> String {
    match (value.as_str(), value.as_array()) {
        (Some(text), _) => text.to_owned(),
        (None, Some(array)) => Vec::from_iter(array.iter().map(text)).join(", "),
        (None, None) => value.clone().decorated("", "").to_string(),
    }
}

/// A table whose header is printed only if it has values of its own.
fn implicit() -> Table {
    let mut table = Table::new();
    table.set_implicit(true);
    table
}

/// Merges tables key by key. Any other value in `from` replaces the existing one.
pub fn merge(into: &mut Table, from: &dyn TableLike) {
    for (key, item) in from.iter() {
        let Some(below) = item.as_table_like() else {
            into.insert(key, undecorated(item));
            continue;
        };
        let target = into.entry(key).or_insert_with(|| Item::Table(implicit()));
        if !target.is_table() {
            *target = Item::Table(implicit());
        }
        if let Some(target) = target.as_table_mut() {
            if below.is_empty() {
                target.set_implicit(false);
            }
            merge(target, below);
        }
    }
}

/// Copies an item without the comments and whitespace from its source file.
fn undecorated(item: &Item) -> Item {
    let mut item = item.clone();
    if let Some(value) = item.as_value_mut() {
        value.decor_mut().clear();
    }
    // Rebuild the tables, because they would be printed at their position in the source file.
    if let Some(tables) = item.as_array_of_tables_mut() {
        for table in tables.iter_mut() {
            let original = std::mem::take(table);
            merge(table, &original);
        }
    }
    item
}
