"""manual.py PROGRAM VERSION SHARE: writes a program's man page and its bash and zsh completion below SHARE, all from its --help."""
import os
import re
import subprocess
import sys
import time
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

SERVER_SUMMARY = "etcd-compatible key-value store"
PROGRAMS = ["engram", "engramctl", "engramutl", "engram-keeper"]


@dataclass
class Flag:
    name: str  # --data-dir
    synopsis: str  # -d, --data-dir string
    text: str


@dataclass
class Command:
    words: list[str]  # below the program: ["drill", "run"]
    text: str
    usage: str
    flags: list[Flag]
    commands: list[Command] = field(default_factory=list)

    def walk(self) -> Iterator[Command]:
        yield self
        for command in self.commands:
            yield from command.walk()


def output_of(program: Path, *arguments: str) -> str:
    # Without the caller's ETCDCTL_ and similar variables, which the tools would act on.
    env = {name: value for name, value in os.environ.items() if not name.startswith(("ETCD", "ENGRAM"))}
    return subprocess.run([program, *arguments], env=env, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=True).stdout


def parse_tool_flags(text: str) -> list[Flag]:
    lines = re.findall(r"^ +((?:-\w, )?(--[\w-]+)(?: \S+)?)(?:  +(.*))?$", text, re.M)
    return [Flag(name, synopsis, explanation) for synopsis, name, explanation in lines if name != "--help"]


def read_tool(program: Path, words: list[str]) -> Command:
    """The help of one command of engramctl, engramutl or engram-keeper, and of all commands below it."""
    text, _, rest = output_of(program, *words, "--help").partition("Usage:\n")
    usage, _, rest = rest.partition("\n")
    listing, _, flags = rest.partition("\nFlags:\n")
    command = Command(words, text.strip(), usage.strip(), parse_tool_flags(flags if words else output_of(program, "options")))
    if usage.endswith("[command]"):
        names = re.findall(r"^  ([a-z][\w-]*) ", listing, re.M)
        names += [name for line in re.findall(r"^  [A-Z][^:\n]*: +(.*)", listing, re.M) for name in line.split(", ")]  # "More commands"
        command.commands = [read_tool(program, [*words, name]) for name in names if name != "help"]
    return command


def read_server(program: Path) -> Command:
    entries = re.findall(r"^  ((--[\w-]+).*)\n((?:    .*\n)+)", output_of(program, "--help"), re.M)
    flags = [Flag(name, synopsis, " ".join(text.split())) for synopsis, name, text in entries]
    text = f"{SERVER_SUMMARY}\n\nEach flag can also be given as an environment variable: --data-dir is ETCD_DATA_DIR."
    return Command([], text, f"{program.name} [flags]", flags)


def roff(text: str) -> str:
    """Escapes one line."""
    escaped = text.replace("\\", r"\e").replace("-", r"\-").replace("'", r"\(aq").replace("`", r"\(ga").replace('"', r"\(dq")
    return r"\&" + "".join(c if c.isascii() else f"\\[u{ord(c):04X}]" for c in escaped)


def roff_paragraphs(text: str) -> list[str]:
    lines = []
    for paragraph in filter(str.strip, text.split("\n\n")):
        body = [roff(line) for line in paragraph.strip("\n").splitlines()]
        preformatted = re.search(r"^\s", paragraph.strip("\n"), re.M)
        lines += [".PP", ".nf", *body, ".fi"] if preformatted else [".PP", *body]
    return lines


def roff_flags(flags: list[Flag]) -> list[str]:
    return [line for flag in flags for line in (".TP", rf"\fB{roff(flag.synopsis)}\fR", roff(flag.text))]


def man_page(name: str, version: str, root: Command) -> str:
    summary = root.text.splitlines()[0].rstrip(".")
    date = time.strftime("%Y-%m-%d", time.gmtime(int(os.environ.get("SOURCE_DATE_EPOCH", time.time()))))
    lines = [f'.TH {name.upper()} 1 {date} "Engram {version}" "Engram manual"', ".nh", ".ad l", ".SH NAME", f"{name} \\- {roff(summary)}"]
    lines += [".SH SYNOPSIS", roff(root.usage), ".SH DESCRIPTION", *roff_paragraphs(root.text)[1:], ".SH OPTIONS", *roff_flags(root.flags)]

    if root.commands:
        lines.append(".SH COMMANDS")
    for command in list(root.walk())[1:]:
        lines += [f".SS {roff(' '.join(command.words))}", rf"\fB{roff(command.usage)}\fR", *roff_paragraphs(command.text), *roff_flags(command.flags)]

    others = ", ".join(rf"\fB{roff(other)}\fR(1)" for other in PROGRAMS if other != name)
    lines += [".SH SEE ALSO", others, ".PP", "The manual is in share/engram/docs below the installation prefix, usually /usr."]
    return "\n".join(lines) + "\n"


def completion_body(root: Command, typed: str) -> str:
    """Shell code, valid in bash and zsh, that sets $subcommands and $flags for the words in `typed`."""
    commands = list(root.walk())
    lines = ["  local word command='' subcommands='' flags=''"]
    if root.commands:
        known = "|".join(f"'{'/'.join(['', *command.words])}'" for command in commands[1:])
        lines += [f"  for word in {typed}; do", f'    case "$command/$word" in {known}) command="$command/$word" ;; esac', "  done"]

    lines.append('  case "$command" in')
    for command in commands:
        # A command also takes the flags of the commands above it.
        flags = [flag.name for above in commands if command.words[: len(above.words)] == above.words for flag in above.flags]
        subcommands = " ".join(below.words[-1] for below in command.commands)
        lines.append(f"    '{'/'.join(['', *command.words])}') subcommands='{subcommands}' flags='{' '.join([*flags, '--help'])}' ;;")
    return "\n".join([*lines, "  esac"])


def bash_completion(name: str, root: Command) -> str:
    function = "_" + name.replace("-", "_")
    body = completion_body(root, '"${COMP_WORDS[@]:1:COMP_CWORD-1}"')
    return f"""# bash completion for {name}
{function}() {{
{body}
  word=${{COMP_WORDS[COMP_CWORD]}}
  [[ $word == -* ]] || flags=''
  mapfile -t COMPREPLY < <(compgen -W "$subcommands $flags" -- "$word")
}}
complete -o default -F {function} {name}
"""


def zsh_completion(name: str, root: Command) -> str:
    body = completion_body(root, '"${(@)words[2,CURRENT-1]}"')
    return f"""#compdef {name}
{body}
  [[ $PREFIX == -* ]] || flags=''
  compadd -- ${{=subcommands}} ${{=flags}} || _files
"""


def main() -> None:
    program, version, share = Path(sys.argv[1]), sys.argv[2], Path(sys.argv[3])
    name = program.name
    root = read_server(program) if name == "engram" else read_tool(program, [])
    if not root.flags or not (root.commands or name == "engram"):
        sys.exit(f"{program} --help: found no flags or no commands; adapt packaging/manual.py to its format")

    os.umask(0o022)
    for path, text in {
        f"man/man1/{name}.1": man_page(name, version, root),
        f"bash-completion/completions/{name}": bash_completion(name, root),
        f"zsh/site-functions/_{name}": zsh_completion(name, root),
    }.items():
        (share / path).parent.mkdir(parents=True, exist_ok=True)
        (share / path).write_text(text)


if __name__ == "__main__":
    main()
