# shellcheck shell=bash
# The report of scripts/test --all: one file of results for each part. It sets the variables of steps.sh.
# shellcheck disable=SC2034

# choose_report [COMMIT]: a step that runs on a later commit than its report's names that commit.
choose_report() {
  commit=$(git rev-parse --short=12 HEAD 2>/dev/null) && [ -z "$(git status --porcelain)" ] || commit=uncommitted
  [ "$commit" = uncommitted ] || tested_commit=$commit
  if [ $# -eq 1 ]; then
    [ -n "$tested_commit" ] || { echo "cannot continue the report of $1 with uncommitted changes: commit them first" >&2; exit 2; }
    commit=$(git rev-parse --short=12 "$1^{commit}")
    [ "$tested_commit" = "$commit" ] || later_commit_note=", at $tested_commit"
  fi
  report=build/test-logs/report-$commit
}

# With a checksum of what lists the steps, so that a part is opened again when it may have new ones.
end_line() { echo "end     $1 (list $({ git ls-files --stage scripts/test tests/runner/parts.sh; git ls-files 'tests/*.py'; } | cksum | cut -d ' ' -f 1))"; }
ran_to_its_end() { grep -qsxF "$(end_line "$1")" "$report/$1.txt"; }

# A step that was skipped as a whole is tried again, since what it lacked may be there now.
has_nothing_left() {
  ran_to_its_end "$1" && awk '$1 == "ok" { passed[$2 ":"] = 1 } $1 == "FAILED" || ($1 == "skipped" && !($2 in passed)) { exit 1 }' "$report/$1.txt"
}

# What a part keeps of its earlier runs. Builds and downloads run again, because their files may be gone.
kept_results() {
  awk '
    $1 == "ok" && $2 !~ /^(build|fetch|install|python)-/ { passed[$2 ":"] = 1; print }
    $1 == "skipped" && $2 in passed
    $1 == "FAILED" || $1 == "cause" { print "earlier " $0 }
    $1 == "earlier"' "$1"
}

# run_part NAME [again]: runs the steps of the function part_NAME that have not passed; with `again`, all of them if none is left.
# It ends at a failed `step`, and goes on after a failed `check`.
run_part() {
  logs=$report/$1 results=$report/$1.txt passed_before=
  lock_logs
  if [ "$commit" != uncommitted ] && [ -e "$results" ]; then
    if ! has_nothing_left "$1"; then
      passed_before=$(kept_results "$results")
    elif [ $# -eq 1 ]; then
      echo "ok      part $1, in an earlier run"
      return
    fi
  fi
  printf '%s' "${passed_before:+$passed_before$'\n'}" >"$results.new"
  mv "$results.new" "$results"
  if [ "$1" = checkout ]; then lock_checkout --exclusive; else lock_checkout --shared; fi
  together "part_${1//-/_}"
  end_line "$1" | record
}

# join_report PART...: the results of all parts become the run's.
join_report() {
  local part
  results=$report.txt
  for part in "$@"; do
    [ ! -e "$report/$part.txt" ] || cat "$report/$part.txt"
    ran_to_its_end "$part" || echo "FAILED  part $part has not run to its end"
  done >"$results"
  echo "the report is in $results"
}
