# Follows the Kubernetes section of docs/operations/install.md, and runs the tutorial's app with the manifest of production.md.

source .ci/containers/kubernetes-node.sh

run_suite() {
  step start_kubernetes
  step start_brokers
  step create_topic
  step check_missing_zone
  step start_app
  step under_load restart_brokers_in_zone
  step under_load replace_volume 1
  step under_load replace_volume 2
  step under_load replace_volume 3
  step sell_and_check_revenue
  step restart_app
}

client() { leat "$@" --bootstrap leat:9092; }

diagnose() {
  local pod
  kubectl get pods,pvc --output wide
  kubectl events --types Warning | tail -n 10
  for pod in $(kubectl get pods --output name); do
    kubectl logs --prefix --tail 12 "$pod"
  done
}

# apply_manifest FILE IMAGE applies a shipped manifest. Apart from the image, it changes only what one small node
# can't satisfy: the anti-affinity and the resource requests.
apply_manifest() {
  kubectl create --dry-run=client --filename "$1" --output json |
    jq --arg image "localhost/$2:latest" '
      (select(.kind == "StatefulSet") | .spec.template.spec) |= (
        del(.affinity)
        | .containers[0].image = $image
        | .containers[0].imagePullPolicy = "Never"
        | .containers[0].resources.requests = {cpu: "10m", memory: "64Mi"}
      )' |
    kubectl apply --filename -
}

await_rollout() { kubectl rollout status statefulset "$1" --timeout 10m; }

start_brokers() {
  load_image leat .
  add_volumes 3
  leat cert gossip-key create "$work/gossip.key"
  kubectl create secret generic leat --from-file="$work/gossip.key" --from-literal=broker.properties=
  apply_manifest docs/operations/kubernetes.yaml leat
  await_rollout leat
  kubectl exec leat-1 -- leat cluster brokers
}

# The node has no zone yet. The brokers work without a rack, and say so.
check_missing_zone() {
  kubectl logs leat-1 | grep 'broker.rack is empty'
}

count_brokers_in_rack() { client cluster brokers | grep --count --word-regexp "$1"; }

restart_brokers_in_zone() {
  kubectl label node node topology.kubernetes.io/zone=north
  kubectl rollout restart statefulset leat
  await_rollout leat
  await prints 3 count_brokers_in_rack north
}

discard_volume() {
  add_volumes 1
  kubectl delete pvc "data-leat-$1" --wait=false
  kubectl delete pod "leat-$1"
  await kubectl wait --for condition=Ready "pod/leat-$1" --timeout 10s
}

latte_price=400
cups_sold=0

start_app() {
  client topic create sales bad-sales large-sales cups-per-minute --partitions 4
  client topic create prices cups revenue --partitions 4 --config cleanup.policy=compact
  echo "latte:$latte_price" | client produce prices --key-separator :
  prepare_app
  deploy_app cafe
  sell_and_check_revenue
}

# prepare_app creates what the app's manifest refers to.
prepare_app() {
  add_volumes 2
  kubectl create secret generic orders \
    --from-literal=client.properties=bootstrap.servers=leat:9092 --from-literal=query-token="$(openssl rand -hex 16)"
}

# deploy_app NAME rolls out a program that build_app has prepared.
deploy_app() {
  load_image "$1" "$work/apps/$1"
  apply_manifest docs/operations/app/kubernetes.yaml "$1"
  await_rollout orders
}

restart_pods() {
  kubectl rollout restart statefulset orders
  await_rollout orders
}

restart_app() {
  restart_pods
  sell_and_check_revenue
}

# sell_and_check_revenue writes more sales, and waits until both of the app's pods report the exact total.
sell_and_check_revenue() {
  local cups=1000
  for _ in $(seq $cups); do
    echo 'latte:{"shop":"harbor","cups":1}'
  done | client produce sales --key-separator :
  cups_sold=$((cups_sold + cups))
  await prints $((cups_sold * latte_price)) revenue_at orders-0
  await prints $((cups_sold * latte_price)) revenue_at orders-1
}

revenue_at() {
  local address
  address=$(kubectl get pod "$1" --output 'jsonpath={.status.podIP}') &&
    curl --silent --show-error --max-time 20 "http://$address:8080/revenue/harbor"
}
