"""Ending and starting the nodes of a `holdfast dev` cluster, and what they say of each other."""

import json
import os
import signal
import ssl
import subprocess
import time
import urllib.request
from contextlib import contextmanager

import harness
from harness import REST_ENDPOINTS

BINARY = os.environ["HOLDFAST_BIN"]
DATA = os.environ["HOLDFAST_DATA"]
PIDS = [int(pid) for pid in os.environ["HOLDFAST_PIDS"].split(",")]


def status(node):
    command = [BINARY, "cluster", "status", "--json", "--rest-endpoint", REST_ENDPOINTS[node]]
    return subprocess.run(command, capture_output=True, text=True, timeout=30).stdout


def view(node):
    """The cluster as a node sees it. Loops poll this, because a command costs a process each time."""
    trust = ssl.create_default_context(cafile=harness.CA_FILE) if harness.CA_FILE else None
    request = urllib.request.Request(REST_ENDPOINTS[node] + "/v1/cluster", headers={"Authorization": f"Bearer {harness.ADMIN_TOKEN}"})
    with urllib.request.urlopen(request, timeout=30, context=trust) as answer:
        return json.load(answer)


def member(node, asked=0):
    """What a node says of another."""
    command = [BINARY, "cluster", "members", "--json", "--rest-endpoint", REST_ENDPOINTS[asked]]
    told = subprocess.run(command, capture_output=True, text=True, timeout=30, check=True).stdout
    members = [json.loads(line) for line in told.splitlines()]
    members = members[0].get("members", members) if len(members) == 1 else members
    return next(found for found in members if found["rest"].split("//")[-1] == REST_ENDPOINTS[node].split("//")[-1])


def kill(node):
    os.kill(PIDS[node], signal.SIGKILL)
    time.sleep(1)


def state_of(process):
    """The letter that the kernel has for what a process, or thread, does."""
    with open(f"{process}/stat") as stat:
        return stat.read().rsplit(")", 1)[1].split()[0]


@contextmanager
def frozen(node):
    """A node stands still for as long as this lasts."""
    os.kill(PIDS[node], signal.SIGSTOP)
    # One thread takes the signal and stops the others; on a busy machine these may go on for a while.
    threads = f"/proc/{PIDS[node]}/task"
    while any(state_of(f"{threads}/{thread}") != "T" for thread in os.listdir(threads)):
        time.sleep(0.001)
    try:
        yield
    finally:
        os.kill(PIDS[node], signal.SIGCONT)


def stop(node):
    """Ends a node in order, and waits until its process is gone."""
    os.kill(PIDS[node], signal.SIGTERM)
    began = time.monotonic()
    while os.path.exists(f"/proc/{PIDS[node]}") and time.monotonic() - began < 40:
        if state_of(f"/proc/{PIDS[node]}") == "Z":
            break
        time.sleep(0.1)


def start(node, disk_lost=None, check=True):
    """Starts a node. What it said if it did not, where that is allowed."""
    with open(harness.WORK / f"start-node-{node}.log", "ab") as log:
        command = [BINARY, "dev", "start-node", str(node), "--data", DATA]
        command += [f"--disk-lost={disk_lost}"] if disk_lost else []
        done = subprocess.run(command, check=check, timeout=120, stdout=log, stderr=log)
    if done.returncode != 0:
        return (harness.WORK / f"start-node-{node}.log").read_text()
    PIDS[node] = json.loads(open(f"{DATA}/node-{node}/process.json").read())["pid"]
    return ""
