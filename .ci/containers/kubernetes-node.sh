# Starts a Kubernetes cluster with one real node, whose name is "node". There is no kube-proxy, so only headless services work.
# Nothing outside the sandbox can reach the cluster, which is why it does without proper certificates.

node_address=10.88.0.1
kube=$work/kubernetes

start_kubernetes() {
  mkdir "$kube"
  export KUBECONFIG=$kube/kubeconfig KUBECACHEDIR=$kube/cache
  create_network
  start_containerd
  start_control_plane
  start_kubelet
  start_dns
  kubectl label namespace default pod-security.kubernetes.io/enforce=restricted
  await kubectl wait --for condition=Ready node/node --timeout 1s
  await kubectl get serviceaccount default
}

# daemon PROGRAM ARGUMENTS... starts a program that runs until the suite ends.
daemon() { "$@" >"/var/log/$1.log" 2>&1 & }

create_network() {
  hostname node
  echo "$node_address node" >>/etc/hosts
  ip link add cni0 type bridge
  ip link set cni0 address 02:00:00:00:00:01 # otherwise the bridge's address changes when pods come and go
  ip address add $node_address/16 dev cni0
  ip link set cni0 up
  ip route add default dev cni0
  mkdir -p /etc/cni/net.d
  cat >/etc/cni/net.d/00-pods.conflist <<END
{
  "cniVersion": "1.0.0",
  "name": "pods",
  "plugins": [{
    "type": "bridge",
    "bridge": "cni0",
    "isGateway": true,
    "ipam": {"type": "host-local", "subnet": "10.88.0.0/16", "routes": [{"dst": "0.0.0.0/0"}]}
  }]
}
END
}

start_containerd() {
  mount --make-rshared /var/lib
  cat >"$kube/containerd.toml" <<END
version = 2
disabled_plugins = ["io.containerd.internal.v1.opt"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "localhost/pause:latest"
disable_cgroup = true
disable_apparmor = true
restrict_oom_score_adj = true
cni.bin_dir = "$debian/usr/lib/cni"
[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
runtime_type = "io.containerd.runc.v2"
options.BinaryName = "$work/bin/crun"
END
  daemon containerd --config "$kube/containerd.toml"
  await ctr version

  # Every pod has an idle container that holds its namespaces. Its image would normally come from a registry.
  mkdir "$kube/pause"
  cp "$debian/usr/bin/catatonit" "$kube/pause"
  printf '%s\n' 'FROM scratch' 'COPY catatonit /' 'ENTRYPOINT ["/catatonit", "-P"]' >"$kube/pause/Dockerfile"
  load_image pause "$kube/pause"
}

# load_image NAME DIRECTORY builds the image localhost/NAME, and makes it available to pods.
load_image() {
  build_image "$1" "$2"
  podman save --quiet "$1" | ctr --namespace k8s.io images import -
}

start_control_plane() {
  local token key=$kube/service-accounts.key
  token=$(openssl rand -hex 16)
  echo "$token,admin,1,system:masters" >"$kube/tokens.csv"
  openssl genrsa -out "$key" 2048
  kubectl config set-cluster sandbox --server https://127.0.0.1:6443 --insecure-skip-tls-verify
  kubectl config set-credentials admin --token "$token"
  kubectl config set-context sandbox --cluster sandbox --user admin
  kubectl config use-context sandbox

  daemon etcd --data-dir /run/etcd
  # The feature gate copies a node's zone to its pods. It is on by default from Kubernetes 1.35.
  daemon kube-apiserver --feature-gates PodTopologyLabelsAdmission=true \
    --etcd-servers http://127.0.0.1:2379 --cert-dir "$kube/certs" --token-auth-file "$kube/tokens.csv" \
    --advertise-address $node_address --service-cluster-ip-range 10.96.0.0/24 --kubelet-preferred-address-types InternalIP \
    --service-account-key-file "$key" --service-account-signing-key-file "$key" --service-account-issuer https://sandbox
  await kubectl get --raw /readyz
  daemon kube-controller-manager --kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0 \
    --service-account-private-key-file "$key" --node-monitor-grace-period 10m --flex-volume-plugin-dir /var/lib/volume-plugins \
    --controllers deployment,replicaset,statefulset,serviceaccount,endpointslice,persistentvolume-binder,pvc-protection,pv-protection,disruption,nodelifecycle
  daemon kube-scheduler --kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0
}

# pretend_sysctl NAME VALUE fakes a kernel setting inside the sandbox, without changing it on the host.
pretend_sysctl() {
  local file=/run/sysctl-${1##*/}
  if [ -e "/proc/sys/$1" ]; then
    echo "$2" >"$file"
    mount --bind "$file" "/proc/sys/$1"
  fi
}

start_kubelet() {
  # The kubelet refuses to start with other values.
  pretend_sysctl vm/overcommit_memory 1
  pretend_sysctl vm/panic_on_oom 0
  pretend_sysctl kernel/panic 10
  pretend_sysctl kernel/panic_on_oops 1
  pretend_sysctl kernel/keys/root_maxkeys 1000000
  pretend_sysctl kernel/keys/root_maxbytes 25000000
  cat >"$kube/kubelet.yaml" <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
clusterDNS: [$node_address]
clusterDomain: cluster.local
resolvConf: ""
# Leave the machine alone.
cgroupsPerQOS: false
enforceNodeAllocatable: []
protectKernelDefaults: true
oomScoreAdj: $(cat /proc/self/oom_score_adj)
makeIPTablesUtilChains: false
volumePluginDir: /var/lib/volume-plugins
# Keep pods and images even if the machine is short of memory or disk space.
failSwapOn: false
localStorageCapacityIsolation: false
imageGCHighThresholdPercent: 100
evictionHard: {memory.available: 1Mi}
END
  daemon kubelet --config "$kube/kubelet.yaml" --kubeconfig "$KUBECONFIG" --node-ip $node_address
}

# start_dns serves the cluster's names to the pods, and to the suite's own commands.
start_dns() {
  cat >"$kube/Corefile" <<END
.:53 {
  bind $node_address
  kubernetes cluster.local {
    kubeconfig $KUBECONFIG sandbox
  }
  cache 30
}
END
  daemon coredns -conf "$kube/Corefile"
  printf '%s\n' "nameserver $node_address" 'search default.svc.cluster.local cluster.local' 'options ndots:5' >/etc/resolv.conf
}

# add_volumes COUNT offers empty volumes to the next claims. A volume is never used for a second claim.
add_volumes() {
  for _ in $(seq "$1"); do
    kubectl create --filename - <<END
apiVersion: v1
kind: PersistentVolume
metadata: {generateName: volume-}
spec:
  capacity: {storage: 100Gi}
  accessModes: [ReadWriteOnce]
  local: {path: $(mktemp -d /var/lib/volume-XXXXXX)}
  nodeAffinity:
    required:
      nodeSelectorTerms:
        - matchExpressions: [{key: kubernetes.io/hostname, operator: Exists}]
END
  done
}
