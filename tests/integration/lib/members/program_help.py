"""What pgregent and pgregentctl offer, as their own --help lists it."""
import functools
import re
import subprocess

from basics.util import program


@functools.cache
def help_of(name: str, command: str = "") -> str:
    return subprocess.run([program(name), *command.split(), "--help"], capture_output=True, text=True, timeout=60, check=True).stdout


def commands_of(name: str) -> list[str]:
    return re.findall(r"(?m)^  ([a-z][a-z-]*) ", help_of(name).split("\nOptions:")[0])


def actions_of(name: str, command: str) -> list[str]:
    """The words between braces in the usage line, such as those of backup."""
    found = re.search(r"\{([a-z|-]+)\}", help_of(name, command).splitlines()[0])
    return found.group(1).split("|") if found else []


def options_of(name: str, command: str = "") -> dict[str, list[str]]:
    """Each option by its long name if it has one, with the values that it allows; no values means any, or none."""
    lines = re.findall(r"(?m)^  (?:-\w, )?(--?[\w-]+)(.*)", help_of(name, command).split("\nOptions:")[-1])
    return {option: found.group(1).split("|") if (found := re.search(r"\(([a-z-]+(?:\|[a-z-]+)+)\)$", rest)) else []
            for option, rest in lines if option != "--help"}
