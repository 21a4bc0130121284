package acl

import (
	"strings"

	"github.com/stint-dev/stint/server/command"
)

// entry is what the checks know of one command. The catalog has them by the command's index.
type entry struct {
	name       string
	categories []string
	target     target
	first      access // needed of the first key
	rest       access // and of the others
	peeks      bool   // it has the option PEEK
	whileRun   bool   // it needs the caller's rights while it runs
}

// target says where a command names what it acts on.
type target uint8

const (
	keyArguments  target = iota // where the command table says, if anywhere
	setKey                      // the same; the option GET reads it
	policyKey                   // policy key
	policyKeys                  // those of LIMITALL
	borrowedKey                 // policy key, and that of COUNTER
	overrideKey                 // subcommand policy key, where the key may be a network
	wholePolicy                 // subcommand policy
	refusalsKey                 // the first argument, unless it is FIND
	everyKey                    // all keys
	everyKeySince               // all keys with SINCE, because rules can have the keys of callers; otherwise none
	oneChannel                  // the first argument
	allChannels                 // all arguments
	channelGlobs                // all arguments, as patterns
)

var targets = map[string]target{
	"set": setKey, "limit": policyKey, "usage": policyKey, "grant": policyKey, "limitall": policyKeys, "check": policyKeys, "borrow": borrowedKey, "refusals": refusalsKey,
	"override|set": overrideKey, "override|get": overrideKey, "override|del": overrideKey,
	"policy|set": wholePolicy, "policy|del": wholePolicy, "policy|grants": wholePolicy, "policy|list": everyKeySince,
	"unrecorded|get": wholePolicy, "unrecorded|add": wholePolicy,
	"publish": oneChannel, "subscribe": allChannels, "psubscribe": channelGlobs,
	// Redis lets a user with some keys flush all. Here that would reset the limits of others.
	"flushdb": everyKey, "flushall": everyKey, "debug|reset": everyKey, "debug|clock": everyKey,
	"raft|backup": everyKey, "raft|restore": everyKey, "enforce": everyKey,
	// They send keys to other machines, or give them up.
	"raft|recover": everyKey,
	"shards|add":   everyKey, "shards|rebalance": everyKey, "shards|remove": everyKey, "shards|stop": everyKey,
	// It decides on the invoices of all keys.
	"gap|accept": everyKey,
	// They can drop any policy, and reset its counters.
	"revision|apply": everyKey, "revision|rollback": everyKey,
	// Rules have the header values that they match, which are callers' keys.
	"revision|list": everyKey, "revision|get": everyKey, "revision|diff": everyKey,
}

// By default a command that writes needs %W, and any other %R. These differ, as their key specifications in Redis do.
var (
	// They reveal no value, so any pattern will do.
	metadataOnly = setOf(`exists touch type watch strlen hlen hexists hstrlen llen scard sismember zcard object|encoding memory|usage`)
	// They return what they change.
	readsAndWrites = setOf(`getset getdel getex incr decr incrby decrby incrbyfloat increx hincrby hincrbyfloat lpop rpop
		spop zincrby zpopmin zpopmax eval evalsha debug|reset debug|clock
		shards|add shards|rebalance shards|remove shards|stop revision|apply revision|rollback`)
	// They read and write their source, and only write their destination.
	moves = setOf(`rename renamenx lmove rpoplpush`)
)

// findKeys are the store commands that find keys while they run. So do scripts.
var findKeys = setOf(`scan usagescan keys randomkey override|list override|find override|scan override|set override|get override|del`)

func setOf(names string) map[string]bool {
	set := map[string]bool{}
	for name := range strings.FieldsSeq(names) {
		set[name] = true
	}
	return set
}

func newCatalog(t *command.Table) []entry {
	catalog := make([]entry, len(t.All))
	for i, c := range t.All {
		name, need := c.FullName(), read
		switch writes := c.Flags&command.Write != 0; {
		case metadataOnly[name]:
			need = 0
		case readsAndWrites[name], writes && c.Group == "limits":
			need = readWrite
		case writes:
			need = write
		}
		catalog[i] = entry{
			name: name, categories: Categories(c), target: targets[name], first: need, rest: need,
			peeks:    c.Group == "limits" && strings.Contains(c.Syntax, "PEEK"),
			whileRun: findKeys[name] || c.Group == "scripts",
		}
		if moves[name] {
			catalog[i].first = readWrite
		}
	}
	return catalog
}
