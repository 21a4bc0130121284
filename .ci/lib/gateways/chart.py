"""Envoy and Traefik over mutual TLS in front of a pod of the Helm chart, which is then upgraded and stopped."""

import contextlib
import functools
import http.client
import itertools
import signal
import socket
import ssl
import subprocess

from lib.script import Failure

from .backends import CLOCK, DEADLINE, FILES, eventually, start_api
from .checks import Caller, check_causes, check_limits, check_refusal
from .pod import Pod, anonymous, render
from .recipes import documented, replace, start_gateway

NAME = "stint.default.svc"
TOKEN = "a-token-for-gateways"
USERS = "user app on >a-password-for-app ~api:* +@limiter +@connection\n"
VALUES = ["replicas=1", "tls.existingSecret=tls", "tls.mutual=true", "users.existingSecret=users", "httpToken.existingSecret=token",
          "policies.api.token-bucket.capacity=20", "policies.api.token-bucket.rate=1/h", "options.enable-debug-command=true"]


def certificates(folder):
    """Makes a CA, and returns a directory for stint and one for its clients, with the files of a cert-manager Secret."""
    def make(directory, *options):
        directory.mkdir()
        subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "90",
                        "-subj", f"/CN={directory.name}", "-keyout", "tls.key", "-out", "tls.crt", *options],
                       cwd=directory, check=True, capture_output=True)
        (directory / "ca.crt").write_text((folder / "ca/tls.crt").read_text())
        return directory

    ca = make(folder / "ca", "-addext", "keyUsage=keyCertSign")
    signed = ["-CA", ca / "tls.crt", "-CAkey", ca / "tls.key", "-addext", "basicConstraints=CA:FALSE"]
    return make(folder / "server", *signed, "-addext", f"subjectAltName=DNS:{NAME},IP:127.0.0.1"), make(folder / "client", *signed)


def chart(rules, envoy_rules):
    return render("--set", ",".join(VALUES), "--set-string", f"options.debug-clock={CLOCK}",
                  "--values", rules, "--set-file", f"envoyRules.api={envoy_rules}")


def envoy_health(port):
    """What Envoy knows of stint: "healthy", or flags such as /failed_active_hc."""
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, DEADLINE)) as connection:
        connection.request("GET", "/clusters")
        lines = connection.getresponse().read().decode().splitlines()
    return next(line.rpartition("::")[2] for line in lines if line.startswith("stint::") and "::health_flags::" in line)


def check_probes(pod):
    failing = [kind for kind in ("startup", "liveness", "readiness") if not pod.probe(kind)]
    if failing:
        raise Failure(f"these probes fail: {failing}")


def check_certificate_needed(pod, tls):
    if (status := pod.get("metrics", "/metrics", tls)) != 200:
        raise Failure(f"/metrics answers {status} to a client with a certificate")
    if pod.get("metrics", "/metrics", anonymous()) == 200:
        raise Failure("/metrics answers a client without a certificate")
    for port in "redis", "grpc":
        stranger = anonymous()
        stranger.set_alpn_protocols(["h2"] if port == "grpc" else [])
        with (socket.create_connection(("127.0.0.1", pod.port(port)), DEADLINE) as plain,
              contextlib.suppress(ssl.SSLError, ConnectionError), stranger.wrap_socket(plain) as connection):
            connection.sendall(b"PING\r\n")
            if connection.recv(1):
                raise Failure(f"the port {port} answers a client without a certificate")


def check_exec(pod):
    if "remaining  19" not in (said := pod.exec("call", "LIMIT", "api", "alice")):
        raise Failure(said)


def check_users(pod, tls):
    with (socket.create_connection(("127.0.0.1", pod.port("redis")), DEADLINE) as plain,
          tls.wrap_socket(plain, server_hostname=NAME) as connection, connection.makefile("rb") as replies):
        for command, wanted in ("AUTH app a-password-for-app", "+OK"), ("FLUSHALL", "-NOPERM"), ("LIMIT api bob", "*"):
            connection.sendall(f"{command}\r\n".encode())
            if not (reply := replies.readline().decode()).startswith(wanted):
                raise Failure(f"{command} gets {reply!r}, want {wanted}")


def check_upgrade(pod, folder, callers):
    """Each API key's limit falls to one request, without a restart or a signal."""
    rules, envoy_rules = folder / "limits.yaml", folder / "envoy-limits.yaml"
    rules.write_text(replace((FILES / rules.name).read_text(), "token-bucket 20 100/m", "token-bucket 1 1/m"))
    envoy_rules.write_text(replace((FILES / envoy_rules.name).read_text(), r"requests_per_unit: 100\b", "requests_per_unit: 1"))
    pod.update(chart(rules, envoy_rules))
    numbers = itertools.count()

    def limited(caller):
        # A new key and address each time, so that only the new limit can refuse.
        n = next(numbers)
        ask = functools.partial(caller.ask, headers={"X-Api-Key": f"new-{n}"}, source=f"127.0.3.{n % 250 + 1}")
        return [ask().status, ask().status] == [200, 429]

    for caller in callers:
        eventually(f"{caller.name} has the new limit", functools.partial(limited, caller))


def check_stop(pod, envoy, health):
    """Envoy learns of the stop while stint still decides. It fails open, so a refusal can only be stint's."""
    pod.process.send_signal(signal.SIGTERM)
    eventually("Envoy sees the health check fail", lambda: health() != "healthy")
    check_refusal(envoy.ask(headers=envoy.key))
    if (flags := health()) != "/failed_active_hc" or pod.probe("readiness") or not pod.probe("liveness"):
        raise Failure(f"Envoy has the flags {flags}, the pod is ready, or it does not live")
    if code := pod.process.wait(pod.template["spec"]["terminationGracePeriodSeconds"]):
        raise Failure(f"stint ends with {code}:\n{(pod.folder / 'log').read_text()}")


def test(stack, folder, report):
    api = start_api(stack)
    server, client = certificates(folder)
    pod = Pod(stack, folder, chart(FILES / "limits.yaml", FILES / "envoy-limits.yaml"), {
        "tls": {file.name: file.read_text() for file in server.iterdir()},
        "users": {"users.acl": USERS}, "token": {"http-token": TOKEN}})
    ports = {"6380": pod.port("http"), "6382": pod.port("grpc"), "8000": api.server_port, "9901": pod.ports["Envoy's admin port"]}

    def block(first, indent):
        return documented(rf"```yaml\n({first}:\n.*?)```", indent).replace("/etc/stint-client", str(client))

    token = documented(r"\| Envoy \| `(initial_metadata.*?)`", 18).replace("SECRET", TOKEN)
    envoy = Caller("Envoy over mutual TLS", start_gateway(stack, "Envoy", [
        ("(?=    health_checks:)", block("transport_socket", 4)),
        (r"(?<=\{cluster_name: stint\})", f"\n{token}")], ports, folder), 100, 1)
    traefik = Caller("Traefik over mutual TLS", start_gateway(stack, "Traefik", [
        ("address: http:", "address: https:"), ("(?=        trustForwardHeader)", block("tls", 8)),
        ("SECRET", TOKEN)], ports, folder), 20, 2)
    health = functools.partial(envoy_health, ports["9901"])
    tls = ssl.create_default_context(cafile=client / "ca.crt")
    tls.load_cert_chain(client / "tls.crt", client / "tls.key")

    report("the chart's probes pass without a certificate", check_probes, pod)
    report("Envoy's health check passes", eventually, "stint is healthy", lambda: health() == "healthy")
    check_limits(report, api, [envoy, traefik])
    report("the chart and the files cause no warning", check_causes, folder / "log", [])
    report("clients need a certificate", check_certificate_needed, pod, tls)
    report("kubectl exec reaches the server", check_exec, pod)
    report("the chart's users have their permissions", check_users, pod, tls)
    report("helm upgrade changes limits in a running pod", check_upgrade, pod, folder, [envoy, traefik])
    report("a pod that stops fails its health check and still answers", check_stop, pod, envoy, health)
