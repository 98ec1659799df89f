//! Continues the calls of a client whose rights have changed, and so its view of the range map.
//!
//! All views have the same range ids. A key outside the view still goes to the range that the view
//! returns, because only a node knows whether it is permitted by now. If it is, the node serves the
//! request or replies `WrongRange`, and its next difference names another view.
//!
//! Invariants:
//! - The layout of the router's map never becomes older, however often its view changes.
//! - A commit that may have run is cut again only if a part lies outside its range. That range
//!   refuses the part, so the commit never takes effect.
//! - The chunks of a large commit are divided as the present view divides their keys.

use palisade_map::RangeMap;

use super::Router;
use crate::calls::Call;

impl Router {
    /// Replaces the map by another view, unless that has an older layout.
    pub(super) fn switch_view(&mut self, view: RangeMap) {
        if !self.routes.topology.ranges.switch_view(view) {
            return;
        }
        // The view may have removed nodes.
        self.routes.learn_nodes(Vec::new());
        for (_, pending) in self.requests.iter_mut() {
            if let (Call::Commit { commit, .. }, Some(named)) = (&pending.call, &mut pending.commit)
            {
                named.cut.check_places(commit, &self.routes.topology.ranges);
            }
        }
        self.follow_retirements();
        self.abort_misplaced_chunks();
    }
}
