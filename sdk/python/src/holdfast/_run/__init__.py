"""Executes a task function against its journal."""
