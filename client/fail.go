package client

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
)

// Mode is a failure mode. It applies when the server makes no decision, because it cannot be reached, replies too late,
// or says that it cannot decide.
//
// In every mode, a key that the server has reported to this client as blocked or banned stays denied while that lasts.
// So does a blocked address that package httplimit has met, whatever key it sends.
//
// If a reply was late or lost, the server may have counted the request although the mode applied: see Stats.Unknown.
//
// A mode does not hide errors that the caller has to know: wrong arguments, a key of another kind, an unknown policy, a
// missing permission, or a server without memory. It does apply when the server rejects the password, which may have
// changed while the program runs.
type Mode uint8

const (
	// Error returns an error that wraps ErrUnavailable.
	Error Mode = iota
	// Open allows, with the reason "open".
	Open
	// Closed denies, with the reason "closed" and a wait of 1 s.
	Closed
	// Local decides in this process, with the reason "local", by each limit divided by
	// Options.Instances, but at least 1. Limit and Remaining are of that share. SHADOW,
	// JITTER, BAN and SCALE of a policy hold, but overrides do not. Under a policy that is not known yet, or when
	// 64 MiB are used up, it acts as Open. It denies under a lifetime quota, with a wait of 1 s, because only the server
	// knows a balance.
	Local
)

// String is the mode's name: error, open, closed or local.
func (m Mode) String() string {
	if m > Local {
		return "unknown"
	}
	return policy.FailModes[m].String()
}

// failsOpen reports whether the mode can allow a request that the server has not decided.
func (m Mode) failsOpen() bool { return m == Open || m == Local }

// ErrUnavailable: the server made no decision. The error beside it says why. Decisions
// return it only in mode Error; all other calls return it in every mode.
var ErrUnavailable = errors.New("no decision to be had")

// Errors that no mode replaces. Their text is the server's.
var (
	// ErrUnknownPolicy: the server has no policy of that name. It may be misspelled or
	// deleted: decide in your program whether the request passes then.
	ErrUnknownPolicy = errors.New("the policy is unknown")
	// ErrOOM: the server has no memory for this key. It still decides on those that it has.
	ErrOOM = errors.New("the server's memory limit is reached")
	// ErrNoPermission: the server's ACL file denies the user this command or key. Other calls are not affected.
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

// judge says what an error of go-redis means for a call that took so long.
func (c *Client) judge(ctx context.Context, err error, took time.Duration) (verdict, error) {
	var reply redis.Error
	if errors.As(err, &reply) {
		return c.judgeReply(reply.Error(), err)
	}
	if !unsent(err) {
		c.counts.unknown.Add(1)
	}
	var network net.Error
	switch {
	case errors.Is(ctx.Err(), context.Canceled):
		c.counts.canceled.Add(1)
		return neither, ctx.Err()
	case errors.Is(err, context.DeadlineExceeded), errors.As(err, &network) && network.Timeout():
		c.counts.late.Add(1)
		if took < c.timeout/2 {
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

// answer is the mode's answer to a question that the server did not decide because of err.
func (c *Client) answer(q *question, err error) (Result, error) {
	if !errors.Is(err, ErrUnavailable) {
		return Result{}, c.counts.rejected(err)
	}
	c.counts.undecided.Add(1)
	if r, ok := c.denied(q); ok {
		return r, nil
	}
	switch c.mode {
	case Error:
		return Result{}, err
	case Local:
		c.tiers.add(q.policy)
		return c.local.decide(q)
	}
	return q.outright(c.mode), nil
}

// outright is the answer of the modes Open and Closed.
func (q *question) outright(m Mode) Result {
	if m == Closed {
		return Result{Limit: q.size, RetryAfter: time.Second, Reason: "closed"}
	}
	return Result{Allowed: true, Granted: q.cost, Limit: q.size, Reason: "open"}
}

// answerAll is answer for LimitAll.
func (c *Client) answerAll(requests []Request, err error) (Result, []Result, error) {
	if !errors.Is(err, ErrUnavailable) {
		return Result{}, nil, c.counts.rejected(err)
	}
	c.counts.undecided.Add(1)
	if all, each := c.deniedAll(requests); each != nil {
		return all, each, nil
	}
	switch {
	case c.mode == Error || len(requests) == 0:
		return Result{}, nil, err
	case c.mode == Local:
		for i := range requests {
			c.tiers.add(requests[i].q.policy)
		}
		return c.local.decideAll(requests)
	}
	each := make([]Result, len(requests))
	for i := range each {
		each[i] = requests[i].q.outright(c.mode)
	}
	return together(each, c.mode == Open, 0, each[0].RetryAfter), each, nil
}
