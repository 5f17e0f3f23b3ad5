"""Follows the manual outside the checkout: Maven builds the jars, and `holdfast up` runs them."""

import os
import re
import runpy
import shutil
import threading
from http.server import HTTPServer
from pathlib import Path

import pytest

import holdfast
from tests.sdk.cluster import PATIENCE, ROOT, run
from tests.sdk.java.fixtures import QUICK, pack
from tests.sdk.local import await_output, up

pytestmark = [pytest.mark.java, pytest.mark.timeout(1800)]
JAR = ("target/app.jar", "--pods", "1")
IGNORED = shutil.ignore_patterns("target", ".holdfast")


@pytest.fixture(scope="module")
def maven(tmp_path_factory):
    """Installs the SDK into a private repository, which shares the downloads of the user's."""
    folder, shared = tmp_path_factory.mktemp("maven"), Path.home() / ".m2/repository"
    (folder / "repository").mkdir()
    for group in shared.glob("*"):
        if group.name != "holdfast":
            (folder / "repository" / group.name).symlink_to(group)

    def execute(project, goal):
        options = {"cwd": project, "env": os.environ | {"MAVEN_OPTS": " ".join(QUICK)}}
        run("mvn", "-q", "-B", f"-Dmaven.repo.local={folder}/repository", goal, **options)

    execute(shutil.copytree(ROOT / "sdk/java", folder / "sdk", ignore=IGNORED), "install")
    return execute


@pytest.mark.full
def test_the_first_example_runs_and_reloads(build, maven, project, java_app):
    source = re.search(r"```java\n(.*?)```", (ROOT / "docs/guides/java.md").read_text(), re.DOTALL)[1]
    assert source in (ROOT / "sdk/java/README.md").read_text()
    (project / "src/main/java").mkdir(parents=True)
    (project / "src/main/java/Hello.java").write_text(source)
    (project / "pom.xml").write_text(
        (ROOT / "examples/orders/java/pom.xml").read_text().replace("orders.Orders", "Hello")
    )
    maven(project, "package")
    with up(build, *JAR, "--set", "publish.topics=mended", D=str(project)) as process, holdfast.Client() as client:
        assert client.submit("greet", {"name": "Ada"}).result(PATIENCE).startswith("Hello Ada, your number is ")
        pack(project / "target/app.jar", java_app.classes, "apps", "apps.Shop", java_app.libraries)
        await_output(process, "reloaded")
        java_app.test("--include-tag=pod", environment={"D": str(project)})


@pytest.mark.full
def test_spring_injects_beans_into_a_tool(build, maven, project):
    shutil.copytree(ROOT / "examples/spring", project, ignore=IGNORED, dirs_exist_ok=True)
    maven(project, "package")
    shop = runpy.run_path(ROOT / "examples/orders/shop.py")["Handler"]
    with HTTPServer(("127.0.0.1", 0), shop) as server:
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        try:
            with (
                up(build, *JAR, SHOP_URL=f"http://127.0.0.1:{server.server_port}") as process,
                holdfast.Client() as client,
            ):
                assert (
                    client.submit("bill", {"card": "tok", "amount": 19.99}, task_id="bill-1").result(PATIENCE)
                    == "charge-1"
                )
                await_output(process, "charging 1999 cents")
                assert re.search("bill-1.*charging 1999 cents", process.log.read_text())
                assert ":: Spring Boot ::" in process.log.read_text()
        finally:
            server.shutdown()
    assert shop.shop.effects == ["/charges"]


@pytest.mark.full
def test_the_client_works_on_the_embedded_broker(build, project, java_app):
    (project / "target").mkdir()
    pack(project / "target/app.jar", java_app.classes, "apps", "apps.Shop", java_app.libraries)
    with up(build, *JAR, JDK_JAVA_OPTIONS=" ".join(QUICK)):
        java_app.test("--include-methodname=.*(valuesArriveExactly|aSecondSubmission.*)")


@pytest.mark.full
def test_maven_builds_and_tests_the_program_of_the_guides(maven, project):
    shutil.copytree(ROOT / "examples/guides/java", project, ignore=IGNORED, dirs_exist_ok=True)
    maven(project, "package")
    assert "Tests run: 2, Failures: 0" in (project / "target/surefire-reports/guides.TasksTest.txt").read_text()
    assert (project / "target/app.jar").exists()
