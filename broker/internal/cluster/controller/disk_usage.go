package controller

import (
	"encoding/binary"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/balance"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/tagged"
)

// DiskUsage is a measurement of a broker's disk. Brokers add one to a heartbeat every few seconds, so that the
// controller doesn't move replicas to a disk that can't hold them.
type DiskUsage struct {
	Free int64 // bytes
	Logs []LogSize
}

// LogSize is the size of one replica.
type LogSize struct {
	Topic     metadata.UUID
	Partition int32
	Bytes     int64
}

// diskUsageTag is the tagged field of a heartbeat that holds a DiskUsage.
const diskUsageTag = 10_100

// SetDiskUsage adds a measurement to a heartbeat.
func SetDiskUsage(request *kmsg.BrokerHeartbeatRequest, usage DiskUsage) {
	data := binary.BigEndian.AppendUint64(nil, uint64(usage.Free))
	data, err := binary.Append(data, binary.BigEndian, usage.Logs)
	if err != nil {
		panic(err) // encoding fixed-size fields can't fail
	}
	request.UnknownTags.Set(diskUsageTag, data)
}

// disk is the last measurement that a broker has sent in its session.
type disk struct {
	room  int64 // bytes available for new replicas; see balance.Room
	sizes map[partitionID]int64
}

// reportedDisk returns the measurement in a heartbeat, or nil if there is none.
func reportedDisk(request *kmsg.BrokerHeartbeatRequest) (*disk, *kerr.Error) {
	data, ok := tagged.Get(&request.UnknownTags, diskUsageTag)
	if !ok {
		return nil, nil
	}
	var free int64
	n, err := binary.Decode(data, binary.BigEndian, &free)
	if err != nil {
		return nil, kerr.InvalidRequest
	}
	data = data[n:]
	logs := make([]LogSize, len(data)/binary.Size(LogSize{}))
	if n, err := binary.Decode(data, binary.BigEndian, logs); err != nil || n != len(data) {
		return nil, kerr.InvalidRequest
	}
	sizes := make(map[partitionID]int64, len(logs))
	var stored int64
	for _, l := range logs {
		sizes[partitionID{l.Topic, l.Partition}] = l.Bytes
		stored += l.Bytes
	}
	return &disk{room: balance.Room(free, stored), sizes: sizes}, nil
}

// measuredDisks returns the last measurement of each active broker, or false if one of them has yet to send any.
func (c *Controller) measuredDisks() (map[int32]disk, bool) {
	disks := map[int32]disk{}
	for _, b := range c.image.Brokers() {
		if !c.image.Active(b.ID) {
			continue
		}
		s := c.sessions[b.ID]
		if s == nil || s.disk == nil {
			return nil, false
		}
		disks[b.ID] = *s.disk
	}
	return disks, true
}

// survey describes the cluster for package balance. Partitions are pinned while they are moving or have no leader.
// It returns false for a few seconds after a failover or a broker's start, until all disks have been measured.
//
// A measurement may be older than a move. If a partition has 10 GB, and a new replica had 3 GB when its broker measured
// the disk, the other 7 GB are deducted from that broker's room, whether or not they have arrived by now.
func (c *Controller) survey() (brokers []balance.Broker, partitions []balance.Partition, ok bool) {
	disks, ok := c.measuredDisks()
	if !ok {
		return nil, nil, false
	}
	expected := map[int32]int64{} // bytes that each broker's measurement doesn't include
	for t, p := range c.image.Partitions() {
		key := partitionID{t.ID, p.ID}
		var size int64
		for _, id := range p.Replicas {
			size = max(size, disks[id].sizes[key])
		}
		for _, id := range p.Replicas {
			expected[id] += size - disks[id].sizes[key]
		}
		partitions = append(partitions, balance.Partition{Topic: t.Name, Partition: p.ID, Replicas: withoutAll(p.Replicas, p.Removing),
			Bytes: size, Pinned: p.Moving() || p.Leader < 0})
	}
	brokers = c.brokers()
	for n, b := range brokers {
		brokers[n].Room = disks[b.ID].room - expected[b.ID]
	}
	return brokers, partitions, true
}
