//! The cursors of lists that are read in pages.

use frontend::server::http::reference::{Parameter, Values};
use http::Uri;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use crate::Page;

/// The cursor of a list that is sorted by descending id.
pub(crate) const AFTER: Parameter = Parameter::new(
    "after",
    Values::Number(0, u64::MAX),
    "Start after this entry. The `next` URL of a response sets it for the next page.",
);

/// The URL of the page after this one, whose last item has the cursor `after`.
pub(crate) fn next_of<T>(
    page: &Page<T>,
    uri: &Uri,
    after: impl FnOnce(&T) -> String,
) -> Option<String> {
    let last = page.items.last().filter(|_| page.more)?;
    Some(next_page(uri, &after(last)))
}

/// The request's URL with its `after` cursor replaced.
pub fn next_page(uri: &Uri, after: &str) -> String {
    let pairs = uri.query().unwrap_or_default().split('&');
    let kept = pairs.filter(|pair| !pair.is_empty() && !pair.starts_with("after="));
    let after = utf8_percent_encode(after, NON_ALPHANUMERIC);
    let mut query: Vec<String> = kept.map(str::to_owned).collect();
    query.push(format!("after={after}"));
    format!("{}?{}", uri.path(), query.join("&"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn next_page_keeps_other_parameters() {
        let cases = [
            ("/x", "a/1", "/x?after=a%2F1"),
            (
                "/x?limit=5&after=a%2F1&only=crowded",
                "b c/2",
                "/x?limit=5&only=crowded&after=b%20c%2F2",
            ),
        ];
        for (uri, after, expected) in cases {
            assert_eq!(next_page(&uri.parse().expect("a URI"), after), expected);
        }
    }
}
