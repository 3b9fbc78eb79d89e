"""Claims about the Helm chart. `../deployment` runs them in the root of the tree, with the command in DUNLIN."""

import os
import re
import shutil
import subprocess
import tempfile
import tomllib
import unittest
from pathlib import Path

import yaml

from api_server import Object, serve

EVERYTHING = "--values=packaging/tests/chart/values.yaml"
WITHOUT_VOTERS = "--set=voters.replicas=0,postgres.existingSecret=database"
DIGEST = "sha256:" + "0123456789abcdef" * 4
WORKLOADS = [("StatefulSet", "voter"), ("Deployment", "gate"), ("Deployment", "backend")]


def run(*command: str | Path, **env: str) -> str:
    """The output of a command. Raises `RuntimeError` with its error output if it fails."""
    done = subprocess.run(command, env={**os.environ, **env}, capture_output=True, text=True, timeout=120)
    if done.returncode:
        raise RuntimeError(done.stderr)
    return done.stdout


def template(*flags: str, installed: list[Object] | None = None) -> str:
    """Renders the chart as Argo CD does, or with `lookup` in a cluster that has the objects `installed`."""
    command = ["helm", "template", "dunlin", "packaging/helm", "--namespace=dunlin", "--set=image.repository=dunlin"]
    if installed is None:
        return run(*command, *flags, KUBECONFIG=os.devnull)
    with tempfile.TemporaryDirectory() as folder, serve(installed, Path(folder, "config")):
        connected = ["--dry-run=server", "--disable-openapi-validation", "--take-ownership"]
        return run(*command, *flags, *connected, KUBECONFIG=f"{folder}/config", KUBECACHEDIR=folder)


def render(*flags: str, installed: list[Object] | None = None) -> list[Object]:
    return [each for each in yaml.safe_load_all(template(*flags, installed=installed)) if each]


def find(objects: list[Object], kind: str, name: str) -> Object:
    [found] = [each for each in objects if (each["kind"], each["metadata"]["name"]) == (kind, f"dunlin-{name}")]
    return found


def pod(objects: list[Object], kind: str, role: str) -> Object:
    found: Object = find(objects, kind, role)["spec"]["template"]
    return found


class Rendering(unittest.TestCase):
    def test_same_values_give_the_same_bytes(self) -> None:
        self.assertEqual(template(), template())
        self.assertEqual(template(EVERYTHING), template(EVERYTHING))

    def test_pods_mount_an_admin_token_that_an_upgrade_keeps(self) -> None:
        installed = render(installed=[])
        self.assertEqual(render(installed=installed), installed)
        self.assertNotEqual(find(render(installed=[]), "Secret", "admin"), find(installed, "Secret", "admin"))
        random = render("--set=admin.randomToken=true")
        self.assertIn("token", find(random, "Secret", "admin")["data"])
        for objects, name in [(installed, "admin"), (random, "admin"), (render(), "admin-token")]:
            volume = pod(objects, "Deployment", "gate")["spec"]["volumes"][1]
            self.assertEqual(volume["secret"]["secretName"], find(objects, "Secret", name)["metadata"]["name"])

    def test_values_that_cannot_work_are_rejected(self) -> None:
        for value, cause in [
            ("gates.replica=3", "replica"),
            ("gates.preStopSeconds=25", "terminationGracePeriodSeconds"),
            ("settings.node.stop_timeout=1m", "terminationGracePeriodSeconds"),
            ("voters.replicas=0", "postgres.existingSecret"),
            ("voters.settings.cluster.voters.4=http://other", "cluster.voters"),
        ]:
            self.assertRaisesRegex(RuntimeError, cause, template, f"--set={value}")

    def test_selectors_have_only_labels_that_never_change(self) -> None:
        objects = render()
        for kind, role in WORKLOADS[:2]:
            selector = find(objects, kind, role)["spec"]["selector"]["matchLabels"]
            self.assertEqual([key.split("/")[1] for key in selector], ["name", "instance", "component"])

    def test_without_balance_no_node_rebalances_or_gets_the_version_label(self) -> None:
        default, without = render(EVERYTHING), render(EVERYTHING, "--set=balance=false")
        for _, role in WORKLOADS:
            expected, found = (
                tomllib.loads(find(objects, "ConfigMap", role)["data"]["dunlin.toml"]) for objects in [default, without]
            )
            self.assertTrue(expected["cluster"].pop("balance"))
            self.assertFalse(found["cluster"].pop("balance"))
            self.assertTrue(expected["cluster"]["labels"].pop("version"))
            for settings in [expected, found]:
                settings["cluster"].setdefault("labels", {})
            self.assertEqual(found, expected)

    def test_image_has_a_tag_a_digest_or_both(self) -> None:
        for flag, expected in [
            ("--set=image.tag=1234567", "dunlin:1234567"),
            ("--set-json=image.tag=1234567", "dunlin:1234567"),
            (f"--set=image.digest={DIGEST}", f"dunlin@{DIGEST}"),
            (f"--set=image.repository=dunlin@{DIGEST}", f"dunlin@{DIGEST}"),
            (f"--set=image.tag=v1,image.digest={DIGEST}", f"dunlin:v1@{DIGEST}"),
            (f"--set=image.tag=v1@{DIGEST}", f"dunlin:v1@{DIGEST}"),
        ]:
            self.assertEqual(pod(render(flag), "Deployment", "gate")["spec"]["containers"][0]["image"], expected)

    def test_only_an_autoscaled_role_has_no_replicas(self) -> None:
        for flag, expected in [
            ("gates.autoscaled=true", ["absent", 2]),
            ("gates.replicas=null", ["absent", 2]),
            ("backends.autoscaled=true,gates.replicas=0", [0, "absent"]),
        ]:
            objects = render(EVERYTHING, f"--set={flag}")
            specs = [find(objects, *workload)["spec"] for workload in WORKLOADS[1:]]
            self.assertEqual([spec.get("replicas", "absent") for spec in specs], expected)

    def test_name_override_replaces_the_release_name_everywhere(self) -> None:
        release = ["helm", "template", "other", "packaging/helm", "--namespace=dunlin", "--set=image.repository=dunlin"]
        for flags in [[], [EVERYTHING]]:
            self.assertEqual(run(*release, *flags, "--set=fullnameOverride=dunlin"), template(*flags))


class NumberOfVoters(unittest.TestCase):
    def test_change_is_rejected_with_lookup(self) -> None:
        one = render("--set=voters.replicas=1")
        # The record may have been deleted; an uninstalled release has only the record and its volumes.
        for installed in [find(one, "StatefulSet", "voter"), find(one, "ConfigMap", "voter-count")]:
            self.assertRaisesRegex(RuntimeError, "is 3, but .* installed with 1", template, installed=[installed])
            template("--set=voters.replicas=1", installed=[installed])

    def test_change_between_voters_and_postgres_is_rejected(self) -> None:
        voters, none = (find(render(*flags), "ConfigMap", "voter-count") for flags in [[], [WITHOUT_VOTERS]])
        self.assertRaisesRegex(RuntimeError, "is 0, but .* uninstall", template, WITHOUT_VOTERS, installed=[voters])
        self.assertRaisesRegex(RuntimeError, "is 3, but .* uninstall", template, installed=[none])
        template(WITHOUT_VOTERS, installed=[none])
        self.assertNotIn("helm.sh/resource-policy", none["metadata"]["annotations"])

    def test_without_lookup_pods_of_another_number_need_a_key_that_the_immutable_record_lacks(self) -> None:
        record = find(render("--set=voters.replicas=1"), "ConfigMap", "voter-count")
        self.assertTrue(record["immutable"])
        for count in [1, 3]:
            objects = render(EVERYTHING, f"--set=voters.replicas={count}")
            for workload in WORKLOADS:
                [container] = pod(objects, *workload)["spec"]["containers"]
                sources = [each.get("valueFrom", {}) for each in container["env"]]
                [needed] = [each["configMapKeyRef"] for each in sources if "configMapKeyRef" in each]
                self.assertEqual(needed["name"], record["metadata"]["name"])
                self.assertEqual(needed["key"] in record["data"], count == 1)


class Pods(unittest.TestCase):
    objects = render(EVERYTHING)

    def test_scheduling_and_pull_values_reach_the_pods(self) -> None:
        values = yaml.safe_load(Path("packaging/tests/chart/values.yaml").read_text())["gates"]
        gate = pod(self.objects, "Deployment", "gate")
        for key in ["nodeSelector", "tolerations", "priorityClassName", "terminationGracePeriodSeconds"]:
            self.assertEqual(gate["spec"][key], values[key])
        self.assertEqual(gate["spec"]["containers"][0]["lifecycle"]["preStop"]["sleep"]["seconds"], 120)
        self.assertEqual(gate["metadata"]["labels"]["team"], gate["metadata"]["annotations"]["example.com/team"])
        for workload, seconds in zip(WORKLOADS, [5, 60, 0], strict=True):
            spec, each = find(self.objects, *workload)["spec"], pod(self.objects, *workload)
            self.assertEqual(spec["minReadySeconds"], seconds)
            self.assertLessEqual(spec["selector"]["matchLabels"].items(), each["metadata"]["labels"].items())
            self.assertEqual(each["spec"]["imagePullSecrets"], [{"name": "registry"}])
            self.assertEqual(each["spec"]["serviceAccountName"], "dunlin")

    def test_own_affinity_does_not_put_voters_on_one_machine(self) -> None:
        [rules] = pod(self.objects, "StatefulSet", "voter")["spec"]["affinity"]["podAntiAffinity"].values()
        self.assertEqual([rule["topologyKey"] for rule in rules], ["rack", "kubernetes.io/hostname"])

    def test_api_has_a_port_a_service_and_rules_for_its_peers(self) -> None:
        [port] = find(self.objects, "Service", "api")["spec"]["ports"]
        ports = pod(self.objects, "Deployment", "gate")["spec"]["containers"][0]["ports"]
        self.assertIn({"name": port["targetPort"], "containerPort": 7080}, ports)
        rule = find(self.objects, "NetworkPolicy", "clients")["spec"]["ingress"][-1]
        self.assertEqual(rule["ports"], [{"port": 7080}])
        self.assertEqual(rule["from"], find(self.objects, "NetworkPolicy", "nodes")["spec"]["egress"][-1]["to"])
        default = find(render("--set=api.existingSecret=keys"), "NetworkPolicy", "clients")["spec"]["ingress"][-1]
        self.assertEqual(default["from"], [{"podSelector": {}}])

    def test_documented_prometheus_job_keeps_the_admin_port_of_each_pod_and_no_other(self) -> None:
        blocks = re.findall(r"(?s)```yaml\n(.*?)```", Path("docs/operating/watch.md").read_text())
        [[job]] = [yaml.safe_load(block)["scrape_configs"] for block in blocks if "kubernetes_sd_configs" in block]
        rules = [rule for rule in job["relabel_configs"] if rule.get("action") == "keep"]
        files = [Path(f"packaging/kubernetes/{role}s.yaml").read_text() for _, role in WORKLOADS]
        workloads = [each for each in self.objects + list(yaml.safe_load_all("\n---\n".join(files))) if "spec" in each]
        kept = []
        for each in [each["spec"]["template"] for each in workloads if "template" in each["spec"]]:
            labels = {"label_" + re.sub(r"\W", "_", key): value for key, value in each["metadata"]["labels"].items()}
            for port in each["spec"]["containers"][0]["ports"]:
                target = {**labels, "container_port_name": port["name"]}
                found = [target.get(rule["source_labels"][0].removeprefix("__meta_kubernetes_pod_")) for rule in rules]
                if found == [rule["regex"] for rule in rules]:
                    kept.append(port["containerPort"])
        self.assertEqual(kept, [7070] * 6)


class Settings(unittest.TestCase):
    def setUp(self) -> None:
        """Creates a folder for each Secret and ConfigMap that the values name."""
        self.sources = at = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.dunlin = dunlin = os.environ["DUNLIN"]
        for name in ["admin", "dunlin-admin-token", "keys", "shop", "login", "database"]:
            (at / name).mkdir()
        for name in ["admin", "dunlin-admin-token"]:
            (at / name / "token").write_text("0123456789abcdef" * 2)
        for key in ["url", "uri"]:
            (at / "database" / key).write_text("postgres://dunlin@database/app")
        run(dunlin, "certs", at / "node")
        shutil.copytree(at / "node", at / "certificate")
        run(dunlin, "secret", at / "shop/secret")
        run(dunlin, "key", "shop", "--may=push", "--file", at / "keys/api-keys.toml")
        run("openssl", "pkey", "-pubout", "-in", at / "node/gate.key", "-out", at / "login/key.pem")

    def check(self, objects: list[Object], kind: str, role: str, ip: str = "10.0.0.1") -> str:
        """Runs `check-config` with the files that a pod mounts and its variables, and returns the settings."""
        spec = pod(objects, kind, role)["spec"]
        text = find(objects, "ConfigMap", role)["data"]["dunlin.toml"]
        mounts = {each["name"]: each["mountPath"] for each in spec["containers"][0]["volumeMounts"]}
        for volume in spec["volumes"]:
            source = volume["secret"]["secretName"] if "secret" in volume else volume["configMap"]["name"]
            text = text.replace(f'"{mounts[volume["name"]]}/', f'"{self.sources / source}/')
        file = self.sources / "dunlin.toml"
        file.write_text(text)
        # Only numbers come from the fields of the pod: the ID of a voter, and the limits.
        env = {each["name"]: each.get("value", "1") for each in spec["containers"][0]["env"]}
        for name, value in env.items():
            value = value.replace("$(MILLICORES)", "1500")
            env[name] = value.replace("$(POD)", f"dunlin-{role}-1").replace("$(POD_IP)", ip)
        return run(self.dunlin, "check-config", "--show", "--config", file, **env)

    def test_default_settings_are_valid(self) -> None:
        for count in [1, 3, 5]:
            objects = render(f"--set=voters.replicas={count}")
            for workload in WORKLOADS[:2]:
                self.assertIn(f"dunlin-voter-{count}.", self.check(objects, *workload))

    def test_nodes_learn_their_limits(self) -> None:
        shown = self.check(render(), "Deployment", "gate")
        self.assertIn("cores = 1.5", shown)
        self.assertIn('memory = "1"', shown)

    def test_the_cpu_request_stands_in_for_a_limit(self) -> None:
        for flags, expected in [
            ([], ["requests.cpu", "limits.memory"]),
            (["--set=gates.resources.limits.cpu=2"], ["limits.cpu", "limits.memory"]),
            (["--set=gates.settings.node.cores=4"], ["limits.memory"]),
        ]:
            env = pod(render(*flags), "Deployment", "gate")["spec"]["containers"][0]["env"]
            fields = [each.get("valueFrom", {}).get("resourceFieldRef") for each in env]
            self.assertEqual([field["resource"] for field in fields if field], expected, flags)

    def test_without_voters_one_deployment_runs_all_services_and_claims_no_volume(self) -> None:
        objects = render(WITHOUT_VOTERS)
        self.assertEqual([each["kind"] for each in objects if "template" in each.get("spec", {})], ["Deployment"])
        for volume in pod(objects, "Deployment", "gate")["spec"]["volumes"]:
            self.assertTrue("secret" in volume or "configMap" in volume, volume)
        shown = self.check(objects, "Deployment", "gate")
        self.assertIn('registry = "postgres"', shown)
        self.assertIn('resume_grace = "1m"', shown)
        self.assertNotIn("services = []", shown)

    def test_without_voters_backends_take_the_services(self) -> None:
        objects = render(EVERYTHING, WITHOUT_VOTERS)
        gate, backend = (self.check(objects, *workload) for workload in WORKLOADS[1:])
        self.assertIn("services = []", gate)
        self.assertIn('registry = "postgres"', backend)

    def test_load_is_balanced_unless_the_settings_say_otherwise(self) -> None:
        for flags, expected in [([], "true"), (["--set=settings.cluster.balance=false"], "false")]:
            self.assertIn(f"balance = {expected}", find(render(*flags), "ConfigMap", "gate")["data"]["dunlin.toml"])

    def test_nodes_have_the_version_of_their_image_as_a_label(self) -> None:
        objects = render(EVERYTHING, "--set-string=image.tag=7")
        for role, version in [("gate", "7"), ("backend", "server:1")]:
            self.assertIn(f'version = "{version}"', self.check(objects, "Deployment", role))

    def test_roles_with_the_same_tag_or_digest_have_the_same_version(self) -> None:
        for value, image, version in [("tag=v1", "server:v1", "v1"), (f"digest={DIGEST}", f"dunlin@{DIGEST}", DIGEST)]:
            objects = render(EVERYTHING, f"--set=image.{value},backends.image={image}")
            for workload in WORKLOADS[1:]:
                self.assertIn(f'version = "{version}"', self.check(objects, *workload))

    def test_with_ipv6_pods_of_either_family_have_valid_addresses(self) -> None:
        objects = render(EVERYTHING, "--set=ipv6=true")
        for ip, host in [("fd58::11", "[fd58::11]"), ("10.0.0.1", "10.0.0.1")]:
            voter, *others = (self.check(objects, *workload, ip) for workload in WORKLOADS)
            self.assertNotIn("0.0.0.0", "".join([voter, *others]))
            for shown in others:
                self.assertIn(f'advertise = "{host}:7001"', shown)
                self.assertIn(f'advertise = "http://{host}:7070"', shown)

    def test_settings_with_mounted_files_are_valid(self) -> None:
        objects = render(EVERYTHING)
        shown = {role: self.check(objects, kind, role) for kind, role in WORKLOADS}
        for part in ["2000000", "Chat", "shop.shop.svc/login", "shop.shop.svc/events", "gate.key", "api-keys.toml"]:
            self.assertIn(part, shown["gate"])
        self.assertTrue(all("debug" in text and "node.key" in text for text in shown.values()), shown)

    def test_keys_of_tokens_come_from_a_volume(self) -> None:
        jwt = ["--set=gates.settings.clients.login=null", "--set=gates.settings.clients.jwt.keys=/etc/login/key.pem"]
        self.assertIn("key.pem", self.check(render(EVERYTHING, *jwt), "Deployment", "gate"))
