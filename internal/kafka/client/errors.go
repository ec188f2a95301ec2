package client

import (
	"errors"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
)

// Errors from this package wrap one of these sentinels along with the broker's error.
var (
	// ErrClosed means that the client, producer or group is closed.
	ErrClosed = errors.New("client: closed")
	// ErrUnknownTopic means that the topic or partition does not exist.
	ErrUnknownTopic = errors.New("client: topic or partition does not exist")
	// ErrTopicRecreated means that a topic was deleted and created again. Offsets of the old topic are invalid.
	ErrTopicRecreated = errors.New("client: topic was deleted and created again")
	// ErrTopicExists means that the topic already exists.
	ErrTopicExists = errors.New("client: topic already exists")
	// ErrOffsetOutOfRange means that the log does not contain the requested offset.
	ErrOffsetOutOfRange = errors.New("client: offset is out of range")
	// ErrFenced means that the group has removed this member or replaced it. The member no longer owns its
	// partitions and cannot commit.
	ErrFenced = errors.New("client: the group has fenced this member")
	// ErrProducerFailed means that a producer can't continue without reordering records. Unflushed records may or may not
	// be in the log. Create a new producer.
	ErrProducerFailed = errors.New("client: producer failed")
	// ErrTimedOut accompanies [ErrProducerFailed] if the cause may be an outage: a batch wasn't acknowledged in time, the
	// transaction timed out, or another producer took over the transactional ID.
	ErrTimedOut = errors.New("client: timed out, or replaced by another producer")
	// ErrUnknownGroup means that the group does not exist.
	ErrUnknownGroup = errors.New("client: group does not exist")
	// ErrGroupNotEmpty means that the operation requires a group with no active members.
	ErrGroupNotEmpty = errors.New("client: group has members")
	// ErrInvalidConfig means that the cluster rejects the name or the value of a setting.
	ErrInvalidConfig = errors.New("client: invalid setting")
	// ErrNotAuthorized means that the program lacks a permission.
	ErrNotAuthorized = errors.New("client: not authorized")
)

// OffsetError wraps [ErrOffsetOutOfRange] and reports the log's valid offset range.
type OffsetError struct {
	Partition Partition
	// Offset is the requested offset. The log contains the range [Start, End).
	Offset, Start, End int64
}

// Error implements error.
func (e *OffsetError) Error() string {
	return fmt.Sprintf("%v: %s contains offsets %d to %d, not %d", ErrOffsetOutOfRange, e.Partition, e.Start, e.End, e.Offset)
}

// Unwrap returns [ErrOffsetOutOfRange].
func (e *OffsetError) Unwrap() error { return ErrOffsetOutOfRange }

// codeError converts a Kafka error code to an error, or to nil if the code is 0.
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

// messageError converts a Kafka error code to an error that includes the broker's message.
func messageError(code int16, message *string) error {
	return withMessage(codeError(code), textOf(message))
}

// withMessage appends the broker's message to err, unless err already contains it.
func withMessage(err error, message string) error {
	if err == nil || strings.Contains(err.Error(), message) {
		return err
	}
	return fmt.Errorf("%w: %s", err, message)
}

// staleMetadata reports whether an error code means that the partition's leader must be looked up again.
func staleMetadata(code int16) bool {
	switch kerr.ErrorForCode(code) {
	case kerr.NotLeaderForPartition, kerr.LeaderNotAvailable, kerr.FencedLeaderEpoch, kerr.UnknownLeaderEpoch,
		kerr.UnknownTopicOrPartition, kerr.UnknownTopicID, kerr.InconsistentTopicID, kerr.ReplicaNotAvailable,
		kerr.KafkaStorageError, kerr.OffsetNotAvailable, kerr.BrokerNotAvailable:
		return true
	}
	return false
}

// known wraps a Kafka error from kadm or kgo in the matching sentinel error from this package. An [ErrAccess] keeps its advice.
func known(err error) error {
	if k, ok := errors.AsType[*kerr.Error](err); ok && !errors.Is(err, ErrAccess) {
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
