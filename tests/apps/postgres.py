"""Jobs for programs that back up PostgreSQL: back up, lose the database, restore and query it."""

import os
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path

import harness
from page import Settings

INSERT = "psql -c 'insert into numbers select generate_series(1, 1000)'"
START = "pg_ctl start --wait --timeout=120 --log=log || { tail log >&2; exit 1; }"
LOSE = "pg_ctl stop --mode=immediate; rm -r data"


@dataclass(frozen=True)
class Database:
    home: Path

    def shell(self, *lines: str) -> str:
        # PostgreSQL refuses to run as root.
        as_user = ["runuser", "-pu", "nobody", "--"] if os.getuid() == 0 else []
        programs = max(Path("/usr/lib/postgresql").glob("*/bin/initdb")).parent
        script = "\n".join([f"cd {self.home}", f'PATH="{programs}:$PATH"', *lines])
        return harness.run(
            *as_user, "bash", "-euc", script,
            HOME=self.home, PGHOST=self.home, PGDATA=self.home / "data", PGUSER="postgres",
            PGBACKREST_CONFIG=self.home / "pgbackrest.conf", PGBACKREST_STANZA="main",
        )

    def create(self, archive_command: str) -> None:
        self.shell("initdb --no-sync --no-locale --username=postgres --wal-segsize=1")
        with (self.home / "data/postgresql.conf").open("a") as config:
            config.write(
                f"listen_addresses = ''\nunix_socket_directories = '{self.home}'\nfsync = off\n"
                f"archive_mode = on\narchive_command = '{archive_command}'\n"
            )
        self.shell(START, "psql -c 'create table numbers (n int)'", INSERT)

    def assert_recovers(self, inserts: int) -> None:
        is_done = "psql -Atc 'select pg_is_in_recovery()' | grep -x f"
        self.shell(START, f"until {is_done}; do pg_ctl status; sleep 0.5; done")
        assert int(self.shell("psql -Atc 'select sum(n) from numbers'")) == inserts * 500_500


@contextmanager
def temporary_database() -> Iterator[Database]:
    # The checkout may be closed to other users, and its path too long for a socket.
    with tempfile.TemporaryDirectory() as home:
        if os.getuid() == 0:
            shutil.chown(home, "nobody")
        database = Database(Path(home))
        try:
            yield database
        finally:
            database.shell("if pg_ctl status; then pg_ctl stop --mode=immediate; fi")


def pgbackrest(settings: Settings) -> None:
    # The nodes serve TLS, the gateway does not.
    settings = replace(settings, port=int(harness.S3_ENDPOINTS[0].rsplit(":", 1)[1]))
    with temporary_database() as database:
        home = database.home
        ca_file = shutil.copyfile(harness.CA_FILE, home / "ca.pem")
        (home / "pgbackrest.conf").write_text(
            settings.text.replace("/etc/holdfast/ca.pem", str(ca_file))
            # Uncompressed bundles are large enough to be uploaded in parts.
            + "\nrepo1-bundle=y\ncompress-type=none\nrepo1-retention-full=1\nstart-fast=y\n"
            + f"log-path={home}\nlock-path={home}\nspool-path={home}\n"
            + f"[main]\npg1-path={home}/data\npg1-socket-path={home}\npg1-user=postgres\n"
        )
        database.create("pgbackrest archive-push %p")
        full = "pgbackrest backup --type=full"
        database.shell("pgbackrest stanza-create", full, INSERT, full)
        settings.assert_multipart("/bundle/")
        manifests = [key for key in settings.objects() if key.endswith("/backup.manifest")]
        assert len(manifests) == 1, f"the first backup has not expired: {manifests}"
        # The last rows are only in the WAL archive, which `check` waits for.
        database.shell(INSERT, "pgbackrest check", LOSE, "pgbackrest restore --archive-mode=off")
        database.assert_recovers(inserts=3)


def barman(settings: Settings) -> None:
    def command(name: str) -> str:
        return settings.text.replace("\\\n", "").replace("cloud-backup", f"cloud-{name}")

    with temporary_database() as database:
        database.create(f"{command('wal-archive')} %p")
        backup = f"{settings.text} --immediate-checkpoint"
        expire = f"{command('backup-delete')} --retention-policy 'REDUNDANCY 1'"
        database.shell(backup, INSERT, backup, expire)
        [backup_id] = [key.split("/")[-2] for key in settings.objects() if key.endswith(".tar")]
        config = f"archive_mode = off\nrestore_command = '{command('wal-restore')} %f %p'"
        database.shell(
            # A fast shutdown waits for the archiver.
            "pg_ctl stop --mode=fast; rm -r data",
            f"{command('restore')} {backup_id} data",
            f'echo "{config}" >> data/postgresql.conf',
            "touch data/recovery.signal; chmod 700 data",
        )
        database.assert_recovers(inserts=2)
