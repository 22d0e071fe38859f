"""Sequences about administration."""

from tests.interop.comparison.families.admin import cluster, permissions, security, settings, topics

FAMILIES = (
    topics.FAMILY,
    settings.FAMILY,
    settings.OF_THE_BROKER,
    cluster.FAMILY,
    security.FAMILY,
    permissions.FAMILY,
)
