//! Splits a template into its patterns and the literal characters between them.

use crate::{error::Result, limits::check_size};

/// The usual bound on the text that a byte of a template yields, and on its memory as an item.
const MAX_GROWTH: usize = 10;

#[derive(Clone, Copy)]
pub(super) enum Item<P> {
    Pattern(P),
    Plain(char),
    /// A character between double quotes.
    Quoted(char),
}

/// `take_pattern` removes a pattern from the front of a text, if one is there.
pub(super) fn split<P>(
    mut template: &str,
    take_pattern: impl Fn(&mut &str) -> Option<P>,
) -> Result<Vec<Item<P>>> {
    check_size(template.len() * MAX_GROWTH)?;
    let mut items = Vec::new();
    let mut is_quoted = false;
    loop {
        if !is_quoted && let Some(pattern) = take_pattern(&mut template) {
            items.push(Item::Pattern(pattern));
            continue;
        }
        let mut characters = template.chars();
        match characters.next() {
            None => return Ok(items),
            Some('"') => is_quoted = !is_quoted,
            Some('\\') if is_quoted => items.push(Item::Quoted(characters.next().unwrap_or('\\'))),
            Some('\\') if characters.as_str().starts_with('"') => {
                items.extend(characters.next().map(Item::Plain));
            }
            Some(character) if is_quoted => items.push(Item::Quoted(character)),
            Some(character) => items.push(Item::Plain(character)),
        }
        template = characters.as_str();
    }
}
