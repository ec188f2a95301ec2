package metadata

// CordonedLogDirs is the configuration of brokers that must not get more replicas (KIP-1066). A
// broker has one data directory, so the value is "*" or empty.
const CordonedLogDirs = "cordoned.log.dirs"

// Cordoned reports whether a broker must not get more replicas. Its replicas stay.
func (i *Image) Cordoned(broker int32) bool {
	text, ok := i.brokerConfigs[broker][CordonedLogDirs]
	if !ok {
		text = i.brokerConfigs[-1][CordonedLogDirs]
	}
	return len(SplitList(text)) > 0
}

func checkCordon(list string) string {
	if list == "" || list == "*" {
		return ""
	}
	return "must be '*', for the one directory of the broker, or empty"
}
