//! The OpenAPI description of one route.

use super::Parameter;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use utoipa::ToSchema;

/// Schemas by component name.
pub type Schemas = BTreeMap<String, Value>;

/// The description of one route. The rest is derived from its path, method and access rule.
#[must_use]
pub struct RouteDoc {
    /// The unique operation id.
    pub id: String,
    /// The description. Its first sentence is the summary.
    pub text: String,
    /// Required query parameters.
    pub needed: Vec<Parameter>,
    /// Query parameters of which exactly one is required; the example uses the first.
    pub(crate) one_of: Vec<Parameter>,
    pub query: Vec<Parameter>,
    pub headers: Vec<Parameter>,
    /// Route-specific descriptions of path parameters, each with an example.
    pub path: Vec<(Parameter, &'static str)>,
    pub body: Option<Body>,
    /// Status, media type and schema.
    pub responses: Vec<(u16, &'static str, Value)>,
    /// Error statuses beyond the common ones.
    pub failures: Vec<u16>,
    pub(crate) schemas: Schemas,
    /// [`refer`] for each type that the route names. Their schemas take megabytes, so they are built on demand.
    pub types: Vec<fn(&mut Schemas) -> Value>,
}

/// A request body.
pub struct Body {
    pub media_type: &'static str,
    pub schema: Value,
    pub text: &'static str,
    pub required: bool,
    pub example: Option<Value>,
}

/// Starts a description.
pub fn about(id: impl Into<String>, text: impl Into<String>) -> RouteDoc {
    RouteDoc {
        id: id.into(),
        text: text.into(),
        needed: Vec::new(),
        one_of: Vec::new(),
        query: Vec::new(),
        headers: Vec::new(),
        path: Vec::new(),
        body: None,
        responses: Vec::new(),
        failures: Vec::new(),
        schemas: Schemas::new(),
        types: Vec::new(),
    }
}

impl RouteDoc {
    /// Adds optional query parameters.
    pub fn query(mut self, parameters: &[Parameter]) -> RouteDoc {
        self.query.extend(parameters);
        self
    }

    /// Adds required query parameters.
    pub fn needs(mut self, parameters: &[Parameter]) -> RouteDoc {
        self.needed.extend(parameters);
        self
    }

    /// Adds query parameters of which exactly one is required; the example uses the first.
    pub fn needs_one_of(mut self, parameters: &[Parameter]) -> RouteDoc {
        self.one_of.extend(parameters);
        self
    }

    pub fn headers(mut self, parameters: &[Parameter]) -> RouteDoc {
        self.headers.extend(parameters);
        self
    }

    /// Overrides the description of a path parameter.
    pub fn path(mut self, parameter: Parameter, example: &'static str) -> RouteDoc {
        self.path.push((parameter, example));
        self
    }

    /// A required JSON body. `hint` is the hint for an invalid body; its first JSON value is the example.
    pub fn takes<T: ToSchema>(mut self, hint: &'static str) -> RouteDoc {
        self.body = Some(Body {
            media_type: "application/json",
            schema: self.schema::<T>(),
            text: hint,
            required: true,
            example: example(hint),
        });
        self
    }

    /// Like `takes`, for an optional body.
    pub fn may_take<T: ToSchema>(self, hint: &'static str) -> RouteDoc {
        let mut about = self.takes::<T>(hint);
        about.body = about.body.map(|body| Body {
            required: false,
            ..body
        });
        about
    }

    /// A body of any bytes.
    pub(crate) fn takes_bytes(mut self, text: &'static str) -> RouteDoc {
        self.body = Some(Body {
            media_type: "application/octet-stream",
            schema: json!({}),
            text,
            required: false,
            example: None,
        });
        self
    }

    /// A JSON response.
    pub fn returns<T: ToSchema>(mut self, status: u16) -> RouteDoc {
        let schema = self.schema::<T>();
        self.returns_schema(status, schema)
    }

    /// A JSON response with this schema.
    pub fn returns_schema(mut self, status: u16, schema: Value) -> RouteDoc {
        self.responses.push((status, "application/json", schema));
        self
    }

    /// Registers a schema that no type describes, and returns a `$ref` to it.
    pub fn define(&mut self, name: &str, schema: Value) -> Value {
        register(&mut self.schemas, name.to_owned(), schema);
        reference(name)
    }

    /// A response of one `T`, or a page of them in the field `list`.
    pub fn returns_one_or_page<T: ToSchema>(mut self, list: Option<&str>) -> RouteDoc {
        let Some(name) = list else {
            return self.returns::<T>(200);
        };
        let one = self.schema::<T>();
        let schema = json!({
            "type": "object",
            "required": [name, "next", "revision"],
            "properties": {
                name: { "type": "array", "items": one },
                "next": { "type": ["string", "null"], "description": "URL of the next page." },
                "revision": { "type": "integer", "format": "uint64" },
            },
        });
        self.responses.push((200, "application/json", schema));
        self
    }

    /// A response described only by its media type.
    pub fn returns_any(mut self, status: u16, media_type: &'static str) -> RouteDoc {
        let schema = if media_type.starts_with("text/") {
            json!({ "type": "string" })
        } else {
            json!({})
        };
        self.responses.push((status, media_type, schema));
        self
    }

    /// Adds error statuses beyond the common ones.
    pub fn fails(mut self, statuses: &[u16]) -> RouteDoc {
        self.failures.extend(statuses);
        self
    }

    /// Whether the handler reads `If-Match`.
    pub(crate) fn takes_condition(&self) -> bool {
        self.headers.iter().any(|header| header.name == "if-match")
    }

    /// Refers to the schema of a type.
    fn schema<T: ToSchema>(&mut self) -> Value {
        self.types.push(refer::<T>);
        reference(&T::name())
    }
}

/// Registers the schemas of a type and its dependencies, and returns a `$ref` to it.
pub fn refer<T: ToSchema>(schemas: &mut Schemas) -> Value {
    let mut found = vec![(T::name().into_owned(), T::schema())];
    T::schemas(&mut found);
    for (name, schema) in found {
        let schema = serde_json::to_value(schema).expect("a schema is JSON");
        register(schemas, name, schema);
    }
    reference(&T::name())
}

fn reference(name: &str) -> Value {
    json!({ "$ref": format!("#/components/schemas/{name}") })
}

/// Registers a schema.
///
/// # Panics
/// If two different schemas have the same name.
pub fn register(schemas: &mut Schemas, name: String, schema: Value) {
    let known = schemas.entry(name).or_insert_with(|| schema.clone());
    assert_eq!(*known, schema, "two schemas of one name");
}

/// The first JSON in a hint.
fn example(hint: &str) -> Option<Value> {
    let starts = hint.match_indices('{').map(|(at, _)| &hint[at..]);
    let mut parsed = starts.filter_map(|text| {
        let mut values = serde_json::Deserializer::from_str(text).into_iter::<Value>();
        values.next()?.ok()
    });
    parsed.next()
}
