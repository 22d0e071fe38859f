"""Installs and runs programs that others wrote."""
