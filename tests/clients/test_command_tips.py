"""What the command line says about a line that it cannot parse. No test here needs a cluster."""

import re
import subprocess
from collections import defaultdict

import pytest
from fixtures import stores

USAGE = 2


@pytest.fixture
def holdfast(binary, work):
    """Runs a line in an operator's shell. None of them gets as far as a request."""
    variables = {"HOLDFAST_REST_ENDPOINTS": "unused", "HOLDFAST_ADMIN_TOKEN": "unused", "AWS_CA_BUNDLE": "unused"}
    environment = stores.bare_environment(work, **variables)
    return lambda line: subprocess.run([binary, *line.split()], cwd=work, env=environment, capture_output=True, text=True)


def tips(done):
    assert done.returncode == USAGE
    return "\n".join(re.findall(r"tip: (.*)", done.stderr))


def test_a_tip_is_right_or_absent(holdfast):
    """`backup restore` got the tip `create`, `presign` got `rewind`, and `delete` got `undelete`. `bucket create` got none."""
    for line, meant in {
        "backup restore": "restore",
        "help backup restore": "restore",
        "presign": "share",
        "--json presign": "share",
        "node add": "cluster token",
        "delete x": "rm",
        "stop": "dev stop",
        "bucket create x": "mb",
        "bucket list": "ls",
        "bucket show x": "bucket info",
        "key info x": "key rights",
        "key rm x": "key delete",
        "user add x": "user create",
        "policy create x": "policy set",
        "webhook add x": "webhook set",
        "version": "--version",
        "drain": "cluster drain",
        "buckt": "bucket",
        "cluster stauts": "cluster status",
    }.items():
        assert re.search(f"`holdfast {meant}[` ]", tips(holdfast(line))), line
    assert "upgrade.md" in tips(holdfast("update"))
    assert tips(holdfast("sync --dryrun a b")) == "did you mean --dry-run?"
    for line in ("mount", "key set", "cluster new", "rm --dry-run hf://photos/a", "ls --reverse"):
        assert tips(holdfast(line)) == "", line


def test_an_error_names_only_what_is_missing_and_how_to_get_it(holdfast):
    """The usage line demanded the endpoints and the token that the environment had, and nothing named `backup key`."""
    for line, tip in {
        "backup create archive": "`holdfast backup key`. Or set HOLDFAST_BACKUP_KEY_FILE",
        "restore archive": "HOLDFAST_BACKUP_KEY_FILE",
        "key create app --bucket photos": "--rights: ",
        "rewind hf://photos": "2 hours ago",
        "bucket set": "BUCKET: ",
        "bucket policy photos --public --remove": "",
    }.items():
        done = holdfast(line)
        assert tip in tips(done) and not re.search("--rest-endpoints|--admin-token|--ca-bundle|--region", done.stderr), line


def test_a_flag_has_the_same_short_form_in_every_command(holdfast):
    """`sync` took -n, but `rewind` did not, and half of the commands lacked -y."""
    short_forms, meanings = defaultdict(set), defaultdict(set)
    # The completions list each flag of the whole command tree on a line. The server's --quiet is MinIO's, and stays as it is.
    listed = holdfast("completions fish").stdout.replace('server" -l quiet', "")
    for short, long in re.findall(r'^complete -c holdfast -n "[^"]*"(?: -s (\w))? -l (\S+)', listed, re.MULTILINE):
        short_forms[long].add(short)
        meanings[short].add(long)
    assert short_forms["dry-run"] == {"n"} and short_forms["yes"] == {"y"}
    assert {long: forms for long, forms in short_forms.items() if len(forms) > 1} == {}
    assert {short: longs for short, longs in meanings.items() if short and len(longs) > 1} == {}
