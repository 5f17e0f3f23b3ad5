"""Serves an application in the foreground or background, and reconnects it to its pod."""

import asyncio
import atexit
import contextlib
import functools
import importlib
import logging
import os
import signal
import sys
import threading
import time
from collections.abc import AsyncIterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Self

from ._database import pools
from ._run import _loop
from ._values._values import Duration, Object, milliseconds
from ._worker import _blocking, _identity, _link, _logs, _os_signals, _remote, _service_loop, _stack, _watchdog, _worker
from ._worker._tickets import Tickets
from .app import App
from .errors import HoldfastError

log = logging.getLogger("holdfast")
_RETRY_SECONDS, _REFUSED_SECONDS, _ANSWER_SECONDS = 0.25, 10, 5
_NETWORK_RETRY_SECONDS = 2  # each attempt starts a process
_RETIRE_MARGIN_SECONDS = 10  # a stop hook may wait for the stuck code
_MAX_GRACE_MS = 3_600_000  # a pod enforces its grace period on a process that it started
_SIGNALS = (signal.SIGTERM, signal.SIGINT)
_first: Worker | None = None  # only it may use the pipes


@functools.cache
def claim_pipes() -> bool:
    """Return whether a pod started this process, and if so pass the output to it."""
    if os.environ.pop("HOLDFAST_WORKER_PROTOCOL", None) is None:
        return False
    for fd in (_link.INPUT_FD, _link.OUTPUT_FD):
        os.set_inheritable(fd, False)
    _logs.capture()
    return True


def find_socket(*, in_test: bool = False) -> str | None:
    return os.environ.get("HOLDFAST_WORKER_SOCKET") or (None if in_test else _stack.fact("worker_socket"))


class Worker:
    """An application that is served in the background; see App.connect(). Thread-safe, and a context manager."""

    problem: str | None
    """Why the pod is not giving this process work, or None. For health checks."""

    def __init__(self, app: App, socket: str | os.PathLike[str] | None, piped: bool) -> None:
        self.problem = "not connected yet"
        self._app, self._socket, self._piped = app, socket, piped
        self._pid, self._in_test = os.getpid(), _stack.in_test()
        self._loop: asyncio.AbstractEventLoop | None = None
        self._link: _link.Link | None = None
        self._tickets = None if piped else Tickets(app)
        self._functions = self._tickets.worker if self._tickets else None
        self._stop_at = 0.0
        self._grace_ms = _MAX_GRACE_MS if piped else 10_000
        self._foreground = self._refused = self._stopping = self._retired = False
        self._retire_ms = 0
        self._error: BaseException | None = None
        self._over = asyncio.Event()
        self._started, self._answered, self._ended = threading.Event(), threading.Event(), threading.Event()

    @property
    def connected(self) -> bool:
        """Whether the pod is giving this process work."""
        return self.problem is None

    def stop(self, timeout: Duration | None = None) -> None:
        """Take no more work, wait for running steps and tools, and run the stop hooks. The main thread calls it on exit.

        Steps are cancelled after `timeout`, by default the pod's `pool.grace_ms`. A run whose code goes on stays with
        this process until that code or the process has ended.
        """
        if self._loop is None or self._ended.is_set() or self._pid != os.getpid():
            return
        _service_loop.refuse_blocking(self._app.hooks.service_loop, "stop()")
        timeout_ms = self._grace_ms if timeout is None else milliseconds(timeout)
        try:
            self._loop.call_soon_threadsafe(self._drain, timeout_ms)
        except RuntimeError:  # it has just ended
            return
        # A step may be blocking the loop.
        self._ended.wait(2 + (timeout_ms + self._grace_ms) / 1000)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def _drain(self, timeout_ms: int) -> None:
        self._stopping, self.problem = True, "stopped"
        self._stop_at = time.monotonic() + timeout_ms / 1000
        if self._link:
            self._link.send(0, "drain", {"timeout_ms": timeout_ms})
        asyncio.get_running_loop().call_later(
            timeout_ms / 1000 + 1 if self._link or self._needs_pod() else 0, self._over.set
        )

    def _needs_pod(self) -> bool:
        return not self._stopping or bool(self._tickets and self._tickets.open and not self._over.is_set())

    def _on_signal(self) -> None:
        if not self._piped:  # a second one ends the process at once
            for number in _SIGNALS:
                signal.signal(number, signal.SIG_DFL)
        self._drain(self._grace_ms)

    def _stop_signals(self) -> tuple[int, ...]:
        if not self._piped:
            return _SIGNALS
        return (signal.SIGTERM,) if signal.getsignal(signal.SIGTERM) == signal.SIG_DFL else ()

    def _retire(self, why: str, seconds: float) -> None:
        self._retired = True
        log.critical("holdfast: %s", why)
        _watchdog.exit_within(seconds)

    def _blocking_deadline(self) -> float:
        return self._functions.blocking_deadline(in_function=not self._piped) if self._functions else 0

    def _interject(self, line: bytes) -> None:
        if link := self._link:
            link.interject(line)

    def _on_overdue(self, seconds: float, task: asyncio.Task[object] | None) -> None:
        if self._tickets:
            self._interject(b'0 alive {"blocking":%d}\n' % self._tickets.worker.owner_of(task))
        if self._foreground and not self._retired and 0 < self._retire_ms <= seconds * 1000 - self._grace_ms:
            self._retire("exiting, because task code has blocked the event loop for stop_timeout_ms", 1)

    def _report(self, problem: str, level: int = logging.WARNING) -> None:
        if problem != self.problem and not self._stopping:
            self.problem = problem
            log.log(level, "holdfast: %s", problem)
        self._answered.set()

    def _on_status(self, verb: str, body: Object) -> None:
        self._grace_ms = body.get("grace_ms", self._grace_ms)
        self._retire_ms = body.get("retire_ms", self._retire_ms)
        self._refused = verb == "refused"
        levels = {"standby": logging.WARNING, "refused": logging.ERROR}
        if verb in levels:
            self._report(body["detail"], levels[verb])
        elif verb == "warning":
            log.warning("holdfast: %s", body["detail"])
        elif verb == "retire" and self._foreground and not self._retired:
            self._retire(body["detail"], self._grace_ms / 1000 + _RETIRE_MARGIN_SECONDS)
            self._drain(self._grace_ms)
        elif verb == "serving" and not self._stopping:
            self.problem = None
            self._answered.set()
            if self._foreground and not log.isEnabledFor(logging.INFO):
                print(f"holdfast: {body['detail']}", file=sys.stderr)
            log.info("holdfast: %s", body["detail"])

    async def _connect_once(self, path: str, hello: Object, tickets: Tickets) -> None:
        over = _remote.over_network if path.startswith(_remote.SCHEMES) else _link.over_socket
        async with over(path) as link:
            if not self._needs_pod():
                return
            self._link = link
            try:
                link.send(0, "hello", hello | tickets.connect(link.write))
                if self._stopping:
                    link.send(0, "drain", {"timeout_ms": int((self._stop_at - time.monotonic()) * 1000)})
                await link.serve(tickets.receive, self._on_status)
            except Exception:
                log.exception("holdfast: cannot serve the pod at %s", path)
            if not self._refused:
                self._report("lost the pod; reconnecting")
            self._link = None

    async def _stay_connected(self, hello: Object, tickets: Tickets) -> None:
        while self._needs_pod():
            self._refused = False
            path = self._socket or find_socket(in_test=self._in_test)
            delay = _NETWORK_RETRY_SECONDS if str(path).startswith(_remote.SCHEMES) else _RETRY_SECONDS
            try:
                if path:
                    await self._connect_once(os.fspath(path), hello, tickets)
                    delay = _RETRY_SECONDS
                elif self._in_test:
                    self._report("a test connects to a pod only if it passes a socket or sets HOLDFAST_WORKER_SOCKET")
                else:
                    fix = f'run "holdfast up" without an application in {Path.cwd()}, or set HOLDFAST_WORKER_SOCKET'
                    self._report(f"waiting for a pod: {fix}")
            except OSError as error:
                self._report(f"waiting for a pod at {path}: {error.strerror or error}")
            if not self._needs_pod() or (self._refused and self._foreground):
                break
            await asyncio.sleep(_REFUSED_SECONDS if self._refused else delay)
        tickets.worker.close()

    async def _serve_pipes(self, hello: Object) -> None:
        _logs.keep_levels()
        self._link = await _link.over_pipes()
        self._functions = _worker.Worker(self._app, self._link.send)
        self.problem = None
        self._answered.set()
        self._link.send(0, "hello", hello)
        try:
            await self._link.serve(self._functions.receive, self._on_status)
        finally:
            self._functions.close()

    async def _run(self) -> None:
        self._loop = asyncio.get_running_loop()
        hooks = contextlib.nullcontext() if self._app.hooks.service_loop else self._app.hooks.running()
        async with contextlib.AsyncExitStack() as stack, hooks:
            hello = _worker.hello(self._app) | _identity.of(self._app) | {"started_ms": int(time.time() * 1000)}
            self._started.set()
            _blocking.watch(self._blocking_deadline, self._interject, self._on_overdue)
            stack.enter_context(_os_signals.handled(self._stop_signals(), self._on_signal))
            serving = asyncio.create_task(
                self._stay_connected(hello, self._tickets) if self._tickets else self._serve_pipes(hello)
            )
            serving.add_done_callback(lambda _: self._over.set())
            await self._over.wait()
            if self._tickets and not self._link:  # or waiting runs would report the end of the loop as their error
                self._tickets.worker.close()
        if self._retired:
            _watchdog.exit_now()
        self._ended.set()
        if serving.done() or not self._foreground:
            await serving

    def _run_loop(self) -> None:
        with asyncio.Runner(loop_factory=_loop.Loop) as runner:
            runner.run(self._run())

    def _run_in_background(self) -> None:
        try:
            self._run_loop()
        except BaseException as error:
            self._error = error
            if self._started.is_set():
                log.exception("holdfast: the worker cannot continue")
        if self._piped and self._started.is_set() and not self._stopping:
            os.kill(self._pid, signal.SIGTERM)  # the pod has stopped this process
        self.problem = "stopped"
        for event in (self._ended, self._started, self._answered):
            event.set()


def _new_worker(app: App, socket: str | os.PathLike[str] | None) -> Worker:
    global _first
    worker = Worker(app, socket, claim_pipes() and _first is None)
    _first = _first or worker
    return worker


def serve_imported(app: App) -> None:
    """Serve in the foreground, or wait for the worker that importing the application has started."""
    if _first is None:
        serve(app, None)
    else:
        signal.signal(signal.SIGTERM, lambda *_: sys.exit())
        _first._ended.wait()


def serve(app: App, socket: str | os.PathLike[str] | None) -> None:
    worker = _new_worker(app, socket)
    worker._foreground = True
    worker._run_loop()
    if worker._refused:
        sys.exit(2)


def _stop_at_exit(worker: Worker) -> None:
    """Drain while executors still accept work. They shut down in threading's hooks, which precede those of atexit."""
    for module in ("thread", "process"):  # hooks run in reverse order, so theirs must be registered first
        importlib.import_module(f"concurrent.futures.{module}")
    getattr(threading, "_register_atexit", atexit.register)(worker.stop)


def connect(app: App, socket: str | os.PathLike[str] | None) -> Worker:
    app.hooks.embedded = True
    pools.separate()
    worker = _new_worker(app, socket)
    threading.Thread(target=worker._run_in_background, name="holdfast-worker", daemon=True).start()
    worker._started.wait()
    if worker._error:
        raise worker._error
    _stop_at_exit(worker)
    worker._answered.wait(_ANSWER_SECONDS)  # from then on, the pod knows the names of the tasks
    return worker


@contextlib.asynccontextmanager
async def connect_async(app: App, socket: str | os.PathLike[str] | None) -> AsyncIterator[Worker]:
    loop = asyncio.get_running_loop()
    if app.hooks.service_loop:
        raise HoldfastError("this app is already connected; enter connect_async() once in each process")
    async with contextlib.AsyncExitStack() as stack:
        app.hooks.service_loop = loop
        stack.callback(setattr, app.hooks, "service_loop", None)
        stack.enter_context(_service_loop.tracking_jobs(loop))
        await stack.enter_async_context(app.hooks.running())
        thread = ThreadPoolExecutor(1)  # stops the worker after it has started, even if the start is cancelled
        stack.callback(thread.shutdown, wait=False)
        started = thread.submit(connect, app, socket)
        try:
            yield await asyncio.shield(asyncio.wrap_future(started))
        finally:
            await asyncio.shield(loop.run_in_executor(thread, lambda: started.result().stop()))
