package controller

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/scram"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// These limits keep the image and the entries of the metadata log small.
const (
	maxCredentials       = 50_000
	maxCredentialChanges = 2_000 // per request
	maxSaltBytes         = 128
)

// alterCredentials handles AlterUserScramCredentials (KIP-554). As in Kafka, a request can change only one credential
// per user.
func (c *Controller) alterCredentials(request *kmsg.AlterUserSCRAMCredentialsRequest, response *kmsg.AlterUserSCRAMCredentialsResponse) *kerr.Error {
	if len(request.Deletions)+len(request.Upsertions) > maxCredentialChanges {
		return wire.Errorf(kerr.PolicyViolation, "Change at most %d credentials at once.", maxCredentialChanges)
	}
	type alteration struct {
		user   string
		change metadata.Change
		err    *kerr.Error
	}
	var all []alteration
	for _, d := range request.Deletions {
		m := scram.Mechanism(d.Mechanism)
		err := checkCredentialKey(d.Name, m)
		if _, exists := c.image.Credential(d.Name, m); err == nil && !exists {
			err = wire.Errorf(kerr.ResourceNotFound, "Attempt to delete a user credential that does not exist")
		}
		all = append(all, alteration{d.Name, &metadata.CredentialRemovedChange{User: d.Name, Mechanism: m}, err})
	}
	count := c.image.CredentialCount()
	for _, u := range request.Upsertions {
		err := checkUpsertion(u)
		if _, exists := c.image.Credential(u.Name, scram.Mechanism(u.Mechanism)); err == nil && !exists {
			count++
			if count > maxCredentials {
				err = wire.Errorf(kerr.PolicyViolation, "The cluster has %d credentials. Delete some first.", maxCredentials)
			}
		}
		all = append(all, alteration{u.Name, &metadata.CredentialChange{User: u.Name, Credential: scram.NewCredential(u)}, err})
	}
	var changes []metadata.Change
	for a, repeated := range distinct(all, func(a *alteration) string { return a.user }) {
		if a.err == nil && repeated {
			a.err = wire.Errorf(kerr.DuplicateResource, "A user credential cannot be altered twice in the same request")
		}
		if a.err == nil {
			changes = append(changes, a.change)
		}
		result := kmsg.AlterUserSCRAMCredentialsResponseResult{User: a.user}
		setError(&result.ErrorCode, &result.ErrorMessage, a.err)
		response.Results = append(response.Results, result)
	}
	c.propose(changes)
	return nil
}

func checkCredentialKey(user string, m scram.Mechanism) *kerr.Error {
	switch {
	case user == "":
		return wire.Errorf(kerr.UnacceptableCredential, "Username must not be empty")
	case !scram.ValidUser(user):
		return wire.Errorf(kerr.UnacceptableCredential, "Username must be at most %d bytes of UTF-8 without control characters", scram.MaxUserBytes)
	case !m.Valid():
		return wire.Errorf(kerr.UnsupportedSaslMechanism, "Unknown SCRAM mechanism")
	}
	return nil
}

func checkUpsertion(u scram.Upsertion) *kerr.Error {
	switch err := checkCredentialKey(u.Name, scram.Mechanism(u.Mechanism)); {
	case err != nil:
		return err
	case u.Iterations < scram.MinIterations:
		return wire.Errorf(kerr.UnacceptableCredential, "Too few iterations")
	case u.Iterations > scram.MaxIterations:
		return wire.Errorf(kerr.UnacceptableCredential, "Too many iterations")
	case len(u.Salt) == 0 || len(u.Salt) > maxSaltBytes:
		return wire.Errorf(kerr.UnacceptableCredential, "The salt must have 1 to %d bytes", maxSaltBytes)
	case len(u.SaltedPassword) == 0:
		return wire.Errorf(kerr.UnacceptableCredential, "The salted password must not be empty")
	}
	return nil
}
