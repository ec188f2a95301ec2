package controller

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/tagged"
)

// controllerRole is a pseudo-feature that a broker registers if it is also a controller. Kafka's registration request
// has no field for a node's roles.
const controllerRole = "leat.controller"

// RegistrationRequest returns the request that registers b. The controller decides b's epoch and whether it is
// fenced. The caller must add the cluster ID and the previous epoch.
func RegistrationRequest(b *metadata.Broker) *kmsg.BrokerRegistrationRequest {
	r := kmsg.NewPtrBrokerRegistrationRequest()
	r.SetVersion(r.MaxVersion())
	r.BrokerID = b.ID
	r.IncarnationID = b.Incarnation
	if b.Rack != "" {
		r.Rack = &b.Rack
	}
	if !b.Directory.IsZero() {
		r.LogDirs = [][16]byte{b.Directory}
	}
	for _, l := range b.Listeners {
		r.Listeners = append(r.Listeners, kmsg.BrokerRegistrationRequestListener{Name: l.Name, Host: l.Host, Port: uint16(l.Port)})
	}
	for _, f := range b.Features {
		r.Features = append(r.Features, kmsg.BrokerRegistrationRequestFeature{Name: f.Name, MinSupportedVersion: f.Min, MaxSupportedVersion: f.Max})
	}
	if slices.Contains(b.Roles, "controller") {
		r.Features = append(r.Features, kmsg.BrokerRegistrationRequestFeature{Name: controllerRole, MinSupportedVersion: 1, MaxSupportedVersion: 1})
	}
	return r
}

// registeredBroker returns the broker that a registration request describes.
func registeredBroker(r *kmsg.BrokerRegistrationRequest) *metadata.Broker {
	b := &metadata.Broker{ID: r.BrokerID, Incarnation: r.IncarnationID, Roles: []string{"broker"}}
	if r.Rack != nil {
		b.Rack = *r.Rack
	}
	if len(r.LogDirs) > 0 {
		b.Directory = r.LogDirs[0]
	}
	for _, l := range r.Listeners {
		b.Listeners = append(b.Listeners, metadata.Listener{Name: l.Name, Host: l.Host, Port: int32(l.Port)})
	}
	for _, f := range r.Features {
		if f.Name == controllerRole {
			b.Roles = append(b.Roles, "controller")
			continue
		}
		b.Features = append(b.Features, metadata.FeatureRange{Name: f.Name, Min: f.MinSupportedVersion, Max: f.MaxSupportedVersion})
	}
	return b
}

// Shutdown describes how a broker's previous process ended.
type Shutdown byte

const (
	CleanShutdown    Shutdown = iota // closed its logs properly
	Crash                            // crashed, but had synced every record that it acknowledged
	CrashWithoutSync                 // crashed while running with flush=interval or flush=os
)

// shutdownTag identifies the tagged registration field that holds a Shutdown. It is far above Kafka's own tags.
const shutdownTag = 10_000

// SetShutdown records in a registration how the broker's previous process ended. Kafka signals a crash by omitting
// the previous epoch. Leat uses a separate field, because it needs that epoch to replace the old registration without
// waiting for the session to expire.
func SetShutdown(request *kmsg.BrokerRegistrationRequest, s Shutdown) {
	request.UnknownTags.Set(shutdownTag, []byte{byte(s)})
}

// shutdownOf returns the Shutdown recorded in a registration.
func shutdownOf(request *kmsg.BrokerRegistrationRequest) (s Shutdown) {
	if data, _ := tagged.Get(&request.UnknownTags, shutdownTag); len(data) == 1 {
		s = Shutdown(data[0])
	}
	return s
}
