package monitor

// These are the log messages of an app that package program has to know, so that its log says each thing once.
const (
	ReadyMessage  = "the app is ready"
	FailedMessage = "the app has failed"
)
