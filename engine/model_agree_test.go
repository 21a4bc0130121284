package engine

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	_ "time/tzdata"

	"pgregory.net/rapid"

	"github.com/stint-dev/stint/engine/calendar"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// asking is what somebody asks of a keyspace, in a database, and the reply of the oracle.
type asking struct {
	db    uint8
	what  string
	run   func(tx *Tx) string
	reply string
	state []fact // of all keys and policies, after it
}

// fact is one comparable part of a state: an Info, a policy, an override or the policy file.
// States are compared after each command, and formatting them would take longer than the commands do.
type fact struct {
	DB    uint8
	Key   string
	Value any
}

func reply(r any, err error) string { return fmt.Sprintf("%+v %v", r, err) }

// script draws steps and has the oracle decide them.
type script struct {
	*oracle
	waits []int64 // ns, of the last replies
}

var (
	policyNames = []string{"a", "b", "c"}
	scriptKeys  = []string{"x", "y"}
	leaseIDs    = []string{"1", "2", "three"}
)

func drawPolicy(t *rapid.T, name string) policy.Policy {
	p := policy.Policy{Name: name, Kind: rapid.SampledFrom([]limit.Kind{1, 2, 3, 4, 5, 6, limit.KindCalendar}).Draw(t, "kind"), Scale: 100}
	p.Limit, p.Zone = drawLimit(t, p.Kind)
	p.Shadow = rapid.IntRange(0, 4).Draw(t, "shadow") == 0
	if rapid.IntRange(0, 2).Draw(t, "scaled") == 0 {
		p.Scale = uint8(rapid.SampledFrom([]int{1, 34, 50, 99}).Draw(t, "scale"))
	}
	if rapid.Bool().Draw(t, "bans") {
		p.Ban = policy.Ban{
			After:  rapid.Int64Range(1, 3).Draw(t, "after"),
			Within: rapid.SampledFrom([]int64{second, 5 * second}).Draw(t, "within"),
			For:    rapid.SampledFrom([]int64{200_000_000, 3 * second}).Draw(t, "for"),
		}
	}
	return p
}

func drawLimit(t *rapid.T, kind limit.Kind) (p limit.Params, z *calendar.Zone) {
	p.A = rapid.Int64Range(1, 9).Draw(t, "limit")
	if kind == limit.KindCalendar {
		const day = 24 * 3600 * second
		p.C = rapid.SampledFrom([]int64{day, day, 7 * day, 30 * day, 365 * day}).Draw(t, "calendar period")
		if name := rapid.SampledFrom([]string{"", "America/Havana", "Asia/Tokyo"}).Draw(t, "zone"); name != "" {
			z = calendar.Find([]byte(name))
		}
		return p, z
	}
	p.C = rapid.SampledFrom([]int64{second, second, 2 * second, 400_000_000}).Draw(t, "period")
	if kind <= limit.KindLeak {
		p.B = rapid.SampledFrom([]int64{1, 3, 7}).Draw(t, "count")
	}
	return p, nil
}

func drawMode(t *rapid.T, kind limit.Kind) limit.Mode {
	modes := []limit.Mode{limit.Consume, limit.Consume, limit.Consume, limit.Peek}
	if kind != limit.KindLeak && kind != limit.KindLeases {
		modes = append(modes, limit.Force, limit.AtMost)
	}
	return rapid.SampledFrom(modes).Draw(t, "mode")
}

// policyOf is one of the policies that there are, or one without a name.
func (s *script) policyOf(t *rapid.T) (name string, p policy.Policy) {
	name = rapid.SampledFrom(policyNames).Draw(t, "policy")
	p, ok := s.named[name]
	if !ok {
		p = drawPolicy(t, "")
	}
	return name, p
}

// of is the policy as tx knows it.
func of(tx *Tx, name string, p *policy.Policy) *Policy {
	if known := tx.Policy([]byte(name)); known != nil {
		return known
	}
	inline := NewPolicy(*p)
	return &inline
}

func (s *script) limitStep(t *rapid.T, where string) (what string, run func(*Tx) string, want string) {
	name, p := s.policyOf(t)
	key := name + ":" + rapid.SampledFrom(scriptKeys).Draw(t, "key")
	cost, m := rapid.Int64Range(0, 5).Draw(t, "cost"), drawMode(t, p.Kind)
	id := rapid.SampledFrom(leaseIDs).Draw(t, "id")
	d, err := s.limit(&p, where+key, cost, m, id)
	s.waits = append(s.waits, d.WaitMs*1_000_000, d.ResetMs*1_000_000)
	return fmt.Sprintf("LIMIT %+v %s %d, mode %d, %s", p, key, cost, m, id),
		func(tx *Tx) string { return reply(tx.Limit(of(tx, name, &p), []byte(key), cost, m, []byte(id))) },
		reply(d, err)
}

func (s *script) limitAllStep(t *rapid.T, where string) (what string, run func(*Tx) string, want string) {
	type part struct {
		name, key string
		ask
	}
	var parts []part
	var asked []ask
	seen := map[string]bool{}
	for range rapid.IntRange(1, 6).Draw(t, "limits") {
		name, p := s.policyOf(t)
		key := name + ":" + rapid.SampledFrom(scriptKeys).Draw(t, "key")
		if seen[key] {
			continue
		}
		seen[key] = true
		a := ask{&p, where + key, rapid.Int64Range(0, 3).Draw(t, "cost"), rapid.SampledFrom(leaseIDs).Draw(t, "id")}
		parts, asked = append(parts, part{name, key, a}), append(asked, a)
		what += fmt.Sprintf(" %+v %s %d %s,", p, key, a.cost, a.id)
	}
	first, out, err := s.limitAll(asked)
	for _, d := range out {
		s.waits = append(s.waits, d.WaitMs*1_000_000)
	}
	return "LIMITALL" + what, func(tx *Tx) string {
		all := make([]Request, len(parts))
		for i, a := range parts {
			all[i] = Request{Policy: of(tx, a.name, a.p), Key: []byte(a.key), Cost: a.cost, ID: []byte(a.id)}
		}
		first, err := tx.LimitAll(all)
		var out []Decision
		for i := range all {
			if err == nil {
				out = append(out, all[i].Decision)
			}
		}
		return reply(first, err) + fmt.Sprintf("%+v", out)
	}, reply(first, err) + fmt.Sprintf("%+v", out)
}

// policyStep changes the policies: one of them, or all that come from a file.
func (s *script) policyStep(t *rapid.T) (what string, run func(*Tx) string, want string) {
	name := rapid.SampledFrom(policyNames).Draw(t, "policy")
	defer s.endOverrides()
	switch rapid.IntRange(0, 5).Draw(t, "change") {
	case 0:
		_, found := s.named[name]
		delete(s.named, name)
		return "POLICY DEL " + name, func(tx *Tx) string { return fmt.Sprint(tx.DeletePolicy([]byte(name))) }, fmt.Sprint(found)
	case 1:
		var set []policy.Policy
		for _, name := range policyNames[:rapid.IntRange(0, 3).Draw(t, "in the file")] {
			set = append(set, drawPolicy(t, name))
		}
		from := PolicyFile{Hash: rapid.SampledFrom([]string{"one", "two", "three"}).Draw(t, "hash"), Read: rapid.Int64Range(1, 4).Draw(t, "read")}
		return fmt.Sprintf("policies %+v of %+v", set, from),
			func(tx *Tx) string { return reply(tx.ApplyPolicies(set, from)) }, reply(s.applyPolicies(set, from), nil)
	}
	p := drawPolicy(t, name)
	s.named[name] = p
	s.noteCalendar(&p)
	return fmt.Sprintf("POLICY SET %+v", p), func(tx *Tx) string { return fmt.Sprint(tx.SetPolicy(p)) }, "<nil>"
}

// overrideStep makes or ends an exception for a key.
func (s *script) overrideStep(t *rapid.T, where string) (what string, run func(*Tx) string, want string) {
	name := rapid.SampledFrom(policyNames).Draw(t, "policy")
	key := name + ":" + rapid.SampledFrom(scriptKeys).Draw(t, "key")
	p, known := s.named[name]
	if !known {
		return "no override", func(*Tx) string { return "" }, ""
	}
	s.noteUndoStored(where + key)
	if rapid.IntRange(0, 4).Draw(t, "delete") == 0 {
		found := slices.ContainsFunc(s.overrides[key], func(x Override) bool { return x.Until > s.now })
		delete(s.overrides, key)
		return "OVERRIDE DEL " + key, func(tx *Tx) string { return fmt.Sprint(tx.DeleteOverride(tx.Policy([]byte(name)), []byte(key))) }, fmt.Sprint(found)
	}
	x := Override{Rule: policy.Rule(rapid.IntRange(1, 3).Draw(t, "rule")), Until: Forever}
	if x.Rule == policy.OtherLimit {
		x.Limit, x.Zone = drawLimit(t, p.Kind)
		s.noteCalendar(&p)
	}
	if length := rapid.SampledFrom([]int64{0, 1, 400_000_000, 3 * second}).Draw(t, "length"); length > 0 {
		x.Until = s.now + length
	}
	x.Note = rapid.SampledFrom([]string{"", "42", "launch day"}).Draw(t, "note")
	if s.shortensWindow(&p, key, x) {
		return fmt.Sprintf("OVERRIDE SET %s %+v", key, x), func(tx *Tx) string {
			err := tx.SetOverride(tx.Policy([]byte(name)), []byte(key), x)
			return fmt.Sprint(strings.Contains(fmt.Sprint(err), "shorter window"))
		}, "true"
	}
	s.setOverride(key, x)
	return fmt.Sprintf("OVERRIDE SET %s %+v", key, x), func(tx *Tx) string {
		return fmt.Sprint(tx.SetOverride(tx.Policy([]byte(name)), []byte(key), x))
	}, "<nil>"
}

// keyStep is about a key by its own name.
func (s *script) keyStep(t *rapid.T, where string) (what string, run func(*Tx) string, want string) {
	key := rapid.SampledFrom(policyNames).Draw(t, "policy") + ":" + rapid.SampledFrom(scriptKeys).Draw(t, "key")
	k, id := []byte(key), rapid.SampledFrom(leaseIDs).Draw(t, "id")
	units := rapid.Int64Range(0, 5).Draw(t, "units")
	switch rapid.IntRange(0, 6).Draw(t, "command") {
	case 6:
		h := s.find(where + key)
		banned := h != nil && h.ban > s.now
		delete(s.refusals, where+key)
		if banned {
			h.ban = 0
		}
		return "UNBAN " + key, func(tx *Tx) string { return reply(tx.Unban(k)) }, reply(banned, nil)
	case 0:
		found := s.find(where+key) != nil || len(s.savedOf(where+key)) > 0
		delete(s.saved, where+key)
		delete(s.keys, where+key)
		delete(s.refusals, where+key)
		return "DEL " + key, func(tx *Tx) string { return fmt.Sprint(tx.Delete(k)) }, fmt.Sprint(found)
	case 1:
		l := limit.LeaseLimit{Limit: 1 + units, TTL: second}
		m := rapid.SampledFrom([]limit.Mode{limit.Consume, limit.Peek}).Draw(t, "mode")
		return fmt.Sprintf("ACQUIRE %s %+v %d %s, mode %d", key, l, units, id, m),
			func(tx *Tx) string { return reply(tx.Acquire(k, l, units, m, []byte(id))) }, reply(s.acquire(where+key, l, units, m, id))
	case 2:
		return "RELEASE " + key + " " + id, func(tx *Tx) string { return reply(tx.Release(k, []byte(id))) }, reply(s.extend(where+key, id, 0))
	case 3:
		return "RENEW " + key + " " + id, func(tx *Tx) string { return reply(tx.Renew(k, []byte(id), 2*second)) }, reply(s.extend(where+key, id, 2*second))
	}
	var of limit.Taken
	if rapid.Bool().Draw(t, "known") {
		of.Age = rapid.SampledFrom([]int64{1, 50_000_000, 400_000_000, 450_000_001, second, 3 * second, 20 * 3600 * second}).Draw(t, "age")
		of.Units = rapid.Int64Range(0, 6).Draw(t, "taken")
	}
	return fmt.Sprintf("REFUND %s %d, %+v", key, units, of),
		func(tx *Tx) string { return reply(tx.Refund(k, units, of)) }, reply(s.refund(where+key, units, of))
}

func (s *script) next(t *rapid.T) asking {
	c := asking{db: uint8(rapid.IntRange(0, 1).Draw(t, "db"))}
	where := fmt.Sprint(c.db, " ")
	switch n := rapid.IntRange(0, 40).Draw(t, "step"); {
	case n == 0:
		c.what, c.run = "FLUSHDB", func(tx *Tx) string { tx.FlushDB(); return "" }
		for key := range s.keys {
			if key[0] == where[0] {
				delete(s.keys, key)
			}
		}
		for key := range s.saved {
			if key[0] == where[0] {
				delete(s.saved, key)
			}
		}
		for key := range s.refusals {
			if key[0] == where[0] {
				delete(s.refusals, key)
			}
		}
	case n < 20:
		c.what, c.run, c.reply = s.limitStep(t, where)
	case n < 27:
		c.what, c.run, c.reply = s.limitAllStep(t, where)
	case n < 31:
		c.what, c.run, c.reply = s.policyStep(t)
	case n < 34:
		c.what, c.run, c.reply = s.overrideStep(t, where)
	default:
		c.what, c.run, c.reply = s.keyStep(t, where)
	}
	c.state = s.state()
	return c
}

// later moves the time on, often to just when something changes.
func (s *script) later(t *rapid.T) {
	steps := []int64{0, 1, 50_000_000, 400_000_000, 3 * second}
	for _, w := range s.waits[max(0, len(s.waits)-4):] {
		if w > 0 {
			steps = append(steps, w, w-1_000_000, w-1)
		}
	}
	s.now += rapid.SampledFrom(steps).Draw(t, "passes")
}

// eachKey visits all keys that there can be.
func eachKey(f func(db uint8, key string)) {
	for db := range uint8(2) {
		for _, name := range policyNames {
			for _, k := range scriptKeys {
				f(db, name+":"+k)
			}
		}
	}
}

// state is what the oracle has of all keys and policies.
func (s *script) state() (all []fact) {
	eachKey(func(db uint8, key string) {
		if i, found := s.inspect(fmt.Sprint(db, " ", key)); found {
			all = append(all, fact{DB: db, Key: key, Value: i})
		}
	})
	for _, p := range s.list() {
		all = append(all, fact{Value: p})
	}
	for _, name := range policyNames {
		for _, k := range scriptKeys {
			if x := s.overrideOf(name + ":" + k); x.Until > s.now {
				all = append(all, fact{Key: name + ":" + k, Value: x})
			}
		}
	}
	return append(all, fact{Value: s.file})
}

// stateIn is what a transaction tells of them.
func stateIn(tx *Tx) (all []fact) {
	eachKey(func(db uint8, key string) {
		tx.Select(db)
		if i, ok := tx.Inspect([]byte(key)); ok {
			all = append(all, fact{DB: db, Key: key, Value: i})
		}
	})
	for _, p := range tx.Policies() {
		own := p.Policy
		own.Overrides = 0
		if edited, _ := p.LastCalendarEdit(); edited > 0 && !p.IsBilled() { // the oracle has the policy as it was set
			unedited := new(policy.Set).Edit()
			_ = unedited.Put(own)
			own = unedited.Get([]byte(p.Name)).Policy
		}
		all = append(all, fact{Value: own})
	}
	for _, p := range tx.Policies() {
		for _, k := range scriptKeys {
			if x, ok := tx.Override(p, []byte(p.Name+":"+k)); ok {
				all = append(all, fact{Key: p.Name + ":" + k, Value: x})
			}
		}
	}
	tx.End()
	return append(all, fact{Value: tx.PolicyFile()})
}

// runAll runs commands, and returns what is not as it should be.
func runAll(tx *Tx, commands []asking) (wrong string) {
	for _, c := range commands {
		tx.Select(c.db)
		if got := c.run(tx); got != c.reply {
			return fmt.Sprintf("database %d: %s replies\n%s, want\n%s", c.db, c.what, got, c.reply)
		}
		if got := stateIn(tx); !slices.Equal(got, c.state) {
			return fmt.Sprintf("database %d: %s leaves\n%+v, want\n%+v", c.db, c.what, got, c.state)
		}
	}
	return ""
}

// subject is a keyspace that is asked.
type subject interface {
	// run runs commands on one transaction, and returns what is not as it should be.
	run(now int64, commands []asking) (wrong string)
	// end may do whatever must make no difference.
	end(t testing.TB, now int64, rng *rand.Rand) error
}

// decideByDefinition runs random commands on keyspaces of every sort, and
// fails when a reply or what a key holds is not as the specification has it.
func decideByDefinition(t *testing.T, check func(rapid.TB, func(*rapid.T))) {
	check(t, func(rt *rapid.T) {
		s := &script{oracle: newOracle()}
		s.now = t0
		rng := rand.New(rand.NewPCG(rapid.Uint64().Draw(rt, "seed"), 1))
		subjects := map[string]subject{
			"direct": &plainSubject{newKeyspace(t, Options{})}, "restarted": newRestarted(t), "replicated": newReplicas(t),
			"atomic": newAtomicSubject(t),
		}
		for range rapid.SampledFrom([]int{2, 10, 30, 60}).Draw(rt, "batches") {
			s.later(rt)
			commands := make([]asking, rapid.SampledFrom([]int{0, 1, 2, 6}).Draw(rt, "steps"))
			for i := range commands {
				unknown := s.mayOutlastUndo()
				commands[i] = s.next(rt)
				if unknown || s.undoStored || s.mayOutlastUndo() {
					return
				}
			}
			for name, subject := range subjects {
				if wrong := subject.run(s.now, commands); wrong != "" {
					rt.Fatalf("%s at %d, %s", name, s.now, wrong)
				}
				if err := subject.end(t, s.now, rng); err != nil {
					rt.Fatalf("%s at %d: %v", name, s.now, err)
				}
			}
		}
	})
}
