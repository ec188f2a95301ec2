package main

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/leatlog/leat/broker"
	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/internal/testenv/pgtest"
)

const (
	replicas = 4
	// rolloutTimeout allows for the kubelet's pauses between the restarts of a crashing container.
	rolloutTimeout = 6 * time.Minute
)

// TestRolloutsOnKubernetes is run by `.ci/compatibility shop`, which provides a cluster and a workload without replicas.
// The broker, the database and the payment service run on the node.
func TestRolloutsOnKubernetes(t *testing.T) {
	workload := os.Getenv("LEAT_TEST_WORKLOAD")
	if workload == "" {
		t.Skip("this test needs Kubernetes: run .ci/compatibility shop")
	}
	k := startKubeShop(t, workload, os.Getenv("LEAT_TEST_NODE"))
	k.holdAndFreeSeat()
	stopCustomers := k.startCustomers(0)
	stopReader := k.startReader()

	k.stage("a deploy with a rebuild and a new event type", func() {
		k.release.CountsHolds = true
		k.release.Invoices = true
		k.apply(k.release)
		k.awaitRollout()
	})
	k.stage("a refused deploy", func() {
		refused := k.release
		refused.Invoices = false
		k.applyAndUndo(refused, "Invoiced")
	})
	k.stage("a deploy that is undone just after its handover", func() {
		unwanted := k.release
		unwanted.FixesFold = true
		k.apply(unwanted)
		k.awaitPods("a process is superseded", func([]pod) bool { return k.hasSuperseded() })
		k.kubectl("rollout", "undo", workload)
		k.awaitPods("the rollout is undone", k.isRolledOut)
	})
	k.balancer.expectsOutage.Store(true)
	k.stage("a crashing deploy", func() {
		crashing := k.release
		crashing.FixesFold = true
		crashing.Crashes = true
		k.applyAndUndo(crashing, crashMessage)
	})

	stopCustomers()
	stopReader()
	k.balancer.expectsOutage.Store(false)
	k.balancer.pace = 0
	k.check()
	k.checkSeats(k.events("seats"))
	k.checkPayments()
}

// kubeShop runs releases of the shop in pods.
type kubeShop struct {
	changingShop
	workload string
	leat     string         // the command's path
	pods     map[string]pod // guarded by life.mu
}

// pod has the fields of a Kubernetes pod that the test needs.
type pod struct {
	Metadata struct{ Name, DeletionTimestamp string }
	Spec     struct {
		Containers []struct{ Env []variable }
	}
	Status struct {
		PodIP             string
		ContainerStatuses []struct {
			Ready        bool
			RestartCount int
		}
	}
}

type variable struct{ Name, Value string }

func (p pod) address() string { return p.Status.PodIP + ":8080" }

func (p pod) isReady() bool {
	return p.Metadata.DeletionTimestamp == "" && len(p.Status.ContainerStatuses) > 0 && p.Status.ContainerStatuses[0].Ready
}

func (p pod) hasRestarted() bool {
	return len(p.Status.ContainerStatuses) > 0 && p.Status.ContainerStatuses[0].RestartCount > 0
}

func (p pod) runs(r release) bool {
	return slices.Contains(p.Spec.Containers[0].Env, variable{releaseVariable, r.encode()})
}

func startKubeShop(t *testing.T, workload, node string) *kubeShop {
	l := &life{t: t, addresses: map[string]string{}, ledger: newLedger(t, 0), balancer: &balancer{t: t, pace: 100 * time.Millisecond}}
	l.ledger.attempted = map[string]bool{}
	onNode := brokertest.Configure(func(c *broker.Config) { c.Listen = node + ":9092" })
	l.connect(brokertest.Start(t, brokertest.InMemoryDisk(), onNode).Addr())
	k := &kubeShop{changingShop: changingShop{life: l, release: release{Partitions: replicas}}, workload: workload, pods: map[string]pod{}}
	k.leat = buildLeat(t)
	k.watchPods()
	k.kubectl("set", "env", workload, "DATABASE_URL="+k.startDatabase(node), "PAYMENTS_URL="+k.exposeLedger(node))
	k.apply(k.release)
	k.kubectl("scale", workload, "--replicas", fmt.Sprint(replicas))
	k.awaitRollout()
	return k
}

func (k *kubeShop) startDatabase(node string) (url string) {
	k.database = &pgtest.Server{Settings: []string{"-h", node}}
	k.t.Cleanup(k.database.Remove)
	k.database.Create(k.t)
	k.must(os.WriteFile(filepath.Join(k.database.Dir, "pg_hba.conf"), []byte("local all all trust\nhost all all samenet trust\n"), 0o600))
	k.database.Start(k.t)
	return "postgres://postgres@" + node + "/postgres"
}

// exposeLedger makes the payment service reachable for the pods. They all share one process number.
func (k *kubeShop) exposeLedger(node string) (url string) {
	listener, err := net.Listen("tcp", node+":0")
	k.must(err)
	server := &http.Server{Handler: k.ledger.handler}
	go server.Serve(listener)
	k.t.Cleanup(func() { server.Close() })
	return "http://" + listener.Addr().String() + "/0"
}

func (k *kubeShop) kubectl(arguments ...string) {
	if out, err := exec.Command("kubectl", arguments...).CombinedOutput(); err != nil {
		k.t.Fatalf("kubectl %v: %v: %s", arguments, err, out)
	}
}

// watchPods keeps k.pods up to date, and sends the balancer's requests to the ready pods, as a Service would.
func (k *kubeShop) watchPods() {
	watch := exec.CommandContext(k.t.Context(), "kubectl", "get", "pods", "--watch", "--output-watch-events", "--output", "json")
	out, err := watch.StdoutPipe()
	k.must(err)
	k.must(watch.Start())
	var running sync.WaitGroup
	k.t.Cleanup(running.Wait)
	running.Go(func() {
		defer watch.Wait()
		for events := json.NewDecoder(out); ; {
			var event struct {
				Type   string
				Object pod
			}
			if err := events.Decode(&event); err != nil {
				if k.t.Context().Err() == nil {
					k.t.Errorf("the watch of the pods has ended: %v", err)
				}
				return
			}
			k.podChanged(event.Object, event.Type == "DELETED")
		}
	})
}

func (k *kubeShop) podChanged(p pod, isDeleted bool) {
	var before pod
	k.note(func() {
		before = k.pods[p.Metadata.Name]
		k.pods[p.Metadata.Name] = p
		if isDeleted {
			delete(k.pods, p.Metadata.Name)
		}
	})
	if before.isReady() == p.isReady() {
		return
	}
	k.t.Log(time.Now().Format(time.TimeOnly), p.Metadata.Name, p.Status.PodIP, "ready:", p.isReady())
	if p.isReady() {
		k.balancer.add(p.address())
	} else {
		k.balancer.remove(before.address())
	}
	if len(k.balancer.addresses()) == 0 && !k.balancer.expectsOutage.Load() {
		k.t.Error("no pod is ready")
	}
}

func (k *kubeShop) awaitPods(what string, condition func([]pod) bool) {
	for began := time.Now(); time.Since(began) < rolloutTimeout; time.Sleep(time.Second) {
		var pods []pod
		k.note(func() { pods = slices.Collect(maps.Values(k.pods)) })
		if condition(pods) {
			return
		}
	}
	k.t.Fatalf("did not happen within %v: %s", rolloutTimeout, what)
}

func (k *kubeShop) apply(r release) {
	k.kubectl("set", "env", k.workload, releaseVariable+"="+r.encode())
}

// isRolledOut reports whether all pods are ready and run k.release.
func (k *kubeShop) isRolledOut(pods []pod) bool {
	return len(pods) == replicas && !slices.ContainsFunc(pods, func(p pod) bool { return !p.isReady() || !p.runs(k.release) })
}

func (k *kubeShop) awaitRollout() {
	k.awaitPods("the rollout is complete", func(pods []pod) bool {
		if slices.ContainsFunc(pods, pod.hasRestarted) {
			k.t.Fatalf("a pod has restarted: %+v", pods)
		}
		return k.isRolledOut(pods)
	})
}

// applyAndUndo rolls out a bad release until one of its pods has exited with the given words, and then undoes the rollout.
func (k *kubeShop) applyAndUndo(bad release, lastWords string) {
	k.apply(bad)
	hasFailed := func(p pod) bool {
		if !p.runs(bad) || !p.hasRestarted() {
			return false
		}
		log, err := exec.Command("kubectl", "logs", "--previous", "--tail", "10", p.Metadata.Name).Output()
		return err == nil && strings.Contains(string(log), lastWords)
	}
	k.awaitPods("a new pod has exited with "+lastWords, func(pods []pod) bool { return slices.ContainsFunc(pods, hasFailed) })
	k.t.Log(time.Now().Format(time.TimeOnly), "undo")
	k.kubectl("rollout", "undo", k.workload)
	k.awaitPods("the rollout is undone", func(pods []pod) bool {
		for _, p := range pods {
			// An OrderedReady StatefulSet doesn't replace broken pods. Kubernetes documents this as "forced rollback".
			isBroken := p.runs(bad) && !p.isReady() && p.Metadata.DeletionTimestamp == ""
			if isBroken && strings.HasPrefix(k.workload, "StatefulSet") {
				k.kubectl("delete", "pod", p.Metadata.Name, "--wait=false", "--ignore-not-found")
			}
		}
		return k.isRolledOut(pods)
	})
}

// stage makes a change under load, and logs for how long how many processes had tasks.
func (k *kubeShop) stage(name string, change func()) {
	k.awaitOrders()
	k.t.Log(time.Now().Format(time.TimeOnly), name)
	requests := k.balancer.requests.Load()
	ctx, cancel := context.WithCancel(k.t.Context())
	defer cancel()
	measured := make(chan map[int]time.Duration, 1)
	go func() { measured <- k.measureCapacity(ctx) }()
	change()
	k.awaitPods("all pods have tasks", func([]pod) bool {
		n, isKnown := k.countWorking(ctx)
		return isKnown && n == replicas
	})
	k.awaitOrders()
	cancel()
	k.t.Logf("%s: %d requests, %d failed in the outage; time by number of processes with tasks: %v",
		name, k.balancer.requests.Load()-requests, k.balancer.failures.Load(), <-measured)
}

// measureCapacity samples the group until ctx ends. A rebalance counts as part of the assignment before it.
func (k *kubeShop) measureCapacity(ctx context.Context) map[int]time.Duration {
	spent := map[int]time.Duration{}
	working := replicas
	for last := time.Now(); pause.For(ctx, 50*time.Millisecond); last = time.Now() {
		if n, isKnown := k.countWorking(ctx); isKnown {
			working = n
		}
		spent[working] += time.Since(last).Round(time.Millisecond)
	}
	return spent
}

func (k *kubeShop) hasSuperseded() bool {
	describe := exec.CommandContext(k.t.Context(), k.leat, "app", "describe", "tickets", "--json", "--bootstrap", k.cluster)
	out, err := describe.Output()
	k.must(err)
	type process struct{ Role string }
	var app struct {
		Others []process `json:"other_processes"`
	}
	k.must(json.Unmarshal(out, &app))
	return slices.Contains(app.Others, process{Role: "superseded"})
}

// countWorking returns the number of processes that have tasks.
func (k *kubeShop) countWorking(ctx context.Context) (n int, isKnown bool) {
	group, err := k.client.DescribeGroup(ctx, "tickets")
	if err != nil {
		return 0, false
	}
	for _, m := range group.Members {
		if len(m.Partitions) > 0 {
			n++
		}
	}
	return n, group.State == "Stable" || len(group.Members) == 0
}
