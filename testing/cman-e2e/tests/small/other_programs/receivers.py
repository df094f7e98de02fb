"""A mail server and a web server on loopback, which append what they receive to `inbox`."""

import email
import email.policy
import http.server
import json
import ssl

from aiosmtpd.controller import Controller


def record(**delivery):
    with open("inbox", "a") as inbox:
        inbox.write(json.dumps(delivery) + "\n")


class Mail:
    async def handle_DATA(self, server, session, envelope):
        mail = email.message_from_bytes(envelope.content, policy=email.policy.default)
        record(to=envelope.rcpt_tos[0], subject=mail["Subject"], text=mail.get_content())
        return "250 OK"


class Web(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
        to = self.headers["Host"] + self.path
        if self.headers["Content-Type"] == "application/json":
            record(to=to, **json.loads(body))
        else:
            record(to=to, subject=self.headers["Title"], text=body)
        self.send_response(204)
        self.end_headers()

    do_GET = do_POST


Controller(Mail(), "127.0.0.1", 25, server_hostname="localhost", ready_timeout=60).start()
tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
tls.load_cert_chain("cert.pem", "key.pem")
web = http.server.HTTPServer(("127.0.0.1", 443), Web)
web.socket = tls.wrap_socket(web.socket, server_side=True)
open("inbox", "w").close()
web.serve_forever()
