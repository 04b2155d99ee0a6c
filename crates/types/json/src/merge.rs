//! Merging one document into another: <https://www.rfc-editor.org/rfc/rfc7396>.

use crate::Document;
use crate::node::Node;
use crate::packer::Packer;
use std::collections::HashMap;

/// Returns `target` with a JSON merge patch applied: members that are `null` in `patch` are removed, and all others are
/// merged or added. A patch that is no object replaces the target.
pub fn merge(target: Option<Node<'_>>, patch: Node<'_>) -> Document {
    let mut packer = Packer::default();
    write(&mut packer, target, patch);
    Document { bytes: packer.out }
}

fn write(packer: &mut Packer, target: Option<Node<'_>>, patch: Node<'_>) {
    let Some(changes) = patch.object() else { return packer.node(patch) };
    let mut open = packer.open();
    let old = target.and_then(Node::object);
    let mut new: HashMap<&[u8], Node<'_>> = HashMap::new();
    if old.is_some() {
        new.extend(changes.iter());
    }
    for (name, value) in old.into_iter().flat_map(|old| old.iter()) {
        let change = new.remove(name);
        if change.is_some_and(is_null) {
            continue;
        }
        packer.new_name(name);
        match change {
            Some(change) => write(packer, Some(value), change),
            None => packer.node(value),
        }
        open.count += 1;
    }
    for (name, change) in changes.iter() {
        if !is_null(change) && (old.is_none() || new.contains_key(name)) {
            packer.new_name(name);
            write(packer, None, change);
            open.count += 1;
        }
    }
    packer.close_object(open);
}

fn is_null(node: Node<'_>) -> bool {
    matches!(node.view(), crate::View::Null)
}
