"""Does for one pod of the Helm chart what the kubelet does: volumes, variables and probes.

Paths move into a directory, and ports to free ones on loopback. Nothing else is changed.
"""

import base64
import collections
import http.client
import os
import pathlib
import re
import shutil
import ssl
import subprocess
import tempfile

import yaml

from lib.ports import free_port
from lib.script import ROOT, Failure
from lib.servers import Server

from .backends import DEADLINE, STINT

PACKAGE = ROOT / "cmd/stint/package"


def render(*arguments):
    """The chart's objects, by kind and name."""
    text = subprocess.run(["helm", "template", "stint", PACKAGE / "helm", "--set", "image=stint", *arguments],
                          check=True, stdout=subprocess.PIPE).stdout
    return {(o["kind"], o["metadata"]["name"]): o for o in yaml.safe_load_all(text) if o}


def image_variables():
    line = re.search(r"^ENV (.*)", (PACKAGE / "Containerfile").read_text().replace("\\\n", " "), flags=re.MULTILINE)[1]
    return dict(word.split("=", 1) for word in line.split())


def project(directory, files, mode):
    """Writes a volume as the kubelet does: each file is a link through ..data, which one rename switches."""
    directory.mkdir(parents=True, exist_ok=True)
    data, version = directory / "..data", pathlib.Path(tempfile.mkdtemp(prefix="..", dir=directory))
    for name, text in files.items():
        (version / name).write_text(text)
        (version / name).chmod(mode)
    former = data.resolve() if data.exists() else None
    (directory / "..data_tmp").symlink_to(version.name)
    os.rename(directory / "..data_tmp", data)
    for name in files:
        if not (directory / name).is_symlink():
            (directory / name).symlink_to(f"..data/{name}")
    if former:
        shutil.rmtree(former)


class Pod:
    """secrets has the files of the Secrets that the chart does not make, by name."""

    def __init__(self, stack, folder, objects, secrets):
        self.folder = folder
        self.ports = collections.defaultdict(free_port)  # by the number in the pod
        self.template = objects["StatefulSet", "stint"]["spec"]["template"]
        self.container, = self.template["spec"]["containers"]
        self.mounts = {mount["name"]: mount for mount in self.container["volumeMounts"]}
        self.secrets = {name: {key: base64.b64decode(text).decode() for key, text in o["data"].items()}
                        for (kind, name), o in objects.items() if kind == "Secret"} | secrets
        self.update(objects)
        variables = image_variables() | {v["name"]: v.get("value", "$(POD)").replace("$(POD)", "stint-0") for v in self.container["env"]}
        self.environment = {name: self.moved(value) for name, value in variables.items()}
        self.process = Server(stack, folder, [STINT], self.port("metrics"), env=self.environment).start().process

    def moved(self, text):
        paths = "|".join(mount["mountPath"] for mount in self.mounts.values() if mount["mountPath"] != "/tmp")
        text = re.sub(rf"({paths})\b", lambda found: f"{self.folder}{found[0]}", text)
        return re.sub(r"(?:0\.0\.0\.0|127\.0\.0\.1|stint-0\.stint-nodes[\w.]*):(\d+)", lambda found: f"127.0.0.1:{self.ports[found[1]]}", text)

    def port(self, name):
        return self.ports[next(str(p["containerPort"]) for p in self.container["ports"] if p["name"] == name)]

    def update(self, objects):
        """Updates the volumes of the running pod, as after helm upgrade, which keeps the chart's Secret."""
        if objects["StatefulSet", "stint"]["spec"]["template"] != self.template:
            raise Failure("the upgrade would restart the pod")
        for volume in self.template["spec"]["volumes"]:
            mount = self.mounts[volume["name"]]
            if "subPath" in mount:
                raise Failure(f"Kubernetes does not update {mount}")
            directory = self.folder / mount["mountPath"].lstrip("/")
            if "secret" in volume:
                project(directory, self.secrets[volume["secret"]["secretName"]], volume["secret"]["defaultMode"])
            else:
                project(directory, {name: self.moved(text) for name, text in self.files(volume, objects).items()}, 0o644)

    def files(self, volume, objects):
        if "configMap" in volume:
            return objects["ConfigMap", volume["configMap"]["name"]]["data"]
        annotations = self.template["metadata"]["annotations"]
        return {item["path"]: annotations[item["fieldRef"]["fieldPath"].split("'")[1]]
                for item in volume.get("downwardAPI", {}).get("items", [])}

    def get(self, port, path, tls):
        """The status of a GET. tls is an SSLContext, or None."""
        address = {"host": "127.0.0.1", "port": self.port(port), "timeout": DEADLINE}
        connection = http.client.HTTPSConnection(**address, context=tls) if tls else http.client.HTTPConnection(**address)
        try:
            connection.request("GET", path)
            answer = connection.getresponse()
            answer.read()
            return answer.status
        finally:
            connection.close()

    def probe(self, kind):
        """Whether a probe passes. The kubelet has no certificate, and verifies none."""
        get = self.container[f"{kind}Probe"]["httpGet"]
        return self.get(get["port"], get["path"], anonymous() if get["scheme"] == "HTTPS" else None) == 200

    def exec(self, *arguments):
        """The output of kubectl exec … -- stint."""
        return subprocess.run([STINT, *arguments], env=self.environment, text=True,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT, check=False).stdout


def anonymous():
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
    return tls
