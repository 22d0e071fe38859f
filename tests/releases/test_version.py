import raftlog
from metadata.cluster.feature_levels import LEVEL_MAX
from tests.releases import RELEASES, ROOT


def numbers(version):
    return tuple(map(int, version.split(".")))


def test_pip_takes_this_tree_for_newer_than_every_recorded_release():
    assert numbers(raftlog.__version__) > max(numbers(each.version) for each in RELEASES)


def test_the_page_on_upgrading_lists_every_release():
    page = (ROOT / "docs/operate/old-releases.md").read_text()
    for version, commit, level in (*RELEASES, (raftlog.__version__, "this version", LEVEL_MAX)):
        assert f"| {version} | {commit} | {level} |" in page


def test_the_changelog_has_only_this_release():
    page = (ROOT / "CHANGELOG.md").read_text()
    sections = [line for line in page.splitlines() if line.startswith("## ")]
    assert sections == [f"## {raftlog.__version__}, feature level {LEVEL_MAX}"]
