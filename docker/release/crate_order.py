"""Prints the publishable crates of the current workspace, each after its dependencies."""

import json
import subprocess
from graphlib import TopologicalSorter


def main() -> None:
    command = ["cargo", "metadata", "--locked", "--no-deps", "--format-version=1"]
    crates = json.loads(subprocess.check_output(command))["packages"]
    # Cargo drops a development dependency that has no version.
    graph = {
        crate["name"]: [
            dependency["name"]
            for dependency in crate["dependencies"]
            if "path" in dependency and dependency["req"] != "*"
        ]
        for crate in crates
        if crate["publish"] != []
    }
    print(*TopologicalSorter(graph).static_order(), sep="\n")


if __name__ == "__main__":
    main()
