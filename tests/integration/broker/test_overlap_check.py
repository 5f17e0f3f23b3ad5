"""The check for another installation never crashes a pod, and stops work only while Kafka is slow."""

import signal
import time

import pytest
from confluent_kafka.admin import AclBinding, AclOperation, AclPermissionType, ResourcePatternType, ResourceType

from tests.lib.installation import Installation
from tests.lib.proxy import Wire
from tests.lib.stack import HOST, Kafka, wait_until

FIND_COORDINATOR, DESCRIBE_GROUPS, API_VERSIONS = 10, 15, 18
NOT_COORDINATOR = 16
QUICK_CHECKS = "[kafka]\nconsumer.session.timeout.ms = 6000\nconsumer.client.id = reader\n"


def api_of(message):
    return int.from_bytes(message.tail[4:6])


class Broker(Wire):
    """Keeps the DescribeGroups requests that it sees, and can lose them or deny that it knows them."""

    def __init__(self, kafka, supported=True, answers=True):
        self.supported, self.answers = supported, answers
        self.descriptions, self.negotiations = [], set()
        self.on_lookup = None
        super().__init__(kafka.port, "kafka", self.see)

    def see(self, message):
        if api_of(message) == API_VERSIONS:
            self.negotiations.add((message.link, message.correlation))
        elif api_of(message) == FIND_COORDINATOR and self.on_lookup:
            self.on_lookup()
        elif api_of(message) == DESCRIBE_GROUPS:
            self.descriptions.append(message)
            return None if self.answers else "blackhole"
        return None

    def rewrite(self, link, response):
        if not self.supported and (link, int.from_bytes(response[4:8])) in self.negotiations:
            return response.replace(b"\0\x0f\0\0\0", b"\x03\xe7\0\0\0")  # an API key that no client knows
        return super().rewrite(link, response)


class NewBroker(Broker):
    """Answers the first DescribeGroups request as a cluster does whose group coordinators are still starting."""

    refused = False

    def rewrite(self, link, response):
        first = [(message.link, message.correlation) for message in self.descriptions[:1]]
        if (link, int.from_bytes(response[4:8])) in first:
            self.refused = True
            return response[:16] + NOT_COORDINATOR.to_bytes(2) + response[18:]
        return super().rewrite(link, response)


def start(site, broker):
    site.overrides |= {"kafka.bootstrap.servers": f"{HOST}:{broker.port}"}
    return site.start_pod(QUICK_CHECKS)


def run_a_task(site):
    site.submit("t", "plan", steps=[])
    site.await_run("t", "succeeded", 120)


def doctor_says(site):
    [check] = [check for check in site.doctor_checks() if check["check"] == "kafka.overlap_unknown"]
    assert check["result"] == "warn"
    return check["says"]


def test_a_broker_without_the_request_gets_one_warning(new_site, kafka, tmp_path):
    with Broker(kafka, supported=False) as broker, new_site(tmp_path) as site:
        start(site, broker)
        run_a_task(site)
        assert "does not support DescribeGroups" in doctor_says(site)
        site.assert_clean_exit()
        assert site.logs().count("pod.overlap_unknown") == 1 and not broker.descriptions


@pytest.mark.full
def test_doctor_waits_for_the_coordinator_of_a_new_cluster(new_site, kafka, tmp_path):
    with NewBroker(kafka) as broker, new_site(tmp_path) as site:
        site.overrides |= {"kafka.bootstrap.servers": f"{HOST}:{broker.port}"}
        site.config = site.write_config("")
        assert "overlap" not in str(site.doctor_checks()) and broker.refused


@pytest.mark.full
def test_a_slow_check_keeps_a_new_database_waiting(new_site, kafka, tmp_path):
    with Broker(kafka, answers=False) as broker, new_site(tmp_path) as site:
        start(site, broker)
        wait_until(lambda: len(broker.descriptions) > 4, 120, "five checks")
        assert "pod.running" not in site.logs()
        broker.answers = True
        run_a_task(site)
        site.assert_clean_exit()


@pytest.mark.full
def test_a_pod_survives_pauses_that_outlast_the_check(new_site, kafka, tmp_path):
    with Broker(kafka, answers=False) as broker, new_site(tmp_path) as site:
        pod, pauses = start(site, broker), []

        def pause():
            pod.send_signal(signal.SIGSTOP)
            pauses.append(time.monotonic())

        broker.on_lookup = pause
        for count in range(1, 6):
            wait_until(lambda count=count: len(pauses) >= count, 60, "a lookup of the coordinator")
            time.sleep(5.2)  # the response and the end of the wait then coincide
            pod.send_signal(signal.SIGCONT)
        broker.on_lookup, broker.answers = None, True
        wait_until(lambda: pod.send_signal(signal.SIGCONT) or "pod.running" in site.logs(), 60, "the start")
        run_a_task(site)
        site.assert_clean_exit()


@pytest.mark.full
def test_the_checks_of_a_running_pod_share_one_consumer_connection(new_site, kafka, tmp_path):
    with Broker(kafka) as broker, new_site(tmp_path) as site:
        start(site, broker)
        wait_until(lambda: "pod.running" in site.logs(), 60, "the start")
        broker.descriptions.clear()
        wait_until(lambda: len(broker.descriptions) >= 4, 120, "two checks of two groups")
        assert len({message.link for message in broker.descriptions}) == 1
        assert all(b"reader" in message.tail for message in broker.descriptions)


@pytest.mark.full
def test_a_refusal_is_not_taken_for_an_empty_group(build, postgres, tmp_path):
    settings = {
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "allow.everyone.if.no.acl.found": "true",
    }
    with Kafka(settings=settings) as kafka, Installation(build, postgres, kafka, tmp_path) as site:
        group = site.topic("pods")
        reserved = AclBinding(
            ResourceType.GROUP,
            group,
            ResourcePatternType.LITERAL,
            "User:other",
            "*",
            AclOperation.ALL,
            AclPermissionType.ALLOW,
        )
        site.admin.create_acls([reserved])[reserved].result(30)
        site.overrides |= {"ingest.group": group}
        site.config = site.write_config("[ingest]\nenabled = false\n")
        wait_until(lambda: "overlap_unknown" in str(site.doctor_checks()), 60, "the ACL")
        assert "authorization failed" in doctor_says(site)
        site.full_pod(site.config)
        wait_until(lambda: "pod.running" in site.logs(), 60, "the start")
        assert site.logs().count("pod.overlap_unknown") == 1
