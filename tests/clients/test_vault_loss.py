"""A real Vault loses the master key, or seems to. No advice and no command may then destroy the key's last copy (rule U7)."""

import json
import re
from contextlib import suppress

import pytest
from botocore.exceptions import ClientError
from vault_sites import BODY, as_flags, as_lines, assert_served, failed_check, fill, key_file, place, quick, refusal, restart, soak

from fixtures.cluster import until
from fixtures.site import wait_for_status
from fixtures.vault import PAGE

# With this minute, a refusal shows within seconds, and leaves a slow machine time to act.
PATIENT = {"unsafe_vault_minute_ms": 6000}
GIVE_UP = ("secret", "give-up", "master-key")
REPLACE = ("secret", "replace", "master-key")
NEW_VAULT = ["remove_token_files", "back_up", "set_up_vault", "supply_token", "replace_master_key"]


def diagnosis(site, kind, words=""):
    """Waits for a diagnosis of this kind, and for `words` in any finding. Checks what all advice on Vault must say."""

    def is_reached(status):
        return (status["diagnosis"] or {}).get("kind") == kind and any(words in one["message"] for one in status["findings"])

    status = wait_for_status(lambda: site.rest("GET", "/v1/cluster"), is_reached)
    for finding in status["findings"]:
        if finding["kind"].startswith(("vault_", "master_key_")):
            assert "holdfast backup create" in finding["what_to_do"]
            assert_no_restart(finding["what_to_do"])
    return status["diagnosis"]


def assert_no_restart(advice):
    assert set(re.findall(r"restart \w+ \w+", advice.lower())) == {"restart no server"}, advice


def ways(answer):
    return [[step["kind"] for step in way["steps"]] for way in answer["next"]["ways"]]


def refused(site, *arguments):
    return json.loads(refusal(site, *arguments, "--json").splitlines()[-1])


def run_last_step(site, answer, way=0):
    return site.holdfast(*answer["next"]["ways"][way]["steps"][-1]["command"][1:])


def answers(site):
    with suppress(OSError), site.request("GET", "/v1/cluster") as answer:
        return answer.status == 200
    return False


def wait_until_well(site):
    wait_for_status(site.findings, lambda findings: not any(kind.startswith(("vault_", "master_key_")) for kind in findings))


def assert_key_is_safe(site, settings):
    wait_until_well(site)
    restart(site, settings)
    assert_served(site)


def test_a_gateway_without_the_key_file_creates_no_key_on_the_disks(new_site, work):
    """The first encrypted put went through a gateway that lacked the nodes' settings, so the cluster stored the master key itself."""
    site = new_site(settings=as_lines(key_file(work, "key")))
    site.s3().create_bucket(Bucket="secret")
    with site.gateway() as gateway, pytest.raises(ClientError, match=r"ServiceUnavailable.*--master-key-file"):
        site.s3(gateway).put_object(Bucket="secret", Key="first", Body=BODY, ServerSideEncryption="AES256")
    assert place(site) == "not in use yet"


@soak
def test_no_server_without_vault_creates_the_first_key(vault, new_site, work):
    """A gateway or a node that lacked the settings for Vault put the first master key on the disks, or took it from its file."""
    site = new_site(nodes=3, settings=as_lines(vault.settings()))
    restart(site, {}, 2)
    site.s3().create_bucket(Bucket="secret")
    with site.gateway(flags=as_flags(key_file(work, "key"))) as gateway:
        for endpoint in (gateway, site.cluster.s3_endpoints[2]):
            with pytest.raises(ClientError, match=r"ServiceUnavailable.*--master-key-vault"):
                site.s3(endpoint).put_object(Bucket="secret", Key="k", Body=BODY, ServerSideEncryption="AES256")
    assert place(site) == "not in use yet"
    site.s3(site.cluster.s3_endpoints[0]).put_object(Bucket="secret", Key="k", Body=BODY, ServerSideEncryption="AES256")
    assert place(site) == "wrapped by Vault"
    assert ways(diagnosis(site, "master_key_missing", "node-2")) == [["correct_settings"]]


@soak
def test_a_vault_that_does_not_wrap_the_key_is_reported(vault, new_site):
    """Nodes with the settings for Vault kept the master key on their disks, and the status was silent."""
    site = new_site()
    fill(site)
    restart(site, vault.settings())
    run_last_step(site, diagnosis(site, "key_outside_vault", "own disks"))
    assert place(site) == "wrapped by Vault" and "key_outside_vault" not in site.findings()


@soak
def test_a_move_to_a_file_advises_no_restart_while_vault_is_lost(vault, new_site):
    """The refusal of `--to-file` said to restart every node with a key file, after which no node had the master key."""
    site = new_site(settings=as_lines(vault.settings()))
    fill(site)
    vault.destroy()
    answer = refused(site, *REPLACE, "--to-file")
    assert_no_restart(answer["advice"])
    assert "Vault cannot be reached" in answer["error"] and ways(answer) == [["bring_back_vault"], NEW_VAULT]


@soak
def test_a_restored_vault_is_an_alarm_that_comes_before_a_dead_node(vault, new_site):
    """Vault was restored from before a rotation. The status asked for a token, and ten minutes later the key was forgotten."""
    settings = vault.settings(**PATIENT)
    site = new_site(nodes=3, settings=as_lines(settings))
    fill(site)
    restore = vault.back_up()
    vault.call("POST", "transit/keys/holdfast/rotate")
    site.holdfast(*REPLACE)
    site.kill(2)
    site.wait_until_deaths_are_noticed()
    restore()
    found = diagnosis(site, "vault_key_rejected", "version is too new")
    assert found["level"] == "alarm" and "node_down" in [other["kind"] for other in found["others"]]
    assert 0 < int(re.search(r"About (\d+) s left", found["problem"])[1]) <= 60
    assert ways(found) == [["replace_master_key"], ["remove_token_files", "back_up", "restore_vault", "supply_token"]]
    # Alerts of earlier releases keep firing.
    assert {value for series, value in site.metrics().items() if 'kind="vault_refused"' in series} == {1}
    run_last_step(site, found)
    site.restart_nodes()
    assert_key_is_safe(site, settings)


@soak
def test_the_advice_names_the_node_that_still_has_the_key(vault, new_site):
    settings = vault.settings(**PATIENT)
    site = new_site(nodes=3, settings=as_lines(settings))
    fill(site)
    vault.delete_transit_key()
    site.kill(0)
    # The command returns only once the node is ready. The other commands ask that node, because it is the first.
    with site.in_background("dev", "start-node", str(site.dead.pop()), "--data", site.cluster.data) as starting:
        until(lambda: answers(site))
        wait_for_status(site.findings, lambda found: "vault_key_rejected" in found and "node_down" not in found)
        assert ways(diagnosis(site, "master_key_missing", "encryption key not found"))[0] == ["set_up_vault", "replace_master_key"]
        vault.set_up()
        wait_for_status(site.findings, lambda found: "key not found" not in json.dumps(found))
        answer = refused(site, *GIVE_UP, "--yes")
        assert "not lost" in answer["error"] and any(rest in answer["advice"] for rest in site.cluster.rest_endpoints[1:])
        run_last_step(site, answer)
        assert starting.wait(60) == 0
    assert_key_is_safe(site, settings)


@soak
def test_a_new_vault_can_take_its_time_once_the_token_files_are_gone(vault, new_site):
    """A new Vault rejected the old token during its setup, so the nodes forgot the key, and nothing had warned of that."""
    settings = vault.settings(unsafe_vault_minute_ms=2000)
    site = new_site(settings=as_lines(settings))
    fill(site)
    vault.destroy()
    assert ways(diagnosis(site, "vault_unreachable")) == [["bring_back_vault"], NEW_VAULT]
    vault.start()
    assert ways(diagnosis(site, "vault_sealed")) == [["unseal_vault"], NEW_VAULT]
    vault.unseal()
    found = diagnosis(site, "vault_refused", "s left")
    assert "rejects the token" in found["problem"] and ways(found) == [["supply_token"], NEW_VAULT]
    vault.token_file.unlink()
    assert "left" not in diagnosis(site, "vault_unreachable", "--vault-token-file")["problem"]
    with pytest.raises(AssertionError):
        until(lambda: "master_key_forgotten" in site.findings(), 25)
    vault.set_up()
    vault.new_token()
    run_last_step(site, found, way=1)
    assert_key_is_safe(site, settings)


@soak
def test_a_key_that_may_come_back_is_not_given_up(vault, new_site, work):
    """`give-up` succeeded although Vault said "too old", and at a node without Vault. Both lost objects that were intact."""
    settings = quick(vault)
    site = new_site(settings=as_lines(settings))
    fill(site)
    vault.call("POST", "transit/keys/holdfast/rotate")
    vault.call("POST", "transit/keys/holdfast/config", min_decryption_version=2)
    until(lambda: "master_key_forgotten" in site.findings())
    answer = refused(site, *GIVE_UP, "--yes")
    assert "(too old)" in answer["error"] and ways(answer)[0] == ["lower_min_decryption_version"]
    assert ways(diagnosis(site, "master_key_forgotten", "too old")) == ways(answer)

    vault.token_file.write_text("revoked")
    assert "permission denied" in refused(site, *GIVE_UP, "--yes")["error"]
    vault.token_file.unlink()
    assert "--vault-token-file" in refused(site, *GIVE_UP, "--yes")["error"]
    vault.new_token()
    vault.kill()
    assert ways(refused(site, *GIVE_UP, "--yes"))[0] == ["bring_back_vault"]
    restart(site, key_file(work, "key"))
    assert "no --master-key-vault" in refused(site, *GIVE_UP, "--yes")["error"]

    restart(site, settings)
    vault.start()
    vault.unseal()
    vault.call("POST", "transit/keys/holdfast/config", min_decryption_version=1)
    wait_until_well(site)
    assert_served(site)


@soak
@pytest.mark.parametrize(
    ("kind", "words"),
    [("rsa-2048", "failed to RSA decrypt"), ("chacha20-poly1305", "message authentication failed")],
    ids=["rsa", "chacha"],
)
def test_giving_up_quotes_vault(vault, new_site, kind, words):
    """Vault answers 500 for the ciphertext of another RSA key. That counted as an outage, so the key could not be given up."""

    def create_key_again():
        vault.delete_transit_key()
        vault.call("POST", "transit/keys/holdfast", type=kind)

    create_key_again()
    site = new_site(settings=as_lines(quick(vault)))
    fill(site)
    create_key_again()
    assert ways(diagnosis(site, "master_key_forgotten", words)) == [["restore_vault", "supply_token"], ["give_up_master_key"]]
    status, shown = site.at_terminal("no", *GIVE_UP)
    assert status != 0 and words in shown and "backup of Vault" in shown
    done = site.result(*GIVE_UP, "--yes")
    assert words in done["vault"] and ways(done)[0] == ["list_lost", "restore_objects"]
    site.s3().put_object(Bucket="secret", Key="first", Body=BODY)
    assert_served(site)


@soak
def test_the_advice_to_give_up_works_while_a_node_is_down(vault, new_site):
    """The status advised `secret give-up master-key`, which was refused because a node was down."""
    site = new_site(nodes=3, settings=as_lines(quick(vault)))
    fill(site)
    site.kill(2)
    site.wait_until_deaths_are_noticed()
    vault.delete_transit_key()
    vault.call("POST", "transit/keys/holdfast")

    def advice():
        findings = site.rest("GET", "/v1/cluster")["findings"]
        return "".join(one["what_to_do"] for one in findings if one["kind"] == "master_key_forgotten")

    first, *_, last = wait_for_status(advice, lambda text: "give-up" in text).split("Otherwise")
    site.holdfast(*re.search(r"`holdfast (secret give-up.*?)`", last)[1].split(), "--yes")
    assert "bring back the nodes that are down" in first.lower()


@soak
def test_the_check_of_a_node_that_has_missed_a_rotation_only_warns(vault, new_site):
    """`--check` asked for a valid token, although only its own copy of the wrapped keys was outdated."""
    settings = vault.settings()
    site = new_site(nodes=3, settings=as_lines(settings))
    fill(site)
    site.kill(2)
    site.wait_until_deaths_are_noticed()
    vault.run("".join(PAGE["Rotate the transit key"]).replace("master-key", "master-key --skip-down"), site)
    ports = [f"--{name}-bind=127.0.0.1:{site.cluster.port_base + 20 + at}" for at, name in enumerate(("s3", "rest", "node"))]
    done = site.holdfast("server", "--check", "--data", site.cluster.data / "node-2/data", *ports, *as_flags(settings))
    assert "wrapped-keys may be outdated" in done.stdout + done.stderr
    site.restart_nodes()
    assert_served(site)

    # The file of a running node is current, so its restart would lose the key.
    vault.call("POST", "transit/keys/holdfast/rotate")
    vault.call("POST", "transit/keys/holdfast/config", min_decryption_version=3)
    assert "restart no server; lower `min_decryption_version`" in failed_check(site, settings)
