# A suite is a sequence of steps. They report in the format of "go test", which .ci/compatibility counts.

# step COMMAND... runs one step. If the step fails, the suite prints its diagnostics and ends.
step() {
  local began=$SECONDS
  current_step=$*
  echo "=== RUN   $current_step"
  trap 'set +e; diagnose; echo "--- FAIL: $current_step"; exit 1' EXIT
  "$@"
  trap - EXIT
  echo "--- PASS: $current_step ($((SECONDS - began))s)"
}

fail() {
  echo "FAILED: $*" >&2
  exit 1
}

# await COMMAND... repeats a command until it succeeds, for up to five minutes.
# Bash ignores "set -e" in a condition, so a function that is passed here must chain its checks with &&.
await() {
  local deadline=$((SECONDS + 300))
  until "$@" >"$work/await.out" 2>&1; do
    if [ $SECONDS -ge $deadline ]; then
      tail -n 20 "$work/await.out"
      fail "timed out waiting for: $*"
    fi
    sleep 2
  done
}

# prints EXPECTED COMMAND... checks a command's output.
prints() {
  local expected=$1 actual
  shift
  actual=$("$@") || return
  if [ "$actual" != "$expected" ]; then
    echo "$* printed '$actual', want '$expected'"
    return 1
  fi
}
