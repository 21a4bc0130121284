"""Prints what the Python package exports, a name a line: classes with their bases and members, and parameters."""

import importlib
import inspect
import pkgutil

import stint

# The special methods that programs use through syntax.
PROTOCOLS = {"__init__", "__call__", "__bool__", "__enter__", "__exit__", "__aenter__", "__aexit__"}


def print_parameters(path, function):
    if inspect.iscoroutinefunction(function):
        print(f"{path} is async")
    for position, p in enumerate(inspect.signature(function).parameters.values()):
        if p.kind in (p.POSITIONAL_ONLY, p.POSITIONAL_OR_KEYWORD):
            print(f"{path}({p.name} at {position})")
        if p.kind in (p.KEYWORD_ONLY, p.POSITIONAL_OR_KEYWORD):
            print(f"{path}({p.name}=)")
        if p.default is not p.empty:
            default = "omitted" if type(p.default) is object else repr(p.default)  # a sentinel's repr has its address
            print(f"{path}({p.name} is {default} by default)")


def print_class(path, cls, public):
    for base in cls.__mro__[1:]:
        if base in public or base.__module__ == "builtins":
            print(f"{path} is a {base.__name__}")
    own = [base for base in cls.__mro__ if base.__module__.startswith("stint")]
    members = {name for base in own for name in [*vars(base), *inspect.get_annotations(base)]}
    # Only the package creates these, so the parameters of their constructors are its own.
    if cls in (stint.Result, stint.Lease, stint.Reservation):
        members.discard("__init__")
    for name in members:
        if name.startswith("_") and name not in PROTOCOLS:
            continue
        print(f"{path}.{name}")
        if inspect.isfunction(getattr(cls, name, None)):
            print_parameters(f"{path}.{name}", getattr(cls, name))


def exported_names(module):
    defined = [name for name, value in vars(module).items() if getattr(value, "__module__", None) == module.__name__]
    return getattr(module, "__all__", [name for name in defined if not name.startswith("_")])


submodules = [m.name for m in pkgutil.iter_modules(stint.__path__) if not m.name.startswith("_")]
modules = [stint, *(importlib.import_module(f"stint.{name}") for name in submodules)]
exports = {f"{module.__name__}.{name}": getattr(module, name) for module in modules for name in exported_names(module)}
for path, value in exports.items():
    print(path)
    if inspect.isclass(value) and value.__module__.startswith("stint"):
        print_class(path, value, list(exports.values()))
    elif inspect.isfunction(value):
        print_parameters(path, value)
