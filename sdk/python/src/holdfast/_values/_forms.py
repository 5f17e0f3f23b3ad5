"""The JSON forms of Python values, and the comparison of a value with what its form decodes to."""

import base64
import dataclasses
import enum
import functools
import json
import math
from collections import deque
from collections.abc import Callable, Iterator, Mapping
from typing import Any, Literal, NamedTuple, get_origin

import pydantic
import pydantic_core
from pydantic.fields import FieldInfo

from . import _standard_types
from ._json import Path, Unstorable

TAG = "$holdfast"
UNSET = "$holdfast_unset"  # lists the fields of a model that hold their defaults because nobody set them
PURE_FACTORIES = (list, dict, set, frozenset, tuple, str, int, float, bool, bytes, deque)
_JSON_TYPES = (str, int, float, bool, type(None), list, dict)
_SEQUENCES = (list, tuple, deque)
_MAX_NESTING = 200


class _Converter(NamedTuple):
    name: str
    encode: Callable[[Any], Any]
    decode: Callable[[Any], Any]


converters: dict[type, _Converter] = {}
_decoders: dict[str, Callable[[Any], Any]] = {"bytes": base64.b64decode, **_standard_types.DECODERS}


def register_converter[T](
    cls: type[T], encode: Callable[[T], Any], decode: Callable[[Any], T], *, name: str | None = None
) -> None:
    """Let instances of `cls` and its subclasses be inputs, requests and results, alone or inside other values.

    `encode` returns a storable value, and `decode` must restore the instance from it. `name`, by default that of the
    class, is stored with each value, so keep it while such runs exist. The registration applies to the whole process:
    make it at import time, in workers and clients. Raises ValueError if another class has the name.
    """
    name = name or cls.__name__
    if name in _decoders and not (cls in converters and converters[cls].name == name):
        raise ValueError(f'a converter named "{name}" is already registered; pass another name')
    converters[cls], _decoders[name] = _Converter(name, encode, decode), decode


def _converter(value: object) -> _Converter | None:
    return next((converters[cls] for cls in type(value).__mro__ if cls in converters), None) if converters else None


def revive(value: Any) -> Any:
    """Replace tagged objects with the bytes or converted instances that they stand for."""
    if isinstance(value, dict):
        if value.keys() == {TAG, "value"} and isinstance(value[TAG], str):
            if value[TAG] not in _decoders:
                raise ValueError(f'no converter named "{value[TAG]}" is registered in this process')
            try:
                return _decoders[value[TAG]](revive(value["value"]))
            except (ArithmeticError, AttributeError, LookupError, TypeError) as error:
                if value[TAG] not in _standard_types.DECODERS:
                    raise
                raise ValueError(f'the value with the tag "{value[TAG]}" is malformed') from error
        return {key: revive(item) for key, item in value.items()}
    return [revive(item) for item in value] if isinstance(value, list) else value


def unmarked(value: Any, *, omit: bool) -> Any:
    """Remove the UNSET lists from a JSON value, and with `omit` the fields that they name."""
    if isinstance(value, dict):
        listed = value.get(UNSET)
        dropped = [UNSET, *(listed if omit else ())] if isinstance(listed, list) else []
        return {key: unmarked(item, omit=omit) for key, item in value.items() if key not in dropped}
    return [unmarked(item, omit=omit) for item in value] if isinstance(value, list) else value


def without_iterators(value: Any, depth: int = 0) -> Any:
    """Replace iterators with lists, because a value may be encoded more than once."""
    if depth < _MAX_NESTING and not _converter(value):
        if type(value) is dict:
            return {key: without_iterators(item, depth + 1) for key, item in value.items()}
        if type(value) in (list, tuple):
            return type(value)(without_iterators(item, depth + 1) for item in value)
        if isinstance(value, Iterator):
            return list(value)
    return value


def _is_secret(value: object) -> bool:
    return hasattr(type(value), "get_secret_value")


def _is_dataclass(value: object) -> bool:
    return dataclasses.is_dataclass(type(value))


def _input_path(name: str, field: FieldInfo, config: Mapping[str, Any]) -> list[str]:
    alias = field.validation_alias if config.get("validate_by_alias", True) else None
    for choice in alias.choices if isinstance(alias, pydantic.AliasChoices) else [alias]:
        path = choice.path if isinstance(choice, pydantic.AliasPath) else [choice]
        if all(isinstance(part, str) for part in path):
            return [str(part) for part in path]
    return [name]


def _is_default(field: FieldInfo, value: object) -> bool:
    factory: Any = field.default_factory
    if factory is not None and factory not in PURE_FACTORIES:
        return False
    default = field.default if factory is None else factory()
    return type(default) is type(value) and (default == value) is True


@functools.lru_cache(maxsize=1024)
def _serialized_fields(cls: type[pydantic.BaseModel]) -> frozenset[str]:
    """Return the fields for which the model defines its own JSON form."""
    names = {name for d in cls.__pydantic_decorators__.field_serializers.values() for name in d.info.fields}
    custom = (pydantic.PlainSerializer, pydantic.WrapSerializer, pydantic.EncodedBytes, pydantic.EncodedStr)
    return frozenset(
        name
        for name, field in cls.model_fields.items()
        if names & {name, "*"} or any(isinstance(m, custom) or type(m).__name__ == "Json" for m in field.metadata)
    )


@dataclasses.dataclass(frozen=True)
class Form:
    """One way to write values as JSON. Calling it raises Unstorable."""

    aliases: Literal["serialization", "validation"] = "serialization"
    unset: Literal["keep", "mark", "omit_defaults", "omit"] = "keep"
    """Of unset fields, "omit_defaults" keeps those that the receiver would fill with another value.
    "mark" keeps all, for readers that do not know the model, and lists the others under UNSET."""
    secrets: Literal["reveal", "mask", "refuse"] = "reveal"
    tags: bool = True
    """Whether the receiver is this SDK, which can revive binary data and converted instances."""
    typed: bool = False
    """Whether values of the standard library are tagged too."""

    def __call__(self, value: Any, path: Path = ()) -> Any:
        if type(value) in (str, int, bool) or value is None:
            return value
        if len(path) > _MAX_NESTING:
            raise Unstorable(path[:8], "contains itself or is nested too deeply")
        if converter := _converter(value):
            encoded = self(converter.encode(value), path)
            return {TAG: converter.name, "value": encoded} if self.tags else encoded
        if self.typed and (tagged := _standard_types.tagged(value)):
            return {TAG: tagged[0], "value": self(tagged[1], path)}
        if isinstance(value, Mapping):
            return self._mapping(value, path)
        if isinstance(value, _SEQUENCES):
            return [self(item, (*path, i)) for i, item in enumerate(value)]
        if isinstance(value, set | frozenset):  # iteration order differs between processes
            items = (self(item, path) for item in value)
            return sorted(items, key=lambda item: json.dumps(item, separators=(",", ":")))
        if isinstance(value, pydantic.BaseModel):
            return self._model(value, path)
        if _is_dataclass(value):
            return self._dataclass(value, path)
        return self._scalar(value, path)

    def _scalar(self, value: Any, path: Path) -> Any:
        if isinstance(value, enum.Enum):
            return self(value.value, path)
        if isinstance(value, float):
            if not math.isfinite(value):
                raise Unstorable(path, f"is {value}, which is not a JSON number")
            return float(value)
        if _is_secret(value):
            if self.secrets == "refuse":
                raise Unstorable(path, "is a secret and would be published; exclude it or use get_secret_value()")
            return self(value.get_secret_value(), path) if self.secrets == "reveal" else "*" * 10
        if isinstance(value, bytes | bytearray):
            return self._bytes(value, path)
        try:
            return json.loads(json.dumps(pydantic_core.to_jsonable_python(value), allow_nan=False))
        except TypeError, ValueError:
            problem = f"is a {type(value).__name__}, which has no JSON form; see holdfast.register_converter"
            raise Unstorable(path, problem) from None

    def _bytes(self, value: bytes | bytearray, path: Path) -> Any:
        text = value.decode(errors="replace")
        if "\0" not in text and text.encode() == value:
            return text
        if not self.tags:
            raise Unstorable(path, "is binary data; encode it as its receiver expects, for example in base64")
        return {TAG: "bytes", "value": base64.b64encode(value).decode()}

    def _mapping(self, value: Mapping[Any, Any], path: Path) -> dict[str, Any]:
        result = {}
        for key, item in value.items():
            name = self(key, path)
            if isinstance(name, dict):
                raise Unstorable(path, f"has a key of type {type(key).__name__}")
            if not isinstance(name, str):
                name = ",".join(map(str, name)) if isinstance(name, list) else json.dumps(name)
            if name in result:
                raise Unstorable((*path, name), "is the JSON name of two different keys")
            result[name] = self(item, (*path, name))
        return result

    def _dataclass(self, value: Any, path: Path) -> dict[str, Any]:
        declared = getattr(value, "__pydantic_fields__", {})
        result = {}
        for field in dataclasses.fields(value):
            item, info, key = getattr(value, field.name), declared.get(field.name), field.name
            # A dataclass does not know which fields were passed, so any generated one may be a default.
            factory: Any = field.default_factory
            generated = factory not in (dataclasses.MISSING, *PURE_FACTORIES)
            default = factory() if factory in PURE_FACTORIES else field.default
            if self.unset == "omit" and (generated or (default == item) is True):
                continue
            if info and self.aliases == "validation":
                key = _input_path(key, info, {})[0]
            elif info:
                key = info.serialization_alias or key
            if not (info and info.exclude):
                result[key] = self(item, (*path, field.name))
        return result

    def _dump(self, model: pydantic.BaseModel, path: Path, names: set[str] | None) -> Any:
        """Use the model's own serializers."""
        try:
            return model.__pydantic_serializer__.to_python(
                model,
                mode="json",
                include=names,
                by_alias=names is None,
                round_trip=self.aliases == "validation",
                warnings=False,
            )
        except (TypeError, ValueError) as error:
            if names and len(names) > 1:  # find the field
                for name in sorted(names):
                    self._dump(model, path, {name})
            raise Unstorable((*path, *(names or ())), f"cannot be serialized: {error}") from None

    def _is_walked(self, model: pydantic.BaseModel, item: Any) -> bool:
        """Return whether Pydantic's own form of a field could lose something or differ between processes."""
        if self.typed and isinstance(item, _standard_types.TYPES):
            return True
        if isinstance(item, bytes):
            return model.model_config.get("ser_json_bytes", "utf8") == "utf8"
        if type(item) in (str, int, bool) or item is None:
            return True
        walked = (Mapping, *_SEQUENCES, set, frozenset, float, pydantic.BaseModel)
        return isinstance(item, walked) or _is_dataclass(item) or _is_secret(item) or bool(_converter(item))

    def _is_omitted(self, model: pydantic.BaseModel, name: str, field: FieldInfo) -> bool:
        if field.exclude or name not in vars(model):
            return True
        if (exclude_if := getattr(field, "exclude_if", None)) and exclude_if(getattr(model, name)):
            return True
        return self.unset not in ("keep", "mark") and self._is_implied(model, name, field)

    def _is_implied(self, model: pydantic.BaseModel, name: str, field: FieldInfo) -> bool:
        if name in model.model_fields_set:
            return False
        if get_origin(field.annotation) is Literal:  # it may discriminate a union
            return False
        return self.unset == "omit" or _is_default(field, getattr(model, name))

    def _model(self, model: pydantic.BaseModel, path: Path) -> Any:
        cls = type(model)
        if cls.__pydantic_decorators__.model_serializers:
            return self(self._dump(model, path, None), path)
        fields = {name: field for name, field in cls.model_fields.items() if not self._is_omitted(model, name, field)}
        own = _serialized_fields(cls)
        names = {name for name in fields if name in own or not self._is_walked(model, getattr(model, name))}
        if isinstance(model, pydantic.RootModel):
            return self(self._dump(model, path, None) if names else model.root, path)
        computed = cls.model_computed_fields if self.aliases == "serialization" and "omit" not in self.unset else {}
        dumped = self._dump(model, path, names | set(computed)) if names or computed else {}
        result: dict[str, Any] = {}
        for name, field in fields.items():
            serialized = [field.serialization_alias or name]
            *parents, key = (
                serialized if self.aliases == "serialization" else _input_path(name, field, cls.model_config)
            )
            place = functools.reduce(lambda outer, part: outer.setdefault(part, {}), parents, result)
            place[key] = self(dumped[name] if name in dumped else getattr(model, name), (*path, name))
            if self.unset == "mark" and self._is_implied(model, name, field):
                place.setdefault(UNSET, []).append(key)
        result |= {info.alias or name: dumped[name] for name, info in computed.items() if name in dumped}
        return result | self._mapping(model.model_extra or {}, path)


def parts(value: Any) -> Mapping[Any, Any] | None:
    """Return the fields or items of a value, or None if it has none or they have no order."""
    if isinstance(value, pydantic.BaseModel):
        return {name: vars(value).get(name) for name in type(value).model_fields} | (value.model_extra or {})
    if _is_dataclass(value):
        return {field.name: getattr(value, field.name) for field in dataclasses.fields(value)}
    if isinstance(value, _SEQUENCES):
        return dict(enumerate(value))
    return value if isinstance(value, Mapping) else None


def check_same(sent: Any, arrived: Any, exact: frozenset[type], path: Path = ()) -> None:
    """Raise Unstorable at the first difference.

    Where the annotation is open, as with Any, a value may arrive as JSON, unless its type is one of `exact`.
    A JSON value may arrive converted.
    """
    if type(sent) is not type(arrived):
        if type(sent) in _JSON_TYPES and type(arrived) not in _JSON_TYPES:
            return
        if type(arrived) in _JSON_TYPES and type(sent) not in exact and arrived == revive(Form()(sent, path)):
            return
        records = isinstance(sent, pydantic.BaseModel) or _is_dataclass(sent)
        origin = getattr(arrived, "__pydantic_generic_metadata__", {}).get("origin")
        collections = (*_SEQUENCES, set, frozenset)
        if isinstance(sent, collections) and isinstance(arrived, collections) and type(sent) not in exact:
            if isinstance(sent, set | frozenset) or isinstance(arrived, set | frozenset):
                return  # the annotation asks for another kind of collection
        elif origin is not type(sent) and (records or (sent == arrived) is not True):
            names = type(sent).__name__, type(arrived).__name__
            raise Unstorable(path, f"is a {names[0]} but would arrive as a {names[1]}; change the annotation")
    if converter := _converter(sent):
        sent, arrived = Form()(converter.encode(sent)), Form()(converter.encode(arrived))
    before, after = parts(sent), parts(arrived)
    if before is None or after is None:
        equality: object = type(sent).__eq__
        if (sent == arrived) is not True and not (equality is object.__eq__ and _same_form(sent, arrived)):
            raise Unstorable(path, "would arrive with another value; check its validators, serializers and aliases")
        return
    if before.keys() != after.keys():  # keys may arrive as text, or converted
        before, after = ({next(iter(Form()({k: None}))): v for k, v in part.items()} for part in (before, after))
    for key in before:
        place = (*path, key if isinstance(key, int) else str(key))
        if key not in after:
            raise Unstorable(place, "would not arrive; change the annotation")
        check_same(before[key], after[key], exact, place)
    if len(before) != len(after):
        raise Unstorable(path, "would arrive with more items; check its validators")


def _same_form(sent: Any, arrived: Any) -> bool:
    try:
        return bool(Form()(sent) == Form()(arrived))
    except Unstorable:
        return False
