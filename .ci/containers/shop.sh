# Takes four pods of the ticket shop through deploys that succeed, are refused, are undone and crash. The scenario and its checks
# are TestRolloutsOnKubernetes in examples/tickets. That test's binary is also the pods' program.

source .ci/containers/kubernetes.sh

run_suite() {
  step start_kubernetes
  step prepare_shop
  step roll_shop Deployment
  step roll_shop StatefulSet
}

prepare_shop() {
  compgen -G '/usr/lib/postgresql/*/bin/initdb' || fail "PostgreSQL is missing: install it"
  load_image shop "$work/apps/shop"
  add_volumes 4
  kubectl create secret generic orders \
    --from-literal=client.properties="bootstrap.servers=$node_address:9092" --from-literal=query-token="$(openssl rand -hex 16)"
}

# roll_shop KIND runs the test with a workload of that kind.
roll_shop() {
  shop_manifest "$1" | kubectl create --filename -
  LEAT_TEST_WORKLOAD=$1/orders LEAT_TEST_NODE=$node_address "$work/apps/shop/app" -test.v -test.run '^TestRolloutsOnKubernetes$'
  kubectl delete "$1/orders"
  kubectl delete replicasets,pods --all --grace-period 1
}

# shop_manifest KIND adapts the shipped manifest. The StatefulSet gets the policy under which an unready pod stalls a rollout.
shop_manifest() {
  kubectl create --dry-run=client --filename docs/operations/app/kubernetes.yaml --output json |
    jq --arg kind "$1" '
      select(.kind == "StatefulSet")
      | .kind = $kind
      | .spec.replicas = 0
      | .spec.template.spec.containers[0] |= (
        .image = "localhost/shop:latest"
        | .imagePullPolicy = "Never"
        | .resources.requests = {cpu: "10m", memory: "64Mi"}
        | .args += ["--create-topics=true", "--console="]
      )
      | if $kind == "StatefulSet" then
        .spec.podManagementPolicy = "OrderedReady"
      else
        del(.spec.serviceName, .spec.podManagementPolicy, .spec.volumeClaimTemplates)
        | .spec.template.spec.volumes += [{name: "data", emptyDir: {}}]
      end'
}
