package stream

import (
	"github.com/leatlog/leat/internal/sealed"
	"github.com/leatlog/leat/stream/internal/process/guest"
)

// Guest is a goka processor that runs inside an App, and shares its connection settings and state backend. Create one with
// gokastream.NewGuest.
type Guest interface{ guestHolder }

type guestHolder = sealed.Holder[guest.Component]
