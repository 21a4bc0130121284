//go:build unix

package cluster

import (
	"fmt"
	"strconv"
	"time"

	"github.com/anishathalye/porcupine"
)

// verb is what a call does.
type verb string

const (
	take   verb = "take"   // units are asked for
	give   verb = "give"   // units are given back; of leases: one is released
	peek   verb = "peek"   // what taking them would give
	remove verb = "remove" // the key is deleted
	exists verb = "exists" // whether it is there
)

// kind is the kind of limit of a subject.
type kind string

const (
	bucket  kind = "bucket"
	fixed   kind = "fixed"
	sliding kind = "sliding"
	leases  kind = "leases"
)

// subject is a key with its limit. The numbers are small, so that plain int64
// arithmetic follows them.
type subject struct {
	key      string
	kind     kind
	capacity int64
	count    int64 // a bucket gets so many units
	period   int64 // in this time, ns; or the length of a window; or how long a lease lives
	epoch    int64 // unix ns before all that happens; times of a model count from here

	policy string // of a member of a group: it is asked for with LIMIT and LIMITALL
	group  *group
	at     int // among its members
}

// command is the call as a client sends it.
func (s *subject) command(v verb, cost int64) []string {
	if s.group != nil {
		return s.underPolicy(v, cost)
	}
	switch v {
	case remove:
		return []string{"DEL", s.key}
	case exists:
		return []string{"EXISTS", s.key}
	}
	number := func(n int64) string { return strconv.FormatInt(n, 10) }
	var args []string
	switch s.kind {
	case bucket:
		args = []string{"THROTTLE", s.key, number(s.capacity), fmt.Sprintf("%d/%dms", s.count, s.period/1e6), number(cost)}
	case fixed:
		args = []string{"WINDOW", s.key, number(s.capacity), fmt.Sprintf("%dms", s.period/1e6), number(cost), "FIXED"}
	case sliding:
		args = []string{"WINDOW", s.key, number(s.capacity), fmt.Sprintf("%dms", s.period/1e6), number(cost), "SLIDING"}
	}
	if v == peek {
		args = append(args, "PEEK")
	}
	return args
}

// input is what an operation asks for.
type input interface {
	command() []string                          // as a client sends it
	parse(replies []any) (r result, ok bool)    // its reply, and that of the stamp behind it
	part() (name string, model porcupine.Model) // the operations that are checked together with it
}

// call is an input about one key.
type call struct {
	on   *subject
	verb verb
	cost int64
}

func (c call) command() []string { return c.on.command(c.verb, c.cost) }

func (c call) parse(replies []any) (result, bool) { return parse(c, replies) }

func (c call) part() (string, porcupine.Model) {
	if g := c.on.group; g != nil {
		return g.name, groupModel
	}
	return c.on.key, modelOf(c.on.kind)
}

// counts says whether the reply is a number, and not a decision.
func (c call) counts() bool {
	return c.verb == remove || c.verb == exists || (c.verb == give && c.on.kind == leases)
}

// result is its output: the reply, and the time at which it was decided. If it is
// not known, the operation may have happened at any time since its call, or not
// at all.
type result struct {
	known bool
	stamp int64 // unix ns
	n     int64 // of a call that counts
	five  [5]int64
	each  [][5]int64 // of a LIMITALL: for each of its limits
}

func describe(in, out any) string {
	if q, ok := in.(queued); ok {
		in = q.input
	}
	if a, ok := in.(limitAll); ok {
		return a.describe(out.(result))
	}
	c, r := in.(call), out.(result)
	text := fmt.Sprintf("%s %s", c.verb, c.on.key)
	if c.verb != remove && c.verb != exists {
		text += fmt.Sprintf(" %d", c.cost)
	}
	if !r.known {
		return text + " → unknown"
	}
	at := time.Duration(r.stamp - c.on.epoch).Round(time.Microsecond)
	if c.counts() {
		return fmt.Sprintf("%s → %d at %v", text, r.n, at)
	}
	return fmt.Sprintf("%s → %v at %v", text, r.five, at)
}

// parse reads the replies of a call and of the stamp behind it.
func parse(c call, replies []any) (r result, ok bool) {
	if len(replies) != 2 {
		return r, false
	}
	r.known = true
	r.stamp, ok = replies[1].(int64)
	if !ok {
		return r, false
	}
	if c.counts() {
		r.n, ok = replies[0].(int64)
		return r, ok
	}
	list, _ := replies[0].([]any)
	if c.on.group != nil && c.verb != give {
		r.five, ok = decision(c, list, c.verb == take)
		return r, ok
	}
	r.five, ok = five(list)
	return r, ok
}

// five reads the numbers of a decision.
func five(list []any) (n [5]int64, ok bool) {
	if len(list) != len(n) {
		return n, false
	}
	for i, v := range list {
		n[i], ok = v.(int64)
		if !ok {
			return n, false
		}
	}
	return n, true
}

// byKey splits a history by key, and by group where there is one.
func byKey(ops []porcupine.Operation) (parts [][]porcupine.Operation) {
	index := map[string]int{}
	for _, op := range ops {
		key, _ := op.Input.(input).part()
		i, ok := index[key]
		if !ok {
			i = len(parts)
			index[key] = i
			parts = append(parts, nil)
		}
		parts[i] = append(parts[i], op)
	}
	return parts
}
