"""Provides a `ParamType` that accepts a type argument, which click's own does only since 8.4."""

from typing import TYPE_CHECKING

import click

__all__ = ["ParamType"]

if TYPE_CHECKING:
    ParamType = click.ParamType  # noqa: TID251
else:

    class ParamType(click.ParamType):  # noqa: TID251
        def __class_getitem__(cls, value: object) -> type:
            return cls
