"""Follows the five pages of "Your first cluster" in docs/README.md on four machines, with their commands as printed.

**Weak**: no package manager and no systemd runs here. `cargo xtask containers` tests the package, and all units under systemd.
"""

import json
import re
import shutil
import subprocess
from collections.abc import Callable
from dataclasses import dataclass

import pytest
import yaml
from fixtures.cluster import until
from fixtures.manual import BLOCK_S_MAX, INTRODUCTION, blocks_by_heading
from fixtures.programs import ROOT, TARGET
from machines import PATH, Machine, network

NODES = ["a", "b", "c"]
OPERATOR = "d"
MACHINES = [*NODES, OPERATOR]
EXAMPLES = "usr/share/doc/holdfast/examples"
RESTORE_BEGINS = re.compile(r"^backup \S+: ", re.MULTILINE)
# `cargo xtask setup` unpacks Debian's package for its promtool.
PROMETHEUS = shutil.which("prometheus") or shutil.which(TARGET / "clients/promtool/usr/bin/prometheus")
# Stands in for systemctl. It runs the backup's command with the settings and the credentials that the installed unit names.
SYSTEMCTL = r"""#!/bin/bash -e
echo "$*" >> systemctl.log
[ "$1" = start ] || exit 0
unit=$(sed -z 's/\\\n/ /g; s/\$\$/$/g; s/%%/%/g' /etc/systemd/system/holdfast-backup.service)
values() { sed -n "s/^$1=//p" <<< "$unit"; }
mkdir -p credentials
for one in $(values LoadCredential); do cp "${one#*:}" "credentials/${one%%:*}"; done
mapfile -t variables < <(grep '^[A-Z]' "$(values EnvironmentFile)")
env -i PATH="$PATH" CREDENTIALS_DIRECTORY=credentials "${variables[@]}" sh -c "$(values ExecStart)" >&2
"""


@dataclass
class Run:
    """A block that runs as printed, in the shell of each of these machines."""

    on: list[str]
    shows: tuple[str, ...] = ()
    # What the text after the block tells the reader to do.
    then: Callable = lambda machines: None

    def follow(self, machines, block):
        for name in self.on:
            shown = machines[name].run(block)
            assert all(text in shown for text in self.shows), self.shows
        self.then(machines)


@dataclass
class NotRun:
    """A block that cannot run in a test. It must still be these commands, so that a change of the page gets here."""

    commands: list[str]
    because: str
    instead: Callable = lambda machines: None

    def follow(self, machines, block):
        self.instead(machines)


def rehearse_fully(machines):
    """A restore that must reach the temporary cluster, and never the real one."""
    [block] = blocks_by_heading("operate/archives.md")["Rehearse a full restore"]
    machines[OPERATOR].run("cp /etc/holdfast-backup/backup-key .")
    operator = machines[OPERATOR]
    # These take precedence over the variables of the temporary cluster. The real one would refuse the restore, as it has the bucket.
    operator.run("HOLDFAST_REST_ENDPOINT=https://a.example.org:9001 HOLDFAST_ADMIN_TOKEN_FILE=/etc/holdfast-backup/backup-key")
    # Another cluster has the ports, so the start fails.
    operator.run("holdfast dev --nodes 1 --data tutorial --detach")
    _, shown = operator.at_terminal([*operator.enter, "timeout", str(BLOCK_S_MAX), "bash", "-c", block])
    print(shown)
    assert "port" in shown and not RESTORE_BEGINS.search(shown)
    operator.run("holdfast dev stop --data tutorial")

    shown = operator.run(block)
    assert RESTORE_BEGINS.search(shown) and "3 of 3 nodes stopped" in shown
    assert not (operator.work / operator.environment["trial"]).exists()
    new_shell(machines)


class AlertRoute:
    """A configuration of Alertmanager. No mail is sent here."""

    def follow(self, machines, block):
        settings = yaml.safe_load(block)
        assert [receiver["name"] for receiver in settings["receivers"]] == [settings["route"]["receiver"]]


class Scrape:
    """A configuration with which a real Prometheus must reach every node, and load the alerts."""

    def follow(self, machines, block):
        operator = machines[OPERATOR]
        shutil.copy(operator.root / EXAMPLES / "alerts.yaml", operator.work)
        (operator.work / "prometheus").symlink_to(PROMETHEUS)
        (operator.work / "prometheus.yml").write_text(block + "global: { scrape_interval: 2s }\n")
        flags = ["--config.file=prometheus.yml", "--storage.tsdb.path=series", "--web.listen-address=127.0.0.1:9090"]
        operator.start("prometheus.log", "./prometheus", *flags)

        def ask(path):
            command = [*operator.enter, "curl", "--silent", "--fail", f"http://127.0.0.1:9090/api/v1/{path}"]
            answer = subprocess.run(command, cwd=operator.work, env=operator.environment, capture_output=True).stdout
            return json.loads(answer)["data"] if answer else {}

        until(lambda: len(ask("query?query=holdfast_build_info").get("result", [])) == len(NODES))
        until(lambda: [target["health"] for target in ask("targets")["activeTargets"]] == ["up"] * len(NODES))
        assert "HoldfastBackupOld" in [rule["name"] for group in ask("rules")["groups"] for rule in group["rules"]]


def copy(*files, source, to):
    def copy_files(machines):
        for name in to:
            for file in files:
                shutil.copy(machines[source].work / file, machines[name].work)

    return copy_files


def add_examples(machines):
    """The package has these beyond the files that the next block installs from the archive."""
    examples = machines[OPERATOR].root / EXAMPLES
    examples.mkdir(parents=True)
    for source, name in re.findall(rf'"(\S+)",\s+"{EXAMPLES}/(\S+)"', (ROOT / "xtask/src/deb.rs").read_text()):
        shutil.copy(ROOT / source, examples / name)


def new_shell(machines):
    """The reader comes back another day, and has only the variables of an operator's shell."""
    machines[OPERATOR].environment = {"PATH": PATH, "HOME": "."}
    machines[OPERATOR].run(". /etc/holdfast/operator.env")


def start_nodes(machines):
    """Runs the unit's command as the unit's user, which must be able to read the secret."""
    for name in NODES:
        node = machines[name]
        node.run("install -d -o holdfast -m 700 /var/lib/private/holdfast && ln -s private/holdfast /var/lib/holdfast")
        [variables] = node.unit("holdfast.service", "Environment")
        as_user = ["setpriv", "--reuid=holdfast", "--regid=holdfast", "--clear-groups"]
        node.start("holdfast.log", *as_user, "env", *variables.split(), *node.command_of("holdfast.service"))


def gather_identities(machines):
    for name in NODES:
        copy(f"{name}.identity", source=name, to=[OPERATOR])(machines)
    stand_in = machines[OPERATOR].root / "usr/local/bin/systemctl"
    stand_in.write_text(SYSTEMCTL)
    stand_in.chmod(0o755)


def check_setup(machines):
    operator = machines[OPERATOR]
    calls = (operator.work / "systemctl.log").read_text().splitlines()
    assert calls == ["daemon-reload", "enable --now holdfast-backup.timer", "start holdfast-backup.service"]
    assert len(list(operator.root.glob("etc/holdfast-backup/identities/*/*/identity/node.key"))) == len(NODES)
    operator.run("holdfast secret replace admin-token")
    new_shell(machines)


NO_SYSTEMD = "the machines have no systemd"
# For each page and heading, what becomes of its blocks.
STEPS = {
    "operate/install.md": {
        INTRODUCTION: [
            NotRun(["cargo install --locked --path crates/holdfast"], because="the test is given its program, and a build takes minutes"),
        ],
        "The Debian package": [
            NotRun(["apt install ./holdfast_*.deb"], because="it would change this machine's /usr", instead=add_examples),
        ],
        "Build once, install anywhere": [Run(MACHINES)],
    },
    "operate/deploy.md": {
        "Found a cluster": [
            Run(["a"], then=copy("cluster-secret", source="a", to=["b", "c"])),
            Run(NODES, shows=("The node can start",)),
            NotRun(["systemctl enable --now holdfast"], because=NO_SYSTEMD, instead=start_nodes),
            Run(NODES),
        ],
    },
    "operate/buckets-and-keys.md": {
        "An operator's shell": [Run(NODES, then=gather_identities), Run([OPERATOR], shows=("new backup key",), then=check_setup)],
        "A bucket and its key": [Run([OPERATOR])],
    },
    "operate/backup.md": {
        "Every night": [Run([OPERATOR])],
        "Rehearse a restore": [Run([OPERATOR], shows=("Hold fast.",), then=rehearse_fully)],
    },
    "operate/monitor.md": {
        INTRODUCTION: [Run([OPERATOR], shows=("All 3 nodes up.", "Can lose 1", "Last whole backup"))],
        "Prometheus": [Scrape()],
        "Alerts by mail": [AlertRoute()],
    },
}


def steps_with_blocks():
    for page, sections in STEPS.items():
        blocks = {heading: found for heading, found in blocks_by_heading(page).items() if found}
        counts = [(heading, len(found)) for heading, found in blocks.items()]
        assert counts == [(heading, len(steps)) for heading, steps in sections.items()], f"STEPS must have each block of {page}"
        for heading, steps in sections.items():
            yield from zip(steps, blocks[heading], strict=True)


def test_these_are_the_pages_of_the_path_and_each_leads_to_the_next():
    pages = re.findall(r"^\d\. \[.*?\]\((.*?)\)", (ROOT / "docs/README.md").read_text(), re.MULTILINE)
    assert pages == list(STEPS)
    for page, following in zip(pages, pages[1:], strict=False):
        assert (ROOT / "docs" / page).read_text().endswith(f"]({following.removeprefix('operate/')}).\n")


def test_the_path_needs_few_lines_of_shell():
    blocks = [block for page in STEPS for block in re.findall(r"^```sh\n(.*?)^```", (ROOT / "docs" / page).read_text(), re.M | re.S)]
    assert sum(block.count("\n") for block in blocks) < 30


def test_each_block_is_run_or_named():
    for step, block in steps_with_blocks():
        if isinstance(step, NotRun):
            assert [line.partition("#")[0].strip() for line in block.splitlines()] == step.commands


@pytest.mark.soak
@pytest.mark.needs("curl", "hostname", "openssl", "setpriv", "systemd-sysusers", "unshare")
@pytest.mark.skipif(not PROMETHEUS, reason="prometheus is missing: apt-get install prometheus")
def test_a_newcomer_gets_a_backed_up_and_monitored_cluster(binary, work):
    with network() as net:
        machines = {name: Machine(net, MACHINES, name, work) for name in MACHINES}
        for machine in machines.values():
            # The reader has unpacked the archive of a release.
            (machine.work / "holdfast").symlink_to(binary)
            shutil.copytree(ROOT / "deploy", machine.work / "deploy")
        # The reader mounts a disk for the archive here.
        (machines[OPERATOR].root / "var/lib/private/holdfast-backup").mkdir(parents=True)
        for step, block in steps_with_blocks():
            step.follow(machines, block)
