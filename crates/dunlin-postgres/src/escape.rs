//! Hides the characters of a migration that an application's tools would interpret. Does no I/O.
//!
//! Even inside SQL strings, Knex takes `?` for a parameter, SQLAlchemy `:name`, and Python's drivers `%`. A
//! backslash or backtick breaks the string literal into which a user pastes the SQL. Some tools strip
//! comments, even from a function's body, and Git may check the file out with CRLF line ends. PostgreSQL
//! undoes all of this before it runs the migration, so the schema is exactly that of the file.

const ESCAPES: [(char, &str); 5] =
    [('%', "<percent>"), ('?', "<question>"), (':', "<colon>"), ('\\', "<backslash>"), ('`', "<tick>")];

/// Stands for the two hyphens that start a comment.
const DASHES: &str = "<dashes>";

/// Returns a PL/pgSQL statement that runs `statements`.
pub(crate) fn escaped_block(statements: &str) -> String {
    let mut expression =
        format!("$escaped$ DO $block$ BEGIN\n\n{}\nEND $block$ $escaped$", escape(statements));
    for (character, name) in ESCAPES {
        assert!(!statements.contains(name), "a migration must not contain {name}");
        expression = format!("replace({expression},\n    '{name}', chr({}))", u32::from(character));
    }

    assert!(!statements.contains(DASHES), "a migration must not contain {DASHES}");
    expression = format!("replace({expression},\n    '{DASHES}', repeat('-', 2))");
    format!("EXECUTE replace({expression},\n    chr(13), '');")
}

fn escape(statements: &str) -> String {
    let mut escaped = String::new();
    let mut characters = statements.chars().peekable();
    while let Some(character) = characters.next() {
        // Casts and assignments stay readable, because no tool takes them for parameters.
        let precedes_name = characters.peek().is_some_and(|next| next.is_alphanumeric() || *next == '_');
        let is_safe_colon = character == ':' && (escaped.ends_with(':') || !precedes_name);

        match ESCAPES.iter().find(|(special, _)| *special == character) {
            Some((_, name)) if !is_safe_colon => escaped.push_str(name),
            _ => escaped.push(character),
        }
    }
    escaped.replace("--", DASHES)
}

#[cfg(test)]
mod tests {
    use crate::migrations_sql;

    #[test]
    fn the_printed_sql_has_nothing_that_a_tool_or_a_string_literal_interprets() {
        for line in migrations_sql().replace("::", "").lines() {
            for special in ["?", "%", "\\", "`", "${", "#{", "\"\"\""] {
                assert!(!line.contains(special), "{line}");
            }
            assert!(line.starts_with("-- ") || !line.contains("--"), "{line}");
            for rest in line.split(':').skip(1) {
                assert!(!rest.starts_with(|first: char| first.is_alphanumeric() || first == '_'), "{line}");
            }
        }
    }
}
