//! Validates project names, which cargo must accept as crate and binary names.

/// Maximum length of a name on crates.io.
const LEN_MAX: usize = 64;

/// Rust keywords, which cannot be crate names.
const KEYWORDS: [&str; 51] = [
    "abstract", "as", "async", "await", "become", "box", "break", "const", "continue", "crate", "do", "dyn",
    "else", "enum", "extern", "false", "final", "fn", "for", "gen", "if", "impl", "in", "let", "loop",
    "macro", "match", "mod", "move", "mut", "override", "priv", "pub", "ref", "return", "self", "static",
    "struct", "super", "trait", "true", "try", "type", "typeof", "unsafe", "unsized", "use", "virtual",
    "where", "while", "yield",
];

/// Names taken by the project's dependencies, the standard library, and cargo's directories.
const TAKEN: [&str; 11] = [
    "alloc",
    "build",
    "core",
    "deps",
    "dunlin",
    "examples",
    "incremental",
    "proc_macro",
    "serde",
    "std",
    "test",
];

/// Validates a name. The error explains why it was rejected.
pub(super) fn check(name: &str) -> Result<(), String> {
    let Some(first) = name.chars().next() else { return Err("it is empty".to_owned()) };
    if name.len() > LEN_MAX {
        return Err(format!("it is longer than {LEN_MAX} characters"));
    }
    if !first.is_ascii_alphabetic() {
        return Err("it must begin with a letter".to_owned());
    }
    if let Some(invalid) = name.chars().find(|c| !c.is_ascii_alphanumeric() && !"-_".contains(*c)) {
        return Err(format!("it contains {invalid:?}; only letters, digits, - and _ are allowed"));
    }

    let as_crate = name.replace('-', "_").to_ascii_lowercase();
    if KEYWORDS.contains(&as_crate.as_str()) {
        return Err("it is a Rust keyword".to_owned());
    }
    if TAKEN.contains(&as_crate.as_str()) || as_crate == "tokio" || as_crate.starts_with("dunlin_") {
        return Err("another crate has this name".to_owned());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_that_cargo_accepts_are_accepted() {
        for name in ["pond-chat", "Pond_2", "p", "dunlins", "matching"] {
            assert_eq!(check(name), Ok(()), "{name}");
        }
    }

    #[test]
    fn names_that_cargo_rejects_are_rejected_with_the_reason() {
        let long = "p".repeat(65);
        let cases = [
            ("", "empty"),
            ("2pond", "begin with a letter"),
            ("-pond", "begin with a letter"),
            ("pond chat", "' '"),
            ("té", "'é'"),
            ("po/nd", "'/'"),
            ("match", "keyword"),
            ("dunlin", "has this name"),
            ("dunlin-cli", "has this name"),
            ("tokio", "has this name"),
            (long.as_str(), "longer"),
        ];
        for (name, reason) in cases {
            let fault = check(name).unwrap_err();
            assert!(fault.contains(reason), "{name}: {fault}");
        }
    }
}
