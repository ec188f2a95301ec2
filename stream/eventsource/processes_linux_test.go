package eventsource_test

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/broker"
	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/testenv/procs"
	"github.com/leatlog/leat/internal/testenv/thirdparty"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/topology"
)

// childEnv makes the test binary run one of the programs of runChild.
const childEnv = "LEAT_CHILD_PROGRAM"

func init() {
	if program := os.Getenv(childEnv); program != "" {
		fmt.Println(runChild(program, os.Args[1:]))
		os.Exit(1)
	}
}

// runChild runs a broker with its settings as arguments, or an app with its directory and the addresses of the cluster.
func runChild(program string, args []string) error {
	zerolog.TimeFieldFormat = "15:04:05.000"
	log := zerolog.New(os.Stderr).Level(zerolog.InfoLevel).With().Timestamp().Logger()
	var top *topology.Topology
	switch program {
	case "broker":
		return runBroker(log, args)
	case "bank":
		top = killedBank().Topology()
	default:
		top = rebuiltTopology(program)
	}
	plan, err := top.Build()
	if err != nil {
		return err
	}
	app, err := stream.New(plan, stream.Config{
		AppID: "bank", StateDir: args[0], Bootstrap: args[1:], Logger: log, Workers: 2, StandbyReplicas: 1, StartTimeout: time.Hour,
		SessionTimeout: sessionTimeout, TransactionTimeout: transactionTimeout, CheckpointInterval: 2 * time.Second,
	})
	if err != nil {
		return err
	}
	return app.Run(context.Background())
}

// Pauses are often longer than these times.
const sessionTimeout, transactionTimeout = 3 * time.Second, 3 * time.Second

func runBroker(log zerolog.Logger, settings []string) error {
	var config broker.Config
	config.Logger = log
	for _, setting := range settings {
		name, value, _ := strings.Cut(setting, "=")
		if err := config.Set(name, value); err != nil {
			return err
		}
	}
	b, err := broker.Start(context.Background(), config)
	if err != nil {
		return err
	}
	<-b.Done()
	return b.Err()
}

// startProcess runs a command until the test ends. If the test fails, it shows the end of the log.
func startProcess(t *testing.T, name string, command func() *exec.Cmd) *procs.Process {
	p := &procs.Process{Name: name, Log: filepath.Join(t.TempDir(), "log"), Command: command}
	if err := p.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		p.Kill()
		if t.Failed() {
			log, _ := os.ReadFile(p.Log)
			t.Logf("the log of %s:\n%s", name, log[max(0, len(log)-6000):])
		}
	})
	return p
}

// child returns the command for a program of runChild.
func child(program string, args ...string) func() *exec.Cmd {
	return func() *exec.Cmd {
		cmd := exec.Command(os.Args[0], args...)
		cmd.Env = append(os.Environ(), childEnv+"="+program)
		return cmd
	}
}

// clusterSettings are the same for Leat and Kafka.
var clusterSettings = []string{
	"default.replication.factor=3", "min.insync.replicas=2", "offsets.topic.num.partitions=3", "transaction.state.log.num.partitions=3",
	"broker.session.timeout.ms=3000", "broker.heartbeat.interval.ms=500", "replica.lag.time.max.ms=5000",
	"group.initial.rebalance.delay.ms=0", "group.min.session.timeout.ms=1000",
}

func freeAddresses(t *testing.T) []string {
	return []string{brokertest.FreeAddress(t), brokertest.FreeAddress(t), brokertest.FreeAddress(t)}
}

// startLeat starts three brokers.
func startLeat(t *testing.T) (nodes []*procs.Process, addresses []string) {
	addresses, gossip := freeAddresses(t), freeAddresses(t)
	for i, address := range addresses {
		settings := append([]string{
			"log.dirs=" + t.TempDir(), "listeners=PLAINTEXT://" + address, "bootstrap.expect=3",
			"gossip.listener=" + gossip[i], "gossip.join=" + gossip[(i+1)%3] + "," + gossip[(i+2)%3], "cluster.name=bank-" + strconv.Itoa(os.Getpid()),
		}, clusterSettings...)
		nodes = append(nodes, startProcess(t, fmt.Sprint("broker ", i), child("broker", settings...)))
	}
	return nodes, addresses
}

// startKafka starts three nodes of Apache Kafka.
func startKafka(t *testing.T) (nodes []*procs.Process, addresses []string) {
	addresses, controllers := freeAddresses(t), freeAddresses(t)
	voters := fmt.Sprintf("controller.quorum.voters=0@%s,1@%s,2@%s", controllers[0], controllers[1], controllers[2])
	for i, address := range addresses {
		command := thirdparty.PrepareKafka(t, address, controllers[i], append([]string{
			fmt.Sprint("node.id=", i), voters, "offsets.topic.replication.factor=3", "transaction.state.log.replication.factor=3",
			"transaction.state.log.min.isr=2", "transaction.abort.timed.out.transaction.cleanup.interval.ms=1000",
		}, clusterSettings...)...)
		nodes = append(nodes, startProcess(t, fmt.Sprint("broker ", i), command))
	}
	return nodes, addresses
}
