package metadata

import (
	"reflect"
	"testing"

	"github.com/leatlog/leat/internal/kafka/scram"
)

func TestCredentialsInSnapshots(t *testing.T) {
	const user = `a,"salt":"b`
	c := scram.NewCredential(scram.Upsertion{Mechanism: 1, Iterations: 4096, Salt: []byte("salt"), SaltedPassword: []byte("salted")})
	first, _, err := Empty().Apply(0, 0, []Change{&CredentialChange{User: user, Credential: c}, &CredentialChange{User: "b", Credential: c}})
	if err != nil {
		t.Fatal(err)
	}
	second, _, err := first.Apply(1, 0, []Change{&CredentialRemovedChange{User: "b", Mechanism: 1}})
	if err != nil || len(first.Users()) != 2 {
		t.Fatalf("%v; the earlier image has %q", err, first.Users())
	}
	snapshot := second.Encode()
	for _, want := range []scram.Credential{c, {Mechanism: 1, Iterations: 4096, Salt: []byte{}, StoredKey: []byte{}, ServerKey: []byte{}}} {
		image, err := DecodeImage(snapshot)
		if err != nil {
			t.Fatal(err)
		}
		if got, _ := image.Credential(user, 1); !reflect.DeepEqual(got, want) || image.CredentialCount() != 1 {
			t.Errorf("got %+v from %s, want %+v", got, snapshot, want)
		}
		Redact(snapshot)
	}
}
