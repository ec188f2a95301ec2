package metadata

// CordonedLogDirs is the setting that keeps new replicas off a broker (KIP-1066). A broker has one data directory, so
// the value is "*" or empty.
const CordonedLogDirs = "cordoned.log.dirs"

// Cordoned reports whether a broker is closed to new replicas. Existing replicas are unaffected.
func (i *Image) Cordoned(broker int32) bool {
	return len(SplitList(i.brokerSetting(broker, CordonedLogDirs))) > 0
}

// brokerSetting returns a dynamic setting of the broker, or else the cluster's default for it, or else "".
func (i *Image) brokerSetting(broker int32, name string) string {
	if text, ok := i.brokerConfigs[broker][name]; ok {
		return text
	}
	return i.brokerConfigs[-1][name]
}

func checkCordon(list string) string {
	if list == "" || list == "*" {
		return ""
	}
	return "must be '*' or empty, because a broker has only one data directory"
}
