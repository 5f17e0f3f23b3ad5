"""Lints and renders the chart, and starts its containers' commands with their rendered environments and volumes."""

import json
import re
import shlex
import shutil
import signal
import tempfile
from pathlib import Path

import pytest
import yaml

from tests.lib.stack import free_port, wait_until
from tests.package.chart import CHART, EVERYTHING, MINIMAL, TOKEN, released_chart, with_worker
from tests.package.installation import PATIENCE, ROOT, await_ready, cli, dsn, get, run, run_packaged, start, tool
from tests.upgrade.release import COMMITS, LATEST

SERIES = 'namespace="prod",service="shop-holdfast"'


def template(values, *flags, code=0, chart=CHART):
    return run(
        tool("helm"), "template", "shop", chart, "-n", "prod", "-f", "-", *flags, input=json.dumps(values), code=code
    )


def render(values, chart=CHART):
    items = yaml.safe_load_all(template(values, chart=chart))
    return {(item["kind"], item["metadata"]["name"]): item for item in items if item}


def pod_templates(objects):
    pods = [item["spec"]["template"] for (kind, _), item in objects.items() if kind in ("Deployment", "Job")]
    return {pod["metadata"]["labels"]["app.kubernetes.io/component"]: pod for pod in pods}


@pytest.fixture(scope="module")
def objects():
    return render(EVERYTHING)


def test_lint():
    assert "0 chart(s) failed" in run(tool("helm"), "lint", "--strict", CHART, "-f", "-", input=json.dumps(EVERYTHING))


def test_defaults_need_no_custom_resources():
    assert {kind for kind, _ in render(MINIMAL)} == {"Deployment", "Service", "PodDisruptionBudget", "Job"}


@pytest.mark.parametrize(
    "setting, message",
    [
        ("bootstrapServers=", "bootstrapServers is required"),
        ("workers.enabled=true", "workers.tlsSecretName or workers.allowPlaintext"),
        ("replicaCount=3", "replicaCount"),
        ("pods.nodeSelecter.pool=a", "nodeSelecter"),
        ("console.tolerations=all", "tolerations"),
        ("keda.minReplicas=0", "minReplicas"),
        ("monitoring.enabled=false", "needs monitoring.enabled"),
        ("config=[pool]\ngrace_ms = 60s", "set drainSeconds"),
    ],
)
def test_bad_values_are_rejected(setting, message):
    assert message in template(EVERYTHING, "--set", setting, code=1)


def test_the_failover_mode_reaches_the_migration_and_the_pods():
    for (kind, _), item in render(MINIMAL | {"failoverMode": "strict"}).items():
        if kind in ("Job", "Deployment"):
            env = {it["name"]: it.get("value") for it in item["spec"]["template"]["spec"]["containers"][0]["env"]}
            assert (env["HOLDFAST_FAILOVER_MODE"], env["HOLDFAST_FAILOVER_AUTO_OPEN"]) == ("strict", "true")


def test_numbers_are_accepted_as_tags_labels_and_annotations():
    numbers = {"image": {"repository": "shop", "tag": 20261201}, "podAnnotations": {"port": 9464, "scrape": True}}
    pod = render(MINIMAL | numbers | {"podLabels": {"build": 20261201}})["Deployment", "shop-holdfast"]["spec"][
        "template"
    ]
    assert pod["spec"]["containers"][0]["image"] == "shop:20261201"
    assert pod["metadata"]["labels"]["build"] == "20261201"
    assert pod["metadata"]["annotations"].items() >= {"port": "9464", "scrape": "true"}.items()


def test_the_documented_list_of_brokers():
    [setting] = re.findall(r"--set '(bootstrapServers=.*?)'", (ROOT / "docs/operations/deployment.md").read_text())
    text = template(MINIMAL | {"application": {"image": "shop"}}, "--set", setting)
    assert text.count('"kafka-1:9092,kafka-2:9092"') == text.count("HOLDFAST_KAFKA_BOOTSTRAP_SERVERS") == 4


def test_only_jobs_get_their_mesh_settings_and_every_pod_its_priority():
    inject = "sidecar.istio.io/inject"
    values = {"priorityClassName": "high", "podLabels": {inject: True}, "jobs": {"podLabels": {inject: False}}}
    objects = render(EVERYTHING | values | {"replay": {"enabled": True}})
    pods = [(kind, item["spec"]["template"]) for (kind, _), item in objects.items() if kind in ("Deployment", "Job")]
    assert [pod["spec"]["priorityClassName"] for _, pod in pods] == ["high"] * 4
    for kind, pod in pods:
        assert pod["metadata"]["labels"][inject] == ("false" if kind == "Job" else "true")
        assert ("sidecar.istio.io/nativeSidecar" in pod["metadata"]["annotations"]) == (kind == "Job")


@pytest.mark.parametrize("component", ["pod", "console", "migration", "replay", "worker-billing"])
def test_pod_settings_reach_only_their_component(component):
    fields = {
        "serviceAccountName": "own",
        "automountServiceAccountToken": True,
        "runtimeClassName": "own",
        "nodeSelector": {"pool": "own"},
        "tolerations": [{"key": "own"}],
        "topologySpreadConstraints": [{"topologyKey": "own"}],
    }
    own = fields | {"podLabels": {"team": "own"}, "podAnnotations": {"team": "own"}}
    own |= {name: [{"name": "own"}] for name in ("extraEnv", "extraVolumes", "extraVolumeMounts")}
    own |= {"resources": {"limits": {"memory": 2000000000}}, "podSecurityContext": {"runAsNonRoot": False}}
    common = {"nodeSelector": {"zone": "a"}, "podLabels": {"zone": "a"}, "extraEnv": [{"name": "common"}]}
    overrides = {"pod": {"pods": own}, "worker-billing": with_worker(common, **own)}
    pods = pod_templates(render(EVERYTHING | common | overrides.get(component, {component: {"enabled": True} | own})))
    pod = pods.pop(component)
    spec, container = pod["spec"], pod["spec"]["containers"][0]
    assert '"own"' not in json.dumps(pods)
    assert {name: spec[name] for name in fields} == fields
    assert pod["metadata"]["labels"].items() >= {"zone": "a", "team": "own"}.items()
    assert pod["metadata"]["annotations"]["team"] == "own"
    assert (spec["securityContext"]["runAsNonRoot"], spec["securityContext"]["fsGroup"]) == (False, 10001)
    assert spec["volumes"][-1] == container["volumeMounts"][-1] == {"name": "own"}
    assert [item["name"] for item in container["env"] if item["name"].islower()] == ["common", "own"]
    assert container["resources"]["limits"] == own["resources"]["limits"]


def test_workers_get_none_of_the_pods_credentials():
    private = {"serviceAccountName": "private", "extraEnv": [{"name": "private"}], "podLabels": {"role": "private"}}
    pod = pod_templates(render(MINIMAL | private | with_worker()))["worker-billing"]
    assert "private" not in json.dumps(pod)
    assert [volume["name"] for volume in pod["spec"]["volumes"]] == ["tmp", "authority"]


@pytest.mark.parametrize("count", [None, 0, 3])
def test_only_null_leaves_the_count_to_others(count):
    values = {"replicas": count, "console": {"enabled": True, "replicas": count}} | with_worker(replicas=count)
    specs = [item["spec"] for (kind, _), item in render(MINIMAL | values).items() if kind == "Deployment"]
    assert [spec.get("replicas", "unset") for spec in specs] == ["unset" if count is None else count] * 3


def test_hook_annotations_reach_the_jobs_and_their_configuration():
    hook, wave = "argocd.argoproj.io/hook", "argocd.argoproj.io/sync-wave"
    values = {"jobs": {"hookAnnotations": {hook: "Sync", wave: -2}}}
    objects = render(EVERYTHING | values | {"replay": {"enabled": True, "hookAnnotations": {wave: -1}}})
    hooks = [objects[kind, f"shop-holdfast-{job}"] for job in ("migration", "replay") for kind in ("ConfigMap", "Job")]
    found = [[item["metadata"]["annotations"][name] for name in (hook, wave, "helm.sh/hook-weight")] for item in hooks]
    assert found == [["Sync", "-2", "-1"], ["Sync", "-2", "0"], ["Sync", "-1", "-1"], ["Sync", "-1", "1"]]


def test_null_removes_an_annotation():
    values = {"podAnnotations": {"team": "a"}, "pods": {"podAnnotations": {"team": None}}}
    objects = render(EVERYTHING | values | {"jobs": {"hookAnnotations": {"helm.sh/hook": None}}})
    assert "helm.sh/hook" not in objects["Job", "shop-holdfast-migration"]["metadata"]["annotations"]
    teams = {name: pod["metadata"]["annotations"] for name, pod in pod_templates(objects).items()}
    assert "team" not in teams["pod"] and teams["console"]["team"] == "a"


@pytest.mark.parametrize("version", list(COMMITS)[1:])
def test_the_values_of_a_release_can_be_reused(version, objects, tmp_path):
    """With --reuse-values, the installed chart's defaults replace ours."""
    chart = shutil.copytree(CHART, tmp_path / "chart")
    shutil.copy(released_chart(version, tmp_path) / "values.yaml", chart)
    reused = render(EVERYTHING, chart)
    assert reused.keys() == objects.keys()
    assert reused["Deployment", "shop-holdfast"] == objects["Deployment", "shop-holdfast"]
    assert "worker-billing" in pod_templates(render(MINIMAL | with_worker(), chart))


def test_a_reverted_chart_can_check_instead_of_migrating(tmp_path):
    objects = render(MINIMAL | {"migration": {"args": ["--check"]}}, released_chart(LATEST, tmp_path))
    job = objects["Job", "shop-holdfast-migration"]
    assert "rollback" not in job["metadata"]["annotations"]["helm.sh/hook"]
    pod = job["spec"]["template"]["spec"]
    commands = [container["args"] for container in pod["initContainers"] + pod["containers"]]
    assert commands == [["migrate", "--check"], ["topics", "apply"]]  # tests/upgrade runs them on a newer schema


@pytest.mark.parametrize("layout", [{}, {"application": {"image": "app"}}, with_worker()], ids=lambda it: "".join(it))
def test_the_printed_commands_name_what_was_installed(layout, tmp_path):
    chart = shutil.copytree(CHART, tmp_path / "chart")  # helm template leaves out the notes
    notes = 'include (print .Template.BasePath "/NOTES.txt") . | toJson'
    (chart / "templates/notes.yaml").write_text("kind: Notes\nmetadata: {name: notes}\ntext: {{ " + notes + " }}")
    objects = render(EVERYTHING | layout, chart)
    doctor, forward = map(shlex.split, re.findall("kubectl -n prod (.*)", objects["Notes", "notes"]["text"]))
    spec = objects["Deployment", doctor[1].removeprefix("deploy/")]["spec"]["template"]["spec"]
    containers = {each["name"]: each for each in spec["containers"] + spec.get("initContainers", [])}
    assert containers[doctor[doctor.index("-c") + 1]]["args"] == ["run"]
    assert objects["Service", forward[1].removeprefix("service/")]["spec"]["ports"][0]["port"] == int(forward[2])


def test_secrets_are_not_world_readable(objects):
    pods = [item["spec"]["template"]["spec"] for (kind, _), item in objects.items() if kind in ("Deployment", "Job")]
    assert {v["secret"]["defaultMode"] for pod in pods for v in pod["volumes"] if "secret" in v} == {0o440}


def test_an_update_waits_until_the_replaced_pod_is_gone(objects):
    spec = objects["Deployment", "shop-holdfast"]["spec"]
    grace = spec["template"]["spec"]["terminationGracePeriodSeconds"]
    assert grace - 601 <= spec["minReadySeconds"] < spec["progressDeadlineSeconds"]  # without callDrainSeconds


def test_each_pool_selects_its_tasks_and_scales_by_itself():
    pools, values = {"web": "!export*", "exports": "export*"}, with_worker(maxReplicas=3)
    common = values["workers"]["services"]["billing"]
    values["workers"]["services"] = {name: common | {"only": only} for name, only in pools.items()}
    objects = render(EVERYTHING | values)
    for name, only in pools.items():
        [container] = objects["Deployment", f"shop-holdfast-worker-{name}"]["spec"]["template"]["spec"]["containers"]
        assert {"name": "HOLDFAST_WORKER_ONLY", "value": only} in container["env"]
        [trigger] = objects["ScaledObject", f"shop-holdfast-worker-{name}"]["spec"]["triggers"]
        assert f'exported_service="{name}"' in trigger["metadata"]["query"]


def test_a_canary_is_a_second_deployment_of_the_service():
    values = yaml.safe_load(re.search(r"```yaml\n(workers:.*?)```", (CHART / "README.md").read_text(), re.S)[1])
    values["workers"]["services"]["agents-v41"] |= {"retired": True, "replicas": 0, "maxReplicas": 2}
    objects = render(EVERYTHING | values)
    for build in ("v41", "v42"):
        deployment = objects["Deployment", f"shop-holdfast-worker-agents-{build}"]
        [container] = deployment["spec"]["template"]["spec"]["containers"]
        assert {"name": "HOLDFAST_WORKER_SERVICE", "value": "agents"} in container["env"]
        assert {"name": "HOLDFAST_WORKER_BUILD", "value": build} in container["env"]
    [trigger] = objects["ScaledObject", "shop-holdfast-worker-agents-v41"]["spec"]["triggers"]
    assert re.match(
        r'max\(holdfast_build_open_runs{.*exported_service="agents",build="v41"}\)', trigger["metadata"]["query"]
    )


def test_remote_workers_get_an_address_and_scale_from_zero(tmp_path):
    manual = (ROOT / "docs/operations/deployment.md").read_text()
    objects = render(EVERYTHING | yaml.safe_load(re.search(r"```yaml\n(workers:.*?)```", manual, re.S)[1]))
    pods = objects["Deployment", "shop-holdfast"]["spec"]
    assert objects["Service", "shop-holdfast-workers"]["spec"]["selector"] == pods["selector"]["matchLabels"]
    assert "\nlisten = tls://0.0.0.0:7400\n" in objects["ConfigMap", "shop-holdfast"]["data"]["holdfast.conf"]
    [container] = objects["Deployment", "shop-holdfast-worker-billing"]["spec"]["template"]["spec"]["containers"]
    assert {"name": "HOLDFAST_WORKER_SOCKET", "value": "tls://shop-holdfast-workers:7400"} in container["env"]

    scaler = objects["ScaledObject", "shop-holdfast-worker-billing"]["spec"]
    assert scaler["minReplicaCount"] == 0

    def case(spec, expected, metric, label):
        names = f"holdfast_build_info{{{SERIES}}}", *(f'{metric}{{{SERIES},{label},pod="{pod}"}}' for pod in "ab")
        samples = [] if expected is None else [{"labels": "{}", "value": expected}]
        check = {"expr": spec["triggers"][0]["metadata"]["query"], "exp_samples": samples}
        return {"input_series": [{"series": name, "values": "7"} for name in names], "promql_expr_test": [check]}

    cases = [
        case(scaler, 7, "holdfast_service_work", 'exported_service="billing"'),
        case(scaler, None, "holdfast_service_work", 'exported_service="other"'),
    ]
    (tmp_path / "cases.yml").write_text(json.dumps({"tests": [{"interval": "1m"} | case for case in cases]}))
    assert "SUCCESS" in run(tool("promtool"), "test", "rules", tmp_path / "cases.yml")


def test_lost_scrapes_do_not_scale_down(objects):
    triggers = objects["ScaledObject", "shop-holdfast"]["spec"]["triggers"]
    assert [trigger["metadata"]["ignoreNullValues"] for trigger in triggers] == ["false", "false"]


def test_selectors_match_only_their_own_component(objects):
    pods = {name: item["spec"]["template"] for (kind, name), item in objects.items() if kind in ("Deployment", "Job")}
    services = {name: item for (kind, name), item in objects.items() if kind == "Service"}
    for (kind, name), item in objects.items():
        if kind in ("Deployment", "Service", "PodDisruptionBudget", "ServiceMonitor"):
            selector = item["spec"]["selector"].get("matchLabels", item["spec"]["selector"]).items()
            targets = services if kind == "ServiceMonitor" else pods
            assert [key for key, target in targets.items() if selector <= target["metadata"]["labels"].items()] == [
                name
            ]


def test_alerts_and_scaling_queries_see_only_this_release(objects, tmp_path):
    rules = objects["PrometheusRule", "shop-holdfast"]["spec"]
    expressions = [rule["expr"] for group in rules["groups"] for rule in group["rules"]]
    assert len(expressions) == (ROOT / "docs/alerts.yml").read_text().count("- alert:")
    metrics = re.findall(r'^METRIC\(\w+, \w+, "(\w+)"', (ROOT / "base/metric.tbl.h").read_text(), re.M)
    assert re.findall(rf"\b(?:{'|'.join(metrics)})\w*\b(?!{{{SERIES})", " ".join(expressions)) == []

    assert "replicas" not in objects["Deployment", "shop-holdfast"]["spec"]
    runs, lag = (trigger["metadata"] for trigger in objects["ScaledObject", "shop-holdfast"]["spec"]["triggers"])
    assert lag["threshold"] == "2000000"
    # Each pod reports the installation's ready runs, but its own held runs and lag.
    values = {"holdfast_handler_ready_runs": 100, "holdfast_runs_held": 4, "holdfast_kafka_consumer_lag": 7}
    values["holdfast_handler_running_runs"] = 4
    assert set(values) <= set(metrics)
    pods = (f'{SERIES},pod="a"', f'{SERIES},pod="b"', 'namespace="prod",service="other"')
    case = {
        "interval": "1m",
        "input_series": [
            {"series": f"{name}{{{pod}}}", "values": str(n)} for name, n in values.items() for pod in pods
        ],
        "promql_expr_test": [
            {"expr": trigger["query"], "exp_samples": [{"labels": "{}", "value": n}]}
            for trigger, n in ((runs, 108), (lag, 14))
        ],
    }
    (tmp_path / "rules.yml").write_text(yaml.safe_dump(rules))
    (tmp_path / "test.yml").write_text(yaml.safe_dump({"rule_files": ["rules.yml"], "tests": [case]}))
    assert "SUCCESS" in run(tool("promtool"), "test", "rules", tmp_path / "test.yml")


def localize(site, spec, container, data):
    """Writes a container's volumes into a folder. Returns its command, environment and loopback address."""
    root, address = Path(tempfile.mkdtemp(dir=site.folder)), f"127.0.0.1:{free_port()}"
    root.chmod(0o755)
    volumes = {volume["name"]: volume for volume in spec["volumes"]}
    for mount in container["volumeMounts"]:
        volume, folder = volumes[mount["name"]], Path(f"{root}{mount['mountPath']}")
        folder.mkdir(parents=True)
        if "emptyDir" not in volume:
            name = volume["secret"]["secretName"] if "secret" in volume else volume["configMap"]["name"]
            for key, text in data[name].items():
                (folder / key).write_text(text)
    local = {f"0.0.0.0:{port['containerPort']}": address for port in container.get("ports", [])}
    env = {item["name"]: re.sub("^/", f"{root}/", local.get(item["value"], item["value"])) for item in container["env"]}
    return ["holdfast", *container["args"]], env, address


def test_rendered_release_migrates_runs_a_task_and_drains(site):
    config = (
        "[pod]\ndevelopment = true\n[topics]\nreplication_factor = 1\n"
        "[handler.slow]\nkind = command\ncommand = touch started; until test -e finish; do sleep 0.2; done; echo 42\n"
    )
    secret = {"options": ["kafka.client.rack"]}
    objects = render(
        EVERYTHING | {"bootstrapServers": site.bootstrap, "config": config, "drainSeconds": 1000, "secret": secret}
    )
    data = {name: item["data"] for (kind, name), item in objects.items() if kind == "ConfigMap"} | {
        "holdfast": {"postgres.dsn": dsn(site, "holdfast_pod"), "admin.token": TOKEN, "kafka.client.rack": "rack-7"},
        "holdfast-migration": {"postgres.dsn": dsn(site, "postgres")},
        "holdfast-console": {"postgres.dsn": dsn(site, "holdfast_oncall"), "api.operator_tokens": f"ann:{TOKEN}"},
    }
    spec = objects["Job", "shop-holdfast-migration"]["spec"]["template"]["spec"]
    for container in spec["initContainers"] + spec["containers"]:
        run_packaged(site, *localize(site, spec, container, data)[:2])
    del data["holdfast-migration"]

    spec = objects["Deployment", "shop-holdfast-console"]["spec"]["template"]["spec"]
    command, env, console = localize(site, spec, spec["containers"][0], data)
    start(site, command, env)
    del data["holdfast-console"]
    wait_until(
        lambda: get(console, spec["containers"][0]["readinessProbe"]["httpGet"]["path"]), PATIENCE, "the console"
    )

    spec = objects["Deployment", "shop-holdfast"]["spec"]["template"]["spec"]
    command, env, address = localize(site, spec, spec["containers"][0], data)
    assert "rack-7" in run_packaged(site, ["holdfast", "config", "print"], env)
    for option in "HOLDFAST_POOL_GRACE_MS", "HOLDFAST_DISPATCH_GRACE_MS":
        assert spec["terminationGracePeriodSeconds"] > int(env[option]) / 1000 + 20
    pod = await_ready(start(site, command, env))
    for probe in ("startupProbe", "livenessProbe", "readinessProbe"):
        wait_until(lambda probe=probe: get(address, spec["containers"][0][probe]["httpGet"]["path"]), PATIENCE, probe)
    (endpoint,) = objects["ServiceMonitor", "shop-holdfast"]["spec"]["endpoints"]
    credentials = endpoint["authorization"]["credentials"]
    # The scaling query has no value unless an idle pod reports this gauge.
    assert "\nholdfast_runs_held 0" in get(address, endpoint["path"], data[credentials["name"]][credentials["key"]])

    cli(site, "submit", "--task", "t1", "--handler", "slow", "--input", "{}")
    wait_until((site.folder / "started").exists, PATIENCE, "the step starts")
    pod.signal(signal.SIGTERM)
    pod.await_events("pod.signal", PATIENCE)
    (site.folder / "finish").touch()
    assert pod.wait(PATIENCE) == 0
    runs = json.loads(get(console, "/api/v1/runs", TOKEN, Host="shop-holdfast-console.prod.svc:7420"))
    assert [item["status"] for item in runs["items"]] == ["succeeded"]


def test_the_pod_can_be_a_sidecar_of_the_application(site):
    own = {
        "image": "shop:2",
        "env": [{"name": "SENTRY_DSN", "value": "x"}],
        "securityContext": {"readOnlyRootFilesystem": False},
    }
    config = "[worker.app]\nbuild = v2\n[tool.refund]\nkind = worker"
    objects = render(EVERYTHING | {"application": own, "config": config, "replay": {"enabled": True}})
    spec = objects["Deployment", "shop-holdfast"]["spec"]["template"]["spec"]
    [app], [sidecar] = spec["containers"], spec["initContainers"]
    assert (app["image"], sidecar["restartPolicy"], sidecar.get("readinessProbe")) == ("shop:2", "Always", None)
    assert [each["securityContext"]["readOnlyRootFilesystem"] for each in (app, sidecar)] == [False, True]
    assert {mount["name"] for mount in app["volumeMounts"]} == {"socket", "tmp"}
    variables = {item["name"]: item["value"] for item in app["env"]}
    socket = Path(variables["HOLDFAST_WORKER_SOCKET"])
    assert variables["SENTRY_DSN"] == "x"
    assert all({"name": "socket", "mountPath": str(socket.parent)} in each["volumeMounts"] for each in (app, sidecar))

    data = {name: item["data"] for (kind, name), item in objects.items() if kind == "ConfigMap"}
    data["holdfast"] = {"postgres.dsn": dsn(site, "holdfast_pod"), "admin.token": TOKEN}
    assert f"listen = {socket}" in run_packaged(
        site, ["holdfast", "config", "print"], localize(site, spec, sidecar, data)[1]
    )
    replay = objects["Job", "shop-holdfast-replay"]["spec"]["template"]["spec"]
    assert replay["initContainers"] == [app | {"restartPolicy": "Always"}]
