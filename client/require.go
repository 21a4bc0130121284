package client

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/stint-dev/stint/client/internal/conn"
	"github.com/stint-dev/stint/client/internal/reply"
)

// Require should be called when an application starts. It verifies that the policies exist and that this client may
// check them, and learns what the modes Policy and Local need for an outage. It charges nothing: it checks the key
// stint-require at a cost of 0, for which the user needs +check and +limit.
//
// The error is ErrUnknownPolicy, or ErrNoPermission for a rejected password or certificate and for a missing
// permission. It is ErrUnavailable only if an outage is the sole problem. So the following code starts during an
// outage, but exits on a misconfiguration:
//
//	err := limits.Require(ctx, "api", "login")
//	if err != nil && !errors.Is(err, client.ErrUnavailable) {
//		log.Fatal(err)
//	}
//
// With a server older than 0.5, the error is ErrUnsupported.
func (c *Client) Require(ctx context.Context, policies ...string) error {
	if len(policies) == 0 {
		return errors.New("client: Require needs at least one policy")
	}
	errs := make([]error, len(policies))
	runConcurrently(len(policies), func(i int) {
		if err := c.requirePolicy(ctx, policies[i]); err != nil {
			errs[i] = fmt.Errorf("client: policy %q: %w", policies[i], err)
		}
	})
	isUnavailable := func(err error) bool { return errors.Is(err, ErrUnavailable) }
	configErrs := errors.Join(slices.DeleteFunc(slices.Clone(errs), isUnavailable)...)
	if configErrs != nil {
		return configErrs
	}
	return errors.Join(errs...)
}

func (c *Client) requirePolicy(ctx context.Context, policyRef string) error {
	if c.local != nil && c.local.noServer {
		_, err := c.local.resolvePolicy(&checkParams{policy: policyRef})
		return err
	}
	if err := c.learnFailureMode(ctx, c.sendForRequire, policyRef); err != nil {
		return err
	}
	// Ordinary checks use LIMIT, which needs a separate ACL permission from CHECK.
	if _, err := c.sendForRequire(ctx, "LIMIT", policyRef, probeKey, "0"); err != nil {
		return err
	}
	if c.local == nil {
		return nil
	}
	return c.learnPolicySpec(ctx, c.sendForRequire, withoutTier(policyRef))
}

// sendForRequire sends a command for Require. It bypasses the circuit breaker, so that each Require sees the
// server's current state.
func (c *Client) sendForRequire(ctx context.Context, args ...string) (any, error) {
	if err := c.checkSendable(ctx); err != nil {
		return nil, err
	}
	timeout := max(c.timeout, learnTimeout) // a Timeout that suits checks may be too short to connect
	o := c.retryUntilDecided(ctx, c.retry, func(ctx context.Context) outcome { return c.attemptWithTimeout(ctx, timeout, toAnySlice(args)) })
	switch {
	case conn.IsAuthFailure(o.err):
		return nil, asNoPermission(o.err)
	case errors.Is(o.err, ErrOOM): // reported as an outage, so that a flood of keys cannot keep an application from starting
		return nil, fmt.Errorf("%w: %w", ErrUnavailable, o.err)
	case reply.KindOf(o.err) == reply.OldCheck:
		return nil, fmt.Errorf("%w: Require needs stint 0.5", ErrUnsupported)
	}
	return o.reply, o.err
}
