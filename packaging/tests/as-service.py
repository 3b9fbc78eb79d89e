"""Runs a command under a systemd unit's filters of system calls, address families and /proc, without systemd.

Usage: python packaging/tests/as-service.py UNIT COMMAND...   as root of new user, mount and PID namespaces
"""

import ctypes
import errno
import os
import re
import socket
import subprocess
import sys
from pathlib import Path

ALLOW = 0x7FFF0000
FAIL_WITH = 0x50000
EQUAL = 4
MASKED_EQUAL = 7
PROT_WRITE_AND_EXEC = 6
PROT_EXEC = 4
FAMILIES = 64

seccomp = ctypes.CDLL("libseccomp.so.2")
seccomp.seccomp_init.restype = ctypes.c_void_p


class Condition(ctypes.Structure):
    _fields_ = (("argument", ctypes.c_uint), ("operator", ctypes.c_int), ("a", ctypes.c_uint64), ("b", ctypes.c_uint64))


def calls_of(name: str) -> set[str]:
    """Expands a group such as `@system-service`."""
    if not name.startswith("@"):
        return {name}

    listing = subprocess.check_output(["systemd-analyze", "syscall-filter", name], text=True)
    return {call for member in re.findall(r"^ +(@?[\w-]+)$", listing, re.MULTILINE) for call in calls_of(member)}


def load(default: int, rules: list[tuple[int, str, Condition | None]]) -> None:
    context = ctypes.c_void_p(seccomp.seccomp_init(default))
    for action, name, condition in rules:
        number = seccomp.seccomp_syscall_resolve_name(name.encode())
        if number >= 0:
            conditions = (0, None) if condition is None else (1, ctypes.byref(condition))
            seccomp.seccomp_rule_add_array(context, action, number, *conditions)

    if seccomp.seccomp_load(context) != 0:
        sys.exit("cannot load the filter")


def main(unit: str, command: list[str]) -> None:
    def values(key: str) -> list[str]:
        return re.findall(rf"^{key}=(.*)", unit, re.MULTILINE)

    allowed: set[str] = set()
    for line in values("SystemCallFilter"):
        calls = {call for name in line.lstrip("~").split() for call in calls_of(name)}
        allowed = allowed - calls if line.startswith("~") else allowed | calls

    options = ["hidepid=invisible", *(f"subset={subset}" for subset in values("ProcSubset") if subset != "all")]
    subprocess.check_call(["mount", "-t", "proc", "-o", ",".join(options), "proc", "/proc"])

    families = {getattr(socket, name) for line in values("RestrictAddressFamilies") for name in line.split()}
    denied: list[tuple[int, str, Condition | None]] = [
        (FAIL_WITH | errno.EAFNOSUPPORT, "socket", Condition(0, EQUAL, family))
        for family in range(FAMILIES)
        if family not in families
    ]
    if values("MemoryDenyWriteExecute") == ["yes"]:
        for call, flags in (("mmap", PROT_WRITE_AND_EXEC), ("mprotect", PROT_EXEC)):
            denied.append((FAIL_WITH | errno.EPERM, call, Condition(2, MASKED_EQUAL, flags, flags)))

    load(ALLOW, denied)
    load(FAIL_WITH | errno.EPERM, [(ALLOW, call, None) for call in allowed])
    os.execvp(command[0], command)


if __name__ == "__main__":
    main(Path(sys.argv[1]).read_text(), sys.argv[2:])
