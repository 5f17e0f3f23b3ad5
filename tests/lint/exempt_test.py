"""Exemption from lint follows a released file through moves and edits."""

from tests.lint.exempt import exempt_files, git, project_files


def test_only_new_files_are_linted(tmp_path):
    def write(path, word):
        (tmp_path / path).write_text("".join(f"{word} {n}\n" for n in range(30)))

    def commit():
        git(tmp_path, "add", "-A")
        git(tmp_path, "-c", "user.name=test", "-c", "user.email=test@example.org", "commit", "--no-gpg-sign", "-mx")

    git(tmp_path, "init")
    (tmp_path / "sub").mkdir()
    for name in ("kept", "renamed", "rewritten", "unstaged"):
        write(f"{name}.c", name)
    commit()
    [release] = git(tmp_path, "rev-parse", "HEAD")

    git(tmp_path, "mv", "renamed.c", "sub/other name.c")
    git(tmp_path, "rm", "rewritten.c")
    write("sub/rewritten.c", "nothing in common")
    write("new.c", "new")
    commit()
    write("sub/other name.c", "heavily edited")
    write("renamed.c", "a new file at a released path")
    git(tmp_path, "mv", "new.c", "sub/new.c")
    commit()
    (tmp_path / "unstaged.c").rename(tmp_path / "sub/unstaged.c")
    write("sub/kept.c", "untracked")

    assert project_files(tmp_path) - exempt_files(tmp_path, release) == {"renamed.c", "sub/new.c", "sub/kept.c"}
