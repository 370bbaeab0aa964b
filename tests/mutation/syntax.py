"""The statements of a C++ file, and its mutants. Pure functions."""
import re
from dataclasses import dataclass

import tree_sitter
import tree_sitter_cpp

OPERATORS = {"==": "!=", "!=": "==", "<": "<=", "<=": "<", ">": ">=", ">=": ">", "&&": "||", "||": "&&"}
JUMPS = ("break_statement", "continue_statement")
# No test should depend on these.
NOT_MUTATED = re.compile(rb"(LOG_[A-Z]+|CHECK(_OP)?|static_assert)\(|(static |if )?constexpr ")
SWITCH = b"""#include <cstdlib>
#define MUTANT(n) ([] { static const char* const on = std::getenv("ENGRAM_MUTANT"); return on != nullptr && std::atoi(on) == n; }())
#line 1
"""


@dataclass(frozen=True)
class Mutant:
    file: str
    position: tuple[int, int]
    start: int
    end: int
    old: str
    new: str | None  # None: the statement is deleted
    repeats: int  # of `old` before it in the file

    @property
    def identity(self):
        return f"{self.file} {self.old} {self.new} {self.repeats}"

    def __str__(self):
        return " ".join(f"{self.file}:{self.position[0]}: {self.old} => {self.new or '(deleted)'}".split())


def nodes(source):
    """Those inside functions."""
    def below(node, inside):
        if NOT_MUTATED.match(source, node.start_byte):
            return
        if inside:
            yield node
        for child in node.named_children:
            yield from below(child, inside or node.type == "compound_statement")
    # The parser knows no macro with a declaration as its argument.
    plain = re.sub(rb"(?<=ASSIGN_OR_RETURN\()(?:[^,<]|<[^;(]*?>)*,", lambda found: re.sub(rb"[^\n]", b" ", found[0]), source)
    return below(tree_sitter.Parser(tree_sitter.Language(tree_sitter_cpp.language())).parse(plain).root_node, False)


def position_of(node):
    """Its line and column, from 1."""
    return node.start_point[0] + 1, node.start_point[1] + 1


def statements(source):
    return [position_of(node) for node in nodes(source) if node.type in ("expression_statement", "return_statement", *JUMPS)]


def mutants(file, source):
    def text(node):
        return source[node.start_byte:node.end_byte].decode()

    def mutant(node, new):
        return Mutant(file, position_of(node), node.start_byte, node.end_byte, text(node), new, source.count(text(node).encode(), 0, node.start_byte))

    for node in nodes(source):
        part = node.child_by_field_name
        if node.type == "binary_expression" and part("operator").type in OPERATORS:
            yield mutant(node, f"({text(part('left'))}) {OPERATORS[part('operator').type]} ({text(part('right'))})")
        elif node.type in ("if_statement", "conditional_expression"):
            condition = part("condition").child_by_field_name("value") or part("condition")
            operator = condition.child_by_field_name("operator")
            if condition.type != "declaration" and not (operator and operator.type in ("==", "!=")):
                yield mutant(condition, f"!({text(condition)})")
        elif node.type in ("true", "false"):
            yield mutant(node, "false" if node.type == "true" else "true")
        elif node.type in ("expression_statement", *JUMPS) and not text(node).startswith(("ASSIGN_OR_RETURN", ";")):
            yield mutant(node, None)


def with_switches(source, numbered):
    """One source for all these mutants, so that it is compiled once. ENGRAM_MUTANT turns one on by its number."""
    insertions = []  # sorted by position, and so that nested mutants stay nested
    for number, mutant in numbered.items():
        before, after = (f"(MUTANT({number}) ? ({mutant.new}) : static_cast<bool>(", "))") if mutant.new else (f"{{ if (!MUTANT({number})) ", " }")
        insertions += [(mutant.start, 1, -mutant.end, before), (mutant.end, 0, -mutant.start, after)]
    for position, _, _, text in sorted(insertions, reverse=True):
        source = source[:position] + text.encode() + source[position:]
    return SWITCH + source
