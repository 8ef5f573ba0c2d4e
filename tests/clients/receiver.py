"""A receiver of events on loopback, which a test can turn off and on."""

import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any


class Receiver:
    def __init__(self, port: int = 0) -> None:
        self.records: list[dict[str, Any]] = []
        # The records of the audit log, which come as JSON lines.
        self.audit_records: list[dict[str, Any]] = []
        self.authorizations: set[str | None] = set()
        # Events of these keys are answered with 500.
        self.refused: set[str] = set()
        # Larger bodies are answered with 413.
        self.bytes_max = float("inf")
        self.port = port
        self.start()
        self.url = f"http://127.0.0.1:{self.port}/events?secret=1"

    def start(self) -> None:
        receiver = self

        class Handler(BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                body = self.rfile.read(int(self.headers["Content-Length"]))
                if len(body) > receiver.bytes_max:
                    self.send_error(413)
                    return
                is_audit = self.headers["Content-Type"] == "application/x-ndjson"
                receiver.audit_records += map(json.loads, body.splitlines() if is_audit else [])
                records = [] if is_audit else json.loads(body).get("Records", [])
                is_refused = any(record["s3"]["object"]["key"] in receiver.refused for record in records)
                receiver.records += [] if is_refused else records
                receiver.authorizations.add(self.headers["Authorization"])
                self.send_response(500 if is_refused else 204)
                self.end_headers()

            def log_message(self, *_: object) -> None:
                pass

        class Server(ThreadingHTTPServer):
            request_queue_size = 128

        self.server = Server(("127.0.0.1", self.port), Handler)
        self.port = self.server.server_port
        threading.Thread(target=self.server.serve_forever, daemon=True).start()

    def stop(self) -> None:
        self.server.shutdown()
        self.server.server_close()

    def events(self) -> set[tuple[str, str]]:
        """The name and the key of each event. One that came twice counts once."""
        return {(record["eventName"], record["s3"]["object"]["key"]) for record in list(self.records)}
