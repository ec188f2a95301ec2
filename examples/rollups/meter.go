package main

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/shirou/gopsutil/v4/cpu"
	"github.com/shirou/gopsutil/v4/disk"
	"github.com/shirou/gopsutil/v4/mem"
	"github.com/shirou/gopsutil/v4/net"

	"github.com/leatlog/leat/topology/rollup"
)

// read returns this machine's raw counters and gauges, as an exporter would. If some are unavailable, it returns the
// rest along with an error.
func read(ctx context.Context) (samples []rollup.Sample, err error) {
	type labels = map[string]string
	now := time.Now()
	add := func(name string, l labels, value float64) {
		samples = append(samples, rollup.Sample{Labels: rollup.NewLabels(name, l), Time: now, Value: value})
	}
	processors, cpuErr := cpu.TimesWithContext(ctx, true)
	for _, p := range processors {
		for mode, seconds := range map[string]float64{"user": p.User, "nice": p.Nice, "system": p.System, "idle": p.Idle} {
			add("cpu_seconds_total", labels{"cpu": p.CPU, "mode": mode}, seconds)
		}
	}
	memory, memoryErr := mem.VirtualMemoryWithContext(ctx)
	if memoryErr == nil {
		add("memory_used_bytes", nil, float64(memory.Used))
	}
	interfaces, networkErr := net.IOCountersWithContext(ctx, true)
	for _, i := range interfaces {
		add("network_bytes_total", labels{"device": i.Name, "direction": "in"}, float64(i.BytesRecv))
		add("network_bytes_total", labels{"device": i.Name, "direction": "out"}, float64(i.BytesSent))
	}
	disks, diskErr := disk.IOCountersWithContext(ctx)
	for name, d := range disks {
		if !isPartition(name, disks) {
			add("disk_bytes_total", labels{"device": name, "direction": "read"}, float64(d.ReadBytes))
			add("disk_bytes_total", labels{"device": name, "direction": "write"}, float64(d.WriteBytes))
		}
	}
	return samples, errors.Join(cpuErr, memoryErr, networkErr, diskErr)
}

// countFromStart makes the counters start at zero with the program, as a service's counters would. Otherwise,
// everything the machine did while the program was stopped would be attributed to the first window after a restart.
func countFromStart(samples []rollup.Sample, initial map[rollup.Labels]float64) {
	for i, s := range samples {
		if !strings.HasSuffix(s.Labels.Name(), "_total") {
			continue
		}
		if first, known := initial[s.Labels]; !known || s.Value < first {
			initial[s.Labels] = s.Value
		}
		samples[i].Value -= initial[s.Labels]
	}
}

// isPartition reports whether a device is a disk partition, such as sda1 or nvme0n1p1.
func isPartition(name string, disks map[string]disk.IOCountersStat) bool {
	parent := strings.TrimRight(name, "0123456789")
	_, sda := disks[parent]
	_, nvme := disks[strings.TrimSuffix(parent, "p")]
	return parent != name && (sda || nvme)
}
