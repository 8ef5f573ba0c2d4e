"""The master key in a real Vault, set up and operated by the commands of docs/operate/vault.md."""

import json
import os
import subprocess
import time

import pytest
from botocore.exceptions import ClientError
from vault_sites import (
    BODY,
    FORGET_S,
    as_flags,
    as_lines,
    assert_only_plain_is_served,
    assert_served,
    assert_served_beyond_forgetting,
    failed_check,
    fill,
    is_ready,
    key_file,
    place,
    quick,
    refusal,
    restart,
    soak,
    wait_for_findings,
)

from fixtures.cluster import until
from fixtures.pieces import pieces_in
from fixtures.site import HTTP, wait_for_status
from fixtures.vault import PAGE


@soak
def test_objects_are_unchecked_and_not_lost_while_vault_is_sealed(vault, new_site):
    site = new_site(settings=as_lines(vault.settings()))
    fill(site)
    vault.kill()
    vault.start()
    restart(site, vault.settings())
    wait_for_status(site.findings, lambda found: any(kind.startswith("master_key") for kind in found))
    done = site.holdfast("repair", "--json", check=False)
    summary = json.loads(done.stdout.splitlines()[-1])
    assert (done.returncode, summary["objects"], summary["lost"]["count"]) == (4, {"checked": 1, "unchecked": 1}, 0)
    assert site.holdfast("repair", "--lost").stdout == ""


def test_bad_settings_name_their_cause(binary, work):
    (work / "empty").touch()
    usable = {"master_key_vault": "https://127.0.0.1:1", "vault_token_file": "token"}
    for settings, cause in [
        ({"master_key_vault": "https://127.0.0.1:1"}, "needs --vault-token-file"),
        ({"vault_token_file": "token"}, "--vault-token-file has no effect without --master-key-vault"),
        (usable | {"master_key_vault": "127.0.0.1:1"}, "begins with https://"),
        (usable | {"master_key_vault": "https://me:hidden@127.0.0.1:1"}, "has a user or a password"),
        (usable | {"master_key_vault": "https://127.0.0.1:1/v1/transit"}, "has a path of Vault's API"),
        (usable | {"vault_key": "transit/holdfast"}, "is a path"),
        (usable | {"vault_mount": "../sys"}, "is no name in Vault"),
        (usable | {"vault_ca": "absent"}, "--vault-ca cannot be used: No such file"),
        (usable | {"vault_ca": "empty"}, "holds no certificate"),
        (usable | {"vault_ca": "empty", "master_key_vault": "http://127.0.0.1:1"}, "--vault-ca has no effect"),
    ]:
        for command in (["server", "--check"], ["gateway", "--via=127.0.0.1:1", "--token=none"]):
            done = subprocess.run([binary, *command, *as_flags(settings)], cwd=work, env={}, capture_output=True, text=True, timeout=60)
            assert done.returncode == 2 and cause in done.stderr and "hidden" not in done.stdout + done.stderr, (settings, done)


@soak
def test_the_agent_gives_a_key_file(empty_vault, new_site):
    commands, template = PAGE["A key file from the agent"]
    empty_vault.call("POST", "sys/mounts/secret", type="kv", options={"version": "2"})
    empty_vault.wait_for(lambda: empty_vault.answers("secret/config"))
    empty_vault.run(commands)
    path = empty_vault.directory / "master-key"
    with empty_vault.agent(template=template) as wait_for:
        wait_for(path.exists)
        site = new_site(settings=as_lines({"master_key_file": str(path)}))
        fill(site)
        assert_served(site)
        assert place(site) == "given by --master-key-file"


@soak
def test_the_agent_gives_the_token_and_requests_make_no_calls(vault, new_site):
    vault.token_file.unlink()
    audit = vault.directory / "audit"
    vault.call("PUT", "sys/audit/file", type="file", options={"file_path": str(audit)})
    with vault.agent(sink=PAGE["The transit engine"][1]) as wait_for:
        wait_for(vault.token_file.exists)
        vault.tokens.append(vault.token_file.read_text())
        site = new_site(nodes=3, settings=as_lines(vault.settings()))
        with site.gateway(flags=as_flags(vault.settings())) as gateway:
            # The gateway is the first to encrypt.
            site.s3(gateway).create_bucket(Bucket="early")
            site.s3(gateway).put_object(Bucket="early", Key="k", Body=BODY, ServerSideEncryption="AES256")
            fill(site)
            assert_served(site, gateway, *site.cluster.s3_endpoints)
            assert place(site) == "wrapped by Vault"

            def calls():
                lines = audit.read_text().splitlines()
                return sum('"type":"request"' in line and '"path":"transit/' in line for line in lines)

            before, began = calls(), time.monotonic()
            for _ in range(10):
                assert_served(site, gateway, *site.cluster.s3_endpoints)
            # Each of the four processes checks at most every 54 seconds.
            assert before > 0 and calls() - before <= 4 * (1 + (time.monotonic() - began) // 54)


@soak
def test_the_disks_of_a_machine_outlast_outages_and_start_without_vault(vault, new_machine, work):
    machine, disks = new_machine(), [work / f"d{number}" for number in (1, 2, 3)]
    flags, names = ["--allow-shared-disk", *as_flags(quick(vault))], ["a-d1", "a-d2", "a-d3"]
    machine.start(disks, *flags)
    fill(machine)
    vault.kill()
    found = wait_for_findings(machine, "vault_unreachable", on=names)
    wait_for_status(lambda: machine.findings()["vault_unreachable"]["message"], lambda message: "Connection refused" in message)
    assert "restart no server" in found["vault_unreachable"]["what_to_do"]
    assert_served_beyond_forgetting(machine)
    vault.start()
    wait_for_findings(machine, "vault_sealed", on=names)
    until(lambda: {value for series, value in machine.metrics().items() if 'kind="vault_sealed"' in series} == {1})
    assert "unseal Vault" in machine.holdfast("cluster", "status", check=False).stdout.replace("Unseal", "unseal")
    assert "Vault is sealed" in refusal(machine, "secret", "replace", "master-key")
    assert_served_beyond_forgetting(machine)

    # A power cut leaves Vault sealed, and its agent without a token.
    machine.power_off()
    vault.token_file.rename(work / "token")
    machine.start(disks, *flags)
    found = wait_for_findings(machine, "master_key_missing", "vault_unreachable", on=names)
    assert "--vault-token-file cannot be read" in found["vault_unreachable"]["message"]
    vault.token_file.write_text('{"token":"unread"}')
    wait_for_status(lambda: machine.findings()["vault_unreachable"]["message"], lambda message: "must hold a token" in message)
    (work / "token").rename(vault.token_file)
    found = wait_for_findings(machine, "master_key_missing", "vault_sealed", on=names)
    wait_for_status(lambda: machine.findings()["master_key_missing"]["what_to_do"], lambda advice: "unseal" in advice)
    assert_only_plain_is_served(machine)
    assert "Vault is sealed" in refusal(machine, "secret", "give-up", "master-key", "--yes")
    vault.unseal()
    wait_for_findings(machine)
    assert_served(machine)


@soak
def test_a_node_heals_encrypted_objects_without_vault(vault, new_site):
    site = new_site(nodes=3, settings=as_lines(quick(vault) | {"compare_every_s": 1}))
    fill(site)
    site.kill(2)
    site.s3().put_object(Bucket="secret", Key="missed", Body=BODY)
    vault.kill()
    # The command returns only once the node is ready.
    with site.in_background("dev", "start-node", str(site.dead.pop()), "--data", site.cluster.data) as starting:
        until(lambda: any(piece.key == "missed" for piece in pieces_in(site.cluster.data / "node-2")), 120)
        wait_for_findings(site, "master_key_missing", "vault_unreachable", on=["node-2"])
        assert_only_plain_is_served(site, site.cluster.s3_endpoints[2])
        assert list(map(is_ready, site.cluster.rest_endpoints)) == [True, True, False]
        vault.start()
        vault.unseal()
        assert starting.wait(60) == 0
    assert_served(site)


@soak
def test_an_expired_token_costs_the_key_until_it_is_renewed(vault, new_site):
    site = new_site(nodes=3, settings=as_lines(quick(vault)))
    fill(site)
    with site.gateway(flags=as_flags(quick(vault))) as gateway:
        endpoints = [gateway, *site.cluster.s3_endpoints]
        assert_served(site, *endpoints)
        began = time.monotonic()
        vault.new_token(ttl="1s")
        until(lambda: "master_key_forgotten" in site.findings())
        assert time.monotonic() - began >= FORGET_S
        found = wait_for_findings(site, "master_key_forgotten", "vault_refused", on=["node-0", "node-1", "node-2"])
        assert "permission denied" in found["vault_refused"]["message"]
        assert "--vault-token-file" in found["master_key_forgotten"]["what_to_do"]
        assert vault.tokens[-1] not in json.dumps(found)

        def gateway_shows(value):
            port = int(gateway.rpartition(":")[2]) + 1
            with HTTP.open(f"http://127.0.0.1:{port}/metrics", timeout=20) as page:
                return f'kind="master_key_forgotten"}} {value}' in page.read().decode()

        until(lambda: gateway_shows(1))
        assert_only_plain_is_served(site, *endpoints)
        # Load balancers keep the nodes, since none is better off.
        until(lambda: all(map(is_ready, site.cluster.rest_endpoints)))
        complaint = failed_check(site, vault.settings())
        assert "permission denied" in complaint and "(at transit/" in complaint
        vault.new_token()
        wait_for_findings(site)
        until(lambda: gateway_shows(0))
        assert_served(site, *endpoints)


@soak
def test_an_outage_does_not_hide_that_the_key_is_missing(vault, new_site):
    site = new_site(nodes=3, settings=as_lines(quick(vault)))
    fill(site)
    vault.new_token(ttl="1s")
    until(lambda: "master_key_forgotten" in site.findings())
    site.kill(2)
    until(lambda: "node_down" in site.findings())
    risk = site.rest("GET", "/v1/cluster")["diagnosis"]["risk"]
    assert "encrypted objects fail" in risk and "All requests work" not in risk


@soak
def test_a_rotated_key_goes_on_and_a_deleted_one_can_be_replaced_or_given_up(vault, new_site):
    settings = vault.settings()
    site = new_site(settings=as_lines(settings))
    fill(site)
    vault.call("POST", "transit/keys/holdfast/rotate")
    restart(site, settings)
    assert_served(site)
    vault.run("".join(PAGE["Rotate the transit key"]), site)
    assert vault.call("GET", "transit/keys/holdfast")["data"]["min_decryption_version"] == 3
    restart(site, settings)
    assert_served(site)

    def lose_transit_key():
        vault.delete_transit_key()
        vault.call("POST", "transit/keys/holdfast")

    lose_transit_key()
    assert "not lost" in refusal(site, "secret", "give-up", "master-key", "--yes")
    site.holdfast("secret", "replace", "master-key")
    restart(site, settings)
    assert_served(site)

    lose_transit_key()
    restart(site, settings)
    wait_for_findings(site, "master_key_missing", "vault_refused")
    site.holdfast("secret", "give-up", "master-key", "--yes")
    wait_for_findings(site)
    with pytest.raises(ClientError, match="given up"):
        site.s3().get_object(Bucket="secret", Key="first")
    site.s3().put_object(Bucket="secret", Key="first", Body=BODY)
    assert_served(site)


@soak
def test_the_key_moves_from_a_file_and_back(vault, new_site, work):
    old, new, in_vault = key_file(work, "old"), key_file(work, "new"), vault.settings()
    site = new_site(nodes=3, settings=as_lines(old))
    fill(site)
    restart(site, old | in_vault, 0, 1)
    assert "node-2 has no --master-key-vault" in refusal(site, "secret", "replace", "master-key")
    # This node can wrap and unwrap, but with another key in another engine.
    vault.call("POST", "sys/mounts/team/other", type="transit")
    vault.call("POST", "team/other/keys/second")
    (work / "root-token").write_text(vault.root_token)
    restart(site, old | vault.settings(vault_mount="team/other", vault_key="second", vault_token_file=str(work / "root-token")), 2)
    wait_for_findings(site)
    assert "node-2 cannot unwrap it through Vault" in refusal(site, "secret", "replace", "master-key")
    assert place(site) == "given by --master-key-file"
    assert_served(site)

    restart(site, old | in_vault, 2)
    with site.gateway(flags=as_flags(old | in_vault)) as gateway:
        assert_served(site, gateway)
        assert "It is now wrapped by Vault." in vault.run(PAGE["Move the key into Vault"][0], site)
        assert_served(site, gateway, *site.cluster.s3_endpoints)
    restart(site, in_vault)
    assert_served(site)
    assert "--master-key-vault is not set" in failed_check(site, old)
    assert "no readable --master-key-file" in refusal(site, "secret", "replace", "master-key", "--to-file")

    restart(site, new | in_vault)
    assert "It is now given by --master-key-file." in vault.run(PAGE["Move the key back to a file"][0], site)
    assert "the same as before" in site.holdfast("secret", "replace", "master-key", "--to-file").stderr
    vault.kill()
    restart(site, new)
    wait_for_findings(site)
    assert_served(site)


@soak
def test_an_untrusted_certificate_is_named(vault, new_site):
    settings = quick(vault) | {"master_key_vault": vault.url.replace("127.0.0.1", "localhost")}
    site = new_site(settings=as_lines(settings))
    assert "certificate" in wait_for_findings(site, "vault_unreachable")["vault_unreachable"]["message"]
    site.s3().create_bucket(Bucket="secret")
    # The first key must not fall back to the cluster's disks.
    assert "Vault" in refusal(site, "bucket", "set", "secret", "--encrypt")
    assert place(site) == "not in use yet"


@soak
def test_a_backup_is_restored_without_vault(vault, new_site, work):
    site, other = new_site(settings=as_lines(vault.settings())), new_site()
    fill(site)
    site.holdfast("encryption-key", "create", "named")
    site.s3().put_object(Bucket="secret", Key="named", Body=BODY, ServerSideEncryption="aws:kms", SSEKMSKeyId="named")
    site.holdfast("backup", "key", "backup-key")
    site.holdfast("backup", "create", work / "archive", "--key-file", "backup-key")
    vault.kill()
    site.stop()
    other.holdfast("restore", work / "archive", "--key-file", "backup-key", "--yes")
    assert_served(other)
    assert other.s3().get_object(Bucket="secret", Key="named")["Body"].read() == BODY
    assert place(other) == "stored on the cluster's own disks"


@soak
def test_the_key_of_release_0_4_moves_after_the_upgrade(vault, new_machine, binary_0_4, binary, work):
    machines = [new_machine(host) for host in "abc"]
    (work / "secret").write_text(os.urandom(32).hex())
    flags = ["--cluster-of=3", f"--join={machines[0].node_address}", f"--cluster-secret-file={work / 'secret'}"]
    flags += as_flags(key_file(work, "key"))
    for machine in machines:
        machine.binary = binary_0_4
        machine.launch([work / machine.host], *flags)
    for machine in machines:
        machine.wait_for_members(3)
    fill(machines[0])
    for machine in machines:
        machine.stop()
        machine.binary = binary
    for machine in machines:
        machine.launch([work / machine.host], *flags, *as_flags(vault.settings()))
    for machine in machines:
        machine.wait_for_members(3)
    machines[-1].wait_for(lambda: machines[-1].holdfast("secret", "replace", "master-key", check=False), lambda done: done.returncode == 0)
    assert_served(machines[0], *(machine.cluster.s3_endpoints[0] for machine in machines))
    assert place(machines[0]) == "wrapped by Vault"
