//! An interval tree: a map from spans to values that finds the spans which hold a key.
//!
//! It is an AVL tree, ordered by the bounds of the spans. Each node knows how far the spans below
//! it reach, so a search skips the subtrees that end before the key (CLRS §14.3). With `n` spans,
//! of which `k` hold the key, it visits at most about `(k + 1) log n` nodes.
//!
//! ```text
//!              [d, f) reach z            key "b": the root begins after it, so its right
//!             /            \             subtree is skipped. The left one reaches to "c",
//!     [a, c) reach c    [e, z) reach z   and is searched.
//! ```

use std::cmp::Ordering;

use bytes::Bytes;
use palisade_wire::Span;

const LEFT: usize = 0;
const RIGHT: usize = 1;

/// A map from spans, which may overlap, to values.
#[derive(Debug)]
pub(super) struct SpanTree<T> {
    root: Link<T>,
}

type Link<T> = Option<Box<Node<T>>>;

#[derive(Debug)]
struct Node<T> {
    span: Span,
    /// The highest end of a span in this subtree. `None` if one has no upper bound.
    reach: Option<Bytes>,
    children: [Link<T>; 2],
    /// The heights of the children differ by one at most.
    height: u8,
    value: T,
}

impl<T> Default for SpanTree<T> {
    fn default() -> Self {
        Self { root: None }
    }
}

impl<T> SpanTree<T> {
    pub(super) fn is_empty(&self) -> bool {
        self.root.is_none()
    }

    pub(super) fn get(&self, span: &Span) -> Option<&T> {
        let mut node = self.root.as_deref()?;
        while let Some(side) = node.side_of(span) {
            node = node.children[side].as_deref()?;
        }
        Some(&node.value)
    }

    pub(super) fn get_mut(&mut self, span: &Span) -> Option<&mut T> {
        let mut node = self.root.as_deref_mut()?;
        while let Some(side) = node.side_of(span) {
            node = node.children[side].as_deref_mut()?;
        }
        Some(&mut node.value)
    }

    /// Adds a span, or replaces its value.
    pub(super) fn insert(&mut self, span: Span, value: T) {
        insert(&mut self.root, span, value);
    }

    pub(super) fn remove(&mut self, span: &Span) -> Option<T> {
        remove(&mut self.root, span)
    }

    /// Visits the spans that hold a key.
    #[inline]
    pub(super) fn for_each_holding(&mut self, key: &[u8], mut visit: impl FnMut(&Span, &mut T)) {
        search(&mut self.root, key, &|begin| begin <= key, &mut visit);
    }

    /// Visits the spans that overlap another, which is not empty.
    pub(super) fn for_each_overlapping(
        &mut self,
        other: &Span,
        mut visit: impl FnMut(&Span, &mut T),
    ) {
        let begins_within = |begin: &[u8]| ends_after(other.end.as_ref(), begin);
        search(&mut self.root, &other.begin, &begins_within, &mut visit);
    }
}

impl<T> Node<T> {
    /// Returns the child under which a span belongs, or `None` if it is this node's.
    fn side_of(&self, span: &Span) -> Option<usize> {
        match span.begin.cmp(&self.span.begin).then_with(|| span.end.cmp(&self.span.end)) {
            Ordering::Less => Some(LEFT),
            Ordering::Equal => None,
            Ordering::Greater => Some(RIGHT),
        }
    }

    fn height_of(&self, side: usize) -> u8 {
        self.children[side].as_ref().map_or(0, |child| child.height)
    }

    /// Computes `height` and `reach` from the children.
    fn summarize(&mut self) {
        self.height = 1 + self.height_of(LEFT).max(self.height_of(RIGHT));
        let below = self.children.iter().flatten().map(|child| child.reach.as_ref());
        let reach = below.fold(self.span.end.as_ref(), |one, other| Some(one?.max(other?)));
        if self.reach.as_ref() != reach {
            self.reach = reach.cloned();
        }
    }

    /// Makes a child the root of this subtree.
    fn lift(self: &mut Box<Self>, side: usize) {
        let mut child = self.children[side].take().expect("the higher side has a child");
        self.children[side] = child.children[1 - side].take();
        self.summarize();
        std::mem::swap(self, &mut child);
        self.children[1 - side] = Some(child);
        self.summarize();
    }

    /// Restores the invariants after the height of a child has changed by one.
    fn rebalance(self: &mut Box<Self>) {
        let higher = if self.height_of(LEFT) > self.height_of(RIGHT) { LEFT } else { RIGHT };
        if self.height_of(higher) <= self.height_of(1 - higher) + 1 {
            return self.summarize();
        }
        let child = self.children[higher].as_mut().expect("the higher side has a child");
        if child.height_of(1 - higher) > child.height_of(higher) {
            child.lift(1 - higher);
        }
        self.lift(higher);
    }
}

fn ends_after(end: Option<&Bytes>, key: &[u8]) -> bool {
    end.is_none_or(|end| *key < **end)
}

/// Visits the spans that end after `first`, and whose beginning is early enough.
fn search<T>(
    mut link: &mut Link<T>,
    first: &[u8],
    is_early: &impl Fn(&[u8]) -> bool,
    visit: &mut impl FnMut(&Span, &mut T),
) {
    while let Some(node) = link.as_deref_mut().filter(|it| ends_after(it.reach.as_ref(), first)) {
        let [left, right] = &mut node.children;
        if !is_early(&node.span.begin) {
            link = left;
            continue;
        }
        search(left, first, is_early, visit);
        if ends_after(node.span.end.as_ref(), first) {
            visit(&node.span, &mut node.value);
        }
        link = right;
    }
}

fn insert<T>(link: &mut Link<T>, span: Span, value: T) {
    let Some(node) = link else {
        let reach = span.end.clone();
        *link = Some(Box::new(Node { span, reach, children: [None, None], height: 1, value }));
        return;
    };
    match node.side_of(&span) {
        Some(side) => insert(&mut node.children[side], span, value),
        None => node.value = value,
    }
    node.rebalance();
}

fn remove<T>(link: &mut Link<T>, span: &Span) -> Option<T> {
    let node = link.as_mut()?;
    if let Some(side) = node.side_of(span) {
        let value = remove(&mut node.children[side], span);
        node.rebalance();
        return value;
    }
    let Node { children: [left, mut right], value, .. } = *link.take()?;
    *link = match take_first(&mut right) {
        Some(mut successor) => {
            successor.children = [left, right];
            successor.rebalance();
            Some(successor)
        }
        None => left,
    };
    Some(value)
}

/// Removes the first node of a subtree.
fn take_first<T>(link: &mut Link<T>) -> Link<T> {
    let node = link.as_mut()?;
    if let Some(first) = take_first(&mut node.children[LEFT]) {
        node.rebalance();
        return Some(first);
    }
    let mut first = link.take()?;
    *link = first.children[RIGHT].take();
    Some(first)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn draw_span(random: &mut fastrand::Rng) -> Span {
        let begin = random.u8(..40);
        let end = (random.u8(..10) > 0).then(|| vec![begin + random.u8(1..12)].into());
        Span { begin: vec![begin].into(), end }
    }

    /// Returns the height of a subtree, whose nodes must all be balanced.
    fn checked_height<T>(link: &Link<T>) -> u8 {
        let Some(node) = link else { return 0 };
        let [left, right] = [LEFT, RIGHT].map(|side| checked_height(&node.children[side]));
        assert!(left.abs_diff(right) <= 1 && node.height == 1 + left.max(right));
        node.height
    }

    #[test]
    fn searches_agree_with_a_list() {
        let mut random = fastrand::Rng::with_seed(1);
        let (mut tree, mut list) = (SpanTree::default(), Vec::<(Span, u32)>::new());
        for number in 0..5_000 {
            let span = draw_span(&mut random);
            let known = list.iter().position(|it| it.0 == span).map(|at| list.remove(at).1);
            assert_eq!(tree.get(&span), known.as_ref());
            if random.bool() {
                tree.insert(span.clone(), number);
                list.push((span, number));
            } else {
                assert_eq!(tree.remove(&span), known);
            }
            checked_height(&tree.root);

            let other = draw_span(&mut random);
            let (mut holding, mut overlapping) = (Vec::new(), Vec::new());
            tree.for_each_holding(&other.begin, |_, number| holding.push(*number));
            tree.for_each_overlapping(&other, |_, number| overlapping.push(*number));
            [&mut holding, &mut overlapping].into_iter().for_each(|found| found.sort_unstable());
            let listed = |is_found: &dyn Fn(&Span) -> bool| -> Vec<u32> {
                list.iter().filter(|it| is_found(&it.0)).map(|it| it.1).collect()
            };
            assert_eq!(holding, listed(&|span| span.holds(&other.begin)));
            let overlaps = |span: &Span| span.within(&other.begin, other.end.as_deref()).is_some();
            assert_eq!(overlapping, listed(&overlaps));
        }
    }
}
