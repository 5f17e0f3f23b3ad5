"""The deprecated setting `defaults`."""

DEFAULTS = "0.7"
"""Declared for every task and tool, because a pod tells by it that the SDK has no older behaviour."""


def check(defaults: object) -> None:
    if defaults not in (None, DEFAULTS):
        shown = f'"{defaults}"' if isinstance(defaults, str) else repr(defaults)
        raise ValueError(
            f'defaults {shown} is no longer supported; follow "Upgrading to 0.10.0" in the changelog, '
            "then remove the setting"
        )
