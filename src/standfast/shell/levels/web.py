"""`crm web` controls this node's web interface, which is disabled by default."""

from __future__ import annotations

import socket
from datetime import UTC, datetime
from pathlib import Path

from standfast.base.exit_codes import EXIT_USAGE
from standfast.base.quoting import quoted
from standfast.base.report import Refused, error
from standfast.client import web_page
from standfast.client.web_page import is_loopback, make_certificate, parse_host_and_port
from standfast.shell.command_table import Arity, CommandCall, Level, command
from standfast.shell.hosts.node_services import control_systemd_unit

WEB_SYSTEMD_UNIT = "standfast-web.service"
OPTIONS_FILE = Path("/etc/default/standfast-web")
CERTIFICATE_FILE = Path("/etc/standfast/web.pem")


class WebLevel(Level):
    """The `web` level, which enables and disables the web interface and creates login links."""

    name = "web"

    @command("open", "log in to the page: print its address with a ticket that can be used once")
    def do_open(self, _call: CommandCall) -> bool:
        """Print a one-time login link. Whoever opens it gets the same permissions as the user who runs this command."""
        answer = web_page.log_in()
        address = answer["address"]
        write = self.output.write
        write(f"{address}#{answer['ticket']}")
        self.output.info("this can be used once, within five minutes")
        if answer["fingerprint"]:
            self.output.info(f"SHA-256 of the certificate: {answer['fingerprint']}")
        elif "//localhost:" in address:
            port = address.rpartition(":")[2].strip("/")
            host = socket.gethostname()
            self.output.info(f"from another machine first: ssh -L {quoted(port)}:localhost:{port} {host}")
        return True

    @command("status", "show whether the page is on, where, and who is logged in")
    def do_status(self, _call: CommandCall) -> bool:
        answer = web_page.query_web_service_status()
        self.output.write(f"The page of this node is on: {answer['address']}")
        if answer["fingerprint"]:
            self.output.write(f"SHA-256 of its certificate: {answer['fingerprint']}")
        self.output.write(f"Logged in: {', '.join(answer['users']) or 'nobody'}")
        return True

    @command(
        "enable [ADDRESS[:PORT]]", "switch the page on, now and at boot; without ADDRESS on localhost only", takes=Arity(0, 1)
    )
    def do_enable(self, call: CommandCall) -> bool:
        """Enable the web interface. A non-loopback ADDRESS (0.0.0.0 for all) uses TLS, and a certificate is created if needed."""
        if call.words:
            self._configure(call.words[0])
        for verb in ("enable", "restart"):
            control_systemd_unit(verb, WEB_SYSTEMD_UNIT)
        self.output.write("The page is on. `crm web open` logs in.")
        return True

    @command("disable", "switch the page off, now and at boot; all are logged out", destructive=True)
    def do_disable(self, _call: CommandCall) -> bool:
        """Stop and disable the web interface. Its listen address is kept for the next `enable`."""
        for verb in ("disable", "stop"):
            control_systemd_unit(verb, WEB_SYSTEMD_UNIT)
        return True

    def _configure(self, address: str) -> None:
        """Save the web interface's listen address. For a non-loopback address, also create a certificate if there is none."""
        host, port = parse_host_and_port(address)
        try:
            if not is_loopback(host) and not CERTIFICATE_FILE.exists():
                names = dict.fromkeys((socket.getfqdn(), socket.gethostname(), host))
                make_certificate(CERTIFICATE_FILE, tuple(names), datetime.now(UTC))
                self.output.info(f"made {CERTIFICATE_FILE}; you can replace it with your own certificate and key")
            shown = f"[{host}]" if ":" in host else host
            OPTIONS_FILE.write_text(f'OPTIONS="--listen {shown}:{port}"\n')
        except OSError as fault:
            what = f"{fault.filename or OPTIONS_FILE} cannot be written"
            raise Refused(error("web.file", what, fault.strerror or "", "run it as root"), exit_code=EXIT_USAGE) from fault
