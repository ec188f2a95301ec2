package cli

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/tool/inspect"
)

func TestBrokersAndSizes(t *testing.T) {
	l := leatAt(t, brokertest.Start(t, brokertest.Set("broker.rack", "cellar")).Addr())
	l.Run("", "topic", "create", "full", "--partitions", "2")
	l.Run("", "topic", "create", "empty", "--partitions", "1")
	l.Run(strings.Repeat("x", 5000), "produce", "full", "--partition", "1")
	var brokers []inspect.Broker
	if err := json.Unmarshal([]byte(l.Run("", "cluster", "brokers", "--json")), &brokers); err != nil {
		t.Fatal(err)
	}
	if len(brokers) != 1 || brokers[0].Address != l.Addr || brokers[0].Rack != "cellar" || brokers[0].State != "up" ||
		brokers[0].Partitions != 3 || brokers[0].Leads != 3 || len(brokers[0].Directories) != 1 || *brokers[0].Directories[0].Data < 5000 {
		t.Errorf("%+v", brokers)
	}
	if out := l.Run("", "cluster", "brokers"); !strings.Contains(out, "cellar") || !strings.Contains(out, "KiB") {
		t.Errorf("%s", out)
	}
	l.Run("", "config", "set", "broker", fmt.Sprint(brokers[0].ID), "cordoned.log.dirs=*")
	if out := l.Run("", "cluster", "brokers"); !strings.Contains(out, "up, cordoned ") {
		t.Errorf("it is cordoned: %s", out)
	}
	var topics []topicJSON
	if err := json.Unmarshal([]byte(l.Run("", "topic", "list", "--json")), &topics); err != nil {
		t.Fatal(err)
	}
	if len(topics) != 2 || *topics[0].Size != 0 || *topics[1].Size < 5000 || *topics[1].Size > 6000 {
		t.Errorf("%+v", topics)
	}
	if out := l.Run("", "topic", "describe", "full"); strings.Count(out, "4.9 KiB")+strings.Count(out, "5.0 KiB") != 2 || !strings.Contains(out, "0 B") {
		t.Errorf("want the size of the topic and of each partition: %s", out)
	}
}

func TestBrokerViews(t *testing.T) {
	data := func(sizes ...int64) kadm.DescribedLogDirTopics {
		partitions := map[int32]kadm.DescribedLogDirPartition{}
		for i, size := range sizes {
			partitions[int32(i)] = kadm.DescribedLogDirPartition{Topic: "t", Partition: int32(i), Size: size}
		}
		return kadm.DescribedLogDirTopics{"t": partitions}
	}
	broken := kadm.DescribedLogDir{Broker: 2, Dir: "x", TotalBytes: -1, UsableBytes: -1, Err: errors.New("broken")}
	views := inspect.Brokers(
		[]client.BrokerInfo{{ID: 1, Address: "a:1"}, {ID: 2, Address: "[::1]:2"}, {ID: 3, Address: "c:3", Fenced: true}},
		map[string]*client.Topic{"t": {Partitions: []client.PartitionState{{Leader: 1, Replicas: []int32{1, 2, 9}}, {Leader: -1, Replicas: []int32{3}}}}},
		[]kadm.DescribedLogDir{
			{Broker: 1, Dir: "x", TotalBytes: 100, UsableBytes: 10, Topics: data(3, 4)},
			{Broker: 1, Dir: "y", TotalBytes: 50, UsableBytes: 5, Topics: data(1), IsCordoned: true},
			broken, broken,
		})
	var got []string
	for _, v := range views {
		data, free, _ := v.Sizes()
		got = append(got, strings.Join([]string{sizeText(data), sizeText(free), v.Address, v.State}, "|"))
	}
	if want := []string{"8 B|15 B|a:1|up, cordoned", "||[::1]:2|up, disk failed", "||c:3|down"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	if views[0].Partitions != 1 || views[0].Leads != 1 || views[1].Leads != 0 || views[2].Partitions != 1 {
		t.Errorf("%+v", views)
	}
}
