package metadata

// CordonedLogDirs is the setting that keeps new replicas off a broker (KIP-1066). A broker has one data directory, so
// the value is "*" or empty.
const CordonedLogDirs = "cordoned.log.dirs"

// Cordoned reports whether a broker is closed to new replicas. Existing replicas are unaffected.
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
	return "must be '*' or empty, because a broker has only one data directory"
}
