//! Parses URLs: percent-encoded binary keys and query parameters.
//!
//! An unknown or repeated parameter is rejected, so that a misspelt `?revison=` does not silently return the wrong
//! data.

use super::error::ApiError;
use super::reference::{Parameter, Values};
use axum::extract::{FromRequestParts, Request, State};
use axum::middleware::Next;
use axum::response::Response;
use http::request::Parts;
use http::{Method, Uri};
use percent_encoding::percent_decode;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;

/// Default page size.
const LIMIT_DEFAULT: u64 = 1000;
const LIMIT_MAX: u64 = 10_000;

/// The page size.
pub const LIMIT: Parameter = Parameter::new(
    "limit",
    Values::Number(1, LIMIT_MAX),
    "Maximum number of entries per page. Default: 1000.",
);

/// The pagination cursor.
pub const AFTER: Parameter = Parameter::new(
    "after",
    Values::Text,
    "Start after this entry. The `next` URL of a response sets it for the next page.",
);

/// The read consistency.
pub const CONSISTENCY: Parameter = Parameter::new(
    "consistency",
    Values::Word(&["linearizable", "serializable"]),
    "`linearizable` (the default) sees every acknowledged write; `serializable` reads this member's possibly stale state.",
);

/// The percent-decoded key after `route_prefix` in the path. Slashes need no escaping.
pub fn key_of(uri: &Uri, route_prefix: &str) -> Result<Vec<u8>, ApiError> {
    let encoded = uri.path().strip_prefix(route_prefix).unwrap_or_default();
    if encoded.is_empty() {
        return Err(ApiError::bad_request(
            "the key is empty",
            "write the key after /v1/kv/, percent-encoded; list keys with /v1/kv?prefix=",
        ));
    }
    decode(encoded)
}

/// Percent-decodes into bytes. A `%` that starts no escape is refused: guessing would change the key.
fn decode(encoded: &str) -> Result<Vec<u8>, ApiError> {
    let bytes = encoded.as_bytes();
    let broken = bytes.iter().enumerate().any(|(at, byte)| {
        let digit = |offset: usize| bytes.get(at + offset).is_some_and(u8::is_ascii_hexdigit);
        *byte == b'%' && !(digit(1) && digit(2))
    });
    if broken {
        return Err(ApiError::bad_request(
            format!("bad percent-encoding in {encoded:?}"),
            "write a literal percent sign as %25",
        ));
    }
    Ok(percent_decode(bytes).collect())
}

/// Middleware that refuses a query with other parameters than the `known` ones, and keeps it for the handler.
pub(super) async fn parse_query(
    State(known): State<Arc<[Parameter]>>,
    mut request: Request,
    next: Next,
) -> Result<Response, ApiError> {
    if request.uri().query().is_some() {
        let query = Query::parse_for(request.method(), request.uri(), &known)?;
        request.extensions_mut().insert(query);
    }
    Ok(next.run(request).await)
}

/// The decoded query of one request. As an extractor, it holds only parameters that the route's description names.
#[derive(Clone, Debug, Default)]
pub struct Query {
    values: BTreeMap<String, Vec<Vec<u8>>>,
}

impl<S: Sync> FromRequestParts<S> for Query {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Query, Infallible> {
        Ok(parts.extensions.remove().unwrap_or_default())
    }
}

impl Query {
    /// Parses `name=value` pairs (`+` is a space, as in forms); only `known` ones, each at most once unless it is a
    /// list.
    pub fn parse(uri: &Uri, known: &[Parameter]) -> Result<Query, ApiError> {
        Query::parse_for(&Method::GET, uri, known)
    }

    /// Like [`Query::parse`]. A `method` that changes something also refuses a flag such as `all=`, which a script
    /// sends for `all=$UNSET`, and which must not delete everything.
    fn parse_for(method: &Method, uri: &Uri, known: &[Parameter]) -> Result<Query, ApiError> {
        let mut values = BTreeMap::<String, Vec<Vec<u8>>>::new();
        for pair in uri
            .query()
            .unwrap_or_default()
            .split('&')
            .filter(|pair| !pair.is_empty())
        {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let name = String::from_utf8_lossy(&decode(name)?).into_owned();
            let Some(parameter) = known.iter().find(|known| known.name == name) else {
                let names: Vec<&str> = known.iter().map(|known| known.name).collect();
                let hint = match known {
                    [] => "this route takes no parameters".to_owned(),
                    _ => format!("this route takes: {}", names.join(", ")),
                };
                return Err(ApiError::bad_request(
                    format!("unknown parameter {name:?}"),
                    hint,
                ));
            };
            let is_blank = value.is_empty() && pair.ends_with('=');
            if is_blank && matches!(parameter.values, Values::Flag) && !method.is_safe() {
                return Err(invalid_value(*parameter, b"", "true or false".to_owned()));
            }
            let value = decode(&value.replace('+', " "))?;
            let given = values.entry(name.clone()).or_default();
            given.push(value);
            if given.len() > 1 && !matches!(parameter.values, Values::List(_)) {
                return Err(ApiError::bad_request(
                    format!("parameter {name} is given twice"),
                    "give each parameter once",
                ));
            }
        }
        Ok(Query { values })
    }

    /// The raw bytes of a parameter.
    pub fn bytes(&self, parameter: Parameter) -> Option<&[u8]> {
        self.all(parameter).first().map(Vec::as_slice)
    }

    /// Every value of a parameter, in order.
    pub fn all(&self, parameter: Parameter) -> &[Vec<u8>] {
        self.values.get(parameter.name).map_or(&[], Vec::as_slice)
    }

    /// A parameter as text, with invalid UTF-8 replaced.
    pub fn text(&self, parameter: Parameter) -> Option<String> {
        let bytes = self.bytes(parameter)?;
        Some(String::from_utf8_lossy(bytes).into_owned())
    }

    /// A whole number within the bounds of the parameter.
    pub fn number(&self, parameter: Parameter) -> Result<Option<u64>, ApiError> {
        let Some(value) = self.bytes(parameter) else {
            return Ok(None);
        };
        let Values::Number(min, max) = parameter.values else {
            unreachable!("{} is read as a number", parameter.name);
        };
        let digits = std::str::from_utf8(value)
            .ok()
            .filter(|text| text.bytes().all(|byte| byte.is_ascii_digit()));
        match digits.and_then(|text| text.parse::<u64>().ok()) {
            Some(number) if (min..=max).contains(&number) => Ok(Some(number)),
            _ => Err(invalid_value(
                parameter,
                value,
                format!("a whole number from {min} to {max}"),
            )),
        }
    }

    /// The page size.
    pub fn limit(&self) -> Result<usize, ApiError> {
        let limit = self.number(LIMIT)?.unwrap_or(LIMIT_DEFAULT);
        Ok(usize::try_from(limit).expect("bounded by LIMIT_MAX above"))
    }

    /// `?name`, `?name=true`, `?name=1` are true; `false`, `0` and absence are false.
    pub fn flag(&self, parameter: Parameter) -> Result<bool, ApiError> {
        match self.bytes(parameter) {
            None | Some(b"false" | b"0") => Ok(false),
            Some(b"" | b"true" | b"1") => Ok(true),
            Some(other) => Err(invalid_value(parameter, other, "true or false".to_owned())),
        }
    }

    /// `?consistency=`: whether the read may be answered locally, without asking the leader.
    pub fn serializable(&self) -> Result<bool, ApiError> {
        match self.bytes(CONSISTENCY) {
            None | Some(b"linearizable") => Ok(false),
            Some(b"serializable") => Ok(true),
            Some(other) => {
                let allowed = "linearizable (the default) or serializable".to_owned();
                Err(invalid_value(CONSISTENCY, other, allowed))
            }
        }
    }
}

fn invalid_value(parameter: Parameter, value: &[u8], allowed: String) -> ApiError {
    let (name, value) = (parameter.name, String::from_utf8_lossy(value));
    ApiError::bad_request(
        format!("parameter {name} is {value:?}"),
        format!("{name} is {allowed}"),
    )
}

/// Every value of `name` in the query of a health route. As in etcd, unknown parameters are ignored and may repeat,
/// because third-party probes add their own.
pub fn lenient_values<'a>(uri: &'a Uri, name: &'a str) -> impl Iterator<Item = &'a str> {
    uri.query()
        .unwrap_or_default()
        .split('&')
        .filter_map(move |pair| {
            let (found, value) = pair.split_once('=').unwrap_or((pair, ""));
            (found == name).then_some(value)
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn uri(text: &str) -> Uri {
        text.parse().expect("a URI of the test table")
    }

    #[test]
    fn keys_of_any_bytes_are_decoded() {
        let cases: [(&str, &[u8]); 6] = [
            ("/v1/kv/a", b"a"),
            ("/v1/kv/a/b", b"a/b"),
            ("/v1/kv/a%2Fb", b"a/b"),
            ("/v1/kv/%00%ff", b"\0\xff"),
            ("/v1/kv/a+b", b"a+b"),
            ("/v1/kv/100%25", b"100%"),
        ];
        for (path, key) in cases {
            assert_eq!(key_of(&uri(path), "/v1/kv/").expect(path), key, "{path}");
        }
    }

    #[test]
    fn malformed_keys_are_rejected() {
        for path in [
            "/v1/kv/",
            "/v1/kv/%",
            "/v1/kv/%4",
            "/v1/kv/%zz",
            "/v1/kv/a%2",
        ] {
            assert_eq!(
                key_of(&uri(path), "/v1/kv/").expect_err(path).code(),
                "bad_request",
                "{path}"
            );
        }
    }

    const PREFIX: Parameter = Parameter::new("prefix", Values::Text, "");
    const COUNT: Parameter = Parameter::new("count", Values::Number(2, 10), "");
    const RAW: Parameter = Parameter::new("raw", Values::Flag, "");
    const QUIET: Parameter = Parameter::new("quiet", Values::Flag, "");

    #[test]
    fn queries_are_read_by_name() {
        let query = Query::parse(
            &uri("/x?prefix=a+b%2B&limit=7&raw&quiet=0"),
            &[PREFIX, LIMIT, RAW, QUIET],
        );
        let query = query.expect("a good query");
        assert_eq!(query.bytes(PREFIX), Some(&b"a b+"[..]));
        assert_eq!(query.limit().expect("in range"), 7);
        assert_eq!(query.number(COUNT).expect("absent"), None);
        assert!(query.flag(RAW).expect("a flag"));
        assert!(!query.flag(QUIET).expect("a flag"));
        assert!(!query.serializable().expect("the default"));
    }

    #[test]
    fn invalid_queries_are_rejected() {
        let known = [COUNT, RAW, CONSISTENCY];
        for text in [
            "/x?cuont=3",
            "/x?count=3&count=4",
            "/x?count=%f",
            "/x?%ff=1",
        ] {
            assert!(Query::parse(&uri(text), &known).is_err(), "{text}");
        }
        for text in [
            "/x?count=-1",
            "/x?count=1",
            "/x?count=11",
            "/x?count=+3",
            "/x?count=%2b3",
            "/x?count=",
            "/x?count=1e3",
            "/x?count=99999999999999999999",
        ] {
            let query = Query::parse(&uri(text), &known).expect(text);
            assert!(query.number(COUNT).is_err(), "{text}");
        }
        let query =
            Query::parse(&uri("/x?raw=maybe&consistency=strong"), &known).expect("known names");
        assert!(query.flag(RAW).is_err());
        assert!(query.serializable().is_err());
    }

    #[test]
    fn flag_of_a_change_needs_a_value_after_its_equals_sign() {
        for (text, is_accepted) in [
            ("raw", true),
            ("raw=true", true),
            ("prefix=", true),
            ("raw=", false),
            ("%72aw=", false),
            ("prefix=a&raw=", false),
        ] {
            let (uri, known) = (uri(&format!("/x?{text}")), [PREFIX, RAW]);
            assert_eq!(
                Query::parse_for(&Method::DELETE, &uri, &known).is_ok(),
                is_accepted,
                "{text}"
            );
            assert!(Query::parse(&uri, &known).is_ok(), "a read of {text}");
        }
    }

    #[test]
    fn health_queries_allow_repeated_and_unknown_parameters() {
        let uri = uri("/health?x=1&exclude=NOSPACE&exclude=CORRUPT&verbose");
        assert_eq!(
            lenient_values(&uri, "exclude").collect::<Vec<_>>(),
            ["NOSPACE", "CORRUPT"]
        );
        assert_eq!(lenient_values(&uri, "verbose").count(), 1);
        assert_eq!(lenient_values(&uri, "absent").count(), 0);
    }
}
