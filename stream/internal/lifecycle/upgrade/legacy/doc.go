// Package legacy decodes the plans and checkpoints of the releases before 0.2.
//
//	release    manifest format   task checkpoint   sink checkpoint   rows
//	1363a66    1                 leat1 (text)      no sinks          old
//	afc7905    1                 leat2 (text)      none              old
//	5b39a483   1                 leat2 (text)      none              old
//	656e61fb   2                 leat2 (text)      JSON              today's
//	0.1        2                 today's           today's           today's
//
// An app with format 2 needs no conversion of its own, unless package upgrade makes an exception for 656e61fb.
// Package plantopic passes what it reads through [Markers.Complete],
// [DecodeCheckpoint] and [DecodeSink], so the app looks like any other, and its next commits store today's formats. Until the
// first of them, nothing has changed, and the earlier release can still run the app.
//
// Format 1 says too little about its operators, and its rows have other layouts. Package upgrade converts such an app, with
// the help of the ported program.
//
// This package is pure.
package legacy
