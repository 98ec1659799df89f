//! Text as markup.

/// A rendered chart with its caption, for [`Page::figures`](crate::Page::figures).
#[derive(Clone, Debug)]
pub struct Figure(pub(crate) String);

impl Figure {
    pub(crate) fn new(caption: &str, markup: &str) -> Self {
        Self(format!("<figure>{}{markup}</figure>\n", element("figcaption", "", caption)))
    }
}

/// Renders an element that holds a text. `class` may be empty.
pub(crate) fn element(name: &str, class: &str, text: &str) -> String {
    let class = if class.is_empty() { String::new() } else { format!(" class=\"{class}\"") };
    format!("<{name}{class}>{}</{name}>", escape(text))
}

/// Escapes a text for use in an element or a quoted attribute.
pub(crate) fn escape(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        match character {
            '&' => escaped.push_str("&amp;"),
            '<' => escaped.push_str("&lt;"),
            '>' => escaped.push_str("&gt;"),
            '"' => escaped.push_str("&quot;"),
            '\'' => escaped.push_str("&#39;"),
            other => escaped.push(other),
        }
    }
    escaped
}
