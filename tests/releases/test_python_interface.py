"""A program that ran with a released Python client still runs.

`python-client.txt` has a line for each public name of the last release, with the facts that a program may rely on. Each
must still hold, and no call may require more. Run this file to print today's list.
"""

import inspect
import re
import shutil
import subprocess
import sys
import types
import typing
from pathlib import Path

CLIENT = Path(__file__).parents[2] / "clients/python"
RELEASED = Path(__file__).with_name("python-client.txt")
PROTOCOL_METHODS = ("__init__", "__iter__", "__enter__", "__exit__")


def alternatives(annotation):
    """Spells each member of a union or literal apart, so that a later release may add one."""
    origin, arguments = typing.get_origin(annotation), typing.get_args(annotation)
    if origin is typing.Literal:
        return list(map(repr, arguments))
    inner = [name for argument in arguments for name in alternatives(argument)]
    if origin in (typing.Union, types.UnionType, typing.NotRequired):
        return inner
    if origin:
        return [f"{origin.__name__}[{name}]" for name in inner]
    return ["None" if annotation is types.NoneType else getattr(annotation, "__name__", str(annotation))]


def function_facts(function):
    signature = inspect.signature(function)
    yield "returns " + "|".join(sorted(alternatives(signature.return_annotation)))
    for position, (name, parameter) in enumerate(signature.parameters.items()):
        if name == "self" or parameter.kind in (parameter.VAR_POSITIONAL, parameter.VAR_KEYWORD):
            continue
        yield from (f"{name}: {kind}" for kind in alternatives(parameter.annotation))
        if parameter.kind != parameter.KEYWORD_ONLY:
            yield f"{name} at {position}"
        if parameter.default is parameter.empty:
            yield f"requires {name}"


def models_in(annotation):
    """The models that a value of this type can contain."""
    if typing.is_typeddict(annotation):
        return {annotation}.union(*map(models_in, annotation.__annotations__.values()))
    return set().union(*map(models_in, typing.get_args(annotation)))


def interface(package):
    facts, sent = {}, set()
    for name in package.__all__:
        if not inspect.isclass(item := getattr(package, name)):
            continue
        bases = [base.__name__ for base in item.__mro__ if base.__name__ in (*package.__all__, "Exception")]
        attributes = [*getattr(item, "__dataclass_fields__", ()), *re.findall(r"self\.(\w+) =", inspect.getsource(item))]
        facts[name] = [f"is {base}" for base in bases] + [f"has {field}" for field in attributes if not field.startswith("_")]
        for method, function in inspect.getmembers(item, lambda member: inspect.isfunction(member) or inspect.ismethod(member)):
            if not method.startswith("_") or method in PROTOCOL_METHODS:
                facts[f"{name}.{method}"] = list(function_facts(function))
                sent.update(*(models_in(parameter.annotation) for parameter in inspect.signature(function).parameters.values()))
    for name, item in vars(package.models).items():
        if typing.is_typeddict(item):
            fields = [f"{field}: {kind}" for field, annotation in item.__annotations__.items() for kind in alternatives(annotation)]
            verb = "requires" if item in sent else "has"
            facts[f"models.{name}"] = fields + [f"{verb} {field}" for field in item.__required_keys__]
        elif typing.get_origin(item):
            facts[f"models.{name}"] = alternatives(item)
    return facts


def parsed(text):
    return {name: set(facts) for name, *facts in (line.split("; ") for line in text.splitlines())}


def breaks(directory):
    """A process of its own imports the package, so that changed copies of it can be judged, too."""
    today = parsed(subprocess.check_output([sys.executable, __file__, directory], text=True))
    found = []
    for name, released in parsed(RELEASED.read_text()).items():
        now = today.get(name, set())
        found += [f"{name} lost `{fact}`" for fact in released - now if not fact.startswith("requires ")]
        found += [f"{name} now {fact}" for fact in now - released if fact.startswith("requires ")]
    return sorted(found)


def test_the_released_interface_still_holds():
    assert breaks(CLIENT) == [], "keep what was released, and add a new method or an optional field instead"


def test_planted_breaks_are_found_and_additions_pass(tmp_path: Path):
    package = shutil.copytree(CLIENT / "holdfast_client", tmp_path / "holdfast_client", ignore=shutil.ignore_patterns("__pycache__"))
    for file, old, new in [
        ("operations", "def live(", "def alive("),
        ("operations", "def ready(self", "def ready(self, needed: int, optional: int = 0"),
        ("client", "bucket: str, key: str", "key: str, bucket: str"),
        ("models", "keep_days: NotRequired[int | None]", "keep_days: int | None"),
        ("models", "has_gaps: bool", "gaps: bool"),
        ("response", "self.context =", "self._context ="),
    ]:
        path = package / f"{file}.py"
        path.write_text(path.read_text().replace(old, new, 1))
    assert breaks(tmp_path) == [
        "Client.live lost `returns Healthy`",
        "Client.read_siblings lost `bucket at 1`",
        "Client.read_siblings lost `key at 2`",
        "Client.ready now requires needed",
        "Response lost `has context`",
        "models.AuditOptions now requires keep_days",
        "models.AuditPage lost `has has_gaps`",
        "models.AuditPage lost `has_gaps: bool`",
    ]


if __name__ == "__main__":
    sys.path.insert(0, sys.argv[1] if sys.argv[1:] else str(CLIENT))
    import holdfast_client

    for public_name, its_facts in sorted(interface(holdfast_client).items()):
        print(public_name, *sorted(set(its_facts)), sep="; ")
