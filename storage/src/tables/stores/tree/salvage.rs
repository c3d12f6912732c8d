//! Reads what is left of a damaged tree.

use std::ops::ControlFlow;
use std::sync::Arc;

use super::extent::Detail;
use super::node::{Node, Value};
use super::subtree::Subtree;
use crate::entries::batch::Change;
use crate::tables::stores::{Root, Salvaged, StoreFile};

/// Emits the intact entries in ascending order, and one loss for each damaged node or value. A node
/// is lost with all below it. Bypasses the cache, and reports no damage.
pub(crate) fn salvage(
    file: &Arc<StoreFile>,
    root: &Root,
    emit: &mut dyn FnMut(Salvaged) -> ControlFlow<()>,
) {
    let _pin = file.pin(root.edition);
    let _ = match Detail::decode(file, root) {
        Ok(detail) => salvage_tree(file, &detail, emit),
        Err(error) => emit(Salvaged::Lost(error)),
    };
}

fn salvage_tree(
    file: &StoreFile,
    detail: &Detail,
    emit: &mut dyn FnMut(Salvaged) -> ControlFlow<()>,
) -> ControlFlow<()> {
    let mut rest = Subtree::stack(detail);
    while let Some(subtree) = rest.pop() {
        let child = &subtree.child;
        let entered = child.read_once(file, detail.page_count).and_then(|node| {
            let entered = subtree.enter(&node, &mut rest).map(|()| node);
            entered.map_err(|fault| file.corruption(child.extent.offset(), fault))
        });
        match entered {
            Ok(node) if node.is_leaf() => {
                (0..node.count()).try_for_each(|index| emit(entry(file, &node, index)))?;
            }
            Ok(_) => {}
            Err(error) => emit(Salvaged::Lost(error))?,
        }
    }
    ControlFlow::Continue(())
}

fn entry(file: &StoreFile, leaf: &Node, index: usize) -> Salvaged {
    let record = leaf.record(index);
    let value = match record.value() {
        Value::Inline(range) => Ok(leaf.bytes().slice(range)),
        Value::Overflow(extent) => extent.read_once(file, Ok),
    };
    value.map_or_else(Salvaged::Lost, |value| {
        let change = Change::from_stored(record.kind(), value);
        Salvaged::Entry(leaf.key(index).to_bytes(), change)
    })
}
