package router

import (
	"cmp"
	"math"
	"slices"
	"sync"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/slot"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/command"
	"github.com/stint-dev/stint/server/resp"
)

// LIMITALL and ENFORCE on several shards: all shards check, and then one after another takes, that of the scarcest
// limit first. A request is allowed only if all have taken, so no limit is exceeded. One that loses a race in between
// keeps what it has taken: a refund could arrive after the units have been refilled, and give them away twice.

// spanning is such a request.
type spanning struct {
	*call
	request *store.Request
	enforce bool
	resent  bool              // see store.Batch
	modes   []policy.FailMode // that the caller chose, by limit; may be shorter

	head   [][]byte
	limits []command.LimitWords
	slots  []uint16
	rows   []row

	decided bool   // a shard has answered
	took    bool   // one may have taken units of the limits that are all or nothing
	failure result // ends the request, unless it is zero
}

// row is the reply for one limit.
type row struct {
	fields [][]byte // nil: there is none yet
	down   result   // why its shard has not answered
	took   bool     // its shard has charged it
}

// Positions in a row, after the policy that those of LIMITALL begin with.
const (
	fieldAllowed   = 0
	fieldRemaining = 2
	fieldWait      = 3
	fieldReason    = 5
	fieldLease     = 6
)

func (s *spanning) field(i, at int) []byte {
	if !s.enforce {
		at++
	}
	return element(s.rows[i].fields, at)
}

func (s *spanning) refuses(i int) bool {
	return s.limits[i].Together && s.rows[i].fields != nil && number(s.field(i, fieldAllowed)) == 0
}

func (s *spanning) failed() bool { return s.failure.reply != nil || s.failure.outcome != store.Decided }

// maxIndependent bounds the goroutines of one pipeline.
const maxIndependent = 256

// independent returns how many requests at the beginning are LIMITALL, ENFORCE or SETTLE, and need not wait for each other: those
// without a slot in common, and the ENFORCEs of a sidecar, which are of different callers.
func (c *call) independent(requests []store.Request, unrelated bool) (n int) {
	var used slot.Set
	for ; n < min(len(requests), maxIndependent); n++ {
		name := c.Table.All[requests[n].Cmd].Name
		c.classify(&requests[n])
		if len(c.keys) == 0 || (name != "enforce" && name != "limitall" && name != "settle") {
			break
		}
		if (name != "enforce" || !unrelated) && slices.ContainsFunc(c.keys, used.Has) {
			break
		}
		for _, key := range c.keys {
			used.Add(key)
		}
	}
	return n
}

// spanAll runs independent requests at once, so that they share round trips and commits.
func (c *call) spanAll(requests []store.Request, modes [][]policy.FailMode, resent bool) []result {
	c.results = slices.Grow(c.results[:0], len(requests))[:len(requests)]
	var others sync.WaitGroup
	for i := 1; i < len(requests); i++ {
		others.Go(func() {
			own := c.newCall()
			c.results[i] = own.splitLimits(&requests[i], modes[min(i, len(modes)):], resent)
			own.free()
		})
	}
	c.results[0] = c.splitLimits(&requests[0], modes, resent)
	others.Wait()
	return c.results
}

// splitLimits runs a LIMITALL, an ENFORCE or a SETTLE. modes begins with those of the request.
func (c *call) splitLimits(r *store.Request, modes [][]policy.FailMode, resent bool) result {
	cmd := c.Table.All[r.Cmd]
	if cmd.Name == "settle" {
		return c.splitSettle(r)
	}
	s := &spanning{call: c, request: r, enforce: cmd.Name == "enforce", resent: resent}
	if len(modes) > 0 {
		s.modes = modes[0]
	}
	var together, apart []int
	s.head = command.EachLimit(cmd, r.Args, func(l command.LimitWords) {
		if l.Together {
			together = append(together, len(s.limits))
		} else {
			apart = append(apart, len(s.limits))
		}
		s.limits, s.slots = append(s.limits, l), append(s.slots, l.Slot)
	})
	s.rows = make([]row, len(s.limits))
	if one, rest := s.onShardOf(together); len(rest) == 0 {
		s.run(slices.Sorted(slices.Values(append(one, apart...))), false)
	} else {
		c.Counts.Spanning.Add(1)
		s.checkAndTake(together)
		if !s.failed() {
			s.run(apart, false)
		}
	}
	s.standIn()
	refused := slices.IndexFunc(upTo(len(s.rows)), s.refuses)
	if s.took && (refused >= 0 || s.failed()) {
		c.Counts.Kept.Add(1)
	}
	if !s.failed() {
		return result{reply: s.reply(refused)}
	}
	if s.took && s.failure.outcome == store.NotApplied {
		s.failure.outcome = store.Unknown // so that it is sent again only if it has IDs
	}
	return s.failure
}

// onShardOf divides limits into those on the shard of the first, and the rest.
func (s *spanning) onShardOf(limits []int) (same, rest []int) {
	m := s.Shards()
	for _, i := range limits {
		if m.Owner[s.slots[i]] == m.Owner[s.slots[limits[0]]] {
			same = append(same, i)
		} else {
			rest = append(rest, i)
		}
	}
	return same, rest
}

func (s *spanning) checkAndTake(together []int) {
	s.check(together)
	left := slices.DeleteFunc(slices.Clone(together), func(i int) bool { return s.rows[i].fields == nil })
	slices.SortStableFunc(left, func(a, b int) int { return cmp.Compare(s.requestsLeft(a), s.requestsLeft(b)) })
	for len(left) > 0 {
		s.standIn()
		if s.failed() || slices.ContainsFunc(together, s.refuses) {
			return
		}
		var next []int
		next, left = s.onShardOf(left)
		slices.Sort(next)
		s.run(next, false)
	}
}

// check asks all shards without taking. A denial counts even then, towards a ban too, but a LIMITALL that is an error
// must have no effect. So the shard of a limit that looks wrong is asked first. It has the last word, because this
// node's copy of the policies may lag.
func (s *spanning) check(limits []int) {
	if !s.enforce {
		if at := command.RejectedLimit(s.Table.All[s.request.Cmd], s.request.Args, s.Asker.State.Begin(0)); at >= 0 {
			var first []int
			first, limits = s.onShardOf(slices.Concat(limits[at:at+1], limits[:at], limits[at+1:]))
			slices.Sort(first)
			s.run(first, true)
			if s.failed() {
				return
			}
		}
	}
	s.run(limits, true)
}

// requestsLeft is how many more requests like this one a limit allows.
func (s *spanning) requestsLeft(i int) int64 {
	cost, _ := limit.ParseUnits(s.limits[i].Words[s.limits[i].CostAt])
	if cost <= 0 || string(text(s.field(i, fieldReason))) != policy.ReasonOK.String() {
		return math.MaxInt64
	}
	return number(s.field(i, fieldRemaining)) / cost
}

func (s *spanning) words(limits []int) [][]byte {
	words := slices.Clone(s.head)
	for _, i := range limits {
		words = append(words, s.limits[i].Words...)
	}
	return command.AppendLimitsTail(words, s.Table.All[s.request.Cmd], s.request.Args)
}

// run sends limits to their shards at once. With check, they take nothing.
func (s *spanning) run(limits []int, check bool) {
	s.spread(s.request, s.slots, limits, flags{prepare: check}, s.words, func(limits []int, r result) {
		takes := !check && slices.ContainsFunc(limits, func(i int) bool { return s.limits[i].Together })
		switch {
		case r.outcome == store.Decided:
			s.decided = true
			s.read(limits, r)
			if takes && r.ok() && !slices.ContainsFunc(limits, s.refuses) {
				for _, i := range limits {
					s.took, s.rows[i].took = true, true
				}
			}
			return
		case check:
			r.outcome = store.NotApplied
		case r.outcome == store.Unknown:
			s.took = s.took || takes
		}
		for _, i := range limits {
			s.rows[i] = row{down: r}
		}
	})
}

// read takes the rows of a reply.
func (s *spanning) read(limits []int, r result) {
	rows := elements(r.reply)
	if !s.enforce {
		rows = elements(element(rows, 3))
	}
	if len(rows) != len(limits) {
		s.failure = r
		if r.ok() {
			s.failure = errorResult(command.ErrInternal)
		}
		return
	}
	for k, i := range limits {
		s.rows[i] = row{fields: elements(rows[k])}
	}
}

// standIn answers the limits of shards that are down by their failure modes, so that the others are still enforced.
// If no shard has answered, the request fails as it would without shards.
func (s *spanning) standIn() {
	for i := range s.rows {
		if down := s.rows[i].down; !s.decided || s.resent || (down.outcome == store.Unknown && !s.enforce) {
			if down.outcome > s.failure.outcome {
				s.failure = down
			}
		}
	}
	for i := 0; i < len(s.rows) && !s.failed(); i++ {
		down := s.rows[i].down
		if down.outcome == store.Decided {
			continue
		}
		one := *s.request
		one.Args = s.words([]int{i})
		refused := slices.ContainsFunc(upTo(len(s.rows)), s.refuses)
		if refused && s.limits[i].Together { // it must not use up the local share
			one.Args[len(s.head)+s.limits[i].CostAt] = []byte("0")
		}
		switch reply := s.Asker.StandIn(&one, s.modeOf(i), down.why.String()); {
		case reply != nil:
			s.read([]int{i}, result{reply: reply})
		case s.enforce: // as it answers for any limit that fails in mode error
			var w resp.Writer
			w.Array(1)
			w.Ints5And(2, 1, 0, 0, 0, 0)
			w.Simple(policy.FailError.String())
			w.BulkString(command.ErrDown(down.why.String()))
			s.read([]int{i}, result{reply: w.B})
		case !refused:
			s.failure = down
		default: // the request is refused whatever this limit would say
			s.read([]int{i}, result{reply: s.Asker.StandIn(&one, []policy.FailMode{policy.FailClosed}, down.why.String())})
		}
	}
}

// modeOf returns the failure mode that the caller chose for a limit, or none. A sidecar's are in the words.
func (s *spanning) modeOf(i int) []policy.FailMode {
	switch {
	case i < len(s.modes):
		return s.modes[i : i+1]
	case !s.enforce:
		return nil
	}
	words := s.limits[i].Words
	own, _ := policy.ParseFailMode(words[4])
	tx := s.Asker.State.Begin(0)
	if p := cmp.Or(tx.Policy(words[1]), tx.RetiredPolicy(words[1])); p != nil {
		own = cmp.Or(own, p.Fail)
	}
	fallback, _, _ := command.ParseDefaultFail(s.head[1])
	return []policy.FailMode{cmp.Or(own, fallback)}
}

// leftReceipt reports whether a limit of LIMITALL that is no lease has been charged under an ID.
func (s *spanning) leftReceipt(i int) bool {
	l, reason := s.limits[i], string(text(s.field(i, fieldReason)))
	return s.rows[i].took && len(l.Words) > l.CostAt+1 && reason != "" && reason != policy.FailOpen.String() // open: it had no memory
}

// reply joins the rows. refused is the first limit that refuses, or −1.
func (s *spanning) reply(refused int) []byte {
	w := resp.Writer{Proto: s.request.Proto}
	if !s.enforce {
		wait := int64(0)
		for i := range s.rows {
			if ms := number(s.field(i, fieldWait)); refused < 0 || s.refuses(i) {
				wait = int64(max(uint64(wait), uint64(ms))) // never, which is −1, is the longest
			}
		}
		allowed := int64(0)
		if refused < 0 {
			allowed = 1
		}
		w.Array(4)
		w.Int(allowed)
		w.Int(int64(refused))
		w.Int(wait)
	}
	w.Array(len(s.rows))
	for i, r := range s.rows {
		if !s.enforce && refused >= 0 && s.field(i, fieldLease) != nil {
			none := resp.Writer{Proto: w.Proto}
			none.Null()
			r.fields[len(r.fields)-1] = none.B
		} else if !s.enforce && refused >= 0 && s.leftReceipt(i) { // as a retry would say, so that the caller can cancel it
			var reason resp.Writer
			reason.Simple(policy.ReasonRepeat.String())
			r.fields[1+fieldReason] = reason.B
		}
		array(&w, r.fields)
	}
	return w.B
}
