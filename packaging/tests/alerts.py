"""Tests the alert rules with the metrics of real nodes: alerts.py DUNLIN PROMTOOL

Each scenario scrapes nodes while something happens to them, and names all alerts that must fire. promtool sees one
scrape every 30 s, however fast they were taken. Scenarios wait for conditions, so a busy machine only makes them slow.
"""

import contextlib
import json
import os
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator
from pathlib import Path

DUNLIN, PROMTOOL = (os.path.abspath(path) for path in sys.argv[1:3])
RULES = Path(__file__).resolve().parent.parent / "prometheus/alerts.yaml"
STEP_S = 30
# Enough steps for the longest `for` of a rule.
LASTING = 24
PATIENCE_S = 40
# These measure the speed of the machine.
TIMINGS = ("_bucket", "_sum", "_count", "blocked_seconds_total", "_utilization", "_overdue", "dunlin_node_full")
DISK_FULL = """
CREATE FUNCTION disk_full() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE disk_full; END';
CREATE TRIGGER disk_full BEFORE INSERT ON dunlin.items FOR EACH ROW EXECUTE FUNCTION disk_full();
"""
HTTP = urllib.request.build_opener(urllib.request.ProxyHandler({}))

Scrape = dict[str, float]
tests: list[object] = []
cleanup = contextlib.ExitStack()
work = Path(cleanup.enter_context(tempfile.TemporaryDirectory()))


def reserve_port() -> int:
    """Stays bound without listening, so that only a server with SO_REUSEADDR can take the port."""
    holder = cleanup.enter_context(socket.socket())
    holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    holder.bind(("127.0.0.1", 0))
    return int(holder.getsockname()[1])


def wait(what: str, is_done: Callable[[], object]) -> None:
    deadline = time.monotonic() + PATIENCE_S
    while not is_done():
        if time.monotonic() > deadline:
            for log in sorted(work.glob("*.log")):
                print(f"--- {log.name}", *log.read_text().splitlines()[-8:], sep="\n")
            raise TimeoutError(f"waited in vain until {what}")
        time.sleep(0.05)


def spawn(name: str, command: list[str], user: str | None = None) -> subprocess.Popen[bytes]:
    with open(work / f"{name}.log", "ab") as log:
        environment = {"PATH": os.environ["PATH"]}
        process = subprocess.Popen(command, stdout=log, stderr=log, cwd=work, user=user, env=environment)
    cleanup.callback(process.wait)
    # PostgreSQL ends its children on this signal.
    cleanup.callback(process.send_signal, signal.SIGQUIT if name == "postgres" else signal.SIGKILL)
    return process


class Database:
    def __init__(self) -> None:
        versions = sorted(Path("/usr/lib/postgresql").glob("*/bin/initdb"))
        self.bin = (versions[-1] if versions else Path(shutil.which("initdb") or "initdb")).resolve().parent
        user, port, data = "postgres" if os.geteuid() == 0 else None, reserve_port(), work / "data"
        self.url = f"postgres://postgres@127.0.0.1:{port}/postgres"
        data.mkdir()
        if user:
            work.chmod(0o755)
            shutil.chown(data, user)
        initdb = [f"{self.bin}/initdb", "--username=postgres", "--encoding=UTF8", "--no-locale", "--no-sync", str(data)]
        assert spawn("initdb", initdb, user).wait() == 0, (work / "initdb.log").read_text()
        postgres = [f"{self.bin}/postgres", "-D", str(data), "-F", "-h", "127.0.0.1", "-p", str(port), "-k", ""]
        self.process = spawn("postgres", postgres, user)
        wait("the database runs", lambda: self.run("SELECT 1"))

    def run(self, sql: str) -> bool:
        return subprocess.run([f"{self.bin}/psql", "-X", self.url, "-c", sql], capture_output=True).returncode == 0


class Node:
    def __init__(self, name: str, *settings: str) -> None:
        self.name, self.admin, self.clients = name, reserve_port(), reserve_port()
        ports = [f"admin.listen=127.0.0.1:{self.admin}", f"clients.listen=127.0.0.1:{self.clients}"]
        self.settings = [f"node.name={name}", "node.shards=1", "channels.chat.allow=anyone", *ports, *settings]
        self.start()

    def start(self) -> None:
        self.process = spawn(self.name, [DUNLIN, "serve", *(f"--set={setting}" for setting in self.settings)])

    def end(self, how: signal.Signals) -> int:
        self.process.send_signal(how)
        return self.process.wait(PATIENCE_S)

    def scrape(self) -> Scrape:
        try:
            with HTTP.open(f"http://127.0.0.1:{self.admin}/metrics", timeout=PATIENCE_S) as response:
                lines = response.read().decode().splitlines()
        except OSError:
            return {"up": 0}
        samples = (line.rsplit(" ", 1) for line in lines if line and not line.startswith("#"))
        return {"up": 1} | {series: float(value) for series, value in samples}

    def values(self, prefix: str) -> list[float]:
        return select(self.scrape(), prefix)


def select(scrape: Scrape, *prefixes: str) -> list[float]:
    return [value for series, value in scrape.items() if series.startswith(prefixes)]


def is_healthy(scrape: Scrape) -> bool:
    states = select(scrape, "dunlin_link_up", "dunlin_registry_up", "dunlin_raft_has_leader")
    return select(scrape, "dunlin_ready") == [1] and all(states) and not any(select(scrape, "dunlin_fault"))


class Scenario:
    def __init__(self, nodes: list[Node]) -> None:
        self.nodes, self.steps = nodes, 0
        self.series: dict[str, dict[int, float]] = {}
        # In promtool's time, the processes that run at the start are old.
        self.started_at = {node.process.pid: -86_400 for node in nodes}

    def record(self, steps: int = 1, is_wanted: Callable[[Scrape], bool] = bool) -> bool:
        """Scrapes all nodes once, and repeats the result for a number of steps if each scrape is wanted."""
        scrapes = {node: node.scrape() for node in self.nodes}
        if not all(map(is_wanted, scrapes.values())):
            return False
        for node, scrape in scrapes.items():
            if scrape["up"]:
                started_at = self.started_at.setdefault(node.process.pid, self.steps * STEP_S - 1)
                scrape["process_start_time_seconds"] = started_at
            for series, value in scrape.items():
                name, _, labels = series.rstrip("}").partition("{")
                if not name.endswith(TIMINGS):
                    values = self.series.setdefault(f'{name}{{job="dunlin",instance="{node.name}",{labels}}}', {})
                    values.update((self.steps + step, value) for step in range(steps))
        self.steps += steps
        return True

    def record_healthy(self, steps: int) -> None:
        wait("all nodes are healthy", lambda: self.record(steps, is_healthy))

    def deploy(self, node: Node) -> None:
        assert node.end(signal.SIGTERM) == 0, f"the stop of {node.name} was not clean"
        self.record()
        node.start()
        self.record_healthy(2)

    def samples(self, values: dict[int, float]) -> str:
        absent = ["stale" if step - 1 in values else "_" for step in range(self.steps)]
        return " ".join(f"{values[step]:f}" if step in values else absent[step] for step in range(self.steps))


@contextlib.contextmanager
def scenario(name: str, nodes: list[Node], *alerts: str) -> Iterator[Scenario]:
    began, recorded = time.monotonic(), Scenario(nodes)
    recorded.record_healthy(2)
    yield recorded
    fired = {
        "expr": 'group by (alertname) (last_over_time(ALERTS{alertstate="firing"}[1d]))',
        "eval_time": f"{(recorded.steps - 1) * STEP_S}s",
        "exp_samples": [{"labels": f'{{alertname="Dunlin{alert}"}}', "value": 1} for alert in alerts],
    }
    series = [{"series": series, "values": recorded.samples(values)} for series, values in recorded.series.items()]
    tests.append({"name": name, "interval": f"{STEP_S}s", "input_series": series, "promql_expr_test": [fired]})
    print(f"recorded in {time.monotonic() - began:.1f} s: {name}", flush=True)


def member(port: int) -> list[str]:
    """Settings of a cluster's node, with which a busy machine breaks no link."""
    return [f"cluster.listen=127.0.0.1:{port}", "cluster.timing.silence_max=6s", "cluster.timing.lease_ttl=8s"]


def without_database() -> None:
    alone = Node("alone")
    with scenario("a deployment of a single node", [alone]) as recorded:
        recorded.deploy(alone)
        recorded.record(LASTING)
    alone.end(signal.SIGKILL)
    for count in (1, 5):
        ports = dict(enumerate((reserve_port() for _ in range(count)), 1))
        voters = [f"cluster.voters.{number}=http://127.0.0.1:{port}" for number, port in ports.items()]
        nodes = []
        for number, port in ports.items():
            name = f"voter-{number}-of-{count}"
            voter = [f"cluster.voter.id={number}", f"cluster.voter.dir={work / name}"]
            nodes.append(Node(name, *member(port), *voters, *voter))
        with scenario(f"a deployment with {count} voters", nodes) as recorded:
            recorded.deploy(nodes[0])
            recorded.record(LASTING)
        if count == 1:
            with scenario("the only node crashes, and returns between two scrapes", nodes, "NodeCrashed") as recorded:
                nodes[0].end(signal.SIGKILL)
                nodes[0].start()
                recorded.record_healthy(4)
        for node in nodes:
            node.end(signal.SIGKILL)


def with_database() -> None:
    database = Database()
    shared = [f"store.postgres_url={database.url}", "cluster.registry=postgres", "channels.chat.stored=true"]
    shared.append("channels.live.allow=anyone")
    keys, api = work / "keys.toml", f"127.0.0.1:{reserve_port()}"
    key = subprocess.check_output([DUNLIN, "key", "test", "--may=publish", f"--file={keys}"], text=True).strip()
    gate = Node("gate", *member(reserve_port()), *shared, f"api.listen={api}", f"api.keys_file={keys}")
    other = Node("other", *member(reserve_port()), *shared)
    nodes = [gate, other]
    with scenario("a deployment with PostgreSQL and subscribers", nodes) as recorded:
        host_channel(gate, other, "chat")
        recorded.deploy(other)
        recorded.record(LASTING)
    with scenario("a node with stored channels crashes, and returns at once", nodes, "NodeCrashed", "Gaps") as recorded:
        crash_host(recorded, gate, other, "chat")
    with scenario("so does a node with channels in memory", nodes, "NodeCrashed", "RoomsLost", "Gaps") as recorded:
        crash_host(recorded, gate, other, "live")
    with scenario("the disk is full, while polls succeed", nodes, "StoreFails") as recorded:
        assert database.run(DISK_FULL)
        for _ in range(10):
            assert publish(api, key) == 503
            recorded.record()
    with scenario("the database is down", nodes, "RegistryDown", "StoreDown") as recorded:
        database.process.send_signal(signal.SIGQUIT)
        for gauge in ("dunlin_registry_up", "dunlin_channel_store_up"):
            await_zero(nodes, gauge)
        recorded.record(5)


def publish(api: str, key: str) -> int:
    body = json.dumps({"channel": "chat:pond", "event": "onLine", "body": "hello"}).encode()
    headers = {"authorization": f"Bearer {key}", "content-type": "application/json"}
    try:
        with HTTP.open(urllib.request.Request(f"http://{api}/v1/publish", body, headers), timeout=PATIENCE_S) as reply:
            return int(reply.status)
    except urllib.error.HTTPError as error:
        return error.code


def crash_host(recorded: Scenario, gate: Node, host: Node, namespace: str) -> None:
    host_channel(gate, host, namespace)
    recorded.record_healthy(1)
    counters = [f"dunlin_{loss}_total" for loss in ("node_crashes", "room_losses", "session_gaps")]
    before = {counter: sum(gate.values(counter)) for counter in counters}
    host.end(signal.SIGKILL)
    host.start()
    wait(f"{counters} grow", lambda: all(sum(gate.values(counter)) > before[counter] for counter in counters))
    recorded.record_healthy(6)


def await_zero(nodes: list[Node], gauge: str) -> None:
    wait(f"{gauge} is 0", lambda: all(node.values(gauge) == [0] for node in nodes))


def host_channel(gate: Node, host: Node, namespace: str) -> None:
    """Subscribes a client of `gate` to a channel that runs on `host`."""

    def members(*nodes: Node) -> float:
        return sum(sum(node.values(f'dunlin_room_members{{service="$channel:{namespace}"')) for node in nodes)

    def try_channel() -> bool:
        before, url = members(gate, host), f"ws://127.0.0.1:{gate.clients}/"
        spawn("client", [DUNLIN, "client", url, "subscribe", f"{namespace}:{time.monotonic_ns()}"])
        wait("the client has subscribed", lambda: members(gate, host) > before)
        return members(host) > 0

    wait(f"{host.name} hosts a channel", try_channel)


with cleanup:
    without_database()
    with_database()
    file = work / "test.json"
    file.write_text(json.dumps({"rule_files": [str(RULES)], "evaluation_interval": f"{STEP_S}s", "tests": tests}))
    sys.exit(subprocess.run([PROMTOOL, "test", "rules", str(file)]).returncode)
