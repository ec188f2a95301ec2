package console

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/tool/inspect"
	"github.com/leatlog/leat/stream/internal/engine/assign"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
)

const defaultPartTimeout = 3 * time.Second

// snapshot is an immutable, point-in-time view of the cluster. It omits excluded topics and anything that the visitor
// may not see.
type snapshot struct {
	offsetSample
	// before holds the samples from roughly the last rateSpan, oldest first. It is empty in the first snapshot.
	before []offsetSample

	clusterID string
	topics    map[string]*client.Topic
	absent    []int32 // brokers that should be running, but don't answer
	sizes     map[client.Partition]int64
	cluster   inspect.Cluster // has the size of each replica
	brokers   []brokerRow
	groups    []groupRow      // ordered by name
	apps      []groupRow      // ordered by name; includes rebuilds and apps without a group
	quorum    *inspect.Quorum // nil if unknown
	backup    *backupData     // nil if there is none, or it is unknown
	// written and consumed are records per second.
	written, consumed *float64
	// problems lists broker, quorum and partition problems.
	problems []problem
	// gaps are the parts that could not be loaded.
	gaps []problem
}

// brokerRow is a row in the table of brokers. As in all page data, unknown values are nil.
type brokerRow struct {
	*inspect.Broker
	Controller bool     `json:"controller"`
	Rate       *float64 `json:"records_per_second"`
	Data       *int64   `json:"data_bytes"`
	// DiskUsed is the usage of the broker's fullest log directory.
	DiskUsed *int64 `json:"disk_used_percent"`
}

// groupRow is a group in a table. Its numbers cover the partitions that have a committed offset.
type groupRow struct {
	Name  string `json:"group"`
	State string `json:"state"`
	// App reports whether the group belongs to a stream app.
	App      bool     `json:"app"`
	Topics   []string `json:"topics"`
	Lag      *int64   `json:"lag"`
	Written  *float64 `json:"written_per_second"`
	Consumed *float64 `json:"consumed_per_second"`
	// Lagging reports whether the lag of the group, or of one of its partitions, is a problem.
	Lagging bool `json:"lagging"`
}

// snapshot returns a recent snapshot. It takes no context, because concurrent requests share the result.
func (s *session) snapshot() (*snapshot, error) {
	return s.snapshots.get(s.console.refresh/2, func() (*snapshot, error) {
		now, err := s.survey()
		if err == nil {
			now.before = s.history.base(now.offsetSample)
			now.summarize()
			s.findApps(now)
			s.history.add(now)
		}
		return now, err
	})
}

// survey loads a new snapshot from the cluster. The number of requests doesn't grow with the number of topics or
// groups.
func (s *session) survey() (*snapshot, error) {
	if err := s.callRoll(); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(s.ctx, loadTimeout)
	defer cancel()
	topics, err := s.client.Topics(ctx)
	if err != nil {
		return nil, err
	}
	maps.DeleteFunc(topics, func(name string, _ *client.Topic) bool { return s.console.excludes(name) })
	now := &snapshot{topics: topics, absent: s.client.Absent(), offsetSample: offsetSample{at: time.Now()}, groups: []groupRow{}}
	ctx, cancel = context.WithTimeout(ctx, s.console.partTimeout)
	defer cancel()
	var (
		parts                          sync.WaitGroup
		endsErr, groupsErr, brokersErr error
	)
	start := func(result *error, load func() error) { parts.Go(func() { *result = s.console.contain(load) }) }
	start(&endsErr, func() (err error) {
		now.ends, err = s.client.EndOffsets(ctx, client.HighWatermark, topics, func(_ string, p client.PartitionState) bool { return s.client.Reachable(p.Leader) })
		return err
	})
	start(&groupsErr, func() error { return now.loadGroups(ctx, s.client) })
	start(&brokersErr, func() error { return now.loadBrokers(ctx, s.client) })
	parts.Wait()
	gap := func(part string, err error) {
		if err != nil && !errors.Is(err, client.ErrNotAuthorized) {
			now.gaps = append(now.gaps, problem{Severity: warning, Title: "The console could not load " + part,
				Action: "Numbers and problems may be missing. Check that all nodes are running and reachable: " + errorText(err)})
		}
	}
	gap("all offsets", endsErr)
	gap("all groups", groupsErr)
	gap("the brokers", brokersErr)
	if t := topics[metadata.OffsetsTopic]; groupsErr == nil && t != nil && len(inspect.Available(s.client, t)) < len(t.Partitions) {
		gap("all groups", errors.New("partitions of "+t.Name+" are offline"))
	}
	return now, nil
}

func (s *snapshot) loadGroups(ctx context.Context, c *client.Client) (err error) {
	groups, listErr := c.Groups(ctx)
	var names []string
	for _, g := range groups {
		names = append(names, g.Group)
		s.groups = append(s.groups, groupRow{Name: g.Group, State: g.State, Topics: []string{}})
	}
	s.committed, err = c.OffsetsOfGroups(ctx, names)
	s.findAppsWithoutOffsets(ctx, c)
	return cmp.Or(listErr, err)
}

// maxDescribedGroups limits how many groups findAppsWithoutOffsets checks, since each one costs a request.
const maxDescribedGroups = 20

// findAppsWithoutOffsets identifies running apps that have no committed offsets, by checking their group protocol. An
// app loses its offsets if its input is deleted, and its plan topic may be hidden from the visitor. Without this
// check, the app would vanish from the console just when it is broken.
func (s *snapshot) findAppsWithoutOffsets(ctx context.Context, c *client.Client) {
	asked := 0
	for i := range s.groups {
		if g := &s.groups[i]; g.State != "Empty" && len(s.committed[g.Name]) == 0 && asked < maxDescribedGroups {
			described, err := c.DescribeGroup(ctx, g.Name)
			g.App = err == nil && strings.HasPrefix(described.Protocol, assign.ProtocolPrefix)
			asked++
		}
	}
}

func (s *snapshot) loadBrokers(ctx context.Context, c *client.Client) (err error) {
	s.clusterID, err = c.ClusterID(ctx)
	if err != nil {
		return err
	}
	cluster, err := inspect.DescribeCluster(ctx, c, s.topics)
	s.quorum = cluster.Quorum
	s.backup = describeBackup(cluster.Backup())
	s.problems = clusterProblems(&cluster)
	s.sizes = inspect.PartitionSizes(cluster.Dirs)
	s.cluster = cluster
	for _, b := range cluster.Brokers {
		row := brokerRow{Broker: b, DiskUsed: b.UsedPercent()}
		row.Data, _, _ = b.Sizes()
		s.brokers = append(s.brokers, row)
	}
	return err
}

// summarize computes the per-broker, per-group and cluster-wide totals.
func (s *snapshot) summarize() {
	if len(s.before) > 0 {
		s.written = new(0.0)
		s.consumed = new(0.0)
	}
	byLeader := map[int32]float64{}
	for _, t := range s.topics {
		if t.Internal {
			continue
		}
		for _, p := range t.All() {
			written := s.writeRate(p)
			inspect.Add(&s.written, written)
			byLeader[t.Partitions[p.Partition].Leader] += orZero(written)
		}
	}
	for i := range s.brokers {
		b := &s.brokers[i]
		b.Controller = s.quorum != nil && s.quorum.Leader == b.ID
		if s.written != nil {
			b.Rate = new(byLeader[b.ID])
		}
	}
	for i := range s.groups {
		g := &s.groups[i]
		g.App = g.App || s.topics[plan.ManifestTopicName(g.Name)] != nil || plantopic.SalvageOffsets(s.committed[g.Name]).HasCheckpoint()
		for p, o := range s.committed[g.Name] {
			if end, ok := s.ends[p]; ok {
				g.Topics = append(g.Topics, p.Topic)
				lag := new(max(0, end-o.Offset))
				written := s.writeRate(p)
				g.Lagging = g.Lagging || lagging(lag, written)
				inspect.Add(&g.Lag, lag)
				inspect.Add(&g.Written, written)
				inspect.Add(&g.Consumed, s.consumeRate(g.Name, p))
			}
		}
		g.Lagging = g.Lagging || lagging(g.Lag, g.Written)
		slices.Sort(g.Topics)
		g.Topics = slices.Compact(g.Topics)
		inspect.Add(&s.consumed, g.Consumed)
	}
}

// writeRate returns how fast a partition is growing, in offsets per second, or nil if unknown.
func (s *snapshot) writeRate(p client.Partition) *float64 {
	to, has := s.ends[p]
	for _, then := range s.before {
		if from, had := then.ends[p]; had && has {
			return s.perSecond(to-from, then)
		}
	}
	return nil
}

// consumeRate returns how fast a group is consuming a partition, in offsets per second, or nil if unknown.
func (s *snapshot) consumeRate(group string, p client.Partition) *float64 {
	to, has := s.committed[group][p]
	for _, then := range s.before {
		if from, had := then.committed[group][p]; had && has {
			return s.perSecond(to.Offset-from.Offset, then)
		}
	}
	return nil
}

func (s *snapshot) perSecond(change int64, since offsetSample) *float64 {
	if change < 0 || !s.at.After(since.at) {
		return nil
	}
	return new(float64(change) / s.at.Sub(since.at).Seconds())
}

// stuckFor returns a lower bound on how long a group has stayed at offset while unread records were available. A lag
// of one is ignored, because that offset may be a transaction marker.
func (s *snapshot) stuckFor(group string, p client.Partition, offset int64) time.Duration {
	for _, then := range s.before {
		if o, had := then.committed[group][p]; had && o.Offset == offset && then.ends[p] > offset+1 {
			return s.at.Sub(then.at)
		}
	}
	return 0
}

func orZero[N any](n *N) (value N) {
	if n != nil {
		value = *n
	}
	return value
}

// lookUp returns a pointer to a copy of m[key], or nil if the key is missing.
func lookUp[K comparable, V any](m map[K]V, key K) *V {
	if v, ok := m[key]; ok {
		return &v
	}
	return nil
}
