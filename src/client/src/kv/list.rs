//! Paginated key listing: at a single revision, or by a label.

use super::{Item, Read, consistency, label, native_kv};
use crate::Error;
use crate::client::Client;
use bytes::Bytes;
use protocol::placement::v1::{Label, ListPrefixRequest, ListPrefixResponse, SearchRequest};

/// Pages of the keys with a prefix, in key order. All pages are read at the same revision, which works until that
/// revision is compacted.
///
/// ```no_run
/// # async fn example(client: placement_client::Client) -> Result<(), placement_client::Error> {
/// let mut pages = client.list("brokers/").keys_only();
/// while let Some(items) = pages.next().await? {
///     for item in items {
///         println!("{:?}", item.key);
///     }
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
#[must_use]
pub struct Pages {
    client: Client,
    read: Read,
    request: ListPrefixRequest,
    label: Option<Label>,
    is_over: bool,
}

impl Client {
    /// Lists the keys that start with `prefix`; with an empty one, all keys.
    pub fn list(&self, prefix: impl Into<Bytes>) -> Pages {
        Pages {
            client: self.clone(),
            read: Read::default(),
            request: ListPrefixRequest {
                prefix: prefix.into(),
                ..ListPrefixRequest::default()
            },
            label: None,
            is_over: false,
        }
    }
}

impl Pages {
    /// Sets the read consistency. The default is linearizable.
    pub fn read(self, read: Read) -> Pages {
        let request = ListPrefixRequest {
            revision: read.revision,
            ..self.request
        };
        Pages {
            read,
            request,
            ..self
        }
    }

    /// Lists only the keys that have this label, at a cost that depends on those alone. Each page then reads the newest
    /// revision, so watch after [`Pages::revision`], which is that of the first.
    pub fn label(mut self, name: impl Into<String>, value: impl Into<String>) -> Pages {
        self.label = Some(label(name, value));
        self
    }

    /// Omits the values.
    pub fn keys_only(mut self) -> Pages {
        self.request.keys_only = true;
        self
    }

    /// Maximum keys per page: 1 to 10,000, default 1,000. A page of large values has fewer.
    pub fn page(mut self, keys: u32) -> Pages {
        self.request.limit = keys;
        self
    }

    /// The revision being read; 0 before the first page.
    pub fn revision(&self) -> i64 {
        self.request.revision
    }

    /// The next page, or `None` after the last. After an error, the next call retries the same page.
    ///
    /// # Errors
    /// [`Error::Refused`] also when the revision was compacted meanwhile.
    pub async fn next(&mut self) -> Result<Option<Vec<Item>>, Error> {
        if self.is_over {
            return Ok(None);
        }
        let response = self.read_page().await?;
        self.client.saw(response.revision);
        if self.request.revision == 0 {
            self.request.revision = response.revision;
        }
        match response.items.last() {
            Some(last) if response.more => self.request.after_key = last.key.clone(),
            _ => self.is_over = true,
        }
        if response.items.is_empty() {
            return Ok(None);
        }
        Ok(Some(response.items.into_iter().map(Item::from).collect()))
    }

    async fn read_page(&self) -> Result<ListPrefixResponse, Error> {
        let read = self.read.at(self.request.revision);
        let (options, is_local) = read.call_options(self.client.seen());
        let message = ListPrefixRequest {
            consistency: consistency(is_local),
            ..self.request.clone()
        };
        if self.label.is_none() {
            let call =
                |channel, request| async move { native_kv(channel).list_prefix(request).await };
            return self.client.call(options, message, call).await;
        }
        if self.read.revision != 0 {
            return Err(Error::Invalid(
                "a list by label reads only the newest revision".to_owned(),
            ));
        }
        let message = SearchRequest {
            label: self.label.clone(),
            prefix: message.prefix,
            limit: message.limit,
            after_key: message.after_key,
            consistency: message.consistency,
            keys_only: message.keys_only,
        };
        let call = |channel, request| async move { native_kv(channel).search(request).await };
        self.client.call(options, message, call).await
    }

    /// Collects all pages. Only for lists known to be short.
    ///
    /// # Errors
    /// As [`Pages::next`].
    pub async fn all(mut self) -> Result<Vec<Item>, Error> {
        let mut items = Vec::new();
        while let Some(page) = self.next().await? {
            items.extend(page);
        }
        Ok(items)
    }
}
