package authorize

import (
	"net"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/wire"
)

func TestAnAPIWithoutARuleIsNotServed(t *testing.T) {
	defer func() {
		if recover() == nil {
			t.Error("an API of the nodes can be served to clients")
		}
	}()
	new(Authorizer).Guard(kmsg.AlterPartition.Int16(), nil)
}

func TestChecksAllocateNothing(t *testing.T) {
	image, _, err := metadata.Empty().Apply(0, 0, []metadata.Change{&metadata.ACLChange{ACL: metadata.ACL{Resource: OnTopic, Name: "o",
		Pattern: kmsg.ACLResourcePatternTypePrefixed, Operation: Read, Permission: kmsg.ACLPermissionTypeAllow, Principal: metadata.EveryUser, Host: "*"}}})
	if err != nil {
		t.Fatal(err)
	}
	a := &Authorizer{Config: Config{Enable: true}, Image: func() *metadata.Image { return image }}
	request := &wire.Request{Conn: &wire.Conn{Principal: "User:shop", RemoteAddr: &net.TCPAddr{IP: net.IPv4(10, 0, 0, 1)}}}
	if n := testing.AllocsPerRun(100, func() {
		if who := a.Caller(request); who.Needs(Read, OnTopic, "orders") != nil || who.May(Write, OnTopic, "orders") {
			t.Fatal("wrong decision")
		}
	}); n != 0 {
		t.Errorf("%v allocations", n)
	}
}
