package plantopic

import (
	"strings"
	"testing"

	"github.com/rs/zerolog"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/client"
)

func TestProtectLogsWhyItCannot(t *testing.T) {
	for refusal, want := range map[*kerr.Error]string{
		kerr.InvalidConfig:            `"level":"info"`,
		kerr.TopicAuthorizationFailed: "leat topic alter events --config leat.protected=true",
	} {
		kafka, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "events"))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(kafka.Close)
		kafka.ControlKey(int16(kmsg.IncrementalAlterConfigs), func(r kmsg.Request) (kmsg.Response, error, bool) {
			response := r.ResponseKind().(*kmsg.IncrementalAlterConfigsResponse)
			response.Resources = []kmsg.IncrementalAlterConfigsResponseResource{{ErrorCode: refusal.Code}}
			return response, nil, true
		})
		c, err := client.New(client.Config{Bootstrap: kafka.ListenAddrs()})
		if err != nil {
			t.Fatal(err)
		}
		var log strings.Builder
		Protect(t.Context(), c, zerolog.New(&log), "events")
		c.Close()
		if !strings.Contains(log.String(), want) {
			t.Errorf("after %s, the log is %s", refusal.Message, &log)
		}
	}
}
