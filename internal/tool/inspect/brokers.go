package inspect

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/health"
	"github.com/leatlog/leat/internal/kafka/logcheck"
)

// Broker describes a broker's state, replica counts and disk usage.
type Broker struct {
	ID          int32    `json:"id"`
	Address     string   `json:"address"`
	Rack        string   `json:"rack,omitempty"`
	State       string   `json:"state"`
	Partitions  int      `json:"partitions"`
	Leads       int      `json:"leads"`
	Directories []LogDir `json:"directories"`

	// Only Leat brokers report their health and truncated records.
	health    *health.Report
	truncated []logcheck.Truncated
	reportErr error
}

const (
	stateDown        = "down"        // the controller has fenced the broker
	stateUnreachable = "unreachable" // the metadata lists the broker as running, but it doesn't answer
)

// LogDir describes a log directory. Unknown sizes are nil.
type LogDir struct {
	Path  string `json:"path"`
	Error string `json:"error,omitempty"`
	Data  *int64 `json:"data_bytes,omitempty"`
	Free  *int64 `json:"free_bytes,omitempty"`
	Disk  *int64 `json:"disk_bytes,omitempty"`
}

// Brokers combines broker metadata with each broker's replica counts and log directories.
func Brokers(brokers []client.BrokerInfo, topics map[string]*client.Topic, dirs []kadm.DescribedLogDir) []*Broker {
	views := []*Broker{}
	byID := make(map[int32]*Broker)
	for _, b := range brokers {
		v := &Broker{ID: b.ID, Address: b.Address, Rack: b.Rack, State: "up", Directories: []LogDir{}}
		if b.Fenced {
			v.State = stateDown
		} else if b.Absent {
			v.State = stateUnreachable
		}
		views = append(views, v)
		byID[b.ID] = v
	}
	for _, t := range topics {
		for _, p := range t.Partitions {
			for _, id := range p.Replicas {
				if v := byID[id]; v != nil {
					v.Partitions++
				}
			}
			if v := byID[p.Leader]; v != nil {
				v.Leads++
			}
		}
	}
	for _, d := range dirs {
		if v := byID[d.Broker]; v != nil {
			v.add(d)
		}
	}
	return views
}

func (v *Broker) add(d kadm.DescribedLogDir) {
	dir := LogDir{Path: d.Dir}
	state := ""
	if d.Err != nil {
		dir.Error = d.Err.Error()
		state = ", disk failed"
	} else {
		dir.Data = new(d.Size())
	}
	if d.IsCordoned {
		state = ", cordoned"
	}
	if d.UsableBytes >= 0 && d.TotalBytes >= 0 {
		dir.Free = &d.UsableBytes
		dir.Disk = &d.TotalBytes
	}
	if !strings.Contains(v.State, state) {
		v.State += state
	}
	v.Directories = append(v.Directories, dir)
}

// Sizes returns the broker's totals across all log directories. A total is nil if no directory reports that value.
func (v *Broker) Sizes() (data, free, disk *int64) {
	for _, d := range v.Directories {
		Add(&data, d.Data)
		Add(&free, d.Free)
		Add(&disk, d.Disk)
	}
	return data, free, disk
}

// UsedPercent returns how full the broker's fullest disk is, or nil if that is unknown. A Leat broker reaches 100 when it
// starts to refuse writes.
func (v *Broker) UsedPercent() (percent *int64) {
	if v.health != nil {
		return new(int64(v.health.DiskUsed * 100))
	}
	for _, d := range v.Directories {
		if d.Disk == nil || *d.Disk == 0 {
			continue
		}
		used := (*d.Disk - *d.Free) * 100 / *d.Disk
		if percent == nil || used > *percent {
			percent = &used
		}
	}
	return percent
}

func (v *Broker) diskFull() bool { return v.health != nil && v.health.DiskFull }

// sizesTimeout limits the wait for log sizes, which are optional and shouldn't hold up the rest of the output.
const sizesTimeout = 3 * time.Second

// LogDirs returns the brokers' log directories, with replica sizes for the given partitions, or for all partitions if
// none are given. Brokers that don't respond or that refuse the request are omitted.
func LogDirs(ctx context.Context, c *client.Client, partitions []client.Partition) []kadm.DescribedLogDir {
	ctx, cancel := context.WithTimeout(ctx, sizesTimeout)
	defer cancel()
	dirs, _ := client.Admin(c).DescribeAllLogDirs(ctx, client.SetOf(slices.Values(partitions))) // sizes are optional
	return dirs.Sorted()
}

// CopiedBytes returns how much of a partition has reached the brokers that are being added. size is the partition's size.
func CopiedBytes(dirs []kadm.DescribedLogDir, p client.Partition, added []int32, size int64) (bytes int64) {
	for _, d := range dirs {
		if slices.Contains(added, d.Broker) {
			bytes += min(d.Topics[p.Topic][p.Partition].Size, size)
		}
	}
	return bytes
}

// PartitionSizes returns the size of the largest replica of each partition, because other replicas may not have
// caught up.
func PartitionSizes(dirs []kadm.DescribedLogDir) map[client.Partition]int64 {
	sizes := make(map[client.Partition]int64)
	for _, d := range dirs {
		d.Topics.Each(func(p kadm.DescribedLogDirPartition) {
			at := client.Partition{Topic: p.Topic, Partition: p.Partition}
			sizes[at] = max(sizes[at], p.Size)
		})
	}
	return sizes
}
