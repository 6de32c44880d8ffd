#!/usr/bin/env bash
# The SBOM is valid CycloneDX, identifies the binary, and lists the same third-party code as NOTICE.txt.
# shellcheck source=common.sh
. "$(dirname "$0")/common.sh"

"$root/docker/packages/notice.sh" "$(uname -m)" >notice
"$OX_CACHE/release/bin/python" - "$OX_RELEASE/oxkeeper-$version-linux-$(uname -m).cdx.json" "$binary" <<'END'
import hashlib, json, pathlib, re, sys
from cyclonedx.schema import SchemaVersion
from cyclonedx.validation.json import JsonStrictValidator

text = pathlib.Path(sys.argv[1]).read_text()
error = JsonStrictValidator(SchemaVersion.V1_5).validate_str(text)
assert error is None, error
sbom = json.loads(text)
program = sbom["metadata"]["component"]
assert program["hashes"][0]["content"] == hashlib.sha256(pathlib.Path(sys.argv[2]).read_bytes()).hexdigest()

components = {component["name"]: component for component in sbom["components"]}
listed = {(it["name"], it["version"]) for it in sbom["components"] if not it["name"].startswith(("ox-", "oxkeeper-"))}
noticed = set(re.findall(r"^======== (.+) v?(\d\S*): ", pathlib.Path("notice").read_text(), re.MULTILINE))
assert listed == noticed, listed ^ noticed
assert "GNU C Library" in components and "proptest" not in components
assert components["tokio"]["purl"] == "pkg:cargo/tokio@" + components["tokio"]["version"]

graph = {entry["ref"]: entry["dependsOn"] for entry in sbom["dependencies"]}
assert components["mio"]["bom-ref"] in graph[components["tokio"]["bom-ref"]]
assert set().union(*graph.values()) == {component["bom-ref"] for component in sbom["components"]}
END
