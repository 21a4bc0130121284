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

// request is what a load sends.
type request struct {
	command    string // as in load.Config
	trailer    string // as in load.Config
	prepare    string // sent once for each key before instructions are counted
	wantDenied bool   // every measured request must be refused; otherwise none may be
	denial     int    // as in load.Config

	// decisions, if not 0, is how many INFO must count for each request. A reply by a failure mode is not among them.
	decisions int64

	// counter is the INFO field that rises by one for each allowed request. A request
	// that has one is sent by redis-benchmark, which does not look into replies. The
	// others are sent by package load, which does.
	counter string
}

// forBuiltInGenerator is the same request, sent by package load.
func (q request) forBuiltInGenerator(trailer string) request {
	return request{command: q.command, trailer: trailer}
}

//go:embed bucket.lua
var bucketScript string

//go:embed limiters
var limiters embed.FS

//go:embed buckets.lua
var bucketsScript string

// bucket and buckets are the beginnings of commands that run the scripts.
var (
	bucket  = fmt.Sprintf("EVALSHA %x ", sha1.Sum([]byte(bucketScript)))
	buckets = fmt.Sprintf("EVALSHA %x ", sha1.Sum([]byte(bucketsScript)))
)

// largeBucketArgs is capacity, units, period in µs and cost of a bucket that never refuses.
const largeBucketArgs = " 1000000 1 3600000000 1"

// No limit here is reached and no key expires during a run, so every request updates a key.
var (
	throttle  = request{command: "THROTTLE k:# 1000000 1/h 1", counter: "decisions_allowed"}
	incr      = request{command: "INCR k:#", counter: "rdb_changes_since_last_save"}
	increx    = request{command: "INCREX k:# BYINT 1 UBOUND 1000000 EX 3600 ENX", counter: "rdb_changes_since_last_save"}
	luaBucket = request{command: bucket + "1 k:#" + largeBucketArgs, counter: "cmdstat_hset"}
)

// setEx leaves the key that increx does, a number with an expiry, on any version of Redis.
var setEx = request{command: "SET k:# 1 EX 3600"}

// deniedThrottle finds its bucket emptied by the warm-up.
var deniedThrottle = request{command: "THROTTLE k:# 1 1/h", wantDenied: true}

// requestPair is a request to stint and its equivalent on Redis, if there is one.
type requestPair struct {
	name         string
	stint, redis request
}

func newIdenticalPair(name, command string) requestPair {
	return requestPair{name, request{command: command}, request{command: command}}
}

// commands are stint's own, beside THROTTLE.
var commands = []requestPair{
	{"THROTTLE denied", deniedThrottle, request{command: bucket + "1 k:# 1 1 3600000000 1", wantDenied: true}},
	{"LIMIT", request{command: "LIMIT p1 u:#"}, luaBucket.forBuiltInGenerator("")},
	{"LIMITALL of 3", request{command: "LIMITALL p1 u:# 1 p2 u:# 1 p3 u:# 1"}, request{command: buckets + "3 p1:# p2:# p3:#" + strings.Repeat(largeBucketArgs, 3)}},
	{name: "WINDOW", stint: request{command: "WINDOW w:# 1000000 1h"}},
	{name: "WINDOW LOG", stint: request{command: "WINDOW g:# 1000 1s 1 LOG"}},
	// Its reply starts with "limited", so package load takes an allowed request for a refused one.
	{name: "CL.THROTTLE", stint: request{command: "CL.THROTTLE c:# 1000000 1 3600", wantDenied: true}},
}

// throttleWithRate returns THROTTLE with a rate, and a cost that keeps its keys from expiring.
func throttleWithRate(rate string) requestPair {
	return requestPair{name: "THROTTLE " + rate, stint: request{command: "THROTTLE k:# 1000000 " + rate + " 100"}}
}

// computedRates are 100 / 60 and 1000 / 86400, as Python prints them, and the square root of 2, which is no quotient.
var computedRates = []string{"1.6666666666666667", "0.011574074074074073", "1.4142135623730951"}

// requestID is what the Python and Node.js packages add to a check, with a timeout of one second.
// The ID has 22 bytes, as theirs have.
const requestID = " ID request-id%" + receiptTTL

const receiptTTL = " TTL 3000ms"

var (
	packagesCheck = requestPair{name: "CHECK", stint: request{command: "CHECK p1 u:# 1" + requestID, denial: http.StatusTooManyRequests, decisions: 1}}
	throttleCheck = requestPair{name: "THROTTLE", stint: request{command: throttle.command, decisions: 1}}
)

// checks are what the packages send, and THROTTLE as the cheapest check. The warm-up empties the buckets of "single".
var checks = []requestPair{
	packagesCheck,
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

// The warm-up uses the allowance of "prepaid", so that each counted request spends a unit of this grant.
const topUp = "GRANT prepaid u:# 1000000 ID order"

var (
	plainGrants = quotaChecks("quota with grants", "prepaid", topUp)
	keptGrants  = quotaChecks("quota with kept grants", "prepaid", topUp+" KEEP")
	quotas      = slices.Concat(quotaChecks("quota", "monthly", ""), quotaChecks("quota with history", "metered", ""), plainGrants)
)

// libraries are what limiter libraries for Redis send: a script for each family of
// them, and the commands of those that need none.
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

// limiterScript is the script of that name.
func limiterScript(name string) string {
	text, err := limiters.ReadFile("limiters/" + name + ".lua")
	if err != nil {
		panic(err) // it is embedded
	}
	return string(text)
}

// evalSHAPrefix is the beginning of a command that runs the script of that name for a key.
func evalSHAPrefix(name string) string {
	return fmt.Sprintf("EVALSHA %x 1 %s:# ", sha1.Sum([]byte(limiterScript(name))), name)
}

// setupCommands are the commands after which all of the above are understood.
func setupCommands() [][]any {
	list := [][]any{{"SCRIPT", "LOAD", bucketScript}, {"SCRIPT", "LOAD", bucketsScript}}
	for _, name := range []string{"count", "express", "fastify", "flexible", "gcra", "sliding"} {
		list = append(list, []any{"SCRIPT", "LOAD", limiterScript(name)})
	}
	for _, name := range []string{"p1", "p2", "p3"} {
		list = append(list, []any{"POLICY", "SET", name, "token-bucket", 1000000, "1/h"})
	}
	return append(list,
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
