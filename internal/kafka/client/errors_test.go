package client

import (
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
)

func TestRejectedLoginKeepsItsAdvice(t *testing.T) {
	if err := known(explain(kerr.SaslAuthenticationFailed)); !errors.Is(err, ErrAccess) {
		t.Errorf("got %v", err)
	}
}
