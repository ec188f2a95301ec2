package monitor

// These are the log messages of an app that package program has to know, so that its log says each thing once.
const (
	WaitingMessage = "waiting for processes with another topology; this one will take over when they have stopped"
	ReadyMessage   = "the app is ready"
	FailedMessage  = "the app has failed"
)
