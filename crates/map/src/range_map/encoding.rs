//! The binary forms of a range map.

use std::fmt;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use super::RangeMap;
use crate::Layout;

/// Version 19 encodes the ranges and the nodes. Once the layout has changed, an empty list stands
/// in place of the ranges, and they follow the nodes together with the layout. A view has an empty
/// list there too, and ends with its ranges and its keys.
impl Serialize for RangeMap {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self { ranges, nodes, layout, .. } = self;
        if let Some(keys) = self.visible_keys() {
            let all: Vec<_> = self.all_ranges().collect();
            (&ranges[..0], nodes, (&ranges[..0], layout), (all, keys)).serialize(serializer)
        } else if layout.number() == 0 {
            (ranges, nodes).serialize(serializer)
        } else {
            (&ranges[..0], nodes, (ranges, layout)).serialize(serializer)
        }
    }
}

impl<'de> Deserialize<'de> for RangeMap {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_tuple(4, MapVisitor)
    }
}

struct MapVisitor;

impl<'de> de::Visitor<'de> for MapVisitor {
    type Value = RangeMap;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a range map")
    }

    fn visit_seq<A: de::SeqAccess<'de>>(self, mut fields: A) -> Result<RangeMap, A::Error> {
        let lacks = de::Error::missing_field;
        let ranges: Vec<_> = fields.next_element()?.ok_or_else(|| lacks("ranges"))?;
        let nodes = fields.next_element()?.ok_or_else(|| lacks("nodes"))?;
        if !ranges.is_empty() {
            return Ok(RangeMap::of(Layout::first(&ranges), ranges, nodes));
        }
        let (ranges, layout): (Vec<_>, _) =
            fields.next_element()?.ok_or_else(|| lacks("layout"))?;
        if !ranges.is_empty() {
            return Ok(RangeMap::of(layout, ranges, nodes));
        }
        let (ranges, keys) = fields.next_element()?.ok_or_else(|| lacks("view"))?;
        Ok(RangeMap::of_view(layout, ranges, nodes, keys))
    }
}
