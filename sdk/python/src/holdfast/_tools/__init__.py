"""Calls, undos and the execution of tool functions."""
