"""Configuration sections for tools."""

ONLY_DISPATCH = "[relay]\nenabled = false"


def section(name, url, **members):
    members = {"kind": "http", "url": url, "allow_private": "true", "timeout_ms": 20000} | members
    return f"[tool.{name}]\n" + "\n".join(f"{key} = {value}" for key, value in members.items()) + "\n"


def tool(**members):
    return "[tool.pay]\n" + "\n".join(f"{name} = {value}" for name, value in members.items())


def http(remote, path, **members):
    return tool(**({"kind": "http", "url": remote.url + path, "allow_private": "true", "timeout_ms": 20000} | members))
