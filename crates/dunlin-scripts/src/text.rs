//! Searches a project's source text for what is gone once its types are stripped.

/// Whether the project declares this class as `abstract`, and no concrete one with the same name.
pub(crate) fn is_abstract(class: &str, texts: &[&str]) -> bool {
    let mut is_declared = false;
    for line in texts.iter().flat_map(|text| text.lines()).filter(|line| line.contains(class)) {
        // A declaration starts its line, unlike one that a comment mentions.
        let words =
            line.split([' ', '\t', '<', '{']).filter(|word| !["", "export", "default"].contains(word));
        match words.take(3).collect::<Vec<_>>()[..] {
            ["abstract", "class", name] if name == class => is_declared = true,
            ["class", name, ..] if name == class => return false,
            _ => {}
        }
    }
    is_declared
}

/// Whether the project refers to a member, as in `this.name` or `room["name"]`.
pub(crate) fn refers_to(member: &str, texts: &[&str]) -> bool {
    texts.iter().any(|text| {
        text.match_indices(member).any(|(start, _)| {
            let is_whole = !text[start + member.len()..].starts_with(char::is_alphanumeric);
            is_whole && text[..start].ends_with(['.', '"', '\''])
        })
    })
}
