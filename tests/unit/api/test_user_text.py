"""Every file that users write reads like a clean one, however it was saved."""

import codecs

import pytest
from swarm_api.backup_pb2 import BackupHead
from swarm_api.compose import ComposeError
from swarm_api.compose.convert import convert
from swarm_api.compose.load import load
from swarm_api.daemon_settings import DaemonSettings, SettingsError, load_settings
from swarm_api.files.user_text import read_value
from swarm_api.project.build_context import BuildContext
from swarm_api.routing.passwords import parse_users
from swarm_api.security.backup_file import write_backup
from swarm_cli.flags.service_spec import read_env_file
from swarm_cli.local.password import read_passphrase
from swarm_cli.main import run
from swarm_manager.git_checkout.remote import user_and_token

SAVED = {
    "mark": lambda text: text.encode("utf-8-sig"),
    "crlf": lambda text: text.replace("\n", "\r\n").encode(),
    "cr": lambda text: text.replace("\n", "\r").encode(),
    "powershell": lambda text: text.replace("\n", "\r\n").encode("utf-16"),
    "utf-16-be": lambda text: codecs.BOM_UTF16_BE + text.encode("utf-16-be"),
}
WEB = "services:\n  web:\n    image: busybox\n"


@pytest.fixture(params=SAVED)
def save(request, tmp_path):
    def write(name, text):
        (tmp_path / name).write_bytes(SAVED[request.param](text))
        return str(tmp_path / name)

    return write


def converted(path):
    return convert(load([str(path)], name="shop", environ={}), "shop")


def test_a_project(save):
    save(".env", "B=2 # für alle\n")
    save("app.env", "A=1\n# für alle\n")
    save("raw.env", "C=$3\n# für alle\n")
    keys = "    env_file: [app.env, {path: raw.env, format: raw}] # für alle\n    environment: [B]\n"
    (service,) = converted(save("compose.yaml", WEB + keys)).request.services
    assert sorted(service.task.container.env) == ["A=1", "B=2", "C=$3"]


def test_dockerignore(save, tmp_path):
    save(".dockerignore", "key\n# für alle\n")
    (tmp_path / "key").write_text("confidential")
    (tmp_path / "Dockerfile").write_text("FROM scratch")
    (build,) = converted(save("compose.yaml", WEB + "    build: .\n")).builds
    assert b"confidential" not in b"".join(BuildContext(build))


def test_settings_and_secrets(save):
    assert read_env_file(save("app.env", "A=1\n# für alle\nB=2\n")) == ["A=1", "B=2"]
    settings = {"config_file": save("c.toml", 'log_level = "debug" # für alle\n')}
    assert load_settings(DaemonSettings, "worker", settings).log_level == "debug"
    assert read_value(save("token", "abc\n"), 100) == "abc"
    assert read_passphrase(save("words", "correct horse \n"), is_new=True) == b"correct horse"


@pytest.mark.parametrize(
    ("encoding", "value", "line"),
    [("latin-1", "für", 2), ("utf-16-le", "x", 1), ("utf-16-be", "x", 1), ("utf-32", "für", 1)],
)
def test_another_encoding_is_refused_with_file_line_and_remedy(tmp_path, encoding, value, line):
    file = tmp_path / "saved"
    file.write_bytes(f"# a\r\nA={value}\r\n".encode(encoding))
    (tmp_path / "compose.yaml").write_text(f"{WEB}    env_file: saved\n")
    said = f"saved cannot be read: line {line} .*; save the file as UTF-8"
    with pytest.raises(ComposeError, match=said):
        converted(file)
    with pytest.raises(ComposeError, match=said):
        converted(tmp_path / "compose.yaml")
    with pytest.raises(ValueError, match=said):
        read_env_file(str(file))
    with pytest.raises(SettingsError, match=said):
        load_settings(DaemonSettings, "worker", {"config_file": file})


@pytest.mark.parametrize("value", ["für", "'für'", '"für"'])
def test_a_value_of_dot_env_that_is_not_text_is_refused_only_where_it_is_used(tmp_path, value):
    (tmp_path / ".env").write_bytes(f"A=1\nB={value}\nC=3\n".encode("latin-1"))
    file = tmp_path / "compose.yaml"
    file.write_text(WEB + "    environment: [A, C=$C]\n")
    assert sorted(converted(file).request.services[0].task.container.env) == ["A=1", "C=3"]
    for use in ("environment: [B]", "environment: [X=$B]", "env_file: .env"):
        file.write_text(f"{WEB}    {use}\n")
        with pytest.raises(ComposeError, match="line 2 is not UTF-8"):
            converted(file)


def test_utf_16_that_breaks_off_is_refused_at_its_line(tmp_path):
    (tmp_path / "compose.yaml").write_bytes(WEB.encode("utf-16") + b"\n")
    with pytest.raises(ComposeError, match="line 4 is not UTF-8"):
        converted(tmp_path / "compose.yaml")


def test_comments_may_be_latin_1_where_docker_takes_them(tmp_path):
    files = {
        ".env": "B=2 # für alle\n",
        "app.env": "# für alle\nA='1' # für alle\n",
        "raw.env": "# für alle\nC=3\n",
        ".dockerignore": "# für alle\nkey\n",
        "Dockerfile": "# für alle\r\nFROM base\r\n",
        "key": "confidential",
        "compose.yaml": WEB + "    build: .\n    env_file: [.env, app.env, {path: raw.env, format: raw}]\n",
    }
    for name, text in files.items():
        (tmp_path / name).write_bytes(text.encode("latin-1"))
    project = converted(tmp_path / "compose.yaml")
    assert sorted(project.request.services[0].task.container.env) == ["A=1", "B=2", "C=3"]
    assert read_env_file(str(tmp_path / "raw.env")) == ["C=3"]
    context = BuildContext(project.builds[0], {"base": "other"})
    assert context.recipe == b"# f\xfcr alle\r\nFROM other\r\n"
    assert b"confidential" not in b"".join(context)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be", "utf-32"])
def test_stored_secrets_open_in_each_of_their_forms(tmp_path, encoding):
    user = "jürgen:{SHA}" + "A" * 27 + "="
    assert parse_users(f"{user}\r\n".encode(encoding)) == [user]
    assert user_and_token("jürgen:token\r\n".encode(encoding)) == ("jürgen", "token")
    (tmp_path / "words").write_bytes("grüne Wörter\r\n\x1a".encode(encoding))
    assert read_passphrase(str(tmp_path / "words"), is_new=False) == "grüne Wörter".encode()


@pytest.mark.long
def test_a_backup_that_took_the_mark_for_a_part_of_its_passphrase_opens(tmp_path):
    passphrase = "correct horse".encode("utf-8-sig")
    (tmp_path / "words").write_bytes(passphrase + b"\r\n")
    (tmp_path / "backup").write_bytes(b"".join(write_backup(BackupHead(), [b"state"], passphrase)))
    assert run(["backup", "--check", "--passphrase-file", str(tmp_path / "words"), str(tmp_path / "backup")]) == 0


@pytest.mark.parametrize(
    ("lines", "said"),
    [
        ("\tuser: x", ":4: .* indented with a tab"),
        ("\u00a0   user: x", ":4:.* no-break space"),
        ("    user:\u00a0x\n    tty: true", ":4:.* no-break space"),
        ("    command:\n      -\u00a0x", ":5:.* no-break space"),
        ("    environment:\n      A\u200b: x", ":5:.* zero width space"),
        (f"    labels:\n      {'k' * 2000}: x", ":5: .* a key is longer than 1024"),
        ("    user: für\n\x1a", ":5: .* control character"),
    ],
    ids=lambda value: ascii(value[:20]),
)
def test_a_mistake_that_editors_hide_is_named(tmp_path, lines, said):
    (tmp_path / "compose.yaml").write_bytes(f"{WEB}{lines}\n".encode())
    with pytest.raises(ComposeError, match=said):
        converted(tmp_path / "compose.yaml")


@pytest.mark.parametrize(
    ("line", "said"),
    [
        (b"A=f\xfcr", "line 2 is not UTF-8"),
        (b"F\xfcR=1", "line 2 is not UTF-8"),
        (b"A='a\n# f\xfcr\n'", "line 3 is not UTF-8"),
        (b'A="a # f\xfcr"', "line 2 is not UTF-8"),
        (b"A\xc2\xa0=1", "2: .*no-break space"),
        (b"\x1a", "2: .*control character"),
    ],
)
def test_an_env_file_is_not_guessed_at(tmp_path, line, said):
    (tmp_path / "compose.yaml").write_text(WEB + "    environment: [A]\n")
    (tmp_path / ".env").write_bytes(b"\n" + line)
    with pytest.raises(ComposeError, match=f".env.*{said}"):
        converted(tmp_path / "compose.yaml")


@pytest.mark.parametrize("name", [".env", "app.env"])
def test_an_unset_variable_in_an_env_file_warns_once(tmp_path, name):
    (tmp_path / "compose.yaml").write_text(f"{WEB}    env_file: {name}\n")
    (tmp_path / name).write_text("A='$quoted'\nPASSWORD=pa$word\n")
    (warning,) = converted(tmp_path / "compose.yaml").warnings
    assert f"{name}:2: The variable word is not set" in warning
