package main

import (
	"crypto/sha1"
	"embed"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/gomodule/redigo/redis"
)

// request describes the command that a load sends, and how to verify the results.
type request struct {
	command    string // as in load.Config
	trailer    string // as in load.Config
	prepare    string // sent once for each key before instructions are counted
	wantDenied bool   // if set, every measured request must be denied; otherwise none may be
	denial     int    // as in load.Config

	// decisions, if not 0, is the number of decisions that INFO must count per request. Replies from a failure mode
	// do not count as decisions.
	decisions int64

	// counter names the INFO field that increases by one per allowed request. If counter is set, the request is
	// sent by redis-benchmark, which does not inspect replies. Otherwise it is sent by package load, which checks
	// each reply.
	counter string
}

// forBuiltInGenerator returns a request with the same command that is sent by package load instead of
// redis-benchmark.
func (q request) forBuiltInGenerator(trailer string) request {
	return request{command: q.command, trailer: trailer}
}

//go:embed bucket.lua
var bucketScript string

//go:embed limiters
var limiters embed.FS

//go:embed buckets.lua
var bucketsScript string

// bucket and buckets are the EVALSHA prefixes for the two scripts.
var (
	bucket  = fmt.Sprintf("EVALSHA %x ", sha1.Sum([]byte(bucketScript)))
	buckets = fmt.Sprintf("EVALSHA %x ", sha1.Sum([]byte(bucketsScript)))
)

// largeBucketArgs holds the script arguments for a bucket that never denies: capacity, refill units, period in µs,
// and cost.
const largeBucketArgs = " 1000000 1 3600000000 1"

// No limit here is reached and no key expires during a run, so every request updates a key.
var (
	throttle  = request{command: "THROTTLE k:# 1000000 1/h 1", counter: "decisions_allowed"}
	incr      = request{command: "INCR k:#", counter: "rdb_changes_since_last_save"}
	increx    = request{command: "INCREX k:# BYINT 1 UBOUND 1000000 EX 3600 ENX", counter: "rdb_changes_since_last_save"}
	luaBucket = request{command: bucket + "1 k:#" + largeBucketArgs, counter: "cmdstat_hset"}
)

// setEx creates the same kind of key as increx, a number with a TTL, but works on any version of Redis.
var setEx = request{command: "SET k:# 1 EX 3600"}

// deniedThrottle is denied during measurements, because the warm-up empties its bucket.
var deniedThrottle = request{command: "THROTTLE k:# 1 1/h", wantDenied: true}

// requestPair is a request to stint and its equivalent on Redis, if there is one.
type requestPair struct {
	name         string
	stint, redis request
}

func newIdenticalPair(name, command string) requestPair {
	return requestPair{name, request{command: command}, request{command: command}}
}

// commands lists the requests of the "commands" table, which covers stint's native limiter commands.
var commands = []requestPair{
	{"THROTTLE denied", deniedThrottle, request{command: bucket + "1 k:# 1 1 3600000000 1", wantDenied: true}},
	{"LIMIT", request{command: "LIMIT p1 u:#"}, luaBucket.forBuiltInGenerator("")},
	{"LIMITALL of 3", request{command: "LIMITALL p1 u:# 1 p2 u:# 1 p3 u:# 1"}, request{command: buckets + "3 p1:# p2:# p3:#" + strings.Repeat(largeBucketArgs, 3)}},
	{name: "WINDOW", stint: request{command: "WINDOW w:# 1000000 1h 1 SLIDING"}},
	{name: "WINDOW LOG", stint: request{command: "WINDOW g:# 1000 1s 1 LOG"}},
	// CL.THROTTLE's reply starts with 0 if the request is allowed, which package load counts as a denial.
	{name: "CL.THROTTLE", stint: request{command: "CL.THROTTLE c:# 1000000 1 3600", wantDenied: true}},
}

// throttleWithRate returns a THROTTLE request with the given rate. Its cost is high enough to keep the keys from
// expiring.
func throttleWithRate(rate string) requestPair {
	return requestPair{name: "THROTTLE " + rate, stint: request{command: "THROTTLE k:# 1000000 " + rate + " 100"}}
}

// computedRates holds rates with many digits: 100/60 and 1000/86400 as Python prints them, and the irrational
// square root of 2.
var computedRates = []string{"1.6666666666666667", "0.011574074074074073", "1.4142135623730951"}

// requestID holds the ID and TTL options that the Python and Node.js clients add to a check when their timeout is
// one second. The ID is 22 bytes long, like the clients' IDs.
const requestID = " ID request-id%" + receiptTTL

const receiptTTL = " TTL 3000ms"

var (
	clientLibraryCheck = requestPair{name: "CHECK", stint: request{command: "CHECK p1 u:# 1" + requestID, denial: http.StatusTooManyRequests, decisions: 1}}
	throttleCheck      = requestPair{name: "THROTTLE", stint: request{command: throttle.command, decisions: 1}}
)

// checks lists the requests that the client packages send, and THROTTLE as the cheapest baseline. The policy
// "single" denies, because the warm-up empties its buckets.
var checks = []requestPair{
	clientLibraryCheck,
	{name: "CHECK denied", stint: request{command: "CHECK single u:# 1" + requestID, denial: http.StatusTooManyRequests, decisions: 1, wantDenied: true}},
	{name: "CHECK of 2", stint: request{command: "CHECK p1 u:# 1 monthly u:# 1" + requestID, denial: http.StatusTooManyRequests, decisions: 2}},
	throttleCheck,
}

// quotaChecks returns LIMIT and CHECK on a monthly quota.
func quotaChecks(label, policy, prepare string) []requestPair {
	args := " " + policy + " u:# 1"
	return []requestPair{
		{name: "LIMIT " + label, stint: request{command: "LIMIT" + args, prepare: prepare, decisions: 1}},
		{name: "CHECK " + label, stint: request{command: "CHECK" + args + requestID, prepare: prepare, denial: http.StatusTooManyRequests, decisions: 1}},
	}
}

// topUp adds a grant to a key of the "prepaid" policy. The warm-up uses up the policy's own allowance, so each
// measured request is charged to the grant.
const topUp = "GRANT prepaid u:# 1000000 ID order"

var (
	plainGrants = quotaChecks("quota with grants", "prepaid", topUp)
	keptGrants  = quotaChecks("quota with kept grants", "prepaid", topUp+" KEEP")
	quotas      = slices.Concat(quotaChecks("quota", "monthly", ""), quotaChecks("quota with history", "metered", ""), plainGrants)
)

// libraries lists the requests of Redis-based rate limit libraries: one script per family of libraries, and plain
// commands for libraries that use no script.
var libraries = []requestPair{
	newIdenticalPair("bucket.lua", luaBucket.command),
	newIdenticalPair("count.lua", evalSHAPrefix("count")+"1 60000"),
	newIdenticalPair("express.lua", evalSHAPrefix("express")+"60000"),
	newIdenticalPair("fastify.lua", evalSHAPrefix("fastify")+"1000000 60000 false"),
	newIdenticalPair("flexible.lua", evalSHAPrefix("flexible")+"1 60"),
	newIdenticalPair("gcra.lua", evalSHAPrefix("gcra")+"1000000 1000000 60 1"),
	newIdenticalPair("INCR", incr.command),
	newIdenticalPair("SET EX", "SET s:# 12345678 EX 60"),
	newIdenticalPair("MULTI of 4", "MULTI ; SET m:# 0 EX 60 NX ; INCRBY m:# 1 ; GET m:# ; PTTL m:# ; EXEC"),
}

// limiterScript returns the source of the named script in the limiters directory.
func limiterScript(name string) string {
	text, err := limiters.ReadFile("limiters/" + name + ".lua")
	if err != nil {
		panic(err) // the scripts are embedded, so the name must be wrong
	}
	return string(text)
}

// evalSHAPrefix returns the EVALSHA command for the named script, up to and including the key.
func evalSHAPrefix(name string) string {
	return fmt.Sprintf("EVALSHA %x 1 %s:# ", sha1.Sum([]byte(limiterScript(name))), name)
}

// setupCommands returns the commands that load the scripts and policies that the requests need.
func setupCommands() [][]any {
	list := [][]any{{"SCRIPT", "LOAD", bucketScript}, {"SCRIPT", "LOAD", bucketsScript}, {"SCRIPT", "LOAD", twoLimitsScript}}
	for _, name := range []string{"count", "express", "fastify", "flexible", "gcra", "sliding"} {
		list = append(list, []any{"SCRIPT", "LOAD", limiterScript(name)})
	}
	for _, name := range []string{"p1", "p2", "p3"} {
		list = append(list, []any{"POLICY", "SET", name, "token-bucket", 1000000, "1/h"})
	}
	return append(list,
		[]any{"POLICY", "SET", "user", "sliding-log", 100, "1m"},
		[]any{"POLICY", "SET", "org", "sliding-window", 1000, "1m"},
		[]any{"POLICY", "SET", "single", "token-bucket", 1, "1/h"},
		[]any{"POLICY", "SET", "prepaid", "calendar-window", 1, "month"},
		[]any{"POLICY", "SET", "metered", "calendar-window", 1000000, "month", "HISTORY", 12},
		[]any{"POLICY", "SET", "monthly", "calendar-window", 1000000, "month"})
}

// takeToken sends a request to a token bucket, which must allow it, and returns how many tokens are used.
func (q request) takeToken(do func(string, ...any) (any, error), key int) (used int64, err error) {
	name, args := splitCommand(strings.ReplaceAll(q.command, "#", strconv.Itoa(key)))
	reply, err := redis.Values(do(name, args...))
	if err != nil {
		return 0, err
	}
	var allowed, capacity, remaining int64
	if _, err := redis.Scan(reply, &allowed, &capacity, &remaining); err != nil || allowed != 1 {
		return 0, fmt.Errorf("%s was not allowed: %v", name, reply)
	}
	return capacity - remaining, nil
}

// splitCommand splits a command for redigo.
func splitCommand(command string) (name string, args []any) {
	all := strings.Fields(command)
	return all[0], redis.Args{}.AddFlat(all[1:])
}
