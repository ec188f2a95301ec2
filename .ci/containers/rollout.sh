# Rolls out a version of the app "balances" that rebuilds its table, while payments keep arriving.

source .ci/containers/kubernetes.sh

# The table has a row for each of the past accounts. The load goes to a few live accounts, which cover all partitions.
past_accounts=200000
live_accounts=20
# A rebuild may pause the output for this much longer than a rolling restart does.
allowed_pause_ms=10000

run_suite() {
  step start_kubernetes
  step start_brokers
  step start_balances
  step restart_under_load
  step rebuild_under_load
}

start_balances() {
  await prints 3 count_voters
  client topic create payments receipts --partitions 4
  client topic create balances --partitions 4 --config cleanup.policy=compact
  seq $((2 * past_accounts)) | as_payments past "$past_accounts" | pay
  prepare_app
  deploy_app balances-1
  await has_exact_results .cents
}

restart_under_load() {
  while_paying restart_pods
  await has_exact_results .cents
  restart_pause_ms=$(longest_pause_ms)
  echo "the restart paused the output for $restart_pause_ms ms"
}

rebuild_under_load() {
  local pause_ms
  while_paying deploy_app balances-2
  await has_exact_results '.cents - .fee'
  prints '0 0' kubectl get pods orders-0 orders-1 --output 'jsonpath={..restartCount}'
  pause_ms=$(longest_pause_ms)
  echo "the rebuild paused the output for $pause_ms ms; the results of all $(wc -l <"$work/paid") payments are exact"
  [ $((pause_ms - restart_pause_ms)) -lt $allowed_pause_ms ] || fail "the pause exceeds the restart's by $allowed_pause_ms ms or more"
}

# as_payments PREFIX ACCOUNTS turns numbers into payments. Two thirds of the accounts pay fees.
as_payments() {
  jq --unbuffered --raw-output --arg prefix "$1" --argjson accounts "$2" '
    (. % $accounts) as $account
    | "\(.):\({id: ., account: "\($prefix)-\($account)", cents: (100 + . % 997), fee: ($account % 3)})"'
}

pay() { tee --append "$work/paid" | client produce payments --key-separator : --timeout 2m; }

# while_paying COMMAND... runs a command under load, and records in the file "arrivals" when each live balance arrives.
while_paying() {
  local first producer consumer
  first=$(($(wc -l <"$work/paid") + 1))
  rm -f "$work/stop"
  : >"$work/arrivals"
  leat consume balances --bootstrap leat:9092 --from end > >(record_arrivals) &
  consumer=$!
  count_from "$first" 200 | as_payments live $live_accounts | pay &
  producer=$!
  await_live_balances
  "$@"
  await_live_balances
  touch "$work/stop"
  wait $producer || fail "the producer has failed"
  kill $consumer
}

# record_arrivals writes lines with the time in seconds, the account and its number of payments.
record_arrivals() {
  grep --line-buffered live- | jq --unbuffered --raw-output '"\(now) \(.account) \(.payments)"' >>"$work/arrivals"
}

# await_live_balances waits until each live account has a result for a payment made after this call.
await_live_balances() {
  local made=$((($(wc -l <"$work/paid") - 2 * past_accounts) / live_accounts + 1))
  await prints $live_accounts awk -v made=$made '$3 > made && !seen[$2]++ { n++ } END { print n }' "$work/arrivals"
}

# longest_pause_ms prints the longest time that any live account has waited for its next result. A correction doesn't end a
# pause, because it includes no new payment.
longest_pause_ms() {
  awk '
    $3 > payments[$2] {
      if ($2 in arrived && $1 - arrived[$2] > longest) longest = $1 - arrived[$2]
      arrived[$2] = $1
      payments[$2] = $3
    }
    END { printf "%d\n", 1000 * longest }' "$work/arrivals"
}

# has_exact_results AMOUNT checks that each payment has one receipt, and that each balance is the sum of a jq expression.
has_exact_results() {
  client consume receipts --until-end | sort --numeric-sort | cmp - <(cut -d : -f 1 "$work/paid") &&
    latest_balances | cmp - <(expected_balances "$1")
}

latest_balances() {
  client consume balances --until-end | jq --raw-output '"\(.account) \(.payments) \(.cents)"' |
    awk '{ latest[$1] = $0 } END { for (account in latest) print latest[account] }' | sort
}

expected_balances() {
  cut -d : -f 2- "$work/paid" | jq --raw-output "\"\(.account) \($1)\"" |
    awk '{ payments[$1]++; cents[$1] += $2 } END { for (account in cents) print account, payments[account], cents[account] }' | sort
}
