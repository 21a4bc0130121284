package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"

	"github.com/redis/go-redis/v9"

	"github.com/stint-dev/stint/client/internal/conn"
	"github.com/stint-dev/stint/client/internal/reply"
)

// Require verifies that the policies exist and that this client may check them. Call it when the application
// starts. It also fetches the settings that middleware and the modes Policy and Local need in an outage. It charges
// nothing: it checks the key stint-require at a cost of 0. The user needs the ACL permissions +check and
// +limit.
//
// It returns an error for a mistake. A missing policy gives ErrUnknownPolicy. A missing permission, or a rejected
// password or certificate, gives ErrNoPermission. A closed client and a cancelled ctx are errors too.
//
// In an outage, in an overload or with full memory, Require logs one warning with log/slog and returns nil, so that
// the application can start. It does the same if the deadline of ctx passes while it waits for the server.
//
// If a node is silent, Require tries the others, even if Options.Retry is negative.
func (c *Client) Require(ctx context.Context, policies ...string) error {
	if len(policies) == 0 {
		return errors.New("client: Require needs at least one policy")
	}
	errs := make([]error, len(policies))
	runConcurrently(len(policies), func(i int) {
		errs[i] = c.requirePolicy(ctx, policies[i])
	})
	var mistakes []error
	var unverified []string
	var cause error
	for i, err := range errs {
		switch {
		case err == nil:
		case errors.Is(err, ErrUnavailable):
			unverified = append(unverified, policies[i])
			cause = cmp.Or(cause, err)
		default:
			mistakes = append(mistakes, fmt.Errorf("client: policy %q: %w", policies[i], err))
		}
	}
	if len(mistakes) > 0 {
		return errors.Join(mistakes...)
	}
	if cause != nil {
		slog.WarnContext(ctx, "stint: starting without stint, so these policies are not verified", "policies", unverified, "err", cause)
	}
	return nil
}

func (c *Client) requirePolicy(ctx context.Context, policyRef string) error {
	if c.isClosing() {
		return errCheckAfterClose
	}
	if c.local != nil && c.local.noServer {
		_, err := c.local.resolvePolicy(&checkParams{policy: policyRef})
		return err
	}
	err := c.learnFailureMode(ctx, c.sendForRequire, policyRef)
	if err == nil || errors.Is(err, ErrUnavailable) { // after an outage, the policy is learned when the server is back
		c.watchUsedPolicy(policyRef)
	}
	if err != nil {
		return err
	}
	// Try LIMIT too. Ordinary checks use it, and its ACL permission is separate from CHECK's.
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
	o := outcome{err: c.checkSendable(ctx)}
	if o.err == nil {
		o = c.retryUntilDecided(ctx, c.retry, func(ctx context.Context) outcome { return c.attemptEachNode(ctx, toAnySlice(args)) })
	}
	switch {
	case c.isClosing(), errors.Is(o.err, redis.ErrClosed): // o.err may wrap ErrUnavailable, but this is no outage
		return nil, errCheckAfterClose
	case conn.IsAuthFailure(o.err):
		return nil, asNoPermission(o.err)
	case errors.Is(o.err, ErrOOM): // reported as an outage, so that a flood of keys cannot keep an application from starting
		return nil, fmt.Errorf("%w: %w", ErrUnavailable, o.err)
	}
	return o.reply, o.err
}

// attemptEachNode sends an idempotent command to one node after another, until a node replies. A failover alone stops
// at a silent node, which may have applied the command and has used up the timeout.
func (c *Client) attemptEachNode(ctx context.Context, args []any) (o outcome) {
	timeout := max(c.timeout, learnTimeout) // a Timeout that suits checks may be too short to connect
	first := c.currentNode.Load()
	for i := range uint32(max(len(c.nodes), 1)) {
		o = c.attemptFromNode(ctx, first+i, timeout, args)
		if i > 0 && o.health == healthOK {
			c.currentNode.Store(first + i)
		}
		if !c.isRetryable(o.err) || reply.IsError(o.err) || ctx.Err() != nil {
			break
		}
	}
	return o
}
