"""The commands take what people type for other tools, and say so if nothing has matched."""

import json
import subprocess

import pytest
from fixtures import stores
from fixtures.cluster import reserved_ports

pytestmark = [pytest.mark.soak, pytest.mark.cluster(nodes=1)]


def keys(s3, bucket):
    return [entry["Key"] for entry in s3.list_objects_v2(Bucket=bucket).get("Contents", [])]


def test_a_command_that_matches_nothing_says_why(site):
    """`sync` printed zeros for a mistyped prefix. `rm` printed "removed" for a pattern or a folder, and added a delete marker."""
    s3 = site.s3()
    s3.create_bucket(Bucket="files")
    s3.put_bucket_versioning(Bucket="files", VersioningConfiguration={"Status": "Enabled"})
    for key in ("a.txt", "folder/b.txt"):
        s3.put_object(Bucket="files", Key=key, Body=b"x")
    (site.work / "empty").mkdir()
    for command, cause in [
        ("sync hf://files/typo down", "spelling"),
        ("sync -q hf://files/fold down", "did you mean hf://files/folder/?"),
        ("sync hf://files/a.txt down", "is an object"),
        ("sync hf://files down --exclude *", "not excluded"),
        ("sync empty hf://files", "has no files"),
        ("rm hf://files/*.txt", "no wildcards"),
        ("rm hf://files/folder", "needs -r"),
        ("rm hf://files/folder/", "needs -r"),
        ("rm -r hf://files/typo", "spelling"),
        ("rm -r --prefix hf://files/typo", "spelling"),
        ("cp -r hf://files/typo hf://files/copy", "spelling"),
        ("cp -r empty hf://files", "has no files"),
    ]:
        done = site.holdfast(*command.split())
        assert "nothing was" in done.stderr and cause in done.stderr and "removed" not in done.stdout, command
    assert "DeleteMarkers" not in s3.list_object_versions(Bucket="files")
    assert "no wildcards" in site.holdfast("ls", "hf://files/*.txt", check=False).stderr
    for command in ("rm hf://typo/a.txt", "rm --if-match abc hf://files/typo"):
        assert site.holdfast(*command.split(), check=False).returncode == 3
    done = site.holdfast("rm", "-rf", "hf://files/typo", "hf://files/folder")
    assert (done.stdout, done.stderr) == ("removed hf://files/folder/b.txt\n", "")
    assert [site.holdfast("rm", "hf://files/a.txt").stdout for _ in range(2)] == ["removed hf://files/a.txt\n", ""]


def test_cp_says_when_a_content_type_has_no_effect(site):
    s3 = site.s3()
    s3.create_bucket(Bucket="files")
    (site.work / "a.txt").write_text("kelp")
    assert "note:" not in site.holdfast("cp", "--content-type", "text/x-one", "a.txt", "hf://files/a").stderr
    done = site.holdfast("cp", "--content-type", "text/x-two", "hf://files/a", "hf://files/b")
    assert "keeps its source's type" in done.stderr
    assert s3.head_object(Bucket="files", Key="b")["ContentType"] == "text/x-one"


def test_cp_takes_several_sources_and_a_file_with_r(site):
    s3 = site.s3()
    s3.create_bucket(Bucket="files")
    for name in ("a.txt", "b.txt", "deep/a.txt"):
        (site.work / name).parent.mkdir(exist_ok=True)
        (site.work / name).write_text(name)
    site.holdfast("cp", "a.txt", "b.txt", "hf://files/")
    assert site.result("cp", "-r", "a.txt", "deep", "hf://files/tree/")["summary"]["files"] == 2
    site.holdfast("cp", "-r", "b.txt", "hf://files/one/")
    site.holdfast("cp", "-r", "hf://files/a.txt", "hf://files/one/")
    expected = ["a.txt", "b.txt", "one/a.txt", "one/b.txt", "tree/a.txt", "tree/deep/a.txt"]
    assert keys(s3, "files") == expected
    site.holdfast("cp", "-r", "hf://files/b.txt", "hf://files/tree/deep", "down/")
    assert [(site.work / "down" / name).read_text() for name in ("b.txt", "deep/a.txt")] == ["b.txt", "deep/a.txt"]
    for refused in (
        "a.txt b.txt hf://files/no-slash",
        "a.txt deep/a.txt hf://files/twins/",
        "a.txt hf://files/b.txt hf://files/mixed/",
        "a.txt - hf://files/pipe/",
        "a.txt b.txt deep",
        "hf://files/a.txt hf://files/b.txt a.txt",
    ):
        assert site.holdfast("cp", *refused.split(), check=False).returncode == 2, refused
    assert keys(s3, "files") == expected


def test_the_names_of_other_tools_work_or_lead_to_ours(site):
    url, unset = site.cluster.s3_endpoints[0], {"HOLDFAST_S3_ENDPOINTS": "", "HOLDFAST_REST_ENDPOINTS": ""}
    site.holdfast("ls", "--endpoint-url", url, **unset)
    site.holdfast("ls", AWS_ENDPOINT_URL=url, **unset)
    site.holdfast("ls", AWS_ENDPOINT_URL_S3=url, AWS_ENDPOINT_URL="unused", **unset)
    site.holdfast("ls", AWS_ENDPOINT_URL_S3="unused")
    assert site.holdfast("ls", check=False, AWS_ENDPOINT_URL=url, AWS_IGNORE_CONFIGURED_ENDPOINT_URLS="true", **unset).returncode == 2
    # One command must not talk to two stores.
    for flags, variables in [([], {"HOLDFAST_S3_ENDPOINTS": ""}), (["--rest-endpoint", url], unset)]:
        done = site.holdfast("rm", "hf://files/a", *flags, check=False, AWS_ENDPOINT_URL=url, **variables)
        assert done.returncode == 2 and "ignored beside a REST endpoint" in done.stderr
    for word, tip in [("status", "holdfast cluster status"), ("mirror", "holdfast sync"), ("--endpoint-url", "after the command")]:
        done = site.holdfast(word, check=False)
        assert done.returncode == 2 and tip in done.stderr and "'stat'" not in done.stderr


def test_the_line_that_dev_prints_reads_its_env_file(binary, work):
    """It printed `. env`, for which bash read /usr/bin/env."""
    with reserved_ports() as port:
        try:
            shown = stores.run([binary, *f"dev --nodes 1 --data data --port-base {port} --env-file env --detach".split()], work)
        finally:
            stores.run([binary, "dev", "stop", "--data", "data"], work)
    assert shown.splitlines()[-1].startswith(". ./env; holdfast mb")


@pytest.mark.needs("openssl")
@pytest.mark.parametrize(("served", "other"), [("own", "far"), ("far", "own")])
def test_a_self_signed_certificate_is_trusted_if_it_is_named_or_the_nodes_own(binary, work, served, other):
    """`openssl req -x509` marks its certificate as an authority, and the commands refused that with `CaUsedAsEndEntity`."""
    for name, names in [("own", "DNS:store,IP:127.0.0.1"), ("far", "DNS:store")]:
        request = f"req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=store -addext subjectAltName={names}"
        stores.run(["openssl", *request.split(), "-keyout", f"{name}.key", "-out", f"{name}.crt"], work)

    def holdfast(*words, **variables):
        return subprocess.run([binary, *words], cwd=work, env=stores.bare_environment(work, **variables), capture_output=True, text=True)

    with reserved_ports() as port:
        flags = f"--data {served} --tls-cert {served}.crt --tls-key {served}.key"
        flags += f" --s3-bind 127.0.0.1:{port} --rest-bind 127.0.0.1:{port + 1} --node-bind 127.0.0.1:{port + 2}"
        with stores.serving([binary, "server", *flags.split()], work) as wait_for:
            # `health` trusts any certificate, and finds the ports once the node has noted them.
            wait_for(lambda: (work / served / "identity/ports.json").exists() and (work / served / "root-key").exists())
            wait_for(lambda: holdfast("health", HOLDFAST_DATA=served).returncode == 0)
            for command in (["ls"], ["key", "list"]):
                assert holdfast(*command, HOLDFAST_DATA=served).stderr == ""
            key = dict(line.split("=", 1) for line in (work / served / "root-key").read_text().splitlines() if line.startswith("AWS_"))
            from_afar = ["ls", "--endpoint", f"https://127.0.0.1:{port}"]
            assert holdfast(*from_afar, "--ca-bundle", f"{served}.crt", **key).returncode == (0 if served == "own" else 4)
            assert holdfast(*from_afar, "--ca-bundle", f"{other}.crt", **key).returncode == 4
            assert holdfast(*from_afar, **key).returncode == 4
            assert "AWS_ENDPOINT_URL is ignored" in holdfast("ls", HOLDFAST_DATA=served, AWS_ENDPOINT_URL="unused").stderr

            def status_beside_a_node_with(s3_port, *chain):
                """The command believes that it runs beside a node with this port and this file of certificates."""
                (work / "chain.crt").write_text("".join((work / f"{name}.crt").read_text() for name in chain))
                ports = work / served / "identity/ports.json"
                noted = {"s3": f"127.0.0.1:{s3_port}", "certificate": str(work / "chain.crt")}
                ports.write_text(json.dumps(json.loads(ports.read_text()) | noted))
                return holdfast(*from_afar, HOLDFAST_DATA=served).returncode

            # Every certificate of that file was trusted, and for every endpoint.
            assert status_beside_a_node_with(port, served, other) == 0
            assert status_beside_a_node_with(port, other, served) == 4
            assert status_beside_a_node_with(port + 2, served) == 4
