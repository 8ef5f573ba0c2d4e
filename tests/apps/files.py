"""Jobs for programs that show a bucket as files."""

import os
import shutil
from contextlib import AbstractContextManager

from harness import KIB, MIB, WORK, assert_same_tree, make_tree, random_bytes, s3_client, write_file
from page import Settings, shell
from processes import running


def rclone(settings: Settings) -> None:
    make_tree(settings.directory, 30, 20 * KIB, seed=3)
    write_file(settings.directory / "large", random_bytes(11 * MIB))
    shell(
        """rclone sync rclone holdfast:rclone/first --s3-upload-cutoff 5M
        rclone move holdfast:rclone/first holdfast:rclone/moved --s3-copy-cutoff 5M
        rclone copy holdfast:rclone/moved rclone-restored""",
        RCLONE_CONFIG=write_file(WORK / "rclone.conf", settings.text.encode()),
    )
    assert_same_tree(settings.directory, WORK / "rclone-restored")
    settings.assert_multipart("moved/large")
    assert all(key.startswith("moved/") for key in settings.objects())


def mounted(settings: Settings, options: str = "") -> AbstractContextManager[None]:
    """Each mount begins with an empty cache, so a second mount reads from the bucket."""
    return running(settings.bucket, f"{settings.text} -f {options}", settings.directory.is_mount)


def s3fs_fuse(settings: Settings) -> None:
    mount, large = settings.directory, random_bytes(26 * MIB)
    make_tree(WORK / "s3fs-source", 8, 20 * KIB, seed=4)
    s3_client().put_object(Bucket=settings.bucket, Key="short", Body=b"0123456789")
    # With these limits, a rename copies the large file in parts. An append always does.
    with mounted(settings, "-o singlepart_copy_limit=10 -o multipart_copy_size=10"):
        shutil.copytree(WORK / "s3fs-source", mount / "tree")
        (mount / "tree").rename(mount / "renamed")
        with write_file(mount / "large", large).open("ab") as file:
            file.write(b"appended")
        (mount / "large").rename(mount / "moved").chmod(0o640)
        (mount / "link").symlink_to("moved")
        # Given a closed file to shorten, s3fs 1.90 uploads zeros. The page warns of that.
        with (mount / "short").open("r+b") as short:
            short.truncate(4)
    settings.assert_multipart("moved")
    with mounted(settings):
        assert sorted(os.listdir(mount)) == ["link", "moved", "renamed", "short"]
        assert_same_tree(WORK / "s3fs-source", mount / "renamed")
        assert (mount / "link").read_bytes() == large + b"appended"
        assert (mount / "moved").stat().st_mode & 0o777 == 0o640
        assert (mount / "short").read_bytes() == b"0123"


def s3backer(settings: Settings) -> None:
    blocks = random_bytes(3 * MIB)
    with mounted(settings), (settings.directory / "file").open("r+b") as image:
        image.seek(100)
        image.write(blocks)
    with mounted(settings), (settings.directory / "file").open("rb") as image:
        assert image.read(5 * MIB) == (bytes(100) + blocks).ljust(5 * MIB, b"\0")
