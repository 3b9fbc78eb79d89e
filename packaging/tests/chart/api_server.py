"""A stand-in for the API server of Kubernetes: enough for `lookup` of Helm to read a few objects."""

import json
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

Object = dict[str, Any]

KINDS = {
    "v1": {"configmaps": "ConfigMap", "secrets": "Secret", "services": "Service"},
    "apps/v1": {"deployments": "Deployment", "statefulsets": "StatefulSet"},
    "policy/v1": {"poddisruptionbudgets": "PodDisruptionBudget"},
    "networking.k8s.io/v1": {"networkpolicies": "NetworkPolicy"},
}


def _answers(objects: list[Object]) -> dict[str, Object]:
    """The response for each path, with the objects in the namespace `dunlin`."""
    groups = [
        {"name": version.split("/")[0], "versions": [{"groupVersion": version, "version": "v1"}]}
        for version in KINDS
        if version != "v1"
    ]
    answers: dict[str, Object] = {
        "/version": {"major": "1", "minor": "31", "gitVersion": "v1.31.0"},
        "/api": {"kind": "APIVersions", "versions": ["v1"]},
        "/apis": {"kind": "APIGroupList", "groups": groups},
    }
    for version, kinds in KINDS.items():
        base = "/api/v1" if version == "v1" else f"/apis/{version}"
        resources = [{"name": name, "kind": kind, "namespaced": True} for name, kind in kinds.items()]
        answers[base] = {"kind": "APIResourceList", "groupVersion": version, "resources": resources}
        for name, kind in kinds.items():
            path, items = f"{base}/namespaces/dunlin/{name}", [each for each in objects if each["kind"] == kind]
            answers[path] = {"apiVersion": version, "kind": f"{kind}List", "items": items}
            answers.update({f"{path}/{each['metadata']['name']}": each for each in items})
    return answers


@contextmanager
def serve(objects: list[Object], kubeconfig: Path) -> Iterator[None]:
    """Serves the objects on a free port of the loopback address, and writes that address into `kubeconfig`."""
    answers = _answers(objects)

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            answer = answers.get(self.path.partition("?")[0])
            missing = {"apiVersion": "v1", "kind": "Status", "status": "Failure", "reason": "NotFound", "code": 404}
            self.send_response(200 if answer else 404)
            self.send_header("content-type", "application/json")
            self.end_headers()
            self.wfile.write(json.dumps(answer or missing).encode())

        def log_message(self, *_: object) -> None:
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        config = {
            "clusters": [{"name": "test", "cluster": {"server": f"http://127.0.0.1:{server.server_port}"}}],
            "contexts": [{"name": "test", "context": {"cluster": "test"}}],
            "current-context": "test",
        }
        kubeconfig.touch(0o600)
        kubeconfig.write_text(json.dumps(config))
        threading.Thread(target=server.serve_forever, args=[0.01]).start()
        try:
            yield
        finally:
            server.shutdown()
