//! Replication of JSON write commands. A command whose path names one value by members and indexes is logged as it came. All others
//! could match other values on a replica, so the log has the resulting values.

use crate::context::Context;
use redoubt_store::Key;
use redoubt_store::json::path::Places;
use redoubt_store::json::{Node, Path, Place};

/// Values that are told one by one. Where there are more, the log has the whole document.
const ROUTES_MAX: usize = 64;

/// Paths to the values that a call is about to change, for the replication log.
pub(super) struct ChangedPaths(Option<Vec<String>>);

impl ChangedPaths {
    /// Computes the paths to the outermost of these positions, unless logging is off.
    pub(super) fn new(is_enabled: bool, root: Node<'_>, places: &[Place]) -> ChangedPaths {
        if !is_enabled || places.len() > ROUTES_MAX {
            return ChangedPaths(None);
        }
        ChangedPaths(outermost(root, places).iter().map(|place| root.other(*place).route()).collect())
    }

    /// Logs the current value at each path.
    pub(super) fn tell(self, ctx: &mut Context<'_>, key: &Key<'_>) {
        if !ctx.txn.effects.is_enabled() {
            return;
        }
        let Some(root) = ctx.txn.view(key).and_then(super::as_json) else { return };
        let values: Vec<(String, Vec<u8>)> = match self.0 {
            Some(routes) => {
                let now = |route: String| text(root, &route).map(|text| (route, text));
                routes.into_iter().filter_map(now).collect()
            }
            None => vec![("$".into(), root.to_text())],
        };
        for (route, text) in values {
            ctx.txn.effect(&[b"JSON.SET", key.bytes, route.as_bytes(), &text]);
        }
    }

    /// Logs the removal of the values at these paths.
    pub(super) fn tell_removed(self, ctx: &mut Context<'_>, key: &Key<'_>) {
        let Some(routes) = self.0 else { return self.tell(ctx, key) };
        // From the last to the first: the numbers of those before stay as they are.
        for route in routes.iter().rev() {
            ctx.txn.effect(&[b"JSON.DEL", key.bytes, route.as_bytes()]);
        }
    }
}

/// Returns the text of the value at a path, if it still exists.
fn text(root: Node<'_>, route: &str) -> Option<Vec<u8>> {
    let places = Path::parse(route.as_bytes()).ok()?.find(root).ok()?;
    Some(root.other(*places.first()?).to_text())
}

/// Places in the order of the document, each once, without those that lie in another.
pub(super) fn outermost(root: Node<'_>, places: &[Place]) -> Places {
    let mut sorted = Places::from(places);
    sorted.sort_unstable();
    let mut end = None;
    sorted.retain(|place| {
        let is_new = end.is_none_or(|end| *place >= end);
        if is_new {
            end = Some(root.other(*place).end());
        }
        is_new
    });
    sorted
}
