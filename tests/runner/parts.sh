# shellcheck shell=bash
# The parts of scripts/test --all, in their order. Each builds what it needs, with the functions and lists of scripts/test.
# shellcheck disable=SC2034,SC2154

parts=(basic slow conditions long-run lab interop conformance asan tsan simulation analysis fuzz arm64 checkout)

need_programs() {
  step build-programs build release integration_programs "$@"
  fetch_tools
}

need_earlier_releases() {
  local release
  for release in "$@"; do
    step "fetch-release-$release" compiling scripts/build-release "$release"
  done
}

# each file|test JOBS PATH FLAG...: a step for each file or each test of pytest, JOBS at a time, so that an interruption or a failure does not
# cost hours.
each() {
  local unit=$1 jobs=$2 path=$3 id i pids=()
  shift 3
  step python-list run_pytest --collect-only -q "$@" "$path" || return 0
  while read -r id; do
    # A step's status is collected as it ends, because bash forgets it when the process id is used again.
    while [ ${#pids[@]} -ge "$jobs" ]; do
      sleep 0.2
      for i in "${!pids[@]}"; do
        kill -0 "${pids[i]}" 2>/dev/null || { wait_for_steps "${pids[i]}"; unset 'pids[i]'; }
      done
    done
    check "$(step_name_of "$id")" run_pytest "$@" "$id" &
    pids+=($!)
  done < <(grep '^tests/.*\.py::' "$logs/python-list.log" | if [ "$unit" = file ]; then cut -d : -f 1 | uniq; else cat; fi)
  wait_for_steps "${pids[@]}"
}

step_name_of() { sed -E 's,^tests/|\btest_|\.py\b|]$,,g; s/[^[:alnum:]_]+/-/g' <<<"$1"; }

# What CI runs on the release build, at full length, and the other unit tests.
part_basic() {
  need_programs all
  need_earlier_releases 7bbe8a13
  together server_tests unit_tests
  together keeper_tests_then_outside python_tests
  KEEPER_TEST_ALL=1 check keeper-journeys run_pytest "$journeys"
  simulations
  check unit-release run_ctest release -L unit -E "$(exactly "${release_tests[@]}")"
}

# Some of these write gigabytes, for which memory has no room.
part_slow() {
  need_programs member_test
  need_earlier_releases e091f35 4f92a9c7 7bbe8a13
  install_browser
  TMPDIR=/var/tmp each file 1 tests --numprocesses 3 -m "slow and not browser and not scenario" "${ordinary_tests[@]}" --ignore tests/conditions
}

part_conditions() {
  local -x TMPDIR=/var/tmp
  need_programs
  need_earlier_releases 7bbe8a13
  ENGRAM_POWER_CUTS=25 check power-cuts run_pytest --numprocesses 2 tests/conditions/test_power_cuts.py
  each test 2 tests/conditions/test_events.py
}

part_long_run() {
  need_programs
  TMPDIR=/var/tmp ENGRAM_LONG_RUN_MINUTES=120 check long-run run_pytest -s tests/conditions/test_long_run.py
}

part_lab() {
  need_programs
  need_earlier_releases e091f35 7bbe8a13
  each test 1 tests/lab -s --ignore tests/lab/test_chart_releases.py
  each file 1 tests/lab/test_chart_releases.py -s # its tests share one lab
}

part_interop() {
  local etcd_bin
  need_programs
  if ! etcd_bin=$(fetch --path etcd); then
    echo "skipped the tools, clients and Kubernetes: no etcd to compare with" | record
    return
  fi
  check engramctl-compare tests/interop/ctl_compare --engramctl build/bin/engramctl --etcd-bin "$etcd_bin"
  check engramutl-compare tests/interop/utl_compare --engramutl build/bin/engramutl --engram build/bin/engram --etcd-bin "$etcd_bin"
  ENGRAM_ROBUSTNESS_MINUTES=30 ENGRAM_SOAK_MINUTES=30 ENGRAM_KUBE_STORAGE_RUNS=10 each test 1 tests/interop/clusters -s
  check clients tests/interop/clients/run-on-engram
  check kube tests/interop/kube/run build/bin/engram
  check kube-drill tests/interop/kube/drill
  check kube-recovery tests/interop/kube/recovery "$etcd_bin/etcd"
  check kube-recovery-engram tests/interop/kube/recovery build/bin/engram
  check kube-disaster tests/interop/kube/control-plane-disaster build/bin/engram --nodes 20 --deployments 4 --replicas 50
}

part_conformance() {
  need_programs
  step fetch-suites fetch etcd-tests
  check conformance-e2e tests/conformance/run --suite e2e --latency-tests skip --logs "$logs/e2e"
  check conformance-common tests/conformance/run --suite common --logs "$logs/common"
  ETCD_ENGRAM_AUTOPILOT=true check conformance-autopilot tests/conformance/run --latency-tests skip --logs "$logs/autopilot"
  check conformance-latency tests/conformance/run --latency-tests only --logs "$logs/latency"
}

part_asan() {
  local name file
  need_programs
  step build-asan build asan
  step build-asan-list ctest --test-dir build/asan -N
  while read -r name; do
    check "asan-$name" run_ctest asan -R "$(exactly "$name")"
  done < <(sed -n 's/^ *Test *#[0-9]*: //p' "$logs/build-asan-list.log")
  check servers-asan tests/integration/sanitized asan "${without_keeper[@]}"
  while read -r file; do
    check "asan-$(step_name_of "$file")" tests/integration/sanitized asan --numprocesses 3 -m "scenario and not slow" "$file"
  done < <(grep -l '^@scenario' tests/integration/keeper/test_*.py)
}

part_tsan() {
  local unit=("${threaded[@]}" mvcc_test lease_test auth_test stores_test depot_test member_test)
  local scenarios="journey_plain or r59 or a_full_pauses or a_store_that_is_down or a_slow_store or rolled_up_segments or a_drill"
  need_programs
  step build-tsan build tsan "${unit[@]}" engram engram-keeper
  # The tests of roll-ups have one thread, and their sweeps would take longer than all the rest.
  GTEST_FILTER='-RollUpTest.*:OthersTest.*' check unit-tsan run_under_tsan "${unit[@]}"
  check servers-tsan tests/integration/sanitized tsan tests/integration/server/test_{process,cluster}.py
  check keeper-tsan tests/integration/sanitized tsan --numprocesses 3 -m "scenario and not slow" -k "$scenarios" tests/integration/keeper
}

# simulate NAME SEEDS PROGRAM FLAG...: a step for each tenth of the seeds. The highest come first, because they run least often.
simulate() {
  local first tenth=$(($2 / 10))
  for first in $(seq 1 "$tenth" "$2" | tac); do
    check "$1-from-$first" nice -n 19 "build/release/bin/$3" "${@:4}" --seed "$first" --seeds "$tenth" --jobs 2
  done
}

# The next two have no time limits, so they yield to a part that runs beside them.
part_simulation() {
  step build-simulators build release engram_sim keeper_sim keeper_sequences_test
  ENGRAM_SEEDS=2000 check keeper-sequences nice -n 19 build/release/bin/keeper_sequences_test
  simulate keeper-simulation-wide 5000 keeper_sim --wide
  simulate keeper-simulation 5000 keeper_sim
  simulate keeper-simulation-offsite 1000 keeper_sim --offsite
  simulate keeper-simulation-reverts 10000 keeper_sim --reverts
  simulate simulation 20000 engram_sim
  simulate simulation-autopilot 20000 engram_sim --autopilot
  simulate simulation-pods 5000 engram_sim --pods
}

part_analysis() {
  need_programs
  lint
  check clang-tidy compiling scripts/clang-tidy
  check build-without-unity build debug
}

part_fuzz() {
  step build-fuzz build fuzz fuzz_targets
  check fuzz scripts/fuzz 300
}

build_arm64() { scripts/sysroot && build arm64 engram engramctl engramutl engram-keeper {base,wal,bolt,mvcc,snapshot}_test; }

part_arm64() {
  need_programs
  step build-arm64 build_arm64
  check arm64 run_pytest tests/packaging/test_arm64.py
}

part_checkout() {
  need_programs
  check checkout-commands run_pytest -k "$needs_checkout"
}
