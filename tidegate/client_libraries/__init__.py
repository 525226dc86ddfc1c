"""Creates the Kafka clients of a `Factory`, with one of the libraries confluent-kafka, kafka-python and aiokafka.

Each library is an optional dependency of this package. `client_options` adapts the options that a program passes.
`open_clients` tracks each client until the client is closed, and `flushing` does the closing.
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

Library: TypeAlias = Literal["confluent-kafka", "kafka-python", "aiokafka"]
Role: TypeAlias = Literal["admin", "producer", "consumer"]
OnCredentials: TypeAlias = Callable[[str, str], None]
"""A callback that takes a user name and a password."""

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
"""Matches the options that confluent-kafka accepts only in the classes of `_SERIALIZING`."""

_CALLBACK_POSITION: Final = 4
"""The index of ``callback`` among the arguments of confluent-kafka's `produce`."""
_CHECKED_RECORDS_MAX: Final = 1000


def client_class(library: Library, role: Role, *, serializes: bool = False) -> Any:
    """Imports and returns the library's class for an admin client, a producer or a consumer.

    If the program has replaced that class, for example with a mock, the replacement is returned.

    Args:
        serializes: for confluent-kafka, selects the class that accepts serializers or deserializers.

    Raises:
        ModuleNotFoundError: the library is not installed. The message has the command that installs it.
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
        raise ModuleNotFoundError(f"{library} is not installed: pip install {library}", name=error.name) from error


def with_serializers(
    library: Library, role: Role, options: Mapping[str, Any] | None, of_key: Any, of_value: Any
) -> dict[str, Any]:
    """Returns a copy of a client's `options` that also contains two serializers: `of_key` for keys, and `of_value` for
    values. For a consumer, both are deserializers.

    They are added under the library's option names. An argument that is None is not added.

    Raises:
        ValueError: `options` already has a different serializer or deserializer under that name.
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
    """Creates and returns an admin client, a producer or a consumer of the given library.

    It raises the errors of `client_class`, and any error of the library's constructor.

    Args:
        options: the options for the library's constructor, under the library's own names.
        clients: tracks the new client until it is closed or garbage-collected. aiokafka clients are not tracked.
        on_credentials: is called after each call of `set_sasl_credentials` that confluent-kafka has accepted.
    """
    settings = dict(options)
    serializers = {name for name in settings if _SERIALIZER_OPTION.fullmatch(str(name))}
    client = client_class(library, role, serializes=bool(serializers))
    if library == "aiokafka":
        return client(**settings)
    if not isinstance(client, type):
        # The program has replaced the class with a mock or a function, which cannot be subclassed.
        return client(settings) if library == "confluent-kafka" else client(**settings)
    client = _reporting(client, role)
    # Serializers do not count as callbacks, because they run in `produce`, never in `flush`.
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
    """A mixin that adds `close` and support for the `with` statement to the clients of confluent-kafka 2.12.

    In that version, only the consumer has `close`, and no client is a context manager.
    """

    def close(self) -> None:
        """Flushes the client if it is a producer, and otherwise does nothing.

        The library frees a client when the last reference to the client is gone.
        """
        if hasattr(self, "flush"):
            self.flush()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_exception: object) -> None:
        self.close()


@cache
def _reporting(client: Any, role: Role) -> Any:
    """Returns a subclass of the Kafka client class `client`. An instance of the subclass notifies its factory's
    `OpenClients` when the instance is closed or garbage-collected. `OpenClients` tracks which clients are open.

    The subclass has the same name as the library's class. If Ctrl-C ends its `with` block, a producer or a consumer
    waits only briefly for the cluster.
    """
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

    # Keep a local reference, because the module's globals may be gone when the interpreter shuts down.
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
    """Returns a wrapper for the method `set_sasl_credentials` of the Kafka client class `base`. The wrapper calls the
    original method. Then it passes the new user name and password to a callback, the client's attribute
    `_on_credentials`.
    """

    @wraps(base.set_sasl_credentials, updated=())
    def set_sasl_credentials(self: Any, /, *args: Any, **options: Any) -> Any:
        result = _method(base, "set_sasl_credentials", self)(*args, **options)
        given = dict(zip(("username", "password"), args, strict=False)) | options
        user = given.get("username")
        password = given.get("password")
        # Check the types, because a mock that replaces the library's method accepts any arguments.
        if self._on_credentials is not None and isinstance(user, str) and isinstance(password, str):
            self._on_credentials(user, password)
        return result

    return set_sasl_credentials


@cache
def _noting_callbacks(producer: Any) -> Any:
    """Returns a subclass of confluent-kafka's producer class. The subclass detects whether the program passes a
    delivery callback when it produces a record.

    When a record may have a callback, the instance sets `_may_call_back`, and changes its class back to `producer`. It
    does the same after `_CHECKED_RECORDS_MAX` records, because the check would slow down every further record.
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
    """Implements `__getattribute__` for confluent-kafka's admin client. It wraps the client's public methods, in order
    to track which calls have not finished yet.

    A public method is wrapped, so that the futures which it returns are kept in `_pending_calls`. The result is a bound
    method, as it is in the library. A mock that replaces a method is returned unwrapped, so that a test can inspect the
    mock's calls. Anything that the program has assigned to the instance is returned unwrapped too.
    """
    found = object.__getattribute__(admin, name)
    # If `_open_clients` is None, the program has instantiated this class, or a subclass, without the factory.
    if name.startswith("_") or not isinstance(found, MethodType) or admin._open_clients is None:
        return found
    is_own = found.__self__ is admin
    if name in vars(admin) or not is_own:
        return found
    # Do not use `found.__func__`. That would bypass the proxy that a tracing library has put around the method.
    definition = next(vars(each)[name] for each in type(admin).__mro__ if name in vars(each))
    # Equality and `WeakMethod` need the same wrapper each time. A global cache would keep every patch alive.
    wrapper = admin._wrappers.get(id(definition)) or admin._wrappers.setdefault(id(definition), _tracking(definition))
    return MethodType(wrapper, admin)


def _tracking(definition: Any) -> Callable[..., Any]:
    """Returns a wrapper for `definition`, a method of the admin client. The wrapper adds each future that the method
    returns to the client's set `_pending_calls`. A future is removed from that set when the future is done.
    """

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
    """Looks up the method `name` in the class `base`, and returns it as a bound method of the object `client`.

    The lookup happens for each call, because the program may patch `base` at any time. `super` would fail for a
    producer that has changed its class (see `_noting_callbacks`).
    """
    for each in base.__mro__:
        if (found := each.__dict__.get(name)) is not None:
            # Unlike a function, a mock does not get the instance as its first argument.
            return found.__get__(client, type(client)) if hasattr(type(found), "__get__") else found
    raise AttributeError(name)
