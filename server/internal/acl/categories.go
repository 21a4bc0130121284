package acl

import (
	"slices"
	"strings"

	"github.com/stint-dev/stint/server/command"
)

// categoryNames are those of Redis and limiter. Some are empty here, so that a file written for Redis loads.
var categoryNames = strings.Fields(`keyspace read write set sortedset list hash string array bitmap hyperloglog geo stream
	pubsub admin fast slow blocking dangerous connection transaction scripting limiter`)

// groupCategories are the categories that correspond to a group of commands.
var groupCategories = map[string]string{
	"limits": "@limiter", "keys": "@keyspace", "connection": "@connection",
	"strings": "@string", "hashes": "@hash", "lists": "@list", "sets": "@set", "sorted sets": "@sortedset",
	"scripts": "@scripting", "transactions": "@transaction", "messages": "@pubsub",
}

// exceptions lists where categories do not follow from the group and the flags. A name with |* stands for a container
// and its subcommands. For its commands, Redis decides: one ACL file must grant the same on both.
var exceptions = []struct{ change, names string }{
	{"+@dangerous", "flushdb flushall keys info"},
	{"+@admin +@dangerous", "client|no-evict lastsave role debug"},
	{"+@connection", "command|* wait"},
	{"+@blocking", "wait"},
	{"-@read -@write", "watch exec eval evalsha eval_ro evalsha_ro"},
	{"-@keyspace", "object memory|*"},
	{"-@scripting", "script"},
	{"-@pubsub", "pubsub pubsub|help"},
	{"-@connection", "client"},
	{"-@slow +@fast", "dbsize"},
	{"-@fast +@slow", `set setex psetex mset msetnx getrange substr setrange rename lindex ltrim lset lmove rpoplpush
		zremrangebyrank zremrangebyscore zremrangebylex object|* memory|* script|* pubsub|* client|* command|* config|*
		slowlog|* latency|* cluster|* acl|*`},

	// An application finds the leader, and learns its policy for the failure mode local.
	{"+@connection", "sentinel|* raft|leader"},
	{"+@limiter", "policy|get"},
	// ENFORCE refunds, and chooses counters and failure modes.
	{"-@limiter +@admin +@dangerous", "enforce"},
	{"+@admin +@dangerous", "policy|set policy|del override|set override|del grant gap|accept"},
}

// deniedWithWrite are commands that -@write denies, although +@write does not allow them. A read-only administrator
// must not change limits, and an application that may write must not replace the configuration.
var deniedWithWrite = setOf(`revision|apply revision|rollback`)

// Categories returns the categories of a command, each with its @.
func Categories(c *command.Command) (all []string) {
	add := func(when bool, names ...string) {
		if when {
			all = append(all, names...)
		}
	}
	add(groupCategories[c.Group] != "", groupCategories[c.Group])
	add(c.Flags&command.Write != 0, "@write")
	add(c.Flags&command.ReadOnly != 0, "@read")
	add(c.Flags&command.Admin != 0, "@admin", "@dangerous")
	add(c.Flags&command.Fast != 0, "@fast")
	add(c.Flags&command.Fast == 0, "@slow")
	for _, change := range slices.Concat(changes[family(c)], changes[c.FullName()]) {
		all = slices.DeleteFunc(all, func(name string) bool { return name == change[1:] })
		add(change[0] == '+', change[1:])
	}
	return all
}

func family(c *command.Command) string {
	outer, _, _ := strings.Cut(c.FullName(), "|")
	return outer + "|*"
}

// changes is exceptions by name.
var changes = func() map[string][]string {
	byName := map[string][]string{}
	for _, e := range exceptions {
		for name := range strings.FieldsSeq(e.names) {
			byName[name] = append(byName[name], strings.Fields(e.change)...)
		}
	}
	return byName
}()
