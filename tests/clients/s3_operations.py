"""The operations of AWS's model of S3 with their inputs, and what the table in docs/reference/s3.md says of them."""

import re
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import parse_qsl
from xml.etree import ElementTree

from botocore.model import OperationModel, Shape
from s3_probes import BASE_INPUTS, MODEL, OMITTED, PAST, VALID_VALUES, Inputs

KEPT, WITHOUT_EFFECT, REFUSED = "kept", "without effect", "refused"
EVERY_OPERATION = "every operation"


def read_table() -> dict[str, dict[str, str]]:
    """For each operation that has a row, the verdicts by item: `name`, `name*` or `name=value`."""
    page = (Path(__file__).resolve().parents[2] / "docs/reference/s3.md").read_text()
    text, named_lists = page.split("<!-- table begins -->")[1].split("<!-- table ends -->")[0].strip().split("\n\n")
    for line in named_lists.splitlines():
        text = text.replace(*line.removeprefix("- ").split(": "))
    rows = text.splitlines()
    table: dict[str, dict[str, str]] = {}
    for row in rows[2:]:
        names, *cells = (re.findall("`(.*?)`", cell) for cell in row.split("|")[1:-1])
        columns = zip(cells, (KEPT, WITHOUT_EFFECT, REFUSED), strict=True)
        table |= dict.fromkeys(names or [row.split("|")[1].strip()], {item: said for cell, said in columns for item in cell})
    return table


def wire_name(name: str) -> str:
    return name.lstrip("?").rpartition("/")[2]


def leaves(name: str, shape: Shape) -> Iterator[tuple[str, list[str]]]:
    """The inputs in a member of the model, each with the values to try."""
    if shape.type_name == "structure":
        for child, member in shape.members.items():
            yield from leaves(f"{name}/{member.serialization.get('name', child)}", member)
    elif shape.type_name == "list":
        is_wrapped = name.startswith("/") and not shape.serialization.get("flattened")
        yield from leaves(f"{name}/{shape.member.serialization.get('name')}" if is_wrapped else name, shape.member)
    elif shape.type_name == "map":
        yield f"{name}probe", ["1"]
    elif shape.type_name != "blob" and not shape.serialization.get("xmlAttribute"):
        by_type = {"boolean": ["true", "false"], "timestamp": [PAST]}.get(shape.type_name)
        yield name, getattr(shape, "enum", None) or by_type or [VALID_VALUES.get(name, "1")]


@dataclass(eq=False)
class Operation:
    name: str
    method: str
    path: str
    # The inputs by which a server tells this operation from others, with valid values.
    required: dict[str, str]
    inputs: dict[str, list[str]]

    @staticmethod
    def of(model: OperationModel) -> "Operation":
        path, _, query = model.http["requestUri"].partition("?")
        required = {f"?{name}": value for name, value in parse_qsl(query, keep_blank_values=True)}
        inputs: dict[str, list[str]] = {}
        for member, shape in model.input_shape.members.items():
            place, name = shape.serialization.get("location"), shape.serialization.get("name", member)
            if place != "uri":
                name = {None: f"/{name}", "querystring": f"?{name}"}.get(place, name.lower())
                inputs |= leaves(name, shape)
                if place and member in model.input_shape.required_members:
                    required[name] = VALID_VALUES.get(name, "1")
        return Operation(model.name, model.http["method"], path, {**required, **BASE_INPUTS.get(model.name, {})}, inputs)

    def verdict(self, name: str, value: str) -> str | None:
        """What the table says of an input. An XML element is refused if its parent is."""
        parent, name = name.rpartition("/")[0], wire_name(name)
        if parent and self.verdict(parent, "") == REFUSED:
            return REFUSED
        by_method = [row for title, row in TABLE.items() if title.startswith("every ") and self.method in title]
        for row in (TABLE[self.name], *by_method, TABLE[EVERY_OPERATION]):
            prefixes = [item for item in row if item.endswith("*") and name.startswith(item[:-1])]
            for item in (f"{name}={value}", name, *sorted(prefixes, key=len, reverse=True)):
                if item in row:
                    return row[item]
            if any(item.startswith(f"{name}=") for item in row):
                return REFUSED
        return None

    def listed_values(self, name: str) -> list[str]:
        start = wire_name(name) + "="
        return [item.removeprefix(start) for item in TABLE[self.name] | TABLE[EVERY_OPERATION] if item.startswith(start)]

    def foreign_inputs(self) -> dict[str, list[str]]:
        """The inputs of other operations, but for those that turn this one into another."""
        others = [other for other in OPERATIONS if (other.method, other.path) == (self.method, self.path)]
        routes = [{name for name in other.required if name[0] == "?" or name == "x-amz-copy-source"} for other in others]
        own = routes[others.index(self)]
        names = ALL_INPUTS.keys() - self.inputs.keys() - own
        # HTTP lets a server ignore its own headers, so these count only where the table has them.
        names = {name for name in names if name.startswith(("?", "x-amz-")) or self.verdict(name, "")}
        return {name: ALL_INPUTS[name] for name in sorted(names) if own | {name} not in routes}


def document(inputs: Inputs) -> bytes:
    if "/Policy" in inputs:
        return inputs["/Policy"].encode()
    top = ElementTree.Element("top")
    for path in (name for name in inputs if name.startswith("/") and inputs[name] != OMITTED):
        element = top
        for tag in path.split("/")[1:]:
            child = element.find(tag)
            element = ElementTree.SubElement(element, tag) if child is None else child
        element.text = inputs[path]
    return b"".join(map(ElementTree.tostring, top))


TABLE = read_table()
MODELS = [MODEL.operation_model(name) for name in MODEL.operation_names]
# A deprecated operation is the same request as its successor.
OPERATIONS = [Operation.of(model) for model in MODELS if not model.deprecated]
ALL_INPUTS = {
    name: values[:1]
    for operation in OPERATIONS
    for name, values in ({name: [value] for name, value in operation.required.items()} | operation.inputs).items()
    if not name.startswith("/")
} | {"if-range": [PAST], "content-range": ["bytes 0-9/99"]}
