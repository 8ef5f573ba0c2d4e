"""Runs the commands of deploy/backup with the environment and the files that systemd and Kubernetes would give them."""

import re
import shlex
import shutil
import subprocess

import pytest
import yaml
from archives import cut, photos
from fixtures.contents import put
from fixtures.programs import ROOT

pytestmark = [pytest.mark.soak, pytest.mark.cluster(nodes=1)]
DEPLOY = ROOT / "deploy/backup"


def secret_files(site, mode):
    directory = site.work / "secrets"
    directory.mkdir()
    shutil.copy(site.work / "backup-key", directory)
    (directory / "admin-token").write_text(site.cluster.environment["HOLDFAST_ADMIN_TOKEN"])
    shutil.copy(site.cluster.data / "node-0/data/root-key", directory)
    for file in directory.iterdir():
        file.chmod(mode)
    return directory


def test_the_systemd_service_backs_up_checks_and_forgets(site, archive):
    unit = (DEPLOY / "holdfast-backup.service").read_text().replace("\\\n", " ")
    [line] = re.findall(r"^ExecStart=(.*)$", unit, re.MULTILINE)
    command = shlex.split(line.replace("$$", "$").replace("%%", "%"))
    environment = dict(re.findall(r"^(\w+)=(.*)$", (DEPLOY / "holdfast-backup.env").read_text(), re.MULTILINE))
    own = {"HOLDFAST_REST_ENDPOINTS": site.cluster.rest_endpoints[0], "ARCHIVE": str(archive.place)}
    assert own.keys() <= environment.keys()
    environment |= own | {"PATH": site.path_with_holdfast(), "CREDENTIALS_DIRECTORY": str(secret_files(site, 0o400))}
    s3 = photos(site)
    # The older backup is of an earlier day only if midnight has passed since, and then it stays.
    first = archive.create()
    put(s3, "photos", "later")
    subprocess.run(command, env=environment, stdin=subprocess.DEVNULL, check=True)
    *older, last = archive.backups()
    assert last["versions"] == first["versions"] + 1 and bool(older) == (first["id"][:8] != last["id"][:8])

    cut(archive.files("packs")[0])
    assert subprocess.run(command, env=environment, stdin=subprocess.DEVNULL).returncode == 1
    assert last["id"] in archive.ids(), "nothing may be forgotten while the archive is damaged"


def test_the_cron_job_backs_up_checks_and_forgets(site, archive, minio):
    archive, directory = archive.in_store(minio), secret_files(site, 0o440)
    pod = yaml.safe_load((DEPLOY / "cronjob.yaml").read_text())["spec"]["jobTemplate"]["spec"]["template"]["spec"]
    own = archive.environment | {"ARCHIVE": archive.place, "HOLDFAST_REST_ENDPOINT": site.cluster.rest_endpoints[0]}
    photos(site)
    for container in pod["initContainers"] + pod["containers"]:
        [mount] = (mount["mountPath"] for mount in container["volumeMounts"])
        environment = {one["name"]: own.get(one["name"]) or one["value"].replace(mount, str(directory)) for one in container["env"]}
        arguments = [word.replace(mount, str(directory)).replace("$(ARCHIVE)", archive.place) for word in container["args"]]
        subprocess.run([site.binary, *arguments], env=environment, stdin=subprocess.DEVNULL, check=True)
    [backup] = archive.backups()
    assert backup["is_whole"] and backup["versions"] == 3
