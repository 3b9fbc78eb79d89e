//! What the proxy variables mean. No test opens a connection.

use std::process::Command;

use super::*;

type Variables<'a> = [(&'a str, &'a str)];

fn route(variables: &Variables<'_>, uri: &str) -> Result<Option<Route>, ProxyError> {
    let proxies = Proxies::from_variables(|name| {
        let found = variables.iter().find(|(each, _)| *each == name);
        found.map(|(_, value)| (*value).to_owned()).ok_or(VarError::NotPresent)
    });
    proxies.route(&ConnKey::of(&uri.parse().unwrap()).unwrap())
}

/// Returns the proxy's host, `direct`, or the name of the variable that is at fault.
fn destination(variables: &Variables<'_>, uri: &str) -> String {
    match route(variables, uri) {
        Ok(Some(route)) => route.uri.host().unwrap().to_owned(),
        Ok(None) => "direct".to_owned(),
        Err(ProxyError::Variable { name, .. }) => name.to_owned(),
        Err(error) => panic!("{error} names no variable"),
    }
}

#[test]
fn most_specific_variable_decides_even_if_it_is_invalid() {
    for (variables, expected) in [
        (&[][..], "direct"),
        (&[("HTTPS_PROXY", "htp://a")], "direct"),
        (&[("HTTP_PROXY", "a"), ("http_proxy", "b"), ("ALL_PROXY", "htp://c")], "a"),
        (&[("HTTP_PROXY", ""), ("all_proxy", "c")], "c"),
        (&[("HTTP_PROXY", ""), ("http_proxy", "b"), ("all_proxy", "c")], "b"),
        (&[("http_proxy", "htp://b"), ("ALL_PROXY", "c")], "http_proxy"),
        (&[("ALL_PROXY", "htp://c")], "ALL_PROXY"),
        (&[("HTTP_PROXY", "htp://a"), ("no_proxy", "far.test")], "direct"),
        (&[("HTTP_PROXY", "a"), ("NO_PROXY", ""), ("no_proxy", "far.test")], "direct"),
    ] {
        assert_eq!(destination(variables, "http://far.test/"), expected, "{variables:?}");
    }
}

#[test]
fn cgi_program_rejects_only_the_variable_that_its_client_can_set() {
    let variables = [("HTTP_PROXY", "a"), ("HTTPS_PROXY", "b"), ("REQUEST_METHOD", "GET")];
    let expected = ProxyError::Variable { name: "HTTP_PROXY", source: Box::new(ProxyError::Cgi) };
    assert_eq!(route(&variables, "http://far.test/").unwrap_err(), expected);
    assert_eq!(destination(&variables, "https://far.test/"), "b");
}

#[test]
fn no_proxy_matches_subdomains_ports_and_addresses() {
    for (list, uri, expected) in [
        ("corp.test", "http://corp.test/", "direct"),
        ("corp.test", "http://API.corp.test/", "direct"),
        ("corp.test", "http://mycorp.test/", "proxy"),
        (".corp.test", "http://corp.test/", "proxy"),
        ("*.corp.test", "http://api.corp.test/", "direct"),
        ("api.test:8080", "http://api.test:8080/", "direct"),
        ("api.test:8080", "http://api.test/", "proxy"),
        ("api.test:80", "http://api.test/", "direct"),
        ("*", "http://10.0.0.1/", "direct"),
        ("a.test, 10.0.0.0/8", "http://10.2.3.4/", "direct"),
        ("[fd00::1]:8080", "http://[fd00:0::1]:8080/", "direct"),
        ("0.1", "http://10.0.0.1/", "proxy"),
    ] {
        assert_eq!(
            destination(&[("HTTP_PROXY", "proxy"), ("NO_PROXY", list)], uri),
            expected,
            "{list}: {uri}"
        );
    }
}

#[test]
fn proxies_of_the_environment_are_not_used_for_the_local_machine() {
    let own = Proxies::default().http("http://proxy.test:3128").unwrap();
    for (uri, expected) in [
        ("http://127.0.0.1:8080/", "direct"),
        ("http://127.9.9.9/", "direct"),
        ("http://[::1]:8080/", "direct"),
        ("http://LOCALHOST/", "direct"),
        ("http://example.test/", "proxy"),
        ("http://localhost.example.test/", "proxy"),
        ("http://10.0.0.1/", "proxy"),
    ] {
        assert_eq!(destination(&[("HTTP_PROXY", "proxy")], uri), expected, "{uri}");
        assert!(own.route(&ConnKey::of(&uri.parse().unwrap()).unwrap()).unwrap().is_some(), "{uri}");
    }
}

#[test]
fn variable_that_is_not_unicode_is_invalid() {
    let proxies = Proxies::from_variables(|name| match name {
        "HTTP_PROXY" => Err(VarError::NotUnicode("secret".into())),
        _ => Err(VarError::NotPresent),
    });
    let key = ConnKey::of(&Uri::from_static("http://far.test/")).unwrap();
    let expected = ProxyError::Variable { name: "HTTP_PROXY", source: Box::new(ProxyError::Malformed) };
    assert_eq!(proxies.route(&key).unwrap_err(), expected);
}

const HOSTS: &str = "corp.test corp.test:8080 api.corp.test API.Corp.test:443 mycorp.test corp.test. test \
    10.0.0.1 10.0.0.1:8080 11.0.0.1 [fd00::1] [fd00:0::1]:8080 [fd01::1] [::ffff:10.0.0.1] \
    localhost a.localhost 127.0.0.2:8080 [::1] [::ffff:127.0.0.1]";

const ENTRIES: &str = "* *:80 *. . corp.test .corp.test *.corp.test *corp.test CORP.test corp.test. test \
    corp.test:80 corp.test:080 corp.test:443 .corp.test:443 corp.test: corp.test:x :80 http://corp.test \
    10.0.0.1 10.0.0.1:8080 10.0.0.0/8 10.9.9.9/8 10.0.0.0/33 10.0.0.0/8:80 10.* 0.1 0.0.0.0/0 \
    fd00::1 [fd00::1] [fd00::1]:8080 [fd00::1]: fd00::/16 FD00::1 ::/0 ::ffff:10.0.0.1 [corp.test]:80";

/// Returns environments in which each variable is absent, empty or set, and others with seeded host lists.
fn environments() -> Vec<Vec<(&'static str, String)>> {
    let mut random = fastrand::Rng::with_seed(1);
    let mut environments = Vec::new();
    for _ in 0..200 {
        let variables = [
            ("HTTP_PROXY", "a:3128"),
            ("http_proxy", "http://b"),
            ("HTTPS_PROXY", "socks5://ann:secret@c"),
            ("https_proxy", "https://d/"),
            ("NO_PROXY", "corp.test"),
            ("no_proxy", "10.0.0.0/8"),
            ("REQUEST_METHOD", "GET"),
        ];
        let choose = |(name, value): (_, &str)| {
            Some((name, [None, Some(""), Some(value)][random.usize(..3)]?.to_owned()))
        };
        environments.push(variables.into_iter().filter_map(choose).collect());
    }

    let entries: Vec<_> = ENTRIES.split_whitespace().collect();
    let mut lists: Vec<_> = entries.iter().map(|entry| (*entry).to_owned()).collect();
    for _ in 0..100 {
        let separator = [",", " , ", ",,", " ", ";"][random.usize(..5)];
        lists.push(random.choose_multiple(entries.iter().copied(), 3).join(separator));
    }
    for list in lists {
        environments.push(vec![("HTTP_PROXY", "a".into()), ("HTTPS_PROXY", "b".into()), ("NO_PROXY", list)]);
    }
    environments
}

#[test]
#[ignore = "needs Go: runs alone"]
fn variables_mean_what_they_mean_in_go() {
    let directory = tempfile::tempdir().unwrap();
    let program = directory.path().join("go-proxy");
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/../../interop/go-proxy");
    let mut build = Command::new("go");
    build.args(["build", "-C", source, "-buildvcs=false", "-o"]).arg(&program);
    assert!(build.status().unwrap().success());

    let with_schemes = |host| [format!("http://{host}/"), format!("https://{host}/")];
    let uris: Vec<_> = HOSTS.split_whitespace().flat_map(with_schemes).collect();
    for environment in environments() {
        let variables: Vec<_> = environment.iter().map(|(name, value)| (*name, value.as_str())).collect();
        let output = Command::new(&program).args(&uris).env_clear().envs(variables.clone()).output().unwrap();
        let of_go = String::from_utf8(output.stdout).unwrap();
        assert_eq!(of_go.lines().count(), uris.len());

        for (uri, expected) in uris.iter().zip(of_go.lines()) {
            let ours = if route(&variables, uri).is_ok() { &destination(&variables, uri) } else { "error" };
            assert_eq!(ours, expected, "{uri} with {variables:?}");
        }
    }
}
