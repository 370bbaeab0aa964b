"""Branch coverage, and the statements that no test runs. Each of those needs a reason in not-run.txt."""
from collections import Counter

import profiles
import syntax
from instrumented import HERE, ROOT

PASSES_ON = ("RETURN_IF_ERROR", "ASSIGN_OR_RETURN")


def listed(file):
    """The texts of the listed lines. They are indented, below their reason."""
    entries = (line.strip().partition(": ") for line in (HERE / "not-run.txt").read_text().splitlines() if line.startswith(" "))
    return Counter(text for name, _, text in entries if name == file)


def lines_not_run(source, report):
    """Those with a statement that has never run, or with a macro that has never passed an error on."""
    found = {position[0] for position in syntax.statements(source) if not profiles.has_run(report, position)}
    lines = source.decode().splitlines()
    for macro in report["expansions"]:
        line, column = macro["source_region"][:2]
        # The macro's own branch comes after those of its argument.
        if lines[line - 1].startswith(PASSES_ON, column - 1) and max(macro["branches"])[4] == 0:
            found.add(line)
    return sorted(found)


def check(file, report, verbose):
    """Returns whether each line that is not run is listed."""
    source = (ROOT / file).read_bytes()
    lines, reasons, complete = source.decode().splitlines(), listed(file), True
    not_run, summary = lines_not_run(source, report), report["summary"]["branches"]
    print(f"{file}: {summary['covered']} of {summary['count']} branches, {len(not_run)} lines not run")
    for line in not_run:
        text = lines[line - 1].strip()
        reasons[text] -= 1
        if reasons[text] < 0:
            print(f"  {line}: not run and not listed: {text}")
            complete = False
    for text in +reasons:
        print(f"  listed, but run or gone: {text}")
    for line, column, last_line, last_column, true, false, *_ in sorted(report["branches"]) if verbose else ():
        if (true > 0) != (false > 0) and line not in not_run:
            print(f"  {line}: never {'false' if true else 'true'}: {lines[line - 1][column - 1:last_column - 1 if line == last_line else None]}")
    return complete
