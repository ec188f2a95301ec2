package monitor

// These log messages are exported so that package program can recognize them and avoid reporting the same event twice.
const (
	WaitingMessage = "waiting for processes with another topology; this version will take over when it outnumbers them"
	ReadyMessage   = "the app is ready"
	FailedMessage  = "the app has failed"
)
