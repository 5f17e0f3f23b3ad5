"""Runs examples/spring and its payment provider."""

import contextlib
import json
import runpy
import signal
import threading
import urllib.error
import urllib.request
from http.server import HTTPServer

from tests.lib.pod import Pod
from tests.lib.stack import free_port, wait_until
from tests.sdk.cluster import PATIENCE, ROOT


class Billing:
    def __init__(self, folder, shop, shop_port):
        self.folder, self.shop, self.port, self.processes = folder, shop, free_port(), []
        self.environment = {"SHOP_URL": f"http://127.0.0.1:{shop_port}", "SERVER_PORT": str(self.port)}

    def start(self, command, **environment):
        process = Pod("billing", self.folder / f"billing-{len(self.processes)}.log")
        self.processes.append(process.launch(command, self.environment | environment, cwd=self.folder))
        wait_until(lambda: not process.alive() or self.health(), 8 * PATIENCE, "the web server")
        assert process.alive(), process.tail()
        return process

    def request(self, path, body=None):
        data, headers = body and json.dumps(body).encode(), {"Content-Type": "application/json"}
        request = urllib.request.Request(f"http://127.0.0.1:{self.port}{path}", data, headers)
        with urllib.request.urlopen(request, timeout=PATIENCE) as response:
            return response.read().decode()

    def health(self):
        try:
            return json.loads(self.request("/actuator/health"))["status"]
        except urllib.error.HTTPError as error:
            return json.load(error)["status"]
        except OSError:
            return None

    def create(self, invoice):
        """Returns the ID of the task."""
        return self.request("/invoices", {"id": invoice, "card": "tok", "cents": 1999})

    def payments(self, invoice):
        return json.loads(self.request(f"/invoices/{invoice}/payments"))


@contextlib.contextmanager
def billing(folder):
    handler = runpy.run_path(ROOT / "examples/orders/shop.py")["Handler"]
    with HTTPServer(("127.0.0.1", 0), handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        made = Billing(folder, handler.shop, server.server_port)
        try:
            yield made
        finally:
            for process in made.processes:
                process.signal(signal.SIGTERM)  # Maven and Gradle then stop the application
                process.wait(PATIENCE)
            server.shutdown()
