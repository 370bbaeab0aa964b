# shellcheck shell=bash
# Runs the steps of scripts/test, records their results, and gives the verdict.

export PY_COLORS=0 GTEST_COLOR=no  # failures and skips are found by the start of their lines
logs=build/test-logs
results=$logs/results.txt
passed_before=
later_commit_note=
tested_commit=  # if set, results count only while the checkout is that commit, docs aside

lock_logs() {
  mkdir -p "$logs"
  exec 8<"$logs"
  flock --nonblock 8 || { echo "another scripts/test is writing to $logs: wait for it, or end it" >&2; exit 2; }
}

# lock_checkout --shared | --exclusive: a step that rebuilds the programs must not run beside one that uses them.
lock_checkout() {
  exec 7<build
  flock --nonblock "$1" 7 || { echo "waiting for another scripts/test in this checkout"; flock "$1" 7; }
}

# Also from a subshell.
abort_run() { kill -TERM $$; exit 1; }

# The verdict is read from this file, so a line that is lost ends the run.
record() { tee -a "$results" || { echo "FAILED  cannot write $results" >&2; abort_run; }; }

# Parents first, so that none starts its next step.
end_children() {
  local child
  for child in $(pgrep -P "$1"); do
    kill -STOP "$child" 2>/dev/null || continue
    end_children "$child"
    kill -TERM "$child" || continue
    kill -CONT "$child" || true
  done 2>/dev/null
}
trap 'end_children $$; exit 1' TERM HUP

# The tests that pytest, GoogleTest and our own runners report as skipped, one a line.
skipped_tests() { LC_ALL=C sed -nE 's/^(SKIPPED|skipped) +//p; s/^\[  SKIPPED \] (.*) \([0-9]+ ms\)$/\1/p'; }

# The lines of a failed step that name its failures and seeds, or else its last line. The results keep them, because a report outlives its logs.
# It also leaves this machine, so paths in the checkout become relative.
causes() {
  LC_ALL=C tr -c '[:print:]\n' ' ' | root=$PWD/ awk '
    { while (at = index($0, ENVIRON["root"])) $0 = substr($0, 1, at - 1) substr($0, at + length(ENVIRON["root"])); $0 = substr($0, 1, 400) }
    /^(FAILED|ERROR|REGRESSED|SUMMARY:|[A-Za-z]*Error:) |^\[  FAILED  \] .*ms\)|^--seed [0-9]+: / && ++failures <= 8 ||
      /^E  |: error: / && ++errors <= 4 ||
      /ENGRAM_(TEST_)?SEED=/ && !seen[$0]++ && ++seeds <= 4
    NF { last = $0 }
    END { if (!failures && last != "") print last }'
}

end_if_the_checkout_changed() {
  [ -n "$tested_commit" ] || return 0
  if ! git diff --quiet "$tested_commit" -- ':!docs' ':!*.md' || [ -n "$(git ls-files --others --exclude-standard src)" ]; then
    echo "FAILED  $1: the checkout is no longer $tested_commit; run long tests in a clone of their own" | record
    abort_run
  fi
}

# step NAME COMMAND...: runs it, keeps its output and records the result; exit status 77 means skipped. Fails if the command fails.
step() {
  local name=$1 began=$SECONDS rc=0 cpu log=$logs/$1.log
  shift
  ! grep -q "^ok      $name (" <<<"$passed_before" || { echo "ok      $name, in an earlier run"; return 0; }
  cpu=$(TIMEFORMAT='%0U + %0S'; { time "$@" >"$log" 2>&1 </dev/null 7<&- 8<&-; } 2>&1) || rc=$?
  end_if_the_checkout_changed "$name"
  case $rc in
    0) echo "ok      $name ($((SECONDS - began)) s, $((${cpu##*$'\n'})) s of CPU)$later_commit_note" ;;
    77) echo "skipped $name: $(tail -n 1 "$log")" ;;
    *)
      echo "FAILED  $name (exit $rc, $((SECONDS - began)) s); its output is in $log"
      causes <"$log" | sed "s|^|cause   $name: |"
      ;;
  esac | record
  [ $rc = 77 ] || skipped_tests <"$log" | sed "s|^|skipped $name: |" | record
  case $rc in
    0 | 77) ;;
    *) { grep -a '^FAILED \|^REGRESSED ' "$log"; tail -n 40 "$log"; } | sed 's/^/  | /'; return 1 ;;
  esac
}

# check NAME COMMAND...: a step that no later one depends on.
check() { step "$@" || true; }

# together FUNCTION...: runs the functions side by side. Most integration tests wait more than they compute, so builds fill the gaps.
together() {
  local lane pids=()
  for lane in "$@"; do
    "$lane" &
    pids+=($!)
  done
  wait_for_steps "${pids[@]}"
}

wait_for_steps() {
  local pid
  for pid in "$@"; do
    wait "$pid" || echo "FAILED  a group of steps ended early (exit $?)" | record
  done
}

finish() {
  local failed
  failed=$(grep -c '^FAILED' "$results" || true)
  echo "after $SECONDS s:"
  grep '^FAILED\|^cause\|^skipped\|^earlier' "$results" || true
  echo "$(grep -c '^ok' "$results") passed, $failed failed, $(grep -c '^skipped' "$results") skipped"
  exit $((failed > 0))
}
