"""A cluster whose master key is in a real Vault, which is sealed, destroyed, restored or replaced (rule U7).

Giving the key up counts as consent to its loss. So this shape has an oracle of its own: the operator must not reach that step while a node,
Vault or its backup could have saved the key.
"""

import re
import time
from contextlib import ExitStack, suppress
from typing import NamedTuple

from fixtures.vault import running_vault

from explorer.oracle import ERASED, Violation
from explorer.world import World

VERBS = {"vault-destroy": 4, "vault-replace": 4, "vault-restore": 5, "vault-rotate": 4, "vault-retire": 2, "vault-delete-key": 2}
VERBS |= {"vault-back-up": 2, "vault-restart": 1, "vault-revoke": 1, "reboot-most": 3, "reboot-all": 3}
# A node notices a change of Vault within this time, and forgets the key after ten times as long.
MINUTE_S = 12
# With less time left than this, the operator may be too slow to save a key that is only in memory.
RESCUE_S = 60


class TransitKey(NamedTuple):
    # Tells keys of the same name apart.
    number: int
    version: int = 1

    def unwraps(self, wanted):
        return self.number == wanted.number and self.version >= wanted.version


class VaultWorld(World):
    can_be_copied = False

    def __init__(self, shape, binary, home, port_base, log):
        super().__init__(shape, binary, home, port_base, log)
        self.vault, self.exits = None, ExitStack()
        # Vault's transit key or None, the one that has wrapped the master key, and the one in Vault's backup.
        self.key = self.wrapping = self.saved_key = TransitKey(0)
        self.restore, self.can_be_saved = None, True
        faults = {
            "vault-destroy": self.destroy,
            "vault-replace": self.replace,
            "vault-restore": self.restore_backup,
            "vault-restart": lambda: self.restart() if self.vault.unseal_key else None,
            "vault-revoke": lambda: self.vault.token_file.write_text("revoked"),
            "vault-back-up": self.if_open(self.back_up),
            "vault-rotate": self.if_open(self.rotate_and_replace),
            "vault-retire": self.if_open(self.retire),
            "vault-delete-key": self.if_open(self.delete_key),
            "reboot-most": lambda: self.reboot(shape.hosts[:-1]),
            "reboot-all": lambda: self.reboot(shape.hosts),
        }
        self.own_faults = {verb: lambda _run, _step, fault=fault: self.strike(fault) for verb, fault in faults.items()}
        self.own_hands = {
            "unseal_vault": lambda *_: self.vault.unseal if self.vault.unseal_key else None,
            # Only a destroyed Vault is unreachable here.
            "bring_back_vault": lambda *_: None,
            "supply_token": lambda *_: lambda: self.vault.new_token() if self.is_open() else None,
            "remove_token_files": lambda *_: lambda: self.vault.token_file.unlink(missing_ok=True),
            "set_up_vault": lambda *_: self.set_up,
            "lower_min_decryption_version": lambda *_: lambda: self.configure(min_decryption_version=1),
            "restore_vault": lambda *_: self.restore_backup,
            "give_up_master_key": lambda run, step: lambda: self.give_up(run, step),
        }

    def found(self):
        self.vault = self.exits.enter_context(running_vault(self.home / "vault"))
        self.vault.set_up()
        self.vault.new_token()
        self.back_up()
        for machine in self.machines.values():
            machine.variables |= self.vault.variables() | {"HOLDFAST_UNSAFE_VAULT_MINUTE_MS": str(MINUTE_S * 1000)}
        super().found()

    def close(self):
        super().close()
        self.exits.close()

    def strike(self, fault):
        """Waits until every node has asked Vault again, and notes whether the operator could still save the key."""
        fault()
        time.sleep(MINUTE_S + 1)
        findings = [one["message"] for one in (self.status()[1] or {"findings": []})["findings"]]
        left_s = [int(found[1]) for message in findings if (found := re.search(r"About (\d+) s left", message))]
        is_missing = [message for message in findings if "fail there" in message]
        is_in_memory = not all(any(re.search(rf"\b{host}\b", message) for message in is_missing) for host in self.shape.hosts)
        is_in_vault = any(key and key.unwraps(self.wrapping) for key in (self.key, self.saved_key))
        self.can_be_saved = is_in_vault or (is_in_memory and min(left_s, default=RESCUE_S) >= RESCUE_S)

    def give_up(self, run, step):
        if self.can_be_saved:
            raise Violation(ERASED, f"the advice has led to giving up a master key that could be saved: {'; '.join(run.follower.taken)}")
        for words in run.follower.commands(step):
            if done := run.follower.run_command(run.follower.seen, step, words):
                run.follower.follow_outcome(done)

    def is_open(self):
        with suppress(OSError):
            return not self.vault.call("GET", "sys/seal-status")["sealed"]
        return False

    def if_open(self, fault):
        return lambda: fault() if self.key and self.is_open() else None

    def configure(self, **settings):
        self.vault.call("POST", "transit/keys/holdfast/config", **settings)

    def back_up(self):
        self.restore, self.saved_key = self.vault.back_up(), self.key

    def restore_backup(self):
        self.restore()
        self.key = self.saved_key

    def restart(self):
        self.vault.kill()
        self.vault.start()

    def destroy(self):
        self.vault.destroy()
        self.key = None

    def replace(self):
        self.destroy()
        self.vault.start()
        self.vault.unseal()

    def set_up(self):
        if not self.is_open():
            self.replace()
        self.vault.set_up()
        self.key = self.key or TransitKey(next(self.numbers))

    def delete_key(self):
        self.vault.delete_transit_key()
        self.key = None

    def rotate(self):
        self.vault.call("POST", "transit/keys/holdfast/rotate")
        # After a restore, a version of the same number is another key.
        is_fork = self.key.number == self.wrapping.number and self.key.version < self.wrapping.version
        self.key = TransitKey(next(self.numbers) if is_fork else self.key.number, self.key.version + 1)

    def rotate_and_replace(self):
        self.rotate()
        if self.front().holdfast("secret", "replace", "master-key", check=False).returncode == 0:
            self.wrapping = self.key

    def retire(self):
        self.rotate()
        self.configure(min_decryption_version=self.key.version)

    def reboot(self, hosts):
        for host in hosts:
            self.machines[host].power_off()
            self.launch(host)
        self.wait_until_ready()
