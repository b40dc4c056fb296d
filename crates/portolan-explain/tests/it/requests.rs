use portolan_explain::HttpRequest;

use crate::fixtures::get;

#[test]
fn an_invalid_url_gets_its_cause() {
    let long = format!("http://a/{}", "x".repeat(20_000));
    let cases = [
        ("shop/cart", "must start with http://"),
        ("http://a/b c", "character 11 must be percent-encoded"),
        ("http:///x", "no valid host"),
        ("http://user@a/", "no valid host"),
        ("http://a:65536/", "invalid port"),
        (&long, "longer than 16 KiB"),
    ];
    for (url, cause) in cases {
        let error = HttpRequest::new(url).unwrap_err().to_string();
        assert!(error.contains(cause) && error.len() < 200, "{error}");
    }
}

#[test]
fn a_header_or_method_that_no_client_sends_is_an_error() {
    for (name, value) in [
        ("a b", "1"),
        (":path", "/"),
        ("a", "1\r\nb: 2"),
        ("host", "a/b"),
    ] {
        assert!(get("/").with_header(name, value).is_err(), "{name}");
    }
    assert!(
        get("/")
            .with_header("Host", "a")
            .unwrap()
            .with_header("host", "b")
            .is_err()
    );
    assert!(get("/").with_method("GET /").is_err());
    assert!(get("/").with_connect_to("other:80:10.0.0.1:1").is_err());
}

#[test]
fn the_curl_command_sends_the_request_as_it_is() {
    let request = get("/a/../[b]?c=$(d)#e")
        .with_header("X-A", "it's")
        .unwrap();
    let request = request
        .with_header_line("x-b;")
        .unwrap()
        .with_connect_to("::[::1]:8080")
        .unwrap();
    assert_eq!(
        request.to_string(),
        r"curl --path-as-is -g --connect-to '::[::1]:8080' -H 'x-a: it'\''s' -H 'x-b;' 'http://shop/a/../[b]?c=$(d)'"
    );
}
