//! Finds the files that `dunlin new` has put outside the copy, and that an update of the copy leaves behind.
//! They are among the user's own files, and no record tells whether they were edited, so they're only named.

use std::fs;
use std::path::Path;

use super::FILES;
use super::origin::checksum;

/// Files that templates copy from one directory of the source.
struct Export {
    source: &'static str,
    /// The directories of a project that can have them.
    folders: &'static [&'static str],
    /// Without this file, a directory's other files are the user's own.
    main_file: &'static str,
    /// The endings of the files' names.
    suffixes: &'static [&'static str],
}

const EXPORTS: [Export; 2] = [
    Export {
        source: "clients/web",
        folders: &["page", "public", "src/main/resources/static", "third-party/dunlin-client"],
        main_file: "dunlin.js",
        suffixes: &[".js", ".d.ts"],
    },
    Export {
        source: "crates/dunlin-scripts/js",
        folders: &["."],
        main_file: "dunlin.d.ts",
        suffixes: &["dunlin.d.ts"],
    },
];

/// Returns a note that lists the current project's outdated files, and their replacements in `copy`.
pub(super) fn note(copy: &Path) -> Option<String> {
    let mut lines = Vec::new();
    for export in &EXPORTS {
        for folder in export.folders {
            let names = export.outdated_in(Path::new(folder));
            if !names.is_empty() {
                let source = copy.join(export.source);
                lines.push(format!("  {folder}/ from {}/: {}", source.display(), names.join(", ")));
            }
        }
    }

    let title = "other copies of dunlin's files differ from this version; update them yourself:";
    (!lines.is_empty()).then(|| format!("{title}\n{}", lines.join("\n")))
}

impl Export {
    fn outdated_in(&self, folder: &Path) -> Vec<&'static str> {
        if !folder.join(self.main_file).is_file() {
            return Vec::new();
        }

        let prefix = format!("{}/", self.source);
        let files = FILES.iter().filter_map(|(path, text)| Some((path.strip_prefix(&prefix)?, text)));
        let differs = |name: &str, text: &str| {
            fs::read(folder.join(name)).is_ok_and(|found| checksum(&found) != checksum(text.as_bytes()))
        };
        files
            .filter(|(name, text)| self.includes(name) && differs(name, text))
            .map(|(name, _)| name)
            .collect()
    }

    fn includes(&self, name: &str) -> bool {
        self.suffixes.iter().any(|suffix| name.ends_with(suffix))
    }
}
