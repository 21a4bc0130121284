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

// inlineName stands for all limits that are written out. They have no FAIL of their own, and share the server's --fail.
const inlineName = ":"

var errUndecidedProbe = fmt.Errorf("%w: the server has applied a failure mode", ErrUnavailable)

// modeName returns the name under which the failure mode of a check's policy is kept.
func modeName(word string) string {
	name := withoutTier(word)
	if strings.Contains(name, ":") {
		return inlineName
	}
	return name
}

// modeFor returns the mode that applies to a policy, which is never Policy.
func (c *Client) modeFor(word string) Mode {
	if c.mode != Policy {
		return c.mode
	}
	if _, closed := c.closedPolicies.Load(modeName(word)); closed {
		return Closed
	}
	return Open
}

// learnMode reads the failure mode of a policy. POLICY GET would not show the server's --fail, nor the right to check.
func (c *Client) learnMode(ctx context.Context, send sendFunc, word string) error {
	// A concurrency policy needs the ID.
	value, err := send(ctx, "CHECK", word, probeKey, "0", "ID", rand.Text(), "TTL", "1s", "WITH", "MODES")
	if reply.KindOf(err) == reply.NoPermission { // or a missing right would turn FAIL closed off unnoticed
		c.closedPolicies.Store(modeName(word), nil)
	}
	if err != nil {
		return err
	}
	mode, reason, err := decodeProbe(word, value)
	if err != nil {
		return err
	}
	switch mode {
	case "closed", "local":
		c.closedPolicies.Store(modeName(word), nil)
	case "open", "error":
		c.closedPolicies.Delete(modeName(word))
	}
	if byFailureMode(reason) {
		return errUndecidedProbe
	}
	return nil
}

// decodeProbe reads the reply of CHECK WITH MODES for one limit. The mode is "" if the node does not know the policy yet.
func decodeProbe(word string, value any) (mode, reason string, err error) {
	fields, _ := value.([]any)
	if len(fields) < 6 {
		return "", "", errReply
	}
	rows, _ := fields[4].([]any)
	modes, _ := fields[5].([]any)
	if len(rows) != 1 || len(modes) != 1 {
		return "", "", errReply
	}
	q := question{policy: word}
	result, err := q.read(rows[0], 1)
	mode, _ = modes[0].(string)
	return mode, result.Reason, err
}
