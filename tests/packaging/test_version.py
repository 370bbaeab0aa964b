"""The version and the commit that the programs report."""
import re
import shutil
import subprocess

import pytest
from engram_testing import BIN, ROOT
from machine import VERSION, run

COMMIT = r"(?:[0-9a-f]{12}(?:-dirty)?|unknown)"


def test_all_programs_report_one_version_and_one_commit():
    server = run(f"{BIN}/engram", "--version")
    assert server.startswith(f"engram Version: {VERSION}\n")
    commit = re.search(rf"^Git SHA: ({COMMIT})$", server, re.M)[1]
    for tool in ("engramctl", "engramutl", "engram-keeper"):
        assert run(f"{BIN}/{tool}", "--version") == f"{tool} {VERSION} (commit {commit})\n"


@pytest.mark.parametrize("name", ["etcdctl", "etcdutl"])
def test_under_etcds_names_the_tools_have_no_version_flag(tmp_path, name):
    (tmp_path / name).symlink_to(f"{BIN}/{name.replace('etcd', 'engram')}")
    refused = subprocess.run([tmp_path / name, "--version"], capture_output=True, text=True)
    assert refused.returncode != 0 and "unknown flag: --version" in refused.stderr


def git(folder, *words):
    return run("git", "-C", folder, "-c", "user.name=test", "-c", "user.email=test@example.org", "-c", "commit.gpgsign=false", *words).strip()


def commit_of(source, output):
    run("cmake", f"-DSOURCE_DIR={source}", f"-DOUTPUT={output}", "-P", source / "cmake/commit.cmake")
    return re.search(r'return "(.*)"', output.read_text())[1]


@pytest.fixture
def checkout(tmp_path):
    source = tmp_path / "checkout"
    (source / "cmake").mkdir(parents=True)
    shutil.copy(ROOT / ".gitattributes", source)
    # These tests may themselves run from an archive, where the placeholder is filled in.
    (source / "cmake/commit.cmake").write_text(re.sub(r"\b[0-9a-f]{40}\b", "$" + "Format:%H$", (ROOT / "cmake/commit.cmake").read_text()))
    git(source, "init", "--quiet")
    git(source, "add", ".")
    git(source, "commit", "--quiet", "--message=first")
    return source


def test_the_generated_file_changes_only_with_the_commit(checkout, tmp_path):
    output = tmp_path / "commit.cc"
    assert commit_of(checkout, output) == git(checkout, "rev-parse", "HEAD")[:12]
    written = output.stat().st_mtime_ns
    commit_of(checkout, output)
    assert output.stat().st_mtime_ns == written

    git(checkout, "commit", "--quiet", "--allow-empty", "--message=second")
    assert commit_of(checkout, output) == git(checkout, "rev-parse", "HEAD")[:12]
    (checkout / ".gitattributes").write_text("")
    assert commit_of(checkout, output) == git(checkout, "rev-parse", "HEAD")[:12] + "-dirty"


def test_an_archive_knows_its_commit_even_inside_another_repository(checkout, tmp_path):
    archived = git(checkout, "rev-parse", "HEAD")[:12]
    git(checkout, "archive", "--prefix=unpacked/", "--output", tmp_path / "source.tar", "HEAD")
    git(checkout, "commit", "--quiet", "--allow-empty", "--message=second")
    run("tar", "-xf", tmp_path / "source.tar", "-C", checkout)
    assert commit_of(checkout / "unpacked", tmp_path / "commit.cc") == archived


def test_copied_sources_have_an_unknown_commit(checkout, tmp_path):
    shutil.rmtree(checkout / ".git")
    assert commit_of(checkout, tmp_path / "commit.cc") == "unknown"
