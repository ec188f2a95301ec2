package scope

import (
	"context"

	"github.com/leatlog/leat/internal/kafka/client"
)

// IsCredible reports whether a command should believe another app's plan when that plan claims an access. Any tenant could claim to
// read "payroll" or to keep its events there, and so block commands for that topic. The claim is false if the ACLs show that the
// app's users may not make the access.
func IsCredible(ctx context.Context, c *client.Client, app string, claims ...client.Access) (bool, error) {
	s, err := Load(ctx, c, app, Named{})
	if err != nil {
		return false, err
	}
	return !s.KnowsUsers() || s.Check(claims...) == nil, nil
}
