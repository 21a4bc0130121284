//go:build unix

package cluster

import (
	"fmt"
	"strconv"
	"strings"
)

// value is a key of some type, with commands that make it a counter, a register or a constant. Commands are separated
// by ";", and KEY stands for the key and N for a number that is never used twice.
type value struct {
	name  string
	db    int
	setup string // may be repeated

	count string // adds one, and replies the sum
	write string // stores N
	read  string // replies the sum, or N, or without count and write always the same

	number func(reply any) (int64, bool) // in the reply of count and read; nil: the reply itself
	timed  bool                          // the reply of count has the milliseconds until a window ends

	resendable bool // count has an ID: see access
}

// plenty is the size of limits that refuse nothing.
const plenty = 1_000_000

// farFuture is a time of expiry, Unix ms.
const farFuture = "4000000000000"

// valuePolicies are those that values need. Nothing refills or rolls over during a test.
func valuePolicies() []string {
	window := longWindow()
	return []string{
		"bucket token-bucket 1000000 1/h", "leaky leaky-bucket 1000000 1/h", "fixed fixed-window 1000000 " + window,
		"sliding sliding-window 1000000 " + window, "log sliding-log 1000000 1h", "calendar calendar-window 1000000 year",
		"leases concurrency 1000000 1h", "loans token-bucket 1000000 1/h BORROW 10m", "ban sliding-log 1 1h BAN 1 1h 1h",
		"plan calendar-window 1000 month",
	}
}

func limitValue(policy string) value {
	return value{name: policy, count: "LIMIT " + policy + " KEY", number: usedAt(2), timed: policy == "fixed"}
}

// values has every type that a slot can hold.
var values = []value{
	limitValue("bucket"), limitValue("leaky"), limitValue("fixed"), limitValue("sliding"), limitValue("log"), limitValue("calendar"),
	{name: "leases", count: "MULTI; LIMIT leases KEY ID N; EXEC", number: inOnlyReply(usedAt(2))}, // a transaction is never sent again
	{name: "resent-leases", count: "LIMIT leases KEY ID N", number: usedAt(2), resendable: true},
	{name: "receipts", count: "LIMIT bucket KEY ID N TTL 1h", number: usedAt(2), resendable: true},
	{name: "loans", count: "BORROW loans KEY N 1 TTL 1h", number: usedAt(2)},
	{name: "inline", count: "THROTTLE KEY 1000000 1/h", number: usedAt(2)},
	{name: "override", setup: "OVERRIDE SET log KEY 1 1h", write: "OVERRIDE SET log KEY N 1h", read: "LIMIT log KEY PEEK", number: at(1)},

	{name: "number", count: "INCR KEY", read: "GET KEY"},
	{name: "string", count: "APPEND KEY x", read: "STRLEN KEY"},
	{name: "hash", count: "HINCRBY KEY field 1", read: "HGET KEY field"},
	{name: "list", count: "RPUSH KEY N", read: "LLEN KEY"},
	{name: "set", count: "MULTI; SADD KEY N; SCARD KEY; EXEC", read: "MULTI; TYPE KEY; SCARD KEY; EXEC", number: at(1)},
	{name: "zset", count: "EVAL redis.call('ZADD',KEYS[1],ARGV[1],ARGV[1])return(redis.call('ZCARD',KEYS[1])) 1 KEY N", read: "ZCARD KEY"},
	{name: "number", db: 3, count: "INCR KEY", read: "GET KEY"}, // the name is in database 0 too
	{name: "bucket", db: 15, count: "LIMIT bucket KEY", number: usedAt(2)},
	{name: "register", setup: "SET KEY 1", write: "SET KEY N EX 3600", read: "GET KEY"},
	{name: "expiry", setup: "SET KEY x PXAT 4000000000001", write: "PEXPIREAT KEY 4N", read: "PEXPIRETIME KEY", number: below(4e12)},

	{name: "banned", setup: "LIMIT ban KEY; LIMIT ban KEY; LIMIT ban KEY", read: "LIMIT ban KEY", number: reasonIs("banned")},
	{name: "blocked", setup: "OVERRIDE SET bucket KEY BLOCK", read: "LIMIT bucket KEY", number: reasonIs("blocked")},
	{name: "exempt", setup: "OVERRIDE SET ban KEY OPEN FOR 1d", read: "LIMIT ban KEY", number: reasonIs("exempt")},
	{name: "billing-day", setup: "OVERRIDE SET plan KEY 77 month DAY 7 TZ Asia/Tokyo NOTE kept", read: "OVERRIDE GET plan KEY"},
	{name: "holder", setup: "LIMIT leases KEY ID job", read: "RENEW leases:KEY job 1h"},
	{name: "receipt", setup: "LIMIT bucket KEY ID once TTL 1h", read: "LIMIT bucket KEY ID once TTL 1h", number: reasonIs("repeat")},
	{name: "borrower", setup: "BORROW loans KEY me 7 TTL 1h", read: "BORROW loans KEY me 2 TTL 1h", number: at(0)},
	{name: "text", setup: "SET KEY \x00é\xff", read: "GET KEY"},
	{name: "fields", setup: "HSET KEY a 1 b two", read: "HMGET KEY a b c"},
	{name: "field-order", setup: "HSET KEY b 1 c 2 a 3", read: "HGETALL KEY"},
	{name: "member-order", setup: "SADD KEY b c a", read: "SMEMBERS KEY"},
	{name: "items", setup: "DEL KEY; RPUSH KEY c a b a", read: "LRANGE KEY 0 -1"},
	{name: "members", setup: "SADD KEY a 2", read: "SMISMEMBER KEY a 2 c"},
	{name: "scores", setup: "ZADD KEY 1.5 a -inf b 1.5 c", read: "ZRANGE KEY 0 -1 WITHSCORES"},
	{name: "expiring-hash", setup: "HSET KEY a 1; PEXPIREAT KEY " + farFuture, read: "PEXPIRETIME KEY"},
	{name: "lasting", setup: "SET KEY 1", read: "PTTL KEY"},
}

// commands spells out a text of the value, and says which of them has the reply.
func (v *value) commands(text, tag string, n int64) (all [][]string, reply int) {
	if v.db != 0 {
		all = append(all, []string{"SELECT", strconv.Itoa(v.db)})
	}
	for command := range strings.SplitSeq(text, ";") {
		words := strings.Fields(command)
		for i, w := range words {
			switch {
			case w == "N":
				words[i] = strconv.FormatInt(n, 10)
			case w == "4N":
				words[i] = strconv.FormatInt(4e12+n, 10)
			case strings.HasSuffix(w, "KEY"):
				words[i] = strings.TrimSuffix(w, "KEY") + tag + v.name
			}
		}
		all = append(all, words)
	}
	reply = len(all) - 1
	if v.db != 0 {
		all = append(all, []string{"SELECT", "0"})
	}
	return all, reply
}

func (v *value) constant() bool { return v.count == "" && v.write == "" }

// whole reads an integer, which may be in a string. A missing key counts as 0.
func whole(reply any) (int64, bool) {
	if reply == nil {
		return 0, true
	}
	n, err := strconv.ParseInt(fmt.Sprint(reply), 10, 64)
	return n, err == nil
}

func at(i int) func(any) (int64, bool) {
	return func(reply any) (int64, bool) {
		if list, _ := reply.([]any); i < len(list) {
			return whole(list[i])
		}
		return 0, false
	}
}

// usedAt reads what is used of plenty from what remains.
func usedAt(i int) func(any) (int64, bool) {
	return func(reply any) (int64, bool) { left, ok := at(i)(reply); return plenty - left, ok }
}

// inOnlyReply applies number to the reply of a transaction's only command.
func inOnlyReply(number func(any) (int64, bool)) func(any) (int64, bool) {
	return func(reply any) (int64, bool) {
		if list, _ := reply.([]any); len(list) == 1 {
			return number(list[0])
		}
		return 0, false
	}
}

func below(base int64) func(any) (int64, bool) {
	return func(reply any) (int64, bool) { n, ok := whole(reply); return n - base, ok }
}

func reasonIs(want string) func(any) (int64, bool) {
	return func(reply any) (int64, bool) {
		list, _ := reply.([]any)
		return 0, len(list) > 5 && list[5] == want
	}
}
