package client

import (
	"context"
	"crypto/rand"
	"fmt"
	"strings"

	"github.com/stint-dev/stint/client/internal/reply"
)

// probeKey is the key of the check that reads a policy's failure mode. That check costs 0, so the key is never stored.
const probeKey = "stint-require"

// inlineName is the failureModeKey of all inline limits. They have no FAIL of their own, and share the server's
// --fail.
const inlineName = ":"

var errUndecidedProbe = fmt.Errorf("%w: the server could not check the policy and applied its failure mode", ErrUnavailable)

// failureModeKey returns the key under which a policy's failure mode is cached.
func failureModeKey(policyRef string) string {
	name := withoutTier(policyRef)
	if strings.Contains(name, ":") {
		return inlineName
	}
	return name
}

// resolveMode resolves the mode Policy to Open or Closed for a policy, and returns any other mode unchanged.
func (c *Client) resolveMode(mode Mode, policyRef string) Mode {
	if mode != Policy {
		return mode
	}
	if _, closed := c.closedPolicies.Load(failureModeKey(policyRef)); closed {
		return Closed
	}
	return Open
}

// learnFailureMode fetches and caches a policy's failure mode. It uses CHECK, because POLICY GET shows neither the
// server's --fail nor whether the user may check the policy.
func (c *Client) learnFailureMode(ctx context.Context, send sendFunc, policyRef string) error {
	wasClosed := c.resolveMode(Policy, policyRef) == Closed
	// Send an ID, because CHECK requires one for a concurrency policy.
	value, err := send(ctx, "CHECK", policyRef, probeKey, "0", "ID", rand.Text(), "TTL", "1s", "WITH", "MODES")
	if reply.KindOf(err) == reply.NoPermission { // assume closed, so that a missing permission cannot silently disable FAIL closed
		c.closedPolicies.Store(failureModeKey(policyRef), nil)
	}
	if err != nil {
		return err
	}
	mode, reason, err := decodeFailureModeProbe(policyRef, value)
	if err != nil {
		return err
	}
	if isClosedMode(mode) != wasClosed { // otherwise it could only undo what a newer reply has shown meanwhile
		c.recordFailureMode(policyRef, mode)
	}
	if isFailureModeReason(reason) {
		return errUndecidedProbe
	}
	return nil
}

// recordFailureMode caches a failure mode from a reply to CHECK. The mode "" changes nothing.
func (c *Client) recordFailureMode(policyRef, mode string) {
	key := failureModeKey(policyRef)
	_, wasClosed := c.closedPolicies.Load(key) // so that the usual reply takes no lock
	switch {
	case !wasClosed && isClosedMode(mode):
		c.closedPolicies.Store(key, nil)
	case wasClosed && (mode == "open" || mode == "error"):
		c.closedPolicies.Delete(key)
	}
}

func isClosedMode(mode string) bool { return mode == "closed" || mode == "local" }

// decodeFailureModeProbe reads the reply of CHECK WITH MODES for one limit. The mode is "" if the node does not know the policy yet.
func decodeFailureModeProbe(policyRef string, value any) (mode, reason string, err error) {
	rows, modes := fieldAt[[]any](value, 4), fieldAt[[]any](value, 5)
	if len(rows) != 1 || len(modes) != 1 {
		return "", "", errUnexpectedReply
	}
	q := checkParams{policy: policyRef}
	result, err := q.parseReply(rows[0], 1)
	mode, _ = modes[0].(string)
	return mode, result.Reason, err
}
