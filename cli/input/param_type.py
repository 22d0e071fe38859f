"""click's `ParamType`, which takes a type argument only from click 8.4 on."""

from __future__ import annotations

from typing import TYPE_CHECKING

import click

__all__ = ["ParamType"]

if TYPE_CHECKING:
    ParamType = click.ParamType  # noqa: TID251
else:

    class ParamType(click.ParamType):  # noqa: TID251
        def __class_getitem__(cls, value: object) -> type:
            return cls
