package metadata

import (
	"strconv"
	"strings"
)

// limitKeys lists the broker limits that can be changed at run time. Their defaults and descriptions are in package
// broker's settings table.
var limitKeys = []ConfigKey{
	{Name: "connections.max.idle.ms", Type: LongConfig, min: 1000},
	{Name: "login.max.connections", Type: IntConfig, min: 1},
	{Name: "login.max.cpu.percent", Type: IntConfig, min: 1, max: 100},
	{Name: "login.timeout.ms", Type: LongConfig, min: 1000},
	{Name: "max.connections", Type: IntConfig, min: 1},
	{Name: "max.connections.per.ip", Type: IntConfig},
	{Name: "max.connections.per.ip.overrides", Type: ListConfig, check: checkConnectionOverrides},
	{Name: "max.group.bytes", Type: LongConfig, min: 1},
	{Name: "max.producer.ids", Type: IntConfig, min: 1},
	{Name: "max.transactional.ids", Type: IntConfig, min: 1},
	{Name: "producer.id.expiration.ms", Type: IntConfig, min: 1},
	{Name: "queued.max.request.bytes", Type: LongConfig, min: 1 << 20},
	{Name: "socket.request.max.bytes", Type: IntConfig, min: 1024},
	{Name: "socket.request.read.timeout.ms", Type: LongConfig, min: 1000},
}

// Limits returns the limits that were set at run time for a broker or, failing that, for all brokers.
func (i *Image) Limits(broker int32) map[string]string {
	limits := map[string]string{}
	for _, config := range [...]map[string]string{i.BrokerConfig(-1), i.BrokerConfig(broker)} {
		for n := range limitKeys {
			if value, ok := config[limitKeys[n].Name]; ok {
				limits[limitKeys[n].Name] = value
			}
		}
	}
	return limits
}

// SplitConnectionOverride splits HOST:COUNT. As in Kafka, an IPv6 address needs no brackets.
func SplitConnectionOverride(text string) (host string, count int, ok bool) {
	colon := strings.LastIndexByte(text, ':')
	count, err := strconv.Atoi(text[colon+1:])
	return strings.Trim(text[:max(colon, 0)], "[]"), count, colon > 0 && err == nil && count >= 0
}

func checkConnectionOverrides(list string) string {
	for _, item := range SplitList(list) {
		if _, _, ok := SplitConnectionOverride(item); !ok {
			return "Each item must be HOST:COUNT"
		}
	}
	return ""
}
