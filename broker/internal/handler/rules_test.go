package handler

import (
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
	new(Handler).authorized(nodeAPIs[0])
}

func TestChecksAllocateNothing(t *testing.T) {
	c := newCluster(t, func(d *Dependencies) { d.Config.Authorization.Enable = true })
	var err error
	c.image, _, err = c.image.Apply(c.image.Offset(), 0, []metadata.Change{&metadata.ACLChange{ACL: metadata.ACL{Resource: onTopic, Name: "o",
		Pattern: kmsg.ACLResourcePatternTypePrefixed, Operation: opRead, Permission: kmsg.ACLPermissionTypeAllow, Principal: metadata.EveryUser, Host: "*"}}})
	if err != nil {
		t.Fatal(err)
	}
	request := &wire.Request{Conn: &c.conn}
	if n := testing.AllocsPerRun(100, func() {
		if who := c.caller(request); who.needs(opRead, onTopic, "orders") != nil || who.may(opWrite, onTopic, "orders") {
			t.Fatal("wrong decision")
		}
	}); n != 0 {
		t.Errorf("%v allocations", n)
	}
}
