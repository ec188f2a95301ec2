package tenants

import (
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"reflect"
	"slices"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// access is a request's use of one resource. name is a topic's ID in hexadecimal if the request has no name.
type access struct {
	request  kmsg.Key
	resource kmsg.ACLResourceType
	name     string
}

func (a access) String() string {
	return fmt.Sprintf("%s for %v %q", a.request.Name(), a.resource, a.name)
}

// harmless lists the requests that change nothing and return no records. The wiretap records all others.
var harmless = []kmsg.Key{
	kmsg.ApiVersions, kmsg.SASLHandshake, kmsg.SASLAuthenticate, kmsg.Metadata, kmsg.FindCoordinator, kmsg.ListOffsets, kmsg.OffsetFetch,
	kmsg.OffsetForLeaderEpoch, kmsg.ListGroups, kmsg.DescribeGroups, kmsg.ConsumerGroupDescribe, kmsg.DescribeConfigs, kmsg.DescribeACLs,
	kmsg.DescribeCluster, kmsg.DescribeLogDirs, kmsg.DescribeProducers, kmsg.DescribeTransactions, kmsg.ListTransactions,
	kmsg.DescribeQuorum, kmsg.ListPartitionReassignments,
}

// wiretap forwards connections to a broker, and records what their requests use.
type wiretap struct {
	t        testing.TB
	listener net.Listener

	mu       sync.Mutex
	accesses []access
}

func startWiretap(t testing.TB, broker string) *wiretap {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	t.Cleanup(func() { must(t, listener.Close()) })
	w := &wiretap{t: t, listener: listener}
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			go w.forward(conn, broker)
		}
	}()
	return w
}

func (w *wiretap) address() string { return w.listener.Addr().String() }

// take returns the accesses since the last call.
func (w *wiretap) take() []access {
	w.mu.Lock()
	defer w.mu.Unlock()
	taken := w.accesses
	w.accesses = nil
	return taken
}

// forward serves a connection until either side closes it.
func (w *wiretap) forward(conn net.Conn, address string) {
	defer conn.Close()
	broker, err := net.Dial("tcp", address)
	if err != nil {
		return
	}
	defer broker.Close()
	go func() {
		defer conn.Close()
		_, _ = io.Copy(conn, broker) // the client notices any error
	}()
	for {
		frame := make([]byte, 4)
		if _, err := io.ReadFull(conn, frame); err != nil {
			return
		}
		frame = append(frame, make([]byte, binary.BigEndian.Uint32(frame))...)
		if _, err := io.ReadFull(conn, frame[4:]); err != nil {
			return
		}
		w.record(frame[4:])
		if _, err := broker.Write(frame); err != nil {
			return
		}
	}
}

func (w *wiretap) record(frame []byte) {
	r := kbin.Reader{Src: frame}
	key := kmsg.Key(r.Int16())
	if slices.Contains(harmless, key) {
		return
	}
	request := key.Request()
	if request == nil {
		return // one of Leat's own requests, which ask for a broker's health
	}
	request.SetVersion(r.Int16())
	r.Int32()          // the correlation ID
	r.NullableString() // the client ID
	if request.IsFlexible() {
		kmsg.SkipTags(&r)
	}
	if err := request.ReadFrom(r.Src); err != nil {
		w.t.Errorf("the wiretap can't read a %s request: %v", key.Name(), err)
	}
	fields := reflect.ValueOf(request).Elem()
	if validates := fields.FieldByName("ValidateOnly"); validates.IsValid() && validates.Bool() {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.collect(key, "", fields)
}

// resourceFields says which type of resource a field of a request names.
var resourceFields = map[string]kmsg.ACLResourceType{
	"Topic": kmsg.ACLResourceTypeTopic, "TopicID": kmsg.ACLResourceTypeTopic, "TopicNames": kmsg.ACLResourceTypeTopic,
	"ResourceName": kmsg.ACLResourceTypeTopic, "Group": kmsg.ACLResourceTypeGroup, "Groups": kmsg.ACLResourceTypeGroup,
	"TransactionalID": kmsg.ACLResourceTypeTransactionalId, "TransactionID": kmsg.ACLResourceTypeTransactionalId,
}

// collect records the resources that a field names, at any depth.
func (w *wiretap) collect(key kmsg.Key, field string, v reflect.Value) {
	var name string
	switch v.Kind() {
	case reflect.Pointer:
		w.collect(key, field, v.Elem())
	case reflect.Struct:
		for f, value := range v.Fields() {
			w.collect(key, f.Name, value)
		}
	case reflect.Slice:
		for i := range v.Len() {
			w.collect(key, field, v.Index(i))
		}
	case reflect.String:
		name = v.String()
	case reflect.Array:
		if !v.IsZero() {
			name = fmt.Sprintf("%x", v)
		}
	}
	a := access{key, resourceFields[field], name}
	if a.resource != kmsg.ACLResourceTypeUnknown && name != "" && !slices.Contains(w.accesses, a) {
		w.accesses = append(w.accesses, a)
	}
}
