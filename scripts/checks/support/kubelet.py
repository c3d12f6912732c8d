"""Stands in for the controllers, the kubelet and the DNS of Kubernetes, for the objects in a real API server.

Each pod has a network namespace with an address that no pod had before. Its containers run as rendered: command,
variables, mounts and user, as process 1 on a read-only root without a shell. Limits and scheduling are not applied.
"""

import base64
import contextlib
import itertools
import json
import os
import re
import shutil
import signal
import ssl
import subprocess
import threading
import time
import urllib.request
from pathlib import Path
from typing import Any

from support.programs import output, require, run

Json = Any
NETWORK = "10.88"
NETWORK_IPV6 = "fd00:88:"
DOMAIN = "default.svc.cluster.local"


class Api:
    """The namespace `default` of an API server."""

    def __init__(self, url: str, token: str, authority: Path) -> None:
        self.url, self.token, self.tls = url, token, ssl.create_default_context(cafile=authority)

    def call(self, path: str, patch: Json = None) -> Json:
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": "application/merge-patch+json"}
        body, method = (json.dumps(patch).encode(), "PATCH") if patch else (None, "GET")
        with urllib.request.urlopen(urllib.request.Request(self.url + path, body, headers, method=method), context=self.tls) as reply:
            return json.load(reply)

    def all(self, group: str, kind: str) -> dict[str, Json]:
        return {item["metadata"]["name"]: item for item in self.call(f"/{group}/namespaces/default/{kind}")["items"]}

    def secret(self, name: str) -> dict[str, bytes]:
        """Empty if it is absent."""
        data = self.all("api/v1", "secrets").get(name, {}).get("data", {})
        return {key: base64.b64decode(value) for key, value in data.items()}


def expand(text: str, variables: dict[str, str]) -> str:
    return re.sub(r"\$\$|\$\((\w+)\)", lambda found: variables.get(found[1], found[0]) if found[1] else "$", text)


class Pod:
    def __init__(self, kubelet: "Kubelet", name: str, template: Json, number: int) -> None:
        self.kubelet, self.name, self.template, self.spec = kubelet, name, template, template["spec"]
        self.address, self.namespace = f"{NETWORK}.{number // 250}.{number % 250 + 2}", f"pod{number}"
        self.host, prefix = self.address, "16"
        if kubelet.is_ipv6:
            self.address, prefix = f"{NETWORK_IPV6}:{number + 2:x}", "64 nodad"
            self.host = f"[{self.address}]"
        self.folder = kubelet.folder / f"pods/{name}.{number}"
        self.folder.mkdir(parents=True)
        self.log = self.folder / "log"
        self.log.touch()
        self.is_ready = self.has_succeeded = self.is_initialized = False
        self.is_ending = threading.Event()
        self.processes: list[subprocess.Popen[bytes]] = []
        outside = [f"netns add {self.namespace}", f"link add {self.namespace} type veth peer name eth0 netns {self.namespace}"]
        output(["ip", "-batch", "-"], text="\n".join([*outside, f"link set {self.namespace} master pods up"]))
        inside = f"address add {self.address}/{prefix} dev eth0\nlink set eth0 up\nlink set lo up"
        output(["ip", "-netns", self.namespace, "-batch", "-"], text=inside)
        self.volumes = {volume["name"]: self.volume(volume) for volume in self.spec["volumes"]}
        self.thread = threading.Thread(target=self.live, daemon=True)

    def volume(self, volume: Json) -> Path:
        if "hostPath" in volume:
            return Path(volume["hostPath"]["path"])
        root: Path = self.folder / volume["name"]
        (root / "..2026").mkdir(parents=True)
        (root / "..data").symlink_to("..2026")
        for source in volume["projected"].get("sources") or []:
            data = self.kubelet.api.secret(source["secret"]["name"])
            for item in source["secret"]["items"]:
                if item["key"] in data or not source["secret"].get("optional"):
                    file, top = root / "..2026" / item["path"], item["path"].split("/")[0]
                    file.parent.mkdir(exist_ok=True)
                    file.write_bytes(data[item["key"]])
                    file.chmod(volume["projected"]["defaultMode"])
                    os.chown(file, 0, self.spec["securityContext"]["fsGroup"])
                    if not (root / top).is_symlink():
                        (root / top).symlink_to(f"..data/{top}")
        return root

    def claim(self, name: str) -> Path:
        """The persistent volume, after fsGroup was applied to it."""
        root = self.kubelet.folder / "claims" / f"{name}-{self.name}"
        (root / "lost+found").mkdir(parents=True, exist_ok=True)
        for path in [root, *root.rglob("*")]:
            os.chown(path, -1, self.spec["securityContext"]["fsGroup"])
            path.chmod(path.stat().st_mode | (0o2770 if path.is_dir() else 0o660))
        return root

    def command(self, container: Json, words: list[str] | None = None) -> list[str]:
        """The command line of a container, or of `words` within it."""
        api = self.kubelet.api
        variables: dict[str, str] = {}
        for source in container.get("envFrom", []):
            if "secretRef" in source:
                variables |= {key: value.decode() for key, value in api.secret(source["secretRef"]["name"]).items()}
            else:
                variables |= api.all("api/v1", "configmaps")[source["configMapRef"]["name"]]["data"]
        for variable in container.get("env", []):
            is_name = variable.get("valueFrom", {}).get("fieldRef", {}).get("fieldPath") == "metadata.name"
            variables[variable["name"]] = self.name if is_name else expand(variable["value"], variables)
        line = ["nsenter", f"--net=/run/netns/{self.namespace}", "bwrap", "--unshare-pid", "--as-pid-1", "--clearenv"]
        line += ["--die-with-parent", "--cap-add", "ALL", "--dev", "/dev", "--proc", "/proc", "--setenv", "PATH", "/bin"]
        for name, value in variables.items():
            line += ["--setenv", name, value]
        mounts = {f"/{name}": Path(f"/{name}") for name in ["lib", "lib64"] if Path(f"/{name}").exists()}
        mounts |= {"/bin/kelp": self.kubelet.program, "/bin/setpriv": Path(shutil.which("setpriv") or "")}
        mounts |= {f"/etc/{name}": self.kubelet.folder / name for name in ["hosts", "nsswitch.conf"]}
        for folder in ["/bin", "/etc", "/etc/kelp", "/var", "/var/lib"]:
            line += ["--perms", "0755", "--dir", folder]
        for inside, outside in mounts.items():
            line += ["--ro-bind", str(outside), inside]
        for mount in container["volumeMounts"]:
            line += ["--ro-bind" if mount.get("readOnly") else "--bind", str(self.volumes[mount["name"]]), mount["mountPath"]]
        user = self.spec["securityContext"]
        line += ["--remount-ro", "/", "/bin/setpriv", f"--reuid={user['runAsUser']}", f"--regid={user['runAsGroup']}"]
        line += [f"--groups={user['fsGroup']}", "--pdeathsig=KILL"]
        return line + (words or [expand(word, variables) for word in container["command"] + container["args"]])

    def live(self) -> None:
        """Runs the containers in order, each again after a failure. That of a node never succeeds."""
        for container in self.spec.get("initContainers", []) + self.spec["containers"]:
            self.is_initialized = container in self.spec["containers"]
            while not self.is_ending.is_set():
                with self.log.open("a") as log:
                    process = subprocess.Popen(self.command(container), stdin=subprocess.DEVNULL, stdout=log, stderr=log)
                self.processes.append(process)
                if process.wait() == 0 and not (self.is_initialized and self.spec["restartPolicy"] == "Always"):
                    break
                self.is_ending.wait(1)
        self.has_succeeded = not self.is_ending.is_set()

    def probe(self, kind: str) -> bool:
        container = self.spec["containers"][0]
        if not (self.is_initialized and kind in container):
            return False
        request = container[kind]["httpGet"]
        port = next(port["containerPort"] for port in container["ports"] if port["name"] == request["port"])
        try:
            urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://{self.host}:{port}{request['path']}", None, 1).close()
        except OSError:
            return False
        return True

    def end(self, how: signal.Signals) -> None:
        self.is_ending.set()
        deadline = time.monotonic() + self.spec["terminationGracePeriodSeconds"]
        signalled = set()
        while self.thread.is_alive():
            if time.monotonic() > deadline:
                require(self.spec["restartPolicy"] != "Always", f"{self.name} ends on {how.name}")
                how = signal.SIGKILL
            for process in [process for process in self.processes if process.poll() is None]:
                with contextlib.suppress(OSError):
                    for child in Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text().split():
                        # Process 1 ignores SIGTERM until it has a handler, and a node takes a second one as SIGKILL.
                        caught = re.findall(r"SigCgt:\s*(\w+)", Path(f"/proc/{child}/status").read_text())[0]
                        if how == signal.SIGKILL or (child not in signalled and int(caught, 16) >> (how - 1) & 1):
                            os.kill(int(child), how)
                            signalled.add(child)
            self.thread.join(0.05)
        run(["ip", "netns", "delete", self.namespace])


class Kubelet:
    """Hold `lock` to keep pods from being started. While `is_ipv6` is set, new pods have only an IPv6 address."""

    def __init__(self, api: Api, program: Path, folder: Path) -> None:
        self.api, self.program, self.folder = api, program, folder
        self.pods: dict[str, Pod] = {}
        self.is_ipv6 = False
        self.lock, self.numbers = threading.RLock(), itertools.count()
        (folder / "nsswitch.conf").write_text("hosts: files\n")
        (folder / "hosts").touch()
        Path("/run/netns").mkdir(exist_ok=True)
        output(["mount", "-t", "tmpfs", "none", "/run/netns"])

    def delete(self, name: str, how: signal.Signals = signal.SIGTERM) -> None:
        with self.lock:
            self.pods.pop(name).end(how)

    def reconcile(self) -> None:
        with self.lock:
            wanted: dict[str, tuple[Json, Json]] = {}
            for name, owner in self.api.all("apis/apps/v1", "statefulsets").items():
                wanted |= {f"{name}-{ordinal}": (owner["spec"]["template"], owner) for ordinal in range(owner["spec"]["replicas"])}
            for name, job in self.api.all("apis/batch/v1", "jobs").items():
                if name in self.pods and self.pods[name].has_succeeded:
                    self.complete(name)
                elif not job["status"].get("succeeded"):
                    wanted[name] = (job["spec"]["template"], job)
            for name, pod in list(self.pods.items()):
                if name not in wanted:
                    self.delete(name)
                elif wanted[name][0] != pod.template:
                    # A rolling update replaces a pod when those with higher ordinals are replaced and ready.
                    higher = [self.pods.get(other) for other in wanted if other > name and wanted[other][1] is wanted[name][1]]
                    if all(other and other.is_ready and other.template == wanted[name][0] for other in higher):
                        self.delete(name)
            new = [Pod(self, name, template, next(self.numbers)) for name, (template, _) in wanted.items() if name not in self.pods]
            self.pods |= {pod.name: pod for pod in new}
            for pod in self.pods.values():
                pod.is_ready = pod.probe("readinessProbe")
            self.publish_names()
            for pod in new:
                claims = [claim["metadata"]["name"] for claim in wanted[pod.name][1]["spec"].get("volumeClaimTemplates", [])]
                pod.volumes |= {name: pod.claim(name) for name in claims}
                pod.thread.start()

    def complete(self, job: str) -> None:
        now = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
        conditions = [{"type": kind, "status": "True"} for kind in ["SuccessCriteriaMet", "Complete"]]
        status = {"succeeded": 1, "startTime": now, "completionTime": now, "conditions": conditions}
        self.api.call(f"/apis/batch/v1/namespaces/default/jobs/{job}/status", {"status": status})

    def publish_names(self) -> None:
        lines = ["127.0.0.1 localhost"]
        for name, service in self.api.all("api/v1", "services").items():
            spec = service["spec"]
            for pod in self.pods.values():
                is_selected = "selector" in spec and spec["selector"].items() <= pod.template["metadata"]["labels"].items()
                if is_selected and (pod.is_ready or spec.get("publishNotReadyAddresses")):
                    own = f"{pod.name}.{name}.{DOMAIN}" if spec["clusterIP"] == "None" else ""
                    lines.append(f"{pod.address} {own} {name}.{DOMAIN}")
        # The pods have this file mounted, so it is overwritten at one size.
        with (self.folder / "hosts").open("r+") as hosts:
            hosts.write("\n".join(lines).ljust(4095, "\n"))
