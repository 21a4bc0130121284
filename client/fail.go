package client

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/store"
)

// ErrUnavailable: the server made no decision. The error beside it says why. Decisions
// return it only in mode Error, and in mode Policy for an overload; all other calls return it in every mode.
var ErrUnavailable = errors.New("no decision to be had")

// errOverloaded is the timeout of a call while the server decides others.
var errOverloaded = fmt.Errorf("%w: no reply in time, but other calls get theirs: the server is overloaded", ErrUnavailable)

// Errors that no mode replaces. Their text is the server's.
var (
	// ErrUnknownPolicy: the server has no policy of that name. It may be misspelled or
	// deleted: decide in your program whether the request passes then.
	ErrUnknownPolicy = errors.New("the policy is unknown")
	// ErrOOM: the server has no memory for this key. It still decides on those that it has.
	ErrOOM = errors.New("the server's memory limit is reached")
	// ErrNoPermission: the server's ACL file denies the user this command or key. Other calls are not affected.
	// Require, and checks in mode Policy, also return it for a rejected password or certificate.
	ErrNoPermission = errors.New("the user has no permission")
	// ErrConflict: the ID belongs to a request, a lease or a grant of another amount, or to one that is settled. Nothing was changed.
	ErrConflict = errors.New("the ID is in use")
	// ErrUnsupported: the server, a sidecar or a node of the cluster is too old for this call, such as one with an ID.
	ErrUnsupported = errors.New("the server is too old")
)

// ErrNoReceipt: a cost was not settled, because the ID is unknown, or its receipt or lease has expired. What the request
// was charged stays charged.
var ErrNoReceipt = errors.New("no receipt")

// conflicts are how the replies of ErrConflict begin.
var conflicts = []string{
	"ERR " + engine.ErrRepeatCost.Error(), "ERR " + engine.ErrSettled.Error(), "ERR " + engine.ErrFinalCost.Error(),
	"ERR the lease with this id has another cost", "ERR this ID was used for a grant",
}

// tooOld reports whether an error reply is that of ErrUnsupported. The texts of releases cannot change any more.
func tooOld(text string) bool {
	if beginsWith(text, "ERR invalid option 'ID'", "ERR invalid option 'TTL'", "ERR invalid option 'MAXWAIT'", "ERR wrong number of arguments for 'limitall'") {
		_, valid, _ := strings.Cut(text, ": ") // the options that the command has; ACQUIRE has only ID in any release
		return !strings.Contains(valid, "TTL") && valid != "want ID"
	}
	return beginsWith(text, "ERR option ID does not ", "ERR unknown policy 'MAXWAIT'",
		"ERR unknown command 'GRANT'", "ERR invalid option 'KEEPBLOCK'", "ERR wrong number of arguments for 'override|del'",
		"ERR GRANT must end with ID", // 0.5 on KEEP
		"ERR unknown command 'SETTLE'", "ERR unknown command 'USAGE'", "ERR unknown command 'CHECK'", "ERR "+engine.ErrLevel.Error()) ||
		store.ParseReply(text).Cause == store.CauseUnknownCommand
}

func beginsWith(text string, prefixes ...string) bool {
	return slices.ContainsFunc(prefixes, func(p string) bool { return strings.HasPrefix(text, p) })
}

// replyError is an error that the server replied, which can be told by errors.Is.
type replyError struct{ is, reply error }

func (e *replyError) Error() string   { return e.reply.Error() }
func (e *replyError) Unwrap() []error { return []error{e.is, e.reply} }

// verdict is what a call says about the server.
type verdict uint8

const (
	neither verdict = iota // nothing: the caller gave up
	fine                   // it decides
	failed
)

// cannot are the first words of the server's errors that the call did not cause: it
// decides nothing for this client now.
var cannot = append([]string{
	"CLUSTERDOWN", "INDETERMINATE", "LOADING", "TRYAGAIN", "READONLY", "MASTERDOWN", "ERR max number of clients",
}, unauthorized...)

// unauthorized are those of them that no retry helps against.
var unauthorized = []string{"NOAUTH", "WRONGPASS", "DENIED"}

// repliedWith reports whether an error is a reply of the server with one of these codes.
func repliedWith(err error, codes ...string) bool {
	reply, ok := errors.AsType[redis.Error](err)
	return ok && beginsWith(reply.Error(), codes...)
}

func isReply(err error) bool {
	_, replied := errors.AsType[redis.Error](err)
	return replied
}

func isLostShard(err error) bool {
	reply, replied := errors.AsType[redis.Error](err)
	return replied && store.ParseReply(reply.Error()).Cause == store.CauseSomeKeys
}

// isTimeout includes the wait for a connection of the pool.
func isTimeout(err error) bool {
	if network, ok := errors.AsType[net.Error](err); ok && network.Timeout() {
		return true
	}
	return errors.Is(err, context.DeadlineExceeded) || errors.Is(err, redis.ErrPoolTimeout)
}

// isAuthFailure reports whether a password or a certificate was rejected, or only one side speaks TLS.
func isAuthFailure(err error) bool {
	_, untrusted := errors.AsType[*tls.CertificateVerificationError](err)
	_, plain := errors.AsType[tls.RecordHeaderError](err)
	_, unwelcome := errors.AsType[turnedAway](err)
	return untrusted || plain || unwelcome || isTLSAlert(err) || repliedWith(err, unauthorized...)
}

// isTLSAlert reports whether the server has ended a handshake, as for a missing client certificate.
func isTLSAlert(err error) bool {
	network, ok := errors.AsType[*net.OpError](err)
	return ok && (network.Op == "remote error" || isTLSAlert(network.Err))
}

// asNoPermission returns the error for an isAuthFailure, which no longer wraps ErrUnavailable.
func asNoPermission(err error) error { return &replyError{ErrNoPermission, errors.New(err.Error())} }

// judge says what an error of go-redis means for a call that took so long.
func (c *Client) judge(ctx context.Context, err error, took time.Duration) (verdict, error) {
	var reply redis.Error
	if errors.As(err, &reply) {
		return c.judgeReply(reply.Error(), err)
	}
	if !unsent(err) {
		c.counts.unknown.Add(1)
	}
	switch {
	case errors.Is(ctx.Err(), context.Canceled):
		c.counts.canceled.Add(1)
		return neither, ctx.Err()
	case isTimeout(err):
		c.counts.late.Add(1)
		if took < c.minSilence {
			// The caller had less time than a server may take.
			return neither, c.late
		}
		return failed, c.late
	}
	c.counts.failed.Add(1)
	return failed, fmt.Errorf("%w: %w", ErrUnavailable, err)
}

// judgeReply is judge for an error that the server replied.
func (c *Client) judgeReply(text string, err error) (verdict, error) {
	if tooOld(text) { // no outage, or an upgrade would open the breaker
		return fine, &replyError{ErrUnsupported, err}
	}
	if isOutage(text) {
		c.counts.failed.Add(1)
		if strings.HasPrefix(text, "INDETERMINATE") {
			c.counts.unknown.Add(1)
		}
		if store.ParseReply(text).Cause == store.CauseSomeKeys { // an open breaker would stop the limits of the other shards
			return fine, fmt.Errorf("%w: %w", ErrUnavailable, err)
		}
		return failed, fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	if beginsWith(text, conflicts...) {
		return fine, &replyError{ErrConflict, err}
	}
	c.counts.invalid.Add(1)
	switch {
	case strings.HasPrefix(text, "OOM "):
		err = &replyError{ErrOOM, err}
	case strings.HasPrefix(text, "NOPERM "):
		err = &replyError{ErrNoPermission, err}
	case strings.HasPrefix(text, "ERR unknown policy "):
		if namesTier(text) { // not ErrUnsupported, after which checks would go without IDs
			err = fmt.Errorf("client: tiers need stint 0.5 on every node, so upgrade the server: %w", err)
		}
		err = &replyError{ErrUnknownPolicy, err}
	}
	return fine, err
}
