"""List options share one syntax, and `config check` reads JSON values and time zones."""

import re

import pytest

from tests.lib.deployment import execute

TOOL = "[tool.t]\nurl = http://127.0.0.1:1/\n"
HANDLER = "[handler.h]\nkind = exec\ncommand = cat\nschedule = @daily\nschedule_name = h\n"
SOURCE = HANDLER + "[source.s]\ntopic = t\nhandler = h\nordered = false\nfilter = /kind\n"


@pytest.fixture
def config(build, tmp_path):
    def run(command, text, code=0):
        servers = "[postgres]\ndsn = host=127.0.0.1 port=1\n[kafka]\nbootstrap.servers = 127.0.0.1:1\n"
        (tmp_path / "conf").write_text(servers + text)
        return execute([f"{build}/cli/holdfast-test", "config", command, "-c", tmp_path / "conf"], code)

    return run


@pytest.mark.parametrize(
    ("section", "option", "items"),
    [
        ("[privacy]\n", "mask", ["/card number", "/pin"]),
        ("[ingest]\n", "tenants", ["a = x", "b=y"]),
        ("[ingest]\ntenants = a=x b=y\n", "dedup_topics", ["a", "b"]),
        (TOOL, "final_statuses", ["400", "402-404"]),
        (SOURCE, "filter_values", ["in stock", "sold"]),
    ],
)
def test_every_separator_gives_the_same_items(config, section, option, items):
    for separator in [",", " , ", ",\r\n\t"] + [" ", "\n  "] * (option != "filter_values"):
        printed = config("print", f"{section}{option} = {separator.join(items)},\n").stdout
        assert re.search(rf"\b{option} *= {items[0]} *, *{items[1]}", printed), separator


@pytest.mark.parametrize(("section", "option"), [("[privacy]\n", "mask"), (SOURCE, "filter_values")])
def test_a_wrapped_item_stays_one_item(config, section, option):
    text = f"{section}{option} =\n  /card\n  number,\n  /pin\n"
    assert "/card number, /pin" in config("print", text).stdout
    assert config("check", text).stderr.count("add a comma") == (option == "filter_values")


@pytest.mark.parametrize(
    ("section", "option", "good", "bad"),
    [
        (HANDLER, "schedule_time_zone", "Europe/Berlin", "Europe/Berlim"),
        (HANDLER, "schedule_time_zone", "US/Eastern", "America/Indiana"),
        (HANDLER, "schedule_input", '{"a": 1}', "{'a': 1}"),
        (TOOL, "result_schema", '{"type": "object"}', '{"type": "object",}'),
    ],
)
def test_check_names_an_invalid_value(config, section, option, good, bad):
    config("check", f"{section}{option} = {good}\n")
    assert f".{option}: " in config("check", f"{section}{option} = {bad}\n", 1).stderr


@pytest.mark.parametrize(
    ("values", "warnings"),
    [('"paid", "shipped"', 1), ("paid, 'shipped'", 1), ('["paid"]', 1), ('"paid, shipped"', 0), ("12\", it's", 0)],
)
def test_quoted_filter_values_are_reported(config, values, warnings):
    assert config("check", f"{SOURCE}filter_values = {values}\n").stderr.count("quotes are part") == warnings
