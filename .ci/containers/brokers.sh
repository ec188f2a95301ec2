# Checks for a three-broker cluster. A suite that uses them must define:
#
#   client ARGUMENTS...   runs the leat command against the cluster
#   discard_volume NODE   deletes a broker's volume, and starts the broker with an empty one

# The topic doesn't choose a replication factor, so the later steps depend on the cluster's defaults.
create_topic() {
  await prints 3 count_voters
  client topic create numbers --partitions 6
  await all_in_sync
  : >"$work/written"
}

all_in_sync() {
  client topic list --json | jq --exit-status '[.[].partitions[].isr | length] | unique == [3]'
}

# voters prints the node ID and the directory ID of each voter.
voters() {
  client cluster quorum describe | awk '$1 ~ /^[0-9]+$/ && ($2 == "leader" || $2 == "voter") { print $1, $3 }'
}

count_voters() { voters | wc -l; }

count_records() { client consume numbers --until-end | wc -l; }

has_more_records_than() { [ "$(count_records)" -gt "$1" ]; }

# count_from NUMBER BATCH prints consecutive numbers, five batches a second, until the file "stop" appears.
count_from() {
  local number=$1
  until [ -e "$work/stop" ]; do
    seq "$number" $((number + $2 - 1))
    number=$((number + $2))
    sleep 0.2
  done
}

# under_load COMMAND... runs a command while a producer writes. Every write must succeed.
under_load() {
  local before producer
  before=$(wc -l <"$work/written")
  rm -f "$work/stop"
  count_from "$before" 20 | tee --append "$work/written" | client produce numbers --timeout 2m &
  producer=$!
  await has_more_records_than "$before"
  "$@"
  touch "$work/stop"
  wait $producer || fail "the producer has failed"
  check_records
}

read_records() { client consume numbers --until-end | sort --numeric-sort >"$work/read"; }

# check_records checks that the topic has each record that was ever written, exactly once.
check_records() {
  await all_in_sync
  await read_records
  cmp "$work/written" "$work/read" || fail "records are missing or duplicated"
  echo "all $(wc -l <"$work/read") records are there"
}

# replace_volume NODE gives a broker an empty volume. The broker must regain its vote and its replicas by itself.
replace_volume() {
  local old_voter
  old_voter=$(voters | grep "^$1 ")
  discard_volume "$1"
  await voter_is_replaced "$old_voter"
  await all_in_sync
}

voter_is_replaced() {
  local now
  now=$(voters) && [ "$(wc -l <<<"$now")" = 3 ] && [[ $now != *"$1"* ]]
}
