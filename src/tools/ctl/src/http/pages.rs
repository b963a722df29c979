//! Reads the lists that the center sends in pages, one page at a time.

use std::fmt;
use std::marker::PhantomData;

use serde::de::{self, DeserializeOwned, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::{Map, Value};
use ureq::http::Method;

use super::Client;
use super::response::{Response, decode};
use crate::Error;
use crate::flags::Format;
use crate::output::Output;
use crate::output::listing::{Element, Elements, Rows};
use crate::tables::{Column, titles};

/// A list, and the table that shows it.
pub struct List<'a, T> {
    pub path: &'a str,
    /// The field of a page that has the entries.
    pub field: &'a str,
    /// No further page is read after this many entries; 0 reads all.
    pub limit: usize,
    pub columns: &'a [Column<T>],
    /// Columns that are shown only if they are set in some entry.
    pub optional: &'a [Column<T>],
    /// The line below a table that lacks some entries.
    pub if_more: Option<&'a str>,
}

impl<'a, T> List<'a, T> {
    /// The whole list, without optional columns.
    pub fn new(path: &'a str, field: &'a str, columns: &'a [Column<T>]) -> Self {
        List {
            path,
            field,
            limit: 0,
            columns,
            optional: &[],
            if_more: None,
        }
    }
}

impl Client {
    /// Prints a list in bounded memory. Returns the other fields of the response.
    pub fn print_list<T: DeserializeOwned>(
        &self,
        output: &Output,
        list: &List<'_, T>,
    ) -> Result<Value, Error> {
        if output.format() == Some(Format::Json) {
            let mut elements = Elements::default();
            let add = |entries: Vec<Printed<T>>| {
                for entry in &entries {
                    elements.push(&entry.0);
                }
                Ok(())
            };
            let fields = self.each_page(list.path, list.field, list.limit, add)?;
            elements.print(&fields, list.field)?;
            return Ok(fields);
        }
        let mut rows = Rows::new(&titles(list.columns), &titles(list.optional));
        let add = |entries: Vec<T>| {
            for entry in &entries {
                let columns = list.columns.iter().chain(list.optional);
                rows.push(columns.map(|(_, cell)| cell(entry)));
            }
            Ok(())
        };
        let fields = self.each_page(list.path, list.field, list.limit, add)?;
        rows.print(output, list.if_more.filter(|_| !fields["next"].is_null()))?;
        Ok(fields)
    }

    /// Fetches all pages, and joins their entries in the field `field`.
    pub fn pages<T: DeserializeOwned>(
        &self,
        path: &str,
        field: &str,
    ) -> Result<Response<T>, Error> {
        let mut all = Vec::new();
        let mut joined = self.each_page(path, field, 0, |entries: Vec<Value>| {
            all.extend(entries);
            Ok(())
        })?;
        joined[field] = Value::Array(all);
        Response::new(joined)
    }

    /// Passes the entries of each page to `add`. Returns the first page without its entries, and with the `next` of
    /// the last.
    fn each_page<T: DeserializeOwned>(
        &self,
        path: &str,
        field: &str,
        limit: usize,
        mut add: impl FnMut(Vec<T>) -> Result<(), Error>,
    ) -> Result<Value, Error> {
        let mut page = self.page::<T>(path, field)?;
        let mut fields = std::mem::take(&mut page.fields);
        let mut count = 0;
        let next = loop {
            count += page.entries.len();
            add(page.entries)?;
            match page.next {
                Some(next) if limit == 0 || count < limit => page = self.page(&next, field)?,
                next => break next,
            }
        };
        fields.insert("next".to_owned(), next.into());
        fields.insert(field.to_owned(), Value::Array(Vec::new()));
        Ok(Value::Object(fields))
    }

    fn page<T: DeserializeOwned>(&self, path: &str, field: &str) -> Result<Page<T>, Error> {
        let (endpoint, response) = self.exchange(&Method::GET, path, None)?;
        Page::parse(response.body(), field).map_err(|reason| Error::UnexpectedResponse {
            endpoint: endpoint.to_string(),
            reason,
        })
    }
}

/// An entry that was checked to be a `T`, as `-o json` prints it. A page of these takes far fewer allocations than one
/// of [`Value`]s.
struct Printed<T>(Element, PhantomData<T>);

impl<'de, T: DeserializeOwned> Deserialize<'de> for Printed<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let entry = Response::<T>::deserialize(deserializer)?;
        let element = Element::new(&entry).map_err(de::Error::custom)?;
        Ok(Printed(element, PhantomData))
    }
}

struct Page<T> {
    entries: Vec<T>,
    /// The path of the next page.
    next: Option<String>,
    /// All other fields, also those that this version does not know.
    fields: Map<String, Value>,
}

impl<T: DeserializeOwned> Page<T> {
    /// Decodes the entries straight from the text. The error names the field that is wrong.
    fn parse(text: &str, field: &str) -> Result<Page<T>, String> {
        let mut json = serde_json::Deserializer::from_str(text);
        let page = json.deserialize_map(PageVisitor(field, PhantomData::<T>));
        let page = page.and_then(|page| json.end().map(|()| page));
        page.map_err(|error| {
            // Tracking the path is slow, so it is done only after a failure.
            let whole: Value = serde_json::from_str(text).unwrap_or_default();
            let wrong = (whole.get(field)).and_then(|entries| decode::<Vec<T>>(entries).err());
            wrong.map_or_else(
                || error.to_string(),
                |reason| format!("in `{field}`: {reason}"),
            )
        })
    }
}

/// Has the name of the field with the entries.
struct PageVisitor<'a, T>(&'a str, PhantomData<T>);

impl<'de, T: DeserializeOwned> Visitor<'de> for PageVisitor<'_, T> {
    type Value = Page<T>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a page of a list")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<Page<T>, A::Error> {
        let (mut entries, mut next, mut fields) = (None, None, Map::new());
        while let Some(name) = object.next_key::<String>()? {
            if name == self.0 {
                entries = Some(object.next_value::<Vec<T>>()?);
            } else if name == "next" {
                next = object.next_value::<Option<String>>()?;
            } else {
                fields.insert(name, object.next_value::<Value>()?);
            }
        }
        match entries {
            Some(entries) => Ok(Page {
                entries,
                next,
                fields,
            }),
            None => Err(de::Error::custom(format!("missing field `{}`", self.0))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, PartialEq, Deserialize)]
    struct Entry {
        id: u32,
    }

    #[test]
    fn page_keeps_unknown_fields_and_names_wrong_ones() {
        let text = r#"{"later":1,"all":[{"id":7,"later":2}],"next":"/2"}"#;
        let page = Page::<Entry>::parse(text, "all").unwrap();
        assert_eq!(page.entries, [Entry { id: 7 }]);
        assert_eq!(page.next.as_deref(), Some("/2"));
        assert_eq!(Value::Object(page.fields), serde_json::json!({"later": 1}));
        for (text, reason) in [
            (r#"{"all":[{"id":"7"}]}"#, "in `all`: [0].id: invalid type"),
            (r#"{"other":[]}"#, "missing field `all`"),
            (r#"{"all":[]} more"#, "trailing characters"),
        ] {
            let error = Page::<Entry>::parse(text, "all").err().unwrap();
            assert!(error.starts_with(reason), "{error}");
        }
    }
}
