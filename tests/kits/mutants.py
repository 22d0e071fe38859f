"""Plants a mistake in a function's source, to show that a test notices it."""

import inspect
import sys
import textwrap
from contextlib import contextmanager

import pytest


def mutate(monkeypatch, function, right, wrong):
    text, made = textwrap.dedent(inspect.getsource(function)), {}
    assert right in text
    exec(text.replace(right, wrong), vars(sys.modules[function.__module__]), made)
    monkeypatch.setattr(function, "__code__", inspect.unwrap(made[function.__name__]).__code__)


@contextmanager
def caught(function, right, wrong):
    """The block has to fail while `function` has the text `wrong` in place of `right`."""
    with pytest.MonkeyPatch.context() as patch:
        mutate(patch, function, right, wrong)
        with pytest.raises((AssertionError, pytest.fail.Exception)):
            yield
