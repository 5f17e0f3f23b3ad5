"""What a pod costs while the database answers errors at once: log lines, processor and memory. A loop without a pause shows
here and nowhere else: its work is right in the end."""
import collections
import os
import re
import time

TICK = os.sysconf("SC_CLK_TCK")
PAGE = os.sysconf("SC_PAGE_SIZE")
SHORTEST_S = 1.0          # of a measurement that is judged
LOUD_PER_S = 40           # lines of level info and above a second and pod that say again what was said before
CPU_OVER_CALM = 0.6       # of a core above what the pod took when it was calm
GROWTH = 48 << 20         # bytes of memory in one fault

IDENTITY = re.compile(rb'"(?:event|run_id|operation_id|epoch|attempt|task_id|request_id|topic|partition|offset|shard|lane)":[^,}]*')

Reading = collections.namedtuple("Reading", "process at cpu memory log")
Cost = collections.namedtuple("Cost", "pod seconds loud cpu growth")


def read(pod):
    """None when it is not there."""
    if pod.ending or not pod.alive():
        return None
    try:
        with open(f"/proc/{pod.process.pid}/stat", encoding="ascii") as stat:
            fields = stat.read().rpartition(")")[2].split()
        return Reading(pod.process, time.monotonic(), (int(fields[11]) + int(fields[12])) / TICK, int(fields[21]) * PAGE,
                       (pod.log, os.path.getsize(pod.log)))
    except OSError:
        return None


def said_again(lines):
    """How many of the log's lines above debug have the event and the identities of one before: a thousand leases may be lost
    at one time, each once."""
    seen, again = set(), 0
    for line in lines:
        if b'"level":"debug"' in line:
            continue
        if b'"event":"worker.output"' in line:   # the application's tracebacks, during a fault of its tool
            continue
        what = b" ".join(IDENTITY.findall(line))
        again += what in seen
        seen.add(what)
    return again


def loud_lines(path, begin, end):
    with open(path, "rb") as log:
        log.seek(begin)
        return said_again(log.read(end - begin).splitlines())


def cost(pod, before):
    """What it took since; None when it is another process now."""
    after = read(pod)
    if before is None or after is None or after.process is not before.process or after.at - before.at < SHORTEST_S:
        return None
    seconds = after.at - before.at
    return Cost(pod.name, seconds, loud_lines(before.log[0], before.log[1], after.log[1]) / seconds,
                (after.cpu - before.cpu) / seconds, after.memory - before.memory)


def too_much(found, calm_cpu):
    """In words, what is above its bound."""
    if found.loud > LOUD_PER_S:
        yield f"{found.loud:.0f} log lines a second said again what was said before"
    if found.cpu > calm_cpu + CPU_OVER_CALM:
        yield f"{found.cpu:.2f} of a core ({calm_cpu:.2f} when calm)"
    if found.growth > GROWTH:
        yield f"{found.growth >> 20} MiB more memory"
