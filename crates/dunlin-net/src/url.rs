//! Redacts URLs for errors, logs and other output.

/// The placeholder for a secret.
const MASK: &str = "***";

/// Redacts a URL's username, password, fragment and query values. The URL may be malformed, as when reporting
/// a parse error. Most other strings, such as `ann@example.com`, are left unchanged.
///
/// ```
/// assert_eq!(dunlin_net::masked_url("http://ann:secret@app/a?key=secret"), "http://***@app/a?key=***");
/// ```
#[must_use]
pub fn masked_url(url: &str) -> String {
    let scheme_len = match url.split_once("://") {
        Some((name, _)) if !name.contains([':', '/', '?', '@']) => name.len() + "://".len(),
        _ => 0,
    };
    let (scheme, rest) = url.split_at(scheme_len);

    let has_scheme = !scheme.is_empty();
    let (login, rest) = match login_len(rest).map(|len| rest.split_at(len)) {
        Some((login, rest)) if has_scheme || login.contains(':') => (MASK, rest),
        _ => ("", rest),
    };
    let rest = match rest.split_once('#') {
        Some((before, _)) if has_scheme => before,
        _ => rest,
    };
    match rest.split_once('?') {
        Some((path, query)) => format!("{scheme}{login}{path}?{}", masked_query(query)),
        None => format!("{scheme}{login}{rest}"),
    }
}

/// Redacts the values in a query string. Base64 ends with `=`, so a name without a value could be a key, and
/// is masked too.
#[must_use]
pub fn masked_query(query: &str) -> String {
    let masked = |pair: &str| match pair.trim_end_matches('=').split_once('=') {
        Some((name, _)) => format!("{name}={MASK}"),
        None if pair.is_empty() => String::new(),
        None => MASK.to_owned(),
    };
    query.split('&').map(masked).collect::<Vec<_>>().join("&")
}

/// Returns the length of the username and password that follow a URL's scheme.
fn login_len(rest: &str) -> Option<usize> {
    let authority = rest.split(['/', '?', '#']).next().unwrap_or_default();
    if authority.contains('@') {
        return rest.split('?').next()?.rfind('@');
    }
    // A password with a slash ends the authority early, where it looks like a malformed port.
    let (_, port) = authority.rsplit_once(':')?;
    let is_port = port.ends_with(']') || port.parse::<u32>().is_ok();
    if is_port { None } else { rest.rfind('@') }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn url_keeps_its_host_its_path_and_the_names_of_its_query() {
        for (url, shown) in [
            ("http://ann:secret@app:8000/a/?code=secret&b=1", "http://***@app:8000/a/?code=***&b=***"),
            ("https://secret@app/?c2VjcmV0==", "https://***@app/?***"),
            ("http://ann:se/c?r@et@app/", "http://***@app/"),
            ("http://ann:a@b/secret@app/?key=a@secret", "http://***@app/?key=***"),
            ("ws://app/#secret", "ws://app/"),
            ("ann:secret@app:8000", "***@app:8000"),
            ("ann:secret@app/?next=http://a", "***@app/?next=***"),
        ] {
            assert_eq!(masked_url(url), shown);
        }
    }

    #[test]
    fn text_without_secrets_stays_as_it_is() {
        for text in ["", "https://a:8443/token@a.example", "http://[::1]/@a", "ann@example.com", "#1?"] {
            assert_eq!(masked_url(text), text);
        }
    }
}
