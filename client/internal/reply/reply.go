// Package reply classifies the server's error replies, so that the client branches on a Kind and never on text.
//
// No other code of the client matches the text of an error reply. Each sentence that this package matches belongs
// in client/testdata/errors.json. The Python and Node clients share that file, and a test checks the server against
// it.
package reply

import (
	"errors"
	"regexp"
	"slices"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
)

// Kind says what an error reply means. The values are those of client/testdata/errors.json.
type Kind string

// The kinds of error replies.
const (
	None Kind = "" // no error, or one that is not a reply

	ClusterDown   Kind = "cluster_down"  // the command was not applied
	Indeterminate Kind = "indeterminate" // the command may have been applied
	Unavailable   Kind = "unavailable"   // the node is loading, read-only or at its connection limit
	Unauthorized  Kind = "unauthorized"

	IDUsed    Kind = "id_used"    // the ID was used by a request or a grant of a different amount
	IDSettled Kind = "id_settled" // a check has reused the ID of a settled request
	CostFinal Kind = "cost_final" // SETTLE has named a request that is already settled at a different cost
	LeaseCost Kind = "lease_cost"

	TooOld   Kind = "too_old"
	OldCheck Kind = "old_check" // the server runs 0.4, whose CHECK has neither UNLESSBLOCKED nor WITH MODES
	OldRaise Kind = "old_raise" // a relative override such as x10 was rejected; for OVERRIDE SET, this means that the server runs 0.4

	CannotForce   Kind = "cannot_force"
	NeedsTLS      Kind = "needs_tls"
	NoPermission  Kind = "no_permission"
	OutOfMemory   Kind = "out_of_memory"
	Protocol      Kind = "protocol"
	UnknownPolicy Kind = "unknown_policy"
	Invalid       Kind = "invalid" // any other reply
)

// IsOutage reports whether the error means that the server currently cannot serve this client, as opposed to a
// problem with the command.
func (k Kind) IsOutage() bool {
	return k == ClusterDown || k == Indeterminate || k == Unavailable || k == Unauthorized
}

// kindsByPrefix is searched in order, so specific prefixes must come before more general ones.
var kindsByPrefix = []struct {
	kind     Kind
	prefixes []string
}{
	{ClusterDown, []string{"CLUSTERDOWN"}},
	{Indeterminate, []string{"INDETERMINATE"}},
	{Unavailable, []string{"ERR max number of clients", "LOADING", "TRYAGAIN", "READONLY", "MASTERDOWN"}},
	{Unauthorized, []string{"NOAUTH", "WRONGPASS", "DENIED"}},
	{OutOfMemory, []string{"OOM "}},
	{NoPermission, []string{"NOPERM "}},
	{IDUsed, []string{"ERR this ID was used"}},
	{CostFinal, []string{"ERR the request with this ID is settled at another cost"}},
	{IDSettled, []string{"ERR the request with this ID is settled"}},
	{LeaseCost, []string{"ERR the lease with this id has another cost"}},
	{CannotForce, []string{"ERR option FORCE does not "}},
	{NeedsTLS, []string{"ERR this port speaks TLS"}},
	{Protocol, []string{"ERR Protocol error"}},
	{TooOld, []string{
		"ERR some nodes of the cluster cannot read this kind of value",
		// Sent by stint 0.5.
		"ERR GRANT must end with ID",
		// Sent by stint 0.4.
		"ERR unknown command 'GRANT'", "ERR invalid option 'KEEPBLOCK'", "ERR wrong number of arguments for 'override|del'",
		// Sent by stint 0.3.
		"ERR unknown command 'SETTLE'", "ERR unknown command 'USAGE'", "ERR unknown command 'CHECK'",
		"ERR option ID does not ", "ERR unknown policy 'MAXWAIT'",
	}},
	{UnknownPolicy, []string{"ERR unknown policy "}},
}

var raiseAsLimit = regexp.MustCompile(`^ERR invalid (override|limit|capacity) '[xX+]\d`)

// KindOf returns the kind of the error reply that err is or wraps.
func KindOf(err error) Kind {
	reply, replied := errors.AsType[redis.Error](err)
	if !replied {
		return None
	}
	text := reply.Error()
	for _, entry := range kindsByPrefix {
		if hasAnyPrefix(text, entry.prefixes...) {
			return entry.kind
		}
	}
	switch {
	case isFromServerWithoutReceipts(text), IsOldLeader(err):
		return TooOld
	case hasAnyPrefix(text, "ERR syntax error: want CHECK") && !strings.Contains(text, "UNLESSBLOCKED"):
		return OldCheck
	case raiseAsLimit.MatchString(text):
		return OldRaise
	}
	return Invalid
}

// isFromServerWithoutReceipts reports whether an error about an option comes from a server before 0.4, rather than
// from a misplaced option. It distinguishes the two by the valid options that the reply lists.
func isFromServerWithoutReceipts(text string) bool {
	if !hasAnyPrefix(text, "ERR invalid option 'ID'", "ERR invalid option 'TTL'", "ERR invalid option 'MAXWAIT'", "ERR wrong number of arguments for 'limitall'") {
		return false
	}
	_, valid, _ := strings.Cut(text, ": ")
	return !strings.Contains(valid, "TTL") && valid != "want ID" // "want ID" comes from ACQUIRE, which has no TTL option in any release
}

// IsError reports whether err is or wraps an error reply, as opposed to a failure of the connection.
func IsError(err error) bool {
	_, replied := errors.AsType[redis.Error](err)
	return replied
}

// IsLostShard reports whether an error reply says that the outage affects only some shards.
func IsLostShard(err error) bool {
	return store.ParseReply(replyText(err)).Cause == store.CauseSomeKeys
}

// IsOldLeader reports whether an error reply says that the leader does not know the command. Such a reply may have
// the error code of an outage.
func IsOldLeader(err error) bool {
	return store.ParseReply(replyText(err)).Cause == store.CauseUnknownCommand
}

// IsProtectedMode reports whether an Unauthorized reply is due to protected mode, and not to a rejected password.
func IsProtectedMode(err error) bool { return hasAnyPrefix(replyText(err), "DENIED") }

// NamesTier reports whether an "unknown policy" reply quotes a name of the form policy@tier. Only a server that is
// too old for tiers does that.
func NamesTier(err error) bool {
	_, rest, _ := strings.Cut(replyText(err), "'")
	policyRef, _, _ := strings.Cut(rest, "'")
	name, _, _ := policy.CutTier([]byte(policyRef))
	return len(name) != len(policyRef)
}

// MayRejectAddress reports whether err could be how a server before 0.5 rejects UNLESSBLOCKED. LIMITALL on such a
// server parses the option, and a TTL before it, as one more limit. This is not a Kind, because only a second
// attempt without the option can confirm the cause.
func MayRejectAddress(err error) bool {
	if err == nil {
		return false
	}
	return KindOf(err) == OldCheck || hasAnyPrefix(replyText(err), "ERR invalid option 'UNLESSBLOCKED'",
		"ERR wrong number of arguments for 'limit", "ERR unknown policy 'TTL'", "ERR invalid cost 'UNLESSBLOCKED'")
}

// IsFallbackMark reports whether the first element of a two-element reply marks the second as the result of a
// failure mode.
func IsFallbackMark(element any) bool {
	text, _ := element.(string)
	return strings.HasPrefix(text, "CLUSTERDOWN ")
}

// replyText returns the error reply that err is or wraps, or "".
func replyText(err error) string {
	if reply, replied := errors.AsType[redis.Error](err); replied {
		return reply.Error()
	}
	return ""
}

func hasAnyPrefix(text string, prefixes ...string) bool {
	return slices.ContainsFunc(prefixes, func(p string) bool { return strings.HasPrefix(text, p) })
}
