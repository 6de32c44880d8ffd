"""Puts the program into the wheel.

Cargo builds it, unless OXKEEPER_WHEEL_BIN names one. For a wheel that others get,
OXKEEPER_WHEEL_PLATFORM is its platform tag, and OXKEEPER_WHEEL_NOTICE a file with the licences of
what the program contains.
"""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sysconfig
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface


class ProgramHook(BuildHookInterface):  # type: ignore[type-arg]  # Differs between versions.
    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        program = os.environ.get("OXKEEPER_WHEEL_BIN") or self._build()
        if not (os.path.isfile(program) and os.access(program, os.X_OK)):
            raise SystemExit(f"OXKEEPER_WHEEL_BIN: {program} is no program")
        here = sysconfig.get_platform().replace("-", "_").replace(".", "_")
        build_data["tag"] = f"py3-none-{os.environ.get('OXKEEPER_WHEEL_PLATFORM') or here}"
        build_data["pure_python"] = False
        build_data["shared_scripts"][os.path.abspath(program)] = "oxkeeper"
        if notice := os.environ.get("OXKEEPER_WHEEL_NOTICE"):
            build_data["force_include"][notice] = "oxkeeper/NOTICE.txt"

    def _build(self) -> str:
        if not shutil.which("cargo"):
            raise SystemExit(
                "There is no cargo in PATH to build the server. Install Rust, or a wheel of "
                "Oxkeeper, or name a built server in OXKEEPER_WHEEL_BIN."
            )
        command = ["cargo", "build", "--profile", "quick", "--locked", "-p", "oxkeeper"]
        command.append("--message-format=json-render-diagnostics")
        messages = subprocess.check_output(command, cwd=self.root).splitlines()
        programs = [json.loads(message).get("executable") for message in messages]
        return next(str(program) for program in programs if program)
