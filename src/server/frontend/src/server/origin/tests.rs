use super::*;

fn check(
    origins: &Origins,
    method: Method,
    given: &[(&'static str, &str)],
) -> Result<Cors, OriginError> {
    let mut headers = HeaderMap::new();
    for (name, value) in given {
        headers.insert(*name, HeaderValue::try_from(*value).expect("a header"));
    }
    origins.check_request(&method, &Uri::from_static("/v3/kv/put"), &headers, false)
}

#[test]
fn cross_site_writes_are_rejected() {
    let host = ("host", "10.0.0.1:8971");
    let cases: [(&[(&'static str, &str)], bool); 12] = [
        (&[], true),
        (&[host], true),
        (&[(SITE, "same-origin"), ("origin", "http://a.proxy")], true),
        (&[(SITE, "none")], true),
        (&[(SITE, "cross-site")], false),
        (&[(SITE, "same-site")], false),
        (&[host, ("origin", "http://10.0.0.1:8971")], true),
        (&[host, ("origin", "http://10.0.0.1:8972")], false),
        (&[host, ("origin", "http://10.0.0.1")], false),
        (&[host, ("origin", "https://10.0.0.1:8971.evil")], false),
        (&[host, ("origin", "null")], false),
        (&[("origin", "http://10.0.0.1:8971")], false),
    ];
    let origins = Origins::default();
    for (given, is_own) in cases {
        let expected = if is_own {
            Ok(Cors::NotNeeded)
        } else {
            Err(OriginError::Page)
        };
        assert_eq!(check(&origins, Method::POST, given), expected, "{given:?}");
        let reading = check(&origins, Method::GET, given);
        assert_eq!(reading, Ok(Cors::NotNeeded), "{given:?}");
    }
}

#[test]
fn rebindable_hosts_are_rejected_on_loopback() {
    let origins = Origins::of(&Config {
        allowed_origins: vec!["https://center.example:8443".to_owned()],
        ..Config::default()
    });
    let known = [
        "127.0.0.1:8871",
        "[::1]:8871",
        "10.1.2.3",
        "localhost:8871",
        "localhost.",
        "eu.localhost:1",
        "center:8871",
        "Center.Example",
    ];
    let unknown = [
        "evil.example:8871",
        "localhost.evil.example",
        "127.0.0.1.evil.example",
        "a b",
    ];
    for host in known {
        let cors = check(&origins, Method::GET, &[("host", host)]);
        assert_eq!(cors, Ok(Cors::NotNeeded), "{host}");
    }
    for host in unknown {
        // The browser treats this page as same-origin.
        let origin = format!("http://{host}");
        let given = [("host", host), ("origin", &origin)];
        for method in [Method::GET, Method::POST] {
            let refused = check(&origins, method, &given);
            assert_eq!(refused, Err(OriginError::Name(host.to_owned())));
        }
    }
    let beyond = Origins::of(&Config {
        addr: [0, 0, 0, 0].into(),
        ..Config::default()
    });
    assert!(check(&beyond, Method::GET, &[("host", "center.example")]).is_ok());
}

#[test]
fn allowed_origin_gets_cors_headers() {
    let origins = Origins {
        allowed: vec!["https://admin.example".to_owned()],
        is_local: true,
        is_plain: true,
    };
    let origin = HeaderValue::from_static("https://admin.example");
    let given = [
        ("host", "localhost:8871"),
        ("origin", "https://admin.example"),
        (SITE, "cross-site"),
    ];
    let cors = check(&origins, Method::POST, &given).expect("it may");
    assert_eq!(cors, Cors::Allowed(origin.clone()));
    let mut response = Response::new(());
    cors.add_cors_headers(&mut response);
    let allowed =
        |response: &Response<()>| response.headers()["access-control-allow-origin"].clone();
    assert_eq!(allowed(&response), origin);
    let asked = [&given[..], &[("access-control-request-method", "PUT")]].concat();
    let preflight = check(&origins, Method::OPTIONS, &asked).expect("it may");
    assert!(preflight.is_preflight() && !cors.is_preflight());
    let mut response = Response::new(());
    preflight.add_cors_headers(&mut response);
    assert_eq!(allowed(&response), origin);
    assert!(
        response
            .headers()
            .contains_key("access-control-allow-methods")
    );
    let other = [
        ("host", "localhost:8871"),
        ("origin", "https://admin.example:8443"),
    ];
    assert_eq!(
        check(&origins, Method::POST, &other),
        Err(OriginError::Page)
    );
    let mut response = Response::new(());
    Cors::NotNeeded.add_cors_headers(&mut response);
    assert!(response.headers().is_empty());
}

#[test]
fn only_browsers_need_a_trusted_name_on_other_addresses() {
    let origins = Origins {
        is_plain: true,
        ..Origins::default()
    };
    let language = ("accept-language", "*");
    for (given, is_refused) in [
        (&[("user-agent", "curl/8")][..], false),
        (
            &[("user-agent", "node"), language, ("sec-fetch-mode", "cors")],
            false,
        ),
        (
            &[("user-agent", "Mozilla/5.0 (Windows NT) PowerShell/7.4")],
            false,
        ),
        (&[("user-agent", "node"), language], true),
        (&[("user-agent", "Mozilla/5.0")], true),
        (&[("origin", "http://other.example:8971")], true),
    ] {
        let at = |host| check(&origins, Method::GET, &[given, &[("host", host)]].concat());
        assert_eq!(at("other.example:8971").is_err(), is_refused, "{given:?}");
        assert!(at("10.0.0.1:8971").is_ok(), "{given:?}");
    }
}
