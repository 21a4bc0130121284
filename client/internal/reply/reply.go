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

	TooOld Kind = "too_old" // a node lacks the command or the format level, or the server is not stint

	CannotForce   Kind = "cannot_force"
	NeedsID       Kind = "needs_id" // CHECK has named a concurrency policy without an ID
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
		"ERR the leader does not know the command",
		"ERR unknown command",
	}},
	{UnknownPolicy, []string{"ERR unknown policy "}},
}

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
	if strings.HasPrefix(text, "ERR policy '") && strings.Contains(text, "' limits concurrency") {
		return NeedsID
	}
	return Invalid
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

var (
	shardNumber = regexp.MustCompile(`\bshard \d+`)
	digits      = regexp.MustCompile(`\d+`)
)

// NameLostShard returns a name for the shard that a reply with IsLostShard is about. If the reply names no
// shard, its text stands for one, without numbers such as a duration.
func NameLostShard(err error) string {
	_, text, _ := strings.Cut(replyText(err), store.SomeKeys)
	if name := shardNumber.FindString(text); name != "" {
		return name
	}
	return digits.ReplaceAllString(text, "")
}

// IsProtectedMode reports whether an Unauthorized reply is due to protected mode, and not to a rejected password.
func IsProtectedMode(err error) bool { return hasAnyPrefix(replyText(err), "DENIED") }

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
