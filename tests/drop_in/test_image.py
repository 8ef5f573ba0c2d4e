"""Set-ups that name MinIO's image: compose files, and Testcontainers.

`cargo xtask containers` builds the image `holdfast:test-minio`, and then runs this file. No registry is asked for MinIO's image: it is
the same image with the real `minio` and `mc`. A set-up runs on both with the same assertions, so their outcomes are equal.
"""

import os
import secrets
import shutil
import subprocess
from contextlib import contextmanager
from pathlib import Path

import pytest
from application import STARTS, assert_keeps_objects, bucket_names, fetch
from fixtures.cluster import reserved_ports, until
from fixtures.stores import MINIO_PACKAGES, Store, installed

IMAGE, MINIO_IMAGE = "holdfast:test-minio", "holdfast-test-real-minio"
USER, PASSWORD = "operator", "a-password-for-tests"
COMPOSE = ["docker-compose"] if shutil.which("docker-compose") else ["docker", "compose"]
# The buckets that each file of `compose` must yield.
BUCKETS = {"init-container": ["app"], "mkdir": ["app", "events"], "bind-mount": ["app"], "secrets": ["app"]}
MINIO_RECIPE = f"""
    FROM {IMAGE}
    RUN rm /holdfast /usr/bin/mc
    COPY minio /holdfast
    COPY mc /usr/bin/mc
    ENV MINIO_UPDATE=off MC_UPDATE=off MC_CONFIG_DIR=/tmp/.mc
"""


def call(*command, check=True, **options):
    done = subprocess.run(command, capture_output=True, text=True, timeout=180, **options)
    assert not check or done.returncode == 0, f"{command}: {done.stdout}{done.stderr}"
    return done


@pytest.fixture(scope="session")
def minio_image():
    call("docker", "build", "--network=none", f"--tag={MINIO_IMAGE}", "--file=-", installed(*MINIO_PACKAGES), input=MINIO_RECIPE)
    return MINIO_IMAGE


@pytest.fixture(params=["minio", "holdfast"])
def image(request, minio_image):
    return minio_image if request.param == "minio" else IMAGE


class Project:
    """A compose file with the service `minio`, and perhaps a service `init` that ends."""

    def __init__(self, directory, port, variables):
        self.directory, self.port = directory, port
        self.environment = os.environ | variables | {"PORT": str(port), "COMPOSE_PROJECT_NAME": f"holdfast-test-{secrets.token_hex(4)}"}

    def compose(self, *arguments, check=True):
        done = call(*COMPOSE, *arguments, cwd=self.directory, env=self.environment, check=check)
        return done.stdout + done.stderr

    def state(self, service, field):
        label = "--filter=label=com.docker.compose"
        own = [f"{label}.project={self.environment['COMPOSE_PROJECT_NAME']}", f"{label}.service={service}"]
        container = call("docker", "ps", "--all", "--quiet", *own).stdout.strip()
        return container and call("docker", "inspect", f"--format={{{{.State.{field}}}}}", container).stdout.strip()

    @contextmanager
    def up(self):
        """The end of the block removes the containers and their anonymous volumes, so only a mounted volume keeps its data."""
        try:
            self.compose("up", "--detach")
            until(lambda: self.state("minio", "Health.Status") != "starting", within_s=120)
            assert self.state("minio", "Health.Status") == "healthy"
            until(lambda: self.state("init", "Running") != "true")
            assert self.state("init", "ExitCode") in ("", "0")
            yield Store(f"http://127.0.0.1:{self.port}", USER, PASSWORD, None, self.directory)
            self.compose("stop")
            assert self.state("minio", "ExitCode") == "0", "the server did not stop by itself"
        except BaseException:
            print(self.compose("logs", "--no-color", "--tail=50", check=False))
            raise
        self.compose("rm", "--force", "-v")
        self.compose("down")


@contextmanager
def project(work, name, **variables):
    shutil.copy(Path(__file__).with_name("compose") / f"{name}.yaml", work / "docker-compose.yaml")
    (work / "user").write_text(f"{USER}\n")
    (work / "password").write_text(f"{PASSWORD}\n")
    # Without root, the directory can belong only to the user of the tests.
    user = os.geteuid() or 4711
    (work / "storage/app").mkdir(parents=True)
    for directory in ("storage", "storage/app"):
        os.chown(work / directory, user, -1)
    with reserved_ports() as port:
        started = Project(work, port, {"HOST_USER": f"{user}:{user}", **variables})
        try:
            yield started
        finally:
            started.compose("down", "--volumes", "--timeout=1")


@pytest.mark.parametrize("name", BUCKETS)
def test_a_compose_file(name, image, minio_image, work):
    with project(work, name, IMAGE=image, MC_IMAGE=minio_image) as services:
        for start in STARTS:
            with services.up() as store:
                assert bucket_names(store.s3()) == BUCKETS[name]
                key = ("backend", "another-password") if name == "init-container" else ()
                assert_keeps_objects(store.s3(*key), "app", start)
                assert fetch("GET", f"{store.url}/app/kept/1").status == 403


def test_a_changed_line_keeps_the_volume_and_can_be_changed_back(minio_image, work):
    with project(work, "init-container", IMAGE=minio_image, MC_IMAGE=minio_image) as services:
        with services.up() as store:
            assert_keeps_objects(store.s3(), "app", start=1)
        services.environment["IMAGE"] = IMAGE
        assert "HOLDFAST_IMPORT_MINIO=yes" in services.compose("run", "--rm", "-T", "minio", check=False)
        services.environment["HOLDFAST_IMPORT_MINIO"] = "yes"
        with services.up() as store:
            assert_keeps_objects(store.s3(), "app", start=2)
            assert "kept/2" in services.compose("exec", "-T", "minio", "holdfast", "ls", "-r", "hf://app")
        services.environment["IMAGE"] = minio_image
        with services.up() as store:
            assert bucket_names(store.s3()) == ["app"]
            assert_keeps_objects(store.s3(), "app", start=1)


@pytest.mark.parametrize("volume_path", ["/bitnami/minio/data", "/data"])
def test_a_compose_file_for_bitnami(volume_path, work):
    """Bitnami's scripts read these variables, and MinIO does not. So there is nothing to compare with."""
    with project(work, "bitnami", IMAGE=IMAGE, VOLUME_PATH=volume_path) as services:
        for start in STARTS:
            with services.up() as store:
                assert bucket_names(store.s3()) == ["app", "media"]
                for bucket, status in (("app", 403), ("media", 200)):
                    assert_keeps_objects(store.s3(), bucket, start)
                    assert fetch("GET", f"{store.url}/{bucket}/kept/1").status == status
                    assert fetch("PUT", f"{store.url}/{bucket}/unsigned", b"x").status == 403


def test_testcontainers(image, monkeypatch):
    # Ryuk, which removes forgotten containers, would come from a registry.
    monkeypatch.setenv("TESTCONTAINERS_RYUK_DISABLED", "true")
    monkeypatch.setenv("TESTCONTAINERS_CONNECTION_MODE", "docker_host")
    monkeypatch.setenv("TESTCONTAINERS_HOST_OVERRIDE", "127.0.0.1")
    from testcontainers.community.minio import MinioContainer

    container = MinioContainer(image)
    # By default the port, whose key is public, would be open on every interface.
    container.ports = dict.fromkeys(container.ports, ("127.0.0.1", None))
    with container:
        client = container.get_client()
        client.make_bucket("test")
        client.fput_object("test", "this-file", __file__)
        assert client.get_object("test", "this-file").data == Path(__file__).read_bytes()


def in_image(image, script, *options):
    return call("docker", "run", "--rm", "--network=none", "--entrypoint=sh", *options, image, "-c", script, check=False)


def test_mc_succeeds_only_with_a_server_and_its_key(image):
    script = f"""
        status() {{ "$@" >&2; echo $?; }}
        status timeout 1 mc ready local
        status mc alias set own http://localhost:9000 {USER} {PASSWORD}
        status mc ready own
        MINIO_ROOT_USER={USER} MINIO_ROOT_PASSWORD={PASSWORD} MINIO_REGION=eu-west-3 minio server /data >&2 &
        status timeout 60 mc ready local
        status mc alias set own http://localhost:9000 {USER} a-wrong-password
        status mc alias set own http://localhost:9000 {USER} {PASSWORD}
        status mc --insecure ready own --cluster-read
        MC_HOST_other=http://{USER}:{PASSWORD}@localhost:9000 status mc ready other
    """
    done = in_image(image, script, "--user=4711")
    assert done.stdout.split() == ["124", "1", "1", "0", "1", "0", "0", "0"], done.stderr


def test_mc_sets_up_buckets_in_the_servers_container(image):
    script = f"""
        status() {{ "$@" >&2; echo $?; }}
        MINIO_ROOT_USER={USER} MINIO_ROOT_PASSWORD={PASSWORD} minio server /data >&2 &
        timeout 60 mc ready local >&2
        mc alias set own http://localhost:9000 {USER} {PASSWORD} >&2
        status mc ls own/app
        status mc mb own/app
        status mc mb own/app
        status mc mb -p own/app
        status mc ls own/app
        status mc ls own '|' grep app
        mc ls own | grep -c app/
        for access in download public none; do
            mc anonymous set $access own/app >&2
            curl -so /dev/null -w '%{{http_code}} ' localhost:9000/app
            curl -so /dev/null -w '%{{http_code}} ' -X PUT -d x localhost:9000/app/unsigned
        done
    """
    done = in_image(image, script, "--user=4711")
    assert " ".join(done.stdout.split()) == "1 0 1 0 0 0 1 200 403 200 200 403 403", done.stderr


def test_mc_refuses_other_commands_and_names_the_real_one():
    done = in_image(IMAGE, "mc admin user ls local")
    assert done.returncode == 1 and "github.com/minio/mc" in done.stderr


def test_a_refused_copy_of_the_entry_point_fails_the_health_check():
    """The script went on, and its container was healthy without the files."""
    script = f"""
        MINIO_ROOT_USER={USER} MINIO_ROOT_PASSWORD={PASSWORD} minio server /data >&2 &
        for line in 'admin info local' 'cp --older-than 1d /etc/passwd local/app'; do
            mc $line; timeout 60 mc ready local >&2; echo $?
        done
    """
    done = in_image(IMAGE, script, "--user=4711")
    assert done.stdout.split() == ["0", "1"] and "has not copied its files" in done.stderr, done.stderr


def test_each_package_comes_with_its_licence_and_source():
    script = """
        cd /licences/system
        tail -n +2 packages.tsv | while read -r package _ source _; do test -s $package.txt && echo $source || exit; done
    """
    done = in_image(IMAGE, script, "--user=4711")
    assert done.returncode == 0 and {"bash", "coreutils", "curl", "glibc", "openssl"} <= set(done.stdout.split()), done
