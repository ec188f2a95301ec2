package brokertest_test

import (
	"context"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/testenv/thirdparty"
)

// javaClients has the cases.
const javaClients = "../../benchmarks/compatibility/clients.sh"

// TestJavaClients runs Apache Kafka's Java clients against the broker, or against the Apache Kafka that
// LEAT_TEST_KAFKA names.
func TestJavaClients(t *testing.T) {
	jars, address := thirdparty.KafkaJars(t), os.Getenv("LEAT_TEST_KAFKA")
	if address == "" {
		address = brokertest.Start(t).Addr()
	}
	ctx, cancel := context.WithTimeout(context.Background(), 15*time.Minute)
	defer cancel()
	out, err := exec.CommandContext(ctx, javaClients, jars, address).CombinedOutput() // its status is the number of failures
	passed := 0
	for line := range strings.Lines(noLogger.ReplaceAllString(string(out), "")) {
		verdict, rest, _ := strings.Cut(strings.TrimSpace(line), " ")
		name, _, _ := strings.Cut(rest, " -- ") // the reason of a failure follows
		t.Run(name, func(t *testing.T) {
			if verdict != "pass" {
				t.Fatal(line)
			}
			passed++
		})
	}
	if passed < 60 {
		t.Errorf("only %d cases have passed: %v\n%.2000s", passed, err, out)
	}
}
