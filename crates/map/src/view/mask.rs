//! Turns maps and their updates into those of a view.

use palisade_wire::RangeId;

use crate::{
    Child, Layout, LayoutStep, LayoutUpdate, MapUpdate, Plan, RangeDescriptor, RangeMap,
    ReplicaSetting, ReplicaSettings, visible_keys::VisibleKeys,
};

/// A step that changes only the number of a layout, because range 0 is never sealed.
const EMPTY_STEP: LayoutStep = LayoutStep::Resumed(RangeId::CONTROL);

/// Returns the view of a map.
pub(super) fn view_of(map: &RangeMap, keys: &VisibleKeys) -> RangeMap {
    let (mut layout, mut ranges) = (map.layout().clone(), map.ranges().to_vec());
    mask_layout(&mut layout, keys);
    ranges.iter_mut().for_each(|known| mask_range(known, keys));
    RangeMap::of_view(layout, ranges, map.nodes().to_vec(), keys.clone())
}

/// Turns the update of a map into that of its view.
pub(super) fn mask_update(update: &mut MapUpdate, keys: &VisibleKeys) {
    match update {
        MapUpdate::Range(known) => mask_range(known, keys),
        MapUpdate::Node(_) => {}
        MapUpdate::Layout(update) => {
            let LayoutUpdate { step, ranges, number: _, version_offset: _ } = &mut **update;
            mask_step(step, keys);
            ranges.iter_mut().for_each(|known| mask_range(known, keys));
        }
        MapUpdate::Whole(map) => **map = view_of(map, keys),
    }
}

fn mask_range(known: &mut RangeDescriptor, keys: &VisibleKeys) {
    let RangeDescriptor {
        start,
        end,
        range: _,
        mode: _,
        version: _,
        epoch: _,
        members: _,
        placement: _,
        replaced: _,
        is_moving: _,
        is_tail_new: _,
        is_switching: _,
        origin: _,
    } = known;
    keys.mask_span(start, end);
}

fn mask_layout(layout: &mut Layout, keys: &VisibleKeys) {
    let (plans, chosen_keys, replicas) = layout.parts_with_keys();
    plans.iter_mut().for_each(|plan| mask_plan(plan, keys));
    chosen_keys.retain(|key| keys.holds(key));
    if let Some(settings) = replicas {
        let spans =
            settings.spans().map(|(span, count)| ReplicaSetting::of_span(&span, Some(count)));
        let mut masked = ReplicaSettings::default();
        for mut setting in spans.chain(settings.cluster().map(ReplicaSetting::Cluster)) {
            mask_setting(&mut setting, keys);
            masked.set(&setting);
        }
        *settings = masked;
    }
}

fn mask_step(step: &mut LayoutStep, keys: &VisibleKeys) {
    match step {
        LayoutStep::Planned(plan) => mask_plan(plan, keys),
        LayoutStep::Replicas(setting) => mask_setting(setting, keys),
        LayoutStep::Chosen(key) if !keys.holds(key) => *step = EMPTY_STEP,
        LayoutStep::Chosen(_)
        | LayoutStep::Sealing(_)
        | LayoutStep::Succeeded(_)
        | LayoutStep::Cancelled(_)
        | LayoutStep::Reordering(_, _)
        | LayoutStep::Resumed(_)
        | LayoutStep::Automatic(_) => {}
    }
}

fn mask_plan(plan: &mut Plan, keys: &VisibleKeys) {
    let Plan { children, is_chosen, parents: _, is_sealing: _ } = plan;
    *is_chosen &= children.last().is_some_and(|upper| keys.holds(&upper.start));
    for Child { start, end, range: _, shard: _ } in children {
        keys.mask_span(start, end);
    }
}

fn mask_setting(setting: &mut ReplicaSetting, keys: &VisibleKeys) {
    match setting {
        ReplicaSetting::Cluster(_) => {}
        ReplicaSetting::Span { start, end, count: _ } => keys.mask_span(start, end),
    }
}
