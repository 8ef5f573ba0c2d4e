"""Jobs for programs that back up files: back up twice, restore and compare."""

from harness import KIB, MIB, WORK, assert_same_tree, make_tree, random_bytes, write_file
from page import Settings, shell


def restic(settings: Settings) -> None:
    make_tree(settings.directory, 30, 20 * KIB, seed=1)
    write_file(settings.directory / "large", random_bytes(6 * MIB))
    shell(
        f"""{settings.text}
        restic backup restic
        rm restic/large
        restic backup restic
        restic forget --keep-last 1 --prune
        restic check --read-data
        restic restore latest --target restic-restored""",
        RESTIC_PASSWORD="test",
    )
    assert_same_tree(settings.directory, WORK / "restic-restored/restic")
    assert sum("/snapshots/" in key for key in settings.objects()) == 1


def duplicity(settings: Settings) -> None:
    # With encryption, gpg would leave an agent running.
    backup = f"{settings.text} --no-encryption"
    make_tree(settings.directory, 30, 20 * KIB, seed=2)
    write_file(settings.directory / "large", random_bytes(26 * MIB))
    shell(backup)
    settings.assert_multipart("duplicity-full")
    write_file(settings.directory / "later", b"for the incremental backup")
    shell(backup)
    assert any("duplicity-inc" in key for key in settings.objects())
    # With the directory after the URL, duplicity restores.
    shell(backup.replace("./duplicity ", "") + " --archive-dir=empty-cache duplicity-restored")
    assert_same_tree(settings.directory, WORK / "duplicity-restored")
