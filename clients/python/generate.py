"""Writes holdfast_client/models.py and operations.py from the OpenAPI document that a node serves.

    python3 clients/python/generate.py target/debug/holdfast

It knows only the parts of JSON Schema that the document uses, and stops at any other, so that no type silently becomes `Any`.
"""

import argparse
import json
import keyword
import re
import sys
import tempfile
import textwrap
import urllib.request
from pathlib import Path
from typing import Any

sys.path.append(str(Path(__file__).resolve().parents[2] / "bench"))

from dev_cluster import dev_cluster, reserved_ports  # noqa: E402

Json = dict[str, Any]

PACKAGE = Path(__file__).parent / "holdfast_client"
HEAD = "# Generated from the OpenAPI document by clients/python/generate.py. Do not edit.\n"
LINE_CHARS_MAX = 140
SCALARS = {"string": "str", "integer": "int", "number": "float", "boolean": "bool", "null": "None"}
JSON = "application/json"


def docstring(text: str, indent: str) -> list[str]:
    text = text.strip().replace("\\", "\\\\").replace('"""', "'''")
    paragraphs = re.split(r"\n\n+", text)
    width = LINE_CHARS_MAX - len(indent) - 6
    wrapped = "\n\n".join(textwrap.fill(paragraph, width, break_on_hyphens=False) for paragraph in paragraphs)
    end = "\n" if "\n" in wrapped else " " * wrapped.endswith('"')
    return textwrap.indent(f'"""{wrapped}{end}"""', indent).splitlines() if text else []


def bracketed(start: str, items: list[str], end: str, indent: str = "") -> list[str]:
    """One line if that fits, and otherwise the items on lines of their own, as many on each as fit."""
    if len(line := f"{indent}{start}{', '.join(items)}{end}") <= LINE_CHARS_MAX:
        return [line]
    lines: list[str] = []
    for item in items:
        if lines and len(lines[-1]) + len(item) + 2 <= LINE_CHARS_MAX:
            lines[-1] += f" {item},"
        else:
            lines.append(f"{indent}    {item},")
    return [indent + start, *lines, indent + end]


def camel_case(name: str) -> str:
    return "".join(word[:1].upper() + word[1:] for word in re.split(r"[\W_]+", name))


class Models:
    """Turns schemas into types. Each is defined after those that it uses, so none needs a forward reference."""

    def __init__(self, schemas: Json) -> None:
        self.schemas = schemas
        self.definitions: dict[str, list[str]] = {}
        self.defined: Json = {}
        # The others are defined when they are used, which leaves out those that are only parts of an `allOf`.
        for name in sorted(schemas.keys() - set(re.findall(r"#/components/schemas/(\w+)", json.dumps(schemas)))):
            self.define(name, schemas[name])

    def define(self, name: str, schema: Json) -> str:
        if self.defined.setdefault(name, schema) != schema:
            raise ValueError(f"two schemas would be named {name}: give one of them another name")
        if name not in self.definitions:
            variants = self.variants(schema)
            if len(variants) > 1:
                names = [self.type_of(variant, name + self.tag(variant, index)) for index, variant in enumerate(variants)]
                self.definitions[name] = bracketed(f"{name}: TypeAlias = Union[", names, "]")
            elif variants[0].get("properties"):
                self.definitions[name] = self.typed_dict(name, variants[0])
            elif "enum" in schema:
                self.definitions[name] = bracketed(f"{name}: TypeAlias = Literal[", [literal(one) for one in schema["enum"]], "]")
            else:
                self.definitions[name] = [f"{name}: TypeAlias = {self.type_of(schema, name + 'Item')}"]
        return name

    def variants(self, schema: Json) -> list[Json]:
        """The alternatives of a schema. `allOf` is multiplied out, because Python has no intersection of types."""
        if alternatives := schema.get("oneOf") or schema.get("anyOf"):
            return [variant for alternative in alternatives for variant in self.variants(alternative)]
        if "allOf" not in schema:
            return [schema]
        merged: list[Json] = [{"description": schema.get("description", ""), "type": "object", "properties": {}, "required": []}]
        for part in schema["allOf"]:
            others = self.variants(self.resolve(part))
            if any(other.get("type") != "object" for other in others):
                raise ValueError(f"a part of `allOf` is not an object: {part}")
            merged = [
                one
                | {"properties": one["properties"] | other.get("properties", {}), "required": one["required"] + other.get("required", [])}
                for one in merged
                for other in others
            ]
        return merged

    def resolve(self, schema: Json) -> Json:
        return self.schemas[schema["$ref"].rpartition("/")[2]] if "$ref" in schema else schema

    def tag(self, variant: Json, index: int) -> str:
        """Names an alternative after its constant field, or else after its only one."""
        fields = variant.get("properties", {})
        names = [field["enum"][0] for field in fields.values() if len(field.get("enum", ())) == 1 and field["enum"] != ["success"]]
        return camel_case(names[0] if names else next(iter(fields)) if len(fields) == 1 else str(index + 1))

    def typed_dict(self, name: str, schema: Json) -> list[str]:
        fields = {}
        for field, value in schema["properties"].items():
            annotation = self.type_of(value, name + camel_case(field))
            fields[field] = annotation if field in schema.get("required", ()) else f"NotRequired[{annotation}]"
        if any(keyword.iskeyword(field) or not field.isidentifier() for field in fields):
            return bracketed(f'{name} = TypedDict("{name}", {{', [f'"{field}": {value}' for field, value in fields.items()], "})")
        lines = [f"class {name}(TypedDict):", *docstring(schema.get("description", ""), "    ")]
        return lines + [f"    {field}: {annotation}" for field, annotation in fields.items()]

    def type_of(self, schema: Json, name: str) -> str:
        """`name` is used if the schema needs a definition and has no name of its own."""
        kind = schema.get("type")
        if "$ref" in schema:
            return self.define(schema["$ref"].rpartition("/")[2], self.resolve(schema))
        if isinstance(kind, list):
            return " | ".join(self.type_of(schema | {"type": one}, name) for one in sorted(kind, key=lambda one: one == "null"))
        if kind == "null":
            return "None"
        if schema.get("properties") or "allOf" in schema:
            return self.define(name, schema)
        if variants := schema.get("oneOf") or schema.get("anyOf"):
            types = [self.type_of(variant, name + self.tag(variant, index)) for index, variant in enumerate(variants)]
            return " | ".join(sorted(dict.fromkeys(types), key=lambda one: one == "None"))
        if "enum" in schema:
            inline = f"Literal[{', '.join(map(literal, schema['enum']))}]"
            return inline if len(inline) <= LINE_CHARS_MAX // 2 else self.define(name, schema)
        if kind == "array" and "prefixItems" in schema:
            return f"list[{self.type_of({'oneOf': schema['prefixItems']}, name)}]"
        if kind == "array":
            return f"list[{self.type_of(schema['items'], name)}]"
        if kind == "object":
            values = schema.get("additionalProperties")
            return f"dict[str, {self.type_of(values, name) if isinstance(values, dict) else 'Any'}]"
        if kind in SCALARS:
            return SCALARS[kind]
        if schema.keys() <= {"description", "example", "examples"}:
            return "Any"
        raise ValueError(f"the schema of {name} is of a kind that the generator does not know: {schema}")

    def source(self) -> str:
        start = '"""The JSON of requests and answers. A newer server may add fields and words, and an older one may lack fields."""\n\n'
        start += "from typing import Any, Literal, NotRequired, TypeAlias, TypedDict, Union\n"
        return HEAD + "\n\n".join([start, *("\n".join(lines) + "\n" for lines in self.definitions.values())])


def literal(value: object) -> str:
    return json.dumps(value) if isinstance(value, str) else repr(value)


def argument_name(parameter: Json) -> str:
    name: str = parameter["name"].lower().removeprefix("holdfast-").removeprefix("x-amz-").replace("-", "_")
    return name + "_" * keyword.iskeyword(name)


def method(models: Models, path: str, verb: str, operation: Json) -> list[str]:
    name = operation["operationId"]

    def annotation(schema: Json, part: str) -> str:
        text = models.type_of(schema, camel_case(f"{name}_{part}"))
        return re.sub(r'"[^"]*"|\w+', lambda word: f"models.{word[0]}" if word[0] in models.definitions else word[0], text)

    segments = re.findall(r"\{(\w+)\}", path)
    parameters = {(one["in"], one["name"]): one for one in operation.get("parameters", ())}
    positional = ["self", *(f"{one}: {annotation(parameters['path', one]['schema'], one)}" for one in segments)]
    keywords: list[str] = []
    sent: dict[str, list[str]] = {"query": [], "header": []}
    notes = [operation["summary"], operation.get("description", "")]
    for (place, wire_name), parameter in parameters.items():
        if place != "path":
            argument, kind = argument_name(parameter), annotation(parameter["schema"], wire_name).removesuffix(" | None")
            keywords.append(f"{argument}: {kind}" + ("" if parameter.get("required") else " | None = None"))
            sent[place].append(f'"{wire_name}": {argument}')

    body, content = [], operation.get("requestBody", {}).get("content", {})
    if JSON in content:
        kind = annotation(content[JSON]["schema"], "body").removesuffix(" | None")
        positional.append(f"body: {kind}" + ("" if operation["requestBody"].get("required") else " | None = None"))
        body = ["json=body"]
    elif content:
        positional.append("body: Body")
        body = ["body=body"]
    # OpenAPI cannot list headers such as `x-amz-meta-*`.
    if sent["header"] and verb in ("put", "post") or body == ["body=body"]:
        keywords.append("headers: Mapping[str, str] | None = None")
        sent["header"].append("**(headers or {})")

    answers = [answer.get("content", {}) for status, answer in operation["responses"].items() if status.startswith("2")]
    is_json = all(answer.keys() == {JSON} for answer in answers)
    result = " | ".join(dict.fromkeys(annotation(answer[JSON]["schema"], "answer") for answer in answers)) if is_json else "Response"

    arguments = [f'"{verb.upper()}"', json.dumps(re.sub(r"\{\w+\}", "{}", path))] + [f"[{', '.join(segments)}]"] * bool(segments)
    prelude = []
    for argument, items in (("query", sent["query"]), ("headers", sent["header"])):
        if len(inline := f"{argument}={{{', '.join(items)}}}") > LINE_CHARS_MAX - 20:
            prelude += bracketed(f"all_{argument} = {{", items, "}", " " * 8)
            arguments.append(f"{argument}=all_{argument}")
        elif items:
            arguments.append(inline)
    return [
        *bracketed(f"def {name}(", positional + ["*"] * bool(keywords) + keywords, f") -> {result}:", " " * 4),
        *docstring("\n\n".join(notes), " " * 8),
        *prelude,
        *bracketed(f"return self.{'_json' if is_json else '_stream'}(Request(", arguments + body, "))", " " * 8),
    ]


def is_for_programs(operation: Json) -> bool:
    """Forms are for browsers, and `put_object` does the same. A grant takes the place of this client's credentials."""
    is_form = operation.get("requestBody", {}).get("content", {}).keys() == {"multipart/form-data"}
    return not is_form and operation["security"] != [{"grant": []}]


def generate(document: Json) -> dict[str, str]:
    """The text of each generated file, by its name."""
    models = Models(document["components"]["schemas"])
    methods = [
        "\n".join(method(models, path, verb, operation)) + "\n"
        for path, item in sorted(document["paths"].items())
        for verb, operation in sorted(item.items())
        if is_for_programs(operation)
    ]
    start = f'''"""One method for each operation of the REST API, named by its `operationId`."""

from collections.abc import Mapping
from typing import Any, Literal

from . import models
from .response import Response
from .transport import Body, Request, Transport

VERSION = "{document["info"]["version"]}"


class Operations(Transport):
'''
    return {"models.py": models.source(), "operations.py": HEAD + start + "\n".join(methods)}


def served_document(binary: str) -> Json:
    """Starts a cluster of one node, and stops it again."""
    with reserved_ports() as port_base, tempfile.TemporaryDirectory() as directory:
        with dev_cluster(binary, Path(directory, "data"), Path(directory, "cluster.env"), 1, port_base):
            direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
            with direct.open(f"http://127.0.0.1:{port_base + 1}/v1/openapi.json", timeout=30) as answer:
                return dict(json.load(answer))


def main() -> None:
    parser = argparse.ArgumentParser(description="Regenerates the types and methods of the Python client.")
    parser.add_argument("binary", help="the program holdfast, as `cargo build` has made it")
    binary = Path(parser.parse_args().binary)
    if not binary.is_file():
        parser.error(f"{binary} does not exist: run `cargo build`, and pass target/debug/holdfast")
    for name, text in generate(served_document(str(binary.resolve()))).items():
        (PACKAGE / name).write_text(text, encoding="utf-8", newline="\n")
        print(f"wrote {PACKAGE / name}")


if __name__ == "__main__":
    main()
