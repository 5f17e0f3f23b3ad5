"""breadth_remote.py FOLDER: an HTTPS service on loopback. Prints its port.

A POST to /jobs starts a job that has finished by its first poll. Any other request succeeds at once. FOLDER/trusted.pem
has the service's certificate and the system's, so that a client pays for as many as it would by default.
"""

import ssl
import subprocess
import sys
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

SYSTEM_BUNDLE = Path("/etc/ssl/certs/ca-certificates.crt")


class Answer(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self) -> None:
        starts_job = self.command == "POST" and self.path == "/jobs"
        self.send_response_only(HTTPStatus.ACCEPTED if starts_job else HTTPStatus.OK)
        for name, value in {"Content-Type": "application/json", "Content-Length": "2", "Location": "/jobs/7"}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(b"{}")

    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["Content-Length"]))
        self.do_GET()


class Server(ThreadingHTTPServer):
    request_queue_size = 1000

    def handle_error(self, request: object, client_address: object) -> None:
        if not isinstance(sys.exception(), OSError):  # a pod may drop its connections
            super().handle_error(request, client_address)  # type: ignore[arg-type]


def main(folder: Path) -> None:
    command = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key.pem -out own.pem"
    command += " -days 2 -subj /CN=service -addext subjectAltName=IP:127.0.0.1"
    subprocess.run(command.split(), cwd=folder, check=True, capture_output=True)
    (folder / "trusted.pem").write_text(SYSTEM_BUNDLE.read_text() + (folder / "own.pem").read_text())
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(folder / "own.pem", folder / "key.pem")
    server = Server(("127.0.0.1", 0), Answer)
    server.socket = context.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
    print(server.server_port, flush=True)
    server.serve_forever()


if __name__ == "__main__":
    main(Path(sys.argv[1]))
