"""The Kafka clients that a factory can make: those of three libraries, each an extra of this package.

`client_options` adapts a program's options. A client stays in `open_clients` until `flushing` closes the client.
"""

from __future__ import annotations

import re
import sys
from collections.abc import Callable, Mapping
from concurrent import futures
from functools import cache, wraps
from importlib import import_module
from types import MethodType
from typing import Any, Final, Literal, Self, TypeAlias

from tidegate.client_libraries.flushing import close_interrupted_consumer, close_producers
from tidegate.client_libraries.open_clients import OpenClients
from tidegate.runtime.install_advice import install_command

Library: TypeAlias = Literal["confluent-kafka", "kafka-python", "aiokafka"]
Role: TypeAlias = Literal["admin", "producer", "consumer"]
OnCredentials: TypeAlias = Callable[[str, str], None]
"""Gets a user name and a password."""

_CLASSES: Final[Mapping[Library, Mapping[Role, tuple[str, str]]]] = {
    "confluent-kafka": {
        "admin": ("confluent_kafka.admin", "AdminClient"),
        "producer": ("confluent_kafka", "Producer"),
        "consumer": ("confluent_kafka", "Consumer"),
    },
    "kafka-python": {
        "admin": ("kafka", "KafkaAdminClient"),
        "producer": ("kafka", "KafkaProducer"),
        "consumer": ("kafka", "KafkaConsumer"),
    },
    "aiokafka": {
        "admin": ("aiokafka.admin", "AIOKafkaAdminClient"),
        "producer": ("aiokafka", "AIOKafkaProducer"),
        "consumer": ("aiokafka", "AIOKafkaConsumer"),
    },
}

_SERIALIZING: Final[Mapping[Role, tuple[str, str]]] = {
    "producer": ("confluent_kafka", "SerializingProducer"),
    "consumer": ("confluent_kafka", "DeserializingConsumer"),
}
_SERIALIZER_OPTION: Final = re.compile(r"(key|value)\.(de)?serializer(\.builder)?")
"""The options that confluent-kafka takes only in the classes above."""

_CALLBACK_POSITION: Final = 4
"""The index of ``callback`` among the arguments of confluent-kafka's `produce`."""
_CHECKED_RECORDS_MAX: Final = 1000


def client_class(library: Library, role: Role, *, serializes: bool = False) -> Any:
    """Return a library's class, or whatever the program has put in its place.

    Args:
        serializes: for confluent-kafka, the class that takes serializers or deserializers.

    Raises:
        ModuleNotFoundError: the library is not installed; the message has the command that installs it.
        ValueError: the library is unknown.
    """
    if library not in _CLASSES:
        raise ValueError(f"library must be one of {', '.join(_CLASSES)}")
    module, name = _CLASSES[library][role]
    if serializes and library == "confluent-kafka":
        module, name = _SERIALIZING.get(role, (module, name))
    try:
        return getattr(import_module(module), name)
    except ModuleNotFoundError as error:
        if error.name is None or not module.startswith(error.name):
            raise
        raise ModuleNotFoundError(f"{library} is not installed: {install_command(library)}", name=error.name) from error


def with_serializers(
    library: Library, role: Role, options: Mapping[str, Any] | None, of_key: Any, of_value: Any
) -> dict[str, Any]:
    """Return a copy of the options, with the serializers or deserializers that are not None under the library's names.

    Raises:
        ValueError: the options have another one already.
    """
    settings = dict(options or {})
    kind = "serializer" if role == "producer" else "deserializer"
    separator = "." if library == "confluent-kafka" else "_"
    for part, serializer in (("key", of_key), ("value", of_value)):
        if serializer is None:
            continue
        name = f"{part}{separator}{kind}"
        if settings.get(name) not in (None, serializer):
            raise ValueError(f"the options have {name} already: pass it there or as an argument, not both")
        settings[name] = serializer
    return settings


def create_client(
    library: Library,
    role: Role,
    options: Mapping[str, Any],
    clients: OpenClients,
    on_credentials: OnCredentials | None = None,
) -> Any:
    """Return a client of a library; raises as `client_class`, and whatever the library raises.

    Args:
        options: the library's own, under the names that it gives them.
        clients: gets the client, and learns when it is closed or dropped; not for those of aiokafka.
        on_credentials: is called after each `set_sasl_credentials` that confluent-kafka has accepted.
    """
    settings = dict(options)
    serializers = {name for name in settings if _SERIALIZER_OPTION.fullmatch(str(name))}
    client = client_class(library, role, serializes=bool(serializers))
    if library == "aiokafka":
        return client(**settings)
    if not isinstance(client, type):
        # The program has replaced the class by a mock or a function, which cannot have a subclass.
        return client(settings) if library == "confluent-kafka" else client(**settings)
    client = _reporting(client, role)
    # A serializer runs in `produce`, never in a `flush`.
    has_callbacks = any(callable(settings[name]) or name == "logger" for name in settings.keys() - serializers)
    is_polled = library == "confluent-kafka" and role == "producer"
    if is_polled and not has_callbacks:
        client = _noting_callbacks(client)
    made = client(settings) if library == "confluent-kafka" else client(**settings)
    made._may_call_back = is_polled and has_callbacks
    made._pending_calls = set()
    made._wrappers = {}
    made._on_credentials = on_credentials
    made._open_clients = clients
    clients.add(made, keep=role == "consumer")
    return made


class _Closable:
    """What the clients of confluent-kafka 2.12 lack: `with`, and except for the consumer also `close`."""

    def close(self) -> None:
        """Deliver the records of a producer. The library frees a client with its last reference."""
        if hasattr(self, "flush"):
            self.flush()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_exception: object) -> None:
        self.close()


@cache
def _reporting(client: Any, role: Role) -> Any:
    """Return the same class, whose instances tell `_open_clients` of their end, and obey Ctrl-C in `with`."""
    tracked = {"__getattribute__": _tracking_attribute} if role == "admin" and hasattr(client, "__len__") else {}
    described = {"__module__": client.__module__, "__doc__": client.__doc__}
    if not hasattr(client, "__exit__"):
        client = type(client.__name__, (client, _Closable), described)

    def leave(self: Any, kind: object, error: object, trace: object) -> None:
        interrupted = isinstance(error, KeyboardInterrupt)
        if role == "producer" and not self._has_reported:
            close_producers([self], interrupted=interrupted)
        elif role == "consumer" and interrupted and not self._has_reported:
            close_interrupted_consumer(self)
        else:
            _method(client, "__exit__", self)(kind, error, trace)

    def close(self: Any, /, *args: Any, **options: Any) -> Any:
        return _method(client, "close", self)(*args, **options)

    def reporting(end: Callable[..., Any]) -> Callable[..., Any]:
        @wraps(end)
        def close_and_report(self: Any, *args: Any, **options: Any) -> Any:
            result = end(self, *args, **options)
            self._has_reported = True
            if self._open_clients is not None:
                self._open_clients.forget(self)
            return result

        return close_and_report

    # Bound here, because the globals of a module may be gone when the interpreter ends.
    is_finalizing = sys.is_finalizing

    def finalize(self: Any) -> None:
        is_kept = self._open_clients is not None and not is_finalizing() and self._open_clients.drop(self)
        if not is_kept and hasattr(client, "__del__"):
            client.__del__(self)

    closing = {"close": reporting(wraps(client.close, updated=())(close))} if hasattr(client, "close") else {}
    closing["__exit__"] = reporting(leave)
    closing["__del__"] = finalize
    # A client that cannot connect closes itself in its constructor, before it has `_open_clients`.
    own = {**described, "_open_clients": None, "_has_reported": False, "_on_credentials": None}
    if hasattr(client, "set_sasl_credentials"):
        own["set_sasl_credentials"] = _passing_credentials(client)
    return type(client.__name__, (client,), own | tracked | closing)


def _passing_credentials(base: Any) -> Callable[..., Any]:
    """Return a `set_sasl_credentials` that also calls the client's `_on_credentials`."""

    @wraps(base.set_sasl_credentials, updated=())
    def set_sasl_credentials(self: Any, /, *args: Any, **options: Any) -> Any:
        result = _method(base, "set_sasl_credentials", self)(*args, **options)
        given = dict(zip(("username", "password"), args, strict=False)) | options
        user = given.get("username")
        password = given.get("password")
        # A mock in the place of the library's method accepts any arguments.
        if self._on_credentials is not None and isinstance(user, str) and isinstance(password, str):
            self._on_credentials(user, password)
        return result

    return set_sasl_credentials


@cache
def _noting_callbacks(producer: Any) -> Any:
    """Return confluent-kafka's producer class, changed to set `_may_call_back` when a record may have a callback.

    An instance then becomes a plain `producer` again. So does one that has sent many records, because the check would
    slow down every further record.
    """

    def stop_checking(self: Any) -> None:
        self._may_call_back = True
        if type(self) is noting:
            self.__class__ = producer

    @wraps(producer.produce, updated=())
    def produce(self: Any, /, *args: Any, **options: Any) -> Any:
        self._checked_records += 1
        has_callback = len(args) > _CALLBACK_POSITION or options.get("callback") or options.get("on_delivery")
        if has_callback or self._checked_records > _CHECKED_RECORDS_MAX:
            stop_checking(self)
        return _method(producer, "produce", self)(*args, **options)

    def produce_batch(self: Any, /, *args: Any, **options: Any) -> Any:
        stop_checking(self)
        return _method(producer, "produce_batch", self)(*args, **options)

    own = {"__module__": producer.__module__, "__doc__": producer.__doc__, "_checked_records": 0, "produce": produce}
    if hasattr(producer, "produce_batch"):
        own["produce_batch"] = wraps(producer.produce_batch, updated=())(produce_batch)
    noting = type(producer.__name__, (producer,), own)
    return noting


def _tracking_attribute(admin: Any, name: str) -> Any:
    """The `__getattribute__` of confluent-kafka's admin client: methods keep their futures in `_pending_calls`.

    The result is a bound method, as the library's is. A mock in the place of a method is returned as it is, so that a
    test can ask the mock for its calls. So is whatever the program has assigned to the instance.
    """
    found = object.__getattribute__(admin, name)
    # Without `_open_clients`, the program has instantiated this class, or a subclass, without the factory.
    if name.startswith("_") or not isinstance(found, MethodType) or admin._open_clients is None:
        return found
    is_own = found.__self__ is admin
    if name in vars(admin) or not is_own:
        return found
    # Not `found.__func__`, which would bypass a tracer's proxy of the method.
    definition = next(vars(each)[name] for each in type(admin).__mro__ if name in vars(each))
    # Equality and `WeakMethod` need the same wrapper each time. A global cache would keep every patch alive.
    wrapper = admin._wrappers.get(id(definition)) or admin._wrappers.setdefault(id(definition), _tracking(definition))
    return MethodType(wrapper, admin)


def _tracking(definition: Any) -> Callable[..., Any]:
    """Return a function that calls a method of the admin class, and keeps its futures until they are done."""

    @wraps(definition)
    def call_and_track(admin: Any, /, *args: Any, **options: Any) -> Any:
        result = definition.__get__(admin, type(admin))(*args, **options)
        for each in result.values() if isinstance(result, dict) else [result]:
            if isinstance(each, futures.Future):
                admin._pending_calls.add(each)
                each.add_done_callback(admin._pending_calls.discard)
        return result

    return call_and_track


def _method(base: type, name: str, client: Any) -> Any:
    """Return the method that a client inherits from `base` at this moment, since the program may patch that class.

    `super` would fail for a producer that has changed its class.
    """
    for each in base.__mro__:
        if (found := each.__dict__.get(name)) is not None:
            # Unlike a function, a mock does not get the instance as its first argument.
            return found.__get__(client, type(client)) if hasattr(type(found), "__get__") else found
    raise AttributeError(name)
