//! The OpenAPI 3.1 document of the HTTP API. Each route is registered together with its description, so none can be
//! missed. The description decides which query parameters the route accepts, and schemas are derived from
//! the handlers' types.

mod about;
pub mod document;
mod parameter;

pub use about::{RouteDoc, about};
pub use parameter::{Parameter, Values};

use super::access::Rules;
use super::{condition, decode};
use crate::server::grpc::rpc::operation_rule;
use axum::Router;
use axum::handler::Handler;
use axum::middleware::{from_fn, from_fn_with_state};
use axum::routing::{MethodRouter, delete, get, patch, post, put};
use bytes::Bytes;
use http::{Method, header};
use state_machine::auth::Rule;
use std::sync::{Arc, LazyLock};

/// The path of the document.
const PATH: &str = "/v1/openapi.json";

/// A router with the descriptions of its routes.
pub struct Api<S = ()> {
    /// The tag of newly added routes.
    section: &'static str,
    pub router: Router<S>,
    pub operations: Vec<Operation>,
}

/// One route with one method.
pub struct Operation {
    section: &'static str,
    method: Method,
    pub path: String,
    about: RouteDoc,
}

impl Operation {
    fn rule(&self) -> Rule {
        operation_rule(&self.about.id).unwrap_or(Rule::Root)
    }
}

impl<S: Clone + Send + Sync + 'static> Api<S> {
    /// An empty API. `section` must be one of the document's tags.
    pub fn section(section: &'static str) -> Api<S> {
        Api {
            section,
            router: Router::new(),
            operations: Vec::new(),
        }
    }

    pub fn get<T: 'static>(
        self,
        path: &str,
        handler: impl Handler<T, S>,
        about: RouteDoc,
    ) -> Api<S> {
        self.route(Method::GET, path, get(handler), about)
    }

    pub fn post<T: 'static>(
        self,
        path: &str,
        handler: impl Handler<T, S>,
        about: RouteDoc,
    ) -> Api<S> {
        self.route(Method::POST, path, post(handler), about)
    }

    pub fn put<T: 'static>(
        self,
        path: &str,
        handler: impl Handler<T, S>,
        about: RouteDoc,
    ) -> Api<S> {
        self.route(Method::PUT, path, put(handler), about)
    }

    pub fn patch<T: 'static>(
        self,
        path: &str,
        handler: impl Handler<T, S>,
        about: RouteDoc,
    ) -> Api<S> {
        self.route(Method::PATCH, path, patch(handler), about)
    }

    pub fn delete<T: 'static>(
        self,
        path: &str,
        handler: impl Handler<T, S>,
        about: RouteDoc,
    ) -> Api<S> {
        self.route(Method::DELETE, path, delete(handler), about)
    }

    /// Adds a route. The function is not generic over the handler, so that it is not compiled once for each route.
    fn route(
        mut self,
        method: Method,
        path: &str,
        mut handler: MethodRouter<S>,
        about: RouteDoc,
    ) -> Api<S> {
        let is_conditional = about.takes_condition() || method == Method::GET;
        // Probes of third parties add their own parameters to the routes outside `/v1`.
        if path.starts_with("/v1/") {
            let known = [&about.needed[..], &about.one_of, &about.query].concat();
            handler = handler.layer(from_fn_with_state(Arc::from(known), decode::parse_query));
        }
        if !is_conditional {
            handler = handler.layer(from_fn(condition::refuse));
        }
        self.router = self.router.route(path, handler);
        self.operations.push(Operation {
            section: self.section,
            method,
            path: path.to_owned(),
            about,
        });
        self
    }

    /// Merges two APIs. Routes added afterwards get the section of `self`.
    pub fn merge(mut self, other: Api<S>) -> Api<S> {
        self.router = self.router.merge(other.router);
        self.operations.extend(other.operations);
        self
    }

    pub fn with_state(self, state: S) -> Api {
        Api {
            section: self.section,
            router: self.router.with_state(state),
            operations: self.operations,
        }
    }
}

impl Api {
    /// The routes alone.
    pub fn into_bare_router(self) -> Router {
        self.router
    }

    /// The routes, plus one that serves the document, and their access rules.
    pub(super) fn into_router(mut self) -> (Router, Rules) {
        let text = "Returns this OpenAPI document.";
        self.operations.push(Operation {
            section: "node",
            method: Method::GET,
            path: PATH.to_owned(),
            about: about("get_openapi", text).returns_any(200, "application/json"),
        });
        let mut rules = Rules::new();
        for operation in &self.operations {
            rules
                .entry(operation.method.clone())
                .or_default()
                .insert(operation.path.clone(), operation.rule());
        }
        let write = move || Bytes::from(document::write(&self.operations).to_string());
        let document = Arc::new(LazyLock::new(write));
        let kind = [(header::CONTENT_TYPE, "application/json")];
        let serve = async move || (kind, Bytes::clone(&document));
        (self.router.route(PATH, get(serve)), rules)
    }
}
