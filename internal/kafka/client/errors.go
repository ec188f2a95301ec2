package client

import (
	"errors"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
)

// Returned errors wrap one of these together with the error of the broker.
var (
	// ErrClosed means that the client, producer or group is closed.
	ErrClosed = errors.New("client: closed")
	// ErrUnknownTopic means that the topic or partition does not exist.
	ErrUnknownTopic = errors.New("client: topic or partition does not exist")
	// ErrTopicRecreated means that a topic was deleted and created again. Offsets of the old topic are invalid.
	ErrTopicRecreated = errors.New("client: topic was deleted and created again")
	// ErrTopicExists means that the topic already exists.
	ErrTopicExists = errors.New("client: topic exists already")
	// ErrOffsetOutOfRange means that the log does not contain the requested offset.
	ErrOffsetOutOfRange = errors.New("client: offset is out of range")
	// ErrFenced means that the group has removed this member or replaced it. The member no longer owns its
	// partitions and cannot commit.
	ErrFenced = errors.New("client: the group has fenced this member")
	// ErrProducerFailed means that a producer cannot continue without breaking the order. Records that were not
	// flushed may be in the log. Create a new producer.
	ErrProducerFailed = errors.New("client: producer failed")
	// ErrTimedOut accompanies [ErrProducerFailed] if an outage can be the reason: a batch was not acknowledged in
	// time, the transaction timed out, or another producer took over the transactional id.
	ErrTimedOut = errors.New("client: timed out, or replaced by another producer")
	// ErrUnknownGroup means that the group does not exist.
	ErrUnknownGroup = errors.New("client: group does not exist")
	// ErrGroupNotEmpty means that only members can do this while the group has members.
	ErrGroupNotEmpty = errors.New("client: group has members")
	// ErrInvalidConfig means that the cluster rejects the name or the value of a setting.
	ErrInvalidConfig = errors.New("client: invalid setting")
	// ErrNotAuthorized means that the program lacks a permission.
	ErrNotAuthorized = errors.New("client: not authorized")
)

// OffsetError is an [ErrOffsetOutOfRange] with the offsets that the log contains.
type OffsetError struct {
	Partition Partition
	// Offset was requested. The log contains the offsets from Start up to, but not including, End.
	Offset, Start, End int64
}

// Error implements error.
func (e *OffsetError) Error() string {
	return fmt.Sprintf("%v: %s contains offsets %d to %d, not %d", ErrOffsetOutOfRange, e.Partition, e.Start, e.End, e.Offset)
}

// Unwrap returns [ErrOffsetOutOfRange].
func (e *OffsetError) Unwrap() error { return ErrOffsetOutOfRange }

// codeError returns the error of an error code, or nil for 0.
func codeError(code int16) error {
	err := kerr.ErrorForCode(code)
	switch {
	case err == nil:
		return nil
	case errors.Is(err, kerr.UnknownTopicOrPartition), errors.Is(err, kerr.UnknownTopicID):
		return fmt.Errorf("%w: %w", ErrUnknownTopic, err)
	case errors.Is(err, kerr.TopicAlreadyExists):
		return fmt.Errorf("%w: %w", ErrTopicExists, err)
	case errors.Is(err, kerr.OffsetOutOfRange):
		return fmt.Errorf("%w: %w", ErrOffsetOutOfRange, err)
	case errors.Is(err, kerr.NonEmptyGroup):
		return fmt.Errorf("%w: %w", ErrGroupNotEmpty, err)
	case errors.Is(err, kerr.GroupIDNotFound):
		return fmt.Errorf("%w: %w", ErrUnknownGroup, err)
	case errors.Is(err, kerr.InvalidProducerEpoch), errors.Is(err, kerr.ProducerFenced), errors.Is(err, kerr.InvalidTxnState),
		errors.Is(err, kerr.InvalidProducerIDMapping):
		return fmt.Errorf("%w: %w", ErrTimedOut, err)
	case errors.Is(err, kerr.InvalidConfig), errors.Is(err, kerr.PolicyViolation):
		return fmt.Errorf("%w: %w", ErrInvalidConfig, err)
	case errors.Is(err, kerr.TopicAuthorizationFailed), errors.Is(err, kerr.ClusterAuthorizationFailed), errors.Is(err, kerr.GroupAuthorizationFailed),
		errors.Is(err, kerr.TransactionalIDAuthorizationFailed):
		return fmt.Errorf("%w: %w", ErrNotAuthorized, err)
	}
	return err
}

// messageError is codeError with the message of the broker.
func messageError(code int16, message *string) error {
	return withMessage(codeError(code), textOf(message))
}

// withMessage adds the message of the broker to err, unless err contains it.
func withMessage(err error, message string) error {
	if err == nil || strings.Contains(err.Error(), message) {
		return err
	}
	return fmt.Errorf("%w: %s", err, message)
}

// staleMetadata reports whether the client must look up the leader of the partition again after an error.
func staleMetadata(code int16) bool {
	switch kerr.ErrorForCode(code) {
	case kerr.NotLeaderForPartition, kerr.LeaderNotAvailable, kerr.FencedLeaderEpoch, kerr.UnknownLeaderEpoch,
		kerr.UnknownTopicOrPartition, kerr.UnknownTopicID, kerr.InconsistentTopicID, kerr.ReplicaNotAvailable,
		kerr.KafkaStorageError, kerr.OffsetNotAvailable, kerr.BrokerNotAvailable:
		return true
	}
	return false
}

// known adds the errors of this package to an error of kadm or kgo, as codeError does.
func known(err error) error {
	var k *kerr.Error
	if errors.As(err, &k) {
		return codeError(k.Code)
	}
	return err
}

// textOf returns the string that s points to, or "".
func textOf(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}
