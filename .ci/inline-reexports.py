"""Copies the items that one crate re-exports from another into its rustdoc JSON: inline-reexports.py FILE OTHER

cargo-semver-checks reads one crate at a time, so it would report an item that has moved to another crate as missing.
"""

import json
import sys
from pathlib import Path
from typing import Any

# The keys whose numbers are IDs of items, alone or in a list.
ID_KEYS = {"id", "items", "impls", "fields", "variants", "implementations", "tuple"}


def shifted(value: Any, offset: int, is_id: bool = False) -> Any:
    """Returns a part of the JSON with `offset` added to each ID in it."""
    if isinstance(value, list):
        return [shifted(item, offset, is_id) for item in value]
    if isinstance(value, dict):
        return {key: {} if key == "links" else shifted(item, offset, key in ID_KEYS) for key, item in value.items()}
    return value + offset if is_id and isinstance(value, int) else value


def inline(crate: dict[str, Any], other: dict[str, Any]) -> None:
    """Adds the items of `other` to `crate`, and points its re-exports at them."""
    offset = max(map(int, [*crate["index"], *crate["paths"]])) + 1
    moved = {tuple(path["path"]): int(key) + offset for key, path in other["paths"].items() if path["crate_id"] == 0}
    for item in crate["index"].values():
        # The tool treats a plain type alias as a re-export too.
        aliased = item["inner"].get("type_alias", {}).get("type")
        use = aliased.get("resolved_path") if isinstance(aliased, dict) else item["inner"].get("use")
        target = crate["paths"].get(str(use["id"])) if use else None
        if use and target:
            use["id"] = moved.get(tuple(target["path"]), use["id"])

    for key, item in other["index"].items():
        copy = shifted(item, offset)
        # Only the re-exports may lead to these items, so the other crate's root becomes a plain module.
        if int(key) == other["root"]:
            copy["inner"]["module"]["is_crate"] = False
        crate["index"][str(int(key) + offset)] = copy
    for key, path in other["paths"].items():
        crate["paths"][str(int(key) + offset)] = path


def main() -> None:
    file, other = map(Path, sys.argv[1:])
    crate = json.loads(file.read_text())
    inline(crate, json.loads(other.read_text()))
    file.write_text(json.dumps(crate))


if __name__ == "__main__":
    main()
