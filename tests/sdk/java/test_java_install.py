"""Follows the manual outside the checkout: Maven builds the jars, and `holdfast up` runs them."""

import os
import re
import shutil
from pathlib import Path

import pytest

from tests.lib.stack import DEPS, wait_until
from tests.sdk.cluster import PATIENCE, ROOT, run
from tests.sdk.java.fixtures import QUICK, pack
from tests.sdk.local import await_output, client_environment, local_client, up
from tests.sdk.spring.billing import billing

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
        run("mvn", "-q", "-B", execute.repository, goal, **options)

    execute.repository = f"-Dmaven.repo.local={folder}/repository"
    execute(shutil.copytree(ROOT / "sdk/java", folder / "sdk", ignore=IGNORED), "install")
    execute(folder / "sdk/spring-boot-starter", "install")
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
    with up(build, *JAR, "--set", "publish.topics=mended", D=str(project)) as process, local_client() as client:
        assert client.submit("greet", {"name": "Ada"}).result(PATIENCE).startswith("Hello Ada, your number is ")
        pack(project / "target/app.jar", java_app.classes, "apps", "apps.Shop", java_app.libraries)
        await_output(process, "reloaded")
        java_app.test("--include-tag=pod", environment=client_environment() | {"D": str(project)})


@pytest.mark.full
@pytest.mark.parametrize("tool", ["maven", "gradle"])
def test_spring_starts_with_its_usual_command(build, maven, project, tool):
    gradle = Path(DEPS, "gradle/bin/gradle").resolve()
    if tool == "gradle" and not gradle.exists():
        pytest.skip("scripts/deps --full installs Gradle")
    words = ["mvn", "-q", "-B", "spring-boot:run"] if tool == "maven" else [gradle, "--no-daemon", "bootRun"]
    shutil.copytree(ROOT / "examples/spring", project, ignore=IGNORED, dirs_exist_ok=True)
    with up(build, "--dir", ".holdfast", "--pods", "1"), billing(project) as service, local_client() as client:
        service.start([*words, maven.repository], JAVA_TOOL_OPTIONS=QUICK[0])
        wait_until(lambda: service.health() == "UP", PATIENCE, "the connection")
        assert [client.task(service.create("i1")).result(PATIENCE)] == service.payments("i1") == ["charge-1"]


@pytest.mark.full
def test_the_client_works_on_the_embedded_broker(build, project, java_app):
    (project / "target").mkdir()
    pack(project / "target/app.jar", java_app.classes, "apps", "apps.Shop", java_app.libraries)
    with up(build, *JAR, JDK_JAVA_OPTIONS=" ".join(QUICK)):
        java_app.test(
            "--include-methodname=.*(valuesArriveExactly|aSecondSubmission.*)", environment=client_environment()
        )


@pytest.mark.full
def test_maven_builds_and_tests_the_program_of_the_guides(maven, project):
    shutil.copytree(ROOT / "examples/guides/java", project, ignore=IGNORED, dirs_exist_ok=True)
    maven(project, "package")
    assert "Tests run: 2, Failures: 0" in (project / "target/surefire-reports/guides.TasksTest.txt").read_text()
    assert (project / "target/app.jar").exists()
